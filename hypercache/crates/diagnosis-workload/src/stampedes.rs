//! Detects many clients missing the same key just after it has expired or was removed.
//!
//! Each miss of an expired key updates one word of a small table without a lock. Races and collisions can only lose
//! misses. A key that enough clients have missed becomes a suspect, and a stampede once it is written again: clients
//! that poll a key which stays absent are not recomputing it.
//!
//! Clients also miss deleted and evicted keys when they poll a lock or a flag, or one after another when a value is
//! invalidated often. Such a key is a stampede only if many clients then write it, with no miss in between.

use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::time::Duration;

use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::value::split_mix;
use parking_lot::Mutex;

const SLOTS: usize = 256;
/// A slot's time counts in these units, and a burst lasts this many of them.
const TICK_MS: u64 = 250;
const BURST_TICKS: u16 = 8;
/// How long after its first miss the writes of a removed key count.
const REFILL_TICKS: u16 = 40;
/// The bits, of 32, that about eight clients set.
const CLIENTS_MIN: u32 = 7;
const SUSPECTS_MAX: usize = 8;
const KEY_BYTES_MAX: usize = 1024;
/// A stampede is reported for this long after its last miss.
const RETAINED_MS: u64 = 60_000;

/// A key that many clients have missed at the same time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stampede {
    pub key: Box<[u8]>,
    /// How often that has happened.
    pub bursts: u64,
    /// A lower bound of the misses in those bursts.
    pub misses: u64,
    /// A lower bound of the clients in the largest burst.
    pub clients: u32,
    /// The time of the last miss.
    pub last: UnixMillis,
    /// Whether it was deleted or evicted, rather than expired.
    pub was_removed: bool,
    is_rewritten: bool,
}

/// The misses of one key, which fit in one word.
#[derive(Clone, Copy)]
struct Burst {
    /// A part of the key's hash.
    tag: u16,
    /// The tick of its first miss.
    began: u16,
    /// A bit for each client.
    clients: u32,
}

impl Burst {
    fn new(key: HashedKey<'_>, now: UnixMillis) -> Self {
        Self { tag: (key.hash >> 8) as u16, began: (now / TICK_MS) as u16, clients: 0 }
    }

    fn load(slot: &AtomicU64) -> Self {
        let word = slot.load(Relaxed);
        Self { tag: (word >> 48) as u16, began: (word >> 32) as u16, clients: word as u32 }
    }

    /// Stores it with one more client, and returns the number of client bits.
    fn store_with(self, client: u64, slot: &AtomicU64) -> u32 {
        let clients = self.clients | bit_of(client);
        slot.store(u64::from(self.tag) << 48 | u64::from(self.began) << 32 | u64::from(clients), Relaxed);
        clients.count_ones()
    }

    fn includes(self, new: Self) -> bool {
        self.tag == new.tag && new.began.wrapping_sub(self.began) < BURST_TICKS
    }

    fn awaits_refills(self, new: Self) -> bool {
        self.clients.count_ones() >= CLIENTS_MIN && new.began.wrapping_sub(self.began) < REFILL_TICKS
    }
}

fn bit_of(mut client: u64) -> u32 {
    1 << (split_mix::next(&mut client) % 32)
}

/// The detector of one store.
#[derive(Debug, Default)]
pub struct Stampedes {
    /// The bursts of expired keys.
    slots: OnceLock<Box<[AtomicU64]>>,
    /// The bursts of removed keys, each with a bit for the clients that have written the key since.
    removed: OnceLock<Box<[(AtomicU64, AtomicU32)]>>,
    /// No burst awaits refills after this time.
    refills_until: AtomicU64,
    suspects: Mutex<Vec<Stampede>>,
}

impl Stampedes {
    /// Notes that a client has missed an expired key. `is_first` means that this read removed the key, so any earlier
    /// misses were of a previous value.
    pub fn missed(&self, key: HashedKey<'_>, client: u64, is_first: bool, now: UnixMillis) {
        let slots = self.slots.get_or_init(|| (0..SLOTS).map(|_| AtomicU64::new(0)).collect());
        let slot = &slots[key.hash as usize % SLOTS];
        let (known, new) = (Burst::load(slot), Burst::new(key, now));
        let burst = if !is_first && known.includes(new) { known } else { new };
        let clients = burst.store_with(client, slot);
        if clients >= CLIENTS_MIN {
            self.suspect((key.bytes, false), clients, burst.clients.count_ones() < CLIENTS_MIN, now);
        }
    }

    /// Notes that a client has missed the value of a deleted or evicted key.
    pub fn missed_removed(&self, key: HashedKey<'_>, client: u64, now: UnixMillis) {
        let (slot, writers) = self.removed_slot(key);
        let (known, new) = (Burst::load(slot), Burst::new(key, now));
        let is_refilled = writers.load(Relaxed) != 0;
        let burst = if known.includes(new) && !is_refilled {
            known
        } else if known.awaits_refills(new) && !(is_refilled && known.tag == new.tag) {
            return;
        } else {
            writers.store(0, Relaxed);
            new
        };
        if burst.store_with(client, slot) >= CLIENTS_MIN && burst.clients.count_ones() < CLIENTS_MIN {
            self.refills_until.store(now + u64::from(REFILL_TICKS) * TICK_MS, Relaxed);
        }
    }

    /// Whether writes must be passed to `refilled`.
    #[inline]
    pub fn awaits_refills(&self, now: UnixMillis) -> bool {
        now < self.refills_until.load(Relaxed)
    }

