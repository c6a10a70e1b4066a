//! The next step of a node that knows of a cluster, but has no lease.
//!
//! Without a quorum, the member with the latest Raft entry decides, and the other nodes repeat its step. All nodes thus
//! name the same survivor for `force-quorum`, even those with an older map or none.

use std::cmp::Reverse;

use crate::NodeId;
use crate::gossip::Announcement;
use crate::next_step::steps::{
    await_loading, list, read_log, repair_disk, repair_network, safe, start, subject, wait,
};
use crate::next_step::{Kind, Knowledge, NextStep, quoted};

const NO_QUORUM: &str = "The cluster has no quorum.";

pub(super) fn decide(known: &Knowledge) -> NextStep {
    let mut serving: Vec<&Announcement> =
        known.live_members().filter(|node| node.id != known.me && node.claim.has_lease).collect();
    serving.sort_by_key(|node| &node.name);
    if !serving.is_empty() {
        return outside_quorum(known, &serving);
    }
    let last_entry = |node: &Announcement| node.trouble.as_ref()?.last_entry;
    let pending: Vec<_> = known.live_members().filter(|node| last_entry(node).is_none()).collect();
    let latest =
        known.live_members().filter_map(|node| Some((last_entry(node)?, Reverse(&node.name), node.id))).max();
    let step = match latest {
        // A member that has not announced its entry yet may have the latest one.
        _ if !pending.is_empty() && !known.is_overdue() => None,
        Some((.., node)) if node == known.me => Some(as_latest(known, &pending)),
        Some((.., node)) => known.trouble(node).and_then(|trouble| trouble.step.clone()),
        None => None,
    };
    step.unwrap_or_else(|| {
        let members = known.names(known.live_members().map(|node| node.id));
        match known.is_overdue() {
            true => {
                read_log(format!("{NO_QUORUM} No member has announced why."), "cluster-* events", members)
            }
            false => wait(format!("{NO_QUORUM} The members are comparing their states.")),
        }
    })
}

/// The step of a node that has no lease, although the `serving` members have one.
fn outside_quorum(known: &Knowledge, serving: &[&Announcement]) -> NextStep {
    let (me, name) = ([known.me], list(&known.names([known.me])));
    let effect = format!("{name} does not serve keys.");
    if let Some(step) = repair_disk(known, "", &me).or_else(|| await_loading(known, &effect, &me)) {
        return step;
    }
    let is_member = known.map().members.contains_key(&known.me);
    // Only the members know what a new node waits for.
    let announced = serving.iter().find_map(|node| node.trouble.as_ref()?.step.clone());
    match announced.filter(|step| !is_member && step.kind != Kind::Wait) {
        Some(step) => NextStep { is_outage: true, ..step },
        None if !known.is_overdue() => {
            wait(format!("{effect} It is joining the cluster, or a failover is in progress."))
        }
        None if is_member => {
            let nodes: Vec<NodeId> = serving.iter().map(|node| node.id).chain(me).collect();
            let problem =
                format!("{effect} Other members have a quorum, but it cannot reach their Raft leader.");
            repair_network(known, problem, &nodes)
        }
        None => {
            let members = serving.iter().map(|node| node.name.clone()).collect();
            read_log(
                format!("{effect} The cluster has not admitted it."),
                "cluster-node-not-admitted",
                members,
            )
        }
    }
}

/// The step of the member with the latest Raft entry. The entries of the `uncompared` members are unknown.
fn as_latest(known: &Knowledge, uncompared: &[&Announcement]) -> NextStep {
    // A member that has followed a forced quorum knows no voters until the new leader reaches it.
    let voters: Vec<NodeId> = match known.voters.is_empty() {
        true => known.map().members.keys().copied().collect(),
        false => known.voters.iter().copied().collect(),
    };
    let (running, missing): (Vec<NodeId>, Vec<NodeId>) =
        voters.iter().partition(|node| known.live.contains_key(node));
    if 2 * running.len() > voters.len() {
        return with_majority(known, &running);
    }
    let (lost, down): (Vec<NodeId>, Vec<NodeId>) = missing.iter().partition(|node| known.is_lost(**node));
    let mut problem =
        format!("The cluster has no quorum, with {} of {} voters.", running.len(), voters.len());
    let lost = known.names(lost);
    if !lost.is_empty() {
        problem += &format!(" {} restarted empty, or without Raft state.", subject(&lost, "has", "have"));
    }
    let survivor = list(&known.names([known.me]));
    let data_dir = known.trouble(known.me).and_then(|trouble| trouble.data_dir.as_deref());
    let command = format!("hypercache cluster force-quorum --data-dir {}", quoted(data_dir.unwrap_or("DIR")));
    let mut risk = "Writes and metadata changes that only the missing nodes had are lost, and a majority of those nodes \
                    could later run as a second cluster."
        .to_owned();
    let uncompared = known.names(uncompared.iter().map(|node| node.id));
    if !uncompared.is_empty() {
        risk +=
            &format!(" {} may have a later Raft entry, so compare with --dry-run first.", list(&uncompared));
    }
    // Enough empty nodes would form a new cluster while the survivor is stopped, because only the survivor tells them
    // that a cluster exists.
    let (first, last) = match lost.len() >= known.expect {
        true => (format!("{}, which could otherwise form a new cluster, and then ", list(&lost)), "them"),
        false => (String::new(), "it"),
    };
    if !down.is_empty() {
        let otherwise =
            format!("stop {first}{survivor}, run `{command}` on {survivor}, and start {last} again. {risk}");
        return start(known, &problem, &down, &otherwise);
    }
    if !known.is_settled() {
        return wait(problem);
    }
    let action = format!(
        "Stop {first}{survivor}, which has the latest Raft entry. Run this command on {survivor} only, and start {last} again:"
    );
    risk += " If the old data directory of a missing node still exists, as on a volume that is not mounted, restart the node \
             with it instead.";
    NextStep { command: Some(command), risk, ..safe(Kind::ForceQuorum, problem, action, vec![survivor]) }
}

/// The step while a majority of the voters is `running`.
fn with_majority(known: &Knowledge, running: &[NodeId]) -> NextStep {
    let members: Vec<NodeId> = known.live_members().map(|node| node.id).collect();
    let unexplained = || match known.is_overdue() {
        true => {
            let voters = subject(&known.names(running.iter().copied()), "is", "are");
            repair_network(known, format!("{NO_QUORUM} {voters} running, but no election succeeds."), running)
        }
        false => wait(format!("{NO_QUORUM} An election is in progress.")),
    };
    // Check disk errors first. `is_behind` is weaker evidence, because every member sets it when the quorum is lost
    // during a change.
    let has_disk_error = |node: &&NodeId| known.trouble(**node).is_some_and(|it| it.disk_error.is_some());
    let failing: Vec<NodeId> = running.iter().filter(has_disk_error).copied().collect();
    repair_disk(known, NO_QUORUM, &failing)
        .or_else(|| await_loading(known, "No node serves keys yet.", &members))
        .or_else(|| repair_disk(known, NO_QUORUM, running).filter(|_| known.is_settled()))
        .unwrap_or_else(unexplained)
}
