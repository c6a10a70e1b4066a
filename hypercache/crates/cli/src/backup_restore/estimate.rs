//! Estimates the memory of a dataset on the target, with its tables and after compression.
//!
//! The survey measures keys and values. An archive also records what its source has measured, which makes the estimate
//! for a node's own backup exact. Only what that record does not cover is calculated or sampled.

mod sampled;

use std::collections::BTreeMap;

use hypercache_config::index::StoredIndex;
use hypercache_config::{Eviction, Store};
use hypercache_persistence_files::backup::catalog::StoreMemory;
use hypercache_persistence_files::backup::inventory::Inventory;
use hypercache_persistence_files::backup::{Dataset, StoreInfo};

use crate::backup_restore::estimate::sampled::Sampled;
use crate::backup_restore::plan::Plan;
use crate::backup_restore::survey::{SLOT_BYTES, Survey, Usage};

/// The bytes that each key adds to the frequency sketch.
const LFU_BYTES: f64 = 4.0;
/// The most bytes that each key adds to a key filter.
const FILTER_BYTES: f64 = 4.0;
/// How much the hash table's bytes per key can vary with its load factor.
const TABLE_VARIATION_BYTES: f64 = 16.0;
/// A measurement is outdated if the store has grown by more than this factor during the backup.
const GROWTH_MAX: f64 = 1.0625;

/// The size of each store, by its index in the dataset.
pub type Sizes = BTreeMap<usize, Usage>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bound {
    /// The data needs at least this much memory.
    Lower,
    /// The data needs this much memory, or a little less.
    Upper,
}

pub struct Estimate<'a> {
    pub plan: &'a Plan,
    pub survey: &'a Survey,
    /// What the tables add to each key beyond `SLOT_BYTES`, by the store's index in the dataset.
    table_bytes: BTreeMap<usize, f64>,
    /// The bytes of the keys that cannot be evicted, and of all keys, by the target's index. It has only the stores
    /// in which that depends on the key.
    fixed: BTreeMap<usize, (u64, u64)>,
}

type KeyFilter<'a> = &'a dyn Fn(&[u8]) -> bool;

/// Which keys of a dataset are written, and which search indexes cover them.
pub struct Selection<'a> {
    /// None for all keys.
    pub keys: Option<KeyFilter<'a>>,
    pub keeps_indexes: bool,
}

fn is_lfu(store: &Store) -> bool {
    matches!(store.eviction, Eviction::Lfu | Eviction::VolatileLfu)
}

fn contains<'a>(indexes: impl IntoIterator<Item = &'a StoredIndex>, index: &StoredIndex) -> bool {
    indexes.into_iter().any(|other| other.args == index.args)
}

impl<'a> Estimate<'a> {
    /// Estimates from the survey alone, for keys that cannot be read in advance. Omits search indexes and sessions.
    pub fn of_keys(plan: &'a Plan, survey: &'a Survey) -> Self {
        let mut estimate = Self { plan, survey, table_bytes: BTreeMap::new(), fixed: BTreeMap::new() };
        estimate.stores().for_each(|(source, store)| estimate.add_tables(source, store, None));
        estimate
    }

    /// Reads the dataset again if it has search indexes or sessions that its source has not measured.
    pub fn of(
        (plan, survey): (&'a Plan, &'a Survey),
        dataset: &mut dyn Dataset,
        target: &Inventory,
        selection: &Selection<'_>,
    ) -> Result<Self, String> {
        let mut estimate = Self { plan, survey, table_bytes: BTreeMap::new(), fixed: BTreeMap::new() };
        let mut samples = BTreeMap::new();
        let mut reports = target.nodes.values().flat_map(|node| node.stores.values());
        let has_budgets = plan.stores().any(|it| it.max_memory > 0) || reports.any(|it| it.max_memory > 0);
        for (source, store) in estimate.stores() {
            let index = plan.destination(source.index)?;
            let kept = target.catalog.stores.iter().filter(|it| selection.keeps_indexes && it.index == index);
            let planned = plan.indexes.get(&index).into_iter().flatten();
            let mut indexes: Vec<_> = kept.flat_map(|it| &it.indexes).chain(planned).collect();
            let is_session_store = store.eviction == Eviction::Session;
            // The mean of all keys is misleading for a subset, if only some keys are indexed or share a session.
            let is_uniform = source.indexes.is_empty() && !is_session_store;
            let measured = estimate.measured(source).filter(|_| {
                (selection.keys.is_none() || is_uniform)
                    && source.indexes.iter().all(|index| contains(indexes.iter().copied(), index))
            });
            estimate.add_tables(source, store, measured);
            indexes.retain(|index| measured.is_none() || !contains(&source.indexes, index));
            let sample = Sampled::new(&indexes, is_session_store && measured.is_none());
            if store.max_memory == 0 && store.evicts_only_some() && has_budgets {
                estimate.fixed.insert(index, (0, 0));
            }
            samples.extend(sample.map(|sample| (source.index, sample)));
        }
        if !samples.is_empty() || !estimate.fixed.is_empty() {
            dataset.scan(&mut |store, key| {
                let is_selected = selection.keys.is_none_or(|selects| selects(key.name));
                if let Some(sample) = samples.get_mut(&store).filter(|_| is_selected) {
                    sample.add(&key, target.catalog.time);
                }
                if let Some(index) = plan.destinations.get(&store).filter(|_| is_selected)
                    && let Some((fixed, all)) = estimate.fixed.get_mut(index)
                {
                    *fixed +=
                        key.bytes * u64::from(!plan.store(*index).evicts(key.name, key.deadline.is_some()));
                    *all += key.bytes;
                }
                Ok(())
            })?;
        }
        for (source, sample) in samples {
            *estimate.table_bytes.entry(source).or_default() += sample.bytes_per_key();
        }
        Ok(estimate)
    }

