//! Changes to a partition's replicas and in-sync set.

use std::collections::BTreeSet;

use hypercache_config::PlacementGroup;

use crate::NodeId;
use crate::map::{Partition, PartitionId};
use crate::metadata::{ClusterMetadata, Refused};

impl ClusterMetadata {
    pub(super) fn lay(&mut self, group: PlacementGroup, replicas: &[Vec<NodeId>]) -> Result<(), Refused> {
        if self.map.placements.contains_key(&group) {
            return Err(Refused::Laid(group));
        }
        let factor = group.factor();
        for replicas in replicas {
            self.check_replicas(replicas)?;
            if replicas.len() != usize::from(factor) {
                return Err(Refused::TooFewNodes { factor, nodes: self.map.members.len() });
            }
        }
        let is_healthy = |node: NodeId| self.map.is_live(node) && !self.map.skewed.contains(&node);
        let begin = |replicas: &Vec<NodeId>| {
            if replicas.iter().copied().any(is_healthy) {
                Partition::begin(replicas.clone(), is_healthy)
            } else {
                Partition::begin(replicas.clone(), |node| self.map.is_live(node))
            }
        };
        let partitions = replicas.iter().map(begin).collect();
        self.map.placements.insert(group, partitions);
        Ok(())
    }

    fn check_replicas(&self, replicas: &[NodeId]) -> Result<(), Refused> {
        let different: BTreeSet<&NodeId> = replicas.iter().collect();
        let are_known = different.iter().all(|node| self.map.members.contains_key(node));
        let is_valid = !replicas.is_empty() && different.len() == replicas.len() && are_known;
        if is_valid { Ok(()) } else { Err(Refused::Replicas) }
    }

    pub(super) fn place(
        &mut self,
        id: PartitionId,
        generation: u32,
        replicas: &[NodeId],
    ) -> Result<(), Refused> {
        self.check_replicas(replicas)?;
        let partition = self.partition(id, generation)?;
        if !partition.in_sync.iter().any(|node| replicas.contains(node) && partition.is_current(*node)) {
            return Err(Refused::NotInSync(replicas[0], id));
        }
        let leader = partition.leader;
        partition.in_sync.retain(|node| replicas.contains(node) || leader == Some(*node));
        partition.replicas = replicas.to_vec();
        partition.recovery.restarted.retain(|node| replicas.contains(node));
        partition.recovery.eligible.retain(|node| replicas.contains(node));
        partition.order();
        Ok(())
    }

    pub(super) fn keep_in_sync(
        &mut self,
        id: PartitionId,
        generation: u32,
        in_sync: &[NodeId],
        seen: u64,
    ) -> Result<(), Refused> {
        let touched = self.touched.get(&id.group).and_then(|all| all.get(usize::from(id.number)));
        let has_changed = touched.is_some_and(|touched| *touched > seen);
        let gone = in_sync.iter().find(|node| !self.map.is_live(**node)).copied();
        let keeps_eligible = self.recovers_from_reports() && id.is_short(in_sync.len());
        let may_drop = self.map.may_rely_on(in_sync);
        let partition = self.partition(id, generation)?;
        let Some(leader) = partition.leader.filter(|_| !has_changed) else {
            return Err(Refused::Changed(id));
        };
        let outsider = in_sync.iter().find(|node| !partition.replicas.contains(node) && **node != leader);
        if let Some(outsider) = outsider.copied().or((!in_sync.contains(&leader)).then_some(leader)) {
            return Err(Refused::NotInSync(outsider, id));
        }
        if let Some(gone) = gone {
            return Err(Refused::NotThere(gone));
        }
        if !may_drop && partition.candidates().iter().any(|node| !in_sync.contains(node)) {
            return Err(Refused::Changed(id));
        }
        // The leader acknowledges no write while too few replicas are in sync, so the nodes that leave the set then
        // miss no acknowledged write.
        let left =
            partition.candidates().into_iter().filter(|node| keeps_eligible && !in_sync.contains(node));
        partition.recovery.eligible = left.collect();
        partition.recovery.restarted.clear();
        partition.in_sync = in_sync.to_vec();
        partition.order();
        Ok(())
    }

    pub(super) fn hand_over(&mut self, id: PartitionId, generation: u32, to: NodeId) -> Result<(), Refused> {
        let stays = self.map.stays(to);
        let partition = self.partition(id, generation)?;
        if !partition.is_current(to) {
            return Err(Refused::NotInSync(to, id));
        }
        if !stays {
            return Err(Refused::NotThere(to));
        }
        partition.appoint(Some(to));
        Ok(())
    }

    /// A partition, if it is still in this generation.
    fn partition(&mut self, id: PartitionId, generation: u32) -> Result<&mut Partition, Refused> {
        let partitions = self.map.placements.get_mut(&id.group);
        let partition = partitions.and_then(|partitions| partitions.get_mut(usize::from(id.number)));
        let partition = partition.ok_or(Refused::NoPartition(id))?;
        if partition.generation == generation { Ok(partition) } else { Err(Refused::Changed(id)) }
    }
}
