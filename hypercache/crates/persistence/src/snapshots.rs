//! Takes snapshots, and removes old ones.

mod schedule;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use std::{io, thread};

use hashbrown::HashMap;
use hypercache_base::named_enum;
use hypercache_cluster_replication::positions::Mark;
use hypercache_command::ReplyError;
use hypercache_command::context::Locks;
use hypercache_data::keyspace::Keyspace;
use hypercache_persistence_files::log::LogFailure;
use hypercache_persistence_files::manifest::SnapshotFile;
use hypercache_persistence_files::snapshot;
use hypercache_persistence_files::snapshot::take::{Pace, TakeError};
use hypercache_persistence_files::snapshot::{Head, Progress, SnapshotTask};
use hypercache_store::captures::{Claim, Scope, Work};
use hypercache_store::clock::unix_millis;
use hypercache_store::recorder::Sequence;
use hypercache_store::slices::Slices;
use hypercache_store::streams::Partition;
use hypercache_store::{Registry, Store};
use hypercache_telemetry::events::persistence::{SnapshotFailed, SnapshotWritten};
use hypercache_telemetry::{Event, nanoseconds, operation};
use parking_lot::Mutex;
use thiserror::Error;

use crate::{Storage, snapshot_directory};

/// The pause before a snapshot that was cancelled is attempted again.
const PAUSE: Duration = Duration::from_millis(10);

named_enum! {
    /// Why a snapshot is taken.
    pub enum Reason as word {
        /// The snapshot interval has passed.
        Interval = "interval",
        Command = "command",
        /// A WAL rewrite.
        Rewrite = "rewrite",
        /// The WAL lacks the store's first writes, or may have lost some.
        Incomplete = "incomplete",
        /// The node is stopping.
        Stop = "stop",
        /// The stores have been flushed.
        Flush = "flush",
    }
}

impl Reason {
    /// Writes or the shutdown depend on an urgent snapshot, so it is not paced.
    pub fn work(self) -> Work {
        if matches!(self, Self::Incomplete | Self::Stop | Self::Flush) {
            Work::UrgentSnapshot
        } else {
            Work::Snapshot
        }
    }

    /// The number of snapshots retained per store. The previous snapshot is a fallback in case the new one is
    /// unreadable. A rewrite retains no fallback, because it removes the WAL records that the fallback would need.
    fn files_retained(self) -> usize {
        if self == Self::Rewrite { 1 } else { 2 }
    }
}

/// Why a snapshot failed.
#[derive(Debug, Error)]
pub enum SnapshotError {
    /// Other capture work blocks the snapshot, or has cancelled it.
    #[error("Background save already in progress")]
    Running,
    /// A long-running script holds the store's locks.
    #[error("{0}")]
    Busy(ReplyError),
    /// The snapshot file could not be written.
    #[error(transparent)]
    SnapshotTask(#[from] TakeError),
    /// The manifest could not be written, or the directory created.
    #[error("{0}")]
    Disk(#[from] io::Error),
    /// The WAL is broken and could not be repaired.
    #[error("{0}")]
    Log(LogFailure),
}

impl SnapshotError {
    /// Whether the snapshot has only to wait for another capture or a script. That does not count as a failure.
    pub fn must_wait(&self) -> bool {
        matches!(self, Self::Running | Self::Busy(_))
    }
}

/// The snapshot status of a store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SnapshotStatus {
    pub running: bool,
    /// When the last snapshot began, in Unix milliseconds, but no earlier than startup.
    pub taken_at: u64,
    /// The number of changes since the last snapshot began.
    pub changes: u64,
    /// The keys in the last snapshot.
    pub keys: u64,
    /// The size of the last snapshot.
    pub bytes: u64,
}

/// The outcome of a round of snapshots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Round {
    pub reason: Reason,
    /// In Unix milliseconds.
    pub ended_at: u64,
    pub took: Duration,
    pub error: Option<String>,
    /// Whether the error is a damaged value in memory.
    pub has_damaged_value: bool,
}

/// Counts of snapshot rounds, for `INFO`.
#[derive(Debug, Default, Clone, Copy)]
pub struct Attempts {
    /// Failed rounds since the last successful one.
    pub consecutive_failures: u64,
    /// WAL rewrites, successful or not.
    pub rewrites: u64,
    /// Failed WAL rewrites since the last successful one.
    pub consecutive_rewrite_failures: u64,
}

