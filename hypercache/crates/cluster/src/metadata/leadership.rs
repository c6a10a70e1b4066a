//! How a partition's leader and in-sync set change when nodes fail and return.
//!
//! A write is acknowledged once every node in `in_sync` has it, so exactly those nodes may lead. A node that leaves the
//! set cannot lead until the leader adds it again.

use crate::NodeId;
use crate::map::Partition;

impl Partition {
    /// A new, empty partition.
    pub(super) fn begin(replicas: Vec<NodeId>, is_live: impl Fn(NodeId) -> bool) -> Self {
        let leader = replicas.iter().copied().find(|node| is_live(*node));
        // The other replicas may have stale keys, so the leader must sync them first.
        let in_sync = leader.or_else(|| replicas.first().copied()).into_iter().collect();
        Self { leader, replicas, in_sync, generation: 1, ..Self::default() }
    }

    /// Sets the leader and starts a new generation.
    pub(super) fn appoint(&mut self, leader: Option<NodeId>) {
        self.leader = leader;
        self.generation += 1;
        self.recovery.reports.clear();
        self.recovery.accepts_loss &= leader.is_none();
        if leader.is_some_and(|leader| self.replicas.contains(&leader)) {
            // Any pending handover is now complete.
            let Self { in_sync, replicas, recovery, .. } = self;
            in_sync.retain(|node| replicas.contains(node));
            recovery.restarted.retain(|node| in_sync.contains(node));
        }
    }

    /// Sorts the in-sync set in replica order, which is the order of preference for leadership.
    pub(super) fn order(&mut self) {
        let Self { in_sync, replicas, .. } = self;
        in_sync.sort_by_key(|node| replicas.iter().position(|replica| replica == node).unwrap_or(usize::MAX));
        in_sync.dedup();
    }
}
