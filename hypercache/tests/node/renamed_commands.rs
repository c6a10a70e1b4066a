//! `rename-command`.

use std::fs;

use hypercache_test_support::{Outcome, TestNode, hypercache, temp_dir, text, wait_until, wire};

use crate::support::renamed_commands::{CONFIG, check_replies, flags, server};

#[test]
fn clients_know_only_the_new_names() {
    let directory = temp_dir();
    let mut node = TestNode::spawn(server(directory.path()).args(flags()));
    check_replies(|| node.client());
    let large = vec![b'x'; 3 << 20];
    assert_eq!(text(&node.client().command(&[b"hushset", &b"large"[..], &large])), "OK");
    let shown = node.metrics()
        + &node.query(&format!("{CONFIG} GET *"))
        + &node.query(&format!("{CONFIG} GET hypercache.*"));
    let mut shown = shown + &node.stop().text();
    for file in fs::read_dir(directory.path().join("logs")).unwrap() {
        shown += &fs::read_to_string(file.unwrap().path()).unwrap_or_default();
    }
    assert!(shown.contains("CONFIG|SET"));
    // Only the rejected ACL rule names one.
    assert_eq!(shown.to_lowercase().replace("+hushset", "").find("hush"), None);
}

#[test]
fn the_wal_is_independent_of_the_names() {
    let directory = temp_dir();
    let mut node = TestNode::spawn(server(directory.path()).args(flags()).args(["--appendfsync", "always"]));
    assert_eq!(node.query("hushset k v; LPUSH l a b"), "2");
    assert_eq!(node.query("EVAL return(redis.call('lpush','l','c')) 0"), "3");
    node.kill();
    let mut node = TestNode::spawn(server(directory.path()).args(["--appendfsync", "always"]));
    assert_eq!(node.query("SET gone v; SET kept v; DEL gone"), "1");
    assert_eq!(node.query("LPUSH l d"), "4");
    node.kill();
    let node = TestNode::spawn(server(directory.path()).args(flags()));
    assert_eq!([node.query("MGET k gone kept"), node.query("LRANGE l 0 -1")], ["v\n\nv", "d\na\nb\nc"]);
}

#[test]
fn http_serves_the_new_names_and_refuses_the_routes_of_the_old_ones() {
    let node = TestNode::configured(
        "security: {renamed_commands: [SET put, GET fetch, \"DEL ''\", \"INFO ''\", \"SLOWLOG ''\", EVAL run]}",
    );
    let post = |path: &str, body: &str| node.request("POST", path).json(body).send();
    assert_eq!(post("/api/command", r#"["put", "k", "v"]"#).json()["result"], "OK");
    let transaction = post("/api/transaction", r#"{"commands": [["put", "k", "w"], ["fetch", "k"]]}"#);
    assert_eq!(transaction.json()["results"][1], "w");
    for refused in [
        post("/api/command", r#"["SET", "k", "x"]"#),
        post("/api/transaction", r#"{"commands": [["DEL", "k"]]}"#),
    ] {
        assert!(refused.status == 400 && refused.text().contains("unknown command"), "{}", refused.text());
    }
    assert_eq!(post("/api/command", r#"["run", "return 1", 0]"#).status, 403);
    for refused in [
        node.request("PUT", "/api/stores/default/strings/k").json(r#"{"value": "x"}"#).send(),
        node.request("DELETE", "/api/stores/default/strings/k").send(),
        node.get("/api/stores/default/strings/k"),
        node.get("/api/slowlog"),
    ] {
        assert!(
            refused.status == 403 && refused.text().contains("renamed or disabled"),
            "{}",
            refused.text()
        );
    }
    assert_eq!(node.query("fetch k"), "w");
    assert!(node.metrics().contains("SET"));
}

#[test]
fn import_bulk_jobs_backups_and_restores_use_disabled_commands() {
    let (directory, empty) = (temp_dir(), temp_dir());
    let commands =
        ["SELECT 0", "HUSHSET a 1", "SET b 2", "SET gone 3", "DEL gone", "SET job 4", "LPUSH l x y"];
    let aof = commands.iter().flat_map(|line| wire(&Vec::from_iter(line.split(' '))));
    fs::write(directory.path().join("appendonly.aof"), Vec::from_iter(aof)).unwrap();
    let node = TestNode::spawn(server(directory.path()).args(flags()));
    let started = node.query("BULK DELETE MATCH job*");
    wait_until(&format!("the job has deleted its key: {started}"), || node.query("EXISTS job") == "0");
    let archive = directory.path().join("backup").display().to_string();
    node.cli(&["backup", &archive]).success();
    let other = TestNode::start();
    let mut import = hypercache(directory.path());
    import.args(["import", "appendonly.aof.previous", "--url", &format!("http://{}", other.http)]);
    Outcome::of(import.env("HYPERCACHE_RENAMED_COMMANDS", "SET hushset DEL ''")).success();
    assert_eq!(other.query("GET a"), "1");
    let restored = TestNode::spawn(server(empty.path()).args(flags()));
    restored.cli(&["restore", &archive]).success();
    assert_eq!([restored.query("MGET a b gone job"), restored.query("LRANGE l 0 -1")], ["1\n2\n\n", "x\ny"]);
}

#[test]
fn an_invalid_rename_stops_the_start() {
    let directory = temp_dir();
    for (to, from, expected) in [
        ("hush", "FLUSHAL", "No such command in rename-command"),
        ("GET", "KEYS", "Target command name already exists"),
    ] {
        let errors =
            TestNode::try_spawn(server(directory.path()).args(["--rename-command", from, to])).err().unwrap();
        assert!(errors.contains(&format!("({from}): {expected}")) && !errors.contains("hush"), "{errors}");
    }
}