impl Attempts {
    fn count(&mut self, round: &Round) {
        let next = |failures: u64| if round.error.is_some() { failures + 1 } else { 0 };
        self.consecutive_failures = next(self.consecutive_failures);
        if round.reason == Reason::Rewrite {
            self.rewrites += 1;
            self.consecutive_rewrite_failures = next(self.consecutive_rewrite_failures);
        }
    }
}

/// The snapshot state that is not in the manifest.
#[derive(Debug, Default)]
pub(super) struct Snapshots {
    /// Held while a client waits for a snapshot, so that such requests cannot pile up.
    awaited: Mutex<()>,
    running: Mutex<Option<Running>>,
    /// By store ID, the change counter when its last snapshot began.
    counted: Mutex<HashMap<u64, u64>>,
    /// By store ID, the memory that the store's data took at its last snapshot, or else at startup.
    held: Mutex<HashMap<u64, u64>>,
    last: Mutex<Option<Round>>,
    last_rewrite: Mutex<Option<Round>>,
    rounds: Mutex<u64>,
    attempts: Mutex<Attempts>,
    /// The rounds that clients have requested, each with the time of its last request, since a client may ask again
    /// while the round runs.
    scheduled: Mutex<Vec<(Reason, Instant)>>,
    /// The thread that a request wakes.
    waiter: Mutex<Option<thread::Thread>>,
    succeeded_at: Mutex<Option<u64>>,
    cancelled: AtomicBool,
}

/// A round of snapshots in progress.
#[derive(Debug, Clone)]
pub struct Running {
    pub reason: Reason,
    pub since: Instant,
    /// Each store's index and progress.
    pub stores: Vec<(usize, Arc<Progress>)>,
}

impl Snapshots {
    pub(super) fn after_loading(registry: &Registry) -> Self {
        let held = registry.all().map(|store| (store.disk_id(), store.census().total_bytes() as u64));
        Self { held: Mutex::new(held.collect()), ..Self::default() }
    }

    pub(super) fn cancel(&self) {
        self.cancelled.store(true, Relaxed);
        if let Some(running) = &*self.running.lock() {
            running.stores.iter().for_each(|(_, progress)| progress.cancel());
        }
    }
}

type Marks = Vec<(Partition, Mark)>;

/// A snapshot that has begun.
struct Begun {
    index: usize,
    number: u64,
    name: String,
    file: String,
    covered: Sequence,
    taken_at: u64,
    changes: u64,
    held_bytes: u64,
    taking: SnapshotTask,
}

impl Storage {
    /// Takes a snapshot of each of these stores, all at one point in time. Skips stores without files. Waits for
    /// other capture work, and starts over if it is cancelled, so the caller must hold no claim on these stores.
    ///
    /// After an error, at least one store has no new snapshot and keeps its older ones.
    pub fn take_snapshots(&self, stores: &[usize], reason: Reason) -> Result<(), SnapshotError> {
        self.take_snapshots_while(stores, (reason, reason.work()), || true)
    }

    /// Like `take_snapshots`, for a client that waits for the result. Fails with `SnapshotError::Running` if a snapshot
    /// is in progress or another client waits for one.
    pub fn save(&self, stores: &[usize], reason: Reason) -> Result<(), SnapshotError> {
        let awaited = self.snapshots.awaited.try_lock().filter(|_| self.running().is_none());
        awaited.ok_or(SnapshotError::Running).and_then(|_awaited| self.take_snapshots(stores, reason))
    }

    /// Like `take_snapshots`, but gives up with `SnapshotError::Running` when `keep_waiting` returns false.
    pub(super) fn take_snapshots_while(
        &self,
        stores: &[usize],
        (reason, work): (Reason, Work),
        keep_waiting: impl Fn() -> bool,
    ) -> Result<(), SnapshotError> {
        loop {
            let claim = self.registry.captures.claim(work, self.scope_of(stores), &keep_waiting);
            match self.take_round(claim, stores, (reason, work)) {
                Err(SnapshotError::Running) if keep_waiting() => thread::sleep(PAUSE),
                outcome => return outcome,
            }
        }
    }

    /// Like `take_snapshots`, but returns `SnapshotError::Running` instead of waiting or starting over.
    pub fn try_snapshots(&self, stores: &[usize], reason: Reason) -> Result<(), SnapshotError> {
        let claim = self.registry.captures.try_claim(reason.work(), self.scope_of(stores));
        self.take_round(claim, stores, (reason, reason.work()))
    }