    /// Notes that a client has stored a value.
    pub fn refilled(&self, key: HashedKey<'_>, client: u64, now: UnixMillis) {
        let (slot, writers) = self.removed_slot(key);
        let (known, new) = (Burst::load(slot), Burst::new(key, now));
        if known.tag == new.tag
            && (writers.fetch_or(bit_of(client), Relaxed) | bit_of(client)).count_ones() >= CLIENTS_MIN
        {
            slot.store(0, Relaxed);
            if known.awaits_refills(new) {
                self.suspect((key.bytes, true), known.clients.count_ones(), true, now);
            }
        }
    }

    fn removed_slot(&self, key: HashedKey<'_>) -> &(AtomicU64, AtomicU32) {
        let empty = |_| (AtomicU64::new(0), AtomicU32::new(0));
        &self.removed.get_or_init(|| (0..SLOTS).map(empty).collect())[key.hash as usize % SLOTS]
    }

    #[cold]
    fn suspect(&self, (key, was_removed): (&[u8], bool), clients: u32, is_new_burst: bool, now: UnixMillis) {
        if key.len() > KEY_BYTES_MAX {
            return;
        }
        let mut suspects = self.suspects.lock();
        let at = suspects.iter().position(|suspect| *suspect.key == *key).unwrap_or_else(|| {
            suspects
                .sort_unstable_by_key(|suspect| std::cmp::Reverse((suspect.is_rewritten, suspect.misses)));
            suspects.truncate(SUSPECTS_MAX - 1);
            suspects.push(Stampede { key: key.into(), ..Stampede::default() });
            suspects.len() - 1
        });
        let suspect = &mut suspects[at];
        suspect.was_removed = was_removed;
        suspect.is_rewritten |= was_removed;
        let is_new_burst = is_new_burst || suspect.bursts == 0;
        suspect.bursts += u64::from(is_new_burst);
        suspect.misses += if is_new_burst { clients.into() } else { 1 };
        (suspect.clients, suspect.last) = (suspect.clients.max(clients), now);
    }

    /// Checks which suspects exist again, and forgets the old ones. Call it once per second, without a shard lock.
    pub fn tick(&self, keyspace: &Keyspace, now: UnixMillis) {
        let mut suspects = self.suspects.lock();
        suspects.retain(|suspect| now.abs_diff(suspect.last) < RETAINED_MS);
        let open: Vec<_> = suspects.iter().filter(|it| !it.is_rewritten).map(|it| it.key.clone()).collect();
        drop(suspects);
        for key in open {
            let hashed = keyspace.hashed(&key);
            let shard = keyspace.try_lock_for(keyspace.shard_of(hashed.hash), Duration::from_millis(50));
            if shard.is_some_and(|shard| shard.see(hashed).is_some_and(|entry| !entry.expired(now))) {
                self.suspects
                    .lock()
                    .iter_mut()
                    .filter(|it| it.key == key)
                    .for_each(|it| it.is_rewritten = true);
            }
        }
    }

    /// The stampedes of the last minute.
    pub fn recent(&self) -> Vec<Stampede> {
        self.suspects.lock().iter().filter(|suspect| suspect.is_rewritten).cloned().collect()
    }

    pub fn clear(&self) {
        self.suspects.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use hypercache_data::keyspace::key::HashSeed;
    use hypercache_data::keyspace::setup::Setup;
    use hypercache_data::value::string::Str;

    use super::*;

    #[test]
    fn a_stampede_needs_many_clients_at_the_same_time_and_a_new_value() {
        let (keyspace, stampedes) = (Keyspace::new(1, Setup::plain(HashSeed(1))), Stampedes::default());
        let [herd, polled, lone, slow, brief] =
            ["herd", "polled", "lone", "slow", "brief"].map(|key| keyspace.hashed(key.as_bytes()));
        for client in 0..20 {
            stampedes.missed(herd, client, client == 0, 50_000);
            stampedes.missed(polled, client, client == 0, 50_000);
            stampedes.missed(lone, 1, client == 0, 50_000);
            stampedes.missed(slow, client, client == 0, 30_000 + client * 1000);
            stampedes.missed(brief, client, client % 2 == 0, 49_000 + client * 50);
        }
        for key in [herd, lone, slow, brief] {
            keyspace.lock(0).set(key, Str::new(b"new").into(), None, 50_000);
        }
        stampedes.tick(&keyspace, 51_000);
        let [found] = &stampedes.recent()[..] else { panic!("{:?}", stampedes.recent()) };
        assert_eq!((&*found.key, found.bursts), (&b"herd"[..], 1));
        assert!((14..=20).contains(&found.misses) && (7..=20).contains(&found.clients), "{found:?}");
        stampedes.tick(&keyspace, 111_000);
        assert_eq!(stampedes.recent(), []);
    }

    #[test]
    fn a_removed_key_is_a_stampede_only_if_many_clients_miss_and_refill_it() {
        let key = HashedKey { bytes: b"page", hash: 0x1234 };
        for (readers, writers, bursts) in [(30, 30, Some(20)), (30, 1, None), (2, 2, None), (30, 0, None)] {
            let stampedes = Stampedes::default();
            for round in 0..20_u64 {
                let (clients, now) = (|count| (round * 30..).take(count), 50_000 + round * 50);
                clients(readers).for_each(|client| stampedes.missed_removed(key, client, now));
                if stampedes.awaits_refills(now) {
                    clients(writers).for_each(|client| stampedes.refilled(key, client, now));
                }
            }
            assert_eq!(stampedes.recent().first().map(|it| it.bursts), bursts, "{readers} {writers}");
        }
    }
}
