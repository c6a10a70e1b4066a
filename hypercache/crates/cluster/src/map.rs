//! The map of a cluster, of which every node has a copy: its members, and who has which slots.
//!
//! The slots of Redis Cluster are cut into partitions of the same length, and a partition is what has a leader, is replicated and
//! moves. The stores of a placement group share their partitions, so a transaction may touch several of them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::fmt;
use std::fmt::Display;

use hypercache_config::PlacementGroup;
use hypercache_data::keyspace::slot::SLOTS;
use serde::Deserialize;
use serde::Serialize;

use crate::metadata::migration::Migrated;
use crate::recovery::Recovery;

/// The number of a node. It draws one by chance when its data folder is new, and a node that has lost its folder is another one:
/// so nobody votes twice, and nobody is taken for who has promised something.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub u32);

impl Display for NodeId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

/// Where something listens, as others reach it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// An address or a name.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl Display for Endpoint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(out, "[{}]:{}", self.host, self.port)
        } else {
            write!(out, "{}:{}", self.host, self.port)
        }
    }
}

/// The doors of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoints {
    /// RESP for any client: answers for every key.
    pub resp: Endpoint,
    /// RESP for clients that know clusters: answers for its own slots and names who has the others.
    pub cluster: Endpoint,
    /// HTTP.
    pub http: Endpoint,
    /// For other nodes.
    pub rpc: Endpoint,
}

/// How the cluster stands to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// It takes part.
    Up,
    /// It hands over what it has, to leave or to be restarted.
    Draining,
    /// It has not been heard of for so long that others take over what they can.
    Down,
}

impl Standing {
    /// The word for it.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Draining => "draining",
            Self::Down => "down",
        }
    }
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its number.
    pub id: NodeId,
    /// Its name in the configuration.
    pub name: String,
    /// Where it stands; replicas are put into different zones where there are several.
    pub zone: String,
    /// Its doors.
    pub endpoints: Endpoints,
    /// Whether it takes part.
    pub standing: Standing,
}

/// Who has the keys of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Partition {
    /// Who answers for it; none while nobody can.
    pub leader: Option<NodeId>,
    /// All who are to have its data, the preferred leader first. A leader that is none of them any more is to hand over.
    pub replicas: Vec<NodeId>,
    /// The nodes that have acknowledged every write, including the leader, in the order of `replicas`. See `is_current`.
    pub in_sync: Vec<NodeId>,
    /// Goes up each time that somebody begins or ceases to lead; 0: it has not begun.
    pub generation: u32,
    /// What is known about replicas that have restarted.
    #[serde(default, skip_serializing_if = "Recovery::is_empty")]
    pub recovery: Recovery,
}

impl Partition {
    /// Whether a node is in sync and has not restarted since, so that it still has every acknowledged write.
    pub fn is_current(&self, node: NodeId) -> bool {
        self.in_sync.contains(&node) && !self.recovery.restarted.contains(&node)
    }
}

/// Which partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionId {
    /// The placement group of the stores whose keys it has.
    #[serde(rename = "factor")]
    pub group: PlacementGroup,
    /// Its place among the partitions of that group.
    pub number: u16,
}

impl PartitionId {
    /// Whether an in-sync set of this size is too small to acknowledge writes.
    pub fn is_short(self, in_sync: usize) -> bool {
        let factor = usize::from(self.group.factor());
        factor > 2 && 2 * in_sync <= factor
    }
}

impl Display for PartitionId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.group.partition_name(self.number).fmt(out)
    }
}

/// The map at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ClusterMap {
    /// Goes up with each change.
    pub version: u64,
    /// The nodes, by number.
    pub members: BTreeMap<NodeId, Member>,
    /// The partitions by placement group, each list a power of two long; empty until the cluster has formed.
    pub placements: BTreeMap<PlacementGroup, Vec<Partition>>,
    /// The groups that have no store. They stay in the map, because their generations must never start again.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unused: BTreeSet<PlacementGroup>,
    /// The stores that are migrating to another placement group or have done so, by index.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub migrated: BTreeMap<usize, Migrated>,
}

