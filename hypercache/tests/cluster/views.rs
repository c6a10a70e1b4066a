//! Any node shows the hot keys, slow log and statistics of the whole cluster.

use hypercache_test_support::{Client, Cluster, STABLE_LEADERS, TestNode, text, wait_for, wire};
use serde_json::{Value, json};

use crate::support::diagnosis::check_noise_floor;

fn get(node: &TestNode, path: &str) -> Value {
    node.get(path).json()
}

pub fn cluster_client(node: &TestNode) -> Client {
    let status = node.status();
    let own = status["nodes"].as_array().unwrap().iter().find(|it| it["name"] == status["node"]).unwrap();
    Client::connect(own["addresses"]["cluster"].as_str().unwrap().parse().unwrap())
}

fn key_led_by(node: &TestNode) -> String {
    let mut client = cluster_client(node);
    (0..1000)
        .map(|number| format!("key:{number}:"))
        .find(|key| client.text(&format!("DEL {key}")) == "0")
        .unwrap()
}

/// The page of `hypercache top`, and whether it succeeded.
fn top(node: &TestNode, flags: &[&str]) -> (String, bool) {
    let outcome = node.cli(&[&["top", "--once", "--interval", "10ms"], flags].concat());
    (outcome.stdout.clone(), outcome.is_success())
}

/// Checks for each command whether its reply contains a text.
#[track_caller]
fn check(client: &mut Client, cases: &[(&str, &str, bool)]) {
    for (command, part, is_expected) in cases {
        let reply = client.text(command);
        assert_eq!(reply.contains(part), *is_expected, "{command}: {part} in {reply}");
    }
}

#[test]
fn a_flush_and_its_mute_cover_the_cluster() {
    let cluster = Cluster::builder().yaml(STABLE_LEADERS).start();
    crate::support::causes::check_flush_and_mute(&cluster.running().collect::<Vec<_>>());
}

#[test]
fn costs_and_findings_cover_the_cluster() {
    let mut cluster = Cluster::builder().flags(&["--log-keys", "prefix"]).yaml(STABLE_LEADERS).start();
    let nodes: Vec<_> = cluster.running().collect();
    crate::support::costs::check_prefixes(&nodes);
    crate::support::costs::check_clients(&nodes);
    crate::support::costs::check_findings(&nodes);
    crate::support::costs::check_roles(&nodes);
    assert_eq!(cluster[1].client().text("CONFIG SET prefix-patterns user:1*"), "OK");
    wait_for("every node has the pinned pattern", || {
        let rows = get(&cluster[0], "/api/prefixes");
        rows["prefixes"]
            .as_array()
            .unwrap()
            .iter()
            .find(|row| row["pinned"] == true && row["keys"] == 111)
            .cloned()
    });
    assert!(
        crate::support::costs::words(&cluster_client(&cluster[0]).run("PREFIXES"))
            .contains("user:1* keys 111 ")
    );
    cluster[2].kill();
    let diagnosis = get(&cluster[0], "/api/diagnose");
    let mut findings = diagnosis["findings"].as_array().unwrap().iter();
    let missing = findings.find(|it| it["kind"] == "node-missing").unwrap();
    assert_eq!(missing["culprit"], diagnosis["missing_nodes"][0]["node"], "{diagnosis}");
    check(
        &mut cluster[0].client(),
        &[("PREFIXES", "missing-nodes", true), ("CLIENT COSTS", "missing-nodes", true)],
    );
}

