//! The stores of a standalone node: stores each change to them, and restores them at the next start.
//!
//! A setting keeps the value that a command gave it, until the configuration changes that setting. A store keeps its index.

use std::collections::BTreeMap;

use hypercache_config as config;
use hypercache_config::{Config, NO_EVICT_PREFIXES_KEY, PersistenceMode, database};
use hypercache_persistence_files::Manifest;
use hypercache_store::lifecycle::Refusal;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;

use crate::NodeState;
use crate::budgets::{BudgetCheck, NodeLimit};
use crate::config::configured::words_of;
use crate::config::overrides;
use crate::config::record::{Record, StoreRecord};

/// What a command is about to do.
pub(crate) enum Intent<'a> {
    /// Create or alter a store.
    Put(&'a config::Store),
    Drop(&'a str),
}

/// Checks and stores a change before `apply` makes it, so that a failing disk refuses it whole.
pub(crate) fn change<T>(
    node: &NodeState,
    intent: &Intent<'_>,
    apply: impl FnOnce() -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let _changing = node.overrides.begin_change()?;
    if let Intent::Put(store) = intent {
        let check = BudgetCheck::new(node, std::slice::from_ref(store), NodeLimit::Same);
        check.on_this_node(&node.registry).map_err(Refusal::Invalid)?;
    }
    overrides::store(node, |record| match intent {
        Intent::Put(store) => record.put(store),
        Intent::Drop(name) => drop(record.stores.remove(*name)),
    })?;
    let outcome = apply();
    overrides::store_or_warn(node);
    outcome
}

/// Whether the settings file has stores, which it does not once the node has joined a cluster.
pub fn are_recorded(node: &NodeState) -> bool {
    node.overrides.stored.get().is_some_and(|it| it.lock().as_ref().is_some_and(|it| !it.stores.is_empty()))
}

/// Replaces the configured stores. Must be called before the node loads its data or accepts clients. Recovery creates the
/// other persistent stores.
///
/// # Errors
/// A stored setting is invalid, also together with a changed one.
pub fn restore(node: &NodeState, manifest: Option<&Manifest>) -> Result<(), String> {
    let stored = node.overrides.stored.get().and_then(|stored| stored.lock().clone());
    let record = stored.map_or_else(|| record_of_release(&node.config, manifest), Ok)?;
    let layout = layout(&node.config, &record, manifest)?;
    let (registry, meters) = (&node.registry, node.telemetry.meters());
    for store in registry.all().skip(1) {
        let (index, name) = (store.index(), store.name());
        if layout.get(&index).is_none_or(|wanted| wanted.name != name) {
            registry
                .remove(name.as_bytes(), |_| meters.name_store(index, None))
                .map_err(|it| it.to_string())?;
        }
    }
    for (index, mut store) in layout {
        let name = store.name.clone();
        if !node.config.persistence.enabled {
            store.persistence.mode = PersistenceMode::Disabled;
        }
        if let Some(position) =
            node.config.stores.iter().position(|it| it.name == name).filter(|it| *it != index)
        {
            let message = format!(
                "store {name} has index {index}, not {position}, so that no index changes its meaning"
            );
            ConfigWarned { name: "stores", message: &message }.emit();
        }
        let installed = match registry.get(index) {
            Some(_) => registry.alter(name.as_bytes(), |present| *present = store).map(drop),
            None => registry
                .create_at(Some(index), None, store, |at, name| meters.name_store(at, Some(name)))
                .map(drop),
        };
        installed.map_err(|refusal| format!("store {name}: {refusal}"))?;
    }
    Ok(())
}

/// Up to 0.5.0, the manifest had the only setting that survived a restart: the protected prefixes.
fn record_of_release(config: &Config, manifest: Option<&Manifest>) -> Result<Record, String> {
    let mut record = Record::default();
    for configured in &config.stores {
        let (name, Some(manifest)) = (&configured.name, manifest) else { break };
        let Some(persisted) = manifest.stores.iter().find(|it| it.name == *name) else { continue };
        let with = |prefixes: Option<&String>| {
            configured.with_words(
                &[(NO_EVICT_PREFIXES_KEY.to_owned(), prefixes.cloned().unwrap_or_default())].into(),
            )
        };
        std::sync::Arc::make_mut(&mut record.configured)
            .stores
            .insert(name.clone(), words_of(&with(manifest.configured_prefixes.get(name))?));
        let had = with(persisted.rules.get(NO_EVICT_PREFIXES_KEY))?;
        record.stores.insert(name.clone(), StoreRecord::of(persisted.index, &had));
    }
    Ok(record)
}

/// The stores that the configuration or only the record defines, by index.
fn layout(
    config: &Config,
    record: &Record,
    manifest: Option<&Manifest>,
) -> Result<BTreeMap<usize, config::Store>, String> {
    let mut stores = config.stores.iter().map(|it| merged(it, record)).collect::<Result<Vec<_>, _>>()?;
    let default = stores[0].clone();
    let earlier_default = record.stores.get(&default.name).map(|it| it.store(&default.name)).transpose()?;
    for (name, recorded) in
        record.stores.iter().filter(|(name, _)| config.stores.iter().all(|it| it.name != **name))
    {
        let mut store = recorded.store(name)?;
        let is_database = recorded.index.is_some_and(|index| database::is_numbered(index, name));
        if let Some(earlier) = earlier_default.as_ref().filter(|_| is_database) {
            if !store.own.is_empty() || !store.words_unlike(earlier).is_empty() {
                store.inherit(earlier, &default);
                stores.push(store);
            }
        } else if store.persistence.mode == PersistenceMode::Disabled
            && !record.configured.stores.contains_key(name)
        {
            stores.push(store);
        }
    }
    // The indexes of the stores with data come first, then those of the others, then the order of the file.
    let persisted = manifest.iter().flat_map(|it| &it.stores).map(|it| (it.name.as_str(), it.index));
    let recorded =
        stores.iter().filter_map(|it| Some((it.name.as_str(), record.stores.get(&it.name)?.index)));
    let in_order = config.stores.iter().enumerate().map(|(position, it)| (it.name.as_str(), Some(position)));
    let mut names = BTreeMap::from([(0, default.name.as_str())]);
    for (name, index) in persisted.chain(recorded).chain(in_order) {
        if let Some(index) = index.filter(|_| names.values().all(|known| *known != name)) {
            names.entry(index).or_insert(name);
        }
    }
    let mut layout = BTreeMap::new();
    for store in &stores {
        let found = names.iter().find(|(_, name)| **name == store.name).map(|(index, _)| *index);
        let vacancy =
            || (config.cache.databases..config::STORES_MAX).find(|index| !names.contains_key(index));
        let index =
            found.or_else(vacancy).ok_or_else(|| format!("store {}: {}", store.name, Refusal::Full))?;
        names.insert(index, &store.name);
        layout.insert(index, store.clone());
    }
    Ok(layout)
}

/// A configured store with the settings that it had, except those that have changed in the configuration.
fn merged(configured: &config::Store, record: &Record) -> Result<config::Store, String> {
    let name = &configured.name;
    let (Some(earlier), Some(had)) = (record.configured.store(name)?, record.stores.get(name)) else {
        return Ok(configured.clone());
    };
    let (had, changes) = (had.store(name)?, configured.words_unlike(&earlier));
    let (commanded, differing) = (had.words_unlike(&earlier), had.words_unlike(configured));
    for key in changes.keys().filter(|key| commanded.contains_key(*key) && differing.contains_key(*key)) {
        overrides::warn_replaced(&format!("{key} in store {name}"));
    }
    had.with_words(&changes)
}
