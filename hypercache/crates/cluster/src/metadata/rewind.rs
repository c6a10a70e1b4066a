//! Takes the stores back to an earlier time, for a point-in-time recovery.
//!
//! Each node has recorded which stores the cluster had at that time. The metadata changes only when every member has voted
//! for the same time, so a node that is started with `--recover-to` by mistake cannot change the others.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::NodeId;
use crate::metadata::ClusterMetadata;
use crate::metadata::shared::Kind;
use crate::stores::{Rules, SearchIndexes};

/// The stores that clients can use.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Catalog {
    /// The ID and the settings of each store, by index.
    stores: BTreeMap<usize, (u64, Rules)>,
    search_indexes: SearchIndexes,
}

impl Catalog {
    /// The settings of its stores.
    pub fn stores(&self) -> impl Iterator<Item = &Rules> {
        self.stores.values().map(|(_, rules)| rules)
    }
}

/// A node has been started with `--recover-to`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The recovery target, in Unix milliseconds.
    pub target: u64,
    /// Tells this recovery of the node from others with the same target.
    pub token: u64,
    /// The node's files are at the target.
    pub is_recovered: bool,
    /// The node serves nothing until the vote is decided.
    pub waits: bool,
    /// The metadata version that the node had at the target, and its catalog.
    pub earlier: Option<(u64, Catalog)>,
}

/// The state of point-in-time recoveries, and what they and forced quorums have discarded.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Rewinds {
    /// The votes that are not decided yet.
    pub votes: BTreeMap<NodeId, Vote>,
    /// The token of each vote of the last decision.
    pub decided: BTreeMap<NodeId, u64>,
    /// The node that restores the function libraries, unless they have changed since this revision.
    pub restorer: Option<(NodeId, u64)>,
    /// The IDs of stores that may have disappeared without having been dropped.
    pub discarded: Vec<RangeInclusive<u64>>,
}

impl Rewinds {
    /// Whether there is nothing to store.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl ClusterMetadata {
    /// The present catalog.
    pub fn catalog(&self) -> Catalog {
        let named = self.stores.iter().filter(|(_, rules)| !rules.is_shadow());
        let stores = named.map(|(index, rules)| (*index, (self.number_of(*index), rules.clone()))).collect();
        Catalog { stores, search_indexes: self.search_indexes.clone() }
    }

    /// Whether going back to a catalog would change anything.
    pub fn has_changed_since(&self, earlier: &Catalog) -> bool {
        self.restored(earlier) != self.catalog()
    }

    /// An earlier catalog, with the present settings of the stores that still exist.
    fn restored(&self, earlier: &Catalog) -> Catalog {
        let mut restored = earlier.clone();
        for (index, (id, rules)) in &mut restored.stores {
            let is_same =
                |present: &&Rules| present.name == rules.name && present.group(*index) == rules.group(*index);
            if let Some(present) = self.stores.get(index).filter(is_same)
                && self.index_of(*id).is_some()
            {
                rules.clone_from(present);
            }
        }
        restored
    }

    /// Skips the versions that a lost majority may have used, and with them the IDs of its stores.
    pub(crate) fn skip_versions(&mut self, count: u64) {
        let first = self.next_number();
        self.version += count;
        self.rewinds.discarded.push(first..=self.next_number());
    }

    /// Whether a store has disappeared although no client has dropped it.
    pub fn has_discarded(&self, id: u64) -> bool {
        self.index_of(id).is_none() && self.rewinds.discarded.iter().any(|ids| ids.contains(&id))
    }

    /// The members that have not voted for a target.
    pub fn missing_votes(&self, target: u64) -> Vec<NodeId> {
        let has_voted =
            |node: &NodeId| self.rewinds.votes.get(node).is_some_and(|vote| vote.target == target);
        self.map.members.keys().copied().filter(|node| !has_voted(node)).collect()
    }

    /// Decides the votes once they are complete. `before` is the catalog before the last change, if there were votes.
    pub(super) fn advance_rewind(&mut self, before: Option<&Catalog>) {
        if before.is_some_and(|before| *before != self.catalog()) {
            // Some voters are serving clients.
            self.rewinds.votes.clear();
        }
        self.rewinds.votes.retain(|node, _| self.map.members.contains_key(node));
        if !self.rewinds.votes.values().next().is_some_and(|vote| self.missing_votes(vote.target).is_empty())
        {
            return;
        }
        let votes = std::mem::take(&mut self.rewinds.votes);
        self.rewinds.decided = votes.iter().map(|(node, vote)| (*node, vote.token)).collect();
        self.rewinds.restorer = None;
        // A node that was behind at the target catches up with the latest catalog, as after any outage.
        let earlier = votes.iter().filter_map(|(node, vote)| Some((*node, vote.earlier.as_ref()?)));
        let latest = earlier.max_by_key(|(_, (version, _))| *version);
        if let Some((node, (_, catalog))) = latest.filter(|_| votes.values().any(|vote| vote.is_recovered)) {
            self.rewinds.restorer = Some((node, self.shared.table(Kind::Libraries).revision));
            if self.has_changed_since(catalog) {
                self.restore(self.restored(catalog));
            }
        }
    }

    fn restore(&mut self, Catalog { stores, search_indexes }: Catalog) {
        let present: Vec<u64> = self.catalog().stores.into_values().map(|(id, _)| id).collect();
        self.numbers = stores.iter().map(|(index, (id, _))| (*index, *id)).collect();
        self.stores = stores.into_iter().map(|(index, (_, rules))| (index, rules)).collect();
        self.search_indexes = search_indexes;
        self.reshardings.clear();
        for id in present {
            if self.index_of(id).is_none() {
                self.rewinds.discarded.push(id..=id);
            }
        }
    }
}
