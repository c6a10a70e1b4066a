//! Nodes that leave.

use hypercache_test_support::{Cluster, STABLE_LEADERS};

use crate::support::cluster::cluster_cli;

#[test]
fn nodes_that_have_left_can_be_stopped_together() {
    let mut cluster = Cluster::builder().founders(3).factor(3).sharded(false).yaml(STABLE_LEADERS).start();
    cluster.wait_until_settled();
    assert_eq!(cluster[0].client().text_when_served("SET key 1"), "OK");
    let added = [(); 3].map(|()| cluster.add());
    cluster.start_nodes(&added);
    cluster.wait_until_healthy();
    for name in ["node-1", "node-2", "node-3"] {
        let (output, done) = cluster_cli(&cluster[3], &["leave", name]);
        assert!(done && !output.contains("warning"), "{output}");
    }
    cluster.kill_nodes(&[0, 1, 2]);
    cluster.wait_until_healthy();
    assert_eq!(cluster[3].client().text_when_served("INCR key"), "2");
}

#[test]
fn leave_warns_when_fewer_nodes_remain_than_the_factor() {
    let mut cluster = Cluster::builder().factor(2).sharded(false).yaml(STABLE_LEADERS).start();
    assert_eq!(cluster[0].client().text_when_served("SET key 1"), "OK");
    let (output, done) = cluster_cli(&cluster[2], &["leave", "node-1"]);
    assert!(done && !output.contains("warning"), "{output}");
    let (output, done) = cluster_cli(&cluster[2], &["leave", "node-2"]);
    assert!(done && output.contains("fewer nodes remain (1) than the replication factor (2)"), "{output}");
    cluster.kill_nodes(&[0, 1]);
    cluster.wait_until_healthy();
    assert_eq!(cluster[2].client().text_when_served("INCR key"), "2");
    let (output, done) = cluster_cli(&cluster[2], &["leave", "node-3", "--wait", "1ms"]);
    assert!(!done, "{output}");
}

#[test]
fn leave_is_refused_if_writes_would_fail_afterwards() {
    let cluster = Cluster::builder().factor(3).sharded(false).yaml(STABLE_LEADERS).start();
    let (output, done) = cluster_cli(&cluster[2], &["leave", "node-1"]);
    assert!(done, "{output}");
    let (output, done) = cluster_cli(&cluster[2], &["leave", "node-2"]);
    assert!(!done && output.contains("node-2 cannot leave"), "{output}");
    assert_eq!(hypercache_test_support::member_state(&cluster[2].status(), "node-2"), "up");
}
