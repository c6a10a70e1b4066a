//! Compression of values in memory.
//!
//! A shard queues the values that are written (`shard::compressing`). A worker takes a batch from it, compresses that,
//! and puts back the values that have not changed meanwhile. This module has what the shards of a keyspace share. The
//! store decides when the work is done, and by which thread.

mod batch;
mod codec;
pub(super) mod encoded;
mod locked;
mod stats;
mod training;

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64};

pub use batch::Batch;
pub(super) use batch::Job;
pub use codec::{Dictionary, Encoder, LEVEL, Stopwatch};
use parking_lot::Mutex;
pub use stats::Figures;
pub(super) use stats::Published;
pub use training::{Method, Sample, Samples, Trial, dictionary_size};

use crate::keyspace::Keyspace;

/// The most keys of damaged values that wait to be reported.
const DAMAGED_KEYS_MAX: usize = 16;

/// A compressed value, or its dictionary, does not match the value's checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the compressed value is damaged in memory; delete or overwrite the key")]
pub struct Damaged;

/// What a keyspace does with its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Goal {
    /// They stay as they are.
    Keep,
    Compress,
    /// They are decompressed while there is room.
    Expand,
    /// For tests: values of any size are compressed when their shard is unlocked, whatever that saves.
    Force,
}

impl Goal {
    pub fn compresses(self) -> bool {
        matches!(self, Self::Compress | Self::Force)
    }
}

/// Which values a worker takes from a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    /// Those that have not been used for a while, and those with an older dictionary.
    Background,
    /// Those that were written, however recently, unless they are hot.
    Queued,
    /// Those that predate the current goal or dictionary, unless they are hot.
    Existing,
    Hot,
    /// Those that are compressed at the usual level, for the dense one.
    Dense,
}

/// The state that a keyspace's shards share.
#[derive(Debug, Default)]
pub struct Control {
    goal: AtomicU8,
    /// Incremented when all values must be examined again.
    epoch: AtomicU64,
    /// The same for `Pass::Dense`.
    dense_epoch: AtomicU64,
    /// Incremented when a shard is flushed or swapped. A dictionary of an earlier generation gets no new values.
    generation: AtomicU64,
    encoder: Mutex<Option<Arc<Encoder>>>,
    /// The limits of the keyspace's size and of the size that it shares with others.
    limits: [AtomicU64; 2],
    is_evicting: AtomicBool,
    is_resynced: AtomicBool,
    /// A bit for each shard that has work for `Pass::Queued`.
    queued: Box<[AtomicU64]>,
    damaged_keys: Mutex<Vec<Box<[u8]>>>,
}

impl Control {
    pub(super) fn new(shards: usize) -> Self {
        Self {
            goal: AtomicU8::new(Goal::Keep as u8),
            queued: (0..shards.div_ceil(64)).map(|_| AtomicU64::new(0)).collect(),
            ..Self::default()
        }
    }

    #[inline]
    pub fn goal(&self) -> Goal {
        [Goal::Keep, Goal::Compress, Goal::Expand, Goal::Force][usize::from(self.goal.load(Acquire) & 3)]
    }

    /// Returns the previous goal. A goal other than compression discards the current dictionary.
    pub fn set_goal(&self, goal: Goal) -> Goal {
        let mut encoder = self.encoder.lock();
        let before = self.goal();
        if before != goal {
            encoder.take_if(|_| !goal.compresses());
            self.goal.store(goal as u8, Release);
            self.restart();
        }
        before
    }

    /// Makes workers examine all values again.
    pub fn restart(&self) {
        self.epoch.fetch_add(1, Release);
    }

    /// As `restart`, for `Pass::Dense`.
    pub fn restart_dense(&self) {
        self.dense_epoch.fetch_add(1, Release);
    }

    /// Changes when a shard is flushed or swapped.
    pub fn generation(&self) -> u64 {
        self.generation.load(Acquire)
    }

    /// The current dictionary.
    pub fn encoder(&self) -> Option<Arc<Encoder>> {
        self.encoder.lock().clone()
    }

    /// Makes a dictionary the current one, unless its samples predate a flush or a swap. Returns whether it did.
    pub fn adopt(&self, encoder: Encoder) -> bool {
        let mut current = self.encoder.lock();
        let is_valid = encoder.generation == self.generation() && self.goal().compresses();
        if is_valid {
            *current = Some(Arc::new(encoder));
            self.restart();
        }
        is_valid
    }

    /// Sets the sizes that values must not be expanded beyond: that of the keyspace, and the one that it shares with
    /// others. While writes evict keys anyway, a few hot values may displace cold ones.
    pub fn set_room(&self, own: u64, joint: u64, is_evicting: bool) {
        self.limits[0].store(own, Relaxed);
        self.limits[1].store(joint, Relaxed);
        self.is_evicting.store(is_evicting, Relaxed);
    }

    /// Returns some keys whose values were found to be damaged since the last call.
    pub fn take_damaged_keys(&self) -> Vec<Box<[u8]>> {
        std::mem::take(&mut self.damaged_keys.lock())
    }

    /// Whether `Shard::take_for_sync` has run since the last call.
    pub fn take_resynced(&self) -> bool {
        self.is_resynced.swap(false, Relaxed)
    }

    /// Starts a new generation. A flush or a swap calls it while its shard is still locked.
    pub fn discard_dictionary(&self) {
        let mut encoder = self.encoder.lock();
        *encoder = None;
        self.generation.fetch_add(1, Release);
        self.restart();
    }

    fn note_damaged(&self, key: Box<[u8]>) {
        let mut keys = self.damaged_keys.lock();
        if keys.len() < DAMAGED_KEYS_MAX && !keys.contains(&key) {
            keys.push(key);
        }
    }

    #[inline]
    fn is_queued(&self, shard: usize) -> bool {
        self.queued[shard / 64].load(Relaxed) >> (shard % 64) & 1 != 0
    }

    /// The shard is locked.
    fn set_queued(&self, shard: usize, is_queued: bool) {
        if self.is_queued(shard) != is_queued {
            self.queued[shard / 64].fetch_xor(1 << (shard % 64), Relaxed);
        }
    }
}

impl Keyspace {
    pub fn compression(&self) -> &Control {
        &self.compression
    }

    /// Whether any shard has work for `Pass::Queued`.
    pub fn has_queued_values(&self) -> bool {
        self.compression.queued.iter().any(|bits| bits.load(Relaxed) != 0)
    }

    /// Whether a shard may have work for a pass. Takes no lock.
    #[inline]
    pub fn has_work(&self, shard: usize, pass: Pass) -> bool {
        let (control, published) = (&self.compression, &self.shards[shard].sizes.compression);
        let has_existing = || published.walked.load(Relaxed) != control.epoch.load(Acquire);
        let has_hot = || published.hot.load(Relaxed) > 0;
        match pass {
            Pass::Background => control.is_queued(shard) || has_existing() || has_hot(),
            Pass::Queued => control.is_queued(shard),
            Pass::Existing => has_existing(),
            Pass::Hot => has_hot(),
            Pass::Dense => published.walked_dense.load(Relaxed) != control.dense_epoch.load(Acquire),
        }
    }
}

/// Whether a value is worth the time that reading it takes when it is compressed.
pub fn saves_enough(plain_bytes: usize, compressed_bytes: usize) -> bool {
    compressed_bytes <= plain_bytes - plain_bytes / 8
}

#[cfg(test)]
mod tests;
