//! The cluster map, which every node holds: the members, and the owners of each slot.
//!
//! The Redis Cluster slots are split into partitions of equal size. The partition is the unit of leadership,
//! replication and rebalancing. The stores of a placement group share their partitions, so a transaction may span
//! several of them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use hypercache_base::named_enum;
pub use hypercache_cluster_transport::{Endpoint, NodeId};
pub use hypercache_config::PartitionId;
use hypercache_config::PlacementGroup;
use hypercache_data::keyspace::slot::SLOTS;
use serde::{Deserialize, Serialize};

use crate::metadata::resharding::Resharded;
use crate::metadata::stops::Stops;
use crate::recovery::Recovery;

/// The advertised addresses of a node's listeners.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoints {
    /// RESP for any client. Serves every key.
    pub resp: Endpoint,
    /// RESP for cluster-aware clients. Serves the node's own slots and redirects the others.
    pub cluster: Endpoint,
    pub http: Endpoint,
    /// The node-to-node protocol.
    pub rpc: Endpoint,
}

named_enum! {
    /// A member's status.
    #[derive(Serialize, Deserialize)]
    pub enum MemberStatus as word {
        Up = "up",
        /// The member is handing over its partitions before removal or a restart.
        Draining = "draining",
        /// The member's lease has expired, so other nodes take over what they can.
        Down = "down",
    }
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: NodeId,
    /// The member's `node.id`.
    pub name: String,
    /// Replicas are spread over zones where possible.
    pub zone: String,
    pub endpoints: Endpoints,
    pub standing: MemberStatus,
}

/// The nodes that hold a partition.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Partition {
    /// None while no replica can lead.
    pub leader: Option<NodeId>,
    /// The assigned nodes, the preferred leader first. A leader that is no longer listed must hand over.
    pub replicas: Vec<NodeId>,
    /// The nodes that have acknowledged every write, including the leader, in the order of `replicas`. See
    /// `is_current`.
    pub in_sync: Vec<NodeId>,
    /// Increases whenever the leader changes. 0 means that the partition has not started.
    pub generation: u32,
    /// What is known about replicas that have restarted.
    #[serde(default, skip_serializing_if = "Recovery::is_empty")]
    pub recovery: Recovery,
}

impl Partition {
    /// Whether a node is in sync and has not restarted since, so that it still has every acknowledged write.
    #[inline]
    pub fn is_current(&self, node: NodeId) -> bool {
        self.in_sync.contains(&node) && !self.recovery.restarted.contains(&node)
    }
}

/// One version of the map.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ClusterMap {
    /// Increases with each change.
    pub version: u64,
    pub members: BTreeMap<NodeId, Member>,
    /// The partitions by placement group, each list a power of two long; empty until the cluster has formed.
    pub placements: BTreeMap<PlacementGroup, Vec<Partition>>,
    /// The groups that have no store. They stay in the map, because their generations must never be reset.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unused: BTreeSet<PlacementGroup>,
    /// The stores that are resharding to another placement group or have done so, by index.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", rename = "migrated")]
    pub resharded: BTreeMap<usize, Resharded>,
    /// The members whose clocks disagree with the cluster time. They lead only where no other node can.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub skewed: BTreeSet<NodeId>,
    #[serde(default, skip_serializing_if = "Stops::is_empty")]
    pub stops: Stops,
}

