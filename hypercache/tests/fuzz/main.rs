//! Runs the fuzz targets of `hypercache/fuzz` on seeded random input.
//!
//! `FUZZ_ITERATIONS` sets the number of inputs per target, and `FUZZ_SEED` the first seed. A failure prints its seed,
//! and `FUZZ_ITERATIONS=1 FUZZ_SEED=<seed>` reproduces it. `FUZZ_FACTOR` multiplies the usual number of inputs.

mod commands;
mod dumped;
mod engine;
mod files;
mod filters;
mod frames;
mod http;
mod kept;
mod nodes;
mod payloads;
mod requests;
mod search;
mod seeds;
mod source;
mod translated;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// The server's allocator, which counts allocations per thread.
#[global_allocator]
static ALLOCATOR: hypercache_system::allocator::Jemalloc = hypercache_system::allocator::Jemalloc;

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} is not a number: {text}")))
}

/// Runs `body` on the input that `input` generates from each seed.
fn on_seeds(iterations: u64, input: impl Fn(&mut SmallRng) -> Vec<u8>, body: impl Fn(&[u8])) {
    let first = number("FUZZ_SEED").unwrap_or(0);
    for seed in
        first..first + number("FUZZ_ITERATIONS").unwrap_or(iterations * number("FUZZ_FACTOR").unwrap_or(1))
    {
        let data = input(&mut SmallRng::seed_from_u64(seed));
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| body(&data))) {
            eprintln!("FUZZ_SEED={seed}: {} bytes", data.len());
            resume_unwind(panic);
        }
    }
}

fn any_bytes(random: &mut SmallRng, max: usize) -> Vec<u8> {
    let length = random.random_range(0..max);
    (0..length).map(|_| random.random()).collect()
}

/// Concatenates RESP fragments and random bytes.
fn pieces(random: &mut SmallRng, of: &[&[u8]]) -> Vec<u8> {
    let mut data = any_bytes(random, 6);
    for _ in 0..random.random_range(0..60) {
        if random.random_ratio(1, 12) {
            data.extend(any_bytes(random, 12));
        } else {
            data.extend_from_slice(of[random.random_range(0..of.len())]);
        }
    }
    data
}

#[test]
fn requests_are_parsed_or_refused() {
    const PIECES: [&[u8]; 24] = [
        b"*1\r\n",
        b"*2\r\n",
        b"*0\r\n",
        b"*-1\r\n",
        b"*9\r\n",
        b"*11\r\n",
        b"*1001\r\n",
        b"$0\r\n\r\n",
        b"$3\r\nGET\r\n",
        b"$1\r\na\r\n",
        b"$-1\r\n",
        b"$5000\r\n",
        b"$99999999999999999999\r\n",
        b"\r\n",
        b"\r",
        b"\n",
        b"PING\r\n",
        b"SET \"a\\x00b\" 'c'\r\n",
        b"\"",
        b"'",
        b"*",
        b"$",
        b"*1\r\n$4\r\nPING\r\n",
        b"*+1\r\n",
    ];
    on_seeds(4_000, |random| pieces(random, &PIECES), requests::run);
}

#[test]
fn frames_are_read_or_refused() {
    const PIECES: [&[u8]; 34] = [
        b"+OK\r\n",
        b"-ERR x\r\n",
        b":12\r\n",
        b":-9223372036854775808\r\n",
        b":9223372036854775808\r\n",
        b"$3\r\nabc\r\n",
        b"$-1\r\n",
        b"$0\r\n\r\n",
        b"*2\r\n",
        b"*0\r\n",
        b"*-1\r\n",
        b"%1\r\n",
        b"~2\r\n",
        b">2\r\n",
        b"|1\r\n",
        b"_\r\n",
        b"#t\r\n",
        b"#f\r\n",
        b"#x\r\n",
        b",1.5\r\n",
        b",inf\r\n",
        b",nan\r\n",
        b",1e400\r\n",
        b"(123456789012345678901234567890\r\n",
        b"=7\r\ntxt:abc\r\n",
        b"=2\r\nab\r\n",
        b"!3\r\nERR\r\n",
        b"*9223372036854775807\r\n",
        b"%4611686018427387904\r\n",
        b"*501\r\n",
        b"$4097\r\n",
        b"\r\n",
        b"*1\r\n*1\r\n*1\r\n*1\r\n",
        b"%2\r\n+a\r\n",
    ];
    on_seeds(
        4_000,
        |random| pieces(random, &PIECES),
        |data| {
            frames::run(data);
            // Also skip the random bytes that most inputs begin with.
            let begin = data.iter().position(|byte| b"+-:$*%~>|_#,(=!".contains(byte)).unwrap_or(0);
            frames::run(&data[begin..]);
        },
    );
}

