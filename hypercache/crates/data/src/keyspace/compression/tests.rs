use std::collections::HashMap;

use proptest::prelude::*;

use super::encoded::Serialized;
use super::*;
use crate::keyspace::LockedShard;
use crate::keyspace::departure::Departure;
use crate::keyspace::key::{HashSeed, HashedKey};
use crate::keyspace::setup::Setup;
use crate::value::hash::{Hash, Pair};
use crate::value::json::Json;
use crate::value::limits::Limits;
use crate::value::string::{Str, StrRef};
use crate::value::{Value, json, split_mix};

const START: u64 = 1_000_000;

fn text(mut seed: u64, items: usize) -> String {
    let item = |_| {
        let number = split_mix::next(&mut seed);
        format!(
            r#"{{"product_identifier":{},"currency":"EUR","is_available":{}}}"#,
            number % 9999,
            number & 1 == 0
        )
    };
    format!("[{}]", (0..items).map(item).collect::<Vec<_>>().join(","))
}

fn random(mut seed: u64, bytes: usize) -> Vec<u8> {
    (0..bytes).map(|_| split_mix::next(&mut seed) as u8).collect()
}

/// A value of each form, and some that are never compressed.
fn value(seed: u64) -> Value {
    let items = 1 + (seed / 8 % 9) as usize;
    let hash = |length: usize| {
        let mut hash = Hash::new();
        for (number, value) in text(seed, items).as_bytes().chunks(length).enumerate() {
            let field = format!("field{}", number * 7 % 101);
            hash.set(Pair::new(field.as_bytes(), value, None), &Limits::DEFAULT);
        }
        hash.into()
    };
    match seed % 8 {
        0 => hash(20),
        1 => hash(100),
        2 => Json::new(json::parse(text(seed, items).as_bytes(), None).unwrap()).unwrap().into(),
        3 => Str::new(&random(seed, 40 * items)).into(),
        4 => Str::Growing(text(seed, items).into_bytes()).into(),
        _ => Str::new(text(seed, items).as_bytes()).into(),
    }
}

struct Bench {
    keyspace: Keyspace,
    now: u64,
}

impl Bench {
    fn new() -> Self {
        let keyspace = Keyspace::new(2, Setup::plain(HashSeed(1)));
        (0..2).for_each(|index| keyspace.lock(index).protect(&[Box::from(*b"1")]));
        keyspace.compression.set_goal(Goal::Compress);
        keyspace.compression.set_room(u64::MAX, u64::MAX, false);
        Self { keyspace, now: START }
    }

    fn filled(keys: u64) -> Self {
        let mut bench = Self::new();
        (0..keys).for_each(|key| bench.set(key, Str::new(text(key, 8).as_bytes()).into()));
        bench.train();
        bench.pass_seconds(2);
        bench
    }

    fn with<R>(&self, key: u64, act: impl FnOnce(&mut LockedShard<'_>, HashedKey<'_>) -> R) -> R {
        let name = key.to_string();
        let key = self.keyspace.hashed(name.as_bytes());
        act(&mut self.keyspace.lock(self.keyspace.shard_of(key.hash)), key)
    }

    fn set(&self, key: u64, value: Value) {
        self.with(key, |shard, key| shard.set(key, value.into(), None, self.now));
    }

    fn read(&self, key: u64) -> Option<Result<Value, Damaged>> {
        self.with(key, |shard, key| Some(shard.read(key, self.now)?.value().map(|value| value.to_value())))
    }

    fn is_compressed(&self, key: u64) -> bool {
        self.with(key, |shard, key| shard.get(key).unwrap().is_compressed())
    }

    fn train(&self) -> bool {
        self.keyspace.compression.adopt(self.encoder(Method::Trained))
    }

    fn encoder(&self, method: Method) -> Encoder {
        let held = &mut crate::keyspace::HeldShards::default();
        self.keyspace.sample_values(1 << 20, self.now, held).train(method, || 0).0
    }

    fn run(&self, pass: Pass) {
        for index in 0..self.keyspace.shards() {
            let mut has_more = true;
            while has_more && self.keyspace.has_work(index, pass) {
                let mut batch = self.keyspace.lock(index).take_batch(pass, self.now);
                has_more = batch.has_more;
                batch.compress();
                self.keyspace.lock(index).put_batch(batch);
            }
        }
    }

