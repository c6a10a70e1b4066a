//! Decides whether this node runs the backup that is due.
//!
//! Of the nodes that have a schedule, the node with the fewest failures runs the backup, and among equals the first by
//! name. So if each node has its own directory, the archives usually collect on one node, and a node that cannot write
//! is skipped.
//!
//! These rules keep two nodes from running backups concurrently:
//!
//! - A node sets its claim, and then asks every member that is not down. It starts only if all reply, and none has a
//!   claim. Of two nodes that ask each other, at least one sees the other's claim.
//! - It holds a lease from before it asks until the backup ends, or else abandons the backup. A node is marked down
//!   only after its lease has expired, so a node that is not asked runs no backup.
//! - Each reply must come from a map that is at least as new as the node's own. The other node then knows that this one
//!   is up, and asks it in turn.

use std::sync::Arc;
use std::time::Instant;

use hypercache_cluster::Cluster;
use hypercache_cluster::survey::{Absence, Scope};

use crate::scheduler::series::Peers;
use crate::scheduler::{Scheduler, StateQuery};

pub(super) enum Turn {
    /// This node has the claim, for as long as it keeps the lease that it had at this time.
    Mine(Instant),
    /// Another node has run the backup or will run it, or this node's last failure is too recent.
    Wait,
    /// No node can start, for this reason.
    Blocked(String),
}

pub(super) fn take(scheduler: &mut Scheduler) -> Turn {
    let Some(cluster) = scheduler.node.cluster.clone() else {
        let now = Instant::now();
        return if now < scheduler.retry_at { Turn::Wait } else { Turn::Mine(now) };
    };
    // The first round sets no claim, because a claim would delay the node whose turn it is.
    match ask(scheduler, &cluster) {
        Turn::Mine(_) => {
            scheduler.node.status.update(|state| state.has_claim = true);
            ask(scheduler, &cluster)
        }
        other => other,
    }
}

fn ask(scheduler: &mut Scheduler, cluster: &Cluster) -> Turn {
    let since = Instant::now();
    let (has_lease, version) = (cluster.view().may_serve_at(since), cluster.view().map().version);
    let scope = Scope::all(&scheduler.node_name, Some(cluster));
    let survey = scheduler.runtime.block_on(scope.ask(StateQuery, Arc::clone(&scheduler.node.status)));
    let others = || survey.replies.iter().skip(1);
    if let Ok(cluster_id) = scheduler.cluster_id() {
        scheduler.review_series(cluster_id);
        for (_, state) in others() {
            if scheduler.follow_series(state, cluster_id)
                && state.destination == scheduler.record.destination
                && let Some(last) = &state.last
            {
                scheduler.learn(last, state.confirmed == Some(last.time));
            }
        }
    }
    let silent = others().filter(|(_, state)| state.attempted.is_none()).map(|(name, _)| name.clone());
    scheduler.peers = Peers {
        attempted: others().filter_map(|(_, state)| state.attempted).max().unwrap_or(0),
        unknown: silent.chain(survey.missing.iter().map(|missing| missing.node.clone())).collect(),
    };
    if !scheduler.is_due() || others().any(|(_, state)| state.has_claim) {
        return Turn::Wait;
    }
    if !has_lease || !cluster.view().map().has_formed() {
        return Turn::Blocked(cluster.status().fault.unwrap_or("a quorum is unreachable").to_owned());
    }
    if let Some(missing) = survey.missing.iter().find(|it| matches!(it.reason, Absence::Other(_))) {
        return Turn::Blocked(format!(
            "cannot ask {} whether it runs a backup: {}",
            missing.node, missing.reason
        ));
    }
    if let Some((name, _)) = others().find(|(_, state)| state.is_active && state.map_version < version) {
        return Turn::Blocked(format!("{name} has an outdated cluster map"));
    }
    let own = (scheduler.node.status.update(|state| state.failures), &scheduler.node_name);
    let is_first = others().all(|(name, state)| !state.is_active || own < (state.failures, name));
    if is_first && since >= scheduler.retry_at { Turn::Mine(since) } else { Turn::Wait }
}
