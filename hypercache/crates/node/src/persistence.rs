//! Recovers a node's data at startup, and runs the thread that takes snapshots.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::Ordering::AcqRel;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use hypercache_admin::NodeState;
use hypercache_cluster_replication::positions::Place;
use hypercache_config::{Config, PersistenceMode};
use hypercache_persistence::durability::ShutdownSnapshots;
use hypercache_persistence::{OpenParams, Reason, RecoveryError, Storage};
use hypercache_persistence_files::Manifest;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_store::Store;
use hypercache_store::captures::Captures;
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;
use parking_lot::Mutex;

use crate::hidden_data::is_member;
use crate::{NodeError, stoppable};

/// The delay before each attempt at a requested snapshot. Requests that arrive during the delay share one round.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often the thread checks for automatic snapshots. A request wakes it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Reads the manifest of a data directory. Returns none if there is none, or if it is that of a cluster member and
/// `persistence.enabled` is false.
pub fn find(config: &Config, directory: &Path) -> Result<Option<Manifest>, RecoveryError> {
    if !config.persistence.enabled && (config.cluster.enabled || is_member(directory)) {
        return Ok(None);
    }
    OpenParams::manifest(&RealDisk, directory)
}

/// Whether the configuration persists any store.
pub fn is_persistent(config: &Config) -> bool {
    config.stores.iter().any(|store| store.persistence.mode != PersistenceMode::Disabled)
}

/// Whether there is data to recover, or a configured store is persistent.
pub fn is_needed(config: &Config, manifest: Option<&Manifest>) -> bool {
    manifest.is_some() || is_persistent(config)
}

/// As `is_needed`, but checks the node's actual stores, which on a cluster member may differ from the configuration.
pub fn must_load(state: &NodeState, manifest: Option<&Manifest>) -> bool {
    manifest.is_some()
        || state.registry.all().any(|store| store.persistence_mode() != PersistenceMode::Disabled)
}

/// Recovers the persisted data and starts persisting. Clients get `LOADING` meanwhile. Does nothing if no store is or
/// was persistent.
pub fn recover(state: &NodeState, manifest: Option<Manifest>) -> Result<(), RecoveryError> {
    if !must_load(state, manifest.as_ref()) {
        state.rdb_file.get().into_iter().for_each(|file| file.start(state));
        return Ok(());
    }
    state.open_storage(manifest)?;
    let is_outdated = |store: &Store| store.disk_id() == 0 && store.census().keys > 0;
    let stores = state.registry.names_where(is_outdated);
    // A node that is started like `redis-server` has loaded what Redis would.
    if state.cluster.is_none() && state.rdb_file.get().is_none() && !stores.is_empty() {
        let directory = state.config.node.data_dir.display();
        let message = format!(
            "persistence is off for {stores}, but each start loads the data that was saved in {directory}"
        );
        ConfigWarned { name: "persistence.mode", message: &message }.emit();
    }
    Ok(())
}

/// The thread that takes snapshots when they are due.
pub struct SnapshotThread {
    /// Stops the thread, and passes it the node's replication positions.
    stop: mpsc::Sender<Vec<Place>>,
    thread: std::thread::JoinHandle<()>,
    captures: Captures,
}

impl SnapshotThread {
    pub fn start(state: &Arc<NodeState>) -> Result<Self, NodeError> {
        let (stop, stopped) = mpsc::channel();
        let (state, captures) = (Arc::clone(state), state.registry.captures.clone());
        let (node, turn) = (Arc::downgrade(&state), Mutex::new(()));
        let save_flushed = Arc::clone(state.durability.save_flushed.get_or_init(|| {
            Arc::new(move || {
                // A caller must also wait for the save that another has begun.
                let _turn = turn.lock();
                node.upgrade().iter().for_each(|node| node.telemetry.scope(|| save_flushed(node)));
            })
        }));
        let run = move || {
            let positions = loop {
                match wait(&state, &stopped) {
                    Ok(positions) => break positions,
                    // The node was dropped without a stop.
                    Err(mpsc::RecvTimeoutError::Disconnected) => break Vec::new(),
                    Err(mpsc::RecvTimeoutError::Timeout) => {}
                }
                if let Some(storage) = state.durability.storage() {
                    // Errors are logged where they occur, and panics by the hook. The work is retried.
                    drop(catch_unwind(AssertUnwindSafe(|| {
                        save_flushed();
                        save_due(&state, storage);
                    })));
                    state.durability.set_snapshots_failing(storage.fails_on_disk());
                }
            };
            if let Some(storage) = state.durability.storage() {
                end(&state, storage, positions);
            }
        };
        let thread = stoppable::spawn("archive", Box::new(run))?;
        Ok(Self { stop, thread, captures })
    }