    fn pass_seconds(&mut self, seconds: u64) {
        self.now += 1000 * seconds;
        self.run(Pass::Background);
    }

    fn flush(&self) {
        (0..2).for_each(|index| drop(self.keyspace.lock(index).take(self.keyspace.empty_shard())));
    }

    /// The published figures equal the figures of the entries.
    fn check_figures(&self) {
        let (mut bytes, mut protected_bytes, mut compressed) = (0, 0, [0; 3]);
        self.keyspace.scan(0, usize::MAX, |entry| {
            bytes += entry.footprint();
            protected_bytes += if entry.key().starts_with(b"1") { entry.footprint() } else { 0 };
            if entry.is_compressed() {
                let more = [1, entry.footprint(), entry.plain_footprint()];
                compressed.iter_mut().zip(more).for_each(|(sum, more)| *sum += more as u64);
            }
        });
        assert_eq!(self.keyspace.protected().bytes, protected_bytes);
        let figures = self.keyspace.compression_figures();
        assert_eq!([figures.keys, figures.bytes, figures.plain_bytes], compressed);
        assert_eq!((self.keyspace.census().bytes, figures.dictionaries > 0), (bytes, figures.keys > 0));
    }
}

fn bytes_of(value: &Value) -> (&'static str, Option<Vec<u8>>) {
    (value.encoding(), Serialized::of(value.view()).map(|it| it.bytes.into_owned()))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn values_stay_the_same_whatever_happens(
        steps in prop::collection::vec((0..20_u8, 0..24_u64, any::<u64>()), 1..150),
    ) {
        let (mut bench, mut model, mut pending) = (Bench::new(), HashMap::<u64, Value>::new(), Vec::new());
        bench.train();
        for (step, key, seed) in steps {
            match step {
                0..=5 => {
                    bench.set(key, value(seed));
                    model.insert(key, value(seed));
                }
                6 => {
                    bench.with(key, |shard, key| shard.remove(key, Departure::Deleted));
                    model.remove(&key);
                }
                7 => {
                    let append = |value: &mut Value| value.as_str_mut().map(|it| it.make_growing().push(b'!'));
                    bench.with(key, |shard, key| shard.update(key, bench.now, |_| true, append));
                    model.get_mut(&key).map(append);
                }
                8 => drop(bench.with(key, |shard, key| shard.set_deadline(key, (seed & 1 == 0).then_some(u64::MAX / 4), 0))),
                9..=11 => (0..=seed % 4).for_each(|_| drop(bench.read(key))),
                12 | 13 => bench.pass_seconds(seed % 12),
                14 => drop(bench.train()),
                15 => {
                    bench.keyspace.compression.restart_dense();
                    bench.run([Pass::Queued, Pass::Existing, Pass::Hot, Pass::Dense][seed as usize % 4]);
                }
                16 => {
                    let goal = [Goal::Keep, Goal::Expand, Goal::Compress, Goal::Force][seed as usize % 4];
                    bench.keyspace.compression.set_goal(goal);
                    bench.train();
                }
                // A worker that is overtaken by the other steps.
                17 => pending.push((key as usize % 2, bench.keyspace.lock(key as usize % 2).take_batch(Pass::Background, bench.now + 20_000))),
                18 => for (index, mut batch) in pending.drain(..) {
                    batch.compress();
                    bench.keyspace.lock(index).put_batch(batch);
                },
                _ => for index in 0..2 {
                    let mut shard = bench.keyspace.lock(index);
                    shard.relocate(&mut Default::default(), crate::keyspace::relocation::Extent::Everything, &mut |_| true);
                },
            }
            bench.check_figures();
        }
        for key in 0..24 {
            let (read, expected) = (bench.read(key).map(Result::unwrap), model.get(&key));
            prop_assert_eq!(read.as_ref().map(bytes_of), expected.map(bytes_of));
            prop_assert_eq!(read.as_ref(), expected);
            let encoding = bench.with(key, |shard, key| shard.get(key).map(|it| (it.type_name(), it.encoding())));
            prop_assert_eq!(encoding, expected.map(|it| (it.type_name(), it.encoding())));
        }
    }
}

