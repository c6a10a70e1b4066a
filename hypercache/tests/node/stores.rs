//! Creating, altering and dropping stores over real connections.

use hypercache_test_support::{TestNode, text, wait_for, wait_until};
use serde_json::{Value, json};

use crate::support::counting::Metrics;

/// Sends a JSON request. Returns the status with any `Location` header, and the body.
fn call(node: &TestNode, method: &str, path: &str, body: &str) -> (String, Value) {
    let response = node.request(method, path).json(body).send();
    let status = format!("{} {}", response.status, response.header("location").unwrap_or_default());
    (status.trim().to_owned(), serde_json::from_slice(&response.body).unwrap_or(Value::Null))
}

#[test]
fn stores_are_created_altered_and_dropped_over_http() {
    let node = TestNode::start();
    let mut client = node.client();
    let body = r#"{"name": "sessions-2", "max_memory": "1GB", "default_ttl": "1h"}"#;
    let (status, info) = call(&node, "POST", "/api/stores", body);
    assert_eq!(status, "201 /api/stores/sessions-2");
    assert_eq!((&info["limit_bytes"], &info["default_ttl_seconds"]), (&json!(1 << 30), &json!(3600.0)));
    assert_eq!((&info["miss_history_bytes"], &info["key_journal"]), (&json!(1 << 20), &json!(16_384)));
    assert_eq!(call(&node, "POST", "/api/stores", body).0, "409");
    assert_eq!(client.text("SELECT sessions-2"), "OK");
    assert_eq!(client.text("SET k v"), "OK");
    assert!((3570..=3600).contains(&client.text("TTL k").parse::<i64>().unwrap()));
    let (status, info) = call(&node, "PATCH", "/api/stores/sessions-2", r#"{"default_ttl": 0}"#);
    assert_eq!(
        (status.as_str(), &info["default_ttl_seconds"], &info["keys"]),
        ("200", &Value::Null, &json!(1))
    );
    let history = r#"{"miss_history": "64KB", "key_journal": 7, "eviction": "volatile-ttl"}"#;
    let (status, info) = call(&node, "PATCH", "/api/stores/sessions-2", history);
    assert_eq!(
        (status.as_str(), &info["miss_history_bytes"], &info["key_journal"], &info["eviction"]),
        ("200", &json!(65_536), &json!(7), &json!("volatile-ttl"))
    );
    let durable = r#"{"persistence": {"mode": "aof_only", "fsync": "always", "fsync_interval": "100ms"}}"#;
    let (status, info) = call(&node, "PATCH", "/api/stores/sessions-2", durable);
    let info = &info["persistence"];
    assert_eq!(
        (status.as_str(), &info["mode"], &info["fsync"], &info["fsync_interval_seconds"]),
        ("200", &json!("aof_only"), &json!("always"), &json!(0.1))
    );
    for (method, path, body, status, detail) in [
        (
            "PATCH",
            "/api/stores/0",
            r#"{"persistence": {"fsync": "always"}}"#,
            "400",
            "persistence.mode: is missing",
        ),
        ("POST", "/api/stores", "{}", "400", "name: this field is required"),
        ("POST", "/api/stores", r#"{"name": "a", "size": 1}"#, "400", "size: unknown key"),
        ("POST", "/api/stores", r#"{"name": "a", "eviction": "fifo"}"#, "400", "eviction: "),
        ("POST", "/api/stores", r#"{"name": "a", "replication_factor": 3}"#, "400", "replication_factor: "),
        ("PATCH", "/api/stores/sessions-2", r#"{"miss_history": 1}"#, "400", "miss_history: is 1, must be"),
        ("PATCH", "/api/stores/sessions-2", r#"{"name": "b"}"#, "400", "name: a store cannot be renamed"),
        ("PATCH", "/api/stores/sessions-2", "{}", "400", "specify at least one of"),
        ("PATCH", "/api/stores/nowhere", "{}", "404", "no such store"),
        ("DELETE", "/api/stores/0", "", "409", "the default store cannot be dropped"),
    ] {
        let (got, problem) = call(&node, method, path, body);
        let message = problem["detail"].as_str().unwrap_or_default();
        assert!(got == status && message.starts_with(detail), "{method} {path} {body}: {got} {problem}");
    }
    let long = format!(r#"{{"name": "{}"}}"#, "x".repeat(65));
    assert_eq!(call(&node, "POST", "/api/stores", &long).0, "400");
    let (_, all) = call(&node, "GET", "/api/stores", "");
    assert_eq!(all["stores"].as_array().unwrap().len(), 2);
    assert_eq!(call(&node, "DELETE", "/api/stores/sessions-2", "").0, "204");
    assert_eq!(call(&node, "GET", "/api/stores/sessions-2", "").0, "404");
    assert!(text(&client.run("GET k")).starts_with("NOSTORE"), "its store is gone");
    assert_eq!(client.text("SELECT 0"), "OK");
    assert!(!node.metrics().contains("sessions-2"));
}

#[test]
fn store_changes_over_http_need_admin_permissions() {
    let node = TestNode::start();
    let mut admin = node.client();
    assert_eq!(admin.text("ACL SETUSER alice on >secret ~* +@all -@admin"), "OK");
    let body = r#"{"name": "a"}"#;
    let problem: Value =
        node.request("POST", "/api/stores").basic_auth("alice", "secret").json(body).send().json();
    assert_eq!((&problem["status"], &problem["code"]), (&json!(403), &json!("NOPERM")));
}

#[test]
fn a_client_blocked_in_a_dropped_store_gets_an_error() {
    let node = TestNode::start();
    let (mut waiting, mut admin) = (node.client(), node.client());
    admin.run("STORE CREATE a");
    assert_eq!(waiting.text("SELECT a"), "OK");
    waiting.send("BLPOP list 0\r\n");
    wait_until("the client is blocked", || admin.text("INFO clients").contains("blocked_clients:1"));
    assert_eq!(admin.text("STORE DROP a"), "OK");
    assert!(text(&waiting.reply()).starts_with("NOSTORE"));
    assert_eq!(waiting.text("SELECT 0"), "OK");
}

fn lines<'a>(page: &'a str, store: &str) -> Vec<&'a str> {
    let label = format!("store=\"{store}\"");
    page.lines().filter(|line| line.contains(&label)).collect()
}

/// Covers eviction counts, hot keys, lookups, miss-ratio curves, the filter and the miss history.
#[test]
fn a_store_that_reuses_an_index_starts_with_empty_statistics() {
    let node = TestNode::start();
    let mut client = node.client();
    assert_eq!(
        client.text("STORE CREATE old MAXMEMORY 300kb EVICTION lru FILTER ON VALUECOMPRESSION no"),
        "16"
    );
    client.run("SELECT old");
    let value = "x".repeat(1000);
    for key in 0..1000 {
        assert_eq!(text(&client.command(&["SET", &format!("k{key}"), &value])), "OK");
    }
    for _ in 0..5 {
        for key in 900..1000 {
            client.run(&format!("GET k{key}"));
        }
    }
    let gone = (0..1000).find(|key| client.text(&format!("GET k{key}")) == "(nil)");
    let gone = format!("WHY k{}", gone.expect("some keys were evicted"));
    client.run("DEL k999");
    client.run("SET k999 1 PX 1");
    wait_until("a key has expired", || {
        !client.text("STORE INFO old").contains("Bulk(b\"expired-keys\"), Integer(0)")
    });
    assert!(client.text(&gone).contains("evicted"));
    (0..1000).for_each(|_| drop(client.run("TYPE k998")));
    assert!(client.text("HOTKEYS TOP STORE old").contains("Bulk(b\"key\")"));
    let page = wait_for("all gauges are there", || {
        let page = node.metrics();
        let names = ["evicted_keys_total", "store_predicted_hit_ratio", "store_hot_keys_ratio"];
        let is_exported = |name: &&str| lines(&page, "old").iter().any(|line| line.contains(*name));
        let has_evicted = Metrics::of(&node).sum("evicted_keys_total", &["old"]) > 0.0;
        (has_evicted && names.iter().all(is_exported)).then_some(page)
    });
    assert!(lines(&page, "").is_empty(), "{:?}", lines(&page, ""));
    let evicted = |page: &str| -> String {
        page.lines().find(|line| line.starts_with("evicted_keys:")).unwrap().to_owned()
    };
    let before = evicted(&client.text("INFO stats"));
    assert_ne!(before, "evicted_keys:0");

    assert_eq!(client.text("STORE DROP old"), "OK");
    let page = node.metrics();
    assert!(lines(&page, "old").is_empty() && lines(&page, "").is_empty(), "{:?}", lines(&page, "old"));
    assert_eq!(evicted(&client.text("INFO stats")), before, "the node's total includes dropped stores");

    // A client's commands are counted for the index that it has selected.
    client.run("SELECT 0");
    assert_eq!(client.text("STORE CREATE new EVICTION lru FILTER ON"), "16");
    let page = node.metrics();
    let series = lines(&page, "new");
    assert!(!series.is_empty() && lines(&page, "old").is_empty());
    for name in ["predicted_hit_ratio", "kind=\"measured\"", "store_sessions{"] {
        assert!(series.iter().all(|line| !line.contains(name)), "{name}: {series:?}");
    }
    let rules = ["sampling_ratio", "built_ratio", "kind=\"wanted\"", "_bucket", "filter_memory"];
    for line in series.iter().filter(|line| !rules.iter().any(|rule| line.contains(rule))) {
        assert!(line.ends_with(" 0"), "{line}");
    }
    client.run("SELECT new");
    let info = client.text("STORE INFO new");
    for name in ["keys", "expired-keys", "evicted-keys", "hits", "misses", "evicted"] {
        assert!(info.contains(&format!("Bulk(b\"{name}\"), Integer(0)")), "{name}: {info}");
    }
    assert!(!client.text("HOTKEYS TOP STORE new").contains("Bulk(b\"key\")"));
    assert!(client.text("FILTER INFO").contains("Bulk(b\"negatives\"), Integer(0)"));
    assert!(client.text(&gone).contains("never_seen"));
    let curve: Value = node.get("/api/stores/new/mrc").json();
    assert_eq!((&curve["lookups"], &curve["sampled_keys"]), (&json!(0), &json!(0)), "{curve}");
    assert!(client.text("INFO stores").contains("name=new,keys=0,expires=0,sessions=0,bytes=0,"));
    assert!(client.text("INFO stores").contains("eviction=lru,evicted=0"));
}
