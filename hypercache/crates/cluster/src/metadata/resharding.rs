//! What the cluster metadata records about stores that move to another placement group.
//!
//! `resharding_steps` has the rules. The unit of copying is the slot range: a partition of a sharded store, and the same
//! slots of an unsharded one.

use std::collections::BTreeMap;

use hypercache_config::{PlacementGroup, shadow};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::ClusterMap;
use crate::map::PartitionId;
use crate::stores::Rules;

/// One named store, or the numbered databases, on the way to another placement group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resharding {
    /// The name of the store; for the numbered databases, that of the first.
    pub store: String,
    /// The group that serves the keys until the switch.
    pub source: PlacementGroup,
    /// The group of the shadow stores.
    pub target: PlacementGroup,
    /// The ID of each resharding store, with the ID of its shadow store.
    pub shadows: BTreeMap<u64, u64>,
    /// The rate at which each source leader may copy, in bytes per second.
    pub rate: u64,
    /// Increases when a freeze is lifted or a store is added. A report counts only in its round.
    pub round: u32,
    /// Whether the stores refuse commands, so that the last changes can be copied.
    pub is_frozen: bool,
    /// The latest report for each slot range, as long as both of its leaders stay.
    pub ranges: BTreeMap<u16, Progress>,
}

/// How far the copy of a slot range is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Stage {
    /// Keys are still missing.
    Copying,
    /// The shadow stores lack only the latest changes.
    CaughtUp,
    /// The stores are frozen, and the shadow stores have everything.
    Drained,
}

/// The generations of the two partitions that hold a slot range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generations {
    /// In the source group.
    pub source: u32,
    /// In the target group.
    pub target: u32,
}

/// A source leader's report on a slot range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The leaders between which the keys were copied.
    pub generations: Generations,
    pub stage: Stage,
    /// The keys that have been copied.
    pub copied: u64,
    /// The keys in the source.
    pub keys: u64,
}

/// What the map says about the index of a store that is resharding or has resharded. It is part of the map so that a node
/// cannot learn that it leads a partition before it learns which store it may serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resharded {
    /// The ID of the store.
    pub id: u64,
    /// Its placement group.
    pub group: PlacementGroup,
    /// Whether it is frozen.
    pub is_frozen: bool,
}

/// A resharding that ended without a switch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Cancelled {
    /// The store that the operator has altered.
    pub store: String,
    pub reason: String,
}

impl Rules {
    /// Whether this is a shadow store.
    pub fn is_shadow(&self) -> bool {
        shadow::owner(&self.name).is_some()
    }

    /// Sets the replication factor and the sharding to those of a group.
    pub fn place_in(&mut self, group: PlacementGroup) {
        self.rules.insert("replication_factor".to_owned(), group.factor().to_string());
        if group.is_sharded() {
            self.rules.remove("sharded");
        } else {
            self.rules.insert("sharded".to_owned(), "false".to_owned());
        }
    }
}

impl Resharded {
    /// The ID of the store that nodes may serve at this index; none while it is frozen.
    pub fn serves(&self) -> Option<u64> {
        (!self.is_frozen).then_some(self.id)
    }
}

/// The partition of a group that holds a slot range.
pub fn partition_of(group: PlacementGroup, range: u16) -> PartitionId {
    PartitionId { group, number: if group.is_sharded() { range } else { 0 } }
}

impl Resharding {
    /// The present generations for a slot range; none unless both partitions have a leader.
    pub fn generations(&self, map: &ClusterMap, range: u16) -> Option<Generations> {
        let of = |group| {
            let partition = map.get(partition_of(group, range))?;
            partition.leader.map(|_| partition.generation)
        };
        Some(Generations { source: of(self.source)?, target: of(self.target)? })
    }

    /// The number of slot ranges that have reached a stage.
    pub fn ranges_at(&self, stage: Stage) -> usize {
        self.ranges.values().filter(|progress| progress.stage >= stage).count()
    }

    /// The keys that have been copied, and all keys, in the slot ranges that have a report.
    pub fn keys(&self) -> (u64, u64) {
        self.ranges.values().fold((0, 0), |(copied, keys), range| (copied + range.copied, keys + range.keys))
    }
}
