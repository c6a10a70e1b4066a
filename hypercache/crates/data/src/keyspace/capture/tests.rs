use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
use proptest::prelude::*;

use super::*;
use crate::keyspace::departure::Departure;
use crate::keyspace::entry::NewValue;
use crate::keyspace::eviction::{Order, Policy};
use crate::keyspace::key::{HashSeed, HashedKey};
use crate::keyspace::setup::Setup;
use crate::keyspace::shard::Shard;
use crate::value::Value;
use crate::value::hash::{Hash, Pair};
use crate::value::limits::Limits;
use crate::value::string::Str;

const SEED: HashSeed = HashSeed(7);
const ID: u64 = 99;

/// A value, and its deadline or its session's TTL.
type Held = (Value, Option<u64>);

#[derive(Debug, Default)]
struct Kept {
    entries: Mutex<Vec<(Vec<u8>, Held)>>,
    finished: AtomicBool,
    over: AtomicBool,
}

#[derive(Debug)]
struct Collector(Arc<Kept>);

impl CaptureSink for Collector {
    fn keep_large(&mut self, _: super::LargeEntry) {
        unreachable!("these tests have only small values");
    }

    fn keep(&mut self, captured: Captured<&Entry>) {
        let Captured { entry, lifetime, .. } = captured;
        let until = lifetime.map_or(entry.deadline(), |lifetime| Some(lifetime.ttl));
        self.0.entries.lock().push((entry.key().to_vec(), (entry.value().to_value(), until)));
    }

    fn finish(self: Box<Self>) {
        assert!(!self.0.finished.swap(true, Relaxed));
    }

    fn is_over(&self) -> bool {
        self.0.over.load(Relaxed)
    }
}

/// Two keys with the same hash. For a 16-byte key, XXH3 XORs each half with part of its secret, then sums the
/// halves and their product. If one half becomes zero, the halves can be swapped.
fn twins(number: u64) -> [Vec<u8>; 2] {
    let secret = |words: [u64; 2]| words[0] ^ words[1];
    let low = secret([0x1f67_b3b7_a4a4_4072, 0x78e5_c0cc_4ee6_79cb]).wrapping_add(SEED.0);
    let high = secret([0x2172_ffcc_7dd0_5a82, 0x8e24_43f7_7446_08b8]).wrapping_sub(SEED.0);
    let key = |first: u64, second: u64| [first.to_le_bytes(), second.to_le_bytes()].concat();
    [key(low, number ^ high), key(number.swap_bytes() ^ low, high)]
}

fn name(number: usize) -> Vec<u8> {
    match number % 10 {
        at @ (0 | 1) => twins(number as u64 / 10 + 1)[at].clone(),
        _ => format!("s{}:{number}", number % 40).into_bytes(),
    }
}

fn hashed(key: &[u8]) -> HashedKey<'_> {
    HashedKey { bytes: key, hash: SEED.hash(key) }
}

fn shard(by_session: bool) -> Shard {
    Shard::new(Setup { by_session, ..Setup::plain(SEED) }, 0)
}

fn string(text: &str) -> NewValue<'static> {
    NewValue::Value(Str::Growing(text.into()).into())
}

fn held(shard: &Shard) -> BTreeMap<Vec<u8>, Held> {
    let mut held = BTreeMap::new();
    shard.scan(0, usize::MAX, |seen| {
        let lifetime = shard.sessions().map(|sessions| sessions.lifetime(sessions.of_key(seen.key())));
        let until = lifetime.map_or(seen.deadline(), |lifetime| lifetime.map(|lifetime| lifetime.ttl));
        held.insert(seen.key().to_vec(), (seen.value().unwrap().to_value(), until));
    });
    held
}

#[test]
fn twins_share_their_hash() {
    for number in 1..50 {
        let [left, right] = twins(number);
        assert!(left != right && SEED.hash(&left) == SEED.hash(&right));
    }
}

#[derive(Debug, Clone, Copy)]
enum Change {
    Set(Option<u64>),
    SetHash,
    Append,
    Remove,
    Retime(Option<u64>),
    DropFields,
    Read,
    Evict,
    Sweep(u64),
    Flush,
    Swap,
    FreeGarbage,
    Walk(usize),
}

fn change() -> impl Strategy<Value = Change> {
    let ttl = || prop::option::of(1u64..400);
    prop_oneof![
        4 => ttl().prop_map(Change::Set),
        2 => Just(Change::SetHash),
        3 => Just(Change::Append),
        4 => Just(Change::Remove),
        2 => ttl().prop_map(Change::Retime),
        1 => Just(Change::DropFields),
        2 => Just(Change::Read),
        1 => Just(Change::Evict),
        1 => (1u64..20).prop_map(Change::Sweep),
        1 => Just(Change::Flush),
        1 => Just(Change::Swap),
        1 => Just(Change::FreeGarbage),
        8 => (1usize..60).prop_map(Change::Walk),
    ]
}

/// Two stores with one shard each, and the shards flushed from them.
struct Stores {
    by_session: bool,
    shards: [Shard; 2],
    garbage: Vec<Shard>,
    now: u64,
}

