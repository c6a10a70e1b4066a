//! A leftover `--replicaof` never erases data.

use std::sync::Arc;

use hypercache_test_support::{Port, TestNode, temp_dir, wait_until};
use tempfile::TempDir;

use crate::support::import::run_all;
use crate::support::redis_replication::cut_over::assert_declined;
use crate::support::redis_replication::info;

fn start(directory: &Arc<TempDir>, primary: &Port, flags: &[&str]) -> TestNode {
    let node = TestNode::start_in(directory, |command| {
        command.args(["--replicaof", &primary.address().to_string()]).args(flags);
    });
    wait_until("the data is loaded", || node.client().text("PING") == "PONG");
    node
}

#[test]
fn a_cut_over_holds_however_persistence_is_enabled_afterwards() {
    let primary = Port::reserve();
    for enable in ["STORE CREATE kept PERSISTENCE aof_only", "CONFIG SET appendonly yes"] {
        let directory = temp_dir();
        let mut node = start(&directory, &primary, &[]);
        assert_eq!(info(&mut node.client(), "role"), "slave");
        // Without any key, only the recorded cut-over keeps the node a primary.
        run_all(&mut node.client(), &["REPLICAOF NO ONE", enable]);
        node.stop();
        assert_declined(&start(&directory, &primary, &[]));
    }
}

#[test]
fn data_without_a_recorded_cut_over_is_not_replaced() {
    let (directory, primary, other) = (temp_dir(), Port::reserve(), Port::reserve());
    let mut node = TestNode::start_in(&directory, |_| {});
    run_all(&mut node.client(), &["CONFIG SET appendonly yes", "SELECT 3", "SET own 1"]);
    let mut client = node.client();
    run_all(&mut client, &["MULTI", &format!("SLAVEOF 127.0.0.1 {}", primary.number())]);
    assert!(client.text("EXEC").contains("has data that did not come from it"));
    for primary in [&primary, &primary, &other] {
        node.stop();
        node = start(&directory, primary, &["--persistence", "aof_only"]);
        assert_declined(&node);
        assert_eq!(node.query("SELECT 3; GET own"), "1");
    }
    let advice = format!("send REPLICAOF 127.0.0.1 {} GUARD", other.number());
    wait_until("the log says how to follow", || {
        node.lines("node")
            .iter()
            .any(|line| line["error.message"].as_str().is_some_and(|it| it.ends_with(&advice)))
    });
}

#[test]
fn a_restarted_replica_still_has_the_password() {
    let (primary, directory) = (TestNode::start(), temp_dir());
    assert_eq!(primary.query("CONFIG SET requirepass hunter2"), "OK");
    let start = || {
        TestNode::start_in(&directory, |command| {
            command.args(["--persistence", "aof_only"]);
        })
    };
    let mut node = start();
    assert_eq!(node.query("CONFIG SET masterauth hunter2"), "OK");
    crate::support::redis_replication::replica_of(&mut node.client(), primary.resp);
    wait_until("the link is up", || info(&mut node.client(), "master_link_status") == "up");
    node.stop();
    let node = start();
    let mut client = node.client();
    wait_until("the link is up again", || info(&mut client, "master_link_status") == "up");
}
