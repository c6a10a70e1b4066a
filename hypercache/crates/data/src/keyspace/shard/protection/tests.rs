use super::*;
use crate::keyspace::Keyspace;
use crate::keyspace::departure::Departure;
use crate::keyspace::entry::NewValue;
use crate::keyspace::eviction::{Order, Policy};
use crate::keyspace::key::HashSeed;
use crate::keyspace::relocation::Extent;
use crate::keyspace::setup::Setup;
use crate::keyspace::shard::relocating::ShardCursor;
use crate::value::hash::{Hash, Pair};
use crate::value::limits::Limits;
use crate::value::string::Str;
use crate::value::{Value, split_mix};

const SETTINGS: [&[&str]; 4] = [&[], &["a"], &["a1", "b"], &["b", "b2", "c"]];

fn protect(keyspace: &Keyspace, prefixes: &[&str]) {
    let prefixes: Vec<Box<[u8]>> = prefixes.iter().map(|it| it.as_bytes().into()).collect();
    keyspace.lock(0).protect(&prefixes);
}

fn is_protected(prefixes: &[&str], key: &[u8]) -> bool {
    prefixes.iter().any(|prefix| key.starts_with(prefix.as_bytes()))
}

/// A string with spare capacity, or a hash with a field that expires.
fn value(random: u64, now: u64) -> Value {
    let text = vec![b'x'; (random % 6000) as usize];
    if random.is_multiple_of(3) {
        let mut hash = Hash::new();
        hash.set(Pair::new(b"fleeting", &text, Some(now + 500)), &Limits::DEFAULT);
        hash.set(Pair::new(b"other", b"v", random.is_multiple_of(2).then_some(now + 900)), &Limits::DEFAULT);
        return hash.into();
    }
    let mut spare = Vec::with_capacity(2 * text.len());
    spare.extend(text);
    Str::Growing(spare).into()
}

/// Makes one random change that leaves the protected prefixes as they are.
fn change([keyspace, other]: [&Keyspace; 2], prefixes: &[&str], next: &mut impl FnMut() -> u64, now: u64) {
    let name = format!("{}{}", ["a", "b", "c", "d"][next() as usize % 4], next() % 40);
    let (key, mut shard) = (keyspace.hashed(name.as_bytes()), keyspace.lock(0));
    let deadline = next().is_multiple_of(2).then(|| now + next() % 3000);
    match next() % 200 {
        0..90 => drop(shard.set(key, value(next(), now).into(), deadline, now)),
        90..120 => drop(shard.update(key, now, |_| true, |old| *old = value(next(), now))),
        120..145 => drop(shard.set_deadline(key, deadline, now)),
        145..160 => drop(shard.remove(key, Departure::Deleted)),
        160..170 => drop(shard.sweep(now, 20)),
        170..190 => {
            let policy = Policy { order: Order::Recency, expiring_only: deadline.is_some() };
            let evicted = shard.evict(key.hash, policy, now);
            assert!(evicted.is_none() || !is_protected(prefixes, key.bytes), "{name} was evicted");
        }
        190..195 => {
            let mut cursor = ShardCursor::default();
            while shard.relocate(&mut cursor, Extent::Everything, &mut |_| true).is_some() {}
        }
        195..199 => shard.exchange(&mut other.lock(0), now),
        _ => drop(shard.take(keyspace.empty_shard())),
    }
}

#[test]
fn the_counts_equal_a_recount_after_every_change() {
    for seed in 0..20 {
        let mut state = seed;
        let mut next = || split_mix::next(&mut state);
        let keyspaces = [(); 2].map(|()| Keyspace::new(1, Setup::plain(HashSeed(seed))));
        let mut settings = [SETTINGS[0]; 2];
        for step in 0..2000 {
            let at = next() as usize % 2;
            if step % 97 == 0 {
                settings[at] = SETTINGS[next() as usize % SETTINGS.len()];
                protect(&keyspaces[at], settings[at]);
            }
            change([&keyspaces[at], &keyspaces[1 - at]], settings[at], &mut next, 1000 + 10 * step);
            for (keyspace, prefixes) in keyspaces.iter().zip(settings) {
                let mut parts = [Protected::default(); 2];
                keyspace.scan(0, usize::MAX, |seen| {
                    let part = &mut parts[usize::from(is_protected(prefixes, seen.key()))];
                    part.add(seen.footprint(), seen.deadline().is_some());
                });
                let Census { keys, expiring, bytes, expiring_bytes, .. } = keyspace.unprotected_of(0);
                let counted = [Protected { keys, expiring, bytes, expiring_bytes }, keyspace.protected()];
                assert_eq!(counted, parts, "seed {seed}, step {step}");
            }
        }
    }
}

#[test]
fn every_sample_finds_one_of_few_unprotected_keys() {
    for order in [Order::Recency, Order::Frequency, Order::Random, Order::Deadline] {
        for expiring_only in [true, false].into_iter().filter(|only| *only || order != Order::Deadline) {
            let (policy, keyspace) =
                (Policy { order, expiring_only }, Keyspace::new(1, Setup::plain(HashSeed(1))));
            protect(&keyspace, &["kept"]);
            let mut shard = keyspace.lock(0);
            // The protected keys expire first, and more keys are unprotected than the shard remembers.
            for (prefix, count, deadline) in [("page", 3 * NEWEST_MAX, 9000), ("kept", 20_000, 5000)] {
                for name in (0..count).map(|number| format!("{prefix}{number}")) {
                    let value = NewValue::Value(Str::Int(1).into());
                    shard.set(keyspace.hashed(name.as_bytes()), value, Some(deadline), 1);
                }
            }
            let mut random = 0;
            for left in (0..=3 * NEWEST_MAX).rev() {
                let mut found = Vec::new();
                shard.candidates(policy, 2, split_mix::next(&mut random), 5, |hash, _| found.push(hash));
                assert_eq!(found.is_empty(), left == 0, "{policy:?}");
                assert_eq!(shard.sample_coldness(Some(policy), 2, random).is_none(), left == 0, "{policy:?}");
                let evicted = found.first().map(|hash| shard.evict(*hash, policy, 2).unwrap().0);
                assert!(evicted.is_none_or(|entry| entry.key().starts_with(b"page")), "{policy:?}");
            }
            assert_eq!(shard.len(), 20_000);
        }
    }
}