impl Stores {
    fn apply(&mut self, change: Change, key: &[u8]) {
        self.now += 3;
        let (key, now) = (hashed(key), self.now);
        let [left, right] = &mut self.shards;
        match change {
            Change::Set(ttl) => {
                drop(left.set(key, string(&now.to_string()), ttl.map(|ttl| now + ttl), now));
            }
            Change::SetHash => {
                let mut hash = Hash::new();
                for (field, deadline) in [(b"a", None), (b"b", Some(now + 50)), (b"c", Some(now + 90))] {
                    hash.set(Pair::new(field, b"v", deadline), &Limits::DEFAULT);
                }
                drop(left.set(key, Value::from(hash).into(), None, now));
            }
            Change::Append => {
                left.update(
                    key,
                    now,
                    |_| true,
                    |value| value.as_str_mut().map(|string| string.make_growing().push(b'+')),
                );
            }
            Change::Remove => drop(left.remove(key, Departure::Deleted)),
            Change::Retime(ttl) => drop(left.set_deadline(key, ttl.map(|ttl| now + ttl), now)),
            Change::DropFields => drop(left.remove_due_fields(key, now, None)),
            Change::Read => drop(left.read(key, now).map(|entry| entry.hits())),
            Change::Evict if self.by_session => drop(left.evict_session(now, &mut || now, &mut |_, _| {})),
            Change::Evict => {
                let policy = Policy { order: Order::Random, expiring_only: false };
                drop(left.evict(key.hash, policy, now));
            }
            Change::Sweep(budget) => drop(left.sweep(now, budget)),
            Change::Flush => self.garbage.push(left.take(shard(self.by_session))),
            Change::Swap => left.exchange(right, now),
            Change::FreeGarbage => self.garbage.clear(),
            Change::Walk(count) => drop(self.walk(count)),
        }
    }

    fn walk(&mut self, count: usize) -> Option<bool> {
        self.shards.iter_mut().find_map(|shard| shard.capture_on(ID, count))
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(50))]

    #[test]
    fn a_capture_matches_the_state_at_its_start(
        by_session in any::<bool>(),
        keys in 0usize..600,
        changes in prop::collection::vec((change(), 0usize..700), 0..300),
    ) {
        let mut stores = Stores {
            by_session,
            shards: [shard(by_session), shard(by_session)],
            garbage: Vec::new(),
            now: 1000,
        };
        for number in 0..keys {
            let (before, ttl) = (Change::Set((number % 4 == 0).then_some(number as u64 + 2000)), number % 9);
            stores.apply(if ttl == 5 { Change::SetHash } else { before }, &name(number));
        }
        let expected = held(&stores.shards[0]);
        let kept = Arc::new(Kept::default());
        prop_assert!(stores.shards[0].begin_capture(ID, Box::new(Collector(Arc::clone(&kept)))));
        for (change, number) in changes {
            stores.apply(change, &name(number));
        }
        while stores.walk(50) == Some(true) {}
        stores.garbage.clear();
        prop_assert!(kept.finished.load(Relaxed));
        let entries = kept.entries.lock();
        prop_assert_eq!(entries.len(), expected.len(), "each once");
        let entries: BTreeMap<_, _> = entries.iter().cloned().collect();
        prop_assert!(entries == expected);
    }
}

fn filled(keys: usize) -> (Shard, Arc<Kept>) {
    let mut shard = shard(false);
    for number in 0..keys {
        shard.set(hashed(&name(number)), string("v"), None, 0);
    }
    let kept = Arc::new(Kept::default());
    assert!(shard.begin_capture(ID, Box::new(Collector(Arc::clone(&kept)))));
    (shard, kept)
}

#[test]
fn only_changed_entries_are_captured_ahead_of_the_walk() {
    let (mut shard, kept) = filled(2000);
    for number in 0..2000 {
        shard.read(hashed(&name(number)), 5);
        shard.touch(hashed(&name(number)), 5);
    }
    shard.sweep(u64::MAX, u64::MAX);
    assert_eq!(kept.entries.lock().len(), 0);
    for number in (2..2000).step_by(10) {
        for _ in 0..3 {
            shard.set(hashed(&name(number)), string("w"), None, 0);
        }
    }
    assert_eq!(kept.entries.lock().len(), 200);
    assert_eq!(shard.capture_on(ID + 1, 10), None, "that is another capture");
    assert_eq!(shard.capture_on(ID, 64), Some(true));
    let walked = kept.entries.lock().len() - 200;
    assert!((40..=66).contains(&walked), "{walked}");
}

#[test]
fn a_lock_is_not_held_for_many_large_entries() {
    let (mut shard, _) = filled(0);
    for number in 0..50 {
        shard.set(hashed(&name(number)), string(&"x".repeat(40_000)), None, 0);
    }
    let kept = Arc::new(Kept::default());
    assert!(shard.begin_capture(ID, Box::new(Collector(Arc::clone(&kept)))));
    assert_eq!(shard.capture_on(ID, 64), Some(true));
    assert!((1..=4).contains(&kept.entries.lock().len()));
}

#[test]
fn a_cancelled_capture_is_released_and_can_be_replaced() {
    let (mut shard, kept) = filled(100);
    let other = Arc::new(Kept::default());
    assert!(!shard.begin_capture(1, Box::new(Collector(Arc::clone(&other)))), "one at a time");
    kept.over.store(true, Relaxed);
    shard.set(hashed(&name(3)), string("w"), None, 0);
    assert_eq!((kept.entries.lock().len(), Arc::strong_count(&kept)), (0, 1));
    assert!(shard.begin_capture(1, Box::new(Collector(Arc::clone(&other)))));
    shard.end_capture(ID);
    assert_eq!(shard.capture_on(1, 10), Some(true));
    shard.end_capture(1);
    drop(shard);
    assert!(!other.finished.load(Relaxed) && !kept.finished.load(Relaxed));
}
