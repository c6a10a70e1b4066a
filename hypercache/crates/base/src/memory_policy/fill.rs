//! The memory limit that given data needs, and the data that a given limit holds.

use super::{HIGH, HIGH_END, LOADED, Share, WRITES};

/// The least memory that a process needs besides its data.
const IDLE_BYTES: u64 = 32 << 20;
/// As `IDLE_BYTES`, with room for connections, buffers and fragmentation.
const BUSY_BYTES: u64 = 64 << 20;
/// The resident memory that serving adds to a process that has only loaded the data: threads, buffers and more code.
pub const SERVING_BYTES: u64 = 8 << 20;

/// How full a process may be: its data and its overhead together take a share of its limit.
#[derive(Debug, Clone, Copy)]
pub struct Fill {
    share: Share,
    overhead_bytes: u64,
    /// The data may always take this share, because an assumed overhead would leave nothing of a small limit.
    least: Option<Share>,
}

impl Fill {
    /// The process stays below `ELEVATED`, where memory pressure begins. This gives the default `cache.max_memory`.
    pub const DEFAULT: Self =
        Self { share: Share::new(3, 4), overhead_bytes: BUSY_BYTES, least: Some(Share::one_in(4)) };
    /// Where eviction under pressure stops. This gives a node's capacity in a cluster.
    pub const CAPACITY: Self = Self::up_to(HIGH_END);
    /// Where writes are refused.
    pub const FULL: Self = Self::up_to(WRITES);

    /// After an import or a migration: no key is evicted, and writes are accepted.
    pub const fn loaded(evicts: bool) -> Self {
        Self::up_to(if evicts { HIGH } else { LOADED })
    }

    /// The overhead is that of an idle process, and at most a quarter of the limit.
    const fn up_to(share: Share) -> Self {
        Self { share, overhead_bytes: IDLE_BYTES, least: Some(Share::percent(share.of(100) - 25)) }
    }

    /// The same share, with an overhead that was measured.
    pub const fn beside(self, overhead_bytes: u64) -> Self {
        Self { overhead_bytes, least: None, ..self }
    }

    /// The least `node.memory_limit` that holds this much data.
    pub fn limit_for(self, data_bytes: u64) -> u64 {
        let usual = self.share.whole(data_bytes.saturating_add(self.overhead_bytes));
        self.least.map_or(usual, |least| usual.min(least.whole(data_bytes)))
    }

    /// The most data that this `node.memory_limit` holds. It is the inverse of `limit_for`.
    #[inline(always)]
    pub fn data_within(self, limit: u64) -> u64 {
        let usual = self.share.of(limit).saturating_sub(self.overhead_bytes);
        self.least.map_or(usual, |least| usual.max(least.of(limit)))
    }
}

/// The limit to recommend if a process of this size, with its data loaded, does not fit.
pub fn recommended_limit(loaded_bytes: u64) -> u64 {
    Fill::DEFAULT.beside(SERVING_BYTES).limit_for(loaded_bytes)
}
