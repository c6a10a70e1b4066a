//! Disk, network and memory faults.

use hypercache_test_support::{Cluster, TestNode, wait_until};

pub fn increment(node: &TestNode, expected: std::ops::RangeInclusive<u32>) {
    let mut client = node.client();
    expected.for_each(|count| assert_eq!(client.text_when_served("INCR counter"), count.to_string()));
}

/// Applies a fault to the leader, and writes through another node before, during and after it.
pub fn assert_leader_is_replaced(begin: impl FnOnce(&Cluster, usize), end: impl FnOnce(&Cluster, usize)) {
    let cluster = Cluster::builder().factor(3).sharded(false).faults().start();
    let leader = cluster.leader_of("default", 0);
    let other = (leader + 1) % 3;
    increment(&cluster[other], 1..=20);

    begin(&cluster, leader);
    wait_until("another node leads", || {
        cluster.leader_of("default", other) != leader && cluster[other].healthy_status().is_some()
    });
    increment(&cluster[other], 21..=40);

    end(&cluster, leader);
    cluster.wait_until_settled();
    increment(&cluster[leader], 41..=60);
}
