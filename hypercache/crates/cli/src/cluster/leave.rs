//! What `cluster leave` checks besides the partitions: the node's vote, and how many nodes remain.

use hypercache_cluster::controller::keeps_draining_voter;
use serde_json::Value;

use crate::json::list;

fn nodes(status: &Value) -> impl Iterator<Item = &Value> {
    list(&status["nodes"]).iter()
}

fn stays(node: &&Value) -> bool {
    node["standing"] == "up"
}

/// Whether the Raft group would suffer if this node were stopped together with all others that are draining.
pub(super) fn needs_vote(status: &Value, name: &str) -> bool {
    let voters = || nodes(status).filter(|node| node["votes"] == true);
    let has_quorum = 2 * voters().filter(stays).count() > voters().count();
    let has_role = |node: &Value| {
        node["name"] == name && node["standing"] != "down" && (node["votes"] == true || node["leads"] == true)
    };
    let loses_role = !keeps_draining_voter(nodes(status).filter(stays).count());
    !has_quorum || loses_role && nodes(status).any(has_role)
}

/// The warning for a cluster that is left with fewer nodes than its highest replication factor.
pub(super) fn shortage_warning(status: &Value) -> Option<String> {
    let partitions = list(&status["partitions"]).iter();
    let used = partitions.filter(|partition| partition["stores"].as_array().is_none_or(|it| !it.is_empty()));
    let factor = used.filter_map(|partition| partition["replication_factor"].as_u64()).max()?;
    let remaining = nodes(status).filter(stays).count() as u64;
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
