//! Creates shadow stores, and switches each resharded store to the id that the cluster metadata has for it.
//!
//! As for a swap, the metadata records only the result. A node that has missed the resharding switches to an empty store, which
//! replication then fills.

use std::time::Duration;

use hypercache_admin::NodeState;
use hypercache_admin::store::local;
use hypercache_cluster::metadata::ClusterMetadata;
use hypercache_cluster::stores::Rules;
use hypercache_config as config;
use hypercache_config::{Fsync, PersistenceMode};
use hypercache_store::Store;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::StoreFollowed;

use crate::cluster_stores;
use crate::cluster_stores::Failure;

/// The id of a store that exists only to be switched. The metadata never assigns it.
const PLACEHOLDER: u64 = config::STORES_MAX as u64;

/// Switches every store that this node has under an id from before a resharding. Swaps are left to `swaps`.
pub fn apply(state: &NodeState, metadata: &ClusterMetadata) -> Result<(), Failure> {
    let registry = &state.registry;
    let is_obsolete = |store: &Store| metadata.index_of(store.shared_as()).is_none();
    cluster_stores::drop_stores(state, |store| store.is_shadow() && is_obsolete(store))?;
    // The shadow stores go first, because they may occupy indexes that other stores need.
    let mut indexes: Vec<usize> = metadata.map.resharded.keys().copied().collect();
    indexes.sort_by_key(|index| registry.shared(metadata.number_of(*index)).is_none());
    for index in indexes {
        let (Some(wanted), id) = (metadata.stores.get(&index), metadata.number_of(index)) else { continue };
        let (holder, present) = (registry.shared(id), registry.get(index));
        if holder.is_some_and(|holder| !holder.is_shadow())
            || present.is_some_and(|store| !is_obsolete(store))
        {
            continue;
        }
        let failed = |message: String| (wanted.name.clone(), message);
        let by_session = wanted.store().map_err(failed)?.eviction == config::Eviction::Session;
        let is_same =
            |store: &Store| store.name() == wanted.name && store.keyspace().by_session() == by_session;
        if !present.is_some_and(is_same) {
            if holder.is_none() {
                continue;
            }
            cluster_stores::drop_stores(state, |store| store.index() == index)?;
            cluster_stores::create(state, metadata, index, PLACEHOLDER)?;
        }
        let shadow = match holder {
            Some(shadow) => shadow.index(),
            None => create_empty(state, (index, id), wanted).map_err(failed)?,
        };
        local::switch(state, index, shadow).map_err(|refusal| failed(refusal.to_string()))?;
        StoreFollowed { store: &wanted.name, change: "migrated" }.emit();
    }
    Ok(())
}

/// Creates a shadow store with this id for the store at `index`, and returns its index.
fn create_empty(state: &NodeState, (index, id): (usize, u64), wanted: &Rules) -> Result<usize, String> {
    let owner = if config::database::is_numbered(index, &wanted.name) { 0 } else { index };
    let mut rules = config::Store { name: config::shadow::name(owner, id), ..wanted.store()? };
    if let Some(store) = state.registry.get(index) {
        rules.persistence = store.rules().persistence.clone();
    }
    let free =
        state.registry.highest_vacancy().ok_or("no index is free for a temporary store; drop a store")?;
    local::create(state, rules, Some(free), Some(id)).map_err(|refusal| refusal.to_string())
}

/// Adapts the settings of the shadow store with this id, which the metadata has copied from its source.
///
/// The source's limit and default TTL have been applied to the keys already. The shadow of a persistent store syncs each write,
/// because the source's files are deleted at the switch.
pub fn adapt_shadow(state: &NodeState, metadata: &ClusterMetadata, id: u64, rules: &mut config::Store) {
    let mut pairs = metadata.reshardings.values().flat_map(|resharding| &resharding.shadows);
    let source =
        pairs.find(|(_, shadow)| **shadow == id).and_then(|(source, _)| state.registry.shared(*source));
    if let Some(source) = source {
        rules.persistence = source.rules().persistence.clone();
    }
    (rules.max_memory, rules.default_ttl) = (0, Duration::ZERO);
    if rules.persistence.mode != PersistenceMode::Disabled {
        (rules.persistence.mode, rules.persistence.fsync) = (PersistenceMode::AofOnly, Fsync::Always);
    }
}
