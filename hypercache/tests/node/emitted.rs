//! Triggers the events and metrics that no other test of a node waits for, so that `catalogue_coverage` finds them.

use std::fs;

use hypercache_test_support::{Client, Cluster, STABLE_LEADERS, TestNode, temp_dir, wait_for, wait_until};

fn wait_for_events(node: &TestNode, actions: &[&str]) {
    for action in actions {
        node.wait_for_event(action);
    }
}

fn wait_for_counter(node: &TestNode, name: &str) {
    wait_until(&format!("{name} is above zero"), || {
        let page = node.metrics();
        page.lines().any(|line| line.starts_with(name) && !line.ends_with(" 0"))
    });
}

#[test]
fn administrative_changes_are_logged() {
    let directory = temp_dir();
    let users = directory.path().join("users");
    fs::write(&users, "user default on nopass ~* &* +@all\n").unwrap();
    let node = TestNode::start_in(&directory, |command| {
        command.arg("--users-file").arg(&users);
    });
    let mut client = node.client();
    assert_eq!(client.text("ACL SETUSER guest on"), "OK");
    assert_eq!(client.text("ACL DELUSER guest"), "1");
    assert_eq!(client.text("ACL LOAD"), "OK");
    fs::write(&users, "not a rule\n").unwrap();
    assert!(client.text("ACL LOAD").starts_with("ERR"));
    assert!(client.text("CONFIG SET maxmemory nonsense").starts_with("ERR"));
    assert_eq!(client.text("CONFIG SET loglevel debug"), "OK");
    assert_eq!(client.text("STORE CREATE pages"), "1");
    assert_eq!(client.text("STORE ALTER pages EVICTION lru"), "OK");
    wait_for_events(&node, &["user-changed", "user-deleted", "users-loaded", "users-file-failed"]);
    wait_for_events(&node, &["config-change-refused", "telemetry-log-level-changed", "store-altered"]);
}

/// Loses a `WATCH` on `entry`, which must log every command.
pub fn check_aborted_transaction(entry: &TestNode, leader: &TestNode) {
    let mut client = entry.client();
    for command in ["WATCH stock", "SET stock 1", "MULTI"] {
        assert_eq!(client.text(command), "OK");
    }
    assert_eq!(client.text("INCR stock"), "QUEUED");
    client.run("EXEC");
    let line = wait_for("EXEC is logged", || {
        entry.lines("command").into_iter().find(|line| line["db.operation.name"] == "EXEC")
    });
    assert_eq!(line["hypercache.result"], "aborted");
    wait_for_counter(leader, "hypercache_transactions_aborted_total");
}

#[test]
fn aborted_transactions_and_pauses_are_counted() {
    let node = TestNode::start_with(|command| {
        command.args(["--command-log", "all"]);
    });
    check_aborted_transaction(&node, &node);
    assert_eq!(node.client().text("CLIENT PAUSE 3600000 WRITE"), "OK");
    wait_for_counter(&node, "hypercache_paused_seconds_total");
}

#[test]
fn expired_hash_fields_are_counted() {
    let node = TestNode::start();
    let mut client = node.client();
    assert_eq!(client.text("HSET hash short 1 long 2"), "2");
    client.run("HPEXPIRE hash 1 FIELDS 1 short");
    wait_until("the field has expired", || client.text("HGET hash short") == "(nil)");
    wait_for_counter(&node, "hypercache_expired_fields_total");
}

#[test]
fn wal_rotation_and_failed_snapshots_and_backups_are_logged() {
    let directory = temp_dir();
    let node = TestNode::start_in(&directory, |command| {
        command.args(["--persistence", "aof+snapshot", "--data-dir", "data", "--log-level", "debug"]);
    });
    let mut client = node.client();
    wait_until("the node accepts writes", || client.text("SET key 1") == "OK");
    client.run("BGREWRITEAOF");
    wait_until("the rewrite has finished", || {
        let is_written = node.lines("node").iter().any(|line| line["event.action"] == "snapshot-written");
        is_written && client.text("SAVE") == "OK"
    });
    wait_for_events(&node, &["log-rotated"]);

    // A file in place of a directory makes writes fail even for root.
    let data = directory.path().join("data");
    fs::write(data.join("backups"), "").unwrap();
    node.post("/api/admin/backup");
    fs::rename(data.join("snapshots"), data.join("moved")).unwrap();
    fs::write(data.join("snapshots"), "").unwrap();
    assert_eq!(client.text("SET key 2"), "OK");
    let reply = client.text("SAVE");
    assert!(reply.starts_with("ERR") && reply.contains("File exists"), "{reply}");
    assert_eq!(client.text("PING"), "PONG", "a failed SAVE sends one reply");
    wait_for_events(&node, &["backup-failed", "snapshot-failed"]);
    wait_for_counter(&node, "hypercache_snapshot_failures_total");
    wait_for_counter(&node, r#"hypercache_errors_total{error_type="ERR",fault="server"}"#);
}

fn listener(node: &TestNode, protocol: &str) -> String {
    let line = wait_for("the listener is logged", || {
        let mut lines = node.lines("node").into_iter();
        lines.find(|line| line["event.action"] == "listener-bound" && line["network.protocol"] == protocol)
    });
    format!("127.0.0.1:{}", line["server.port"])
}

#[test]
fn the_import_at_the_first_start_is_logged() {
    let dump = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/redis-6.0.rdb");
    let node = TestNode::configured(&format!("persistence: {{mode: aof_only, import_from: {dump:?}}}"));
    wait_for_events(&node, &["recovery-imported"]);
    assert_ne!(node.client().text("DBSIZE"), "0");
}

mod cluster {
    use super::*;

    #[test]
    fn cluster_routing_and_a_new_node_are_reported() {
        let mut cluster = Cluster::builder()
            .size(2)
            .factor(2)
            .flags(&["--log-level", "debug"])
            .yaml(STABLE_LEADERS)
            .start();
        let keys: Vec<String> = (0..100).map(|number| format!("key:{number}")).collect();

        // A read is not split if the node's replicas serve it.
        assert_eq!(cluster[0].client().text(&format!("DEL {}", keys.join(" "))), "0");
        wait_for_counter(&cluster[0], "hypercache_cluster_split_commands_total");

        let mut direct = Client::connect(listener(&cluster[0], "cluster").parse().unwrap());
        let is_moved = |key: &&String| direct.text(&format!("GET {key}")).starts_with("MOVED");
        let remote = keys.iter().find(is_moved).unwrap();
        wait_for_counter(&cluster[0], "hypercache_cluster_redirections_total");
        assert_eq!(direct.text("READONLY"), "OK");
        wait_until("the replica serves reads", || direct.text(&format!("GET {remote}")) == "(nil)");
        wait_for_counter(&cluster[0], "hypercache_cluster_copy_reads_total");

        let third = cluster.add();
        cluster.start(third);
        cluster.wait_for_event("cluster-node-admitted");
        wait_for_events(&cluster[0], &["peer-connected"]);
        let lines = || cluster.running().flat_map(|node| node.lines("node"));
        wait_for("a partition has moved", || {
            lines().find(|line| line["event.action"] == "replication-handed-over")
        });
        for line in lines() {
            let peer = line["hypercache.cluster.node"].as_str();
            if peer.is_some() || line["hypercache.cluster.node_number"].is_u64() {
                assert!(matches!(peer, Some("node-1" | "node-2" | "node-3" | "nobody")), "{line}");
            }
        }
    }
}