    fn scope_of(&self, stores: &[usize]) -> Scope {
        Scope::Groups(stores.iter().filter_map(|index| self.registry.get(*index)).map(Store::group).collect())
    }

    /// Makes one attempt and records its outcome.
    fn take_round(
        &self,
        claim: Option<Claim>,
        stores: &[usize],
        (reason, work): (Reason, Work),
    ) -> Result<(), SnapshotError> {
        let claim = claim.ok_or(SnapshotError::Running)?;
        self.registry.note_backup();
        if work == Work::UrgentSnapshot {
            claim.control.hurry();
        }
        let began = Instant::now();
        let outcome = self.take_claimed(&claim, stores, reason);
        *self.snapshots.running.lock() = None;
        // `write_snapshot` reports the errors of a single file.
        if let Err(error @ (SnapshotError::Disk(_) | SnapshotError::Log(_))) = &outcome {
            self.log_failure(stores, reason, error, began.elapsed());
        } else if let Err(SnapshotError::Busy(error)) = &outcome {
            let names = self.registry.names_where(|store| stores.contains(&store.index()));
            let work = operation::SNAPSHOT_WRITE.in_store(&names);
            self.telemetry.failed(work, None, ("busy", &error.to_string()), || {});
        }
        if outcome.as_ref().is_err_and(SnapshotError::must_wait) {
            return outcome;
        }
        let error = outcome.as_ref().err().map(ToString::to_string);
        let has_damaged_value = matches!(outcome, Err(SnapshotError::SnapshotTask(TakeError::Damaged)));
        let round =
            Round { reason, ended_at: unix_millis(), took: began.elapsed(), error, has_damaged_value };
        if outcome.is_ok() {
            *self.snapshots.rounds.lock() += 1;
            *self.snapshots.succeeded_at.lock() = Some(round.ended_at);
        }
        if reason == Reason::Rewrite {
            *self.snapshots.last_rewrite.lock() = Some(round.clone());
        }
        self.snapshots.attempts.lock().count(&round);
        *self.snapshots.last.lock() = Some(round);
        outcome
    }

    /// Logs a failure for each of these stores.
    fn log_failure(&self, stores: &[usize], reason: Reason, error: &SnapshotError, took: Duration) {
        let (reason, message, duration_ns) = (reason.word(), &*error.to_string(), nanoseconds(took));
        let names = self.registry.names_where(|store| stores.contains(&store.index()));
        let work = operation::SNAPSHOT_WRITE.in_store(&names);
        self.telemetry.failed(work, Some(took), ("snapshot_failed", message), || {
            let stores = stores.iter().filter_map(|index| self.registry.get(*index));
            for store in stores.filter(|store| store.disk_id() != 0) {
                SnapshotFailed { store: &store.name(), reason, message, duration_ns }.emit();
            }
        });
    }

