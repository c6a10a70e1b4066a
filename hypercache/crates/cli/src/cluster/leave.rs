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

fn highest_factor(status: &ClusterStatus) -> Option<usize> {
    let used = status.partitions.iter().filter(|partition| !partition.stores.is_empty());
    used.map(|partition| partition.placement.replication_factor).max()
}

/// Fails if too few nodes would remain to accept writes.
pub(super) fn check_remaining(status: &ClusterStatus, name: &str) -> Result<(), String> {
    let factor = highest_factor(status).unwrap_or(1);
    let remaining = status.nodes.iter().filter(stays).filter(|node| node.name != name).count();
    if factor > 2 && 2 * remaining <= factor {
        return Err(format!(
            "{name} cannot leave: with {remaining} remaining, too few nodes would accept writes at replication factor \
             {factor}. Add a node first, or lower the factor with STORE ALTER name REPLICAS n"
        ));
    }
    Ok(())
}

/// The warning for a cluster that is left with fewer nodes than its highest replication factor.
pub(super) fn shortage_warning(status: &ClusterStatus) -> Option<String> {
    let (factor, remaining) = (highest_factor(status)?, status.nodes.iter().filter(stays).count());
    let result = match remaining {
        0 => "The node cannot leave until another one is up",
        _ => "Once the node stops, partitions have fewer replicas",
    };
    (remaining < factor).then(|| {
        format!(
            "warning: fewer nodes remain ({remaining}) than the replication factor ({factor}). {result}. \
             Add a node first, or undo this with `hypercache cluster join`"
        )
    })
}
