//! What a shard held at one moment, handed over piece by piece while it goes on changing.
//!
//! Copy-on-write by entry: a walker goes through the table in the order of hashes, and whoever is about to change what lies
//! ahead of it hands that over first. Entries that share a hash are handed over together, so nobody has to know which of
//! them were there at the beginning. Reads are no changes: access data are as they are when an entry is handed over.

use std::borrow::Borrow;
use std::fmt::Debug;

use hashbrown::HashMap;
use hashbrown::HashSet;

use crate::keyspace::entry::Entry;
use crate::keyspace::entry::UnixMillis;
use crate::keyspace::sessions::Lifetime;
use crate::value::frozen::Frozen;
use crate::value::string::StrRef;

/// An entry of this size is frozen instead of being encoded under the lock.
pub const LARGE_BYTES: usize = 512 << 10;

/// An entry with what its shard knows of it.
#[derive(Debug, Clone, Copy)]
pub struct Captured<E> {
    /// The entry.
    pub entry: E,
    /// How long its session lives, where keys live and go by session.
    pub lifetime: Option<Lifetime>,
    /// How often its key was asked for lately, from 0 to 15, where that is counted.
    pub frequency: Option<u8>,
}

impl<E: Borrow<Entry>> Captured<E> {
    /// A copy with a placeholder for the value.
    pub fn header(&self) -> Captured<Entry> {
        let entry = self.entry.borrow();
        let entry = Entry::again(entry.key(), StrRef::Int(0).into(), entry.deadline(), entry.access());
        Captured { entry, lifetime: self.lifetime, frequency: self.frequency }
    }

    /// When it expires; none: never.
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
    /// The value.
    pub value: Frozen,
    /// The value's memory.
    pub bytes: usize,
}

/// Takes over what a shard held. Called under the shard's lock, mostly by commands: it must not wait.
pub trait Keeper: Debug + Send {
    /// Takes over an entry: each that was there once, in no order.
    fn keep(&mut self, captured: Captured<&Entry>);

    /// As `keep`, for an entry of at least `LARGE_BYTES`.
    fn keep_large(&mut self, entry: LargeEntry);

    /// All is handed over.
    fn finish(self: Box<Self>);

    /// Whether nobody wants the rest any more.
    fn is_over(&self) -> bool;
}

/// A capture that is under way.
#[derive(Debug)]
pub(super) struct Capture {
    pub(super) id: u64,
    pub(super) keeper: Box<dyn Keeper>,
    /// The rank in the table before which all is handed over. None when the walk is complete.
    pub(super) reached: Option<u64>,
    /// The hashes and headers of the large entries that the current step has found.
    pub(super) large: Vec<(u64, Captured<Entry>)>,
    /// Hashes beyond it with which the walker has nothing to do any more: handed over, or not there at the beginning.
    pub(super) settled: HashSet<u64>,
    /// How long sessions lived that were given another time since, or have ended.
    pub(super) lifetimes: HashMap<u64, Lifetime>,
}

impl Capture {
    pub(super) fn new(id: u64, keeper: Box<dyn Keeper>) -> Self {
        Self {
            id,
            keeper,
            reached: Some(0),
            large: Vec::new(),
            settled: HashSet::new(),
            lifetimes: HashMap::new(),
        }
    }
}

#[cfg(test)]
mod tests;
