//! A shutdown keeps all writes of a running script, or none of them.

use hypercache_test_support::{Cluster, STABLE_LEADERS, TestNode, text, wait_until, wire};
use rustix::process::Signal;

use crate::support::scripts::call;
use crate::support::scripts::shutdown::{KEYS, SLOW, start_slow};

fn replicated() -> Cluster {
    // A stopping node may forward a script, which takes longer on a busy machine.
    let yaml = format!("{STABLE_LEADERS}\nnetwork: {{shutdown_timeout: 60s}}");
    Cluster::builder().factor(3).sharded(false).persistence("aof_only").yaml(&yaml).start()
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
