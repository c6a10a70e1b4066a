//! Incremental point-in-time capture of a shard that keeps accepting writes.
//!
//! The capture is copy-on-write per entry. A walk visits the table in hash order, and a write to an entry
//! ahead of the walk captures that entry first. Entries with the same hash are captured together, so there is
//! no need to track which of them existed at the start. Reads do not count as changes: access metadata is
//! recorded as of the time the entry is captured.

mod control;

use std::borrow::Borrow;
use std::fmt::Debug;

pub use control::{Buffer, Control, MEMORY, MemoryLimit};
use hashbrown::{HashMap, HashSet};

use crate::keyspace::entry::{Entry, UnixMillis};
use crate::keyspace::sessions::Lifetime;
use crate::value::frozen::Frozen;

/// Why a capture fails after `CaptureSink::damaged`.
pub const DAMAGED: &str = "a compressed value is damaged in memory; delete or overwrite its key, which the node has \
                           logged with the event compression-value-damaged";

/// An entry of this size is frozen instead of being encoded under the lock.
pub const LARGE_BYTES: usize = 512 << 10;

/// An entry with the metadata that its shard holds for it.
#[derive(Debug, Clone, Copy)]
pub struct Captured<E> {
    pub entry: E,
    /// The session's lifetime, in session mode.
    pub lifetime: Option<Lifetime>,
    /// The key's recent access frequency, from 0 to 15, if tracked.
    pub frequency: Option<u8>,
}

impl<E: Borrow<Entry>> Captured<E> {
    /// A copy with a placeholder for the value.
    pub fn header(&self) -> Captured<Entry> {
        Captured { entry: self.entry.borrow().header(), lifetime: self.lifetime, frequency: self.frequency }
    }

    /// The expiration time, if any.
    pub fn deadline(&self) -> Option<UnixMillis> {
        match self.lifetime {
            Some(lifetime) => Some(lifetime.deadline).filter(|deadline| *deadline != 0),
            None => self.entry.borrow().deadline(),
        }
    }
}

/// A captured entry with a frozen value.
#[derive(Debug)]
pub struct LargeEntry {
    /// Everything but the value.
    pub header: Captured<Entry>,
    pub value: Frozen,
    /// The value's memory.
    pub bytes: usize,
}

/// Receives captured entries. Called under the shard lock, mostly by commands, so it must not block.
pub trait CaptureSink: Debug + Send {
    /// Receives each entry exactly once, uncompressed and in no particular order.
    fn keep(&mut self, captured: Captured<&Entry>);

    /// As `keep`, for an entry of at least `LARGE_BYTES`.
    fn keep_large(&mut self, entry: LargeEntry);

    /// Called after the last entry.
    fn finish(self: Box<Self>);

    /// Called for an entry whose compressed value is damaged. The sink is then dropped without `finish`.
    fn damaged(&mut self) {}

    /// Called when the shard, which holds this many bytes, leaves its store. From then on only the capture needs them.
    fn flushed(&mut self, _bytes: usize) {}

    /// Whether the capture has been cancelled.
    fn is_over(&self) -> bool;
}

/// A capture in progress.
#[derive(Debug)]
pub(super) struct Capture {
    pub(super) id: u64,
    pub(super) sink: Box<dyn CaptureSink>,
    /// All entries below this table rank have been captured. `None` when the walk is complete.
    pub(super) reached: Option<u64>,
    /// The hashes and headers of the large entries that the current step has found.
    pub(super) large: Vec<(u64, Captured<Entry>)>,
    /// Hashes ahead of the walk that it must skip: already captured, or created after the start.
    pub(super) settled: HashSet<u64>,
    /// The original lifetimes of sessions that have ended or changed their TTL since the start.
    pub(super) lifetimes: HashMap<u64, Lifetime>,
    /// A value is damaged.
    pub(super) is_incomplete: bool,
}

#[cfg(test)]
mod tests;
