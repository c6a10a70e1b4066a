//! Gives the workload statistics what they need to know about the stores.

use std::sync::Arc;

use hypercache_data::keyspace::compression::Trial;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::{Census, Keyspace};
use hypercache_diagnosis_workload::prediction::{Basis, HORIZON, Prediction};
use hypercache_diagnosis_workload::prefixes::Measurable;

use crate::{Registry, Store};

struct Measured<'a> {
    registry: &'a Registry,
    store: &'a Store,
}

impl Measurable for Measured<'_> {
    fn keyspace(&self) -> &Keyspace {
        self.store.keyspace()
    }

    fn leads(&self, shard: usize) -> bool {
        self.registry.leads(self.store, shard)
    }

    fn incarnation(&self) -> u32 {
        self.store.selected().incarnation
    }

    fn evicts_without_ttl(&self, key: &[u8]) -> bool {
        self.store.evicts_without_ttl(key)
    }

    fn compression_trial(&self) -> Option<Arc<Trial>> {
        self.store.compression_trial()
    }

    fn own_census(&self) -> Census {
        self.registry.own_census(self.store)
    }
}

impl Registry {
    /// See `Prefixes::tick`.
    pub fn tick_patterns(&self, store: &Store, now: UnixMillis) {
        store.prefixes.tick(&Measured { registry: self, store }, &self.prefix_settings, now);
    }

    /// See `Prefixes::refresh_if_small`.
    pub fn refresh_patterns_if_small(&self, store: &Store, now: UnixMillis) {
        store.prefixes.refresh_if_small(&Measured { registry: self, store }, &self.prefix_settings, now);
    }

    /// What counts as a store's current size, and that size in bytes, including hash tables. Takes no lock.
    pub fn current_size(&self, store: &Store) -> (Basis, u64) {
        let used = store.census().total_bytes() as u64;
        if store.limit_bytes() > 0 {
            return (Basis::StoreLimit, store.limit_bytes());
        }
        match self.limit_bytes() {
            0 => (Basis::UsedBytes, used),
            _ if !store.evicts() && self.budget_bytes() > 0 => {
                let others = self.shared_fixed_bytes().saturating_sub(used);
                (Basis::NodeLimit, self.shared_limit_bytes().saturating_sub(others).max(used))
            }
            limit => {
                let others = self.used_bytes().saturating_sub(used);
                (Basis::NodeLimit, limit.saturating_sub(others).max(used))
            }
        }
    }

    /// Returns `None` if keys are not sampled.
    pub fn prediction(&self, store: &Store) -> Option<Prediction> {
        Prediction::of(store.keyspace(), self.current_size(store))
    }

    /// Ages the samples of the miss-ratio curves. Call it once per second.
    pub fn age_curves(&self) {
        for store in self.all() {
            let (_, bytes) = self.current_size(store);
            store.keyspace().tick(bytes.saturating_mul(HORIZON));
        }
    }
}

#[cfg(test)]
mod tests {
    use hypercache_config as config;
    use hypercache_config::Config;
    use hypercache_data::keyspace::key::HashSeed;
    use hypercache_data::value::string::Str;
    use hypercache_diagnosis_workload::prediction::SIZES;

    use super::*;

    fn fill(registry: &Registry, store: usize, keys: u64) {
        let keyspace = registry.get(store).unwrap().keyspace();
        for n in 0..keys {
            let key = format!("k{n}");
            let key = keyspace.hashed(key.as_bytes());
            keyspace.lock(keyspace.shard_of(key.hash)).set(key, Str::new(&[0; 100]).into(), None, 0);
        }
    }

    #[test]
    fn the_current_size_is_the_limit_or_the_used_memory() {
        let mut config = Config::default();
        config.stores.push(config::Store { max_memory: 1 << 20, ..config::Store::named("own".to_owned()) });
        let registry = Registry::new(&config.stores, &config.cache, HashSeed(5));
        fill(&registry, 0, 10);
        fill(&registry, 1, 5);
        let (free, own) = (registry.get(0).unwrap(), registry.get(1).unwrap());
        let used = |store: &Store| store.census().total_bytes() as u64;
        assert_eq!(registry.current_size(free), (Basis::UsedBytes, used(free)));
        registry.set_limit_bytes(1 << 21);
        assert_eq!(registry.current_size(free), (Basis::NodeLimit, (1 << 21) - own.limit_bytes()));
        assert_eq!(registry.current_size(own), (Basis::StoreLimit, 1 << 20));
        registry.set_limit_bytes(1);
        assert_eq!(
            registry.current_size(free),
            (Basis::NodeLimit, used(free)),
            "never less than the used memory"
        );
    }

    #[test]
    fn more_memory_predicts_a_higher_hit_ratio() {
        let config = Config::default();
        let registry = Registry::new(&config.stores, &config.cache, HashSeed(5));
        fill(&registry, 0, 1000);
        let keyspace = registry.get(0).unwrap().keyspace();
        // With cyclic access, a store that is one key too small has no hits.
        for _ in 0..4 {
            for n in 0..1000 {
                let key = format!("k{n}");
                let key = keyspace.hashed(key.as_bytes());
                keyspace.lock(keyspace.shard_of(key.hash)).looked_up(key, true, 0);
            }
        }
        registry.age_curves();
        let prediction = registry.prediction(registry.get(0).unwrap()).unwrap();
        let ratios = SIZES.map(|(_, halves)| prediction.hit_ratio(halves).unwrap().round());
        assert_eq!((ratios[0], ratios[2], ratios[3]), (0.0, 1.0, 1.0));
        assert_eq!(prediction.curve.lookups, 4000.0);
        let mut off = config.cache;
        off.miss_ratio_curves = false;
        let registry = Registry::new(&config.stores, &off, HashSeed(5));
        registry.age_curves();
        assert_eq!(registry.prediction(registry.get(0).unwrap()), None);
    }
}