#[test]
fn every_form_is_compressed_but_random_and_growing_strings() {
    let mut bench = Bench::new();
    let seeds = (0..800).map(|number| 8 * (4 + number / 8 * 9) + number % 8);
    seeds.clone().for_each(|seed| bench.set(seed, value(seed)));
    bench.train();
    bench.pass_seconds(2);
    for seed in seeds {
        assert_eq!(bench.is_compressed(seed), !matches!(seed % 8, 3 | 4), "{seed}");
        assert_eq!(bench.read(seed), Some(Ok(value(seed))));
    }
}

#[test]
fn long_strings_round_trip_in_several_blocks() {
    let mut bench = Bench::new();
    let values = [1000, 2000, 7000, 9000].map(|items| text(1, items));
    values.iter().zip(0..).for_each(|(text, key)| bench.set(key, Str::new(text.as_bytes()).into()));
    bench.train();
    bench.pass_seconds(2);
    for (text, key) in values.iter().zip(0..) {
        assert_eq!(bench.is_compressed(key), text.len() <= 512 << 10, "{}", text.len());
        assert_eq!(bench.read(key).unwrap().unwrap().as_str().unwrap().bytes(), text.as_bytes());
    }
}

#[test]
fn a_value_is_compressed_when_it_is_cold_and_expanded_when_it_is_hot() {
    let mut bench = Bench::filled(100);
    bench.set(200, Str::new(text(1, 8).as_bytes()).into());
    bench.pass_seconds(0);
    assert!(!bench.is_compressed(200));
    bench.pass_seconds(1);
    for is_compressed in [true, true, false] {
        bench.pass_seconds(1);
        bench.read(200);
        assert_eq!(bench.is_compressed(200), is_compressed);
    }
    bench.pass_seconds(5);
    assert!(!bench.is_compressed(200));
    bench.pass_seconds(5);
    assert!(bench.is_compressed(200));
    for is_compressed in [true, false] {
        bench.read(200);
        assert_eq!(bench.is_compressed(200), is_compressed);
    }
}

#[test]
fn reading_everything_expands_only_what_fits() {
    let bench = Bench::filled(2000);
    let used = || bench.keyspace.census().total_bytes() as u64;
    let (before, limit) = (used(), used() * 3 / 2);
    bench.keyspace.compression.set_room(limit, u64::MAX, false);
    (0..5 * 2000).for_each(|step| drop(bench.read(step % 2000)));
    assert!(before * 5 / 4 < used() && used() <= limit, "{before}, {}", used());
}

#[test]
fn an_old_dictionary_is_freed_and_a_flush_frees_all() {
    let mut bench = Bench::filled(2000);
    let current = |bench: &Bench| Arc::downgrade(&bench.keyspace.compression.encoder().unwrap().dictionary);
    let first = current(&bench);
    assert!(first.upgrade().unwrap().bytes() > 0 && bench.train() && first.strong_count() > 0);
    bench.pass_seconds(1);
    assert_eq!((first.strong_count(), bench.keyspace.compression_figures().keys), (0, 2000));
    let (second, late) = (current(&bench), bench.encoder(Method::Trained));
    bench.flush();
    assert_eq!(second.strong_count(), 0);
    assert!(!bench.keyspace.compression.adopt(late), "it has fragments of the flushed values");
    bench.check_figures();
}

#[test]
fn a_flipped_bit_or_another_dictionary_never_gives_other_bytes() {
    let encoder = Bench::filled(2000).keyspace.compression.encoder().unwrap();
    let text = text(5000, 8);
    let value = Serialized::of(crate::value::view::ValueRef::Str(StrRef::Fixed(text.as_bytes()))).unwrap();
    let encoded = value.encode(&encoder, false).unwrap();
    assert_eq!(Serialized::decode(&encoded, &encoder.dictionary), Ok(value.clone()));
    let mut refused = 0;
    for bit in 0..8 * encoded.len() {
        let mut damaged = encoded.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        match Serialized::decode(&damaged, &encoder.dictionary) {
            Ok(decoded) => assert_eq!(decoded, value),
            Err(Damaged) => refused += 1,
        }
    }
    assert!(refused > 7 * encoded.len());
    let other = Encoder::new(random(1, 8000), 0, || 0);
    assert_eq!(Serialized::decode(&encoded, &other.dictionary), Err(Damaged));
}

