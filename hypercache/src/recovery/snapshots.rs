//! Takes snapshots: of which stores, when, and what becomes of the older ones.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;
use std::time::Instant;

use hashbrown::HashMap;
use parking_lot::Mutex;
use thiserror::Error;

use crate::clock::unix_millis;
use crate::command::ReplyError;
use crate::command::context::Locks;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::UnixMillis;
use crate::persistence::log::LogFailure;
use crate::persistence::log::LogState;
use crate::persistence::manifest::SnapshotFile;
use crate::persistence::snapshot;
use crate::persistence::snapshot::Head;
use crate::persistence::snapshot::Progress;
use crate::persistence::snapshot::Taking;
use crate::persistence::snapshot::take::Pace;
use crate::persistence::snapshot::take::TakeError;
use crate::recovery::Storage;
use crate::recovery::snapshot_folder;
use crate::replication::positions::Mark;
use crate::store::Store;
use crate::store::bulk::Claim;
use crate::store::bulk::Scope;
use crate::store::bulk::Work;
use crate::store::recorder::Sequence;
use crate::store::slices::Slices;
use crate::store::streams::Partition;
use crate::telemetry::Event;
use crate::telemetry::events::persistence::SnapshotFailed;
use crate::telemetry::events::persistence::SnapshotWritten;
use crate::telemetry::nanoseconds;
use crate::telemetry::operation;

/// After a snapshot that failed the next one waits so long, as in Redis.
const RETRY: Duration = Duration::from_secs(5);
/// The pause before a snapshot that was cancelled is attempted again.
const PAUSE: Duration = Duration::from_millis(10);

/// Why a snapshot is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// Its time has come.
    Interval,
    /// A client has asked for it.
    Command,
    /// The log is to become shorter.
    Rewrite,
    /// The log does not have the beginning of the store, or may have lost a part of it.
    Incomplete,
    /// The node stops.
    Stop,
}

impl Reason {
    /// Its word in events.
    pub fn word(self) -> &'static str {
        match self {
            Self::Interval => "interval",
            Self::Command => "command",
            Self::Rewrite => "rewrite",
            Self::Incomplete => "incomplete",
            Self::Stop => "stop",
        }
    }

    /// Writes or the shutdown depend on an urgent snapshot, so it is not paced.
    fn work(self) -> Work {
        if matches!(self, Self::Incomplete | Self::Stop) { Work::UrgentSnapshot } else { Work::Snapshot }
    }

    /// How many snapshots of a store stay: one more than the new one, in case that cannot be read, unless the log behind it is to go.
    fn files_kept(self) -> usize {
        if self == Self::Rewrite { 1 } else { 2 }
    }
}

/// Why there is no new snapshot.
#[derive(Debug, Error)]
pub enum SnapshotError {
    /// Other bulk work is in the way, or has cancelled it.
    #[error("Background save already in progress")]
    Running,
    /// A script that runs for too long holds the store.
    #[error("{0}")]
    Busy(ReplyError),
    /// It could not be written.
    #[error(transparent)]
    Taking(#[from] TakeError),
    /// The manifest could not be written, or the folder made.
    #[error("{0}")]
    Disk(#[from] io::Error),
    /// The log is not whole, and did not become so.
    #[error("{0}")]
    Log(LogFailure),
}

impl SnapshotError {
    /// Whether the snapshot has only to wait for another capture or a script. That does not count as a failure.
    fn must_wait(&self) -> bool {
        matches!(self, Self::Running | Self::Busy(_))
    }
}

/// How the snapshots of a store stand.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Standing {
    /// Whether one is being taken.
    pub running: bool,
    /// When the last one was begun, or the store came, in milliseconds since the Unix epoch.
    pub taken_at: u64,
    /// Changes since then.
    pub changes: u64,
    /// Keys in the last one.
    pub keys: u64,
    /// Bytes of the last one.
    pub bytes: u64,
}

/// How the last round of snapshots ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Round {
    /// Why it was.
    pub reason: Reason,
    /// When it ended, in milliseconds since the Unix epoch.
    pub ended_at: u64,
    /// How long it took.
    pub took: Duration,
    /// What went wrong, if anything did.
    pub error: Option<String>,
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

/// What is remembered of snapshots beside the manifest.
#[derive(Debug, Default)]
pub(super) struct Snapshots {
    /// Held while a client waits for a snapshot, so that such requests cannot pile up.
    awaited: Mutex<()>,
    running: Mutex<Option<Running>>,
    /// Changes that each store had seen when its last one was begun, by its number.
    counted: Mutex<HashMap<u64, u64>>,
    last: Mutex<Option<Round>>,
    last_rewrite: Mutex<Option<Round>>,
    rounds: Mutex<u64>,
    attempts: Mutex<Attempts>,
    /// What clients have asked for, and when last: a client may ask again while that is being done.
    scheduled: Mutex<Vec<(Reason, Instant)>>,
    succeeded_at: Mutex<Option<u64>>,
    cancelled: AtomicBool,
}

/// Snapshots that are being taken.
#[derive(Debug, Clone)]
pub struct Running {
    /// Why.
    pub reason: Reason,
    /// Since when.
    pub since: Instant,
    /// The indexes of the stores, each with how far its snapshot is.
    pub stores: Vec<(usize, Arc<Progress>)>,
}

impl Snapshots {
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
    taking: Taking,
}

impl Storage {
    /// Takes a snapshot of each of these stores, all at one point in time. Skips stores without persistence. Waits for other
    /// bulk work, and starts over if it is cancelled, so the caller must hold no claim on these stores.
    ///
    /// # Errors
    /// At least one store has no new snapshot. The older ones stay.
    pub fn take_snapshots(&self, stores: &[usize], reason: Reason) -> Result<(), SnapshotError> {
        self.take_snapshots_while(stores, (reason, reason.work()), || true)
    }

