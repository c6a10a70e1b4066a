//! The node's data on disk: the WAL, the snapshots of its stores, and the manifest that ties them together.
//!
//! `startup` loads them, and `snapshots` takes the snapshots that the next start begins from. `durability` holds
//! replies until their writes are safe. The file formats are in `persistence-files`.

mod backup;
mod definitions;
pub mod durability;
mod error;
pub mod loading;
mod places;
mod snapshots;
mod startup;
mod stores;
pub mod wal_telemetry;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub use backup::Backup;
pub use error::RecoveryError;
use hypercache_cluster_replication::positions::{Mark, Positions};
use hypercache_config as config;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_persistence_files::disk::{Disk, if_found};
use hypercache_persistence_files::layout::{set_aside_directory, snapshot_directory, wal_directory};
use hypercache_persistence_files::log::AppendOptions;
use hypercache_persistence_files::record::ReplayInputs;
use hypercache_persistence_files::{Log, Manifest, manifest, record, snapshot};
use hypercache_store::captures::Work;
use hypercache_store::clock::unix_millis;
use hypercache_store::indexes::StoredIndex;
use hypercache_store::recorder::{Recorder, Sequence, WalPolicy};
use hypercache_store::streams::Partition;
use hypercache_store::{Registry, Store};
use hypercache_telemetry::{Telemetry, operation};
use parking_lot::{Mutex, RwLock, RwLockUpgradableReadGuard};
pub use snapshots::{Reason, Round, Running, SnapshotError, SnapshotStatus};
pub use startup::OpenParams;

use crate::definitions::Definitions;
use crate::snapshots::Snapshots;

/// The file with the function libraries.
const FUNCTIONS: &str = "functions";
/// The size limit for reading that file. It matches the largest client request, and exceeds any set of libraries.
const FUNCTIONS_BYTES_MAX: u64 = 1 << 30;
/// How long `set_aside` waits for other capture work. The wait is bounded because it blocks a replication thread, and
/// the capture work may depend on that thread through another node.
const SET_ASIDE_TIMEOUT: Duration = Duration::from_secs(15);

/// The data directory of a running node.
#[derive(derive_more::Debug)]
#[debug("Storage(directory: {directory:?})")]
pub struct Storage {
    disk: Arc<dyn Disk>,
    pub directory: PathBuf,
    registry: Arc<Registry>,
    pub log: Arc<Log>,
    telemetry: Telemetry,
    /// The settings at startup. `rewrite_size` reads those that can change.
    settings: config::NodePersistence,
    /// When the data directory was opened.
    opened_at: UnixMillis,
    /// The number of keys loaded at startup.
    loaded_keys: u64,
    /// Always matches the manifest file: a change is written before the lock is released. Disk work takes the
    /// upgradable lock, which excludes other disk work but not `INFO` and the metrics.
    manifest: RwLock<Manifest>,
    /// Locked after the manifest.
    definitions: Mutex<Definitions>,
    snapshots: Snapshots,
    resumed: places::Resumed,
    /// Locked while `places.json` is written, and before the manifest.
    lifetime: Mutex<places::Lifetime>,
    /// The replication positions; none on a standalone node.
    positions: Option<Arc<Positions>>,
}

