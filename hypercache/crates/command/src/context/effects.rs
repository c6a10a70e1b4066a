//! A handler's effects and garbage, which it returns to the engine.

use hypercache_data::keyspace::shard::Shard;
use hypercache_data::value::Value;

/// Counts of what a handler did, for the caller to report.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Effects {
    /// Changes to the data. With 0, nothing goes to the WAL.
    pub changes: u32,
    /// Reads that found their key.
    pub hits: u32,
    /// Reads that did not find their key.
    pub misses: u32,
    /// The misses of keys that are known to have been removed, by reason, in the order of `Departure::ALL`.
    pub departed: [u32; 3],
    /// Expired keys that were removed on access.
    pub expired: u32,
    /// Expired hash fields that were removed on access.
    pub expired_fields: u32,
    /// Expired sessions that were removed on access, with all their keys.
    pub expired_sessions: u32,
    /// Evicted keys.
    pub evicted: u32,
    /// Bytes that eviction freed.
    pub evicted_bytes: u64,
    /// Nanoseconds spent on eviction.
    pub eviction_ns: u64,
    /// Nanoseconds spent waiting for locks.
    pub lock_wait_ns: u64,
}

impl Effects {
    /// An execution time without a long wait for locks, which is the cost of another command.
    #[inline(always)]
    pub fn own_ns(&self, execution_ns: u64) -> u64 {
        const LONG_WAIT_NS: u64 = 1_000_000;
        if self.lock_wait_ns < LONG_WAIT_NS {
            execution_ns
        } else {
            execution_ns.saturating_sub(self.lock_wait_ns)
        }
    }

    /// The time before it could run: waiting for locks, and freeing memory.
    #[inline]
    pub fn delay_ns(&self) -> u64 {
        self.lock_wait_ns.saturating_add(self.eviction_ns)
    }

    /// Adds the effects of another command.
    pub fn add(&mut self, other: Self) {
        self.changes = self.changes.saturating_add(other.changes);
        self.hits = self.hits.saturating_add(other.hits);
        self.misses = self.misses.saturating_add(other.misses);
        for (count, more) in self.departed.iter_mut().zip(other.departed) {
            *count = count.saturating_add(more);
        }
        self.expired = self.expired.saturating_add(other.expired);
        self.expired_fields = self.expired_fields.saturating_add(other.expired_fields);
        self.expired_sessions = self.expired_sessions.saturating_add(other.expired_sessions);
        self.evicted = self.evicted.saturating_add(other.evicted);
        self.evicted_bytes = self.evicted_bytes.saturating_add(other.evicted_bytes);
        self.eviction_ns = self.eviction_ns.saturating_add(other.eviction_ns);
        self.lock_wait_ns = self.lock_wait_ns.saturating_add(other.lock_wait_ns);
    }
}

/// Removed data that is slow to drop.
#[derive(Debug, Default)]
pub struct Garbage {
    pub(super) shards: Vec<Shard>,
    pub(super) values: Vec<Value>,
}

impl Garbage {
    /// Wraps shards that were removed from a store.
    pub fn of_shards(shards: Vec<Shard>) -> Self {
        Self { shards, values: Vec::new() }
    }

    /// Wraps evicted values.
    pub fn of_values(values: Vec<Value>) -> Self {
        Self { shards: Vec::new(), values }
    }

    /// Whether there is nothing to drop.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.shards.is_empty() && self.values.is_empty()
    }

    /// The number of values in it, including those in its shards.
    pub fn objects(&self) -> usize {
        self.values.len() + self.shards.iter().map(Shard::len).sum::<usize>()
    }

    /// Drops it in steps, and calls `between` after each.
    pub fn dispose(self, mut between: impl FnMut()) {
        self.shards.into_iter().for_each(|shard| shard.dispose(&mut between));
        for value in self.values {
            value.dispose(&mut between);
            between();
        }
    }
}
