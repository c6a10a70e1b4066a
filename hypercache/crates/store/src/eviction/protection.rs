//! Applies a store's `no_evict_prefixes` to its shards, and measures the keys that they protect.

use std::sync::atomic::Ordering::Relaxed;

use hypercache_config as config;
use hypercache_data::keyspace::LockedShard;

use crate::Store;

impl Store {
    /// Whether the store has prefixes that are never evicted.
    #[inline]
    pub fn has_protection(&self) -> bool {
        self.has_protection.load(Relaxed)
    }

    /// Whether `key` has a prefix that is never evicted.
    pub fn protects(&self, key: &[u8]) -> bool {
        self.has_protection() && self.rules.load().no_evict_prefixes.covers(key)
    }

    /// Whether the store can evict `key` even if the key has no TTL.
    pub fn evicts_without_ttl(&self, key: &[u8]) -> bool {
        self.evicts_any_key() && !self.protects(key)
    }

    /// The memory of the protected keys, with their share of the hash tables. Takes no lock.
    pub fn protected_bytes(&self) -> u64 {
        if !self.has_protection() {
            return 0;
        }
        let keyspace = self.keyspace();
        (0..keyspace.shards()).map(|shard| keyspace.protected_bytes_of(shard) as u64).sum()
    }

    /// Protects the keys that any of these settings protects. `held` has all shards, or is empty to make this method
    /// lock one shard at a time.
    pub(crate) fn protect(&self, settings: &[&config::Store], held: &mut [LockedShard<'_>]) {
        let prefixes: Vec<_> = settings.iter().flat_map(|it| it.no_evict_prefixes.all()).cloned().collect();
        if held.is_empty() {
            (0..self.keyspace().shards()).for_each(|shard| self.keyspace().lock(shard).protect(&prefixes));
        }
        held.iter_mut().for_each(|shard| shard.protect(&prefixes));
    }
}
