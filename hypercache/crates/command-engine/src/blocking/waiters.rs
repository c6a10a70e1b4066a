//! The node's index of blocked commands. Each shard has the queues of its own keys.

use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use hashbrown::HashMap;
use hypercache_command::ReplyError;
use hypercache_command::context::Place;
use hypercache_command::context::wait::Awaited;
use hypercache_command::error::NO_LONGER_LED;
use hypercache_command::spec::Flags;
use hypercache_store::Registry;
use parking_lot::Mutex;

use crate::blocking::Waiter;

/// The commands that are blocked on keys.
#[derive(Debug, Default)]
pub struct Waiters {
    last_id: AtomicU64,
    count: AtomicUsize,
    index: Mutex<Index>,
}

#[derive(Debug, Default)]
struct Index {
    by_id: HashMap<u64, Arc<Waiter>>,
    /// The number of waiters of each key.
    keys: BTreeMap<Place, usize>,
    /// The same for consumer group reads, which also wake when their key is deleted.
    group_keys: BTreeMap<Place, usize>,
    /// The earliest `Awaited::retry_at` for each of the `group_keys` that has one.
    retries: BTreeMap<Place, u64>,
}

/// Counts one waiter less. Returns whether it was the key's last.
fn count_down(counts: &mut BTreeMap<Place, usize>, place: Place) -> bool {
    let Entry::Occupied(mut count) = counts.entry(place) else { return false };
    *count.get_mut() -= 1;
    *count.get() == 0 && count.remove() == 0
}

impl Waiters {
    pub fn len(&self) -> usize {
        self.count.load(Relaxed)
    }

    /// A thread that holds a shard's lock sees every waiter for that shard's keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of awaited keys.
    pub fn keys(&self) -> usize {
        self.index.lock().keys.len()
    }

    /// The number of keys whose deletion would unblock a client.
    pub fn keys_awaiting_deletion(&self) -> usize {
        self.index.lock().group_keys.len()
    }

    /// Fails the commands that are blocked on a dropped store. Its shards must be locked.
    pub fn refuse_all_of(&self, store: usize, error: &ReplyError) {
        self.refuse(error, |waiter| waiter.store.index == store);
    }

    /// Fails the commands that are blocked on shards that this node no longer leads. `holds` selects those shards by
    /// store index and shard index.
    pub fn refuse_where(&self, holds: impl Fn((usize, usize)) -> bool) {
        if self.is_empty() {
            return;
        }
        self.refuse(&NO_LONGER_LED, |waiter| {
            waiter.keys.iter().any(|(place, _)| holds((place.store, place.shard)))
        });
    }

    /// Ends the wait of every command that would change a store that follows a Redis primary.
    pub fn refuse_writers(&self, registry: &Registry) {
        self.refuse(&NO_LONGER_LED, |waiter| {
            waiter.parked.command.spec.flags.has(Flags::WRITE)
                && registry.following.covers(waiter.store.index)
        });
    }

    fn refuse(&self, error: &ReplyError, concerns: impl Fn(&Waiter) -> bool) {
        let waiters: Vec<_> =
            self.index.lock().by_id.values().filter(|waiter| concerns(waiter)).cloned().collect();
        for waiter in waiters {
            waiter.parked.refuse(error);
        }
    }

    pub(super) fn new_id(&self) -> u64 {
        self.last_id.fetch_add(1, Relaxed) + 1
    }

    pub(super) fn get(&self, id: u64) -> Option<Arc<Waiter>> {
        self.index.lock().by_id.get(&id).cloned()
    }

    pub(super) fn insert(&self, waiter: Waiter) {
        let (waiter, mut index) = (Arc::new(waiter), self.index.lock());
        for (place, _) in &waiter.keys {
            *index.keys.entry(*place).or_default() += 1;
            if waiter.awaited.is_group() {
                *index.group_keys.entry(*place).or_default() += 1;
            }
        }
        index.note_retry(&waiter, waiter.awaited);
        index.by_id.insert(waiter.ticket.id, waiter);
        self.count.store(index.by_id.len(), Relaxed);
    }

    pub(super) fn remove(&self, id: u64) -> Option<Arc<Waiter>> {
        let mut index = self.index.lock();
        let waiter = index.by_id.remove(&id)?;
        for (place, _) in &waiter.keys {
            count_down(&mut index.keys, *place);
            if waiter.awaited.is_group() && count_down(&mut index.group_keys, *place) {
                index.retries.remove(place);
            }
        }
        self.count.store(index.by_id.len(), Relaxed);
        Some(waiter)
    }

    /// Records when a waiter that has stayed blocked runs again.
    pub(super) fn note_retry(&self, waiter: &Waiter, awaited: Awaited) {
        self.index.lock().note_retry(waiter, awaited);
    }

    /// The keys whose waiters must be retried at `now`.
    pub(super) fn due(&self, now: u64) -> Vec<Place> {
        self.index.lock().retries.iter().filter(|(_, at)| **at <= now).map(|(place, _)| *place).collect()
    }

    /// Call it before retrying the key's waiters, which then record their next time.
    pub(super) fn forget_retry(&self, place: Place) {
        self.index.lock().retries.remove(&place);
    }
}

impl Index {
    /// The time belongs to the keys, because the waiters behind this one rely on it, even after this one has left.
    fn note_retry(&mut self, waiter: &Waiter, awaited: Awaited) {
        let Some(at) = awaited.retry_at() else { return };
        for (place, _) in waiter.keys.iter().filter(|(place, _)| self.group_keys.contains_key(place)) {
            let earliest = self.retries.entry(*place).or_insert(at);
            *earliest = at.min(*earliest);
        }
    }
}
