//! A leftover `--replicaof` never erases data.

use std::sync::Arc;

use hypercache_test_support::{Cluster, Port, TestNode, temp_dir, wait_until};
use tempfile::TempDir;

use crate::import::run_all;
use crate::redis_replication::info;

fn start(directory: &Arc<TempDir>, primary: &Port, flags: &[&str]) -> TestNode {
    let node = TestNode::start_in(directory, |command| {
        command.args(["--replicaof", &primary.address().to_string()]).args(flags);
    });
    wait_until("the data is loaded", || node.client().text("PING") == "PONG");
    node
}

#[track_caller]
fn assert_declined(node: &TestNode) {
    wait_until("the flag is declined", || node.metrics().contains("hypercache_primary_declined_total 1\n"));
    assert_eq!(info(&mut node.client(), "role"), "master");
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

mod cluster {
    use super::*;

    #[test]
    fn a_node_that_joins_with_the_flag_does_not_make_the_cluster_follow() {
        let (mut cluster, primary) = (Cluster::builder().size(1).factor(1).start(), Port::reserve());
        assert_eq!(cluster[0].client().text_when_served("SET own 1"), "OK");
        cluster.configure(|it| it.flags(&["--replicaof", &primary.address().to_string()]));
        let joined = cluster.add();
        cluster.start(joined);
        assert_declined(&cluster[joined]);
        assert_eq!(cluster[joined].client().text_when_served("INCR own"), "2");
    }
}

#[test]
fn a_restarted_replica_reports_that_it_has_forgotten_the_password() {
    let (primary, directory) = (TestNode::start(), temp_dir());
    assert_eq!(primary.query("CONFIG SET requirepass hunter2"), "OK");
    let start = || {
        TestNode::start_in(&directory, |command| {
            command.args(["--persistence", "aof_only"]);
        })
    };
    let mut node = start();
    assert_eq!(node.query("CONFIG SET masterauth hunter2"), "OK");
    super::replica_of(&mut node.client(), primary.resp);
    wait_until("the link is up", || info(&mut node.client(), "master_link_status") == "up");
    node.stop();
    let node = start();
    let mut client = node.client();
    wait_until("the reason is reported", || client.text("INFO replication").contains("forgets masterauth"));
    assert_eq!(client.text("CONFIG SET masterauth hunter2"), "OK");
    wait_until("the link is up again", || info(&mut client, "master_link_status") == "up");
}
