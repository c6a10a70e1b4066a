use hypercache_config::{Config, Eviction};
use hypercache_data::keyspace::HeldShards;
use hypercache_data::keyspace::compression::Method;
use hypercache_data::keyspace::departure::Departure;
use hypercache_data::keyspace::entry::NewValue;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::value::string::StrRef;

use super::*;
use crate::admission::Arrival;
use crate::events::{Listener, Notices};
use crate::eviction::Evictor;

const LIMIT: u64 = 1 << 20;
/// The number of values that fill `LIMIT` without compression, roughly.
const FULL: u64 = 1000;
const NOW: u64 = 1_700_000_000_000;

struct Deaf;

impl Listener for Deaf {
    fn on_changes(&self, _: Notices) {}
}

/// One store with a limit of `LIMIT`.
struct Fixture {
    registry: Arc<Registry>,
    evictor: Evictor,
    now: u64,
}

impl Fixture {
    fn new(value_compression: ValueCompression, eviction: Eviction) -> Self {
        let mut config = Config::default();
        config.cache.shards = 4;
        let rules = &mut config.stores[0];
        (rules.value_compression, rules.eviction, rules.max_memory) = (value_compression, eviction, LIMIT);
        let registry = Arc::new(Registry::new(&config.stores, &config.cache, HashSeed(11)));
        Self { evictor: Evictor::new(Arc::clone(&registry), Arc::new(Deaf)), registry, now: NOW }
    }

    fn store(&self) -> &Store {
        self.registry.get(0).unwrap()
    }

    fn set(&self, number: u64) {
        let item = |item: u64| {
            format!(
                r#"{{"article":{:05},"state":"shipped","warehouse":"north"}},"#,
                (number * 18 + item).pow(2) % 65_521
            )
        };
        let (key, value) = (format!("order:{number}"), (0..18).map(item).collect::<String>());
        let keyspace = self.store().keyspace();
        let (key, value) = (keyspace.hashed(key.as_bytes()), NewValue::from(StrRef::Fixed(value.as_bytes())));
        keyspace.lock(keyspace.shard_of(key.hash)).set(key, value, None, self.now);
    }

    /// Writes as a client does. Returns how many writes were refused.
    fn write(&self, numbers: std::ops::Range<u64>) -> usize {
        let is_refused = |number: &u64| {
            let is_refused =
                self.evictor.evict_for_write(self.store(), (1100, Arrival::Write), self.now).1.is_some();
            if !is_refused {
                self.set(*number);
            }
            is_refused
        };
        numbers.filter(is_refused).count()
    }

    /// Advances the clock, and lets the background thread do what is due.
    fn wait(&mut self, seconds: u64) -> Stats {
        self.now += 1000 * seconds;
        let compressor = Compressor::new(Arc::clone(&self.registry));
        while compressor.run_round(|| self.now).is_zero() {}
        self.store().compression_stats()
    }

    fn used(&self) -> u64 {
        self.store().census().total_bytes() as u64
    }
}

#[test]
fn auto_starts_at_half_of_the_limit_and_stops_well_below() {
    let mut fixture = Fixture::new(ValueCompression::Auto, Eviction::None);
    fixture.write(0..FULL * 4 / 10);
    assert!(!fixture.wait(5).is_active);
    fixture.write(0..FULL * 6 / 10);
    assert_eq!(fixture.wait(5).keys, FULL * 6 / 10);
    assert!(fixture.used() < LIMIT / 4);
    assert!(fixture.wait(5).is_active, "the saving itself must not stop it");

    let keyspace = fixture.store().keyspace();
    for key in (FULL / 4..FULL).map(|number| format!("order:{number}")) {
        let key = keyspace.hashed(key.as_bytes());
        keyspace.lock(keyspace.shard_of(key.hash)).remove(key, Departure::Evicted);
    }
    let stats = fixture.wait(5);
    assert_eq!((stats.is_active, stats.keys), (false, FULL / 4));
    let events = fixture.store().take_compression_events();
    assert_eq!((events.first(), events.last()), (Some(&Change::Started), Some(&Change::Stopped)));
}

