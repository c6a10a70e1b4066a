//! Loads the data at startup: the newest readable snapshot of each store, then the WAL records after it.

mod backlogs;
pub(super) mod integrity;
mod reload;
mod stores;
mod wal_replay;

use std::io;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use arc_swap::ArcSwap;
use hashbrown::HashMap;
use thiserror::Error;

use crate::clock::unix_millis;
use crate::config::DataFolder;
use crate::config::PersistenceMode;
use crate::config::RecoverTo;
use crate::config::Recovery;
use crate::engine::replay::Destination;
use crate::persistence::Log;
use crate::persistence::Manifest;
use crate::persistence::disk::Disk;
use crate::persistence::log::LogOptions;
use crate::persistence::log::read;
use crate::persistence::log::read::Damage;
use crate::persistence::log::segment;
use crate::persistence::manifest::Kept;
use crate::persistence::manifest::ManifestError;
use crate::persistence::position::Notes;
use crate::persistence::snapshot;
use crate::persistence::snapshot::Progress;
use crate::persistence::snapshot::Snapshot;
use crate::recovery::Reason;
use crate::recovery::SnapshotError;
use crate::recovery::Storage;
use crate::recovery::loading::Loading;
use crate::recovery::log_folder;
use crate::recovery::places;
use crate::recovery::places::Run;
use crate::recovery::rules_of;
use crate::recovery::snapshot_folder;
use crate::recovery::snapshots::Snapshots;
use crate::recovery::startup::integrity::Evidence;
use crate::recovery::wal_telemetry::WalTelemetry;
use crate::replication::positions::Place;
use crate::replication::positions::Positions;
use crate::store::Registry;
use crate::store::Store;
use crate::store::recorder::Recorder;
use crate::store::recorder::Sequence;
use crate::telemetry::Event;
use crate::telemetry::Telemetry;
use crate::telemetry::events::persistence::DamageFound;
use crate::telemetry::events::persistence::RecoveryFinished;
use crate::telemetry::events::persistence::RecoveryStarted;
use crate::telemetry::nanoseconds;
use crate::telemetry::operation;

/// Why a node does not get its data back.
#[derive(Debug, Error)]
pub enum RecoveryError {
    /// The disk refuses.
    #[error("{path}: {error}")]
    Disk {
        /// The folder or file.
        path: PathBuf,
        /// What the system says.
        error: io::Error,
    },
    /// The manifest cannot be used.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// The log cannot be read.
    #[error(transparent)]
    Log(#[from] read::ReadError),
    /// A file is damaged, and only what is whole may be used.
    #[error(
        "{path} is corrupt at byte {offset}: {reason}. No files were changed. To start with the intact \
         data, back up the data directory and use --recovery repair"
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where.
        offset: u64,
        /// What is wrong.
        reason: String,
    },
    /// The wanted moment is before what is on disk.
    #[error("cannot restore store {store} to {moment}: the oldest data on disk is more recent")]
    TooEarly {
        /// The store.
        store: String,
        /// The moment that was asked for.
        moment: RecoverTo,
    },
    /// The recovery target means something else on each replica.
    #[error(
        "record numbers differ between the nodes of a cluster; give --recover-to the same time on every node. No files were changed"
    )]
    RecordInCluster,
    /// A store that was on disk cannot be made.
    #[error("store {store}: {reason}")]
    Store {
        /// Its name.
        store: String,
        /// Why.
        reason: String,
    },
    /// A fault of this program ended the work.
    #[error("WAL replay panicked; see the node's log")]
    Panicked,
    /// The functions that are on disk cannot be loaded, or those that are loaded not be put there.
    #[error("function libraries: {0}")]
    Functions(String),
    /// There must be new snapshots before the node goes on from an earlier moment, and there are none.
    #[error("cannot write snapshots of the restored data: {0}")]
    Snapshot(#[from] SnapshotError),
}

/// What is needed to open an archive.
pub struct Opening<'a> {
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// The data folder.
    pub folder: &'a Path,
    /// The stores, which have no keys yet.
    pub registry: &'a Arc<Registry>,
    /// What holds for all that is on disk.
    pub settings: &'a DataFolder,
    /// Is told how far it is.
    pub loading: &'a Loading,
    /// Is told what happens.
    pub telemetry: &'a Telemetry,
}

/// What was found on disk.
#[derive(Debug, Default)]
struct Found {
    records: u64,
    damages: u64,
    /// Corrupt snapshots that an older snapshot and the WAL made up for.
    harmless: u64,
    cut_bytes: u64,
    notes: Notes,
}

