//! Draining, rejoining and removing nodes.

use hypercache_test_support::{Cluster, STABLE_LEADERS, member_state, wait_for, wait_until};
use serde_json::Value;

use crate::support::cluster::cluster_cli;

/// The number of partitions that a node leads or replicates.
fn partition_count(status: &Value, node: &str) -> usize {
    let partitions = status["partitions"].as_array().unwrap();
    let is_on_node =
        |partition: &&Value| partition["replicas"].as_array().unwrap().iter().any(|name| name == node);
    partitions.iter().filter(is_on_node).count()
}

#[test]
fn a_node_drains_rejoins_and_leaves_without_losing_keys() {
    let mut cluster = Cluster::builder().yaml(STABLE_LEADERS).start();
    let mut client = cluster[0].client();
    for key in 0..200 {
        assert_eq!(client.text(&format!("SET key:{key} {key}")), "OK");
    }
    let (output, done) = cluster_cli(&cluster[0], &["remove", "node-3"]);
    assert!(!done && output.contains("drain it and stop it"), "{output}");
    let (output, done) = cluster_cli(&cluster[0], &["drain", "nobody"]);
    assert!(!done && output.contains("cluster members: node-"), "{output}");

    assert_eq!(cluster_cli(&cluster[0], &["drain", "node-3"]), ("node-3: draining\n".to_owned(), true));
    wait_until("node-3 has no partitions", || partition_count(&cluster[0].status(), "node-3") == 0);
    assert_eq!(cluster_cli(&cluster[1], &["join", "node-3"]), ("node-3: up\n".to_owned(), true));
    wait_until("node-1 sees that node-3 is up", || member_state(&cluster[0].status(), "node-3") == "up");
    let (output, done) = cluster_cli(&cluster[0], &["rebalance"]);
    assert!(done && output.ends_with("0 partitions to move\n"), "{output}");
    assert!(partition_count(&cluster[0].status(), "node-3") > 2, "node-3 has its share again");
    let (output, done) = cluster_cli(&cluster[2], &["leave", "node-3", "--wait", "1ms"]);
    assert!(!done && output.contains("they continue to move"), "{output}");
    let (output, done) = cluster_cli(&cluster[2], &["leave", "node-3"]);
    assert!(done && output.contains("0 partitions to move\nnode-3 has left and can be stopped"), "{output}");

    cluster[2].stop();
    wait_until("node-3 is down", || member_state(&cluster[0].status(), "node-3") == "down");
    assert_eq!(cluster_cli(&cluster[0], &["remove", "node-3"]), ("node-3: removed\n".to_owned(), true));
    wait_for("node-3 is removed", || (cluster[0].status()["nodes"].as_array()?.len() == 2).then_some(()));
    for key in 0..200 {
        assert_eq!(client.text(&format!("GET key:{key}")), key.to_string());
    }
    for action in ["cluster-member-changed", "cluster-member-change-refused"] {
        wait_until(action, || cluster[0].lines("audit").iter().any(|line| line["event.action"] == action));
    }
}