#[test]
fn a_key_on_another_node_shows_in_every_view() {
    let cluster = Cluster::builder().yaml(STABLE_LEADERS).start();
    let (key, mut client) = (key_led_by(&cluster[1]), cluster[0].client());
    assert_eq!(text(&client.command(&["SET", &key, &"x".repeat(2000)])), "OK");
    client.send([wire(&["GET", &key]).repeat(2000), wire(&["HOTKEYS", "TOP"]), wire(&["PING"])].concat());
    (0..2000).for_each(|_| assert_eq!(text(&client.reply()).len(), 2000));
    assert!(text(&client.reply()).contains(&key));
    assert_eq!(text(&client.reply()), "PONG");
    check(
        &mut client,
        &[
            ("HOTKEYS TOP BY BYTES", &key, true),
            ("HOTKEYS TOP BY SIZE", &key, true),
            ("HOTKEYS TOP", "missing-nodes", false),
            ("HOTKEYS TOP NODE node-2", &key, true),
            ("HOTKEYS TOP NODE node-3", &key, false),
            ("HOTKEYS TOP NODE other", "ERR no such node; existing nodes: node-1, node-2, node-3", true),
            ("MULTI", "OK", true),
            ("HOTKEYS TOP BY SIZE", "QUEUED", true),
            ("SLOWLOG GET NODE node-2", "QUEUED", true),
            ("EXEC", "outside transactions", true),
        ],
    );
    check(
        &mut cluster_client(&cluster[0]),
        &[("HOTKEYS TOP", &key, false), ("HOTKEYS TOP NODE node-2", &key, true)],
    );
    let hot = get(&cluster[0], "/api/hotkeys");
    assert_eq!((&hot["keys"][0]["key"], &hot["missing_nodes"]), (&json!(key), &json!([])));
    assert_eq!(hot["nodes"], json!(["node-1", "node-2", "node-3"]));
    assert_eq!(get(&cluster[0], "/api/hotkeys?node=node-3")["keys"], json!([]));
    assert_eq!(get(&cluster[0], "/api/hotkeys?node=other")["status"], 404);
    let response = cluster[0].request("POST", "/api/command").json(r#"["HOTKEYS", "TOP"]"#).send().text();
    assert!(response.contains(&key), "{response}");
    for (query, hits) in [("scope=cluster", 2000), ("node=node-2", 2000), ("node=node-3", 0)] {
        assert_eq!(get(&cluster[0], &format!("/stats?{query}"))["cache"]["hits"], hits, "{query}");
    }
    assert_eq!(get(&cluster[0], "/stats?scope=other")["status"], 400);
    assert_eq!(get(&cluster[0], "/api/events?node=node-3")["events"][0]["service.node.name"], "node-3");
    assert_eq!(get(&cluster[0], "/api/stores/default/mrc?node=node-2")["store"], "default");
    assert_eq!(get(&cluster[0], "/api/admin/persistence-stats?node=node-2")["kept"], false);
    let (page, is_complete) = top(&cluster[0], &[]);
    assert!(is_complete && page.starts_with("3 of 3 nodes") && page.contains("100.0 %"), "{page}");
    assert!(page.contains(&key), "{page}");
    let (page, is_complete) = top(&cluster[0], &["--node", "node-3"]);
    assert!(is_complete && page.starts_with("node-3 ") && !page.contains(&key), "{page}");
    check_tracking(&cluster, &key);
    check_permissions(&cluster[0]);
}

fn check_tracking(cluster: &Cluster, key: &str) {
    let mut client = cluster[0].client();
    assert_eq!(client.text("HOTKEYS START METRICS 1 NET"), "OK");
    cluster[1].client().run(&format!("GET {key}"));
    check(
        &mut cluster[2].client(),
        &[
            ("HOTKEYS GET", key, true),
            ("HOTKEYS GET NODE node-1", key, false),
            ("HOTKEYS RESET", "stop tracking first", true),
            ("HOTKEYS STOP", "OK", true),
            ("HOTKEYS RESET", "OK", true),
        ],
    );
    assert_eq!(client.text("HOTKEYS GET"), "(nil)");
}

/// A user of one store learns nothing about another store through other nodes.
fn check_permissions(node: &TestNode) {
    check(
        &mut node.client(),
        &[
            ("STORE CREATE own INDEX 1", "1", true),
            ("ACL SETUSER tenant on >password ~* +@all db=own", "OK", true),
            ("AUTH tenant password", "OK", true),
            ("HOTKEYS TOP NODE node-2", "own", true),
            ("HOTKEYS TOP NODE node-2 STORE default", "NOPERM", true),
            ("SLOWLOG GET NODE node-2", "NOPERM", true),
        ],
    );
    let get = |path: &str| node.request("GET", path).basic_auth("tenant", "password").send().json();
    for path in ["/api/hotkeys?store=0&", "/api/slowlog?", "/api/stores/default/mrc?"] {
        assert_eq!(get(&format!("{path}node=node-2"))["status"], 403, "{path}");
    }
    let stats = get("/stats?node=node-2");
    assert_eq!(stats["stores"].as_array().unwrap().len(), 1);
    assert_eq!(stats["nodes"][0]["stores"], json!([{ "name": "own", "keys": 0 }]));
}

#[test]
fn the_slow_log_covers_all_nodes_and_a_missing_node_is_named() {
    let mut cluster = Cluster::builder().start();
    let mut client = cluster[0].client();
    assert_eq!(client.text("CONFIG SET slowlog-log-slower-than 0"), "OK");
    cluster[1].client().run("ECHO second");
    cluster[2].client().run("ECHO third");
    assert_eq!(client.text("CONFIG SET slowlog-log-slower-than -1"), "OK");
    let log = get(&cluster[0], "/api/slowlog");
    let entries = log["commands"].as_array().unwrap();
    assert!(entries.iter().rev().is_sorted_by_key(|entry| entry["at"].as_u64()), "{log}");
    assert!(entries.iter().any(|entry| entry["command"][1] == "third" && entry["node"] == "node-3"), "{log}");
    assert_eq!(client.text("SLOWLOG LEN"), entries.len().to_string());
    check(
        &mut cluster_client(&cluster[1]),
        &[("SLOWLOG GET", "second", true), ("SLOWLOG GET", "third", false)],
    );
    check(
        &mut client,
        &[
            ("SLOWLOG GET", "second", true),
            ("COMMANDLOG GET -1 SLOW", "third", true),
            ("SLOWLOG GET 5 NODE node-2", "second", true),
            ("COMMANDLOG GET -1 SLOW NODE node-2", "third", false),
            ("SLOWLOG RESET", "OK", true),
        ],
    );
    assert_eq!(cluster[2].client().text("SLOWLOG LEN"), "0");

    // A node that hangs, and then one that is gone.
    cluster[2].freeze();
    let reply = client.text("SLOWLOG GET");
    cluster[2].kill();
    assert!(reply.contains("(missing node)") && reply.contains("node-3"), "{reply}");
    check(
        &mut client,
        &[
            ("HOTKEYS TOP", "missing-nodes", true),
            ("HOTKEYS TOP BY SIZE", "node-3", true),
            ("SLOWLOG GET NODE node-3", "ERR no reply from node-3", true),
            ("SLOWLOG RESET", "ERR no reply from node-3", true),
        ],
    );
    for path in ["/api/hotkeys?by=count", "/api/slowlog?count=1", "/stats?scope=cluster"] {
        assert_eq!(get(&cluster[0], path)["missing_nodes"][0]["node"], "node-3", "{path}");
        assert_eq!(get(&cluster[0], &format!("{path}&node=node-3"))["code"], "NODE_MISSING", "{path}");
    }
    let (page, is_complete) = top(&cluster[0], &[]);
    assert!(!is_complete && page.starts_with("2 of 3 nodes") && page.contains("node-3 is missing"), "{page}");
}

#[test]
fn replicas_inflate_neither_hot_keys_nor_bytes_per_key() {
    let cluster = Cluster::builder().flags(&["--replication-factor", "2"]).yaml(STABLE_LEADERS).start();
    check_noise_floor(&cluster[0], &format!("{}large", cluster.tag_led_by(0)));
    assert_eq!(get(&cluster[2], "/api/hotkeys?by=size")["keys"].as_array().unwrap().len(), 1);
    let store = wait_for("every key has a replica", || {
        Some(get(&cluster[0], "/stats?scope=cluster")["stores"][0].take())
            .filter(|it| it["replica_keys"] == 3001)
    });
    assert_eq!(store["keys"], 3001);
    wait_for("every leader reports its replicas without lag", || {
        let nodes = get(&cluster[0], "/stats?scope=cluster")["nodes"].take();
        let reports_no_lag = |node: &Value| {
            let replicas = node["replicas"].as_array().unwrap();
            let is_current =
                |it: &Value| it["node"] != node["node"] && it["lag_entries"] == 0 && it["in_sync"] == true;
            !replicas.is_empty() && replicas.iter().all(is_current)
        };
        nodes.as_array().unwrap().iter().all(reports_no_lag).then_some(())
    });
    // 8 MB over 3,001 keys, plus the overhead. Dividing by the leaders' keys alone would double it.
    assert!((2795..4000).contains(&store["bytes_per_key"].as_u64().unwrap()), "{store}");
    let replicas = get(&cluster[0], "/stats")["stores"][0]["replica_keys"].take();
    let series = format!("hypercache_store_keys{{store=\"default\",kind=\"replica\"}} {replicas}\n");
    assert!(cluster[0].metrics().contains(&series));
}

/// The hash that a node logs for one key now.
fn logged_hash(node: &TestNode) -> String {
    let hashes = || -> Vec<String> {
        let lines = node.lines("command");
        lines.iter().filter_map(|line| line["hypercache.key.hash"].as_str().map(str::to_owned)).collect()
    };
    let before = hashes().len();
    // The cluster port does not forward, so only this node logs the command.
    cluster_client(node).run("GET user:1");
    wait_for("the command is logged", || hashes().get(before).cloned())
}

#[test]
fn a_key_has_one_hash_that_the_configuration_does_not_reveal() {
    let mut cluster = Cluster::builder().flags(&["--command-log", "all"]).start();
    let common_hash = |cluster: &Cluster| {
        cluster.wait_until_healthy();
        wait_for("the nodes have exchanged their secrets", || {
            let [first, second, third] = [0, 1, 2].map(|index| logged_hash(&cluster[index]));
            (first == second && first == third).then_some(first)
        })
    };

    let hash = common_hash(&cluster);
    cluster[0].kill();
    cluster.start(0);
    assert_eq!(common_hash(&cluster), hash, "it survives the restart of the node that drew the secret");
    cluster.kill_all();
    cluster.start_all();
    assert_ne!(common_hash(&cluster), hash, "the secret is neither derived nor persisted");
}
