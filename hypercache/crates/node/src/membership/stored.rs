//! Starts a node with its stored stores and settings: those of its cluster metadata, or else those of its settings file.
//!
//! The WAL records replication positions by placement group, and the manifest records stores by index. Both must be read with
//! the layout that the cluster agreed on, whatever the configuration says by now.

use std::collections::BTreeMap;

use hypercache_admin::NodeState;
use hypercache_admin::config::{overrides, reconcile, shared, stores};
use hypercache_cluster::metadata::ClusterMetadata;
use hypercache_cluster::stores::Rules;
use hypercache_cluster::{ClusterError, identity, raft};
use hypercache_config as config;
use hypercache_config::{Config, PersistenceMode};
use hypercache_persistence::RecoveryError;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_persistence_files::manifest::StoreEntry;
use hypercache_persistence_files::{Manifest, layout};

use crate::NodeError;

/// Reads the metadata in the data directory. Raft must not be running yet.
///
/// The metadata is used even if the node is about to discard it and rejoin with a new ID, because the data still has
/// the layout that the metadata describes.
///
/// # Errors
/// A file cannot be read, or the configuration has another number of partitions.
pub fn read(config: &Config) -> Result<Option<ClusterMetadata>, NodeError> {
    if !config.cluster.enabled {
        return Ok(None);
    }
    let directory = config.node.data_dir.join(identity::DIRECTORY);
    let stored = raft::stored::metadata(&RealDisk, &directory).map_err(ClusterError::from)?;
    match stored {
        Some(metadata) if metadata.founded_on.partitions != config.cluster.partitions => {
            Err(NodeError::Partitions {
                configured: config.cluster.partitions,
                in_cluster: metadata.founded_on.partitions,
            })
        }
        stored => Ok(stored),
    }
}

/// Replaces the configured stores and settings. Must be called before the node loads its data or accepts clients.
///
/// # Errors
/// The settings file is unreadable, this build cannot create one of the stores, or the configuration has a change that
/// cannot be applied.
pub fn adopt(
    state: &NodeState,
    stored: Option<&ClusterMetadata>,
    manifest: Option<&Manifest>,
    is_writable: bool,
) -> Result<(), NodeError> {
    let data_dir = &state.config.node.data_dir;
    let unrestored =
        |reason: String| NodeError::StoredSettings { path: data_dir.join(layout::SETTINGS), reason };
    let stored = stored.filter(|metadata| metadata.map.has_formed());
    if is_writable {
        overrides::open(state, stored.is_some()).map_err(|error| unrestored(error.to_string()))?;
    }
    let Some(cluster) = &state.cluster else { return stores::restore(state, manifest).map_err(unrestored) };
    if !stored.is_some_and(|metadata| metadata.map.members.contains_key(&cluster.me())) {
        // `shared_state::applied` releases the hold on the lease, once the node has the cluster's stores.
        cluster.hold_lease(true);
    }
    let persisted = manifest.map(|manifest| manifest.stores.as_slice()).unwrap_or_default();
    let directory = data_dir.join(identity::DIRECTORY);
    if let Some(metadata) = stored {
        reconcile::check(state, metadata).map_err(NodeError::Settings)?;
        install_all(state, metadata, persisted)?;
        shared::start_from(state, metadata);
    } else if stores::are_recorded(state)
        || !identity::is_member(&RealDisk, &directory).map_err(ClusterError::from)?
    {
        stores::restore(state, manifest).map_err(unrestored)?;
    } else if let Some(metadata) = persisted_layout(&state.config, persisted) {
        install_all(state, &metadata, persisted)?;
    }
    Ok(())
}

/// A substitute for metadata that a member has lost: the configured stores, except where the manifest records another
/// index or placement. None if the configuration and the manifest agree.
fn persisted_layout(config: &Config, persisted: &[StoreEntry]) -> Option<ClusterMetadata> {
    let configured: BTreeMap<_, _> = config.stores.iter().map(Rules::of).enumerate().collect();
    let mut metadata = ClusterMetadata::default();
    metadata.stores = configured.clone();
    for saved_store in persisted {
        let Some(index) = saved_store.index else { continue };
        let saved = Rules { name: saved_store.name.clone(), rules: saved_store.rules.clone() };
        metadata.stores.retain(|at, rules| *at == index || rules.name != saved.name);
        let differs = |rules: &Rules| rules.name != saved.name || rules.group(index) != saved.group(index);
        if configured.get(&index).is_some_and(differs) {
            metadata.stores.insert(index, saved);
        }
    }
    (metadata.stores != configured).then_some(metadata)
}