    /// As `take_snapshots`, for a client that waits for the result.
    ///
    /// # Errors
    /// `SnapshotError::Running` if a snapshot is in progress or another client waits for one; otherwise as `take_snapshots`.
    pub fn save(&self, stores: &[usize], reason: Reason) -> Result<(), SnapshotError> {
        let awaited = self.snapshots.awaited.try_lock().filter(|_| self.running().is_none());
        awaited.ok_or(SnapshotError::Running).and_then(|_awaited| self.take_snapshots(stores, reason))
    }

    /// As `take_snapshots`, but gives up with `SnapshotError::Running` when `keep_waiting` returns false.
    pub(super) fn take_snapshots_while(
        &self,
        stores: &[usize],
        (reason, work): (Reason, Work),
        keep_waiting: impl Fn() -> bool,
    ) -> Result<(), SnapshotError> {
        loop {
            let claim = self.registry.bulk().claim(work, self.scope_of(stores), &keep_waiting);
            match self.take_round(claim, stores, (reason, work)) {
                Err(SnapshotError::Running) if keep_waiting() => thread::sleep(PAUSE),
                outcome => return outcome,
            }
        }
    }

    /// As `take_snapshots`, without waiting or starting over.
    ///
    /// # Errors
    /// `SnapshotError::Running` if it has to be attempted again; otherwise as `take_snapshots`.
    pub fn try_snapshots(&self, stores: &[usize], reason: Reason) -> Result<(), SnapshotError> {
        let claim = self.registry.bulk().try_claim(reason.work(), self.scope_of(stores));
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
        if work == Work::UrgentSnapshot {
            claim.control().hurry();
        }
        let began = Instant::now();
        let outcome = self.take_claimed(&claim, stores, reason);
        *self.snapshots.running.lock() = None;
        // What is the matter with one file is told where it is written.
        if let Err(error @ (SnapshotError::Disk(_) | SnapshotError::Log(_))) = &outcome {
            self.tell_failed(stores, reason, error, began.elapsed());
        } else if let Err(SnapshotError::Busy(error)) = &outcome {
            self.telemetry.failed(&operation::SNAPSHOT_WRITE, None, ("busy", &error.to_string()), || {});
        }
        if outcome.as_ref().is_err_and(SnapshotError::must_wait) {
            return outcome;
        }
        let error = outcome.as_ref().err().map(ToString::to_string);
        let round = Round { reason, ended_at: unix_millis(), took: began.elapsed(), error };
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

    /// Tells that none of these stores has a new snapshot.
    fn tell_failed(&self, stores: &[usize], reason: Reason, error: &SnapshotError, took: Duration) {
        let (reason, message, duration_ns) = (reason.word(), &*error.to_string(), nanoseconds(took));
        self.telemetry.failed(&operation::SNAPSHOT_WRITE, Some(took), ("snapshot_failed", message), || {
            let stores = stores.iter().filter_map(|index| self.registry.get(*index));
            for store in stores.filter(|store| store.kept_as() != 0) {
                SnapshotFailed { store: &store.name(), reason, message, duration_ns }.emit();
            }
        });
    }

    fn take_claimed(&self, claim: &Claim, stores: &[usize], reason: Reason) -> Result<(), SnapshotError> {
        if reason == Reason::Rewrite {
            // All that the snapshots will have is in segments then that can go. Where that fails they go the next time.
            drop(self.log.rotate());
        }
        self.disk.create_dir(&snapshot_folder(&self.folder))?;
        let (begun, marks) = self.begin_snapshots(claim, stores)?;
        let progress = begun.iter().map(|one| (one.index, one.taking.progress())).collect();
        *self.snapshots.running.lock() = Some(Running { reason, since: Instant::now(), stores: progress });
        if self.snapshots.cancelled.load(Relaxed) {
            return Err(TakeError::Cancelled.into());
        }
        // All at the same time: while one waits for its turn, what is changed in its store gathers in memory.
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
            // A snapshot must not know of records that the log may lose: their numbers would be given again.
            self.log.sync().map_err(SnapshotError::Log)?;
        }
        let counts: Vec<_> = done.iter().map(|(number, changes, _)| (*number, *changes)).collect();
        self.change_manifest(|manifest| {
            for (number, _, file) in done {
                let logs =
                    self.registry.all().any(|store| store.kept_as() == number && store.promise().is_some());
                let Some(kept) = manifest.kept_mut(number) else { continue };
                kept.snapshots.insert(0, file);
                kept.snapshots.truncate(reason.files_kept());
                kept.was_empty = false;
                if !logs {
                    kept.logged_since = None;
                }
            }
        })?;
        self.snapshots.counted.lock().extend(counts);
        if let Err(error) = self.clean() {
            // The log tells of what it cannot remove; all else is tried again after the next snapshot.
            drop(error);
        }
        outcome
    }

