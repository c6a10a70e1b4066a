//! A shutdown keeps all writes of a running script, or none of them.

use hypercache_test_support::{Cluster, TestNode, text, wire};
use rustix::process::Signal;

use super::stuck;
use crate::support::scripts::shutdown::{KEYS, start_slow};

fn standalone(mode: &str) -> Cluster {
    Cluster::builder().standalone().persistence(mode).start()
}

fn query_when_ready(node: &TestNode, command: &str) -> String {
    node.wait_until_ready();
    node.query(command)
}

#[test]
fn a_script_that_has_written_finishes() {
    for mode in ["aof_only", "snapshot_only"] {
        let mut cluster = standalone(mode);
        let mut client = start_slow(&cluster[0], &cluster[0], "2");
        cluster.restart(0);
        assert_eq!(text(&client.reply()), "OK", "{mode}");
        assert_eq!(query_when_ready(&cluster[0], KEYS), "3", "{mode}");
    }
}

#[test]
fn a_script_that_has_not_written_is_killed() {
    let mut cluster = standalone("snapshot_only");
    let mut other = cluster[0].client();
    assert_eq!(other.text("SET before 1"), "OK");
    let mut client = stuck(&cluster[0], &mut other, "while true do end", &["before"]);
    cluster.restart(0);
    assert!(text(&client.reply()).starts_with("ERR Script killed"));
    assert_eq!(query_when_ready(&cluster[0], KEYS), "1");
}

#[test]
fn shutdown_nosave_discards_the_writes_of_the_script() {
    for is_stopping in [false, true] {
        let mut cluster = standalone("aof_only");
        let mut client = start_slow(&cluster[0], &cluster[0], "1e9");
        if is_stopping {
            cluster[0].signal(Signal::TERM);
            cluster[0].wait_for_event("script-awaited");
        }
        cluster[0].client().send(wire(&["SHUTDOWN", "NOSAVE"]));
        assert_eq!(cluster[0].wait_for_exit().code(), Some(0));
        assert!(client.has_ended());
        cluster[0].wait_for_event("script-abandoned");
        cluster.start(0);
        assert_eq!(query_when_ready(&cluster[0], "GET before"), "1");
        assert_eq!(cluster[0].query(KEYS), "1");
    }
}

#[test]
fn a_second_signal_discards_the_writes_of_the_script() {
    let mut cluster = standalone("aof_only");
    let _client = start_slow(&cluster[0], &cluster[0], "1e9");
    cluster[0].signal(Signal::TERM);
    cluster[0].wait_for_event("script-awaited");
    cluster[0].signal(Signal::TERM);
    assert_eq!(cluster[0].wait_for_exit().code(), Some(143));
    cluster.start(0);
    assert_eq!(query_when_ready(&cluster[0], "EXISTS first last"), "0");
}

/// A supervisor sends its signal right after the stop command.
#[test]
fn one_signal_after_the_shutdown_command_loses_nothing() {
    let mut cluster = standalone("snapshot_only");
    let mut other = cluster[0].client();
    let _client = start_slow(&cluster[0], &cluster[0], "2");
    other.send(wire(&["SHUTDOWN", "SAVE"]));
    cluster[0].wait_for_event("node-stopping");
    // On a busy machine, the node may have exited by now.
    rustix::process::kill_process(cluster[0].pid(), Signal::TERM).unwrap();
    assert_eq!(cluster[0].wait_for_exit().code(), Some(0));
    cluster.start(0);
    assert_eq!(query_when_ready(&cluster[0], KEYS), "3");
}
