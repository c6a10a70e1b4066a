//! Drives the capture of a store's shards, even if they move to another store.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use hypercache_data::keyspace::Keyspace;

/// This many shards are visited round-robin, so that a thread waiting for one gets its lock before the next visit.
const ACTIVE_SHARDS: usize = 8;

/// How long to wait for a lock before trying another shard.
const LOCK_TIMEOUT: Duration = Duration::from_millis(10);

pub(super) struct Walk<'w, 'k> {
    id: u64,
    keyspaces: &'w dyn Fn() -> Vec<&'k Keyspace>,
    /// The keyspace that had the last shard, and probably has the next.
    last_keyspace: Option<&'k Keyspace>,
    active: VecDeque<usize>,
    rest: Range<usize>,
    /// Whether each shard is still incomplete.
    open: Vec<bool>,
}

impl<'w, 'k> Walk<'w, 'k> {
    pub(super) fn new(id: u64, shards: usize, keyspaces: &'w dyn Fn() -> Vec<&'k Keyspace>) -> Self {
        Self {
            id,
            keyspaces,
            last_keyspace: None,
            active: VecDeque::new(),
            rest: 0..shards,
            open: vec![true; shards],
        }
    }

    /// Whether all shards are complete.
    pub(super) fn is_done(&self) -> bool {
        self.rest.is_empty() && self.active.is_empty()
    }

    /// Marks a shard as complete.
    pub(super) fn finished(&mut self, shard: usize) {
        if let Some(open) = self.open.get_mut(shard) {
            *open = false;
        }
        self.active.retain(|other| *other != shard);
    }

    /// Captures more entries from one shard. Returns false if none of the current shards can be found and locked.
    pub(super) fn step(&mut self, entries: usize) -> bool {
        while self.active.len() < ACTIVE_SHARDS
            && let Some(shard) = self.rest.next()
        {
            if self.open[shard] {
                self.active.push_back(shard);
            }
        }
        for _ in 0..self.active.len() {
            let Some(shard) = self.active.pop_front() else { break };
            self.active.push_back(shard);
            if self.step_in(shard, entries) {
                return true;
            }
        }
        // The last shards may have been skipped just now.
        self.is_done()
    }

    fn step_in(&mut self, shard: usize, entries: usize) -> bool {
        if let Some(last_keyspace) = self.last_keyspace
            && self.capture(last_keyspace, shard, entries)
        {
            return true;
        }
        let found = (self.keyspaces)().into_iter().find(|keyspace| self.capture(keyspace, shard, entries));
        self.last_keyspace = found.or(self.last_keyspace);
        found.is_some()
    }

    fn capture(&self, keyspace: &Keyspace, shard: usize, entries: usize) -> bool {
        if shard >= keyspace.shards() {
            return false;
        }
        let Some(mut locked) = keyspace.try_lock_for(shard, LOCK_TIMEOUT) else { return false };
        locked.capture_on(self.id, entries).is_some()
    }
}

/// Ends this snapshot's capture in all shards.
pub(super) fn abandon(keyspaces: &[&Keyspace], id: u64) {
    for keyspace in keyspaces {
        for shard in 0..keyspace.shards() {
            // If the lock stays busy, the shard's next write ends the capture.
            if let Some(mut locked) = keyspace.try_lock_for(shard, LOCK_TIMEOUT) {
                locked.end_capture(id);
            }
        }
    }
}
