//! The walk through the shards of a store, wherever their keys are by now.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;
use std::time::Instant;

use hypercache_data::keyspace::Keyspace;

/// Shards that are gone through in turns: whoever waits for the lock of one has it long before the next turn.
const IN_TURNS: usize = 8;

/// How long to wait for a lock before another shard is tried.
const PATIENCE: Duration = Duration::from_millis(10);

/// See the module.
pub(super) struct Walk<'w, 'k> {
    id: u64,
    keyspaces: &'w dyn Fn() -> Vec<&'k Keyspace>,
    /// Where the last keys were: mostly where the next are.
    home: Option<&'k Keyspace>,
    turns: VecDeque<usize>,
    rest: Range<usize>,
    /// Shards that have not handed over all.
    open: Vec<bool>,
    longest_hold: Duration,
}

impl<'w, 'k> Walk<'w, 'k> {
    pub(super) fn new(id: u64, shards: usize, keyspaces: &'w dyn Fn() -> Vec<&'k Keyspace>) -> Self {
        Self {
            id,
            keyspaces,
            home: None,
            turns: VecDeque::new(),
            rest: 0..shards,
            open: vec![true; shards],
            longest_hold: Duration::ZERO,
        }
    }

    /// Whether all shards have handed over what they had.
    pub(super) fn is_done(&self) -> bool {
        self.rest.is_empty() && self.turns.is_empty()
    }

    /// A shard has handed over all that it had.
    pub(super) fn finished(&mut self, shard: usize) {
        if let Some(open) = self.open.get_mut(shard) {
            *open = false;
        }
        self.turns.retain(|other| *other != shard);
    }

    pub(super) fn longest_hold(&self) -> Duration {
        self.longest_hold
    }

    /// Has one shard hand over some more entries. False where none of those whose turn it is can be found.
    pub(super) fn step(&mut self, entries: usize) -> bool {
        while self.turns.len() < IN_TURNS
            && let Some(shard) = self.rest.next()
        {
            if self.open[shard] {
                self.turns.push_back(shard);
            }
        }
        for _ in 0..self.turns.len() {
            let Some(shard) = self.turns.pop_front() else { break };
            self.turns.push_back(shard);
            if self.step_in(shard, entries) {
                return true;
            }
        }
        // The last shards may have been skipped just now.
        self.is_done()
    }

    fn step_in(&mut self, shard: usize, entries: usize) -> bool {
        if let Some(home) = self.home
            && self.capture(home, shard, entries)
        {
            return true;
        }
        let found = (self.keyspaces)().into_iter().find(|keyspace| self.capture(keyspace, shard, entries));
        self.home = found.or(self.home);
        found.is_some()
    }

    fn capture(&mut self, keyspace: &Keyspace, shard: usize, entries: usize) -> bool {
        if shard >= keyspace.shards() {
            return false;
        }
        let Some(mut locked) = keyspace.try_lock_for(shard, PATIENCE) else { return false };
        let began = Instant::now();
        let found = locked.capture_on(self.id, entries).is_some();
        drop(locked);
        self.longest_hold = self.longest_hold.max(began.elapsed());
        found
    }
}

/// Gives up the captures of this snapshot.
pub(super) fn abandon(keyspaces: &[&Keyspace], id: u64) {
    for keyspace in keyspaces {
        for shard in 0..keyspace.shards() {
            // Where somebody holds the lock for long, the next write there will do it.
            if let Some(mut locked) = keyspace.try_lock_for(shard, PATIENCE) {
                locked.end_capture(id);
            }
        }
    }
}