#[test]
fn a_damaged_value_is_reported_and_can_be_overwritten() {
    let bench = Bench::filled(100);
    assert!(bench.with(7, |shard, key| shard.damage(key)));
    (0..4).for_each(|_| assert_eq!(bench.read(7), Some(Err(Damaged))));
    assert_eq!(bench.with(7, |shard, key| shard.update(key, 0, |_| true, |_| ())), None);
    assert_eq!(bench.keyspace.compression.take_damaged_keys(), [Box::from(&b"7"[..])]);
    bench.set(7, Str::Int(1).into());
    assert_eq!(bench.read(7), Some(Ok(Str::Int(1).into())));
    bench.check_figures();
}

#[test]
fn a_change_decompresses_its_own_value_once() {
    let bench = Bench::filled(100);
    let look = |shard: &mut LockedShard<'_>, key: HashedKey<'_>| shard.look(key).map(|it| it.value().is_ok());
    let in_shard = |key: &u64| bench.with(*key, |_, key| bench.keyspace.shard_of(key.hash) == 0);
    let keys: Vec<u64> = (0..100).filter(in_shard).collect();
    for (looked_at, changed, decompressions) in [(keys[0], keys[0], 1), (keys[1], keys[2], 3)] {
        bench.with(changed, |shard, key| {
            look(shard, bench.keyspace.hashed(looked_at.to_string().as_bytes()));
            assert_eq!(shard.see(key).unwrap().string_len(), Some(text(changed, 8).len()));
            shard.update(key, bench.now, |_| true, |_| ())
        });
        assert_eq!(bench.read(changed), Some(Ok(Str::new(text(changed, 8).as_bytes()).into())));
        assert_eq!(bench.keyspace.compression_figures().decompressions, decompressions);
    }
}

#[test]
fn an_evicting_store_compresses_neither_random_nor_changed_strings() {
    let mut bench = Bench::filled(100);
    bench.keyspace.compression.set_room(u64::MAX, u64::MAX, true);
    bench.keyspace.compression.restart();
    bench.pass_seconds(2);
    bench.set(0, Str::new(&random(0, 1000)).into());
    assert_eq!(bench.keyspace.compression_figures().backlog, 0);
    for is_changed in [false, true] {
        bench.set(1, Str::new(text(1, 1200).as_bytes()).into());
        is_changed.then(|| bench.with(1, |shard, key| shard.update(key, bench.now, |_| true, |_| ())));
        bench.pass_seconds(20);
        assert_eq!(bench.is_compressed(1), !is_changed);
        assert_eq!(bench.read(1), Some(Ok(Str::new(text(1, 1200).as_bytes()).settled().into())));
    }
}

#[test]
fn the_queue_stays_bounded_while_no_worker_runs() {
    let mut bench = Bench::filled(10);
    for key in 100..10_000 {
        bench.set(key, value(5));
        bench.with(key - 1, |shard, key| shard.remove(key, Departure::Deleted));
    }
    assert!(bench.keyspace.compression_figures().backlog < 5000);
    bench.set(50, Str::new(text(1, 8).as_bytes()).into());
    bench.pass_seconds(2);
    assert!(bench.is_compressed(50));
}

#[test]
fn a_thread_keeps_the_dense_tables_of_one_dictionary() {
    let encoders = [0, 1, 2].map(|seed| Encoder::new(text(seed, 100).into_bytes(), 0, || 0));
    let plain = text(3, 10).into_bytes();
    let owners = || encoders.each_ref().map(|encoder| encoder.dense_tables.lock().strong_count());
    let compress = |index: usize| {
        let (encoder, mut blocks) = (&encoders[index], Vec::new());
        let is_one_block = encoder.compress(&plain, true, &mut blocks).unwrap();
        assert_eq!(encoder.dictionary.decompress(&blocks, is_one_block, plain.len()).as_ref(), Some(&plain));
        owners()
    };
    assert_eq!([0, 1, 2, 0].map(compress), [[1, 0, 0], [0, 1, 0], [0, 0, 1], [1, 0, 0]]);
    std::thread::scope(|scope| {
        assert_eq!(scope.spawn(|| [0, 1].map(compress)).join().unwrap(), [[2, 0, 0], [1, 1, 0]]);
    });
}
