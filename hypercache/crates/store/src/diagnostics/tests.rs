use hypercache_config::Config;
use hypercache_data::keyspace::departure::Departure;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::value::string::Str;

use super::*;
use crate::Store;

const MB: u64 = 1 << 20;

fn registry(limit: u64) -> Registry {
    let config = Config::default();
    let limit = config::ProcessLimit { bytes: limit, source: config::LimitSource::Configured };
    Registry::new(&config.stores, &config.cache, HashSeed(7)).with_process_limit(limit)
}

fn grow_to(registry: &Registry, stores: usize) {
    for number in registry.count()..stores {
        registry
            .create_at(Some(number), None, config::Store::named(format!("s{number}")), |_, _| {})
            .unwrap();
    }
}

fn sizes(registry: &Registry) -> (usize, usize) {
    let setup = registry.get(0).unwrap().keyspace().setup();
    (setup.miss_history, setup.key_journal)
}

/// Writes and evicts keys, which fills the history, the journal and the sample.
fn churn(store: &Store, keys: usize) {
    let keyspace = store.keyspace();
    for key in (0..keys).map(|number| format!("key:{number}")) {
        let key = keyspace.hashed(key.as_bytes());
        let mut shard = keyspace.lock(keyspace.shard_of(key.hash));
        shard.set(key, Str::Int(1).into(), None, 1);
        shard.journal().written(key.hash, 64, None, true, 1);
        shard.remove(key, Departure::Evicted);
    }
}

fn held_bytes(registry: &Registry) -> u64 {
    registry.all().map(|store| store.keyspace().recall_bytes() as u64).sum()
}

#[test]
fn stores_have_the_default_sizes_while_those_fit() {
    for (limit, stores, expected) in [
        (128 * MB, 1, (1 << 20, 16_384)),
        (8192 * MB, 64, (1 << 20, 16_384)),
        (0, 64, (1 << 20, 16_384)),
        (128 * MB, 2, (512 << 10, 8192)),
        (128 * MB, 16, (64 << 10, 1024)),
        (32 * MB, 64, (4 << 10, 64)),
    ] {
        let registry = registry(limit);
        grow_to(&registry, stores);
        assert_eq!(sizes(&registry), expected, "{stores} stores in {limit} bytes");
        assert!(registry.all().all(|store| store.rules().key_journal == 16_384));
    }
}

#[test]
fn full_diagnostics_stay_within_the_budget_as_stores_are_added() {
    let registry = registry(128 * MB);
    for (stores, keys) in [(1, 60_000), (16, 8000), (64, 2000)] {
        grow_to(&registry, stores);
        registry.all().for_each(|store| churn(store, keys));
        let held = held_bytes(&registry);
        assert!((2 * MB..=5 * MB).contains(&held), "{stores} stores hold {held} bytes");
    }
}

#[test]
fn a_locked_shard_follows_later_and_dropping_stores_restores_the_share() {
    let registry = registry(128 * MB);
    let keyspace = registry.get(0).unwrap().keyspace();
    churn(registry.get(0).unwrap(), 40_000);
    let mut locked = keyspace.lock(0);
    grow_to(&registry, 16);
    assert_eq!(locked.journal().bytes(), 256 * 48);
    drop(locked);
    tick(&registry);
    assert_eq!(keyspace.lock(0).journal().bytes(), 16 * 48);
    for number in 1..16 {
        registry.remove(format!("s{number}").as_bytes(), |_| {}).unwrap();
    }
    tick(&registry);
    assert_eq!(sizes(&registry), (1 << 20, 16_384));
}

#[test]
fn settings_above_the_default_or_below_the_share_apply_unchanged() {
    let registry = registry(128 * MB);
    registry.alter(b"0", |rules| (rules.miss_history, rules.key_journal) = (8 * MB, 0)).unwrap();
    grow_to(&registry, 16);
    assert_eq!(sizes(&registry), (8 << 20, 0));
}
