//! `WHY`: the reason that a key is missing, and the client that wrote it.

use hypercache_test_support::{TestNode, text, wait_for, wait_until};
use serde_json::{Value, json};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

fn why(node: &TestNode, path: &str) -> Value {
    let body = node.get(path).text();
    serde_json::from_str(&body).unwrap_or_else(|_| panic!("{body}"))
}

fn events(why: &Value) -> Vec<&str> {
    why["events"].as_array().unwrap().iter().map(|event| event["event"].as_str().unwrap()).collect()
}

#[test]
fn a_key_reports_its_writer_and_why_it_was_removed() {
    let node = TestNode::start();
    let (mut writer, mut reader) = (node.client(), node.client());
    writer.run("CLIENT SETNAME billing");
    let id: u64 = writer.text("CLIENT ID").parse().unwrap();
    writer.run(&format!("CLIENT TRACECONTEXT 00-{TRACE}-00f067aa0ba902b7-01"));
    assert_eq!(writer.text("SET k v PX 600000"), "OK");
    let here = why(&node, "/api/why/k");
    let by = &here["written_by"];
    assert_eq!(
        (&here["key"], &here["store"], &here["state"]),
        (&json!("k"), &json!("default"), &json!("present"))
    );
    assert_eq!((&by["client"], &by["name"], &by["user"]), (&json!(id), &json!("billing"), &json!("default")));
    assert_eq!((&by["trace_id"], &by["via"]), (&json!(TRACE), &json!("resp")));
    assert!(by["address"].as_str().unwrap().starts_with("127.0.0.1:"), "{by}");
    assert!((1..=600_000).contains(&here["ttl_ms"].as_u64().unwrap()), "{here}");

    drop(writer);
    wait_until("the writer is gone", || !reader.text("CLIENT LIST").contains("billing"));
    assert_eq!(&why(&node, "/api/why/k")["written_by"], by, "the writer is still reported");

    let reader_id: u64 = reader.text("CLIENT ID").parse().unwrap();
    assert_eq!((reader.text("DEL k"), reader.text("GET k")), ("1".to_owned(), "(nil)".to_owned()));
    let gone = why(&node, "/api/stores/default/keys/k/why");
    assert_eq!((&gone["state"], &gone["type"]), (&json!("deleted"), &Value::Null));
    assert_eq!(events(&gone), ["deleted", "created"]);
    assert_eq!(gone["events"][0]["by"]["client"], json!(reader_id));
    assert_eq!(gone["events"][0]["by"]["trace_id"], Value::Null, "that was another request");

    node.request("PUT", "/api/cache/h").body("application/x-www-form-urlencoded", "1").send();
    let by = &why(&node, "/api/why/h")["written_by"];
    assert_eq!(by["via"], json!("http"));
    assert_eq!(by["trace_id"].as_str().unwrap().len(), 32);
    reader.command(&["EVAL", "return redis.call('SET', KEYS[1], 'x')", "1", "s"]);
    let by = &why(&node, "/api/why/s")["written_by"];
    assert_eq!((&by["via"], &by["client"]), (&json!("script"), &json!(reader_id)));
    assert_eq!(why(&node, "/api/why/unheard-of?store=0")["state"], json!("never_seen"));
}

#[test]
fn every_miss_is_reported_with_its_reason() {
    let node = TestNode::configured("telemetry: { log: { command_log: all } }\n");
    let mut client = node.client();
    client.run("MSET d 1 stays 1");
    client.run("SET e v PX 1");
    wait_until("the key has expired", || client.text("DBSIZE") == "2");
    client.run("DEL d");
    for line in ["GET none", "GET d", "GET e", "EXISTS e d", "GET stays", "WHY d", "WHY e"] {
        client.run(line);
    }
    let page = node.metrics();
    for (reason, count) in [("never_seen", 1), ("deleted", 2), ("expired", 2), ("evicted", 0)] {
        let series =
            format!("hypercache_store_misses_total{{store=\"default\",reason=\"{reason}\"}} {count}\n");
        assert!(page.contains(&series), "{series}: {page}");
        let line = format!("keyspace_misses_{reason}:{count}\r\n");
        assert!(client.text("INFO stats").contains(&line), "{line}");
    }
    assert!(page.contains("hypercache_store_lookups_total{store=\"default\",result=\"miss\"} 5\n"), "{page}");
    let stats: Value = node.get("/stats").json();
    let reasons = json!({ "never_seen": 1, "deleted": 2, "expired": 2, "evicted": 0 });
    assert_eq!(stats["cache"]["misses_by_reason"], reasons);
    assert_eq!(stats["stores"][0]["cache"]["misses_by_reason"], reasons);
    let reported = wait_for("the misses are logged", || {
        let lines = node.lines("command");
        let reasons: Vec<String> = lines
            .iter()
            .filter_map(|line| line["hypercache.miss_reason"].as_str().map(str::to_owned))
            .collect();
        (reasons.len() == 4).then_some(reasons)
    });
    assert_eq!(reported, ["never_seen", "deleted", "expired", "expired"]);
    client.run("CONFIG RESETSTAT");
    assert!(client.text("INFO stats").contains("keyspace_misses_deleted:0\r\n"));
}

