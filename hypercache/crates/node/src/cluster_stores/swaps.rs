//! Moves the keys of each numbered database to the index that the cluster metadata has for them.
//!
//! The metadata records the result of `SWAPDB`, not the command: which store number is at which index. A node that has
//! missed any number of swaps, or crashed between two, reaches the same state from what it has.

use hypercache_admin::NodeState;
use hypercache_admin::store::local;
use hypercache_cluster::metadata::ClusterMetadata;
use hypercache_config as config;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::StoreFollowed;

use crate::cluster_stores;
use crate::cluster_stores::Failure;

/// Leaves every store number that this node has at its agreed index. Stores with other numbers may remain, for the
/// caller to drop. Returns whether it had to change a store's settings, which the caller then restores.
pub fn apply(state: &NodeState, metadata: &ClusterMetadata) -> Result<bool, Failure> {
    let registry = &state.registry;
    let is_in_metadata = |number| metadata.stores.keys().any(|index| metadata.number_of(*index) == number);
    cluster_stores::drop_stores(state, |store| store.index() != 0 && !is_in_metadata(store.shared_as()))?;
    let mut has_altered = false;
    for (&index, wanted) in &metadata.stores {
        if !config::database::is_numbered(index, &wanted.name) {
            continue;
        }
        let number = metadata.number_of(index);
        let holder = match registry.shared(number) {
            Some(store) => store.index(),
            // The default store cannot be dropped and created again, so it swaps with an empty store.
            None if index == 0 => create_temporary(state, metadata, number)?,
            None => continue,
        };
        if holder == index {
            continue;
        }
        if registry.get(index).is_none() {
            // The metadata never assigns a number this high.
            cluster_stores::create(state, metadata, index, rand::random::<u64>() >> 2 | 1 << 62)?;
        }
        has_altered |= swap(state, holder, index).map_err(|reason| (wanted.name.clone(), reason))?;
        StoreFollowed { store: &wanted.name, change: "swapped" }.emit();
    }
    Ok(has_altered)
}

/// Creates an empty store with this number at an index that the metadata does not use, and returns the index.
fn create_temporary(state: &NodeState, metadata: &ClusterMetadata, number: u64) -> Result<usize, Failure> {
    let (registry, name) = (&state.registry, format!("swap-{number}"));
    let is_free = |index: &usize| registry.get(*index).is_none() && !metadata.stores.contains_key(index);
    let (Some(index), Some(default)) = (registry.indexes().rev().find(is_free), registry.get(0)) else {
        return Err((name, "no index is free for a temporary store; drop a store".to_owned()));
    };
    let rules = config::Store { name: name.clone(), ..config::Store::clone(&default.rules()) };
    local::create(state, rules, Some(index), Some(number)).map_err(|refusal| (name, refusal.to_string()))
}

/// Returns whether it had to change the target's settings.
fn swap(state: &NodeState, holder: usize, target: usize) -> Result<bool, String> {
    let registry = &state.registry;
    let (Some(from), Some(to)) = (registry.get(holder), registry.get(target)) else {
        return Err("the store has been dropped".to_owned());
    };
    // The persistence mode of one of them may have changed since the swap was committed.
    let must_alter = from.persistence_mode() != to.persistence_mode();
    if must_alter {
        let align = |rules: &mut config::Store| rules.persistence = from.rules().persistence.clone();
        registry.alter(target.to_string().as_bytes(), align).map_err(|refusal| refusal.to_string())?;
    }
    state.engine().swap_as_agreed(holder, target).map_err(|error| error.to_string())?;
    Ok(must_alter)
}
