//! A node's stores during a resharding to another placement group: shadow stores, the freeze and the switch.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use hypercache_config as config;
use hypercache_config::PersistenceMode;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::shard::Shard;

use crate::lifecycle::Refusal;
use crate::{Registry, Store};

/// Values of `Store::serves` that are not store ids.
pub(crate) const ANY_STORE: u64 = u64::MAX;
const NO_STORE: u64 = u64::MAX - 1;

impl Store {
    /// Whether it is the hidden target of a resharding. Clients cannot name it, and it neither expires nor evicts keys.
    #[inline]
    pub fn is_shadow(&self) -> bool {
        self.is_shadow.load(Relaxed)
    }

    /// Whether commands must wait, because a resharding has frozen the store or this node has not switched it yet.
    #[inline]
    pub fn is_frozen(&self) -> bool {
        let serves = self.serves.load(Acquire);
        serves != ANY_STORE && serves != self.shared_as()
    }

    /// Whether its files can continue from those of `shadow`.
    pub fn can_adopt_files_of(&self, shadow: &Store) -> bool {
        let (own, other) = (self.persistence_mode(), shadow.persistence_mode());
        own == other || other.logs() && own != PersistenceMode::Disabled
    }
}

impl Registry {
    /// Lets each of these indexes serve only the store with that id, or none, and lifts the restriction from the others. A
    /// command that holds its locks is not stopped. For one caller at a time.
    pub fn restrict(&self, served: impl Iterator<Item = (usize, Option<u64>)>) {
        let mut wanted = [ANY_STORE; config::STORES_MAX];
        let mut restricted = 0;
        for (index, id) in served.filter(|(index, _)| *index < config::STORES_MAX) {
            wanted[index] = id.unwrap_or(NO_STORE);
            restricted |= 1 << index;
        }
        self.slots.iter().zip(wanted).for_each(|(slot, id)| slot.serves.store(id, Release));
        self.restricted.store(restricted, Release);
    }

    /// Whether any store is frozen.
    #[inline]
    pub fn has_frozen_store(&self) -> bool {
        self.restricted.load(Acquire) != 0 && self.all().any(Store::is_frozen)
    }

    /// Gives the store at `index` the keys, id, placement and files of a shadow store, which ceases to exist. The change is
    /// atomic, on disk too. `switched` is called while the shards are locked. Returns the old keys.
    pub fn switch_to_shadow(
        &self,
        (index, shadow): (usize, usize),
        now: UnixMillis,
        switched: impl FnOnce(),
    ) -> Result<Vec<Shard>, Refusal> {
        let _changing = self.changing.lock();
        let store = self.get(index).filter(|store| !store.is_shadow()).ok_or(Refusal::Unknown)?;
        let shadow = self.get(shadow).filter(|shadow| shadow.is_shadow()).ok_or(Refusal::Unknown)?;
        if !store.can_adopt_files_of(shadow)
            || store.keyspace().by_session() != shadow.keyspace().by_session()
        {
            return Err(Refusal::Contended);
        }
        let ascending = if index < shadow.index() { [store, shadow] } else { [shadow, store] };
        let mut held = self.lock_keyspaces(&ascending.map(Store::keyspace))?;
        let (lower, upper) = held.split_at_mut(self.shards);
        let (own, others) = if index < shadow.index() { (lower, upper) } else { (upper, lower) };
        let rules = config::Store {
            replication_factor: shadow.rules().replication_factor,
            sharded: shadow.rules().sharded,
            ..config::Store::clone(&store.rules())
        };
        if let Some(recorder) = self.recorder() {
            recorder.replace(store, shadow, &rules).map_err(Refusal::Disk)?;
        }
        let mut old = Vec::with_capacity(self.shards);
        for (own, other) in own.iter_mut().zip(others) {
            own.exchange(other, now);
            // Reads keep a session alive, and they were not copied.
            own.touch_all_sessions(now);
            own.watches().note_all(|_| true);
            old.push(other.take(shadow.keyspace().empty_shard()));
            other.forget();
        }
        {
            let _renumbering = self.renumbering.lock();
            let ids = (store.shared_as(), shadow.shared_as());
            store.set_rules(rules);
            store.share_as(Some(ids.1));
            shadow.share_as(Some(ids.0));
            self.empty(shadow);
        }
        switched();
        Ok(old)
    }
}