    fn take_claimed(&self, claim: &Claim, stores: &[usize], reason: Reason) -> Result<(), SnapshotError> {
        let forgets_before = if reason == Reason::Rewrite { unix_millis() + 1 } else { 0 };
        if reason == Reason::Rewrite {
            // Rotate, so that all records that the snapshots cover are in removable segments. If the rotation fails,
            // the next rewrite removes those records.
            drop(self.log.rotate());
        }
        self.disk.create_dir(&snapshot_directory(&self.directory))?;
        let (begun, marks) = self.begin_snapshots(claim, stores)?;
        let mut held: HashMap<_, _> = begun.iter().map(|one| (one.number, one.held_bytes)).collect();
        let progress = begun.iter().map(|one| (one.index, one.taking.progress())).collect();
        *self.snapshots.running.lock() = Some(Running { reason, since: Instant::now(), stores: progress });
        if self.snapshots.cancelled.load(Relaxed) {
            return Err(TakeError::Cancelled.into());
        }
        // Write the snapshots concurrently: a snapshot that waits accumulates its store's old values in memory.
        let written = thread::scope(|scope| {
            let threads: Vec<_> = begun
                .into_iter()
                .map(|one| scope.spawn(move || self.write_snapshot(claim, one, reason)))
                .collect();
            let joined = threads
                .into_iter()
                .map(|thread| thread.join().unwrap_or_else(|cause| std::panic::resume_unwind(cause)));
            joined.collect::<Vec<_>>()
        });
        let mut outcome = Ok(());
        let mut done = Vec::new();
        for one in written {
            match one {
                Ok(one) => done.push(one),
                // A cancellation must not hide another store's failure.
                Err(SnapshotError::Running) if outcome.is_err() => {}
                Err(error) => outcome = Err(error),
            }
        }
        if done.is_empty() && matches!(outcome, Err(SnapshotError::Running)) {
            return outcome;
        }
        self.checkpoint(if outcome.is_ok() { &marks } else { &[] });
        if !self.logged_stores().is_empty() || self.positions.is_some() && self.log.check().is_ok() {
            // A snapshot must not cover records that the WAL may lose, because their numbers would be reused.
            self.log.sync().map_err(SnapshotError::Log)?;
        }
        let counts: Vec<_> = done.iter().map(|(number, changes, _)| (*number, *changes)).collect();
        self.change_manifest(|manifest| {
            for (number, _, file) in done {
                let logs = self
                    .registry
                    .all()
                    .any(|store| store.disk_id() == number && store.wal_policy().is_some());
                let Some(persisted) = manifest.store_entry_mut(number) else { continue };
                persisted.add_snapshot(file, reason.files_retained(), logs);
            }
        })?;
        held.retain(|number, _| counts.iter().any(|(written, _)| written == number));
        self.snapshots.held.lock().extend(held);
        self.snapshots.counted.lock().extend(counts);
        // The WAL logs its own failures. Everything else is retried after the next snapshot.
        drop(self.clean(forgets_before));
        outcome
    }

    /// Begins to capture all these stores at one moment. Also returns the marks that their partitions have at that
    /// moment.
    fn begin_snapshots(&self, claim: &Claim, stores: &[usize]) -> Result<(Vec<Begun>, Marks), SnapshotError> {
        let mut locks = Locks::of_stores(&self.registry, stores).map_err(SnapshotError::Busy)?;
        let (covered, taken_at) = (self.log.appended(), unix_millis());
        self.checkpoint(&[]);
        let mut marks = self.positions.as_ref().map(|positions| positions.marks()).unwrap_or_default();
        let groups: Vec<_> =
            stores.iter().filter_map(|index| self.registry.get(*index)).map(Store::group).collect();
        marks.retain(|(partition, _)| groups.contains(&partition.group));
        let meters = self.telemetry.meters();
        let mut begun = Vec::new();
        for store in stores.iter().filter_map(|index| self.registry.get(*index)) {
            let number = self.number_of(store);
            if number == 0 {
                continue;
            }
            let (keyspace, name) = (store.keyspace(), store.name());
            let id: u64 = rand::random();
            let file = format!("{number}-{covered}-{id:08x}.{}", snapshot::EXTENSION);
            let head = Head {
                id,
                store: number,
                sequence: covered,
                time: taken_at,
                seed: keyspace.seed().0,
                shards: u32::try_from(keyspace.shards()).unwrap_or(u32::MAX),
                by_session: keyspace.by_session(),
            };
            let path = snapshot_directory(&self.directory).join(&file);
            let compression = store.rules().persistence.compression;
            let mut taking = SnapshotTask::new(Arc::clone(&self.disk), path, head, compression)
                .controlled_by(&claim.control);
            for (number, shard) in (0..).zip(locks.shards_of(store.index())) {
                taking.begin(number, shard).map_err(|_| SnapshotError::Running)?;
            }
            let (index, changes) = (store.index(), meters.changes(store.index()));
            let held_bytes = store.census().total_bytes() as u64;
            begun.push(Begun { index, number, name, file, covered, taken_at, changes, held_bytes, taking });
        }
        Ok((begun, marks))
    }

