//! Keyspace configuration.

use crate::keyspace::key::{HashSeed, KeyHasher};

/// The settings shared by all shards of a keyspace.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Setup {
    /// The secret hash seed.
    pub seed: HashSeed,
    /// Leading hash bits that hold the partition number in a cluster, so that each partition has its own
    /// shards. 0 means a single partition.
    pub partition_bits: u32,
    /// Session mode: the keys of a session share a shard, and expire or are evicted together.
    pub by_session: bool,
    /// The false positive rate of each shard's key filter. `None` disables filters.
    pub filter: Option<f64>,
    /// The memory limit of the removal history across all shards, in bytes; 0 disables it.
    pub miss_history: usize,
    /// The number of key events retained across all shards; 0 disables the journal.
    pub key_journal: usize,
}

impl Setup {
    /// The history limit in bytes for each of `2^prefix_bits` shards.
    pub fn miss_history_of_shard(&self, prefix_bits: u32) -> usize {
        self.miss_history >> prefix_bits
    }

    /// The journal capacity for each of `2^prefix_bits` shards.
    pub fn key_journal_of_shard(&self, prefix_bits: u32) -> usize {
        self.key_journal.div_ceil(1 << prefix_bits)
    }

    /// A setup without sessions, filters, history or journal.
    pub fn plain(seed: HashSeed) -> Self {
        Self { seed, partition_bits: 0, by_session: false, filter: None, miss_history: 0, key_journal: 0 }
    }

    /// The hasher for `shard_bits` shard bits. In session mode only those bits come from the session, so a
    /// session of any size spreads across its shard's table.
    pub fn hasher(&self, shard_bits: u32) -> KeyHasher {
        KeyHasher::of_shards(self.seed, self.by_session, shard_bits, self.partition_bits)
    }
}
