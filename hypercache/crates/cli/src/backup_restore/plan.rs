//! Decides which store of the target receives each store of a dataset.

use std::collections::BTreeMap;

use hypercache_config::index::StoredIndex;
use hypercache_config::{
    Eviction, NO_EVICT_PREFIXES_KEY, PARTITIONS_MAX, PlacementGroup, STORES_MAX, Store,
    VALUE_COMPRESSION_KEY, database,
};
use hypercache_persistence_files::backup::StoreInfo;
use hypercache_persistence_files::backup::inventory::Inventory;

use crate::backup_restore::survey::{Survey, Usage};

/// Where the data goes.
#[derive(Debug, Default)]
pub struct Plan {
    /// The target's index for each index of the dataset.
    pub destinations: BTreeMap<usize, usize>,
    /// The target's index of the one store that is written, if the others stay as they are.
    pub only: Option<usize>,
    /// The stores to create.
    pub new_stores: Vec<StoreInfo>,
    /// The existing stores whose settings change.
    pub altered_stores: Vec<StoreInfo>,
    /// The search indexes to create, by the target's store index.
    pub indexes: BTreeMap<usize, Vec<StoredIndex>>,
    /// Differences between the source and the target that the operator should know.
    pub warnings: Vec<String>,
    /// The target's stores after the restore, by index.
    pub(super) stores: BTreeMap<usize, Store>,
}

pub(super) fn is_session_store(store: &Store) -> bool {
    store.eviction == Eviction::Session
}

impl Plan {
    /// The settings of a destination.
    pub fn store(&self, index: usize) -> &Store {
        &self.stores[&index]
    }

    pub(super) fn stores(&self) -> impl Iterator<Item = &Store> {
        self.stores.values()
    }

    pub(super) fn destination(&self, source: usize) -> Result<usize, String> {
        self.destinations.get(&source).copied().ok_or_else(|| "keys belong to an unknown store".to_owned())
    }

    /// The memory of the keys in `sizes` that go into a store of the target.
    pub(super) fn bytes_for(&self, index: usize, sizes: &BTreeMap<usize, Usage>) -> u64 {
        let sources = sizes.iter().filter(|(source, _)| self.destinations.get(source) == Some(&index));
        sources.map(|(_, usage)| usage.total_bytes()).sum()
    }