    fn write_snapshot(
        &self,
        claim: &Claim,
        begun: Begun,
        reason: Reason,
    ) -> Result<(u64, u64, SnapshotFile), SnapshotError> {
        let Begun { number, name, file, covered, taken_at, changes, taking, .. } = begun;
        let began = Instant::now();
        let registry = &self.registry;
        let keyspaces = || -> Vec<&Keyspace> { registry.all().map(Store::keyspace).collect() };
        let taken = self.telemetry.scope(|| {
            let running = operation::SNAPSHOT_WRITE.in_store(&name).start();
            let _trace = running.attach();
            let mut slices = Slices::begin();
            let mut rest = |syncs| slices.step(syncs);
            let taken = taking.run(keyspaces, Pace { between: Some(&mut rest), ..Pace::default() });
            if claim.is_cancelled() && matches!(taken, Err(TakeError::Cancelled)) {
                return Err(SnapshotError::Running);
            }
            running.finish(&taken, |_| "snapshot_failed");
            let (store, reason) = (&*name, reason.word());
            match &taken {
                Ok(summary) => SnapshotWritten {
                    store,
                    reason,
                    keys: summary.sums.keys,
                    bytes: summary.bytes,
                    duration_ns: nanoseconds(summary.took),
                }
                .emit(),
                Err(error) => SnapshotFailed {
                    store,
                    reason,
                    message: &error.to_string(),
                    duration_ns: nanoseconds(began.elapsed()),
                }
                .emit(),
            }
            Ok(taken?)
        });
        let summary = taken?;
        let (keys, bytes) = (summary.sums.keys, summary.bytes);
        Ok((number, changes, SnapshotFile { file, covered, taken_at, keys, bytes }))
    }

    /// The indexes of the persistent stores.
    pub fn persistent_stores(&self) -> Vec<usize> {
        self.registry.all().filter(|store| store.disk_id() != 0).map(Store::index).collect()
    }

    /// The snapshot status of each persistent store, by index.
    pub fn snapshot_statuses(&self) -> HashMap<usize, SnapshotStatus> {
        let manifest = self.manifest.read().clone();
        let meters = self.telemetry.meters();
        let counted = self.snapshots.counted.lock();
        let running = self.running();
        let status = |store: &Store| {
            let persisted = manifest.store_entry(store.disk_id())?;
            let newest = persisted.snapshots.first();
            let changes = meters.changes(store.index());
            let is_running =
                |running: &Running| running.stores.iter().any(|(index, _)| *index == store.index());
            Some((
                store.index(),
                SnapshotStatus {
                    running: running.as_ref().is_some_and(is_running),
                    taken_at: newest.map_or(self.opened_at, |newest| newest.taken_at.max(self.opened_at)),
                    changes: changes.saturating_sub(counted.get(&persisted.number).copied().unwrap_or(0)),
                    keys: newest.map_or(0, |newest| newest.keys),
                    bytes: newest.map_or(0, |newest| newest.bytes),
                },
            ))
        };
        self.registry.all().filter_map(status).collect()
    }

    /// Makes a store due for a snapshot. Changes are counted by index, so the count is meaningless after a swap.
    pub(super) fn mark_unsaved(&self, store: &Store) {
        self.snapshots.counted.lock().remove(&store.disk_id());
        self.telemetry.meters().changed(store.index() as u16, 1);
    }

    /// Counts a start on a full disk as a failed round, so that snapshot-only stores refuse writes too.
    pub(super) fn fail_until_repaired(&self, error: String) {
        let (reason, ended_at, took) = (Reason::Incomplete, unix_millis(), Duration::ZERO);
        let round = Round { reason, ended_at, took, error: Some(error), has_damaged_value: false };
        *self.snapshots.last.lock() = Some(round);
    }

    /// The round in progress.
    pub fn running(&self) -> Option<Running> {
        self.snapshots.running.lock().clone()
    }

    /// Whether the last round of snapshots failed.
    pub fn fails(&self) -> bool {
        self.last_round().is_some_and(|round| round.error.is_some())
    }

    /// As `fails`, but false if the cause is a damaged value in memory. Only a write can repair the value, so that
    /// failure must not stop writes.
    pub fn fails_on_disk(&self) -> bool {
        self.last_round().is_some_and(|round| round.error.is_some() && !round.has_damaged_value)
    }

    pub fn last_round(&self) -> Option<Round> {
        self.snapshots.last.lock().clone()
    }

    /// When a round last succeeded, in milliseconds since the Unix epoch.
    pub fn last_success(&self) -> Option<u64> {
        *self.snapshots.succeeded_at.lock()
    }

    /// The numbers of WAL rewrites and of recent failures.
    pub fn attempts(&self) -> Attempts {
        *self.snapshots.attempts.lock()
    }

    /// The outcome of the last WAL rewrite.
    pub fn last_rewrite(&self) -> Option<Round> {
        self.snapshots.last_rewrite.lock().clone()
    }

    /// The number of successful rounds since startup.
    pub fn rounds(&self) -> u64 {
        *self.snapshots.rounds.lock()
    }
}
