//! How leaders change when nodes fail, restart or are replaced.
//!
//! A node that is marked up may be dead, so none of these events removes a node from the in-sync set. Only a leader
//! does, when it is about to acknowledge writes without that node (`Change::InSync`).

use std::collections::BTreeMap;

use crate::NodeId;
use crate::map::{ClusterMap, Partition, PartitionId};
use crate::metadata::{ClusterMetadata, Refused};
use crate::recovery::{ELECTIONS_MAX, Election, Integrity, Outcome, Report, Verdict};

impl ClusterMetadata {
    /// Applies `change` to each partition, then appoints a leader for each partition that needs one, where possible.
    pub(super) fn fail_over(&mut self, change: impl Fn(PartitionId, &mut Partition)) {
        let mut placements = std::mem::take(&mut self.map.placements);
        for (group, partitions) in &mut placements {
            for (number, partition) in (0..).zip(partitions) {
                change(PartitionId { group: *group, number }, partition);
                partition.fail_over(&self.map, self.records_undone_rewinds());
            }
        }
        self.map.placements = placements;
    }

    /// Records what a node holds of partitions that have no leader. A report for an earlier generation is ignored.
    pub(super) fn report(
        &mut self,
        node: NodeId,
        reports: &[(PartitionId, u32, Report)],
    ) -> Result<(), Refused> {
        if !self.map.is_live(node) {
            return Err(Refused::NotThere(node));
        }
        let reports: BTreeMap<_, _> =
            reports.iter().map(|(id, generation, report)| ((*id, *generation), *report)).collect();
        self.fail_over(|id, partition| {
            if let Some(report) =
                reports.get(&(id, partition.generation)).filter(|_| partition.leader.is_none())
            {
                partition.recovery.reports.insert(node, *report);
            }
        });
        Ok(())
    }

    /// Lets partitions continue with the data on the nodes that are up. Refused if a partition has changed since the
    /// operator saw it.
    pub(super) fn accept_loss(&mut self, partitions: &[(PartitionId, u32)]) -> Result<(), Refused> {
        for (id, generation) in partitions {
            let partition = self.map.get(*id).ok_or(Refused::NoPartition(*id))?;
            if partition.leader.is_some() || partition.generation != *generation {
                return Err(Refused::Changed(*id));
            }
        }
        self.fail_over(|id, partition| {
            partition.recovery.accepts_loss |= partitions.contains(&(id, partition.generation));
        });
        Ok(())
    }

    /// Removes a member. With `force`, even a member that may have the last replica of some writes is removed.
    pub(super) fn remove_member(&mut self, node: NodeId, force: bool) -> Result<(), Refused> {
        let is_needed =
            |partition: &Partition| partition.leader == Some(node) || !force && partition.depends_on(node);
        if self.map.members.len() == 1 || self.map.placements.values().flatten().any(is_needed) {
            return Err(Refused::Needed(node));
        }
        self.map.members.remove(&node);
        self.map.skewed.remove(&node);
        self.fail_over(|_, partition| {
            partition.recovery.accepts_loss |= partition.depends_on(node);
            partition.replicas.retain(|replica| *replica != node);
            partition.in_sync.retain(|replica| *replica != node);
            partition.recovery.restarted.remove(&node);
            partition.recovery.eligible.remove(&node);
        });
        Ok(())
    }
}

impl Partition {
    /// Replaces a leader that is down or has restarted. Only the members of `map` are used.
    fn fail_over(&mut self, map: &ClusterMap, records_undone_rewinds: bool) {
        let can_lead = |node: &NodeId| map.is_live(*node) && self.is_current(*node);
        if self.leader.as_ref().is_some_and(can_lead) {
            return;
        }
        let drawbacks = |node: &NodeId| (map.is_stopping(*node), map.skewed.contains(node));
        let next = self.in_sync.iter().copied().filter(can_lead).min_by_key(drawbacks);
        if next != self.leader {
            self.appoint(next);
        }
        if next.is_some() {
            return;
        }
        self.recovery.reports.retain(|node, _| map.is_live(*node));
        let Verdict::Elect(node, outcome) = self.verdict(map) else { return };
        let reports = std::mem::take(&mut self.recovery.reports);
        // Electing a node that was started without `--recover-to` undoes the point-in-time recovery. The outcome must
        // show that to the other replicas.
        let has_later_data = |report: &&Report| !report.rewound && report.integrity > Integrity::Missing;
        let outcome = match reports.get(&node).filter(has_later_data).map(|report| report.integrity) {
            _ if outcome != Outcome::Rewound || !records_undone_rewinds => outcome,
            None => outcome,
            Some(Integrity::Unsynced) => Outcome::Unsynced,
            Some(_) => Outcome::Restored,
        };
        // After a forced quorum, the metadata can be older than the data.
        self.generation =
            reports.values().map(|report| report.rank.generation).fold(self.generation, u32::max);
        if !self.replicas.contains(&node) {
            self.replicas.push(node);
        }
        // The in-sync set may now be large enough to accept writes, so writes must wait for the eligible nodes until
        // the leader has checked them.
        let eligible = std::mem::take(&mut self.recovery.eligible);
        self.in_sync.extend(eligible.iter().chain([&node]));
        self.order();
        self.recovery.restarted.extend(eligible);
        self.recovery.restarted.remove(&node);
        self.appoint(Some(node));
        let rank = reports.get(&node).map(|report| report.rank).unwrap_or_default();
        let elections = &mut self.recovery.elections;
        elections.push(Election { generation: self.generation, rank, outcome });
        elections.drain(..elections.len().saturating_sub(ELECTIONS_MAX));
    }

    /// Records that a node has restarted.
    pub(super) fn note_restart(&mut self, node: NodeId) {
        if self.leader.is_none() && self.generation == 1 {
            // The partition has never had a leader, so there was nothing to lose.
            return;
        }
        if self.in_sync.contains(&node) {
            self.recovery.restarted.insert(node);
        }
        if self.leader.is_none() {
            // A report of the previous process may still be on its way.
            self.appoint(None);
        }
    }

    /// Replaces a node that is gone with an empty one.
    pub(super) fn substitute(&mut self, gone: NodeId, by: NodeId) {
        for nodes in [&mut self.replicas, &mut self.in_sync] {
            if nodes.contains(&by) {
                nodes.retain(|node| *node != gone);
            }
            nodes.iter_mut().filter(|node| **node == gone).for_each(|node| *node = by);
        }
        self.recovery.restarted.remove(&gone);
        if self.recovery.eligible.remove(&gone) && !self.in_sync.contains(&by) {
            self.recovery.eligible.insert(by);
        }
        self.note_restart(by);
    }

    /// Whether a node is the last that may have all acknowledged writes.
    fn depends_on(&self, node: NodeId) -> bool {
        let mut others = self.candidates();
        let has_lost_data = |other: &NodeId| {
            self.recovery.reports.get(other).is_some_and(|report| report.integrity < Integrity::Unsynced)
        };
        self.leader.is_none() && others.remove(&node) && others.iter().all(has_lost_data)
    }
}