#[test]
fn a_value_is_compressed_once_it_is_cold() {
    let mut fixture = Fixture::new(ValueCompression::Yes, Eviction::None);
    fixture.write(0..100);
    assert_eq!(fixture.wait(5).keys, 100);
    fixture.write(100..110);
    let stats = fixture.wait(0);
    assert_eq!((stats.keys, stats.backlog), (100, 10));
    let stats = fixture.wait(2);
    assert_eq!((stats.keys, stats.backlog), (110, 0));
    assert_eq!(fixture.wait(60).compressions, stats.compressions, "an idle store does no work");
}

#[test]
fn a_write_at_the_limit_compresses_without_the_background_thread() {
    for eviction in [Eviction::None, Eviction::Lru] {
        let fixture = Fixture::new(ValueCompression::Auto, eviction);
        assert_eq!(fixture.write(0..3 * FULL), 0);
        assert_eq!(fixture.store().census().keys as u64, 3 * FULL);
        assert!(fixture.used() <= LIMIT, "{}", fixture.used());
    }
}

#[test]
fn a_write_makes_a_quick_dictionary_and_the_eviction_thread_trains_a_better_one() {
    let fixture = Fixture::new(ValueCompression::Auto, Eviction::Lru);
    let samples = || -> Vec<u64> {
        let of = |change| if let Change::Trained { samples, .. } = change { Some(samples) } else { None };
        fixture.store().take_compression_events().into_iter().filter_map(of).collect()
    };
    assert_eq!(fixture.write(0..2 * FULL), 0);
    assert_eq!(fixture.store().census().keys as u64, 2 * FULL);
    let of_writes = samples();
    assert!(matches!(of_writes[..], [count] if count < FULL / 2), "{of_writes:?}");
    for expected in [1, 0] {
        fixture.evictor.relieve(fixture.now, Duration::ZERO);
        assert_eq!(samples().iter().filter(|count| **count > FULL).count(), expected);
    }
}

#[test]
fn recovered_values_are_compressed_before_they_fill_the_limit() {
    let fixture = Fixture::new(ValueCompression::Auto, Eviction::None);
    fixture.registry.set_limit_bytes(4 * LIMIT);
    fixture.store().limit_bytes.store(0, Relaxed);
    let mut peak = 0;
    for number in 0..8 * FULL {
        fixture.set(number);
        peak = peak.max(fixture.used());
        assert!(fixture.registry.admit(Arrival::Recovered));
    }
    assert!(peak < 3 * LIMIT, "{peak}");
    assert!(fixture.store().compression_stats().keys > 7 * FULL);
}

#[test]
fn a_replica_over_its_limit_does_not_recompress_the_store_for_an_entry() {
    let fixture = Fixture::new(ValueCompression::Yes, Eviction::Lru);
    (0..3 * FULL).for_each(|number| fixture.set(number));
    fixture.registry.finish_loading();
    fixture.registry.compress_to(0);
    fixture.store().limit_bytes.store(fixture.used() / 2, Relaxed);
    let before = fixture.store().compression_stats().compressions;
    for number in 3 * FULL..3 * FULL + 10 {
        fixture.set(number);
        fixture.registry.admit(Arrival::Replicated);
    }
    let compressed = fixture.store().compression_stats().compressions - before;
    assert!((1..=20).contains(&compressed), "{compressed}");
}

/// An evicting store over its limit, whose new dictionary is no better than the last.
fn after_a_useless_dictionary() -> Fixture {
    let fixture = Fixture::new(ValueCompression::Yes, Eviction::Lru);
    (0..3 * FULL).for_each(|number| fixture.set(number));
    fixture.registry.finish_loading();
    fixture.registry.compress_to(0);
    let (store, held) = (fixture.store(), &mut HeldShards::default());
    let (encoder, _) = store.keyspace().sample_values(4 << 10, 1, held).train(Method::Quick, || 0);
    assert!(store.keyspace().compression().adopt(encoder));
    store.compression.shortage.exhausted.forget();
    store.limit_bytes.store(fixture.used() / 2, Relaxed);
    fixture
}

#[test]
fn a_restore_recompresses_values_however_little_that_frees() {
    let fixture = after_a_useless_dictionary();
    let before = fixture.store().compression_stats().compressions;
    fixture.store().note_restore();
    fixture.registry.compress_for(fixture.registry.all(), LIMIT);
    let compressed = fixture.store().compression_stats().compressions - before;
    assert!(compressed >= FULL / 2, "{compressed}");
}