impl ClusterMap {
    /// A node's name, or its ID if the name is unknown.
    pub fn name_of(&self, node: NodeId) -> Cow<'_, str> {
        let member = self.members.get(&node);
        member.map_or_else(|| node.name().into(), |member| member.name.as_str().into())
    }

    /// The partition that holds a slot of a placement group.
    #[inline]
    pub fn partition(&self, group: PlacementGroup, slot: u16) -> Option<&Partition> {
        let partitions = self.placements.get(&group)?;
        partitions.get(partition_of(slot, partitions.len()))
    }

    /// The leader of a slot of a placement group.
    #[inline]
    pub fn leader(&self, group: PlacementGroup, slot: u16) -> Option<&Member> {
        self.partition(group, slot)?.leader.and_then(|leader| self.members.get(&leader))
    }

    #[inline]
    pub fn has_formed(&self) -> bool {
        !self.placements.is_empty()
    }

    #[inline]
    pub fn get(&self, id: PartitionId) -> Option<&Partition> {
        self.placements.get(&id.group)?.get(usize::from(id.number))
    }

    /// All partitions, by group and number.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &Partition)> {
        self.placements.iter().flat_map(|(group, partitions)| {
            let ids = (0..).map(|number| PartitionId { group: *group, number });
            ids.zip(partitions)
        })
    }

    /// Like `used_partitions`, with their IDs.
    pub fn used(&self) -> impl Iterator<Item = (PartitionId, &Partition)> {
        self.partitions().filter(|(id, _)| !self.unused.contains(&id.group))
    }

    /// The used partitions of which a node has a replica, or should get one.
    pub fn assigned_to(&self, node: NodeId) -> impl Iterator<Item = (PartitionId, &Partition)> {
        self.used().filter(move |(_, it)| it.replicas.contains(&node) || it.in_sync.contains(&node))
    }

    /// The partitions of the groups that have a store.
    pub fn used_partitions(&self) -> impl Iterator<Item = &Partition> {
        self.placements.iter().filter(|(group, _)| !self.unused.contains(group)).flat_map(|(_, all)| all)
    }

    /// Whether a node is a member and not marked down.
    pub fn is_live(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| member.standing != MemberStatus::Down)
    }

    /// The members that are not down.
    pub fn live(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().filter(|(_, member)| member.standing != MemberStatus::Down).map(|(node, _)| *node)
    }

    /// The members that are marked down.
    pub fn down(&self) -> BTreeSet<NodeId> {
        self.members.keys().copied().filter(|node| !self.is_live(*node)).collect()
    }

    /// The number of replicas that are out of sync, down or unassigned.
    pub fn missing_replicas(&self) -> usize {
        let misses = |partition: &Partition| {
            let has_all = |node: &&NodeId| partition.is_current(**node) && self.is_live(**node);
            partition.replicas.len() - partition.replicas.iter().filter(has_all).count()
        };
        self.used_partitions().map(misses).sum::<usize>() + self.unplaced_replicas()
    }

    /// Replicas that are assigned to no node, although the cluster has enough members.
    pub fn unplaced_replicas(&self) -> usize {
        let wanted = |id: PartitionId| usize::from(id.group.factor()).min(self.members.len());
        self.used().map(|(id, partition)| wanted(id).saturating_sub(partition.replicas.len())).sum()
    }

    /// A value that changes whenever any partition's leader does. Never 0.
    pub fn leadership(&self) -> u32 {
        let generations = self.placements.values().flatten().map(|partition| partition.generation);
        // A resharding gives a store other leaders, and a higher ID.
        let resharded = self.resharded.values().map(|store| store.id as u32);
        generations.chain(resharded).fold(0, u32::wrapping_add).max(1)
    }

    /// The number of partitions without a leader.
    pub fn unserved(&self) -> usize {
        self.used_partitions().filter(|partition| partition.leader.is_none()).count()
    }
}

/// The partition of a slot, out of `partitions`, a power of two of at most 16,384.
#[inline]
pub fn partition_of(slot: u16, partitions: usize) -> usize {
    usize::from(slot % SLOTS) * partitions / usize::from(SLOTS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_found_by_id() {
        let of = |leader| Partition { leader: Some(NodeId(leader)), ..Partition::default() };
        let map = ClusterMap {
            placements: [(1, vec![of(1), of(2)]), (3, vec![of(3)])]
                .map(|(id, all)| (PlacementGroup::sharded(id), all))
                .into(),
            ..ClusterMap::default()
        };
        let found: Vec<String> = map.partitions().map(|(id, _)| id.to_string()).collect();
        assert_eq!(found, ["1/0", "1/1", "3/0"]);
        assert!(map.partitions().all(|(id, partition)| map.get(id) == Some(partition)));
        for (factor, number) in [(1, 2), (2, 0)] {
            assert_eq!(map.get(PartitionId { group: PlacementGroup::sharded(factor), number }), None);
        }
    }

    #[test]
    fn partitions_are_equal_slot_ranges() {
        for partitions in [1, 2, 16, 64, 16_384] {
            let length = usize::from(SLOTS) / partitions;
            for slot in (0..SLOTS).step_by(97) {
                assert_eq!(partition_of(slot, partitions), usize::from(slot) / length);
            }
            assert_eq!(partition_of(SLOTS - 1, partitions), partitions - 1);
        }
    }
}
