//! A key in transit to a node or a file.

use hypercache_config::DEFAULT_SHARDS;
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::keyspace::key::session_of;
use hypercache_data::keyspace::slot;
use hypercache_data::value::hash::SharingEstimate;
use hypercache_data::value::view::ValueRef;

/// A key with its value, TTL and access statistics.
#[derive(Debug, Clone, Copy)]
pub struct Key<'a> {
    pub name: &'a [u8],
    pub value: ValueRef<'a>,
    /// When it expires, in Unix milliseconds.
    pub deadline: Option<u64>,
    /// The full length of its session's sliding TTL, in milliseconds.
    pub session_ttl: Option<u64>,
    /// Seconds since it was last used.
    pub idle: Option<u64>,
    /// Its LFU counter.
    pub frequency: Option<u8>,
    /// The memory that it needs, without its share of the hash table.
    pub bytes: u64,
    /// Whether a node may compress its value.
    pub is_compressible: bool,
}

impl<'a> Key<'a> {
    /// The key of an entry outside a session store, at the time `now`.
    pub fn of(entry: &'a Entry, now: u64) -> Self {
        Self {
            name: entry.key(),
            value: entry.value(),
            deadline: entry.deadline(),
            session_ttl: None,
            idle: Some(entry.idle_seconds(now)),
            frequency: None,
            bytes: entry.footprint() as u64,
            is_compressible: entry.is_compressible(),
        }
    }

    /// Takes the field names that it would share in `store` off `bytes`.
    pub fn with_shared_names(self, store: usize, estimate: &mut SharingEstimate) -> Self {
        let shard = usize::from(slot::slot_of(self.name)) % DEFAULT_SHARDS;
        Self { bytes: self.bytes - estimate.saved_bytes(store, shard, self.value) as u64, ..self }
    }

    /// Its partition in a cluster with this many partitions, which is a power of two.
    pub fn partition(&self, partitions: usize, in_session_store: bool) -> usize {
        let name = if in_session_store { session_of(self.name) } else { self.name };
        slot::partition_of(slot::slot_of(name), partitions.trailing_zeros())
    }
}
