//! Loads the data at startup: the newest readable snapshot of each store, then the WAL records after it.

mod backlogs;
mod deferred;
mod expiry;
mod integrity;
mod overflow;
mod reload;
mod set_aside;
mod stores;
mod target;
mod tentative;
mod wal_replay;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use hashbrown::HashMap;
use hypercache_cluster_replication::positions::Positions;
use hypercache_command_engine::replay::Destination;
use hypercache_config as config;
use hypercache_config::{NodePersistence, PersistenceMode, RecoverTo, Recovery};
use hypercache_persistence_files::disk::{Disk, if_found, is_full};
use hypercache_persistence_files::log::read::Damage;
use hypercache_persistence_files::log::{LogOptions, read, segment};
use hypercache_persistence_files::manifest::StoreEntry;
use hypercache_persistence_files::position::Notes;
use hypercache_persistence_files::snapshot::{Progress, Snapshot};
use hypercache_persistence_files::{Log, Manifest, snapshot};
use hypercache_store::clock::unix_millis;
use hypercache_store::recorder::{Recorder, Sequence};
use hypercache_store::{Registry, Store};
use hypercache_telemetry::events::persistence::{
    DamageFound, RecoveryFinished, RecoveryStarted, RecoveryTargetUnreachable,
};
use hypercache_telemetry::{Event, Telemetry, nanoseconds, operation};

use crate::definitions::Definitions;
use crate::loading::Loading;
use crate::places::{Resumed, Run};
use crate::snapshots::Snapshots;
use crate::startup::deferred::Deferred;
use crate::startup::integrity::Evidence;
use crate::startup::overflow::{Overflow, loading_threads};
use crate::wal_telemetry::WalTelemetry;
use crate::{Reason, RecoveryError, Storage, places, rules_of, snapshot_directory, wal_directory};

/// The inputs for opening a data directory.
pub struct OpenParams<'a> {
    pub disk: Arc<dyn Disk>,
    pub directory: &'a Path,
    /// The stores, which must be empty.
    pub registry: &'a Arc<Registry>,
    pub settings: &'a NodePersistence,
    /// Receives the progress.
    pub loading: &'a Loading,
    pub telemetry: &'a Telemetry,
}

/// The statistics and positions that recovery collects.
struct Found {
    records: u64,
    damages: u64,
    /// Corrupt snapshots that an older snapshot and the WAL made up for.
    harmless: u64,
    cut_bytes: u64,
    notes: Notes,
    overflow: Arc<Overflow>,
    /// The snapshots that the replay of the WAL has yet to load, the newest first.
    deferred: Vec<Deferred>,
}

impl Found {
    fn nothing(registry: &Arc<Registry>) -> Self {
        let (notes, overflow) = (Notes::default(), Overflow::new(registry));
        Self { records: 0, damages: 0, harmless: 0, cut_bytes: 0, notes, overflow, deferred: Vec::new() }
    }
}

