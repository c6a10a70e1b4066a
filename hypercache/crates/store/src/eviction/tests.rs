mod protection;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use hypercache_config::{Config, Eviction as Rule, LimitSource, ProcessLimit};
use hypercache_data::keyspace::entry::NewValue;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::value::string::Str;
use parking_lot::Mutex;
use proptest::prelude::*;

use crate::admission::Arrival;
use crate::capacity::{Holder, Layout, Placed, Role, Sample, Size};
use crate::events::{Listener, Notices, Selection};
use crate::eviction::{Evictor, Freed};
use crate::pressure::{Level, Reading};
use crate::registry::LimitKind;
use crate::streams::{Awaited, Partition, Section, Streams};
use crate::{Registry, Store, streams};

#[derive(Default)]
struct RecordingListener(Mutex<Vec<Notices>>);

impl Listener for RecordingListener {
    fn on_changes(&self, notices: Notices) {
        self.0.lock().push(notices);
    }
}

/// A cluster node that leads this many partitions and replicates the rest.
#[derive(Debug)]
struct Leader(u16);

impl Streams for Leader {
    fn leads(&self, partition: Partition) -> bool {
        partition.number < self.0
    }

    fn has_local_replica(&self, partition: Partition) -> bool {
        !self.leads(partition)
    }

    fn has_replicas(&self, _: Partition) -> bool {
        false
    }

    fn is_short(&self, _: Partition) -> bool {
        false
    }

    fn commit(&self, _: &mut [streams::Entry], _: Option<streams::WalRecord<'_>>) -> Option<u64> {
        None
    }

    fn commit_departure(&self, _: Section, _: &Store, _: &[u8], _: u64) {}

    fn unconfirmed(&self, _: Section) -> Option<Awaited> {
        None
    }

    fn all_unconfirmed(&self) -> Vec<Awaited> {
        Vec::new()
    }
}

fn registry(
    rules: &[(Rule, u64)],
    limit: u64,
    shards: usize,
) -> (Arc<Registry>, Evictor, Arc<RecordingListener>) {
    registry_of(rules, limit, shards, 1)
}

fn registry_of(
    rules: &[(Rule, u64)],
    limit: u64,
    shards: usize,
    partitions: usize,
) -> (Arc<Registry>, Evictor, Arc<RecordingListener>) {
    let mut config = Config::default();
    config.cache.shards = shards;
    config.cache.max_memory = limit;
    let plain = config.stores[0].clone();
    config.stores = rules
        .iter()
        .enumerate()
        .map(|(number, (eviction, max_memory))| hypercache_config::Store {
            name: format!("store-{number}"),
            eviction: *eviction,
            max_memory: *max_memory,
            ..plain.clone()
        })
        .collect();
    let registry = Arc::new(Registry::in_partitions(&config.stores, &config.cache, HashSeed(11), partitions));
    let received = Arc::new(RecordingListener::default());
    let listener: Arc<dyn Listener> = Arc::clone(&received) as Arc<dyn Listener>;
    (Arc::clone(&registry), Evictor::new(registry, listener), received)
}

fn set(store: &Store, key: &[u8], bytes: usize, deadline: Option<u64>, now: u64) {
    let key = store.keyspace().hashed(key);
    let shard = store.keyspace().shard_of(key.hash);
    store.keyspace().lock(shard).set(
        key,
        NewValue::Value(Str::Growing(vec![b'x'; bytes]).into()),
        deadline,
        now,
    );
}

fn read(store: &Store, key: &[u8], now: u64) -> bool {
    let key = store.keyspace().hashed(key);
    store.keyspace().lock(store.keyspace().shard_of(key.hash)).read(key, now).is_some()
}

fn holds(store: &Store, key: &[u8]) -> bool {
    let key = store.keyspace().hashed(key);
    store.keyspace().lock(store.keyspace().shard_of(key.hash)).get(key).is_some()
}

fn used(store: &Store) -> u64 {
    store.census().total_bytes() as u64
}