/// A store's settings in the manifest's form.
fn rules_of(store: &config::Store) -> BTreeMap<String, String> {
    store.rules().into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

/// The WAL record that deletes a key.
pub fn departure(store: &Store, key: &[u8], now: UnixMillis) -> Vec<u8> {
    let mut record = Vec::new();
    let with = ReplayInputs { store: store.disk_id(), now, ..ReplayInputs::default() };
    record::push(&mut record, with, [b"DEL", key].into_iter());
    record
}

impl Storage {
    pub fn loaded_keys(&self) -> u64 {
        self.loaded_keys
    }

    /// Atomically replaces the persisted function libraries with a `FUNCTION DUMP` payload.
    pub fn save_functions(&self, payload: &[u8]) -> io::Result<()> {
        let previous = self.functions()?.unwrap_or_default();
        if previous != payload {
            let manifest = self.manifest.upgradable_read();
            self.definitions.lock().note_functions(&previous, &manifest, self.log.appended())?;
        }
        manifest::replace(&*self.disk, &self.directory, FUNCTIONS, payload)
    }

    /// The persisted function libraries, or none if there never were any.
    pub fn functions(&self) -> io::Result<Option<Vec<u8>>> {
        if_found(self.disk.read(&self.directory.join(FUNCTIONS), FUNCTIONS_BYTES_MAX))
    }

    /// Cancels running snapshots, then flushes and closes the WAL.
    pub fn close(&self) -> Result<(), String> {
        self.snapshots.cancel();
        self.checkpoint(&[]);
        self.close_wal()?;
        // This removes `Manifest::tentative`, which earlier releases cannot read.
        self.change_manifest(|_| {}).map_err(|error| error.to_string())
    }

    /// Flushes and closes the WAL. It takes no shard lock.
    pub fn close_wal(&self) -> Result<(), String> {
        self.log.shutdown().map_err(|failure| failure.to_string())
    }

    /// Preserves the current data in its own directory, as hard links. Returns that directory.
    pub fn set_aside(&self) -> Result<PathBuf, SnapshotError> {
        let parent = set_aside_directory(&self.directory);
        self.disk.create_dir(&parent)?;
        let began = Instant::now();
        let Backup { name, directory, .. } =
            self.back_up_while(Work::UrgentSnapshot, || began.elapsed() < SET_ASIDE_TIMEOUT)?;
        if let Err(error) = self.disk.rename(&directory, &parent.join(&name)) {
            // Remove the backup, because the next attempt creates a new one.
            drop(self.disk.remove_directory(&directory));
            return Err(error.into());
        }
        self.disk.sync_dir(&parent)?;
        Ok(parent.join(name))
    }

    /// On a cluster node, appends all replication positions to the WAL; see `Positions::checkpoint`.
    fn checkpoint(&self, snapshotted: &[(Partition, Mark)]) {
        if let Some(positions) = &self.positions {
            positions.checkpoint(&self.registry, self, snapshotted);
        }
    }

    /// Changes and persists the manifest. After an error, the manifest is unchanged.
    pub fn change_manifest<R>(&self, change: impl FnOnce(&mut Manifest) -> R) -> io::Result<R> {
        let manifest = self.manifest.upgradable_read();
        let mut changed = manifest.clone();
        changed.tentative.take_if(|tentative| tentative.record <= self.log.synced());
        let result = change(&mut changed);
        if changed != *manifest {
            let record = self.log.appended().max(changed.tentative.as_ref().map_or(0, |it| it.record));
            self.definitions.lock().note_stores(&manifest, &changed, record)?;
            changed.write(&*self.disk, &self.directory)?;
            *RwLockUpgradableReadGuard::upgrade(manifest) = changed;
        }
        Ok(result)
    }

    /// Writes what a start has to record. `has_changed` is whether the manifest differs from its file.
    fn record_start(&self, has_changed: bool) -> io::Result<()> {
        if has_changed {
            self.manifest.upgradable_read().write(&*self.disk, &self.directory)?;
        }
        self.note_running()?;
        self.clean(0)
    }

    /// Removes the snapshots that the manifest no longer names, and the WAL segments that no store needs. A failed
    /// removal is retried next time. A dropped store's files stay while a point-in-time recovery can restore the store,
    /// unless the store was dropped before the time `forgets_before`.
    fn clean(&self, forgets_before: u64) -> io::Result<()> {
        let (named, needs_after) = {
            let manifest = self.manifest.upgradable_read();
            let mut definitions = self.definitions.lock();
            // A failure is ignored, because it only makes the files stay longer.
            drop(definitions.expire(&manifest, forgets_before));
            let dropped = definitions.dropped(&manifest);
            let stores = || manifest.stores.iter().chain(dropped.values().copied());
            let files = stores().flat_map(|persisted| &persisted.snapshots);
            let named: Vec<String> = files.map(|snapshot| snapshot.file.clone()).collect();
            let needed = stores().filter_map(|persisted| persisted.needs_after()).min();
            (named, needed.unwrap_or_else(|| self.log.appended()))
        };
        let directory = snapshot_directory(&self.directory);
        for path in self.disk.list(&directory)? {
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            let is_snapshot = path.extension().is_some_and(|extension| extension == snapshot::EXTENSION);
            if is_snapshot && !named.iter().any(|known| known == name) {
                self.disk.remove(&path)?;
            }
        }
        let running = operation::LOG_COMPACT.start();
        let _trace = running.attach();
        let removed = self.log.remove_through(needs_after);
        running.finish(&removed, |_| "remove_failed");
        removed.map(|_| ())
    }
}

impl Recorder for Storage {
    fn append(&self, record: &[u8], store: usize, wal_policy: WalPolicy) -> Sequence {
        let WalPolicy { fsync, compression } = wal_policy;
        self.log.append(record, AppendOptions { store: store as u16, fsync, compression })
    }

    fn record_departure(&self, store: &Store, key: &[u8], now: UnixMillis) {
        if let Some(wal_policy) = store.wal_policy() {
            self.append(&departure(store, key, now), store.index(), wal_policy);
        }
    }

    fn exchange(&self, left: &Store, right: &Store, record: Option<&mut Vec<u8>>) -> Result<(), String> {
        // The record must exist even if nothing else is written. Replay skips this request, because no store has ID 0.
        let with = ReplayInputs { now: unix_millis(), ..ReplayInputs::default() };
        let marked = record.map(|record| record::push(record, with, [&b"SWAPDB"[..]].into_iter()));
        self.exchange_stores(left, right, marked.is_some()).map_err(|error| error.to_string())
    }

    fn replace(&self, store: &Store, shadow: &Store, rules: &config::Store) -> Result<(), String> {
        self.replace_store(store, shadow, rules).map_err(|error| error.to_string())
    }

    fn adopt(&self, store: &Store, rules: &config::Store) -> Result<(), String> {
        self.adopt_store(store, rules).map_err(|error| error.to_string())
    }

    fn save_indexes(&self, store: &Store, indexes: &[StoredIndex]) -> Result<(), String> {
        self.record_indexes(store, indexes).map_err(|error| error.to_string())
    }

    fn forget(&self, store: &Store) -> Result<(), String> {
        self.forget_store(store).map_err(|error| error.to_string())
    }
}
