//! Restarts, snapshots, restores and disk failures that overlap with each other and with writes.

use hypercache_test_support::{Cluster, ClusterBuilder, TestNode, text, wire};

pub fn unsharded(persistence: &str) -> ClusterBuilder {
    Cluster::builder().factor(3).sharded(false).persistence(persistence)
}

/// The indexes of the leader and of the two replicas.
pub fn roles(cluster: &Cluster) -> [usize; 3] {
    let leader = cluster.leader_of("default", 0);
    [leader, (leader + 1) % 3, (leader + 2) % 3]
}

/// Writes values of 1,000 bytes, in pipelines of 100.
pub fn fill(node: &TestNode, keys: usize) {
    let (mut client, value) = (node.client(), "v".repeat(1000));
    for first in (0..keys).step_by(100) {
        let batch = (first..first + 100).map(|key| wire(&["SET", &format!("key:{key}"), &value]));
        client.send(batch.collect::<Vec<_>>().concat());
        (0..100).for_each(|_| assert_eq!(text(&client.reply()), "OK"));
    }
}

pub fn count_events(node: &TestNode, action: &str) -> usize {
    node.events().iter().filter(|found| *found == action).count()
}