#[test]
fn lru_evicts_the_least_recently_used_keys_until_the_write_fits() {
    let (registry, evictor, received) = registry(&[(Rule::Lru, 200_000)], 0, 4);
    registry.interests.select(Selection::parse(b"Ee").unwrap());
    let store = registry.get(0).unwrap();
    for key in 0..100u64 {
        set(store, &key.to_le_bytes(), 1000, None, key * 1000);
    }
    // Touch the oldest ten.
    (0..10u64).for_each(|key| assert!(read(store, &key.to_le_bytes(), 200_000)));
    registry.eviction.set_samples(64);
    let wanted = 200_000 - used(store) + 5000;
    let (freed, reached) = evictor.evict_for_write(store, (wanted, Arrival::Write), 300_000);
    let freed = freed.unwrap();
    assert!(reached.is_none() && freed.keys >= 4 && freed.bytes >= 5000, "{freed:?}");
    assert!((0..10u64).all(|key| holds(store, &key.to_le_bytes())));
    let removed = (10..100u64).filter(|key| !holds(store, &key.to_le_bytes())).collect::<Vec<_>>();
    assert_eq!(removed.len() as u64, freed.keys);
    assert!(removed.iter().all(|key| *key < 30), "{removed:?}");
    let published = received.0.lock().iter().flat_map(|notices| notices.keys.clone()).collect::<Vec<_>>();
    assert_eq!(published.len(), removed.len());
    assert!(published.iter().all(|notice| notice.event.unwrap().1 == "evicted"));
    assert_eq!(store.evictions.evicted_keys(), freed.keys);
    let tally = store.evictions.take_tally();
    assert_eq!((tally.keys, tally.bytes), (freed.keys, freed.bytes));
    assert_eq!(store.evictions.evicted_keys(), freed.keys, "reported keys still count");
}

#[test]
fn small_writes_to_a_full_store_share_their_evictions_and_keep_it_full() {
    const LIMIT: u64 = 1 << 20;
    let (registry, evictor, _) = registry(&[(Rule::Lru, LIMIT)], 0, 4);
    let store = registry.get(0).unwrap();
    let write = |key: &u64| {
        let (freed, _) = evictor.evict_for_write(store, (150, Arrival::Write), *key);
        set(store, &key.to_le_bytes(), 100, None, *key);
        freed.is_some()
    };
    assert!((0..10_000).filter(write).count() > 0);
    assert!((10_000..11_000).filter(write).count() < 200);
    assert!(used(store).abs_diff(LIMIT) < LIMIT / 512);
}

#[test]
fn writes_that_eviction_cannot_fit_are_refused_without_emptying_the_store() {
    let (registry, evictor, _) = registry(&[(Rule::None, 10_000), (Rule::VolatileLru, 50_000)], 0, 2);
    let (none, volatile) = (registry.get(0).unwrap(), registry.get(1).unwrap());
    set(none, b"a", 10_000, None, 0);
    let (_, reached) = evictor.evict_for_write(none, (10, Arrival::Write), 0);
    assert_eq!(reached.unwrap().reason, LimitKind::Store);
    for key in 0..50u64 {
        set(volatile, &key.to_le_bytes(), 1000, (key % 10 == 0).then_some(1_000_000), key);
    }
    let (freed, reached) = evictor.evict_for_write(volatile, (20_000, Arrival::Write), 100);
    assert_eq!((freed.unwrap().keys, reached.is_some()), (5, false), "only keys with a TTL");
    assert!((0..50u64).all(|key| (key % 10 == 0) != holds(volatile, &key.to_le_bytes())));
    set(volatile, b"more", 20_000, None, 0);
    let (_, reached) = evictor.evict_for_write(volatile, (10, Arrival::Write), 100);
    assert!(reached.is_some() && !volatile.may_evict());
    let (registry, evictor, _) = self::registry(&[(Rule::Lru, 50_000)], 0, 2);
    let store = registry.get(0).unwrap();
    (0..30u64).for_each(|key| set(store, &key.to_le_bytes(), 1000, None, key));
    let (_, reached) = evictor.evict_for_write(store, (60_000, Arrival::Write), 100);
    assert!(reached.is_some());
    assert_eq!(store.census().keys, 30, "a write that can never fit evicts nothing");
}

