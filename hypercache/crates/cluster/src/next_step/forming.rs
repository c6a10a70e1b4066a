//! The next step of a node that has found no cluster.

use crate::NodeId;
use crate::next_step::steps::{await_loading, list, read_log, safe, seed_advice, stop_namesake, wait};
use crate::next_step::{Kind, Knowledge, NextStep};

const NOT_FORMED: &str = "The cluster has not formed yet.";

pub(super) fn decide(known: &Knowledge) -> NextStep {
    if known.live.is_empty() {
        let problem = "This node has not started gossip yet.".to_owned();
        let action =
            "Check that the host in cluster.announce resolves, and look for gossip-failed in the log.";
        return match known.is_overdue() {
            true => safe(Kind::RepairNetwork, problem, action.to_owned(), Vec::new()),
            false => wait(problem),
        };
    }
    let nodes: Vec<NodeId> = known.live.keys().copied().collect();
    let unexplained = || match known.is_overdue() {
        true => {
            let problem = format!("{NOT_FORMED} Enough nodes are running.");
            read_log(problem, "cluster-not-formed", known.names(nodes.iter().copied()))
        }
        false => wait(format!("{NOT_FORMED} The nodes are forming it.")),
    };
    start_missing(known)
        .or_else(|| duplicate_name(known))
        .or_else(|| await_loading(known, NOT_FORMED, &nodes))
        .or_else(|| resolve_conflict(known))
        .unwrap_or_else(unexplained)
}

fn start_missing(known: &Knowledge) -> Option<NextStep> {
    let found = list(&known.names(known.live.keys().copied()));
    let waiting = known.names(known.live.values().filter(|node| node.awaits_seeds).map(|node| node.id));
    let problem = if known.live.len() < known.expect {
        format!("No cluster was found, and a new one needs {} nodes. Running: {found}.", known.expect)
    } else if !waiting.is_empty() {
        format!(
            "{NOT_FORMED} A seed of {} does not answer, and may belong to a cluster already.",
            list(&waiting)
        )
    } else {
        return None;
    };
    let action = format!(
        "Start the missing nodes, first those that have data. If they are already running, check that all have the \
         same secret and cluster.name. Then check the network between the nodes{}. To join a cluster that exists, \
         a node needs a running member in cluster.seeds.",
        seed_advice(known)
    );
    let risk = "None. Remove a seed from cluster.seeds, or lower cluster.expect, only if no cluster exists: these nodes \
                would form a second one.";
    Some(NextStep { risk: risk.to_owned(), ..safe(Kind::StartNodes, problem, action, Vec::new()) })
}

/// The step for two founders with the same name. The founder that started later is the namesake.
fn duplicate_name(known: &Knowledge) -> Option<NextStep> {
    let mut nodes: Vec<_> = known.live.values().collect();
    nodes.sort_by_key(|node| (&node.name, node.claim.started, node.id));
    // If both have the same address, the earlier process has ended.
    let pair = nodes.windows(2).find(|pair| {
        pair[0].name == pair[1].name && (pair[0].endpoints.rpc != pair[1].endpoints.rpc || known.is_overdue())
    })?;
    Some(NextStep { is_outage: true, ..stop_namesake(pair[1], pair[0]) })
}

fn resolve_conflict(known: &Knowledge) -> Option<NextStep> {
    let problem = format!("The cluster cannot form: {}.", known.conflict.as_ref()?.trim_end_matches('.'));
    let action = "Remove the conflict. If only the keys differ, and are replicas of the same data such as backups taken \
                  under write load, restart all nodes with HYPERCACHE_CLUSTER_KEEP_FULLEST=true.";
    let risk = "Each partition then keeps one version of its keys, and the others go to set-aside/. To keep \
                separate data instead, start all nodes but one with empty data directories, and add the other keys with \
                `hypercache export` and `hypercache import --merge`.";
    let nodes = known.names(known.live.keys().copied());
    Some(NextStep { risk: risk.to_owned(), ..safe(Kind::ResolveConflict, problem, action.to_owned(), nodes) })
}