impl OpenParams<'_> {
    /// Reads a data directory's manifest. Returns none for a new directory.
    pub fn manifest(disk: &dyn Disk, directory: &Path) -> Result<Option<Manifest>, RecoveryError> {
        Ok(Manifest::read(disk, directory)?.map(|(manifest, _)| manifest))
    }

    /// Loads the stores in the manifest, and starts to persist their writes. Nothing else may use the stores until it
    /// returns.
    ///
    /// After an error the files are unchanged, unless the disk failed in the last step.
    pub fn open(self, manifest: Option<Manifest>) -> Result<Arc<Storage>, RecoveryError> {
        self.open_with(manifest, None)
    }

    /// Like `open`. A cluster node passes its `positions`, which are loaded from the WAL and written to it.
    pub fn open_with(
        self,
        manifest: Option<Manifest>,
        positions: Option<Arc<Positions>>,
    ) -> Result<Arc<Storage>, RecoveryError> {
        let running = operation::RECOVERY_RUN.start();
        let _trace = running.attach();
        let manifest = manifest.map(|manifest| self.undo_tentative_swaps(manifest)).transpose();
        let opened = manifest.and_then(|manifest| self.recover(manifest, positions));
        running.finish(&opened, |_| "recovery_failed");
        opened
    }

    fn recover(
        &self,
        manifest: Option<Manifest>,
        positions: Option<Arc<Positions>>,
    ) -> Result<Arc<Storage>, RecoveryError> {
        let is_new = manifest.is_none();
        let manifest = manifest.unwrap_or_else(|| Manifest::new(rand::random(), self.registry.hash_seed().0));
        let rewound = self.rewind(&manifest);
        self.make_stores(rewound.as_ref().map_or(&manifest, |(rewound, _)| rewound))?;
        self.apply_persistence_switch()?;
        let is_replicated =
            positions.is_some() && self.registry.all().any(|store| store.replication_factor() > 1);
        if is_replicated && matches!(self.settings.recover_to, Some(RecoverTo::Record(_))) {
            return Err(RecoveryError::RecordInCluster);
        }
        let error = match rewound {
            Ok(rewound) => return self.load(rewound, &manifest, is_new, positions),
            Err(error) => error,
        };
        // A node with replicated data starts at its latest state instead of failing. The other replicas may be able to
        // reach the target, and their election waits for this node.
        let Some(positions) = positions.filter(|_| is_replicated && !self.has_other_rewind()) else {
            return Err(error);
        };
        RecoveryTargetUnreachable { message: &error.to_string() }.emit();
        positions.note_past_target();
        let settings = &NodePersistence { recover_to: None, ..self.settings.clone() };
        let present = OpenParams { disk: Arc::clone(&self.disk), settings, ..*self };
        present.load((manifest.clone(), None), &manifest, is_new, Some(positions))
    }

    /// Applies `persistence.enabled: false` to the stores that only the manifest has.
    fn apply_persistence_switch(&self) -> Result<(), RecoveryError> {
        for store in self.registry.all().filter(|_| !self.settings.enabled) {
            let disable = |rules: &mut config::Store| rules.persistence.mode = PersistenceMode::Disabled;
            let altered = self.registry.alter(store.index().to_string().as_bytes(), disable);
            altered.map_err(|it| RecoveryError::Store { store: store.name(), reason: it.to_string() })?;
        }
        Ok(())
    }

    /// Ends a point-in-time recovery. Returns the ID of the WAL that continues from its target.
    fn begin_rewound_wal(&self, functions: Option<Vec<u8>>, is_member: bool) -> Result<u64, RecoveryError> {
        self.rewind_functions(functions)?;
        let log_id = rand::random();
        if is_member {
            self.record_rewind(log_id)?;
        }
        Ok(log_id)
    }

    /// Loads the stores of `manifest`. `manifest` differs from `on_disk` only in a point-in-time recovery.
    fn load(
        &self,
        (mut manifest, functions): (Manifest, Option<Vec<u8>>),
        on_disk: &Manifest,
        is_new: bool,
        positions: Option<Arc<Positions>>,
    ) -> Result<Arc<Storage>, RecoveryError> {
        let began = Instant::now();
        let directory = wal_directory(self.directory, manifest.log_id);
        let segments = if is_new { Vec::new() } else { read::segments(&*self.disk, &directory)? };
        let mut found = Found::nothing(self.registry);
        if !is_new {
            let newest = manifest.stores.iter().filter_map(|persisted| persisted.snapshots.first());
            let bytes = segment::bytes_of(&segments) + newest.map(|snapshot| snapshot.bytes).sum::<u64>();
            self.loading.begin(unix_millis() / 1000, bytes);
            RecoveryStarted { bytes }.emit();
            found.deferred = self.deferrable(&manifest, bytes);
        }
        if !is_new && segments.is_empty() {
            // Every start leaves at least one segment.
            found.damages += 1;
            let reason = "the WAL is missing".to_owned();
            self.log_wal_damage(Damage { path: directory.clone(), offset: 0, reason, missing: 0..0 })?;
        }
        let destinations = self.load_snapshots(&manifest, &mut found)?;
        let next = self.replay_log(
            &manifest,
            (&directory, segments),
            &destinations,
            positions.is_some(),
            &mut found,
        )?;
        if !is_new {
            self.restart_session_ttls();
        }
        // Log this at every start, even if there was nothing to load.
        let keys = self.registry.all().map(|store| store.census().keys as u64);
        let keys = if is_new { 0 } else { keys.sum() };
        let Found { records, damages, harmless, cut_bytes, notes, overflow, .. } = found;
        let has_evicted = overflow.has_overflowed();
        let duration_ns = nanoseconds(began.elapsed());
        RecoveryFinished { keys, records, damages, cut_bytes, duration_ns }.emit();
        let is_rewinding = self.settings.recover_to.is_some();
        let has_gap = manifest.stores.iter().any(|persisted| persisted.resumed_at.is_some());
        let evidence = Evidence {
            is_new,
            is_damaged: damages > harmless
                || has_evicted
                || has_gap
                || !is_wal_replayed(&manifest, &destinations),
            is_torn: cut_bytes > 0,
            is_rewound: is_rewinding,
            last: next - 1,
            notes,
            previous: places::read(&*self.disk, self.directory, manifest.log_id, next - 1),
            present: Run::present(self.directory, manifest.log_id),
        };
        let needs_snapshots = damages > 0 || is_rewinding || has_evicted || has_gap;
        let loss = match () {
            () if is_new => None,
            () if is_rewinding => Some("point-in-time recovery"),
            () if damages > harmless => Some("repair"),
            () if has_evicted => Some("memory limit"),
            () => (positions.is_some() && self.unpersists_keys()).then_some("persistence disabled"),
        };
        if let Some(reason) = loss {
            self.set_aside(on_disk, reason)?;
        }
        let resumed = self.load_positions(evidence, positions.as_deref(), manifest.log_id);
        if is_rewinding {
            manifest.log_id = self.begin_rewound_wal(functions, positions.is_some() && !is_new)?;
        }
        // The new files begin after the target, so that a start with the same flag cannot discard later writes.
        let next = next + u64::from(self.settings.recover_to == Some(RecoverTo::Record(next - 1)));
        let storage = self.begin(manifest, next, needs_snapshots, (resumed, positions))?;
        if is_rewinding {
            self.remove_log(&directory)?;
        }
        Ok(storage)
    }

    /// Gives a cluster node its positions.
    fn load_positions(&self, evidence: Evidence, positions: Option<&Positions>, log_id: u64) -> Resumed {
        let loaded = positions.map(|positions| evidence.loaded(positions.node())).unwrap_or_default();
        // A node that enables persistence while it runs keeps the positions that it has.
        if let Some(positions) = positions.filter(|positions| positions.end_loading()) {
            evidence.load_into(positions, self.registry);
            let directory = wal_directory(self.directory, log_id);
            let resumes = positions.marks().iter().any(|(_, mark)| mark.resumable);
            let read =
                || backlogs::read((&self.disk, &directory), (log_id, evidence.last + 1), self.registry);
            for (partition, backlog) in resumes.then(read).flatten().unwrap_or_default() {
                if let Some(mut slot) = positions.lock(partition) {
                    slot.backlog = Some(backlog);
                }
            }
        }
        let is_exact = !evidence.is_damaged && !evidence.is_rewound;
        Resumed { places: if is_exact { evidence.previous.places } else { Vec::new() }, loaded }
    }

    /// Loads the best snapshot of each store, unless that snapshot is deferred. Returns where WAL replay starts for
    /// each store.
    fn load_snapshots(
        &self,
        manifest: &Manifest,
        found: &mut Found,
    ) -> Result<HashMap<u64, Destination>, RecoveryError> {
        let mut destinations = HashMap::new();
        for persisted in &manifest.stores {
            let Some(store) = self.registry.all().find(|store| store.disk_id() == persisted.number) else {
                continue;
            };
            let covered = match found.deferred.iter().find(|it| it.number == persisted.number) {
                Some(deferred) => Some(deferred.covered),
                None => self.load_store(persisted, store, found)?,
            };
            // If the WAL does not continue from the loaded data, replay nothing into the store.
            let covered = covered.unwrap_or(Sequence::MAX);
            let last = persisted.resumed_at.map_or(Sequence::MAX, |[first, _]| first);
            destinations.insert(persisted.number, Destination { index: store.index(), covered, last });
        }
        Ok(destinations)
    }

    /// Loads a store from its best usable base. Returns the last WAL record that the base covers.
    fn load_store(
        &self,
        persisted: &StoreEntry,
        store: &Store,
        found: &mut Found,
    ) -> Result<Option<Sequence>, RecoveryError> {
        let bases: Vec<_> = persisted.bases().filter(|base| self.is_in_time(base)).collect();
        let mut damaged = None;
        for (skipped, base) in (0..).zip(&bases) {
            let loaded =
                base.snapshot.map(|file| (file, self.load_file(&file.file, store, false, &found.overflow)));
            let Some((file, Err(error))) = loaded else {
                found.harmless += base.covered.map_or(0, |_| skipped);
                return Ok(base.covered);
            };
            let snapshot::read::ReadError::Damaged { path, damage } = &error else {
                return Err(self.unreadable(error));
            };
            found.damages += 1;
            DamageFound { file: &path.to_string_lossy(), offset: damage.offset, message: &damage.reason }
                .emit();
            empty(store);
            damaged.get_or_insert((error, base.covered, file));
        }
        let Some((error, covered, file)) = damaged else { return Ok(None) };
        if self.settings.recovery == Recovery::Strict {
            return Err(self.unreadable(error));
        }
        self.load_file(&file.file, store, true, &found.overflow).map_err(|error| self.unreadable(error))?;
        Ok(covered)
    }

    fn load_file(
        &self,
        name: &str,
        store: &Store,
        repair: bool,
        overflow: &Overflow,
    ) -> Result<(), snapshot::read::ReadError> {
        let path = snapshot_directory(self.directory).join(name);
        let snapshot = Snapshot::open(&*self.disk, &path, repair)?;
        let threads = loading_threads(self.registry);
        let progress = Progress::default();
        let limits = self.registry.limits();
        let load = || snapshot::load(&snapshot, store.keyspace(), threads, limits, &progress, Some(overflow));
        let loaded = overflow.load_snapshot(store, load)?;
        self.loading.advance(snapshot.bytes(), loaded.keys);
        Ok(())
    }

    fn unreadable(&self, error: snapshot::read::ReadError) -> RecoveryError {
        let directory = snapshot_directory(self.directory);
        match error {
            snapshot::read::ReadError::Damaged { path, damage } => {
                RecoveryError::Damaged { path, offset: damage.offset, reason: damage.reason }
            }
            other => RecoveryError::Disk { path: directory, error: io::Error::other(other.to_string()) },
        }
    }

    /// Restarts each session's TTL, because clients could not use it while the node was down.
    fn restart_session_ttls(&self) {
        let now = unix_millis();
        for store in self.registry.all().filter(|store| store.keyspace().by_session()) {
            let keyspace = store.keyspace();
            (0..keyspace.shards()).for_each(|shard| keyspace.lock(shard).touch_all_sessions(now));
        }
    }

    /// Opens the WAL at record `next` and creates the storage. With `needs_snapshots`, the existing files do not lead up to that
    /// record, so new snapshots are taken first.
    fn begin(
        &self,
        mut manifest: Manifest,
        next: Sequence,
        needs_snapshots: bool,
        (resumed, positions): (Resumed, Option<Arc<Positions>>),
    ) -> Result<Arc<Storage>, RecoveryError> {
        let disk_error = |error| RecoveryError::Disk { path: self.directory.to_owned(), error };
        let directory = wal_directory(self.directory, manifest.log_id);
        self.disk.create_dir(&snapshot_directory(self.directory)).map_err(disk_error)?;
        snapshot::remove_unfinished(&*self.disk, &snapshot_directory(self.directory)).map_err(disk_error)?;
        // Only a standalone node whose files are up to date can do without writing.
        let is_new = !self.has_manifest();
        let opens_on_full_disk = positions.is_none() && !needs_snapshots && !is_new;
        let segment_size = self.settings.segment_size;
        let options = LogOptions { segment_size, opens_on_full_disk, ..LogOptions::default() };
        let observer = Arc::new(WalTelemetry::new(self.telemetry.clone()));
        let log = Log::open(
            Arc::clone(&self.disk),
            &directory,
            manifest.log_id,
            options,
            next,
            b"",
            Some(observer),
        );
        let log = Arc::new(log.map_err(disk_error)?);
        let (before, _resolved) = (manifest.clone(), manifest.tentative.take());
        for store in self.registry.all() {
            log.set_policy(store.index() as u16, &store.rules().persistence);
            self.update_entry(&mut manifest, store, next - 1, (needs_snapshots, positions.is_some()));
        }
        let mut definitions = Definitions::read(&self.disk, self.directory, manifest.log_id)?;
        let noted = if before.stores.is_empty() {
            Ok(())
        } else {
            definitions.note_stores(&before, &manifest, next - 1)
        };
        let has_changed = needs_snapshots || manifest != before || is_new;
        let storage = Storage {
            definitions: parking_lot::Mutex::new(definitions),
            disk: Arc::clone(&self.disk),
            directory: self.directory.to_owned(),
            registry: Arc::clone(self.registry),
            log,
            telemetry: self.telemetry.clone(),
            settings: self.settings.clone(),
            opened_at: unix_millis(),
            loaded_keys: self.registry.all().map(|store| store.census().keys as u64).sum(),
            manifest: parking_lot::RwLock::new(manifest),
            snapshots: Snapshots::after_loading(self.registry),
            resumed,
            lifetime: parking_lot::Mutex::default(),
            positions,
        };
        let storage = Arc::new(storage);
        if needs_snapshots && noted.is_ok() {
            // The old manifest stays valid until the snapshots exist, so a crash before then loses nothing.
            storage.take_snapshots(&storage.stores_with_files(), Reason::Incomplete)?;
        }
        match noted.and_then(|()| storage.record_start(has_changed)) {
            Err(error) if opens_on_full_disk && is_full(&error) => storage.log.suspend(&error),
            recorded => recorded.map_err(disk_error)?,
        }
        if let Err(failure) = storage.log.check() {
            storage.fail_until_repaired(failure.to_string());
        } else if !is_new {
            storage.complete_wal();
        }
        self.registry.set_recorder(Arc::clone(&storage) as Arc<dyn Recorder>);
        Ok(storage)
    }

    /// Makes a store's entry match its settings. Its keys are loaded up to record `last`.
    fn update_entry(
        &self,
        manifest: &mut Manifest,
        store: &Store,
        last: Sequence,
        (needs_snapshots, is_member): (bool, bool),
    ) {
        let (rules, mut number) = (store.rules(), store.disk_id());
        let mode = rules.persistence.mode;
        if mode == PersistenceMode::Disabled {
            store.set_disk_id(0);
            // See `Storage::retains_files`.
            manifest.stores.retain(|persisted| !is_member || persisted.number != number);
        } else if manifest.store_entry(number).is_none() {
            number = manifest.add(&rules.name, rules_of(&rules));
            store.set_disk_id(number);
        }
        let Some(persisted) = manifest.store_entry_mut(number) else { return };
        if mode != PersistenceMode::Disabled {
            (persisted.rules, persisted.index) = (rules_of(&rules), Some(store.index()));
            (persisted.shared_as, persisted.indexes) =
                (store.assigned_cluster_id(), store.indexes().to_vec());
        }
        if needs_snapshots {
            (persisted.logged_since, persisted.resumed_at, persisted.was_empty) = (None, None, false);
            persisted.snapshots.clear();
        }
        if mode.logs() && persisted.logged_since.is_none() {
            persisted.begin_wal(last, store.census().keys == 0);
        }
    }

    /// Removes the old WAL after a point-in-time recovery.
    fn remove_log(&self, directory: &Path) -> Result<(), RecoveryError> {
        let paths = if_found(self.disk.list(directory)).map(Option::unwrap_or_default);
        let removed = paths.and_then(|paths| paths.iter().try_for_each(|path| self.disk.remove(path)));
        removed.map_err(|error| RecoveryError::Disk { path: directory.to_owned(), error })
    }

    fn has_manifest(&self) -> bool {
        matches!(Manifest::read(&*self.disk, self.directory), Ok(Some(_)))
    }
}

/// Whether the WAL continues from the loaded data of every store that uses it.
fn is_wal_replayed(manifest: &Manifest, destinations: &HashMap<u64, Destination>) -> bool {
    manifest.stores.iter().all(|persisted| {
        persisted.logged_since.is_none()
            || destinations.get(&persisted.number).is_some_and(|store| store.covered != Sequence::MAX)
    })
}

/// Discards a store's keys.
pub(super) fn empty(store: &Store) {
    let keyspace = store.keyspace();
    (0..keyspace.shards()).for_each(|shard| drop(keyspace.lock(shard).take(keyspace.empty_shard())));
}
