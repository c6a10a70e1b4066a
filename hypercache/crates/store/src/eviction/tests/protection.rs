//! Every policy spares the protected keys on every path that evicts.

use super::*;

const POLICIES: [Rule; 7] = [
    Rule::Lru,
    Rule::Lfu,
    Rule::Random,
    Rule::VolatileLru,
    Rule::VolatileLfu,
    Rule::VolatileRandom,
    Rule::VolatileTtl,
];
const PROTECTED_KEYS: usize = 2970;
const OTHER_KEYS: usize = 30;
const NOW: u64 = 10_000;

fn protect(registry: &Registry, prefixes: &str) {
    registry.alter(b"0", |rules| rules.no_evict_prefixes = prefixes.parse().unwrap()).unwrap();
}

/// Writes protected keys that every policy would evict first, and a hundredth as many unprotected keys.
fn fill(store: &Store) {
    (0..PROTECTED_KEYS).for_each(|key| set(store, format!("job:{key}").as_bytes(), 100, Some(50_000), 0));
    (0..OTHER_KEYS).for_each(|key| set(store, format!("page:{key}").as_bytes(), 100, Some(90_000), NOW));
}

fn limit_store(registry: &Registry, bytes: u64) {
    registry.alter(b"0", |rules| rules.max_memory = bytes).unwrap();
}

fn write_until_refused(registry: &Registry, evictor: &Evictor) {
    let store = registry.get(0).unwrap();
    let is_refused = |_| evictor.evict_for_write(store, (100, Arrival::Write), NOW).1.is_some();
    assert!((0..=OTHER_KEYS).any(is_refused), "no write was refused");
}

/// Asks for much more memory than the unprotected keys have.
type Path = fn(&Arc<Registry>, &Evictor);

const PATHS: [(&str, Path); 5] = [
    ("a write at the store's limit", |registry, evictor| {
        limit_store(registry, 100_000);
        write_until_refused(registry, evictor);
    }),
    ("a write at the node's limit", |registry, evictor| {
        registry.set_limit_bytes(100_000);
        write_until_refused(registry, evictor);
    }),
    ("the background, at the store's limit", |registry, evictor| {
        limit_store(registry, 100_000);
        assert!(!evictor.relieve(NOW, Duration::from_secs(600)).1, "the thread would spin");
    }),
    ("the background, at the node's limit", |registry, evictor| {
        registry.set_limit_bytes(100_000);
        assert!(!evictor.relieve(NOW, Duration::from_secs(600)).1, "the thread would spin");
    }),
    ("recovery", |registry, _| {
        Evictor::for_recovery(Arc::clone(registry), Box::new(|_, _| {})).evict_loaded(u64::MAX, NOW);
    }),
];

#[test]
#[ignore = "too slow for `cargo test`"]
fn every_path_evicts_all_other_keys_and_no_protected_key() {
    for (policy, (name, path)) in POLICIES.into_iter().flat_map(|policy| PATHS.map(|path| (policy, path))) {
        for has_stale_pool in [false, true] {
            let (registry, evictor, _) = registry(&[(policy, 0)], 0, 4);
            let store = registry.get(0).unwrap();
            if has_stale_pool {
                fill(store);
                evictor.evict_loaded(2000, NOW);
            }
            protect(&registry, "job:");
            fill(store);
            assert_eq!(store.keyspace().protected().keys, PROTECTED_KEYS);
            path(&registry, &evictor);
            let protected = (0..PROTECTED_KEYS).filter(|key| holds(store, format!("job:{key}").as_bytes()));
            let counts = (protected.count(), store.census().keys);
            assert_eq!(counts, (PROTECTED_KEYS, PROTECTED_KEYS), "{policy:?}, {name}");
            assert!(!store.may_evict() && store.protected_bytes() == used(store), "{policy:?}, {name}");
        }
    }
}

#[test]
#[ignore = "too slow for `cargo test`"]
fn no_write_is_refused_while_a_hundredth_of_the_keys_is_unprotected() {
    for policy in POLICIES {
        let (registry, evictor, _) = registry(&[(policy, 0)], 0, 4);
        let store = registry.get(0).unwrap();
        protect(&registry, "job:");
        fill(store);
        let limit = used(store);
        limit_store(&registry, limit);
        for key in 0..3000 {
            let (_, reached) = evictor.evict_for_write(store, (150, Arrival::Write), NOW);
            assert!(reached.is_none(), "{policy:?}: write {key} was refused");
            set(store, format!("new:{key}").as_bytes(), 100, Some(90_000), NOW);
            assert!(used(store) <= limit + 2048, "{policy:?}");
        }
        assert_eq!(store.keyspace().protected().keys, PROTECTED_KEYS, "{policy:?}");
    }
}

#[test]
fn keys_become_evictable_again_without_their_prefix() {
    let (registry, evictor, _) = registry(&[(Rule::Lru, 100_000)], 0, 4);
    let store = registry.get(0).unwrap();
    protect(&registry, "job: page:");
    fill(store);
    write_until_refused(&registry, &evictor);
    protect(&registry, "page:");
    evictor.relieve(NOW, Duration::from_secs(600));
    assert!(used(store) <= 100_000);
    assert_eq!(store.keyspace().protected().keys, OTHER_KEYS);
}

#[test]
fn leaders_do_not_count_protected_keys_as_evictable() {
    let (registry, _, _) = registry(&[(Rule::Lru, 0)], 0, 4);
    let store = registry.get(0).unwrap();
    protect(&registry, "job:");
    fill(store);
    let partition = registry.section(store, 0).partition;
    let size = registry.size_of(partition);
    assert_eq!((size.bytes, size.fixed()), (used(store), store.protected_bytes()));
    let sample = registry.sample_of(partition, NOW);
    assert_eq!(sample.keys, OTHER_KEYS as u64);
    assert!(!sample.accesses.is_empty() && sample.accesses.iter().all(|time| *time == NOW), "{sample:?}");
}