impl ClusterMap {
    /// What the configuration calls a node; its number where the map does not have it.
    pub fn name_of(&self, node: NodeId) -> Cow<'_, str> {
        let member = self.members.get(&node);
        member.map_or_else(|| node.name().into(), |member| member.name.as_str().into())
    }

    /// Who has a slot of a placement group.
    pub fn partition(&self, group: PlacementGroup, slot: u16) -> Option<&Partition> {
        let partitions = self.placements.get(&group)?;
        partitions.get(partition_of(slot, partitions.len()))
    }

    /// Who answers for a slot of a placement group.
    pub fn leader(&self, group: PlacementGroup, slot: u16) -> Option<&Member> {
        self.partition(group, slot)?.leader.and_then(|leader| self.members.get(&leader))
    }

    /// Whether the cluster has formed.
    pub fn has_formed(&self) -> bool {
        !self.placements.is_empty()
    }

    /// A partition.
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

    /// The partitions of the groups that have a store.
    pub fn used_partitions(&self) -> impl Iterator<Item = &Partition> {
        self.placements.iter().filter(|(group, _)| !self.unused.contains(group)).flat_map(|(_, all)| all)
    }

    /// Whether a node is a member that counts as there.
    pub fn is_there(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| member.standing != Standing::Down)
    }

    /// The members that do not.
    pub fn down(&self) -> BTreeSet<NodeId> {
        self.members.keys().copied().filter(|node| !self.is_there(*node)).collect()
    }

    /// Partitions of which a node has the only copy that has everything.
    pub fn only_at(&self, node: NodeId) -> usize {
        self.used_partitions().filter(|partition| partition.candidates() == [node].into()).count()
    }

    /// Replicas that do not have all data of their partition, are down, or are not placed.
    pub fn missing_replicas(&self) -> usize {
        let misses = |partition: &Partition| {
            let has_all = |node: &&NodeId| partition.is_current(**node) && self.is_there(**node);
            partition.replicas.len() - partition.replicas.iter().filter(has_all).count()
        };
        self.used_partitions().map(misses).sum::<usize>() + self.unplaced_replicas()
    }

    /// Replicas that are assigned to no node, although the cluster has enough members.
    pub fn unplaced_replicas(&self) -> usize {
        let wanted = |id: PartitionId| usize::from(id.group.factor()).min(self.members.len());
        let used = self.partitions().filter(|(id, _)| !self.unused.contains(&id.group));
        used.map(|(id, partition)| wanted(id).saturating_sub(partition.replicas.len())).sum()
    }

    /// Identifies who leads which partition: it changes whenever a leader does. Never 0.
    pub fn leadership(&self) -> u32 {
        let generations = self.placements.values().flatten().map(|partition| partition.generation);
        // A migration gives a store other leaders, and a higher id.
        let migrated = self.migrated.values().map(|store| store.id as u32);
        generations.chain(migrated).fold(0, u32::wrapping_add).max(1)
    }

    /// Partitions that nobody answers for.
    pub fn unserved(&self) -> usize {
        self.used_partitions().filter(|partition| partition.leader.is_none()).count()
    }
}

/// The partition of a slot, out of `partitions`, a power of two of at most 16,384.
pub fn partition_of(slot: u16, partitions: usize) -> usize {
    usize::from(slot % SLOTS) * partitions / usize::from(SLOTS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_found_by_what_they_are_called() {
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
    fn partitions_are_runs_of_slots_of_one_length() {
        for partitions in [1, 2, 16, 64, 16_384] {
            let length = usize::from(SLOTS) / partitions;
            for slot in (0..SLOTS).step_by(97) {
                assert_eq!(partition_of(slot, partitions), usize::from(slot) / length);
            }
            assert_eq!(partition_of(SLOTS - 1, partitions), partitions - 1);
        }
    }
}
