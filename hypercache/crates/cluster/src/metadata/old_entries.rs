//! The rules for Raft entries from before `features::LOWEST`.
//!
//! A node replays its stored log at startup, and must reach the map that the release which wrote the entries had. These
//! rules therefore never change, although those below `RECOVERY` can lose data after a crash of all nodes. No new entry
//! is subject to them, because the level is raised first (`raft::old_level`).

use std::collections::BTreeSet;

use crate::features::Level;
use crate::map::{MemberStatus, Partition};
use crate::metadata::{ClusterMetadata, Refused};
use crate::{ClusterMap, NodeId};

pub(super) const RECOVERY: Level = 2;
const PLACEMENT_GROUPS: Level = 3;
pub(super) const SAFEGUARDS: Level = 10;

#[cfg(test)]
thread_local! {
    /// Lets the simulation show that it finds the faults of the earlier rules.
    pub static USES_OLD_RULES: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

impl ClusterMetadata {
    /// Whether the rules of `failover` apply, and not those of this module.
    pub(super) fn recovers_from_reports(&self) -> bool {
        #[cfg(test)]
        if USES_OLD_RULES.get() {
            return false;
        }
        self.feature_level >= RECOVERY
    }

    /// Whether stores can be resharded, and the map lists the unused groups.
    pub(super) fn has_placement_groups(&self) -> bool {
        self.feature_level >= PLACEMENT_GROUPS
    }

    /// Whether the outcome of an election shows that it has undone a point-in-time recovery.
    pub(super) fn records_undone_rewinds(&self) -> bool {
        self.feature_level >= SAFEGUARDS
    }

    pub(super) fn settle_by_old_rules(&mut self) {
        self.each_partition(|partition, is_live| partition.settle(is_live));
    }

    pub(super) fn restart_by_old_rules(&mut self, node: NodeId, kept: bool) {
        self.each_partition(|partition, is_live| partition.take_back(node, kept, is_live));
    }

    pub(super) fn replace_by_old_rules(&mut self, gone: NodeId, by: NodeId) {
        self.each_partition(|partition, _| partition.replace(gone, by));
    }

    pub(super) fn remove_by_old_rules(&mut self, node: NodeId, force: bool) -> Result<(), Refused> {
        let is_live = self.map.is_live(node);
        let is_last = |partition: &Partition| partition.in_sync == [node];
        let leads = |partition: &Partition| partition.leader == Some(node);
        let is_needed = |partition: &Partition| leads(partition) || is_last(partition) && !force;
        if self.map.placements.values().flatten().any(is_needed) || is_live && self.map.members.len() == 1 {
            return Err(Refused::Needed(node));
        }
        self.map.members.remove(&node);
        let others: BTreeSet<NodeId> = self.map.live().collect();
        let mut at = 0;
        for partition in self.map.placements.values_mut().flatten() {
            partition.replicas.retain(|replica| *replica != node);
            partition.in_sync.retain(|replica| *replica != node);
            if !partition.in_sync.is_empty() {
                continue;
            }
            let with_some = partition.replicas.iter().copied().find(|replica| others.contains(replica));
            let next = with_some.or_else(|| others.iter().copied().nth(at % others.len().max(1)));
            let next = next.ok_or(Refused::Needed(node))?;
            at += 1;
            if !partition.replicas.contains(&next) {
                partition.replicas.push(next);
            }
            partition.in_sync = vec![next];
            partition.appoint(Some(next));
        }
        Ok(())
    }

    fn each_partition(&mut self, change: impl Fn(&mut Partition, &dyn Fn(NodeId) -> bool)) {
        let ClusterMap { members, placements, .. } = &mut self.map;
        let is_live =
            |node: NodeId| members.get(&node).is_some_and(|member| member.standing != MemberStatus::Down);
        placements.values_mut().flatten().for_each(|partition| change(partition, &is_live));
    }
}

impl Partition {
    /// Reacts to nodes going down or coming up. If any in-sync replica is up, those that are down leave the set,
    /// because they will miss writes. If none is up, all stay, because each has every write.
    fn settle(&mut self, is_live: impl Fn(NodeId) -> bool) {
        let live: Vec<NodeId> = self.in_sync.iter().copied().filter(|node| is_live(*node)).collect();
        let next = live.first().copied();
        if next.is_some() {
            self.in_sync = live;
        }
        if self.leader.is_none_or(|leader| !is_live(leader)) && self.leader != next {
            self.appoint(next);
        }
    }

    /// Reacts to a node's restart. The node leads only if no other can, and no other may have more data.
    fn take_back(&mut self, node: NodeId, kept: bool, is_live: impl Fn(NodeId) -> bool) {
        if !self.in_sync.contains(&node) {
            return;
        }
        let others = || self.in_sync.iter().copied().filter(|other| *other != node);
        let next = others().find(|other| is_live(*other));
        if next.is_none() && (kept || others().next().is_none()) {
            self.in_sync = vec![node];
            return self.appoint(Some(node));
        }
        self.in_sync.retain(|other| *other != node);
        if self.leader == Some(node) {
            self.appoint(next);
        }
    }

    /// Replaces a node that is gone, with its data, by an empty one.
    fn replace(&mut self, gone: NodeId, by: NodeId) {
        if self.replicas.contains(&by) {
            self.replicas.retain(|replica| *replica != gone);
        }
        self.replicas.iter_mut().filter(|replica| **replica == gone).for_each(|replica| *replica = by);
        if self.in_sync.contains(&gone) {
            self.in_sync.retain(|other| *other != gone);
            if self.in_sync.is_empty() {
                self.in_sync = vec![by];
                self.appoint(Some(by));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(numbers: &[u32]) -> Vec<NodeId> {
        numbers.iter().copied().map(NodeId).collect()
    }

    /// The leader, the in-sync set and the generation.
    fn summary(partition: &Partition) -> (Option<u32>, Vec<u32>, u32) {
        let in_sync = partition.in_sync.iter().map(|node| node.0).collect();
        (partition.leader.map(|node| node.0), in_sync, partition.generation)
    }

    fn led(leader: Option<u32>, in_sync: &[u32]) -> Partition {
        let (leader, in_sync) = (leader.map(NodeId), nodes(in_sync));
        Partition { leader, in_sync, replicas: nodes(&[1, 2, 3]), generation: 5, ..Partition::default() }
    }

    #[test]
    fn the_first_live_in_sync_replica_replaces_a_down_leader() {
        for (leader, in_sync, live, expected) in [
            (Some(1), &[1, 2, 3][..], &[1, 2, 3][..], (Some(1), vec![1, 2, 3], 5)),
            (Some(1), &[1, 2, 3], &[1, 3], (Some(1), vec![1, 3], 5)),
            (Some(1), &[1, 2, 3], &[2, 3], (Some(2), vec![2, 3], 6)),
            (Some(3), &[1, 2, 3], &[2], (Some(2), vec![2], 6)),
            // Node 2 is not in sync.
            (Some(1), &[1], &[2, 3], (None, vec![1], 6)),
            (Some(1), &[1, 3], &[2], (None, vec![1, 3], 6)),
            (None, &[1, 3], &[2], (None, vec![1, 3], 5)),
            (None, &[1, 3], &[2, 3], (Some(3), vec![3], 6)),
        ] {
            let mut partition = led(leader, in_sync);
            partition.settle(|node| nodes(live).contains(&node));
            assert_eq!(summary(&partition), expected, "{leader:?} {in_sync:?} {live:?}");
        }
    }

    #[test]
    fn a_restarted_node_leads_only_if_no_other_can() {
        for (leader, in_sync, live, kept, expected) in [
            (Some(1), &[1, 2][..], &[1, 2, 3][..], true, (Some(2), vec![2], 6)),
            (Some(2), &[1, 2], &[1, 2, 3], false, (Some(2), vec![2], 5)),
            (Some(2), &[2, 3], &[1, 2, 3], false, (Some(2), vec![2, 3], 5)),
            (Some(1), &[1], &[1, 2, 3], true, (Some(1), vec![1], 6)),
            (None, &[1], &[1, 2], false, (Some(1), vec![1], 6)),
            // Node 2 was in sync too, and may still have its data.
            (None, &[1, 2], &[1, 3], true, (Some(1), vec![1], 6)),
            (None, &[1, 2], &[1, 3], false, (None, vec![2], 5)),
        ] {
            let mut partition = led(leader, in_sync);
            partition.take_back(NodeId(1), kept, |node| nodes(live).contains(&node));
            assert_eq!(summary(&partition), expected, "{leader:?} {in_sync:?} {live:?} {kept}");
        }
    }

    #[test]
    fn a_replacement_node_starts_without_data() {
        let mut partition = led(Some(2), &[2]);
        partition.replace(NodeId(1), NodeId(9));
        assert_eq!(
            (partition.replicas.clone(), summary(&partition)),
            (nodes(&[9, 2, 3]), (Some(2), vec![2], 5))
        );
        let mut partition = led(None, &[1]);
        partition.replace(NodeId(1), NodeId(9));
        assert_eq!(summary(&partition), (Some(9), vec![9], 6), "the partition restarts empty");
        let mut partition = led(None, &[1, 2]);
        partition.replace(NodeId(1), NodeId(3));
        assert_eq!((partition.replicas.clone(), summary(&partition)), (nodes(&[2, 3]), (None, vec![2], 5)));
    }
}
