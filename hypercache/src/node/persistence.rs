//! Brings a node's data back at a start, and the thread that looks after it on disk.

use std::panic::AssertUnwindSafe;
use std::panic::catch_unwind;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use crate::admin::NodeState;
use crate::background;
use crate::clock::unix_millis;
use crate::config::Config;
use crate::config::PersistenceMode;
use crate::durability::Ending;
use crate::node::NodeError;
use crate::persistence::Manifest;
use crate::persistence::disk::RealDisk;
use crate::recovery::Opening;
use crate::recovery::Reason;
use crate::recovery::RecoveryError;
use crate::recovery::Storage;
use crate::replication::positions::Place;
use crate::store::bulk::Bulk;

/// Time between two looks at what clients have asked for.
const LOOK: Duration = Duration::from_millis(100);
/// How many of them come to one look at what is due, which takes adding up what all threads have counted.
const LOOKS: u32 = 10;

/// What a data folder has, where stores may keep anything.
///
/// # Errors
/// It cannot be told.
pub fn find(config: &Config, folder: &Path) -> Result<Option<Manifest>, RecoveryError> {
    if !config.persistence.enabled {
        return Ok(None);
    }
    Opening::manifest(&RealDisk, folder)
}

/// Whether there is data to bring back, or any to keep from now on.
pub fn is_needed(config: &Config, manifest: Option<&Manifest>) -> bool {
    let keeps = |store: &crate::config::Store| store.persistence.mode != PersistenceMode::Disabled;
    manifest.is_some() || config.stores.iter().any(keeps)
}

/// As `is_needed`, by the stores that the node has. Those of a cluster member may differ from its configuration.
pub fn must_load(state: &NodeState, manifest: Option<&Manifest>) -> bool {
    manifest.is_some()
        || state.registry.all().any(|store| store.persistence_mode() != PersistenceMode::Disabled)
}

/// Brings back all that is on disk, and begins to keep what is to be kept; meanwhile clients are told that data is loaded. Nothing is done
/// where no store keeps anything and none did.
///
/// # Errors
/// There is data that cannot be brought back.
pub fn recover(state: &NodeState, manifest: Option<Manifest>) -> Result<(), RecoveryError> {
    if !must_load(state, manifest.as_ref()) {
        return Ok(());
    }
    state.open_storage(manifest)
}

/// The thread that takes snapshots when they are due.
pub struct ArchiveThread {
    /// Ends it with how far the copies are that the node has.
    stop: mpsc::Sender<Vec<Place>>,
    thread: std::thread::JoinHandle<()>,
    bulk: Bulk,
}

impl ArchiveThread {
    /// Starts it.
    ///
    /// # Errors
    /// The system has no thread.
    pub fn start(state: &Arc<NodeState>) -> Result<Self, NodeError> {
        let (stop, stopped) = mpsc::channel();
        let (state, bulk) = (Arc::clone(state), state.registry.bulk().clone());
        let run = move || {
            let mut looks = 0_u32;
            let places = loop {
                match stopped.recv_timeout(LOOK) {
                    Ok(places) => break places,
                    // The node is gone.
                    Err(mpsc::RecvTimeoutError::Disconnected) => break Vec::new(),
                    Err(mpsc::RecvTimeoutError::Timeout) => {}
                }
                looks = looks.wrapping_add(1);
                if let Some(storage) = state.durability.storage()
                    && (looks.is_multiple_of(LOOKS) || !storage.scheduled().is_empty())
                {
                    // What fails is told where it happens, a panic by the hook, and all is tried again.
                    drop(catch_unwind(AssertUnwindSafe(|| storage.tend(unix_millis()))));
                    state.durability.set_snapshots_failing(storage.fails());
                }
            };
            if let Some(storage) = state.durability.storage() {
                end(&state, storage, places);
            }
        };
        let thread = background::spawn("archive", run).map_err(NodeError::Thread)?;
        Ok(Self { stop, thread, bulk })
    }

    /// Ends it: what only snapshots keep gets a last one, and the log is put on disk, with how far the copies are that the node has.
    pub fn stop(self, places: Vec<Place>) {
        self.bulk.close();
        // Where it has panicked nobody is there to hear it.
        drop(self.stop.send(places));
        // A panic in there has been told by the hook.
        drop(self.thread.join());
    }
}

/// Puts on disk what a stop is to put there.
fn end(state: &NodeState, storage: &Storage, places: Vec<Place>) {
    let standings = storage.standings();
    let is_unsaved = |index: &usize| {
        let store = state.registry.get(*index);
        store.is_some_and(|store| store.persistence_mode() == PersistenceMode::SnapshotOnly)
            && standings.get(index).is_some_and(|standing| standing.changes > 0)
    };
    let mut stores = storage.kept_stores();
    match state.durability.ending() {
        Ending::All => {}
        // A client was promised this snapshot.
        Ending::Unsaved if !storage.scheduled().is_empty() => {}
        Ending::Unsaved => stores.retain(is_unsaved),
        Ending::Nothing => stores.clear(),
    }
    if !stores.is_empty() {
        // A failure is logged where it happens.
        drop(storage.take_snapshots(&stores, Reason::Stop));
    }
    // The log tells of what it cannot write.
    if storage.close().is_ok() {
        // Without it the next start treats this stop as a crash.
        drop(storage.keep_places(places));
    }
}
