//! Benchmarks a store's cuckoo filter. Alternates between two keyspaces with the same keys, one with a filter and one
//! without, and prints the median nanoseconds per operation.
//!
//! `cargo run --release -p hypercache --example store_filter -- <keys> <rate>`

#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::hint::black_box;
use std::time::Instant;

use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::departure::Departure;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::keyspace::setup::Setup;
use hypercache_data::value::string::Str;

#[global_allocator]
static ALLOCATOR: hypercache_system::allocator::Jemalloc = hypercache_system::allocator::Jemalloc;

const SHARDS: usize = 64;
const ROUNDS: usize = 11;
const OPERATIONS: u64 = 1_000_000;
const VALUE: [u8; 64] = [b'v'; 64];

fn main() {
    let mut arguments = std::env::args().skip(1);
    let keys: u64 = arguments.next().and_then(|keys| keys.parse().ok()).unwrap_or(1_000_000);
    let rate: f64 = arguments.next().and_then(|rate| rate.parse().ok()).unwrap_or(0.01);
    let of = |filter| Keyspace::new(SHARDS, Setup { filter, ..Setup::plain(HashSeed(42)) });
    let keyspaces = [of(None), of(Some(rate))];
    let filled = keyspaces.each_ref().map(|keyspace| timed(keys, |number| set(keyspace, number)));
    println!("filling {keys} keys: {:.0} ns without, {:.0} ns with a filter", filled[0], filled[1]);
    // An odd multiplier scrambles the key order, which defeats CPU caches.
    let present = |number: u64| number.wrapping_mul(0x9e37_79b9_7f4a_7c15) % keys;
    compare("GET miss", &keyspaces, |keyspace, number| get(keyspace, keys + present(number)));
    compare("GET hit", &keyspaces, |keyspace, number| get(keyspace, present(number)));
    compare("SET of an existing key", &keyspaces, |keyspace, number| set(keyspace, present(number)));
    compare("SET of a new key and DEL", &keyspaces, |keyspace, number| {
        set(keyspace, 2 * keys + number);
        remove(keyspace, 2 * keys + number);
    });
    if let Some(stats) = keyspaces[1].filter_stats() {
        let per_key = stats.bytes as f64 / stats.items as f64;
        let measured = stats.measured_rate().unwrap_or_default();
        println!(
            "{per_key:.2} bytes per key, false positives: {:.3} % expected, {:.3} % measured",
            100.0 * stats.expected_rate,
            100.0 * measured,
        );
    }
}

fn compare(what: &str, keyspaces: &[Keyspace; 2], work: impl Fn(&Keyspace, u64)) {
    let mut rounds: [Vec<f64>; 2] = Default::default();
    for round in 0..ROUNDS as u64 {
        for (keyspace, times) in keyspaces.iter().zip(&mut rounds) {
            times.push(timed(OPERATIONS, |number| work(keyspace, round * OPERATIONS + number)));
        }
    }
    let [without, with] = rounds.map(|mut times| {
        times.sort_by(f64::total_cmp);
        times[ROUNDS / 2]
    });
    println!("{what}: {without:.0} ns without, {with:.0} ns with a filter");
}

/// Returns the mean nanoseconds per operation.
fn timed(operations: u64, work: impl Fn(u64)) -> f64 {
    let began = Instant::now();
    (0..operations).for_each(work);
    began.elapsed().as_nanos() as f64 / operations as f64
}

fn name(number: u64) -> [u8; 16] {
    let mut name = *b"key:000000000000";
    let mut rest = number;
    for digit in name[4..].iter_mut().rev() {
        *digit = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
    name
}

fn get(keyspace: &Keyspace, number: u64) {
    let name = name(number);
    let key = keyspace.hashed(&name);
    black_box(keyspace.lock(keyspace.shard_of(key.hash)).seek(key).is_some());
}

fn set(keyspace: &Keyspace, number: u64) {
    let name = name(number);
    let key = keyspace.hashed(&name);
    let value = Str::new(&VALUE).into();
    black_box(keyspace.lock(keyspace.shard_of(key.hash)).set(key, value, None, 0));
}

fn remove(keyspace: &Keyspace, number: u64) {
    let name = name(number);
    let key = keyspace.hashed(&name);
    black_box(keyspace.lock(keyspace.shard_of(key.hash)).remove(key, Departure::Deleted));
}