#[test]
fn replicated_data_neither_evicts_led_keys_nor_refuses_writes() {
    for (own_limit, limit, pressure_target) in
        [(200_000, 0, None), (0, 200_000, None), (0, 250_000, Some(200_000))]
    {
        let (registry, evictor, _) = registry_of(&[(Rule::Lru, own_limit)], limit, 16, 8);
        registry.pressure.note(Reading::default(), 0, Level::Normal, pressure_target, 0);
        registry.set_streams(Arc::new(Leader(4)));
        let store = registry.get(0).unwrap();
        let is_own =
            |key: &[u8]| registry.leads(store, store.keyspace().shard_of(store.keyspace().hashed(key).hash));
        let keys: Vec<[u8; 8]> = (0..2000u64).map(u64::to_le_bytes).collect();
        let (own, replicated): (Vec<_>, Vec<_>) = keys.into_iter().partition(|key| is_own(key));
        replicated[..300].iter().for_each(|key| set(store, key, 1000, None, 0));
        for key in &own {
            let (_, reached) = evictor.evict_for_write(store, (1000, Arrival::Write), 1);
            assert_eq!(reached, None, "replica data must not refuse a write");
            set(store, key, 1000, None, 1);
        }
        let left = own.iter().filter(|key| holds(store, *key)).count();
        assert!((70..100).contains(&left), "{left} led keys of 1000 bytes should fill half of the limit");
        assert!(replicated[..300].iter().all(|key| holds(store, key)), "only the leader evicts");
        assert!(!evictor.relieve(2, Duration::from_millis(50)).1);
        assert_eq!(own.iter().filter(|key| holds(store, *key)).count(), left);
    }
}

/// Makes the node lead one of two partitions. Their replica has room for half of what the other leader reports.
/// This node's present keys are the coldest.
fn overfill_replica(registry: &Registry, awaits_compression: bool) -> [Partition; 1] {
    const CAPACITY: u64 = 1 << 20;
    registry.set_streams(Arc::new(Leader(1)));
    let placed = |number, role, bytes| {
        let partition = Partition { group: registry.get(0).unwrap().group(), number };
        let last_access = if role == Role::Leader { 1 } else { 1_000_000 };
        let sample = Sample { keys: 5000, accesses: vec![last_access; 32], deadlines: Vec::new() };
        Placed {
            partition,
            role,
            reported: Size { bytes, evictable: bytes, ..Size::default() },
            sample,
            weight: 1,
        }
    };
    let partitions = vec![placed(0, Role::Leader, 0), placed(1, Role::Remote, 2 * CAPACITY)];
    let own = [partitions[0].partition];
    let replica = Holder {
        is_local: false,
        capacity: CAPACITY,
        configured_capacity: CAPACITY,
        process_capacity: CAPACITY,
        ceiling: CAPACITY,
        partitions: vec![0, 1],
        cold_keys: 0,
        awaits_compression,
    };
    let limit_changes = registry.capacity.limit_changes();
    registry.set_layout(Layout { partitions, holders: vec![replica], limit_changes, ..Layout::default() });
    own
}

fn led_keys<'a>(registry: &'a Registry, store: &'a Store) -> impl Iterator<Item = [u8; 8]> + 'a {
    let keys = (0_u64..).map(u64::to_le_bytes);
    keys.filter(|key| registry.leads(store, store.keyspace().shard_of(store.keyspace().hashed(key).hash)))
}

#[test]
fn only_writes_evict_for_a_replica_that_awaits_compression_and_only_their_own_size() {
    for awaits_compression in [true, false] {
        let (registry, evictor, _) = registry_of(&[(Rule::Lru, 0)], 0, 16, 2);
        let store = registry.get(0).unwrap();
        registry.set_streams(Arc::new(Leader(1)));
        led_keys(&registry, store).take(5000).for_each(|key| set(store, &key, 100, None, 1));
        let own = overfill_replica(&registry, awaits_compression);
        let mut freed = Freed::default();
        let reached = evictor.evict_for_replicas((store, &own, true), (100, Arrival::Write), 1, &mut freed);
        assert_eq!(reached, None);
        assert_eq!(freed.keys == 1, awaits_compression, "the write evicted {} keys", freed.keys);
        let (freed, _) = evictor.relieve(2, Duration::from_secs(60));
        assert_eq!(freed.keys == 0, awaits_compression, "background eviction removed {} keys", freed.keys);
    }
}

