//! `scripts/rolling-restart.sh`.

use std::process::Command;

use hypercache_test_support::{Cluster, Process, STABLE_LEADERS};

/// Without persistence, a key survives only if each node is in sync before the next one stops.
#[test]
fn the_script_restarts_each_node_in_turn_and_no_key_is_lost() {
    let mut cluster = Cluster::builder().factor(2).persistence("disabled").yaml(STABLE_LEADERS).start();
    let mut client = cluster[0].client();
    (0..200).for_each(|key| assert_eq!(client.text_when_served(&format!("SET {key} {key}")), "OK"));

    let nodes = cluster.running().map(|node| format!("http://{}=kill {}", node.http, node.pid()));
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/rolling-restart.sh"));
    let script = Process::spawn(command.args(["--limit", "60"]).args(nodes));
    // The test is the service manager.
    for index in 0..3 {
        assert!(cluster[index].wait_for_exit().success());
        cluster.start(index);
    }
    assert!(script.wait_for_exit().success(), "{}", script.stderr());

    let mut client = cluster[0].client();
    (0..200).for_each(|key| assert_eq!(client.text_when_served(&format!("GET {key}")), key.to_string()));
}