    /// The share of a destination's new data that it cannot evict. Keys that were not read count as such, if any can.
    pub fn fixed_share(&self, index: usize) -> f64 {
        let store = self.plan.store(index);
        let unread = f64::from(store.eviction == Eviction::None || store.evicts_only_some());
        self.fixed.get(&index).map_or(unread, |(fixed, all)| *fixed as f64 / (*all).max(1) as f64)
    }

    /// The stores that have keys, each with its destination.
    fn stores(&self) -> impl Iterator<Item = (&'a StoreInfo, &'a Store)> + use<'a> {
        let (plan, survey) = (self.plan, self.survey);
        let sources = survey.contents.stores.iter().filter(|source| survey.usage.contains_key(&source.index));
        sources.filter_map(|source| Some((source, plan.store(*plan.destinations.get(&source.index)?))))
    }

    fn keys(&self, source: &StoreInfo) -> f64 {
        self.survey.usage.get(&source.index).map_or(0, |usage| usage.keys).max(1) as f64
    }

    fn measured(&self, source: &StoreInfo) -> Option<StoreMemory> {
        source.memory.filter(|memory| self.keys(source) <= memory.keys as f64 * GROWTH_MAX)
    }

    fn add_tables(&mut self, source: &StoreInfo, store: &Store, measured: Option<StoreMemory>) {
        let mut bytes = match measured {
            Some(memory) => (memory.table_bytes as f64 / memory.keys as f64 - SLOT_BYTES as f64).max(0.0),
            None => {
                self.survey.table_bytes.get(&source.index).map_or(0.0, |it| *it as f64 / self.keys(source))
            }
        };
        let original = measured.and_then(|_| source.parse().ok());
        if is_lfu(store) && !original.as_ref().is_some_and(is_lfu) {
            bytes += LFU_BYTES;
        }
        if store.cuckoo_filter.is_some() && original.is_none_or(|it| it.cuckoo_filter.is_none()) {
            bytes += FILTER_BYTES;
        }
        self.table_bytes.insert(source.index, bytes);
    }

    /// The size of some keys of the dataset, without compression.
    pub fn with_tables(&self, mut sizes: Sizes, bound: Bound) -> Sizes {
        let uncertain = if bound == Bound::Lower { TABLE_VARIATION_BYTES } else { 0.0 };
        for (source, usage) in &mut sizes {
            let bytes = self.table_bytes.get(source).map_or(0.0, |bytes| (bytes - uncertain).max(0.0));
            usage.add_to_each_key(bytes);
        }
        sizes
    }

    /// The size of the whole dataset, if the destinations that `compresses` selects compress their values.
    pub fn sizes(&self, bound: Bound, compresses: impl Fn(&Store) -> bool) -> Sizes {
        let mut sizes = self.survey.usage.clone();
        for (source, _) in self.stores().filter(|(_, store)| compresses(store)) {
            let Some(usage) = sizes.get_mut(&source.index) else { continue };
            let saved = self.saved_in_source(source, usage);
            for candidates in self.survey.candidates.get(&source.index).into_iter().flatten() {
                candidates.subtract_saving(usage, bound, saved);
            }
        }
        self.with_tables(sizes, bound)
    }

    /// The bytes of `usage` that compression saves, if the target compresses as well as the source did.
    fn saved_in_source(&self, source: &StoreInfo, usage: &Usage) -> u64 {
        let Some(memory) = self.measured(source).filter(|memory| memory.saved_bytes > 0) else { return 0 };
        let plain = usage.total_bytes().saturating_sub(SLOT_BYTES * usage.keys) as f64;
        let by_keys = usage.keys as f64 / memory.keys as f64;
        let by_size = plain / (memory.entry_bytes + memory.saved_bytes) as f64;
        (plain - memory.entry_bytes as f64 * by_keys.max(by_size)) as u64
    }
}