#[test]
fn a_leader_without_keys_accepts_small_evictable_writes_while_another_leader_evicts() {
    for (rule, wanted, is_accepted) in
        [(Rule::Lru, 1000, true), (Rule::Lru, 100_000, false), (Rule::VolatileLru, 1000, false)]
    {
        let (registry, evictor, _) = registry_of(&[(rule, 0)], 0, 16, 2);
        let (own, store) = (overfill_replica(&registry, false), registry.get(0).unwrap());
        for key in led_keys(&registry, store).take(100) {
            let reached = evictor.evict_for_replicas(
                (store, &own, store.evicts_any_key()),
                (wanted, Arrival::Write),
                1,
                &mut Freed::default(),
            );
            assert_eq!(reached.is_none(), is_accepted, "{rule:?}, {wanted} bytes");
            if is_accepted {
                set(store, &key, wanted as usize, None, 1);
            }
        }
        assert_eq!(store.census().keys, usize::from(is_accepted), "each write evicts the one before");
    }
}

#[test]
fn the_node_limit_evicts_from_stores_in_proportion_to_their_size() {
    let rules = [(Rule::Lru, 0), (Rule::Random, 0), (Rule::None, 0)];
    let (registry, evictor, _) = registry(&rules, 500_000, 8);
    for key in 0..100u64 {
        for (number, store) in registry.all().enumerate() {
            (0..=2 * (1 - number.min(1)))
                .for_each(|part| set(store, &[key as u8, part as u8], 500, None, key));
        }
    }
    registry.set_limit_bytes(registry.used_bytes() - 50_000);
    while registry.used_bytes() > registry.limit_bytes() {
        let (freed, more) = evictor.relieve(1000, Duration::from_secs(60));
        assert!(freed.keys > 0 && !more);
    }
    let keys: Vec<usize> = registry.all().map(|store| store.census().keys).collect();
    assert_eq!(keys[2], 100, "a store without eviction loses nothing");
    assert!(keys[0] < 275 && keys[1] < 100, "{keys:?}");
    assert!(registry.used_bytes() + 3000 > registry.limit_bytes(), "no more than needed is evicted");
}

#[test]
fn lfu_keeps_frequently_read_keys() {
    let (registry, evictor, _) = registry(&[(Rule::Lfu, 1 << 20)], 0, 2);
    let store = registry.get(0).unwrap();
    for key in 0..200u64 {
        set(store, &key.to_le_bytes(), 1000, None, 0);
        (0..if key < 100 { 5 } else { 0 }).for_each(|_| assert!(read(store, &key.to_le_bytes(), key * 100)));
    }
    let mut more = 0u64;
    while more < 800 {
        let now = 100_000 + more * 1000;
        let (_, reached) = evictor.evict_for_write(store, (5_000, Arrival::Write), now);
        assert!(reached.is_none());
        assert!(!read(store, &(1000 + more).to_le_bytes(), now), "the miss counts as an access");
        set(store, &(1000 + more).to_le_bytes(), 5000, None, now);
        more += 1;
    }
    let surviving = |keys: std::ops::Range<u64>| keys.filter(|key| holds(store, &key.to_le_bytes())).count();
    assert!(surviving(0..100) >= 95, "{} {}", surviving(0..100), surviving(100..200));
    assert!(surviving(100..200) <= 20, "{}", surviving(100..200));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn accounting_matches_a_recount_and_keys_without_a_ttl_survive(
        keys in proptest::collection::vec((0u16..400, 0usize..3000, proptest::option::of(1u64..100_000)), 1..300),
        rule in proptest::sample::select(&Rule::ALL[..]),
    ) {
        let (registry, evictor, _) = registry(&[(rule, 100_000)], 0, 4);
        let store = registry.get(0).unwrap();
        let mut lasting = std::collections::HashSet::new();
        let volatile = store.policy().is_some_and(|policy| policy.expiring_only);
        for (now, (key, bytes, deadline)) in keys.into_iter().enumerate() {
            let key = key.to_le_bytes();
            let now = now as u64 * 50;
            let (_, reached) = evictor.evict_for_write(store, (bytes as u64, Arrival::Write), now);
            if reached.is_some() {
                continue;
            }
            set(store, &key, bytes, deadline, now);
            if deadline.is_none() { lasting.insert(key) } else { lasting.remove(&key) };
        }
        if volatile || !store.evicts() {
            prop_assert!(lasting.iter().all(|key| holds(store, key)));
        } else if store.policy().is_some() {
            prop_assert!(used(store) <= 100_000 + 8192, "{}", used(store));
        }
        let (mut counted, mut bytes) = (0, 0);
        store.keyspace().scan(0, usize::MAX, |entry| {
            counted += 1;
            bytes += entry.footprint();
        });
        let census = store.census();
        prop_assert_eq!((counted, bytes), (census.keys, census.bytes));
        prop_assert!(store.keyspace().approximate_bytes().abs_diff(census.total_bytes()) <= 4 * 1024);
    }
}

