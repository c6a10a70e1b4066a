//! Online building of a keyspace's filters, and access to their statistics.

use crate::keyspace::Keyspace;
use crate::keyspace::filter::stats;
use crate::keyspace::filter::stats::FilterStats;

impl Keyspace {
    /// Locks a shard and builds up to `segments` filter segments of a few hundred keys each. Returns whether
    /// any remain.
    pub fn build_filter(&self, shard: usize, segments: usize) -> bool {
        let start = if self.shard_bits == 0 { 0 } else { (shard as u64) << (64 - self.shard_bits) };
        self.is_filter_unbuilt(shard) && self.lock(shard).build_filter(start, segments)
    }

    /// Whether a shard's filter had unbuilt segments at its last unlock. Takes no lock.
    pub fn is_filter_unbuilt(&self, shard: usize) -> bool {
        self.shards[shard].sizes.filter.is_unbuilt()
    }

    /// Filter statistics as of each shard's last unlock, or `None` if filters are disabled. Takes no lock.
    pub fn filter_stats(&self) -> Option<FilterStats> {
        let rate = self.setup().filter?;
        Some(stats::sum(rate, self.shards.iter().map(|slot| &slot.sizes.filter)))
    }
}
