//! Counts what clients do with keys that may be queues or locks. `diagnosis::queues` decides which of them are.
//!
//! The table is set-associative: a key's hash selects one of 64 stripes, each with its own mutex and up to 16 records.
//! Commands lock a stripe while they hold shard locks, so the reverse order is not allowed.
//!
//! A key gets a free record immediately. In a full stripe it must come back first, and then replaces a record of lower
//! rank. One-shot keys and ordinary lists therefore never displace a queue that is in use.

mod activity;
mod names;
#[cfg(test)]
mod tests;

use std::sync::OnceLock;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

pub use activity::{Activity, Event, GROUPS_MAX, GroupActivity};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::journal::Author;
use hypercache_data::keyspace::key::HashedKey;
pub use names::{Hint, Name};
use parking_lot::Mutex;

const STRIPES: usize = 64;
const RECORDS: usize = 16;
/// The records of a stripe in a store with a small share of the memory for diagnostics.
const RECORDS_MIN: usize = 4;
const SIGHTINGS: usize = 64;
/// A sighting is protected from other keys for this long.
const SIGHTING_SECONDS: u8 = 2;
/// A key comes back if it is seen in another second, or this often in the same one.
const BURST: u8 = 8;
/// Longer keys are not tracked.
const KEY_BYTES_MAX: usize = 512;
/// Any key can replace a record that has been idle for this long, unless that is pinned.
const IDLE_MS: u64 = 5_000;

/// A bounded table of the keys of one store.
#[derive(Debug, Default)]
pub struct Tracker {
    stripes: OnceLock<Box<[Mutex<Stripe>]>>,
    /// How often `RECORDS` is halved.
    halvings: AtomicU32,
}

#[derive(Debug, Default)]
#[repr(align(64))]
struct Stripe {
    /// A part of each record's hash. Most keys have no record, which a few vector instructions then show.
    tags: [u16; RECORDS],
    /// The hash of each record.
    hashes: Vec<u64>,
    records: Vec<Activity>,
    /// Keys without a record, by hash. Empty until the stripe is full.
    sightings: Vec<Sighting>,
}

#[derive(Debug, Default, Clone, Copy)]
struct Sighting {
    tag: u16,
    second: u8,
    count: u8,
}

impl Tracker {
    /// Counts an event for a key of the type `kind`, and starts to track its key if there is room.
    pub fn note(
        &self,
        key: HashedKey<'_>,
        (kind, event): (&'static str, Event<'_>),
        client: Option<&Author>,
        now: UnixMillis,
    ) {
        if !event.discovers() {
            return self.update(key.hash, |activity| activity.note(event, client, now));
        }
        let stripes = self.stripes.get_or_init(|| (0..STRIPES).map(|_| Mutex::default()).collect());
        let mut stripe = stripes[key.hash as usize % STRIPES].lock();
        if let Some(at) = stripe.find(key.hash).or_else(|| stripe.admit(key, event, self.records_max(), now))
        {
            stripe.records[at].kind = kind;
            stripe.records[at].note(event, client, now);
        }
    }

    /// Changes the record of a key, if it has one.
    pub fn update(&self, hash: u64, change: impl FnOnce(&mut Activity)) {
        let Some(stripes) = self.stripes.get() else { return };
        let mut stripe = stripes[hash as usize % STRIPES].lock();
        if let Some(at) = stripe.find(hash) {
            change(&mut stripe.records[at]);
        }
    }

    /// Drops the records that `keep` rejects. It gets each key's hash, and must not lock a shard.
    pub fn retain(&self, mut keep: impl FnMut(u64, &Activity) -> bool) {
        let records_max = self.records_max();
        for stripe in self.stripes.get().into_iter().flatten() {
            let stripe = &mut *stripe.lock();
            for at in (0..stripe.records.len()).rev() {
                let is_surplus = stripe.records.len() > records_max && !stripe.records[at].is_pinned;
                if is_surplus || !keep(stripe.hashes[at], &stripe.records[at]) {
                    stripe.tags[at] = stripe.tags[stripe.hashes.len() - 1];
                    stripe.hashes.swap_remove(at);
                    stripe.records.swap_remove(at);
                }
            }
            stripe.records.shrink_to(records_max);
            if stripe.records.is_empty() {
                *stripe = Stripe::default();
            }
        }
    }

    /// Halves the default number of records this often. The next `retain` drops the surplus.
    pub fn limit(&self, halvings: u32) {
        self.halvings.store(halvings, Relaxed);
    }

    fn records_max(&self) -> usize {
        (RECORDS >> self.halvings.load(Relaxed)).max(RECORDS_MIN)
    }

    pub fn clear(&self) {
        self.retain(|_, _| false);
    }
}

fn tag_of(hash: u64) -> u16 {
    (hash >> 16) as u16
}

impl Stripe {
    fn find(&self, hash: u64) -> Option<usize> {
        let is_possible = self.tags.iter().fold(false, |found, tag| found | (*tag == tag_of(hash)));
        is_possible.then(|| self.hashes.iter().position(|known| *known == hash))?
    }

    /// Creates a record and returns its index.
    fn admit(
        &mut self,
        key: HashedKey<'_>,
        event: Event<'_>,
        records_max: usize,
        now: UnixMillis,
    ) -> Option<usize> {
        let has_room = self.records.len() < records_max;
        let is_candidate =
            key.bytes.len() <= KEY_BYTES_MAX && (has_room || self.has_come_back(key.hash, now));
        is_candidate.then(|| self.insert(key, event, has_room, now))?
    }

    /// Uses a free record, or replaces one of lower rank.
    #[cold]
    fn insert(
        &mut self,
        key: HashedKey<'_>,
        event: Event<'_>,
        has_room: bool,
        now: UnixMillis,
    ) -> Option<usize> {
        if has_room {
            self.tags[self.hashes.len()] = tag_of(key.hash);
            self.hashes.push(key.hash);
            self.records.push(Activity::new(key.bytes, event.name_of(key.bytes), now));
            return Some(self.records.len() - 1);
        }
        let name = event.name_of(key.bytes);
        let interest = name.interest(event.consumes());
        if interest == 0 {
            return None;
        }
        let ranks = self.records.iter().enumerate().filter(|(_, record)| !record.is_pinned);
        let ranks =
            ranks.map(|(at, it)| (if now.abs_diff(it.last_event) < IDLE_MS { it.rank() } else { 0 }, at));
        // The new key has been active twice.
        let (_, at) = ranks.min().filter(|(rank, _)| *rank < interest + 2)?;
        (self.hashes[at], self.records[at]) = (key.hash, Activity::new(key.bytes, name, now));
        self.tags[at] = tag_of(key.hash);
        self.records[at].active_seconds = 1;
        Some(at)
    }

    fn has_come_back(&mut self, hash: u64, now: UnixMillis) -> bool {
        if self.sightings.is_empty() {
            self.sightings = vec![Sighting::default(); SIGHTINGS];
        }
        let (tag, second) = (tag_of(hash), (now / 1000) as u8);
        let seen = &mut self.sightings[hash as usize / STRIPES % SIGHTINGS];
        let age = second.wrapping_sub(seen.second);
        if seen.count == 0 || seen.tag != tag {
            // If the latest key always won, two keys that alternate would both stay out.
            if seen.count == 0 || age > SIGHTING_SECONDS {
                *seen = Sighting { tag, second, count: 1 };
            }
            return false;
        }
        let is_back = age > 0 || seen.count + 1 >= BURST;
        seen.count = if is_back { 0 } else { seen.count + 1 };
        is_back
    }
}
