//! Triggers the events and metrics that no other test of a node waits for, so that `tests/catalogue` finds them.

use std::fs;

use hypercache_test_support::{TestNode, temp_dir, wait_until};

use crate::support::emitted::{check_aborted_transaction, wait_for_counter, wait_for_events};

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
    assert_eq!(client.text("STORE CREATE pages"), "16");
    assert_eq!(client.text("STORE ALTER pages EVICTION lru"), "OK");
    wait_for_events(&node, &["user-changed", "user-deleted", "users-loaded", "users-file-failed"]);
    wait_for_events(&node, &["config-change-refused", "telemetry-log-level-changed", "store-altered"]);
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

#[test]
fn the_import_at_the_first_start_is_logged() {
    let dump = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/redis-6.0.rdb");
    let node = TestNode::configured(&format!("persistence: {{mode: aof_only, import_from: {dump:?}}}"));
    wait_for_events(&node, &["recovery-imported"]);
    assert_ne!(node.client().text("DBSIZE"), "0");
}
