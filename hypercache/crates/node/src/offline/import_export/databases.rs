//! Assigns a store to each database of the source.

use std::collections::{BTreeMap, BTreeSet};

use hypercache_command::Context;
use hypercache_command::context::Stamp;
use hypercache_config::Eviction;
use hypercache_data::keyspace::departure::Departure;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::shard::Shard;
use hypercache_store::lifecycle::Refusal;
use hypercache_store::{Registry, Store};

use crate::offline::import_export::TransferError;

/// The databases that have been seen.
pub(super) struct Databases<'a> {
    registry: &'a Registry,
    indexes: BTreeMap<u32, usize>,
    /// Session stores. They are ordinary stores during the replay, because a session's TTL is relative to the clock.
    sessions: BTreeSet<usize>,
}

impl<'a> Databases<'a> {
    pub(super) fn new(registry: &'a Registry) -> Self {
        Self { registry, indexes: BTreeMap::new(), sessions: BTreeSet::new() }
    }

    /// Each database with its store.
    pub(super) fn all(&self) -> impl Iterator<Item = (u32, &'a Store)> {
        let registry = self.registry;
        self.indexes.iter().filter_map(move |(database, index)| Some((*database, registry.get(*index)?)))
    }

    /// The store of a database, which is created on first use.
    pub(super) fn store(&mut self, database: u32) -> Result<&'a Store, TransferError> {
        let index = match self.indexes.get(&database) {
            Some(index) => Ok(*index),
            None => self.assign(database),
        };
        let store = index.and_then(|index| self.registry.get(index).ok_or(Refusal::Unknown));
        store.map_err(|refusal| TransferError::Store { database, refusal })
    }

    fn assign(&mut self, database: u32) -> Result<usize, Refusal> {
        let (registry, number) = (self.registry, database as usize);
        let configured = registry.find_by_name(&format!("db{database}")).map(Store::index);
        let is_free = |index: &usize| !self.indexes.values().any(|taken| taken == index);
        let own = Some(number).filter(|index| registry.indexes().contains(index));
        let index = configured.filter(is_free).or(own.filter(is_free));
        let index = index.or_else(|| registry.highest_vacancy()).ok_or(Refusal::Full)?;
        if let Some(store) = registry.get(index).filter(|it| !it.is_database() && configured != Some(index)) {
            return Err(Refusal::Invalid(format!(
                "the store {} has its index; rename that store to db{database}, or import without it",
                store.name()
            )));
        }
        // A new database gets the settings of the default store.
        let inherits = registry.create_database((number, index), |_, _| {})? && self.sessions.contains(&0);
        if inherits || registry.get(index).is_some_and(|store| store.keyspace().by_session()) {
            self.set_eviction(index, Eviction::Lru)?;
            self.sessions.insert(index);
        }
        self.indexes.insert(database, index);
        Ok(index)
    }

    fn set_eviction(&self, index: usize, eviction: Eviction) -> Result<(), Refusal> {
        self.registry.alter(index.to_string().as_bytes(), |rules| rules.eviction = eviction).map(drop)
    }

    /// Restores the session policy of the session stores. The policy can change only while a store is empty, so the
    /// keys are taken out and put back.
    pub(super) fn restore_sessions(&self, now: UnixMillis) -> Result<(), TransferError> {
        for (database, store) in self.all().filter(|(_, store)| self.sessions.contains(&store.index())) {
            let (keyspace, index) = (store.keyspace(), store.index());
            let hasher = keyspace.hasher();
            let shards: Vec<Shard> = (0..keyspace.shards())
                .map(|shard| keyspace.lock(shard).take(keyspace.empty_shard()))
                .collect();
            let failed = |refusal| TransferError::Store { database, refusal };
            self.set_eviction(index, Eviction::Session).map_err(failed)?;
            for mut shard in shards {
                let mut keys = Vec::new();
                shard.scan(0, usize::MAX, |seen| keys.push(seen.key().to_vec()));
                for key in keys {
                    let hashed = HashedKey { bytes: &key, hash: hasher.hash(&key) };
                    let entry = shard.remove(hashed, Departure::Deleted).expect("the scan has found it");
                    let (stamp, deadline) = (Stamp { now, seed: 0 }, entry.deadline());
                    let cx = Context::lock(stamp, self.registry, store, std::iter::once((index, &key[..])));
                    cx.map_err(TransferError::Keyspace)?.recreate(index, &key, entry.into_value(), deadline);
                }
            }
        }
        Ok(())
    }
}
