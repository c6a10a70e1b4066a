//! The readiness of a node that cannot reach a leader.

use hypercache_test_support::{Cluster, wait_for};

/// The indexes of the Raft leader and of the two other nodes.
pub fn raft_roles(cluster: &Cluster) -> [usize; 3] {
    let leader = wait_for("Raft has a leader", || {
        let status = cluster[0].status();
        let member = status["nodes"].as_array()?.iter().find(|member| member["leads"] == true)?;
        (0..3).find(|index| member["name"] == Cluster::name(*index))
    });
    [leader, (leader + 1) % 3, (leader + 2) % 3]
}
