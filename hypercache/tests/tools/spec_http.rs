//! The specified curl command lines, run unchanged by a shell and the real curl.

use std::process::Command;

use hypercache_test_support::{Cluster, STABLE_LEADERS, TestNode, tool, wait_until};
use serde_json::{Value, json};

/// Command line, key, stored value and TTL in seconds.
const WRITES: [(&str, &str, &str, i64); 3] = [
    (
        r#"curl -X PUT http://localhost:9080/api/cache/test -d '{"value":"hello cluster","ttl_hours":1}'"#,
        "test",
        "hello cluster",
        3600,
    ),
    (
        r#"curl -X PUT http://localhost:9080/api/cache/user:123:session -d '{"value":"{\"user_id\":123}", "ttl_hours":2}'"#,
        "user:123:session",
        r#"{"user_id":123}"#,
        7200,
    ),
    (
        r#"curl -X PUT http://localhost:9080/api/cache/rate:user:456 -d '{"value":"10", "ttl_hours":1}'"#,
        "rate:user:456",
        "10",
        3600,
    ),
];
const SNAPSHOT: &str = "curl -X POST http://localhost:9080/api/admin/snapshot";
const REWRITE: &str = "curl -X POST http://localhost:9080/api/admin/aof-rewrite";
const PERSISTENCE: &str = "curl http://localhost:9080/api/admin/persistence-stats";

/// Runs a command line and returns the status and the body. A `.curlrc` redirects the connection to the node's port.
fn run(node: &TestNode, line: &str) -> (u16, Value) {
    // Fails with the name if the shell would not find it.
    tool("curl");
    let home = tempfile::tempdir().unwrap();
    let settings = format!(
        "connect-to = \"::{}\"\nnoproxy = \"*\"\nmax-time = 60\nwrite-out = \"\\n%{{http_code}}\"\n",
        node.http
    );
    std::fs::write(home.path().join(".curlrc"), settings).unwrap();
    let output = Command::new("sh").args(["-c", line]).env("CURL_HOME", home.path()).output().unwrap();
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    let output = String::from_utf8(output.stdout).unwrap();
    let (body, status) = output.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), serde_json::from_str(body).unwrap())
}

fn ok(node: &TestNode, line: &str) -> Value {
    let (status, body) = run(node, line);
    assert_eq!(status, 200, "{line}: {body}");
    body
}

/// Writes through one node and reads through another.
fn check_data_and_status(writer: &TestNode, reader: &TestNode) {
    let mut client = reader.client();
    for (line, key, value, ttl) in WRITES {
        client.run(&format!("DEL {key}"));
        ok(writer, line);
        assert_eq!(client.text(&format!("GET {key}")), value);
        let left: i64 = client.text(&format!("TTL {key}")).parse().unwrap();
        assert!((ttl - 600..=ttl).contains(&left), "{key} has a TTL of {left}");
    }
    assert_eq!(client.text("INCR rate:user:456"), "11");
    assert_eq!(ok(reader, "curl http://localhost:9080/api/cache/test")["value"], "hello cluster");
    assert_eq!(ok(reader, "curl http://localhost:9080/api/cache/")["links"]["cache"], "/api/cache/{key}");
    for port in [9080, 9081, 9082] {
        assert_eq!(ok(reader, &format!("curl http://localhost:{port}/health"))["status"], "ok");
    }
    assert!(ok(reader, "curl http://localhost:9080/stats")["commands"]["total"].as_u64().unwrap() > 0);
    assert_eq!(client.text("SET stats mine"), "OK");
    assert_eq!(ok(reader, "curl http://localhost:9080/api/cache/stats")["stores"][0]["name"], "default");
    assert_eq!(ok(reader, "curl http://localhost:9080/api/cache/%73tats")["value"], "mine");
}

/// Runs the admin lines; returns the number of keys in the snapshot.
fn check_admin(node: &TestNode) -> u64 {
    let keys = ok(node, SNAPSHOT)["stores"][0]["keys"].as_u64().unwrap();
    assert_eq!(ok(node, REWRITE)["stores"][0]["name"], "default");
    let statistics = ok(node, PERSISTENCE);
    assert_eq!(statistics["kept"], true);
    assert!(statistics["snapshots"]["last_rewrite"].is_object(), "{statistics}");
    keys
}

fn wait_until_healthy(node: &TestNode) {
    let is_healthy = || run(node, "curl http://localhost:9080/health").1["status"] == "ok";
    wait_until("the node is healthy", is_healthy);
}

#[test]
fn a_default_node_serves_data_and_reports_that_persistence_is_disabled() {
    let node = TestNode::start();
    check_data_and_status(&node, &node);
    assert_eq!(ok(&node, PERSISTENCE)["kept"], false);
    for line in [SNAPSHOT, REWRITE] {
        let (status, problem) = run(&node, line);
        assert_eq!((status, &problem["code"]), (409, &json!("NOTHING_KEPT")));
        assert!(problem["detail"].as_str().unwrap().contains("persistence.mode"), "{problem}");
    }
}

#[test]
fn a_standalone_node_with_persistence_runs_every_line() {
    let node = TestNode::start_with(|command| {
        command.env("HYPERCACHE_PERSISTENCE", "aof+snapshot");
    });
    wait_until_healthy(&node);
    check_data_and_status(&node, &node);
    assert_eq!(check_admin(&node), 4);
}

#[test]
fn every_node_of_a_cluster_runs_every_line() {
    let cluster = Cluster::builder().persistence("aof+snapshot").yaml(STABLE_LEADERS).start();
    cluster.running().for_each(wait_until_healthy);
    for index in 0..3 {
        check_data_and_status(&cluster[index], &cluster[(index + 1) % 3]);
    }
    assert!(cluster.running().map(check_admin).sum::<u64>() >= 4);
}
