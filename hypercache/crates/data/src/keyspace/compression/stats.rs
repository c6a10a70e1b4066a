//! The figures of compression, which shards publish when they are unlocked.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::keyspace::Keyspace;

/// The figures of a shard or a keyspace.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Figures {
    /// Keys with a compressed value.
    pub keys: u64,
    /// Their memory.
    pub bytes: u64,
    /// Their memory if they were raw.
    pub plain_bytes: u64,
    /// The most dictionaries that one shard uses.
    pub dictionaries: u64,
    pub dictionary_bytes: u64,
    /// Values that were written and have not been examined yet.
    pub backlog: u64,
    /// The other figures are counters. This one has the bytes that were queued.
    pub written_bytes: u64,
    pub decompressions: u64,
    pub decompression_ns: u64,
    pub damaged: u64,
}

/// A shard's figures, and how far its work has got.
#[derive(Debug, Default)]
pub struct Published {
    pub(super) shard: usize,
    /// The epochs whose walks are complete.
    pub(super) walked: AtomicU64,
    pub(super) walked_dense: AtomicU64,
    /// The length of the list of hot values.
    pub(super) hot: AtomicU64,
    gauges: [AtomicU64; 6],
    counters: [AtomicU64; 4],
}

impl Published {
    pub(in crate::keyspace) fn of_shard(shard: usize) -> Self {
        Self { shard, ..Self::default() }
    }

    /// Replaces the gauges and adds to the counters. The shard is locked.
    pub(super) fn publish(&self, it: &Figures) {
        let gauges = [it.keys, it.bytes, it.plain_bytes, it.dictionaries, it.dictionary_bytes, it.backlog];
        self.gauges.iter().zip(gauges).for_each(|(cell, value)| cell.store(value, Relaxed));
        let counters = [it.written_bytes, it.decompressions, it.decompression_ns, it.damaged];
        self.counters
            .iter()
            .zip(counters)
            .for_each(|(cell, more)| cell.store(cell.load(Relaxed) + more, Relaxed));
    }
}

impl Keyspace {
    /// The figures as of each shard's last unlock. Takes no lock.
    pub fn compression_figures(&self) -> Figures {
        let mut sum = Figures::default();
        for published in self.shards.iter().map(|slot| &slot.sizes.compression) {
            let [keys, bytes, plain_bytes, dictionaries, dictionary_bytes, backlog] =
                published.gauges.each_ref().map(|cell| cell.load(Relaxed));
            let [written_bytes, decompressions, decompression_ns, damaged] =
                published.counters.each_ref().map(|cell| cell.load(Relaxed));
            sum.keys += keys;
            sum.bytes += bytes;
            sum.plain_bytes += plain_bytes;
            sum.dictionaries = sum.dictionaries.max(dictionaries);
            sum.dictionary_bytes += dictionary_bytes;
            sum.backlog += backlog;
            sum.written_bytes += written_bytes;
            sum.decompressions += decompressions;
            sum.decompression_ns += decompression_ns;
            sum.damaged += damaged;
        }
        sum
    }
}