#[test]
#[ignore = "too slow for `cargo test`"]
fn many_writers_stay_under_the_limit_and_leave_the_store_full() {
    const LIMIT: u64 = 4 << 20;
    let (registry, evictor, _) = registry(&[(Rule::Lru, LIMIT)], 0, 16);
    let evictor = Arc::new(evictor);
    let (done, highest, lowest) = (AtomicBool::new(false), AtomicU64::new(0), AtomicU64::new(u64::MAX));
    let store = registry.get(0).unwrap();
    std::thread::scope(|scope| {
        let writers: Vec<_> = (0..4u64)
            .map(|writer| {
                let evictor = Arc::clone(&evictor);
                scope.spawn(move || {
                    for number in 0..20_000u64 {
                        let bytes = (number * 7919 % 1500) as usize;
                        let (_, reached) =
                            evictor.evict_for_write(store, (bytes as u64 + 16, Arrival::Write), number);
                        assert!(reached.is_none());
                        set(store, &(writer << 32 | number).to_le_bytes(), bytes, None, number);
                    }
                })
            })
            .collect();
        scope.spawn(|| {
            let mut full = false;
            while !done.load(Relaxed) {
                let now = used(store);
                full |= now > LIMIT * 9 / 10;
                highest.fetch_max(now, Relaxed);
                if full {
                    lowest.fetch_min(now, Relaxed);
                }
                std::thread::yield_now();
            }
        });
        let outcomes: Vec<_> = writers.into_iter().map(|writer| writer.join()).collect();
        done.store(true, Relaxed);
        outcomes.into_iter().for_each(Result::unwrap);
    });
    let (highest, lowest) = (highest.load(Relaxed), lowest.load(Relaxed));
    // A writer that is preempted between evicting and writing can overshoot the limit.
    assert!(highest <= LIMIT + (256 << 10), "{highest}");
    assert!(lowest >= LIMIT * 85 / 100, "{lowest}");
}

#[test]
fn a_missed_memory_pressure_target_does_not_refuse_writes() {
    const MB: u64 = 1 << 20;
    for (rule, evicts) in [(Rule::None, false), (Rule::VolatileLru, false), (Rule::Lru, true)] {
        let mut config = Config::default();
        config.cache.shards = 4;
        config.stores[0].eviction = rule;
        let limit = ProcessLimit { bytes: 100 * MB, source: LimitSource::Configured };
        let registry =
            Arc::new(Registry::new(&config.stores, &config.cache, HashSeed(11)).with_process_limit(limit));
        let evictor = Evictor::new(Arc::clone(&registry), Arc::new(RecordingListener::default()));
        let store = registry.get(0).unwrap();
        for n in 0..2000_u32 {
            set(store, &n.to_be_bytes(), 1000, None, 0);
        }
        let data = used(store);
        let reading = Reading { resident_bytes: 86 * MB, allocated_bytes: 81 * MB };
        registry.pressure.note(reading, data, Level::High, None, 100);
        assert!(registry.eviction_target_bytes() < data, "{rule:?}");
        let (freed, reached) = evictor.evict_for_write(store, (100, Arrival::Write), 1);
        assert_eq!(reached, None, "{rule:?}");
        assert_eq!(freed.is_some_and(|freed| freed.keys > 0), evicts, "{rule:?}");
        registry.set_limit_bytes(data - 1);
        let (_, reached) = evictor.evict_for_write(store, (100, Arrival::Write), 1);
        let refused = reached.map(|reached| (reached.reason, reached.limit_bytes));
        assert_eq!(refused, (!evicts).then_some((LimitKind::Node, data - 1)), "{rule:?}");
    }
}
