//! Tests snapshots during concurrent writes, flushes and swaps.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

use hypercache_data::keyspace::departure::Departure;
use hypercache_data::value::split_mix;

use super::*;

const SHARDS: usize = 8;
const KEYS: u64 = 4000;

fn write(keyspace: &Keyspace, random: u64) {
    let name = format!("k{}", random % (KEYS * 2));
    let key = keyspace.hashed(name.as_bytes());
    let mut shard = keyspace.lock(keyspace.shard_of(key.hash));
    match random >> 60 {
        0..4 => drop(shard.remove(key, Departure::Deleted)),
        4..10 => {
            shard.update(
                key,
                NOW,
                |_| true,
                |value| value.as_str_mut().map(|string| string.make_growing().push(b'+')),
            );
        }
        _ => drop(shard.set(key, NewValue::Value(Str::new(name.as_bytes()).into()), None, NOW)),
    }
}

/// Swaps the two stores, or flushes one and frees its keys after unlocking.
fn swap_or_flush(stores: &[Keyspace; 2], random: u64) {
    let mut held: Vec<Vec<_>> =
        stores.iter().map(|store| (0..SHARDS).map(|shard| store.lock(shard)).collect()).collect();
    if random.is_multiple_of(4) {
        let taken: Vec<_> = held[0].iter_mut().map(|shard| shard.take(stores[0].empty_shard())).collect();
        drop(held);
        drop(taken);
    } else {
        let (left, right) = held.split_at_mut(1);
        left[0].iter_mut().zip(&mut right[0]).for_each(|(left, right)| left.exchange(right, NOW));
    }
}

#[test]
fn a_snapshot_is_point_in_time_under_concurrent_changes() {
    let stores = [Keyspace::new(SHARDS, setup()), Keyspace::new(SHARDS, setup())];
    for round in 1..=12 {
        let mut state = round;
        (0..KEYS).for_each(|_| write(&stores[0], split_mix::next(&mut state)));
        let expected = contents(&stores[0]);
        let disk = FaultyDisk::default();
        let taking = begin(&disk, &stores[0], round, Compression::Lz4);
        let over = AtomicBool::new(false);
        let summary = thread::scope(|scope| {
            for thread in 0..2 {
                let (stores, over, mut state) = (&stores, &over, round * 10 + thread);
                scope.spawn(move || {
                    while !over.load(Relaxed) {
                        let random = split_mix::next(&mut state);
                        write(&stores[usize::from(random & 1 << 40 != 0)], random);
                        if random.is_multiple_of(500) && round > 4 {
                            swap_or_flush(stores, random >> 9);
                        }
                    }
                });
            }
            let pace = Pace { entries: 20, ..Pace::default() };
            let taken = taking.run(|| stores.iter().collect(), pace);
            over.store(true, Relaxed);
            taken
        });
        assert_eq!(summary.unwrap().sums.keys, expected.len() as u64);
        let found = Keyspace::new(SHARDS, setup());
        load_into(&disk, &found, false).unwrap();
        let values = |held: BTreeMap<Vec<u8>, Held>| -> Vec<_> {
            held.into_iter()
                .map(|(key, held)| (key, held.value.as_str().map(|string| string.bytes().into_owned())))
                .collect()
        };
        assert!(values(contents(&found)) == values(expected), "round {round}");
    }
}
