//! `replicaof.guard: false`, as in the image that replaces Redis.

use std::sync::Arc;

use hypercache_test_support::{Redis, TestNode, node_command, temp_dir, wait_until};
use tempfile::TempDir;

use crate::redis_replication::against_redis::guard::{filled, reconfigure};
use crate::support::import::run_all;
use crate::support::redis_replication::{catch_up, info};

fn start(directory: &Arc<TempDir>, guard: bool, primary: Option<&Redis>) -> TestNode {
    let node = TestNode::start_in(directory, |command| {
        command.env("HYPERCACHE_REPLICAOF_GUARD", guard.to_string()).args(["--persistence", "aof_only"]);
        if let Some(primary) = primary {
            command.args(["--replicaof", &primary.address.to_string()]);
        }
    });
    wait_until("the data is loaded", || node.client().text("PING") == "PONG");
    node
}

/// Stops the node, and starts it without the guard.
fn restart(mut node: TestNode, directory: &Arc<TempDir>, primary: Option<&Redis>) -> TestNode {
    node.stop();
    start(directory, false, primary)
}

#[track_caller]
fn assert_follows(node: &TestNode, primary: &Redis) {
    catch_up(&mut node.client(), &mut primary.client());
    assert_eq!(node.query("EXISTS own"), "0");
    assert_eq!(node.query("DBSIZE"), primary.client().query("DBSIZE"));
}

#[track_caller]
fn assert_accepts_writes(node: &TestNode) {
    wait_until("the node is a primary", || node.query("SET own 1") == "OK");
}

#[test]
fn an_empty_primary_is_followed_even_if_the_guard_had_held_the_link() {
    let (source, directory) = (filled(), temp_dir());
    let node = start(&directory, true, Some(&source));
    assert_follows(&node, &source);
    let source = source.restart_empty(&[]);
    wait_until("the link is held", || info(&mut node.client(), "master_link_state") == "held");
    let node = restart(node, &directory, Some(&source));
    assert_follows(&node, &source);
    run_all(&mut source.client(), &["MSET a 1 b 2 c 3"]);
    assert_follows(&node, &source);
    assert_follows(&node, &source.restart_empty(&[]));
}

#[test]
fn a_cut_over_under_the_guard_is_not_undone() {
    let (source, directory) = (filled(), temp_dir());
    let node = start(&directory, true, Some(&source));
    assert_follows(&node, &source);
    run_all(&mut node.client(), &["REPLICAOF NO ONE", "SET own 1"]);
    let node = restart(node, &directory, Some(&source));
    wait_until("the flag is declined", || node.metrics().contains("hypercache_primary_declined_total 1\n"));
    assert_eq!(node.query("INCR own"), "2");
}

#[test]
fn a_sentinel_is_obeyed_and_its_decision_survives_a_restart() {
    let (first, second, directory) = (filled(), filled(), temp_dir());
    let node = start(&directory, false, None);
    assert_accepts_writes(&node);
    assert_eq!(node.query("CONFIG GET replica-priority"), "replica-priority\n100");
    reconfigure(&mut node.client(), &first);
    assert_follows(&node, &first);

    let node = restart(node, &directory, Some(&first));
    assert_follows(&node, &first);
    reconfigure(&mut node.client(), &second);
    assert_follows(&node, &second);
    let node = restart(node, &directory, Some(&first));
    assert_follows(&node, &second);

    let mut client = node.client();
    run_all(&mut client, &["MULTI", "SLAVEOF NO ONE"]);
    assert_eq!(client.query("EXEC"), "OK");
    assert_accepts_writes(&node);
    assert_eq!(restart(node, &directory, Some(&first)).query("INCR own"), "2");
}

#[test]
fn what_cannot_behave_as_in_redis_stops_the_start() {
    let (source, directory) = (filled(), temp_dir());
    for (flags, name) in [
        (["--slave-read-only", "no"], "replica-read-only: not supported"),
        (["--replica-serve-stale-data", "no"], "replica-serve-stale-data: not supported"),
        (["--cluster-enabled", "true"], "replicaof.guard: is false"),
    ] {
        let mut command = node_command(directory.path());
        command.env("HYPERCACHE_REPLICAOF_GUARD", "no").args(["--replicaof", &source.address.to_string()]);
        let error = TestNode::try_spawn(command.args(flags)).err().unwrap();
        assert!(error.contains(name), "{error}");
    }
}
