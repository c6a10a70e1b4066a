//! The settings of the `cache` section.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::parameters::Parameters;
use crate::setting::Conversion::List;
use crate::setting::bound::{Bound, KB, LONG_MAX, bytes, count, days, millis, minutes, time};
use crate::setting::declare::settings;
use crate::setting::form::Print;
use crate::{Eviction, MemoryLimit, NoEvictPrefixes, STORES_MAX, ValueCompression};

/// The default of `cache.shards`.
pub const DEFAULT_SHARDS: usize = 64;
/// Shortest interval between sweeps for expired keys.
pub const SWEEP_INTERVAL_MIN: Duration = millis(10);
/// A memory limit below this leaves room for almost no keys.
pub const USEFUL_MEMORY_MIN: u64 = 64 * KB;
pub const TTL: Bound = time(millis(1), days(3650)).or_zero();

settings! {
    /// Settings shared by all stores.
    Cache, CacheSection {
        /// Number of numbered databases. A database that no store occupies is created on first use, with the
        /// settings of the default store.
        databases: usize = 16, range(count(1, STORES_MAX as u64)), env("HYPERCACHE_DATABASES"),
            flag("COUNT", "Number of numbered databases, 1 to 64"), redis(&["databases"]);
        /// Number of shards per store, each with its own lock. Must be a power of two.
        shards: usize = DEFAULT_SHARDS, range(count(1, 1024));
        /// Interval between sweeps for expired keys.
        expiry_interval: Duration = millis(100), range(time(SWEEP_INTERVAL_MIN, minutes(1)));
        /// Alias: an upper bound for `expiry_interval`.
        cleanup_interval as Duration;
        /// Memory limit for the data of all stores together, replicas included. `auto` derives it from the
        /// cgroup (container) limit, and sets no limit if there is none. 0 means no limit.
        max_memory as MemoryLimit, range(bytes(0, LONG_MAX)), env("HYPERCACHE_MAX_MEMORY"),
            flag("SIZE", "Memory limit for the data of all stores, such as 2GB; auto derives it from the cgroup \
                limit, if there is one; 0 means no limit"),
            redis(&["maxmemory"]), changeable(),
            print(|config| config.cache.configured_max_memory().printed());
        /// Eviction policy for stores that do not set their own: `none` (reject writes with `-OOM`), `lru`,
        /// `lfu`, `random`, `session`, `volatile-lru`, `volatile-lfu`, `volatile-random` or `volatile-ttl`.
        eviction_policy: Eviction = Eviction::None, env("HYPERCACHE_EVICTION_POLICY"),
            flag("POLICY", "Default eviction policy: none, lru, lfu, random, session, volatile-lru, volatile-lfu, \
                volatile-random or volatile-ttl"),
            redis(&["maxmemory-policy"]), changeable_by_hook();
        /// Up to 16 literal prefixes of keys that are never evicted, for stores that do not set their own. Takes a
        /// list, or text with spaces or commas between the prefixes.
        no_evict_prefixes: NoEvictPrefixes, env("HYPERCACHE_NO_EVICT_PREFIXES"), redis(&["no-evict-prefixes"]),
            redis_conf(List), changeable_by_hook();
        /// When stores that do not set their own compress values in memory: `no`, `auto` (from half of a
        /// memory limit) or `yes`.
        value_compression: ValueCompression = ValueCompression::Auto, env("HYPERCACHE_VALUE_COMPRESSION"),
            redis(&["value-compression"]), changeable_by_hook();
        /// TTL of keys written without one, for stores that do not set their own. 0 means no expiry.
        default_ttl: Duration = Duration::ZERO, range(TTL), env("HYPERCACHE_DEFAULT_TTL");
        /// Keyspace notifications to publish, in the letters of Redis's `notify-keyspace-events`: `K`
        /// (keyspace) or `E` (keyevent), plus event classes such as `A` (all). Empty disables them.
        keyspace_events: String, redis(&["notify-keyspace-events"]), changeable_by_hook();
        /// Sample each store's keys to estimate its hit ratio at other memory sizes.
        miss_ratio_curves: bool = true;
        /// Initial values of the `CONFIG SET` parameters that have no key of their own, such as
        /// `{hash-max-listpack-entries: 512, maxmemory-samples: 10}`.
        parameters: BTreeMap<String, String> as Parameters;
    }
    derived {
        /// The data size limit for all stores combined, in bytes; 0 means no limit.
        max_memory: u64 = 0;
        /// Whether `max_memory` is `auto`. It is then 0 until `Config::derive_max_memory`.
        derives_max_memory: bool = true;
    }
}
