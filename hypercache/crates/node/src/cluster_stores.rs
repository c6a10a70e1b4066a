//! Keeps a node's stores in line with the cluster metadata.

mod catalogs;
mod persistent_groups;
mod reshardings;
pub mod rewind;
mod swaps;
mod switches;

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_admin::NodeState;
use hypercache_admin::store::local;
use hypercache_cluster::Cluster;
use hypercache_cluster::metadata::ClusterMetadata;
use hypercache_cluster::stores::Rules;
use hypercache_cluster_replication::Replication;
use hypercache_config as config;
use hypercache_store::Store;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::{StoreFollowed, StoreNotFollowed};
use hypercache_telemetry::events::persistence::FilesSetAside;
use parking_lot::Mutex;

use crate::cluster_stores::catalogs::Catalogs;
use crate::cluster_stores::persistent_groups::PersistentGroups;
use crate::membership::shared_state;

/// The time between two attempts at a change that failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for the partitions that this node leads to apply a new map.
const ROLES_TIMEOUT: Duration = Duration::from_secs(1);
const ROLES_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The name of the store that could not be changed, and the reason.
type Failure = (String, String);

/// Applies each change to the metadata for as long as the node runs. The node's data must be loaded. `is_member` is
/// whether the stored metadata lists the node.
pub async fn follow(
    state: Arc<NodeState>,
    cluster: Arc<Cluster>,
    replication: Option<Arc<Replication>>,
    is_member: bool,
) {
    rewind::take_part(&state, &cluster, is_member).await;
    let groups = PersistentGroups::read(&state.config.node.data_dir);
    if let Some((replication, groups)) = replication.as_ref().zip(groups.groups.as_deref()) {
        replication.positions.note_persistent_groups(groups);
    }
    let records = Arc::new(Mutex::new((Catalogs::of(&state.config.node.data_dir), groups)));
    reshardings::start(&state, &cluster);
    cluster.ready();
    let mut metadata_updates = cluster.metadata_updates();
    let (mut logged, mut applied) = (String::new(), None::<Arc<ClusterMetadata>>);
    loop {
        let metadata = Arc::clone(&metadata_updates.borrow_and_update());
        if metadata.map.has_formed() {
            let (node, wanted, previous) = (Arc::clone(&state), Arc::clone(&metadata), applied.take());
            let records = Arc::clone(&records);
            let followed = tokio::task::spawn_blocking(move || {
                node.telemetry
                    .scope(|| record_and_apply(&node, &wanted, previous.as_deref(), &mut records.lock()))
            });
            // The panic hook has logged a panic; the change is retried like any other failure.
            let followed = followed.await.unwrap_or_else(|_| Err((String::new(), "a panic".to_owned())));
            if let Err((store, message)) = followed {
                if logged != message {
                    StoreNotFollowed { store: &store, message: &message }.emit();
                    logged = message;
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
                continue;
            }
            logged.clear();
            shared_state::applied(&state, &metadata).await;
            if let Some(replication) = &replication {
                await_roles(replication, &cluster).await;
            }
            cluster.note_stores_applied(metadata.version);
            applied = Some(metadata);
        }
        if metadata_updates.changed().await.is_err() {
            return;
        }
    }
}

/// Waits until each partition accepts the writes that the map allows. Every partition applies the map in its own task.
async fn await_roles(replication: &Replication, cluster: &Cluster) {
    let (metadata_updates, deadline) = (cluster.metadata_updates(), Instant::now() + ROLES_TIMEOUT);
    while replication.has_stale_replica_count(&metadata_updates.borrow().map) && Instant::now() < deadline {
        tokio::time::sleep(ROLES_POLL_INTERVAL).await;
    }
}

/// Like `apply`. A failing disk must not hold up the node, so a record that cannot be written waits for the next change.
fn record_and_apply(
    state: &NodeState,
    metadata: &ClusterMetadata,
    previous: Option<&ClusterMetadata>,
    (catalogs, groups): &mut (Catalogs, PersistentGroups),
) -> Result<(), Failure> {
    if !state.config.persistence.enabled {
        return apply(state, metadata, previous);
    }
    drop(catalogs.note(metadata));
    apply(state, metadata, previous)?;
    drop(groups.note(&state.registry));
    Ok(())
}

/// Swaps, drops, creates and alters stores until they match `metadata`.
///
/// Only the settings that have changed since `previous` are applied.
fn apply(
    state: &NodeState,
    metadata: &ClusterMetadata,
    mut previous: Option<&ClusterMetadata>,
) -> Result<(), Failure> {
    let registry = &state.registry;
    let is_replaced = |store: &Store| {
        !metadata.stores.contains_key(&store.index())
            || metadata.number_of(store.index()) != store.shared_as()
    };
    if previous.is_none_or(|previous| previous.rewinds.discarded != metadata.rewinds.discarded) {
        set_aside_unknown_stores(state, metadata)?;
    }
    let replication = state.durability.replication().filter(|_| registry.all().any(is_replaced));
    let _paused = replication.map(|replication| replication.pause_replica_reads());
    if !metadata.map.resharded.is_empty() {
        switches::apply(state, metadata)?;
    }
    let has_altered = metadata.has_swapped && swaps::apply(state, metadata)?;
    if has_altered {
        previous = None;
    }
    // A store of the same name may have replaced one while this node was down.
    drop_stores(state, |store| {
        let is_in_metadata = |wanted: &Rules| wanted.name == store.name();
        !metadata.stores.get(&store.index()).is_some_and(is_in_metadata)
            || metadata.number_of(store.index()) != store.shared_as()
    })?;
    for (index, wanted) in &metadata.stores {
        let failed = |message: String| (wanted.name.clone(), message);
        let Some(store) = registry.get(*index) else {
            create(state, metadata, *index, metadata.number_of(*index))?;
            continue;
        };
        if store.is_shadow() {
            continue;
        }
        let (present, before) = (Rules::of(&store.rules()), previous.and_then(|it| it.stores.get(index)));
        let mut rules = present.clone();
        rules.set(wanted.changes_from(before.unwrap_or(&present)));
        if rules != present {
            let rules = rules.store().map_err(failed)?;
            let persists = rules.persistence.mode != config::PersistenceMode::Disabled;
            if persists && state.config.persistence.enabled && state.durability.storage().is_none() {
                state.open_storage(None).map_err(|error| failed(error.to_string()))?;
            }
            let altered = registry.alter(index.to_string().as_bytes(), |store| *store = rules);
            altered.map_err(|refusal| failed(refusal.to_string()))?;
            StoreFollowed { store: &wanted.name, change: "altered" }.emit();
        }
    }
    registry.all().for_each(|store| apply_indexes(state, store, metadata));
    registry.note_stores_applied(metadata.next_number());
    Ok(())
}

/// Preserves the keys of stores that are about to be dropped although the cluster may never have had them: they come from
/// a standalone node, or are newer than the metadata of a forced quorum or of a point-in-time recovery.
fn set_aside_unknown_stores(state: &NodeState, metadata: &ClusterMetadata) -> Result<(), Failure> {
    let is_unknown = |store: &&Store| {
        let is_known = match store.assigned_cluster_id() {
            Some(id) => id <= metadata.next_number(),
            None => metadata.stores.get(&store.index()).is_some_and(|wanted| wanted.name == store.name()),
        };
        (!is_known || metadata.has_discarded(store.shared_as()))
            && store.disk_id() != 0
            && store.census().keys > 0
    };
    if let Some((store, storage)) = state.registry.all().find(is_unknown).zip(state.durability.storage()) {
        let failed = |error| (store.name(), format!("cannot set its keys aside: {error}"));
        let directory = storage.set_aside().map_err(failed)?;
        FilesSetAside { directory: &directory.to_string_lossy(), reason: "store unknown to the cluster" }
            .emit();
    }
    Ok(())
}

/// Gives a store the search indexes that `metadata` has for it.
fn apply_indexes(state: &NodeState, store: &Store, metadata: &ClusterMetadata) {
    let (present, wanted) = (store.indexes(), metadata.indexes_of(store.index()));
    if **present == *wanted {
        return;
    }
    let name = store.name();
    if let Err(refusal) = state.registry.change_indexes(store.selected(), |_| Ok(wanted.to_vec())) {
        // The manifest has only a copy, so a failing disk need not hold up the node.
        StoreNotFollowed { store: &name, message: &refusal.to_string() }.emit();
        store.set_indexes(wanted.to_vec());
    }
}

/// Creates the store that `metadata` has at `index`.
fn create(state: &NodeState, metadata: &ClusterMetadata, index: usize, number: u64) -> Result<(), Failure> {
    let Some(rules) = metadata.stores.get(&index) else { return Ok(()) };
    let failed = |message: String| (rules.name.clone(), message);
    let mut store = rules.store().map_err(failed)?;
    if rules.is_shadow() {
        switches::adapt_shadow(state, metadata, number, &mut store);
    }
    let created = local::create(state, store, Some(index), Some(number));
    created.map_err(|refusal| failed(refusal.to_string()))?;
    StoreFollowed { store: &rules.name, change: "made" }.emit();
    Ok(())
}

fn drop_stores(state: &NodeState, is_obsolete: impl Fn(&Store) -> bool) -> Result<(), Failure> {
    for store in state.registry.all().filter(|store| is_obsolete(store)) {
        let name = store.name();
        let dropped = local::remove(state, store.index().to_string().as_bytes(), 0);
        dropped.map_err(|refusal| (name.clone(), refusal.to_string()))?;
        StoreFollowed { store: &name, change: "dropped" }.emit();
    }
    Ok(())
}
