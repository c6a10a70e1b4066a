//! The settings of the `stores` section.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::file::{CuckooFilter, ReplicationFactor, StorePersistence};
use crate::sections::cache::{TTL, USEFUL_MEMORY_MIN};
use crate::setting::bound::{GB, KB, TB, bytes, count};
use crate::setting::declare::settings;
use crate::units::Size;
use crate::{DEFAULT_STORE, Eviction, NoEvictPrefixes, Persistence, ValueCompression};

settings! {
    /// One named keyspace.
    Store,
    /// A partial update of a store's settings. `None` leaves a setting unchanged.
    #[derive(Clone, PartialEq)]
    StoreChange {
        /// Store name: 1 to 64 letters, digits, `-` or `_`, and not only digits.
        name: String = DEFAULT_STORE.to_owned();
        /// Memory limit for this store's data. 0 means no limit of its own.
        max_memory: u64 as Size = 0, range(bytes(USEFUL_MEMORY_MIN, 1024 * TB).or_zero()),
            store_option("MAXMEMORY");
        /// Eviction policy. Defaults to `cache.eviction_policy`.
        eviction: Eviction = Eviction::None, documented_default(""), store_option("EVICTION");
        /// Alias of `eviction`.
        eviction_policy as Eviction;
        /// Prefixes of the keys that are never evicted. Defaults to `cache.no_evict_prefixes`.
        no_evict_prefixes: NoEvictPrefixes, documented_default(""), store_option("NOEVICTPREFIXES");
        /// TTL of keys written without one. Defaults to `cache.default_ttl`.
        default_ttl: Duration = Duration::ZERO, range(TTL), documented_default(""), store_option("TTL");
        /// Use a cuckoo filter to answer lookups of absent keys. Takes true, false, or a map with a
        /// `false_positive_rate` from 0.001 to 0.1.
        cuckoo_filter: Option<f64> as CuckooFilter, store_option("FILTER");
        /// Memory for recording which keys were removed and why, so that each miss has a reason. Uses 2 bytes
        /// per key. 0 disables it. Up to the default, it is reduced if `node.memory_limit` is less than 128MB
        /// per store.
        // The minimum is a cache line for each of 1024 shards.
        miss_history: u64 as Size = 1 << 20, range(bytes(64 * KB, 64 * GB).or_zero()),
            store_option("HISTORY");
        /// Number of key events (writer, time, reason for removal) retained for `WHY`. Each uses 48 to 95 bytes. It
        /// is reduced like `miss_history`.
        // Bounded because a lookup scans all journal entries of the key's shard.
        key_journal: usize = 16_384, range(count(0, 262_144)), store_option("JOURNAL");
        /// When the store compresses values in memory. Defaults to `cache.value_compression`.
        value_compression: ValueCompression = ValueCompression::Auto, documented_default(""),
            store_option("VALUECOMPRESSION");
        /// A persistence mode, or a map with `mode`, `fsync`, `fsync_interval`, `batch_size`,
        /// `snapshot_interval`, `save_points` and `compression`. Omitted settings come from the `persistence` section.
        persistence: Persistence as StorePersistence, documented_default("{}");
        /// Number of nodes that hold each key: 1, 2, 3 or 5, at most `cluster.expect`. Defaults to
        /// `cluster.replication_factor`. A standalone node ignores it with a warning.
        replication_factor: u8 as ReplicationFactor = 1, documented_default(""), store_option("REPLICAS");
        /// Whether a cluster splits the keys over its nodes. If false, one node leads all of them, and every
        /// multi-key command works. Defaults to `cluster.sharded`.
        sharded: bool = true, documented_default(""), store_option("SHARDED");
    }
    derived {
        /// The keys that `STORE ALTER` has set for this numbered database. They do not follow the default store.
        own: BTreeSet<String> = BTreeSet::new();
    }
}

impl Store {
    /// Returns a store with default settings and no memory limit.
    pub fn named(name: String) -> Self {
        Self { name, ..Self::default() }
    }

    /// Whether the settings allow the eviction of a key.
    pub fn evicts(&self, key: &[u8], has_ttl: bool) -> bool {
        use Eviction::{Lfu, Lru, Random, Session};
        (matches!(self.eviction, Lru | Lfu | Random | Session) || has_ttl && self.eviction != Eviction::None)
            && !self.no_evict_prefixes.covers(key)
    }

    /// Whether eviction depends on a key's name or TTL.
    pub fn evicts_only_some(&self) -> bool {
        self.eviction != Eviction::None && (!self.no_evict_prefixes.is_empty() || !self.evicts(b"", false))
    }

    /// Whether both stores have the same policy and protected prefixes.
    pub fn evicts_like(&self, other: &Self) -> bool {
        self.eviction == other.eviction && self.no_evict_prefixes == other.no_evict_prefixes
    }
}
