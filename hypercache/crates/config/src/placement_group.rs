//! Placement groups: the sets of stores that share partitions, and therefore leaders and replication streams.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Store, database, shadow};

pub const REPLICATION_FACTORS: [u8; 4] = [1, 2, 3, 5];

/// The lowest id of an unsharded group.
const FIRST_UNSHARDED: u8 = 8;
/// The number of replication factors, and so of ids per owner.
const FACTORS: u8 = REPLICATION_FACTORS.len() as u8;
/// The owner of the numbered databases' groups.
const DATABASES: u8 = 0;
/// The number of owners for named stores. The stores at the last two indexes share owners with the first two named
/// stores.
const NAMED_OWNERS: usize = ((u8::MAX - FIRST_UNSHARDED) / FACTORS) as usize;

/// Identifies a placement group in the cluster metadata, the WAL and the node protocol.
///
/// All sharded stores with one replication factor form a group, whose id is that factor. An unsharded group
/// has one partition. Its id encodes its factor and its owner: the numbered databases, or the index of a
/// named store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PlacementGroup(u8);

impl PlacementGroup {
    /// The number of possible ids.
    pub const COUNT: usize = 1 << u8::BITS;

    /// The group of the sharded stores with this replication factor.
    #[inline]
    pub const fn sharded(factor: u8) -> Self {
        Self(factor)
    }

    /// The group of the store with this index, name and settings.
    pub fn of(index: usize, name: &str, factor: u8, is_sharded: bool) -> Self {
        if is_sharded {
            return Self::sharded(factor);
        }
        // A shadow store is in the group that its owner will have.
        let (index, is_numbered) = match shadow::owner(name) {
            Some(owner) => (owner, owner == 0),
            None => (index, database::is_numbered(index, name)),
        };
        let owner = if is_numbered { DATABASES } else { 1 + ((index - 1) % NAMED_OWNERS) as u8 };
        let code = REPLICATION_FACTORS.iter().position(|known| *known == factor).unwrap_or(0) as u8;
        Self(FIRST_UNSHARDED + owner * FACTORS + code)
    }

    /// Every group that a store can belong to, by ascending id.
    pub fn all() -> impl Iterator<Item = Self> {
        REPLICATION_FACTORS.into_iter().chain(FIRST_UNSHARDED..=u8::MAX).map(Self)
    }

    #[inline]
    pub const fn from_id(id: u8) -> Self {
        Self(id)
    }

    #[inline]
    pub const fn id(self) -> u8 {
        self.0
    }

    /// The replication factor of the group's stores.
    #[inline]
    pub fn factor(self) -> u8 {
        match self.0.checked_sub(FIRST_UNSHARDED) {
            Some(offset) => REPLICATION_FACTORS[usize::from(offset % FACTORS)],
            None => self.0,
        }
    }

    /// Whether the group's keys are split into partitions by hash slot.
    #[inline]
    pub const fn is_sharded(self) -> bool {
        self.0 < FIRST_UNSHARDED
    }

    /// The owner of an unsharded group, whatever the group's factor. 0 means the numbered databases, and any other
    /// number means a named store.
    pub fn owner(self) -> Option<u8> {
        Some(self.0.checked_sub(FIRST_UNSHARDED)? / FACTORS)
    }

    /// Its number of partitions, given `cluster.partitions`.
    #[inline]
    pub const fn partitions(self, configured: usize) -> usize {
        if self.is_sharded() { configured } else { 1 }
    }

    /// The name of one of its partitions: `2/5` if it is sharded, otherwise `3/db` or `3/u17`.
    pub fn partition_name(self, number: u16) -> impl fmt::Display {
        fmt::from_fn(move |out| match self.owner() {
            None => write!(out, "{}/{number}", self.factor()),
            Some(DATABASES) => write!(out, "{}/db", self.factor()),
            Some(owner) => write!(out, "{}/u{owner}", self.factor()),
        })
    }
}

impl Store {
    /// The placement group of this store when it is at `index`.
    pub fn group(&self, index: usize) -> PlacementGroup {
        PlacementGroup::of(index, &self.name, self.replication_factor, self.sharded)
    }
}

/// Identifies a partition: a set of keys with one leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionId {
    /// The placement group of the stores whose keys the partition holds.
    #[serde(rename = "factor")]
    pub group: PlacementGroup,
    /// The partition's index in the group.
    pub number: u16,
}

impl PartitionId {
    /// Whether an in-sync set of this size is too small to acknowledge writes.
    #[inline]
    pub fn is_short(self, in_sync: usize) -> bool {
        let factor = usize::from(self.group.factor());
        factor > 2 && 2 * in_sync <= factor
    }
}

impl fmt::Display for PartitionId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.group.partition_name(self.number).fmt(out)
    }
}

/// A random sample of a partition's evictable keys, each as a Unix time in milliseconds. Earlier ones are colder.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionSample {
    /// The number of evictable keys in the partition.
    pub keys: u64,
    /// The time of the last access. Under LFU, frequent access makes it more recent.
    pub accesses: Vec<u64>,
    /// The expiry time, for keys under `volatile-ttl`.
    pub deadlines: Vec<u64>,
}

/// The memory that a partition's keys use.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionSize {
    /// All keys.
    pub bytes: u64,
    /// The keys that an eviction policy may remove.
    pub evictable: u64,
    /// The part of `evictable` that is within a store's budget.
    #[serde(default)]
    pub spared: u64,
    /// The keys that cannot be evicted, in stores without a budget.
    #[serde(default)]
    pub shared_fixed: u64,
}

impl PartitionSize {
    /// The bytes that cannot be evicted.
    pub fn fixed(self) -> u64 {
        self.bytes.saturating_sub(self.evictable)
    }

    /// The bytes that may be evicted for a node's limit.
    pub fn yielding(self) -> u64 {
        self.evictable.saturating_sub(self.spared)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::STORES_MAX;

    #[test]
    fn every_group_has_the_settings_of_its_stores() {
        let all: BTreeSet<_> = PlacementGroup::all().collect();
        for (index, factor) in (0..STORES_MAX).flat_map(|index| REPLICATION_FACTORS.map(|it| (index, it))) {
            for (name, is_sharded) in [("pages", true), ("pages", false), (&format!("db{index}"), false)] {
                let group = PlacementGroup::of(index, name, factor, is_sharded);
                assert_eq!((group.factor(), group.is_sharded()), (factor, is_sharded));
                assert!(all.contains(&group));
            }
        }
        let names: BTreeSet<_> = all.iter().map(|group| group.partition_name(0).to_string()).collect();
        assert_eq!(names.len(), all.len());
    }

    #[test]
    fn numbered_databases_share_a_group_and_named_stores_do_not() {
        let name = |index, name| PlacementGroup::of(index, name, 3, false).partition_name(0).to_string();
        assert_eq!([name(0, "default"), name(7, "db7")], ["3/db", "3/db"]);
        assert_eq!([name(1, "jobs"), name(7, "db3"), name(61, "pages")], ["3/u1", "3/u7", "3/u61"]);
    }

    #[test]
    fn a_sharded_group_keeps_the_released_id_and_name() {
        let group = PlacementGroup::of(4, "pages", 2, true);
        assert_eq!((group.id(), group.partition_name(5).to_string().as_str()), (2, "2/5"));
    }
}
