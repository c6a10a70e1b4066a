//! `BULK` jobs.

use std::time::{Duration, Instant};

use hypercache_test_support::{Client, TestNode, text, wait_for, wait_until};
use serde_json::{Value, json};

use crate::support::bulk::{assert_fails, ended, fill, start, under_way, wait_for_job};

fn counts(job: &Value) -> Value {
    json!([job["state"], job["scanned"], job["total"], job["matched"], job["changed"]])
}

#[test]
fn a_job_whose_ttls_do_not_fit_changes_nothing_and_names_the_limit() {
    let node = TestNode::start_with(|command| _ = command.env("HYPERCACHE_VALUE_COMPRESSION", "no"));
    let mut client = node.client();
    fill(&mut client, "session", 3000);
    assert_eq!(client.text("SETRANGE large 4000000 x"), "4000001");
    assert_eq!(client.text("CONFIG SET maxmemory 2mb"), "OK");
    for options in ["NX DRYRUN", "NX"] {
        let id = start(&mut client, &format!("EXPIRE 9999 MATCH session:* {options}"));
        assert_fails(&node, &id, "with CONFIG SET maxmemory");
        assert_eq!(counts(&ended(&node, &id)), json!(["failed", 3001, 3001, 3000, 0]));
    }
    assert!(client.text("INFO keyspace").contains("expires=0"));

    // The store is still full.
    assert!(client.query("CONFIG SET maxmemory 3500000;SET more 1").contains("OOM"));
    let id = start(&mut client, "EXPIRE 9999 MATCH session:* NX");
    assert_eq!(counts(&ended(&node, &id)), json!(["done", 3001, 3001, 3000, 3000]));
}

#[test]
fn jobs_change_exactly_the_matching_keys_as_ordinary_writes() {
    let node = TestNode::configured("persistence: {mode: aof_only}");
    node.wait_until_ready();
    let (mut client, mut watcher, mut subscriber) = (node.client(), node.client(), node.client());
    fill(&mut client, "secret", 3000);
    fill(&mut client, "kept", 500);
    client.query("CLIENT SETNAME oncall;CONFIG SET notify-keyspace-events Kg;EXPIRE kept:0 50");
    subscriber.run("SUBSCRIBE __keyspace@0__:secret:7");
    watcher.query("WATCH secret:8;MULTI");

    let dry = ended(&node, &start(&mut client, "DELETE MATCH secret:* DRYRUN"));
    assert_eq!(counts(&dry), json!(["done", 3500, 3500, 3000, 0]));
    assert!(dry["matched_bytes"].as_u64() > Some(3000 * 10), "{dry}");
    assert_eq!(client.text("DBSIZE"), "3500");

    let began = Instant::now();
    let id = start(&mut client, "DELETE MATCH secret:* RATE 10000");
    assert_eq!(counts(&ended(&node, &id)), json!(["done", 3500, 3500, 3000, 3000]));
    assert!(began.elapsed() >= Duration::from_millis(200), "the rate is limited");
    assert_eq!((client.text("DBSIZE"), watcher.text("EXEC")), ("500".to_owned(), "(nil)".to_owned()));
    assert!(text(&subscriber.reply()).contains("del"));
    let by = &node.get("/api/why/secret:7").json()["events"][0]["by"];
    let own: u64 = client.text("CLIENT ID").parse().unwrap();
    assert_eq!(json!([by["via"], by["job"], by["client"], by["name"]]), json!(["bulk", id, own, "oncall"]));
    assert!(node.query(&format!("BULK STATUS {id}")).starts_with(&format!("id\n{id}\nstate\ndone\n")));

    let request = json!({"action": "expire", "match": "kept:*", "seconds": 9000, "nx": true});
    let response = node.request("POST", "/api/bulk").json(&request.to_string()).send();
    assert_eq!(response.status, 202, "{}", response.text());
    let job = ended(&node, response.json()["id"].as_str().unwrap());
    assert_eq!(counts(&job), json!(["done", 500, 500, 499, 499]));
    let ttls = ["kept:0", "kept:1"].map(|key| client.text(&format!("TTL {key}")).parse::<i64>().unwrap());
    assert!(ttls[0] <= 50 && ttls[1] > 8000, "{ttls:?}");

    client.command(&[&b"SET"[..], b"\xff\0a", b"1"]);
    let binary = text(&client.command(&[&b"BULK"[..], b"DELETE", b"MATCH", b"\xff\0*"]));
    let job = ended(&node, &binary);
    assert_eq!(json!([job["changed"], job["match_base64"]]), json!([1, "/wAq"]));
    assert_eq!(node.get("/api/bulk").json()["jobs"].as_array().unwrap().len(), 4);

    let lines = wait_for("the audit lines", || {
        let of_job = |line: &Value| line["hypercache.bulk.id"] == *id;
        Some(node.lines("audit").into_iter().filter(of_job).collect::<Vec<_>>())
            .filter(|lines| lines.len() == 2)
    });
    let fields = ["event.action", "user.name", "hypercache.store", "hypercache.bulk.changed"];
    assert_eq!(json!(fields.map(|name| &lines[1][name])), json!(["bulk-ended", "default", "default", 3000]));
    assert!(lines[0]["hypercache.bulk.pattern"].is_string() && !json!(lines).to_string().contains("secret"));
    assert!(node.metrics().contains("hypercache_bulk_changed_keys_total{action=\"delete\"} 3001"));
}

