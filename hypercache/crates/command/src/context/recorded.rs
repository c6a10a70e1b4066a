//! How a command is recorded for replay from the WAL and on replicas.

use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::rdb::payload;
use hypercache_resp::OwnedArgs;
use hypercache_store::Store;

use crate::Context;
use crate::context::Stamp;

/// How to replay a command that changed data. By default, its own request is replayed.
#[derive(Debug, Default)]
pub struct Recorded {
    /// The requests to replay instead, each with the index of its store.
    pub instead: Option<Vec<(usize, OwnedArgs)>>,
    /// The default TTL that the store applied to the command's writes, in milliseconds; 0 means none.
    pub default_ttl_ms: u64,
}

impl Context<'_> {
    /// Whether changes to a store go to the WAL or may go to replicas.
    pub fn is_recorded(&self, store: usize) -> bool {
        self.registry.streams().is_some()
            || self.registry.feed.is_active()
            || self.registry.recorder().is_some()
                && self.registry.get(store).is_some_and(|store| store.wal_policy().is_some())
    }

    /// Replicates the removal of an expired key, if there are replicas.
    pub(super) fn replicate_departure(&self, key: &[u8], at: usize) {
        let (store, shard) = (self.locks[at].store(), self.locks[at].shard());
        if (self.registry.streams().is_some() || self.registry.feed.is_active())
            && let Some(store) = self.registry.get(store)
        {
            self.registry.replicate_departure(store, shard, key, self.stamp.now);
        }
    }

    /// Whether the command is being replayed, from the WAL or from another node.
    pub fn replays(&self) -> bool {
        self.replayed_ttl_ms.is_some()
    }

    /// Records `request` instead of the command's own. Use it if the command would not replay identically:
    /// its result depends on more than its arguments, its stamp and its keys' values, or it changes other
    /// stores. Several requests are replayed in order.
    pub fn record_instead<B: AsRef<[u8]>>(&mut self, store: usize, request: impl IntoIterator<Item = B>) {
        let is_recorded = self.is_recorded(store);
        let instead = self.recorded.instead.get_or_insert_default();
        if is_recorded {
            instead.push((store, OwnedArgs::new(request)));
        }
    }

    /// Whether something other than the command's own request is recorded.
    pub fn has_replacement(&self) -> bool {
        self.recorded.instead.is_some()
    }

    /// Keeps the command's own request from being recorded.
    pub(super) fn record_nothing(&mut self) {
        self.recorded.instead.get_or_insert_default();
    }

    /// Records the current value of `key`, or its absence, instead of the request.
    pub fn record_value(&mut self, store: usize, key: &[u8]) {
        if !self.is_recorded(store) {
            return self.record_nothing();
        }
        let (hashed, at) = self.locate(store, key);
        let request = remake(&self.locks[at].data, hashed);
        self.recorded.instead.get_or_insert_default().push((store, request));
    }

    /// Takes the description of how to replay the command.
    pub fn take_recorded(&mut self) -> Recorded {
        std::mem::take(&mut self.recorded)
    }

    /// The current stamp: the time of the locked shards, and the current state of the random seed.
    pub fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// Marks the command as a replay. `default_ttl_ms` is the default TTL that originally applied; 0 means
    /// none.
    pub fn replay_with(&mut self, default_ttl_ms: u64) {
        self.replayed_ttl_ms = Some(default_ttl_ms);
    }

    /// The default TTL that applies, in milliseconds; 0 means none.
    pub(super) fn given_ttl_ms(&self) -> u64 {
        let of_store = |store: &Store| {
            store
                .default_ttl()
                .filter(|_| !self.is_from_primary)
                .map_or(0, |ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX))
        };
        self.replayed_ttl_ms.unwrap_or_else(|| of_store(self.store))
    }
}

/// A request that recreates the current state of a key.
pub(super) fn remake(data: &Shard, key: HashedKey<'_>) -> OwnedArgs {
    match data.see(key) {
        Some(entry) => {
            // The command has just written the value. If it is damaged all the same, the empty payload fails a replay.
            let (value, deadline) =
                (entry.with_value(payload::uncompressed).unwrap_or_default(), entry.deadline().unwrap_or(0));
            let deadline = deadline.to_string();
            OwnedArgs::new([b"RESTORE", key.bytes, deadline.as_bytes(), &value, b"REPLACE", b"ABSTTL"])
        }
        None => OwnedArgs::new([b"DEL", key.bytes]),
    }
}