impl Opening<'_> {
    /// Reads the manifest of a data folder; none where nothing was ever kept there.
    ///
    /// # Errors
    /// It cannot be used.
    pub fn manifest(disk: &dyn Disk, folder: &Path) -> Result<Option<Manifest>, RecoveryError> {
        Ok(Manifest::read(disk, folder)?.map(|(manifest, _)| manifest))
    }

    /// Brings all back that the manifest tells of, and begins to keep what changes from then on. Nobody else may touch the stores
    /// before this returns.
    ///
    /// # Errors
    /// There is data that cannot be brought back. Nothing on disk was changed then, unless the disk refused at the very end.
    pub fn open(self, manifest: Option<Manifest>) -> Result<Arc<Storage>, RecoveryError> {
        self.open_with(manifest, None)
    }

    /// As `open`. A cluster node passes its `positions`, which are loaded from the WAL and written to it.
    ///
    /// # Errors
    /// As `open`.
    pub fn open_with(
        self,
        manifest: Option<Manifest>,
        positions: Option<Arc<Positions>>,
    ) -> Result<Arc<Storage>, RecoveryError> {
        let running = operation::RECOVERY_RUN.start();
        let _trace = running.attach();
        let opened = self.recover(manifest, positions);
        running.finish(&opened, |_| "recovery_failed");
        opened
    }

    fn recover(
        &self,
        manifest: Option<Manifest>,
        positions: Option<Arc<Positions>>,
    ) -> Result<Arc<Storage>, RecoveryError> {
        let began = Instant::now();
        let is_new = manifest.is_none();
        let mut manifest =
            manifest.unwrap_or_else(|| Manifest::new(rand::random(), self.registry.hash_seed().0));
        let folder = log_folder(self.folder, manifest.log_id);
        let segments = if is_new { Vec::new() } else { read::segments(&*self.disk, &folder)? };
        if !is_new {
            let newest = manifest.stores.iter().filter_map(|kept| kept.snapshots.first());
            let bytes = segment::bytes_of(&segments) + newest.map(|snapshot| snapshot.bytes).sum::<u64>();
            self.loading.begin(unix_millis() / 1000, bytes);
            RecoveryStarted { bytes }.emit();
        }
        self.make_stores(&manifest)?;
        let is_replicated = positions.is_some() && self.registry.all().any(|store| store.copies() > 1);
        if is_replicated && matches!(self.settings.recover_to, Some(RecoverTo::Record(_))) {
            return Err(RecoveryError::RecordInCluster);
        }
        let mut found = Found::default();
        if !is_new && segments.is_empty() {
            // Each start leaves a segment at least.
            found.damages += 1;
            let reason = "the WAL is missing".to_owned();
            self.tell_damage_of_log(Damage { path: folder.clone(), offset: 0, reason, missing: 0..0 })?;
        }
        let destinations = self.load_snapshots(&manifest, &mut found)?;
        let next = self.replay_log(&manifest, (&folder, segments), &destinations, &mut found)?;
        if !is_new {
            self.wake_sessions();
        }
        // At every start, so that a node without anything to load tells that, too.
        let keys = self.registry.all().map(|store| store.census().keys as u64);
        let keys = if is_new { 0 } else { keys.sum() };
        let Found { records, damages, harmless, cut_bytes, notes } = found;
        let duration_ns = nanoseconds(began.elapsed());
        RecoveryFinished { keys, records, damages, cut_bytes, duration_ns }.emit();
        let begins_anew = self.settings.recover_to.is_some();
        let is_whole = |kept: &Kept| {
            kept.logged_since.is_none()
                || destinations.get(&kept.number).is_some_and(|store| store.covered != Sequence::MAX)
        };
        let evidence = Evidence {
            is_new,
            is_damaged: damages > harmless || !manifest.stores.iter().all(is_whole),
            is_torn: cut_bytes > 0,
            is_rewound: begins_anew,
            last: next - 1,
            notes,
            previous: places::read(&*self.disk, self.folder, manifest.log_id, next - 1),
            present: Run::present(self.folder, manifest.log_id),
        };
        let places = self.load_positions(evidence, positions.as_deref(), manifest.log_id)?;
        if begins_anew {
            manifest.log_id = rand::random();
        }
        let storage = self.begin(manifest, next, damages > 0 || begins_anew, (places, positions))?;
        if begins_anew {
            self.remove_log(&folder)?;
        }
        Ok(storage)
    }

    /// Gives a cluster node its positions. Returns those that a clean stop saved, if the data still matches them.
    fn load_positions(
        &self,
        evidence: Evidence,
        positions: Option<&Positions>,
        log_id: u64,
    ) -> Result<Vec<Place>, RecoveryError> {
        match positions {
            // A node that enables persistence while it runs keeps the positions that it has.
            Some(positions) if positions.end_loading() => {
                evidence.load_into(positions, self.registry);
                let directory = log_folder(self.folder, log_id);
                let resumes = positions.marks().iter().any(|(_, mark)| mark.resumable);
                let read =
                    || backlogs::read((&self.disk, &directory), (log_id, evidence.last + 1), self.registry);
                for (partition, backlog) in resumes.then(read).flatten().unwrap_or_default() {
                    if let Some(mut slot) = positions.lock(partition) {
                        slot.backlog = Some(backlog);
                    }
                }
            }
            Some(_) => {}
            None => places::remove(&*self.disk, self.folder)
                .map_err(|error| RecoveryError::Disk { path: self.folder.to_owned(), error })?,
        }
        Ok(if evidence.is_damaged || evidence.is_rewound { Vec::new() } else { evidence.previous.places })
    }

    /// Loads the best snapshot of each store. Where the log goes on for each.
    fn load_snapshots(
        &self,
        manifest: &Manifest,
        found: &mut Found,
    ) -> Result<HashMap<u64, Destination>, RecoveryError> {
        let mut destinations = HashMap::new();
        for kept in &manifest.stores {
            let Some(store) = self.registry.all().find(|store| store.kept_as() == kept.number) else {
                continue;
            };
            let covered = self.load_store(kept, store, found)?;
            // Of what cannot go on from what there is no change is made.
            let covered = covered.unwrap_or(Sequence::MAX);
            destinations.insert(kept.number, Destination { index: store.index(), covered });
        }
        Ok(destinations)
    }

    /// Loads a store from the best of what it can be made from; the last record that is in it.
    fn load_store(
        &self,
        kept: &Kept,
        store: &Store,
        found: &mut Found,
    ) -> Result<Option<Sequence>, RecoveryError> {
        let wanted = self.settings.recover_to;
        let in_time = |covered: Option<Sequence>, taken_at: u64| match wanted {
            None => true,
            Some(RecoverTo::Time(time)) => taken_at <= time,
            Some(RecoverTo::Record(record)) => covered.unwrap_or(0) <= record,
        };
        let bases = kept.bases().filter(|base| {
            in_time(
                base.snapshot.map_or(base.covered, |snapshot| Some(snapshot.covered)),
                base.snapshot.map_or(0, |snapshot| snapshot.taken_at),
            )
        });
        let bases: Vec<_> = bases.collect();
        if let (Some(moment), true, true) = (wanted, bases.is_empty(), kept.bases().next().is_some()) {
            return Err(RecoveryError::TooEarly { store: kept.name.clone(), moment });
        }
        let mut damaged = None;
        for (skipped, base) in (0..).zip(&bases) {
            let loaded = base.snapshot.map(|file| (file, self.load_file(&file.file, store, false)));
            let Some((file, Err(error))) = loaded else {
                found.harmless += base.covered.map_or(0, |_| skipped);
                return Ok(base.covered);
            };
            match error {
                snapshot::read::ReadError::Damaged { .. } => {
                    self.tell_damage(&error, found);
                    self.empty(store);
                    damaged.get_or_insert((error, base.covered, file));
                }
                error => return Err(self.unreadable(error)),
            }
        }
        let Some((error, covered, file)) = damaged else { return Ok(None) };
        if self.settings.recovery == Recovery::Strict {
            return Err(self.unreadable(error));
        }
        self.load_file(&file.file, store, true).map_err(|error| self.unreadable(error))?;
        Ok(covered)
    }

    fn load_file(&self, name: &str, store: &Store, repair: bool) -> Result<(), snapshot::read::ReadError> {
        let path = snapshot_folder(self.folder).join(name);
        let snapshot = Snapshot::open(&*self.disk, &path, repair)?;
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let progress = Progress::default();
        let loaded = snapshot::load(&snapshot, store.keyspace(), threads, self.registry.limits(), &progress)?;
        self.loading.advance(snapshot.bytes(), loaded.keys);
        Ok(())
    }

    /// Takes out what was loaded of a store.
    fn empty(&self, store: &Store) {
        let keyspace = store.keyspace();
        (0..keyspace.shards()).for_each(|shard| drop(keyspace.lock(shard).take(keyspace.empty_shard())));
    }

    fn unreadable(&self, error: snapshot::read::ReadError) -> RecoveryError {
        let folder = snapshot_folder(self.folder);
        match error {
            snapshot::read::ReadError::Damaged { path, damage } => {
                RecoveryError::Damaged { path, offset: damage.offset, reason: damage.reason }
            }
            other => RecoveryError::Disk { path: folder, error: io::Error::other(other.to_string()) },
        }
    }

    fn tell_damage(&self, error: &snapshot::read::ReadError, found: &mut Found) {
        if let snapshot::read::ReadError::Damaged { path, damage } = error {
            found.damages += 1;
            DamageFound { file: &path.to_string_lossy(), offset: damage.offset, message: &damage.reason }
                .emit();
        }
    }

    /// While the node was away nobody could use a session: each has its whole time again.
    fn wake_sessions(&self) {
        let now = unix_millis();
        for store in self.registry.all().filter(|store| store.keyspace().by_session()) {
            let keyspace = store.keyspace();
            (0..keyspace.shards()).for_each(|shard| keyspace.lock(shard).touch_all_sessions(now));
        }
    }

    /// Lets the log begin behind `next`, and the archive with it. `anew`: what is on disk does not go on from there, so that there have to be
    /// new snapshots first.
    fn begin(
        &self,
        mut manifest: Manifest,
        next: Sequence,
        anew: bool,
        (places, positions): (Vec<Place>, Option<Arc<Positions>>),
    ) -> Result<Arc<Storage>, RecoveryError> {
        let told = |error| RecoveryError::Disk { path: self.folder.to_owned(), error };
        let folder = log_folder(self.folder, manifest.log_id);
        self.disk.create_dir(&snapshot_folder(self.folder)).map_err(told)?;
        snapshot::remove_unfinished(&*self.disk, &snapshot_folder(self.folder)).map_err(told)?;
        let options = LogOptions { segment_size: self.settings.segment_size, ..LogOptions::default() };
        let teller = Arc::new(WalTelemetry::new(self.telemetry.clone()));
        let log =
            Log::open(Arc::clone(&self.disk), &folder, manifest.log_id, options, next, b"", Some(teller));
        let log = Arc::new(log.map_err(told)?);
        let before = manifest.clone();
        for store in self.registry.all() {
            let rules = store.rules();
            log.set_policy(store.index() as u16, &rules.persistence);
            let mode = rules.persistence.mode;
            if mode == PersistenceMode::Disabled {
                manifest.stores.retain(|kept| kept.number != store.kept_as());
                store.keep_as(0);
                continue;
            }
            if manifest.kept(store.kept_as()).is_none() {
                store.keep_as(manifest.add(&rules.name, rules_of(&rules)));
            }
            let Some(kept) = manifest.kept_mut(store.kept_as()) else { continue };
            (kept.rules, kept.index) = (rules_of(&rules), Some(store.index()));
            kept.shared_as = store.number_given();
            if anew {
                (kept.logged_since, kept.was_empty) = (None, false);
                kept.snapshots.clear();
            }
            if mode.logs() && kept.logged_since.is_none() {
                (kept.logged_since, kept.was_empty) = (Some(next - 1), store.census().keys == 0);
            }
        }
        let storage = Storage {
            disk: Arc::clone(&self.disk),
            folder: self.folder.to_owned(),
            registry: Arc::clone(self.registry),
            log,
            telemetry: self.telemetry.clone(),
            settings: ArcSwap::from_pointee(self.settings.clone()),
            opened_at: unix_millis(),
            loaded_keys: self.registry.all().map(|store| store.census().keys as u64).sum(),
            manifest: parking_lot::Mutex::new(manifest),
            snapshots: Snapshots::default(),
            places,
            positions,
        };
        let storage = Arc::new(storage);
        if anew {
            // Until then the old manifest holds, and a start without them would bring all back again.
            storage.take_snapshots(&storage.kept_stores(), Reason::Incomplete)?;
            storage.write_manifest().map_err(told)?;
        } else if *storage.manifest.lock() != before || !self.has_manifest() {
            storage.write_manifest().map_err(told)?;
        }
        storage.note_running().map_err(told)?;
        storage.clean().map_err(told)?;
        self.registry.record_by(Arc::clone(&storage) as Arc<dyn Recorder>);
        Ok(storage)
    }

    /// Removes the log that the node does not go on with.
    fn remove_log(&self, folder: &Path) -> Result<(), RecoveryError> {
        let paths = self.disk.list(folder).or_else(none_if_missing);
        let removed = paths.and_then(|paths| paths.iter().try_for_each(|path| self.disk.remove(path)));
        removed.map_err(|error| RecoveryError::Disk { path: folder.to_owned(), error })
    }

    fn has_manifest(&self) -> bool {
        matches!(Manifest::read(&*self.disk, self.folder), Ok(Some(_)))
    }
}

fn none_if_missing(error: io::Error) -> io::Result<Vec<PathBuf>> {
    if error.kind() == io::ErrorKind::NotFound { Ok(Vec::new()) } else { Err(error) }
}
