//! The live indexes of a store, which follow its stored definitions.

use std::sync::Arc;
use std::time::Instant;

use hypercache_store::Store;
use hypercache_store::indexes::StoredIndex;
use parking_lot::Mutex;

use crate::search::Failure;
use crate::search::live::LiveIndex;

/// A definition that does not parse has no index, and every command on it reports why.
type Entry = (StoredIndex, Result<Arc<LiveIndex>, Failure>);

#[derive(Default)]
struct Catalog {
    /// The definitions that `entries` were made from.
    stored: Arc<Vec<StoredIndex>>,
    entries: Vec<Entry>,
    /// Dropped indexes whose trackers and memory the indexer has yet to release.
    dropped: Vec<Arc<LiveIndex>>,
    /// False until the definitions from startup have been read.
    has_started: bool,
}

impl Catalog {
    fn follow(&mut self, store: &Store) {
        let stored = store.indexes();
        if Arc::ptr_eq(&stored, &self.stored) {
            return;
        }
        let (mut kept, gone): (Vec<_>, Vec<_>) =
            self.entries.drain(..).partition(|it| stored.contains(&it.0));
        for index in gone.into_iter().flat_map(|(_, index)| index) {
            index.mark_dropped();
            self.dropped.push(index);
        }
        for definition in stored.iter() {
            if !kept.iter().any(|(known, _)| known == definition) {
                let index = LiveIndex::new(definition, store.keyspace().shards(), !self.has_started);
                kept.push((definition.clone(), index));
            }
        }
        (self.stored, self.entries, self.has_started) = (stored, kept, true);
    }
}

fn with_catalog<R>(store: &Store, work: impl FnOnce(&mut Catalog) -> R) -> R {
    let mut catalog = store.index_state::<Mutex<Catalog>>().lock();
    catalog.follow(store);
    work(&mut catalog)
}

/// Finds the index of a command, which counts as a use.
pub(super) fn find(store: &Store, name: &[u8]) -> Result<Arc<LiveIndex>, Failure> {
    with_catalog(store, |catalog| {
        let entry = catalog.entries.iter().find(|(stored, _)| stored.name() == name);
        entry.map_or(Err(Failure::NoIndex), |(_, index)| index.clone())
    })
    .inspect(|index| *index.last_used.lock() = Instant::now())
}

/// Returns the temporary indexes whose idle time is over, and restarts that time. Unless this node `sees_every_use`,
/// it restarts the time of all indexes, and returns none.
pub fn take_idle(store: &Store, sees_every_use: bool) -> Vec<StoredIndex> {
    let is_over = |index: &Arc<LiveIndex>| {
        let mut last_used = index.last_used.lock();
        let is_over = index.definition.idle_max.is_some_and(|max| last_used.elapsed() >= max);
        if is_over || !sees_every_use {
            *last_used = Instant::now();
        }
        is_over && sees_every_use
    };
    with_catalog(store, |catalog| {
        let idle = catalog.entries.iter().filter(|(_, index)| index.as_ref().is_ok_and(is_over));
        idle.map(|(stored, _)| stored.clone()).collect()
    })
}

pub(super) fn all(store: &Store) -> Vec<Arc<LiveIndex>> {
    with_catalog(store, |catalog| catalog.entries.iter().flat_map(|(_, index)| index).cloned().collect())
}

/// Whether every index of the store has read the keys that existed when it was created.
pub fn are_built(store: &Store) -> bool {
    !store.has_indexes() || all(store).iter().all(|index| index.progress(|_| true) >= 1.0)
}

/// Passes the dropped indexes to `release`, and forgets each index for which `release` returns true.
pub(super) fn release_dropped(store: &Store, mut release: impl FnMut(&LiveIndex) -> bool) {
    let mut dropped = with_catalog(store, |catalog| std::mem::take(&mut catalog.dropped));
    dropped.retain(|index| !release(index));
    with_catalog(store, |catalog| catalog.dropped.append(&mut dropped));
}
