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
    /// When it expires; none: never.
    pub fn deadline(&self) -> Option<UnixMillis> {
        match self.lifetime {
            Some(lifetime) => Some(lifetime.deadline).filter(|deadline| *deadline != 0),
            None => self.entry.borrow().deadline(),
        }
    }
}

/// Takes over what a shard held. Called under the shard's lock, mostly by commands: it must not wait.
pub trait Keeper: Debug + Send {
    /// Takes over an entry: each that was there once, in no order.
    fn keep(&mut self, captured: Captured<&Entry>);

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
    /// The rank in the table before which all is handed over.
    pub(super) reached: u64,
    /// Hashes beyond it with which the walker has nothing to do any more: handed over, or not there at the beginning.
    pub(super) settled: HashSet<u64>,
    /// How long sessions lived that were given another time since, or have ended.
    pub(super) lifetimes: HashMap<u64, Lifetime>,
}

impl Capture {
    pub(super) fn new(id: u64, keeper: Box<dyn Keeper>) -> Self {
        Self { id, keeper, reached: 0, settled: HashSet::new(), lifetimes: HashMap::new() }
    }
}

#[cfg(test)]
mod tests;