    /// Begins to capture all these stores at one moment. Also returns the marks that their partitions have at that moment.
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
            let number = store.kept_as();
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
            let path = snapshot_folder(&self.folder).join(&file);
            let compression = store.rules().persistence.compression;
            let mut taking =
                Taking::new(Arc::clone(&self.disk), path, head, compression).controlled_by(claim.control());
            for (number, shard) in (0..).zip(locks.shards_of(store.index())) {
                taking.begin(number, shard).map_err(|_| SnapshotError::Running)?;
            }
            let changes = meters.changes(store.index());
            begun.push(Begun {
                index: store.index(),
                number,
                name,
                file,
                covered,
                taken_at,
                changes,
                taking,
            });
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
            let running = operation::SNAPSHOT_WRITE.start();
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

    /// Lets the log begin anew after it broke, and takes snapshots of all that it keeps.
    fn mend(&self) -> Result<(), SnapshotError> {
        self.log.mend(b"").map_err(SnapshotError::Log)?;
        self.try_snapshots(&self.logged_stores(), Reason::Incomplete)?;
        self.log.whole().map_err(SnapshotError::Log)
    }

    fn logged_stores(&self) -> Vec<usize> {
        self.registry.all().filter(|store| store.promise().is_some()).map(Store::index).collect()
    }

    /// Indexes of the stores that keep something.
    pub fn kept_stores(&self) -> Vec<usize> {
        self.registry.all().filter(|store| store.kept_as() != 0).map(Store::index).collect()
    }

    /// Does what is due at `now`, in milliseconds since the Unix epoch: snapshots whose time has come, or that the log needs. To
    /// be called several times a second, on a thread that may take long. What has failed is tried again after some seconds.
    ///
    /// # Errors
    /// A snapshot was due and there is none.
    pub fn tend(&self, now: UnixMillis) -> Result<(), SnapshotError> {
        let asked = self.snapshots.scheduled.lock().first().copied();
        if let Some(asked @ (reason, _)) = asked {
            let outcome = self.try_snapshots(&self.kept_stores(), reason);
            let must_wait = outcome.as_ref().is_err_and(SnapshotError::must_wait);
            if !must_wait {
                self.snapshots.scheduled.lock().retain(|next| *next != asked);
            }
            // Repairing the WAL is more urgent than a snapshot that waits.
            if !must_wait || !matches!(self.log.state(), LogState::Broken(_) | LogState::Mending(_)) {
                return outcome;
            }
        }
        let failed = self.last_round().filter(|round| round.error.is_some());
        if failed.as_ref().is_some_and(|round| now.saturating_sub(round.ended_at) < RETRY.as_millis() as u64)
        {
            return Ok(());
        }
        if matches!(self.log.state(), LogState::Broken(_)) {
            return self.mend();
        }
        if let LogState::Mending(_) = self.log.state() {
            self.try_snapshots(&self.logged_stores(), Reason::Incomplete)?;
            return self.log.whole().map_err(SnapshotError::Log);
        }
        // The node reports a disk error until a round succeeds, so a failed one is repeated even if none is due.
        match self.due(now).or_else(|| failed.map(|round| (self.kept_stores(), round.reason))) {
            Some((stores, reason)) => self.try_snapshots(&stores, reason),
            None => Ok(()),
        }
    }

