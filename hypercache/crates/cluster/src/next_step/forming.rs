//! The next step of a node that has found no cluster.

use crate::admission::{self, Evidence, Reason, Verdict};
use crate::next_step::steps::{await_loading, list, read_log, safe, seed_advice, stop_namesake, wait};
use crate::next_step::{Kind, Knowledge, NextStep};
use crate::{NodeId, newcomers};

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
    let founders = newcomers::founders(known.me, &known.live, known.expect);
    match admission::decide(Evidence::Founders(&founders)) {
        Verdict::Wait(Reason::TooFewNodes) => {
            let found = list(&known.names(nodes.iter().copied()));
            let problem = format!(
                "No cluster was found, and a new one needs {} nodes. Running: {found}.",
                known.expect
            );
            start_missing(known, problem)
        }
        Verdict::Wait(Reason::Seeds) => {
            let waiting = known.live.values().filter(|node| node.awaits_seeds).map(|node| node.id);
            let waiting = list(&known.names(waiting));
            let problem = format!(
                "{NOT_FORMED} A seed of {waiting} does not answer, and may belong to a cluster already."
            );
            start_missing(known, problem)
        }
        Verdict::Refuse(Reason::SameName { original, namesake })
            if let Some(step) = stop_namesake(known, namesake, original) =>
        {
            NextStep { is_outage: true, ..step }
        }
        _ => await_loading(known, NOT_FORMED, &nodes)
            .or_else(|| resolve_conflict(known))
            .unwrap_or_else(unexplained),
    }
}

fn start_missing(known: &Knowledge, problem: String) -> NextStep {
    let action = format!(
        "Start the missing nodes, first those that have data. If they are already running, check that all have the \
         same secret and cluster.name. Then check the network between the nodes{}. To join a cluster that exists, \
         a node needs a running member in cluster.seeds.",
        seed_advice(known)
    );
    let risk = "None. Remove a seed from cluster.seeds, or lower cluster.expect, only if no cluster exists: these nodes \
                would form a second one.";
    NextStep { risk: risk.to_owned(), ..safe(Kind::StartNodes, problem, action, Vec::new()) }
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