/// Picks one of `values`, and changes, removes or inserts a few bytes, or truncates it.
fn mutated(random: &mut SmallRng, values: &[Vec<u8>]) -> Vec<u8> {
    let mut data = values[random.random_range(0..values.len())].clone();
    for _ in 0..random.random_range(0..4) {
        let at = random.random_range(0..data.len());
        match random.random_range(0..5) {
            0 => data[at] = random.random(),
            1 => data[at] ^= 1 << random.random_range(0..8),
            2 if data.len() > 1 => drop(data.remove(at)),
            3 => data.insert(at, random.random()),
            _ => data.truncate(at + 1),
        }
    }
    if random.random_ratio(1, 8) { any_bytes(random, 40) } else { data }
}

fn allocated() -> u64 {
    hypercache_system::allocator::thread_allocated_bytes().expect("jemalloc counts allocations")
}

#[test]
fn payloads_are_read_or_refused() {
    let mut values = dumped::values();
    values.extend(dumped::REDIS_8_8.map(<[u8]>::to_vec));
    on_seeds(4_000, |random| mutated(random, &values), |data| payloads::run(data, allocated));
}

#[test]
fn files_are_read_or_refused() {
    let commands = [
        "#TS:1797523242\r\n",
        "*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n",
        "*1\r\n$5\r\nMULTI\r\n",
        "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$0\r\n\r\n",
        "*1\r\n$4\r\nEXEC\r\n",
        "*1\r\n$8\r\nFLUSHALL\r\n",
    ];
    let files = [
        include_bytes!("../golden/redis-6.0.rdb").to_vec(),
        include_bytes!("../golden/redis-8.6.rdb").to_vec(),
        include_bytes!("../golden/redis-8.8.rdb").to_vec(),
        b"REDIS0014\xf7\x01\x02\x02\0\xf3\x01\x01\0\0\x10\x05\x01x\0\0\x01k\x01v\xff".to_vec(),
        b"VALKEY080\xf3\x03job\x02\0\x05\x07\x09\0\x01k\x01v\xff".to_vec(),
        include_bytes!("../golden/valkey-9.1.rdb").to_vec(),
        commands.concat().into_bytes(),
    ];
    on_seeds(4_000, |random| mutated(random, &files), |data| files::run(data, allocated));
}

#[test]
fn commands_of_other_servers_are_replayed_or_refused() {
    on_seeds(60, translated::input, translated::run);
}

#[test]
fn command_sequences_stay_within_limits() {
    engine::on_deep_stack(|| {
        on_seeds(30, |random| any_bytes(random, 6000), |data| engine::run(data, allocated));
    });
}

/// Mutates one of the seeds, and prefixes the byte that selects its reader.
fn mutated_with_kind(random: &mut SmallRng, kinds: &[(u8, Vec<Vec<u8>>)]) -> Vec<u8> {
    let (kind, values) = &kinds[random.random_range(0..kinds.len())];
    let mut data = vec![*kind];
    data.extend(mutated(random, values));
    data
}

#[test]
fn persisted_data_is_read_or_refused() {
    let (seeds, directory) = (seeds::persisted(), tempfile::tempdir().expect("a temporary directory"));
    let body = |data: &[u8]| kept::run(data, directory.path(), allocated);
    for (kind, values) in &seeds {
        values.iter().for_each(|value| body(&[&[*kind], &value[..]].concat()));
    }
    on_seeds(2_000, |random| mutated_with_kind(random, &seeds), body);
}

#[test]
fn node_messages_are_read_or_refused() {
    let seeds = seeds::nodes();
    for (kind, values) in &seeds {
        values.iter().for_each(|value| nodes::run(&[&[*kind], &value[..]].concat()));
    }
    on_seeds(4_000, |random| mutated_with_kind(random, &seeds), nodes::run);
}

#[test]
fn filters_are_loaded_or_refused() {
    let seeds = seeds::filters(&allocated);
    on_seeds(400, |random| mutated(random, &seeds), |data| filters::run(data, allocated));
}

#[test]
fn searches_are_run_or_refused() {
    let seeds = search::SEEDS.map(|seed| seed.as_bytes().to_vec());
    assert_eq!(seeds.iter().position(|seed| !search::run(seed)), None);
    let spliced = |random: &mut SmallRng| {
        let (mut data, other) = (mutated(random, &seeds), mutated(random, &seeds));
        let (at, from) = (random.random_range(0..=data.len()), random.random_range(0..=other.len()));
        let len = random.random_range(0..12_usize).saturating_sub(5);
        data.splice(at..at, other[from..].iter().copied().take(len));
        data
    };
    on_seeds(600, spliced, |data| {
        search::run(data);
    });
}

#[test]
fn http_requests_never_cause_a_server_error() {
    on_seeds(12, |random| any_bytes(random, 3000), http::run);
}