    /// The stores that need a snapshot now.
    fn due(&self, now: UnixMillis) -> Option<(Vec<usize>, Reason)> {
        let manifest = self.manifest.lock().clone();
        let kept = |store: &Store| manifest.kept(store.kept_as()).cloned();
        let incomplete = |store: &&Store| {
            store.promise().is_some()
                && kept(store).is_some_and(|kept| kept.bases().all(|base| base.covered.is_none()))
        };
        let incomplete: Vec<usize> = self.registry.all().filter(incomplete).map(Store::index).collect();
        if !incomplete.is_empty() {
            return Some((incomplete, Reason::Incomplete));
        }
        let standings = self.standings();
        let is_due = |store: &&Store| {
            let rules = store.rules();
            let interval = u64::try_from(rules.persistence.snapshot_interval.as_millis()).unwrap_or(u64::MAX);
            rules.persistence.mode.snapshots()
                && standings.get(&store.index()).is_some_and(|standing| {
                    standing.changes > 0 && now.saturating_sub(standing.taken_at) >= interval
                })
        };
        let due: Vec<usize> = self.registry.all().filter(is_due).map(Store::index).collect();
        if !due.is_empty() {
            return Some((due, Reason::Interval));
        }
        let logged = self.logged_stores();
        let snapshots: u64 =
            logged.iter().filter_map(|index| standings.get(index)).map(|standing| standing.bytes).sum();
        let settings = self.settings();
        let grown = snapshots / 100 * u64::from(settings.rewrite_percentage);
        let is_long =
            settings.rewrite_percentage > 0 && self.log.size_bytes() > settings.rewrite_min_size.max(grown);
        (is_long && !logged.is_empty()).then_some((logged, Reason::Rewrite))
    }

    /// How the snapshots of each store stand that keeps something, by its index.
    pub fn standings(&self) -> HashMap<usize, Standing> {
        let manifest = self.manifest.lock().clone();
        let meters = self.telemetry.meters();
        let counted = self.snapshots.counted.lock();
        let running = self.running();
        let standing = |store: &Store| {
            let kept = manifest.kept(store.kept_as())?;
            let newest = kept.snapshots.first();
            let changes = meters.changes(store.index());
            let is_running =
                |running: &Running| running.stores.iter().any(|(index, _)| *index == store.index());
            Some((
                store.index(),
                Standing {
                    running: running.as_ref().is_some_and(is_running),
                    taken_at: newest.map_or(self.opened_at, |newest| newest.taken_at.max(self.opened_at)),
                    changes: changes.saturating_sub(counted.get(&kept.number).copied().unwrap_or(0)),
                    keys: newest.map_or(0, |newest| newest.keys),
                    bytes: newest.map_or(0, |newest| newest.bytes),
                },
            ))
        };
        self.registry.all().filter_map(standing).collect()
    }

    /// Makes a store due for a snapshot. Changes are counted by index, so the count says nothing after a swap.
    pub(super) fn mark_unsaved(&self, store: &Store) {
        self.snapshots.counted.lock().remove(&store.kept_as());
        self.telemetry.meters().changed(store.index() as u16, 1);
    }

    /// The snapshots that are being taken.
    pub fn running(&self) -> Option<Running> {
        self.snapshots.running.lock().clone()
    }

    /// Whether the last round of snapshots failed.
    pub fn fails(&self) -> bool {
        self.last_round().is_some_and(|round| round.error.is_some())
    }

    /// Has a round of snapshots of all stores taken as soon as no other is under way.
    pub fn schedule(&self, reason: Reason) {
        let mut scheduled = self.snapshots.scheduled.lock();
        scheduled.retain(|(earlier, _)| *earlier != reason);
        scheduled.push((reason, Instant::now()));
    }

    /// The rounds that clients have asked for and that have not ended, in order.
    pub fn scheduled(&self) -> Vec<Reason> {
        self.snapshots.scheduled.lock().iter().map(|(reason, _)| *reason).collect()
    }

    /// How the last round of snapshots ended.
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

    /// As `last_round`, of those that were to shorten the log.
    pub fn last_rewrite(&self) -> Option<Round> {
        self.snapshots.last_rewrite.lock().clone()
    }

    /// Rounds that have succeeded since the start.
    pub fn rounds(&self) -> u64 {
        *self.snapshots.rounds.lock()
    }
}