    /// What each node would hold of a store, replicas included.
    pub(super) fn shares<'a>(
        &self,
        index: usize,
        usage: &Usage,
        target: &'a Inventory,
    ) -> Result<BTreeMap<&'a str, u64>, String> {
        let store = &self.stores[&index];
        let partitions = placement(target, store.group(index));
        if partitions.is_empty() {
            return Err(format!("store {} has no partitions", store.name));
        }
        let sizes = if is_session_store(store) { &usage.session_bytes } else { &usage.bytes };
        let mut shares = BTreeMap::<&str, u64>::new();
        for (number, bytes) in sizes.iter().enumerate() {
            for &node in &partitions[number * partitions.len() / PARTITIONS_MAX] {
                *shares.entry(node).or_default() += bytes;
            }
        }
        Ok(shares)
    }

    /// Makes the plan, or explains why the target's stores cannot take the data.
    pub fn new(survey: &Survey, target: &Inventory) -> Result<Self, String> {
        if target.is_following {
            return Err("the target follows a Redis primary; send it REPLICAOF NO ONE first".to_owned());
        }
        let mut plan = Self::default();
        for store in &target.catalog.stores {
            plan.stores.insert(store.index, store.parse()?);
        }
        let sources: Vec<_> =
            survey.contents.stores.iter().filter(|store| !survey.excluded.contains(&store.index)).collect();
        // Match stores by name first, so that a numbered database does not take the index of a named store.
        for source in sources.iter().filter(|source| source.index != 0) {
            if let Some((index, _)) = plan.stores.iter().find(|(_, store)| store.name == source.name) {
                plan.destinations.insert(source.index, *index);
            }
        }
        let mut displaced = Vec::new();
        for &source in &sources {
            let index = source.index;
            if plan.destinations.contains_key(&index) {
                continue;
            }
            let is_unclaimed = plan.destinations.values().all(|taken| *taken != index);
            if index < STORES_MAX && !plan.stores.contains_key(&index) {
                plan.create(source, index, survey, target)?;
            } else if index >= STORES_MAX || !database::is_numbered(index, &source.name) {
                displaced.push(source);
            } else if is_unclaimed && database::is_numbered(index, &plan.stores[&index].name) {
                plan.destinations.insert(index, index);
            } else if survey.usage.contains_key(&index) || !source.indexes.is_empty() {
                return Err(format!(
                    "database {index} would go into the store {}, which has its index on the target; drop that \
                     store, or create it with another INDEX",
                    plan.stores[&index].name
                ));
            }
        }
        for source in displaced {
            let free = (target.databases..STORES_MAX).find(|index| !plan.stores.contains_key(index));
            // Only a database beyond the limit of stores may take the index of another database.
            let unused = (0..target.databases).rfind(|index| !plan.stores.contains_key(index));
            let index = free.or(unused.filter(|_| source.index >= STORES_MAX)).ok_or_else(|| {
                format!("cannot create store {}: no index above the numbered databases is free", source.name)
            })?;
            plan.create(source, index, survey, target)?;
        }
        for source in sources.iter().filter(|source| survey.usage.contains_key(&source.index)) {
            plan.compare(source)?;
        }
        plan.only = plan.destinations.values().next().copied().filter(|_| target.catalog.is_partial);
        Ok(plan)
    }

    /// Plans a new store with the source's settings. A setting that the store shared with the source's default store is
    /// taken from the target's default store instead. This applies to every setting of a numbered database, and to the
    /// persistence, replication factor and sharding of a named store.
    fn create(
        &mut self,
        source: &StoreInfo,
        index: usize,
        survey: &Survey,
        target: &Inventory,
    ) -> Result<(), String> {
        let default = self.stores.get(&0).ok_or("the target has no default store")?;
        let mut info = StoreInfo { name: source.name.clone(), ..StoreInfo::of(0, index, default) };
        let source_default = survey.contents.stores.iter().find(|store| store.index == 0);
        for (key, value) in &source.settings {
            let may_follow = database::is_numbered(source.index, &source.name)
                || ["persistence", "replication_factor"].contains(&key.as_str());
            let is_shared = match source_default {
                Some(store) => store.settings.get(key) == Some(value),
                None => key == "replication_factor" && !source.has_own_placement,
            };
            if !may_follow || !is_shared {
                info.settings.insert(key.clone(), value.clone());
            }
        }
        info.settings.remove(NO_EVICT_PREFIXES_KEY);
        let mut store = info.parse()?;
        let is_sharded = |store: &StoreInfo| !store.settings.contains_key("sharded");
        let follows = database::is_numbered(source.index, &source.name)
            || source_default.map_or(!source.has_own_placement, |it| is_sharded(it) == is_sharded(source));
        store.sharded = if follows { default.sharded } else { is_sharded(source) };
        let compression = |store: &StoreInfo| store.settings.get(VALUE_COMPRESSION_KEY).cloned();
        let follows = database::is_numbered(source.index, &source.name)
            && source_default.and_then(compression) == compression(source);
        store.value_compression =
            if follows { default.value_compression } else { source.parse()?.value_compression };
        // Only a numbered database without prefixes of its own takes the prefixes of the target's default store.
        let own = source.parse()?.no_evict_prefixes;
        let follows =
            own.is_empty() && !is_session_store(&store) && database::is_numbered(source.index, &source.name);
        store.no_evict_prefixes = if follows { default.no_evict_prefixes.clone() } else { own };
        let factors = target.replicas.keys().map(|group| group.factor());
        let possible = factors.filter(|factor| *factor <= store.replication_factor).max();
        let factor = possible.unwrap_or(default.replication_factor);
        if factor != store.replication_factor {
            let (name, wanted) = (&store.name, store.replication_factor);
            self.warnings.push(format!("store {name} gets replication factor {factor} instead of {wanted}"));
            store.replication_factor = factor;
        }
        let copies_budget =
            database::is_numbered(index, &store.name) && store.max_memory == default.max_memory;
        self.stores.insert(index, store.clone());
        if copies_budget && self.check_budgets(target, &|_| false).is_err() {
            // `SELECT` does the same.
            store.max_memory = 0;
        }
        self.new_stores.push(StoreInfo::of(0, index, &store));
        self.stores.insert(index, store);
        self.destinations.insert(source.index, index);
        Ok(())
    }

    /// Compares a store that has keys with its destination.
    fn compare(&mut self, source: &StoreInfo) -> Result<(), String> {
        let index = self.destinations[&source.index];
        let (name, store) = (&store_name(source), &self.stores[&index]);
        if index != source.index {
            self.warnings.push(format!("{name} has index {index} on the target instead of {}", source.index));
        }
        if source.settings.is_empty() {
            return Ok(());
        }
        let original = source.parse()?;
        if is_session_store(&original) != is_session_store(store) {
            let (before, after) = (original.eviction.redis_name(), store.eviction.redis_name());
            return Err(format!(
                "{name} has eviction {before} in the archive but {after} on the target, which would change its \
                 TTLs; use session eviction for both or neither"
            ));
        }
        Ok(())
    }
}

/// The nodes of each partition of a group. A group that does not exist yet is assumed to be spread evenly.
fn placement(target: &Inventory, group: PlacementGroup) -> Vec<Vec<&str>> {
    if let Some(partitions) = target.replicas.get(&group) {
        return partitions.iter().map(|nodes| nodes.iter().map(String::as_str).collect()).collect();
    }
    let (nodes, count) = (target.nodes.keys().map(String::as_str), target.nodes.len());
    let replicas = |first| nodes.clone().cycle().skip(first).take(count.min(group.factor().into())).collect();
    (0..group.partitions(count)).map(replicas).collect()
}

fn store_name(store: &StoreInfo) -> String {
    if store.settings.is_empty() {
        format!("database {}", store.index)
    } else {
        format!("store {}", store.name)
    }
}