fn install_all(
    state: &NodeState,
    metadata: &ClusterMetadata,
    persisted: &[StoreEntry],
) -> Result<(), NodeError> {
    let stores = initial_stores(&state.config, metadata, persisted);
    let failed = |store: String, reason: String| RecoveryError::Store { store, reason };
    for store in state.registry.all().skip(1) {
        let (index, name) = (store.index(), store.name());
        if stores.get(&index).is_none_or(|rules| rules.name != name) {
            let unname = |_: &_| state.telemetry.meters().name_store(index, None);
            let removed = state.registry.remove(index.to_string().as_bytes(), unname);
            removed.map_err(|refusal| failed(name, refusal.to_string()))?;
        }
    }
    for (index, rules) in stores {
        install(state, index, metadata.number_of(index), &rules)
            .map_err(|reason| failed(rules.name.clone(), reason))?;
    }
    Ok(())
}

/// The cluster's stores that are configured or persisted, by index. The remaining stores are created once the node
/// follows the metadata.
///
/// If the manifest disagrees about an index, the node stopped before it had applied a change. Recovery then restores the
/// manifest's store, and the change is applied afterwards. It also restores the shadow stores of a resharding.
fn initial_stores(
    config: &Config,
    metadata: &ClusterMetadata,
    persisted: &[StoreEntry],
) -> BTreeMap<usize, Rules> {
    let initial = |(&index, in_cluster): (&usize, &Rules)| {
        let saved_store = persisted.iter().find(|saved_store| saved_store.name == in_cluster.name);
        let is_known =
            saved_store.is_some() || config.stores.iter().any(|store| store.name == in_cluster.name);
        let disagrees = |saved_store: &StoreEntry| {
            saved_store.index.is_some_and(|at| (at == index) != (saved_store.name == in_cluster.name))
        };
        if index != 0 && (!is_known || in_cluster.name.starts_with('~') || persisted.iter().any(disagrees)) {
            return None;
        }
        let mut rules = in_cluster.clone();
        // The data on disk has another ID, and so another placement, until the node has applied a resharding's switch.
        // After a point-in-time recovery the data may also belong to an earlier store with this name.
        if let Some(saved_store) = saved_store
            .filter(|saved_store| saved_store.shared_as.unwrap_or(index as u64) != metadata.number_of(index))
        {
            rules.rules.clone_from(&saved_store.rules);
        }
        Some((index, rules))
    };
    metadata.stores.iter().filter_map(initial).collect()
}

/// Creates the store at `index`, or changes the empty store that is there.
fn install(state: &NodeState, index: usize, number: u64, in_cluster: &Rules) -> Result<(), String> {
    let (registry, mut rules) = (&state.registry, in_cluster.store()?);
    if !state.config.persistence.enabled {
        rules.persistence.mode = PersistenceMode::Disabled;
    }
    // `SWAPDB` moves the numbers of numbered databases, so those come from the manifest.
    let number = (!config::database::is_numbered(index, &rules.name)).then_some(number);
    let Some(store) = registry.get(index) else {
        let name = |index, name: &str| state.telemetry.meters().name_store(index, Some(name));
        return registry.create_at(Some(index), number, rules, name).map(drop).map_err(|it| it.to_string());
    };
    store.share_as(number);
    if Rules::of(&store.rules()) != Rules::of(&rules) {
        let altered = registry.alter(index.to_string().as_bytes(), |store| *store = rules);
        altered.map_err(|refusal| refusal.to_string())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manifest_wins_where_the_node_has_not_applied_the_stored_metadata() {
        let store = |name: &str, replication_factor| config::Store {
            replication_factor,
            sharded: replication_factor == 2,
            ..config::Store::named(name.to_owned())
        };
        let mut metadata = ClusterMetadata::default();
        let in_cluster = ["default", "migrated", "replacement", "persisted", "volatile"];
        metadata.stores = in_cluster.iter().map(|name| Rules::of(&store(name, 3))).enumerate().collect();
        let mut manifest = Manifest::new(1, 1);
        for (index, name) in ["default", "migrated", "dropped", "persisted"].into_iter().enumerate() {
            let number = manifest.add(name, Rules::of(&store(name, 2)).rules);
            let saved_store = manifest.store_entry_mut(number).unwrap();
            (saved_store.index, saved_store.shared_as) = (Some(index), (name == "migrated").then_some(70));
        }
        let mut config = Config::default();
        config.stores.push(store("replacement", 1));
        let stores = initial_stores(&config, &metadata, &manifest.stores);
        let found: Vec<_> =
            stores.iter().map(|(index, it)| (*index, it.replication_factor(), it.is_sharded())).collect();
        assert_eq!(found, [(0, 3, false), (1, 2, true), (3, 3, false)]);
    }
}