    /// Stops the thread. It takes a last snapshot of the snapshot-only stores, syncs the WAL, and persists the
    /// replication positions.
    pub fn stop(self, positions: Vec<Place>) {
        self.captures.close();
        // The send fails only if the thread has panicked.
        drop(self.stop.send(positions));
        self.thread.thread().unpark();
        // The panic hook has already logged any panic.
        drop(self.thread.join());
    }
}

/// Replaces the files that still have flushed keys. A full sync begins with a flush, and is saved when it is complete.
fn save_flushed(state: &NodeState) {
    let registry = &state.registry;
    if registry.captures.is_closed() {
        return;
    }
    let loading: u64 = registry.indexes().filter(|it| registry.following.loads(*it)).map(|it| 1 << it).sum();
    let flushed = registry.flushed.fetch_and(loading, AcqRel) & !loading;
    let Some(storage) = state.durability.storage().filter(|_| flushed != 0) else { return };
    state.rdb_file.get().into_iter().filter(|_| loading == 0).for_each(|file| file.save_flush(state));
    // A flush that still holds its locks is not counted as a change yet. The snapshot waits for them.
    let (unsaved, statuses) = (storage.unsaved_stores(), storage.snapshot_statuses());
    let has_saved_keys = |index: &usize| {
        registry.get(*index).is_some_and(|store| store.wal_policy().is_none())
            && statuses.get(index).is_some_and(|status| status.keys > 0)
    };
    let mut stores = storage.persistent_stores();
    stores.retain(|index| flushed & 1 << index != 0 && (unsaved.contains(index) || has_saved_keys(index)));
    // A failed round is logged and repeated.
    if !stores.is_empty() && storage.take_snapshots(&stores, Reason::Flush).is_err_and(|it| it.must_wait()) {
        registry.flushed.fetch_or(flushed, AcqRel);
    }
}

fn save_due(state: &NodeState, storage: &Storage) {
    if let Some(file) = state.rdb_file.get().filter(|_| !state.registry.captures.is_closed()) {
        file.save_if_due(state);
        // That save takes the snapshots too. Only the repair of the WAL cannot wait for it.
        if file.status().running_since.is_some() && storage.log.check().is_ok() {
            return;
        }
    }
    drop(storage.take_due_snapshots(unix_millis()));
}

/// Waits until a snapshot may be due. Returns the positions if the node is stopping.
fn wait(
    state: &NodeState,
    stopped: &mpsc::Receiver<Vec<Place>>,
) -> Result<Vec<Place>, mpsc::RecvTimeoutError> {
    stopped.try_recv().or_else(|_| {
        let storage = state.durability.storage().inspect(|storage| storage.unpark_on_schedule());
        if storage.is_some_and(|storage| storage.scheduled().is_empty()) {
            std::thread::park_timeout(CHECK_INTERVAL - POLL_INTERVAL);
        }
        stopped.recv_timeout(POLL_INTERVAL)
    })
}

/// Writes the final snapshots and closes the WAL.
fn end(state: &NodeState, storage: &Storage, positions: Vec<Place>) {
    let stores = match state.durability.ending() {
        ShutdownSnapshots::Unsaved if storage.scheduled().is_empty() => storage.unsaved_stores(),
        // A snapshot that a client has requested is still taken.
        ShutdownSnapshots::Unsaved | ShutdownSnapshots::All => storage.persistent_stores(),
        ShutdownSnapshots::Nothing => Vec::new(),
    };
    if !stores.is_empty() {
        // A failure is logged where it happens.
        drop(storage.take_snapshots(&stores, Reason::Stop));
    }
    // The WAL logs its own write errors.
    if storage.close().is_ok() {
        // Without the saved positions, the next start treats this stop as a crash.
        drop(storage.save_positions(positions));
    }
}
