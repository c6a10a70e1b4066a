//! Creates, switches or drops a store on this node, and updates its metrics, blocked clients and tracking clients.

use std::sync::Arc;

use hypercache_command::context::Garbage;
use hypercache_command::error;
use hypercache_config as config;
use hypercache_config::PersistenceMode;
use hypercache_data::keyspace::Census;
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;
use hypercache_store::events::Notices;
use hypercache_store::lifecycle::{Dropped, Refusal};

use crate::NodeState;

/// Creates a store at `index`, or else above the numbered databases, and returns its index. `shared_as` is the
/// cluster-wide number that the cluster assigned.
///
/// # Errors
/// The settings are invalid, or a disk operation fails.
pub fn create(
    node: &NodeState,
    rules: config::Store,
    index: Option<usize>,
    shared_as: Option<u64>,
) -> Result<usize, Refusal> {
    if rules.persistence.mode != PersistenceMode::Disabled && node.durability.storage().is_none() {
        node.open_storage(None).map_err(|error| Refusal::Disk(error.to_string()))?;
    }
    let meters = node.telemetry.meters();
    node.registry.create_at(index, shared_as, rules, |index, name| meters.name_store(index, Some(name)))
}

/// Drops a store and its keys, and returns its settings and sizes. Its blocked clients get an error, and tracking
/// clients an invalidation. `client_id` identifies the caller.
///
/// # Errors
/// The store is the default store or does not exist, or a disk operation fails.
pub fn remove(
    node: &NodeState,
    index_or_name: &[u8],
    client_id: u64,
) -> Result<(Arc<config::Store>, Census), Refusal> {
    let end = |store: &Store| {
        node.telemetry.meters().name_store(store.index(), None);
        node.waiters.refuse_all_of(store.index(), &error::NO_STORE);
        if !store.is_shadow() {
            invalidate_caches(node, client_id);
        }
    };
    let Dropped { rules, census, shards, .. } = node.registry.remove(index_or_name, end)?;
    node.disposal.discard(Garbage::of_shards(shards));
    Ok((rules, census))
}

/// Switches the store at `index` to the keys and the placement of a shadow store. Its blocked clients are sent to the new leader.
///
/// # Errors
/// One of the stores is gone, a script holds them for too long, or the manifest cannot be written.
pub fn switch(node: &NodeState, index: usize, shadow: usize) -> Result<(), Refusal> {
    let registry = &node.registry;
    if let Some((store, other)) = registry.get(index).zip(registry.get(shadow))
        && !store.can_adopt_files_of(other)
    {
        // Persistence was turned on or off during the resharding.
        registry
            .alter(other.name().as_bytes(), |rules| rules.persistence = store.rules().persistence.clone())?;
    }
    let old = registry.switch_to_shadow((index, shadow), unix_millis(), || {
        node.telemetry.meters().name_store(shadow, None);
        node.waiters.refuse_where(|(store, _)| store == index);
        invalidate_caches(node, 0);
    })?;
    node.disposal.discard(Garbage::of_shards(old));
    Ok(())
}

fn invalidate_caches(node: &NodeState, client_id: u64) {
    if node.registry.interests.now().tracks() {
        let all = Notices { emptied: true, ..Notices::default() };
        node.notifier.notify(all, client_id, &mut Vec::new());
    }
}
