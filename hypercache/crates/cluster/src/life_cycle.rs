//! The life cycle of a replica. The cluster map records which replicas are in sync, and each node reports its local
//! state.
//!
//! ```text
//! Down -> Loading -> CatchingUp <-> InSync <-> Stalled, Skewed
//!                      ^   |
//!                      |   v          A disk error leads from any state to Failing,
//!                     Syncing         and its end leads back to CatchingUp.
//! ```

use hypercache_base::named_enum;
use serde::{Deserialize, Serialize};

use crate::map::PartitionId;
use crate::{ClusterMap, NodeId};

named_enum! {
    /// The state of one node's replica of one partition. A leader has one too.
    #[derive(PartialOrd, Ord)]
    pub enum Phase as word {
        /// The node is down.
        Down = "down",
        /// The node is loading its data from disk.
        Loading = "loading",
        /// It receives a full sync.
        Syncing = "syncing",
        /// It lacks writes, or the leader has not checked it yet.
        CatchingUp = "catching_up",
        /// It has every acknowledged write.
        InSync = "in_sync",
        /// It is in sync, but its disk does not respond.
        Stalled = "stalled",
        /// It is in sync, but its node's clock disagrees with the cluster time.
        Skewed = "skewed",
        /// Its disk cannot meet the persistence settings of the partition's stores.
        Failing = "failing",
    }
}

impl Phase {
    /// The state of a node's replica.
    pub fn of(map: &ClusterMap, id: PartitionId, node: NodeId, condition: &Condition) -> Self {
        let is_current = map.get(id).is_some_and(|partition| partition.is_current(node));
        match () {
            () if condition.is_loading => Self::Loading,
            () if !map.is_live(node) => Self::Down,
            () if condition.failing.contains(&id) => Self::Failing,
            () if condition.syncing.contains(&id) => Self::Syncing,
            () if !is_current => Self::CatchingUp,
            () if condition.stalled.contains(&id) => Self::Stalled,
            () if map.skewed.contains(&node) => Self::Skewed,
            () => Self::InSync,
        }
    }

    /// Whether the replica counts towards redundancy and readiness, and its node's memory pressure limits writes.
    pub fn is_in_sync(self) -> bool {
        matches!(self, Self::InSync | Self::Stalled | Self::Skewed)
    }

    /// Whether a leader may hand the partition to this replica.
    pub fn can_lead(self) -> bool {
        self == Self::InSync
    }

    /// Whether a leader in this state hands the partition to a replica that can lead.
    pub fn must_resign(self) -> bool {
        matches!(self, Self::Stalled | Self::Skewed | Self::Failing)
    }
}

/// What a node knows about its own replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// The node has not loaded its data yet.
    pub is_loading: bool,
    /// The partitions that it cannot persist. It acknowledges none of their writes.
    pub failing: Vec<PartitionId>,
    /// The partitions whose WAL writes hang.
    pub stalled: Vec<PartitionId>,
    /// The partitions of which it receives a full sync.
    pub syncing: Vec<PartitionId>,
    /// What is wrong with its disk.
    pub disk_error: Option<String>,
}

#[cfg(test)]
mod tests {
    use hypercache_config::PlacementGroup;

    use super::*;
    use crate::fixture;
    use crate::map::{MemberStatus, Partition};

    #[test]
    fn the_map_and_the_nodes_report_decide_the_state() {
        let id = PartitionId { group: PlacementGroup::sharded(3), number: 0 };
        let mut map = ClusterMap::default();
        map.members.extend((1..=3).map(|id| (NodeId(id), fixture::member(id, 1))));
        map.members.get_mut(&NodeId(3)).unwrap().standing = MemberStatus::Down;
        let partition = Partition { in_sync: vec![NodeId(1), NodeId(3)], ..Partition::default() };
        map.placements.insert(id.group, vec![partition]);
        let healthy = Condition::default;
        for (condition, expected) in [
            (healthy(), [Phase::InSync, Phase::CatchingUp, Phase::Down]),
            (Condition { is_loading: true, ..healthy() }, [Phase::Loading; 3]),
            (Condition { syncing: vec![id], ..healthy() }, [Phase::Syncing, Phase::Syncing, Phase::Down]),
            (Condition { stalled: vec![id], ..healthy() }, [Phase::Stalled, Phase::CatchingUp, Phase::Down]),
            (Condition { failing: vec![id], ..healthy() }, [Phase::Failing, Phase::Failing, Phase::Down]),
        ] {
            assert_eq!([1, 2, 3].map(|node| Phase::of(&map, id, NodeId(node), &condition)), expected);
        }
    }
}
