//! What `cluster leave` checks besides the partitions: the node's vote, and how many nodes remain.

use hypercache_admin::api::cluster::{ClusterStatus, Node};
use hypercache_cluster::controller::keeps_draining_voter;

fn stays(node: &&Node) -> bool {
    node.standing == "up"
}

/// Whether the Raft group would suffer if this node were stopped together with all others that are draining.
pub(super) fn needs_vote(ClusterStatus { nodes, .. }: &ClusterStatus, name: &str) -> bool {
    let voters = || nodes.iter().filter(|node| node.votes);
    let has_quorum = 2 * voters().filter(stays).count() > voters().count();
    let has_role = |node: &Node| node.name == name && node.standing != "down" && (node.votes || node.leads);
    let loses_role = !keeps_draining_voter(nodes.iter().filter(stays).count());
    !has_quorum || loses_role && nodes.iter().any(has_role)
}

/// The warning for a cluster that is left with fewer nodes than its highest replication factor.
pub(super) fn shortage_warning(status: &ClusterStatus) -> Option<String> {
    let used = status.partitions.iter().filter(|partition| !partition.stores.is_empty());
    let factor = used.map(|partition| partition.placement.replication_factor).max()?;
    let remaining = status.nodes.iter().filter(stays).count();
    let result = match remaining {
        0 => "The node cannot leave until another one is up",
        _ if factor > 2 && 2 * remaining <= factor => "Once the node stops, writes fail with NOREPLICAS",
        _ => "Once the node stops, partitions have fewer replicas",
    };
    (remaining < factor).then(|| {
        format!(
            "warning: fewer nodes remain ({remaining}) than the replication factor ({factor}). {result}. \
             Add a node first, or undo this with `hypercache cluster join`"
        )
    })
}
