//! Tracks which keys of a shard change while it is copied to another store.
//!
//! The tracker stays with the keys: a swap moves it, and a flush ends it.

use std::collections::BTreeMap;

use crate::keyspace::shard::Shard;
use crate::keyspace::table::Table;

/// The keys that share a hash.
type Keys = Vec<Box<[u8]>>;

/// The changes that have not been taken yet.
#[derive(Debug)]
pub(super) struct Changes {
    id: u64,
    /// Each changed hash, with the keys that had it before a change. A removed key is known only from here.
    pending: BTreeMap<u64, Keys>,
}

impl Shard {
    /// Starts tracking under this id, in place of any earlier tracker.
    pub fn track_changes(&mut self, id: u64) {
        self.changes = Some(Box::new(Changes { id, pending: BTreeMap::new() }));
    }

    /// Whether the tracker with this id has seen every change since it started.
    pub fn is_tracked_by(&self, id: u64) -> bool {
        self.changes.as_ref().is_some_and(|changes| changes.id == id)
    }

    /// Ends the tracker with this id, if the shard has it.
    pub fn stop_tracking(&mut self, id: u64) {
        self.changes.take_if(|changes| changes.id == id);
    }

    /// The number of changes that `take_change` has left.
    pub fn pending_changes(&self) -> usize {
        self.changes.as_ref().map_or(0, |changes| changes.pending.len())
    }

    /// Takes the next keys that were written or removed. Returns none if no change is pending.
    pub fn take_change(&mut self) -> Option<Keys> {
        let (hash, mut keys) = self.changes.as_mut()?.pending.pop_first()?;
        add_keys(&self.table, hash, &mut keys);
        Some(keys)
    }

    /// Notes that an entry with this hash is about to change.
    #[cold]
    pub(super) fn track(&mut self, hash: u64) {
        if let Some(changes) = &mut self.changes {
            add_keys(&self.table, hash, changes.pending.entry(hash).or_default());
        }
    }

    /// Notes a change to all keys of a session, which share its TTL.
    #[cold]
    pub(super) fn track_session(&mut self, session: u64) {
        let hashes = self.sessions.as_ref().map(|sessions| sessions.keys(session));
        hashes.into_iter().flatten().for_each(|hash| self.track(hash));
    }
}

fn add_keys(table: &Table, hash: u64, keys: &mut Keys) {
    table.visit_hash(hash, |entry| {
        if !keys.iter().any(|key| **key == *entry.key()) {
            keys.push(entry.key().into());
        }
    });
}
