//! Triggers the events and metrics that no other test of a node waits for, so that `tests/catalogue` finds them.

use hypercache_test_support::{Client, Cluster, STABLE_LEADERS, TestNode, wait_for, wait_until};

use crate::support::emitted::{wait_for_counter, wait_for_events};

fn listener(node: &TestNode, protocol: &str) -> String {
    let line = wait_for("the listener is logged", || {
        let mut lines = node.lines("node").into_iter();
        lines.find(|line| line["event.action"] == "listener-bound" && line["network.protocol"] == protocol)
    });
    format!("127.0.0.1:{}", line["server.port"])
}

#[test]
fn cluster_routing_and_a_new_node_are_reported() {
    let mut cluster =
        Cluster::builder().size(2).factor(2).flags(&["--log-level", "debug"]).yaml(STABLE_LEADERS).start();
    let keys: Vec<String> = (0..100).map(|number| format!("key:{number}")).collect();

    // A read is not split if the node's replicas serve it.
    assert_eq!(cluster[0].client().text(&format!("DEL {}", keys.join(" "))), "0");
    wait_for_counter(&cluster[0], "hypercache_cluster_split_commands_total");

    let mut direct = Client::connect(listener(&cluster[0], "cluster").parse().unwrap());
    let is_moved = |key: &&String| direct.text(&format!("GET {key}")).starts_with("MOVED");
    let remote = keys.iter().find(is_moved).unwrap();
    wait_for_counter(&cluster[0], "hypercache_cluster_redirections_total");
    assert_eq!(direct.text("READONLY"), "OK");
    wait_until("the replica serves reads", || direct.text(&format!("GET {remote}")) == "(nil)");
    wait_for_counter(&cluster[0], "hypercache_cluster_replica_reads_total");

    let third = cluster.add();
    cluster.start(third);
    cluster.wait_for_event("cluster-node-admitted");
    wait_for_events(&cluster[0], &["peer-connected"]);
    let lines = || cluster.running().flat_map(|node| node.lines("node"));
    wait_for("a partition has moved", || {
        lines().find(|line| line["event.action"] == "replication-handed-over")
    });
    for line in lines() {
        let peer = line["hypercache.cluster.node"].as_str();
        if peer.is_some() || line["hypercache.cluster.node_number"].is_u64() {
            assert!(matches!(peer, Some("node-1" | "node-2" | "node-3")), "{line}");
        }
    }
}