#[test]
fn an_evicted_key_reports_the_policy() {
    let node = TestNode::start();
    let mut client = node.client();
    client.run("CONFIG SET maxmemory 1mb maxmemory-policy allkeys-lru value-compression no");
    let value = "x".repeat(1000);
    for key in 0..2000 {
        assert_eq!(text(&client.command(&["SET", &format!("key:{key}"), &value])), "OK");
    }
    // Keys written within one clock tick (1/16 s) may be evicted in any order.
    let key =
        (0..2000).map(|key| format!("key:{key}")).find(|key| client.text(&format!("GET {key}")) == "(nil)");
    let key = key.expect("some keys were evicted");
    let gone = why(&node, &format!("/api/why/{key}"));
    assert_eq!(
        (&gone["state"], &gone["policy"], events(&gone)[0]),
        (&json!("evicted"), &json!("lru"), "evicted"),
        "{gone}"
    );
    let reported = client.text(&format!("WHY {key}"));
    assert!(reported.contains("evicted") && reported.contains("lru"), "{reported}");
    let page = node.metrics();
    let series = "hypercache_store_misses_total{store=\"default\",reason=\"evicted\"} 1\n";
    assert!(page.contains(series), "{page}");
    let info = client.text("STORE INFO default");
    assert!(info.contains("Bulk(b\"evicted\"), Integer(1)"), "{info}");
    assert!(info.contains("Bulk(b\"eviction\"), Bulk(b\"lru\")"), "{info}");
}

#[test]
fn the_miss_history_and_key_journal_can_be_disabled() {
    let node = TestNode::configured("stores:\n- name: default\n  miss_history: 0\n  key_journal: 0\n");
    let mut client = node.client();
    client.run("SET d 1");
    client.run("DEL d");
    client.run("GET d");
    let why = why(&node, "/api/why/d");
    assert_eq!((&why["state"], &why["events"]), (&json!("never_seen"), &json!([])));
    let page = node.metrics();
    assert!(!page.contains("store=\"\""), "unused store indexes have no series");
    assert!(
        page.contains("hypercache_store_misses_total{store=\"default\",reason=\"never_seen\"} 1\n"),
        "{page}"
    );
}

#[test]
fn client_addresses_are_hidden_from_unprivileged_users() {
    let node = TestNode::start();
    let (mut admin, mut other) = (node.client(), node.client());
    admin.run("SET k v");
    assert_eq!(admin.text("ACL SETUSER app on nopass ~k* +@read"), "OK");
    assert!(text(&admin.run("WHY k")).contains("127.0.0.1"));
    assert_eq!(other.text("AUTH app x"), "OK");
    let seen = text(&other.run("WHY k"));
    assert!(seen.contains("created") && seen.contains("via") && !seen.contains("127.0.0.1"), "{seen}");
    assert!(other.text("WHY other").starts_with("NOPERM "));
}

#[test]
fn explaining_a_key_is_no_access_to_it() {
    let node = TestNode::start();
    let mut client = node.client();
    let mut reports = || {
        for _ in 0..200 {
            for command in ["WHY explained:1", "OBJECT ENCODING explained:1", "GET requested:1"] {
                client.run(command);
            }
        }
        ["/api/prefixes", "/api/hotkeys"].map(|path| node.get(path).text())
    };
    wait_until("the reads are reported", || {
        let reports = reports();
        assert!(!reports.concat().contains("explained:"), "{reports:?}");
        reports.iter().all(|report| report.contains("requested:"))
    });
}

#[test]
fn the_command_line_explains_an_empty_key_argument() {
    let outcome = TestNode::start().cli(&["why", ""]);
    assert_eq!(outcome.code, Some(1));
    assert!(outcome.stderr.contains("the key is empty"), "{}", outcome.stderr);
}

#[test]
fn a_tool_that_copies_keys_does_not_count_for_their_hit_ratio() {
    let node = TestNode::start();
    let mut tool = node.client();
    for command in ["SET page:1 a", "CLIENT NO-TOUCH ON", "DUMP page:1", "PEXPIRETIME page:1", "GET page:2"] {
        tool.run(command);
    }
    let pattern = &node.get("/api/prefixes").json()["prefixes"][0];
    assert_eq!((pattern["reads"].as_u64(), pattern["hits"].as_u64()), (Some(1), Some(0)), "{pattern}");
}