#[test]
fn a_command_leaves_most_of_the_work_after_a_new_dictionary_to_the_eviction_thread() {
    let fixture = after_a_useless_dictionary();
    let (store, held) = (fixture.store(), &mut HeldShards::default());
    let before = store.compression_stats().compressions;
    // A script holds its locks meanwhile.
    fixture.registry.admit_under(Arrival::Write, 0, held);
    fixture.registry.compress_cold(LIMIT);
    (0..20).for_each(|_| _ = fixture.registry.admit(Arrival::Replicated));
    let compressed = store.compression_stats().compressions - before;
    assert!((1..FULL).contains(&compressed), "{compressed}");
    while fixture.evictor.relieve(fixture.now, Duration::ZERO).1 {}
    assert!(store.compression_stats().compressions - before >= 3 * FULL);
}

#[test]
#[ignore = "too slow for `cargo test`"]
fn full_syncs_of_partitions_replace_the_dictionary_once_when_they_have_ended() {
    let mut fixture = Fixture::new(ValueCompression::Yes, Eviction::None);
    (0..2 * FULL).for_each(|number| fixture.set(number));
    let before = fixture.wait(5);
    let keyspace = fixture.store().keyspace();
    let generation = keyspace.compression().generation();
    for shard in 0..keyspace.shards() {
        drop(keyspace.lock(shard).take_for_sync(keyspace.empty_shard()));
        let shard_of =
            |number: &u64| keyspace.shard_of(keyspace.hashed(format!("order:{number}").as_bytes()).hash);
        for number in (0..2 * FULL).filter(|number| shard_of(number) == shard) {
            fixture.set(number);
            fixture.registry.admit(Arrival::Copied);
        }
    }
    let after = fixture.store().compression_stats();
    assert_eq!(after.trainings, before.trainings);
    assert!((FULL..=2 * FULL).contains(&(after.compressions - before.compressions)), "{after:?}");
    for (seconds, discarded) in [(0, 0), (59, 0), (1, 1), (600, 1)] {
        fixture.wait(seconds);
        assert_eq!(fixture.store().keyspace().compression().generation(), generation + discarded);
    }
}

#[test]
fn a_thread_that_holds_every_shard_compresses_them() {
    let fixture = Fixture::new(ValueCompression::Auto, Eviction::None);
    (0..2 * FULL).for_each(|number| fixture.set(number));
    let keyspace = fixture.store().keyspace();
    let mut shards: Vec<_> = (0..keyspace.shards()).map(|shard| keyspace.lock(shard)).collect();
    fixture.registry.admit_under(Arrival::Replicated, 0, &mut HeldShards(shards.iter_mut().collect()));
    assert!(fixture.used() <= LIMIT + LIMIT / 64, "{}", fixture.used());
}

#[test]
fn no_compresses_only_loaded_data_that_is_far_over_the_limit() {
    let mut fixture = Fixture::new(ValueCompression::No, Eviction::None);
    assert!(fixture.write(0..2 * FULL) > 0);
    fixture.set(2 * FULL);
    fixture.registry.finish_loading();
    assert_eq!(fixture.wait(5).keys, 0);
    (0..2 * FULL).for_each(|number| fixture.set(number));
    fixture.registry.finish_loading();
    assert!(fixture.used() <= LIMIT, "{}", fixture.used());
}

#[test]
fn a_small_excess_of_loaded_data_is_evicted_only_after_a_write() {
    let fixture = Fixture::new(ValueCompression::Auto, Eviction::Lru);
    let evict = || fixture.evictor.relieve(fixture.now, Duration::from_secs(60)).0.keys;
    (0..2 * FULL).for_each(|number| fixture.set(number));
    fixture.registry.set_limit_bytes(1);
    fixture.registry.finish_loading();
    fixture.registry.set_limit_bytes(fixture.used() - fixture.used() / 100);
    assert_eq!(evict(), 0);
    assert_eq!(fixture.write(0..1), 0);
    evict();
    assert!((fixture.store().census().keys as u64) < 2 * FULL);
}
