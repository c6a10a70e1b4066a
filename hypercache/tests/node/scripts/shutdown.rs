//! A shutdown keeps all writes of a running script, or none of them.

use hypercache_test_support::{Cluster, STABLE_LEADERS};
use rustix::process::Signal;

use super::*;

const SLOW: &str = "redis.call('SET', 'first', 1) local began = os.clock() \
                    while os.clock() - began < tonumber(ARGV[1]) do end return redis.call('SET', 'last', 1)";
const KEYS: &str = "EXISTS before first last";

fn standalone(mode: &str) -> Cluster {
    Cluster::builder().standalone().persistence(mode).start()
}

fn replicated() -> Cluster {
    // A stopping node may forward a script, which takes longer on a busy machine.
    let yaml = format!("{STABLE_LEADERS}\nnetwork: {{shutdown_timeout: 60s}}");
    Cluster::builder().factor(3).sharded(false).persistence("aof_only").yaml(&yaml).start()
}

fn query_when_ready(node: &TestNode, command: &str) -> String {
    node.wait_until_ready();
    node.query(command)
}

/// Sets `before`, and sends `SLOW` through `entry`. Returns when `runner` has found the script overdue.
fn start_slow(entry: &TestNode, runner: &TestNode, seconds: &str) -> Client {
    assert_eq!(runner.query("CONFIG SET busy-reply-threshold 50"), "OK");
    let mut client = entry.client();
    assert_eq!(client.text_when_served("SET before 1"), "OK");
    client.send(wire(&call(SLOW, &[], &[seconds])));
    runner.wait_for_event("script-overdue");
    client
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
fn a_leader_finishes_a_forwarded_script_and_then_hands_over() {
    let mut cluster = replicated();
    let leader = cluster.leader_of("default", 0);
    let other = (leader + 1) % 3;
    let mut client = start_slow(&cluster[other], &cluster[leader], "4");
    cluster.stop(leader);
    assert_eq!(text(&client.reply()), "OK");
    wait_until("the new leader has the keys", || cluster[other].query(KEYS) == "3");
}

/// The second script starts about when the handover does, and outlasts its timeout.
#[test]
fn a_handover_waits_for_a_script_that_starts_during_the_shutdown() {
    let mut cluster = replicated();
    let leader = cluster.leader_of("default", 0);
    // The second script is killed if it has not written by then.
    assert_eq!(cluster[leader].query("CONFIG SET busy-reply-threshold 1000"), "OK");
    let mut client = cluster[leader].client();
    assert_eq!(client.text_when_served("SET before 1"), "OK");
    let handovers =
        |node: &TestNode| node.events().iter().filter(|it| *it == "replication-handed-over").count();
    let earlier = handovers(&cluster[leader]);
    client.send([wire(&call(SLOW, &[], &["3"])), wire(&call(SLOW, &[], &["4"]))].concat());
    cluster[leader].wait_for_event("script-overdue");
    cluster[leader].signal(Signal::TERM);
    assert_eq!([text(&client.reply()), text(&client.reply())], ["OK", "OK"]);
    assert_eq!(cluster[leader].wait_for_exit().code(), Some(0));
    assert!(handovers(&cluster[leader]) > earlier);
    assert_eq!(cluster[(leader + 1) % 3].client().text_when_served(KEYS), "3");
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

#[test]
fn shutdown_nosave_replicates_no_write_of_the_script() {
    let mut cluster = replicated();
    let leader = cluster.leader_of("default", 0);
    let other = (leader + 1) % 3;
    let _client = start_slow(&cluster[other], &cluster[leader], "1e9");
    cluster[leader].client().send(wire(&["SHUTDOWN", "NOSAVE"]));
    assert_eq!(cluster[leader].wait_for_exit().code(), Some(0));
    cluster.start(leader);
    for node in cluster.running() {
        wait_until("the store is served again", || node.query("GET before") == "1");
        assert_eq!(node.client().text_when_served(KEYS), "1");
    }
}