#[test]
fn a_job_that_cannot_finish_says_why() {
    let mut node = TestNode::start();
    let mut client = node.client();
    fill(&mut client, "k", 2000);
    let slow = |client: &mut Client| {
        let id = start(client, "DELETE MATCH k:* RATE 10");
        under_way(&node, &id);
        id
    };

    let id = slow(&mut client);
    client.query("CLIENT PAUSE 60000 WRITE");
    wait_for_job(&node, &id, |job| job["waiting"] == "CLIENT PAUSE is active");
    node.request("DELETE", &format!("/api/bulk/{id}")).send().success();
    let job = ended(&node, &id);
    assert_eq!(job["state"], "cancelled");
    assert_eq!(client.query("CLIENT UNPAUSE;DBSIZE"), (2000 - job["changed"].as_u64().unwrap()).to_string());

    let id = slow(&mut client);
    client.query("SWAPDB 0 1;SELECT 1");
    assert_fails(&node, &id, "SWAPDB");

    assert!(client.text("STORE CREATE temporary").parse::<u8>().is_ok());
    client.query("SELECT temporary");
    fill(&mut client, "k", 2000);
    let id = slow(&mut client);
    client.query("SELECT 1;STORE DROP temporary");
    assert_fails(&node, &id, "dropped");

    let (id, primary) = (slow(&mut client), hypercache_test_support::Port::reserve());
    assert_eq!(client.text(&format!("REPLICAOF 127.0.0.1 {}", primary.address().port())), "OK");
    assert_fails(&node, &id, "read-only");
    assert!(client.text("BULK DELETE MATCH k:*").starts_with("READONLY"));
    assert_eq!(client.query("REPLICAOF NO ONE;MULTI"), "OK");
    assert!(client.text("BULK DELETE MATCH k:*").contains("not allowed inside a transaction"));
    client.run("DISCARD");
    let script = client.command(&["EVAL", "return redis.call('BULK', 'DELETE', 'MATCH', '*')", "0"]);
    assert!(text(&script).contains("not allowed from script"));
    assert!(client.text("BULK STATUS 0123").contains("may have interrupted it"));

    fill(&mut client, "k", 2000);
    (0..8).for_each(|_| drop(start(&mut client, "DELETE MATCH k:* RATE 1")));
    assert!(client.text("BULK DELETE MATCH k:*").starts_with("TRYAGAIN"));
    assert!(node.stop().is_success());
    let is_interrupted =
        |line: &Value| line["error.message"].as_str().is_some_and(|it| it.contains("shut down"));
    assert_eq!(node.lines("audit").iter().filter(|line| is_interrupted(line)).count(), 8);
}

#[test]
fn a_job_has_the_permissions_of_its_user() {
    let node = TestNode::start();
    let mut admin = node.client();
    fill(&mut admin, "app", 2000);
    fill(&mut admin, "other", 10);
    let mut login = |rules: &str| {
        admin.query(&format!("ACL SETUSER app reset on >p {rules}"));
        let mut client = node.client();
        client.query("AUTH app p");
        client
    };
    for (rules, arguments) in [
        ("~* +@all -@dangerous", "DELETE MATCH app:*"),
        ("~* +@write +@read +@keyspace", "DELETE MATCH app:*"),
        ("~* +@all -del", "DELETE MATCH app:*"),
        ("~* +@all -expire", "EXPIRE 5 MATCH app:*"),
        ("%R~* +@all", "DELETE MATCH app:* DRYRUN"),
        ("~app:* +@all", "DELETE MATCH *"),
        ("~app:? +@all", "DELETE MATCH app:*"),
        ("~* +@all db=other", "DELETE MATCH app:*"),
        ("~* +bulk (~other:* +del)", "DELETE MATCH app:*"),
    ] {
        let reply = login(rules).text(&format!("BULK {arguments}"));
        assert!(reply.starts_with("NOPERM"), "{rules}: {reply}");
    }
    let mut client = login("~app:* +bulk +del");
    let foreign = start(&mut admin, "EXPIRE 9000 MATCH app:* RATE 1");
    let id = start(&mut client, "DELETE MATCH app:1?");
    assert_eq!(ended(&node, &id)["changed"], 10);
    let own = node.request("GET", "/api/bulk").basic_auth("app", "p").send().json();
    assert_eq!(own["jobs"].as_array().unwrap().len(), 1, "{own}");
    assert_eq!(counts(&own["jobs"][0]), json!(["done", null, null, 10, 10]));
    assert!(client.text(&format!("BULK CANCEL {foreign}")).starts_with("NOJOB"));
    admin.query("ACL SETUSER app %R~*");
    assert!(client.text(&format!("BULK STATUS {foreign}")).contains("running"));
    admin.query("ACL SETUSER app -del");
    assert!(client.text(&format!("BULK CANCEL {foreign}")).starts_with("NOPERM"));

    for change in ["SETUSER app resetkeys", "SETUSER app off", "DELUSER app"] {
        admin.query("ACL SETUSER app on +del ~app:*");
        let id = start(&mut client, "DELETE MATCH app:* RATE 10");
        under_way(&node, &id);
        admin.run(&format!("ACL {change}"));
        assert_fails(&node, &id, "the user was deleted");
    }
    wait_until("the denial is logged", || node.events().iter().any(|event| event == "command-denied"));
}
