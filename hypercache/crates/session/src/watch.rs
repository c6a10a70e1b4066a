//! The keys that a client watches with `WATCH`.

use std::sync::Arc;

use hashbrown::HashMap;
use hypercache_base::budget::tables::{Held, Table};
use hypercache_base::size_class::size_class;
use hypercache_command::context::{Locks, Place, Stamp};
use hypercache_command::{Context, ReplyError, error};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_resp::Args;
use hypercache_store::events::Listener;
use hypercache_store::{Registry, Selected};

use crate::shard_cleanup;

/// The memory of a watched key: its name, and its slots in the client's list and map and in the shard's map.
fn weight(key: &[u8]) -> usize {
    size_class(key.len()) + 176
}

/// Dropping it unwatches the keys.
pub struct WatchList {
    registry: Arc<Registry>,
    keys: Vec<WatchedKey>,
    /// The position in `keys` by store and hash. If two keys collide, one may be listed twice, which is harmless.
    positions: HashMap<(usize, u64), usize>,
    held: Held,
}

struct WatchedKey {
    place: Place,
    /// The store's layout at the time of `WATCH`. After a layout change, the key counts as modified.
    layout: u32,
    key: Box<[u8]>,
    changes: u64,
    was_there: bool,
}

impl WatchList {
    pub fn new(registry: Arc<Registry>) -> Self {
        registry.interests.add_watcher();
        Self { registry, keys: Vec::new(), positions: HashMap::new(), held: Held::new(Table::Sessions) }
    }

    /// Watches all of the keys, or none if they do not all fit in memory. A key that has already expired is removed,
    /// and `listener` is notified.
    pub fn add(
        &mut self,
        selected: Selected,
        keys: Args<'_>,
        now: UnixMillis,
        listener: &dyn Listener,
    ) -> Result<(), ReplyError> {
        let (count, bytes) = (self.keys.len(), self.held.bytes());
        self.held.resize(bytes + keys.iter().map(weight).sum::<usize>())?;
        let outcome = keys.iter().try_for_each(|key| self.add_one(selected, key, now, listener));
        self.held.set(bytes + self.keys[count..].iter().map(|watched| weight(&watched.key)).sum::<usize>());
        outcome
    }

    fn add_one(
        &mut self,
        selected: Selected,
        key: &[u8],
        now: UnixMillis,
        listener: &dyn Listener,
    ) -> Result<(), ReplyError> {
        let store = selected.index;
        let found = self.registry.selected(selected).ok_or(error::NO_STORE)?;
        let known = self.positions.get(&(store, found.keyspace().hashed(key).hash)).map(|at| &self.keys[*at]);
        if known.is_some_and(|watched| watched.layout == found.layout() && *watched.key == *key) {
            return Ok(());
        }
        let stamp = Stamp { now, seed: 0 };
        let mut cx = Context::lock(stamp, &self.registry, found, std::iter::once((store, key)))?;
        let (Some(_), Some(place)) =
            (self.registry.selected(selected), Place::of(&self.registry, store, key))
        else {
            return Err(error::NO_STORE);
        };
        let layout = found.layout();
        // The lookup removes an expired key.
        cx.peek(key);
        if let Some(aside) = cx.take_aside()
            && !aside.notices.is_empty()
        {
            listener.on_changes(aside.notices);
        }
        let (changes, was_there) = cx.into_locks().watch(&self.registry, store, key);
        self.positions.insert((store, place.hash), self.keys.len());
        self.keys.push(WatchedKey { place, layout, key: key.into(), changes, was_there });
        Ok(())
    }

    pub fn len(&self) -> usize {
        self.keys.len()
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The watched keys, each with the index of its store.
    pub fn keys(&self) -> impl Iterator<Item = (usize, &[u8])> {
        self.keys.iter().map(|watched| (watched.place.store, &*watched.key))
    }

    /// The first key that has changed, with the index of its store. `locks` must cover all keys.
    pub fn changed(&self, locks: &mut Locks<'_>, now: UnixMillis) -> Option<(usize, &[u8])> {
        let changed = self.keys.iter().find(|watched| {
            let store = watched.place.store;
            if self.registry.get(store).is_none_or(|found| found.layout() != watched.layout) {
                return true;
            }
            let found = locks.changes(&self.registry, store, &watched.key, now);
            // Expiry counts as a change only for a key that existed at the time of `WATCH`.
            found.is_none_or(|(changes, lapsed)| changes != watched.changes || lapsed && watched.was_there)
        });
        changed.map(|watched| (watched.place.store, &*watched.key))
    }

    /// Counts a transaction that has run, and unwatches the keys.
    pub fn committed(self, now: UnixMillis) {
        for (store, key) in self.keys().filter_map(|(store, key)| Some((self.registry.get(store)?, key))) {
            store.conflicts.committed(key, now);
        }
    }
}

impl Drop for WatchList {
    fn drop(&mut self) {
        for WatchedKey { place, .. } in &self.keys {
            let place = *place;
            shard_cleanup::later(&self.registry, place.store, place.shard, move |shard| {
                shard.watches().end(place.hash);
            });
        }
        self.registry.interests.remove_watcher();
    }
}
