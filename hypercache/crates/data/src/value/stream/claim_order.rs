//! The order in which `XREADGROUP CLAIM` takes pending entries: released entries first, as they were
//! released, then the others by delivery time and ID.

use std::collections::{BTreeMap, BTreeSet};

use crate::value::relocation::{Progress, Relocation};
use crate::value::stream::group::Pending;
use crate::value::stream::id::Id;
use crate::value::tree_size::tree_bytes;

#[derive(Debug, Clone, Default)]
pub(super) struct ClaimOrder {
    owned: BTreeSet<(u64, Id)>,
    /// The released entries by rank. Each release gets a higher rank.
    pub(super) released: BTreeMap<u64, Id>,
    ranks: BTreeMap<Id, u64>,
}

impl ClaimOrder {
    /// Adds an entry. Releasing a released entry again moves it to the end.
    pub(super) fn insert(&mut self, id: Id, pending: Pending) {
        if pending.is_released() {
            let rank = self.released.last_key_value().map_or(0, |(rank, _)| rank + 1);
            self.released.insert(rank, id);
            if let Some(former) = self.ranks.insert(id, rank) {
                self.released.remove(&former);
            }
        } else {
            self.owned.insert((pending.delivered, id));
        }
    }

    pub(super) fn remove(&mut self, id: Id, pending: Pending) {
        match self.ranks.remove(&id) {
            Some(rank) => _ = self.released.remove(&rank),
            None => _ = self.owned.remove(&(pending.delivered, id)),
        }
        // An emptied tree keeps its root.
        if self.owned.is_empty() {
            self.owned.clear();
        }
        if self.ranks.is_empty() {
            self.ranks.clear();
            self.released.clear();
        }
    }

    /// The delivery time and the ID of each entry.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, Id)> {
        self.released.values().map(|id| (0, *id)).chain(self.owned.iter().copied())
    }

    pub(super) fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation.each(3, |relocation, part| match part {
            0 => relocation.tree(&mut self.ranks),
            1 => relocation.tree(&mut self.released),
            _ => relocation.tree(&mut self.owned),
        })
    }

    pub(super) fn heap_bytes(&self) -> usize {
        tree_bytes::<(u64, Id)>(self.owned.len()) + 2 * tree_bytes::<(u64, Id)>(self.released.len())
    }
}
