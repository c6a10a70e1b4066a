//! Holds replies until the WAL and the replicas have their writes, and refuses writes that cannot be persisted.

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use hypercache_cluster_replication::{LocalStorage, Replication};
use hypercache_command::ReplyError;
use hypercache_command::error::Cause;
use hypercache_command_engine::commit::{wait_for_wal, write_wal, yield_to_writers};
use hypercache_config::{Fsync, Persistence, PersistenceMode};
use hypercache_persistence_files::log::{LogFailure, Sequence};
use hypercache_persistence_files::{Log, Manifest};
use hypercache_session::Session;
use hypercache_session::pending_commit::PendingCommit;
use hypercache_session::pubsub::relay::Relay;
use hypercache_store::streams::Streams as _;
use hypercache_store::{Registry, Store};
use hypercache_telemetry::{Meters, Waited, nanoseconds};
use parking_lot::Mutex;
use thiserror::Error;

use crate::loading::Loading;
use crate::{OpenParams, RecoveryError, Storage};

/// A disk counts as stalled when one write or fsync of the WAL has taken this long.
const STALL: Duration = Duration::from_millis(1500);
const STALLED: &str = "the disk is stalled: a write or fsync of the WAL does not return";
/// How often a reply that waits for an fsync checks whether the node still leads.
const STALL_CHECK: Duration = Duration::from_millis(250);
/// How long `FLUSHALL` waits for its save, which a stalled disk holds up. Several client libraries give up after five seconds.
const FLUSH_WAIT: Duration = Duration::from_secs(4);
/// The same for a cluster member's snapshots. They may have all the keys of partitions that other
/// leaders have yet to flush, and the node that has forwarded the command does not wait for ever.
const CLUSTER_FLUSH_WAIT: Duration = Duration::from_secs(1);

const SNAPSHOTS_FAIL: ReplyError = ReplyError::new(
    "MISCONF",
    "Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. Commands that may modify the data set are disabled, because this instance is configured to report errors during writes if RDB snapshotting fails (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the RDB error.",
);

/// Why it is unknown whether a write is durable.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Uncertain {
    #[error("cannot write the WAL: {0}")]
    Log(LogFailure),
    /// The node lost leadership before the replicas acknowledged the write.
    #[error("the partition leader has changed")]
    Replicas,
}

impl Uncertain {
    /// The error that is recorded for the affected commands. The client of a forwarded write gets the same error.
    pub fn error(&self) -> ReplyError {
        let cause = if matches!(self, Self::Log(_)) { Cause::WalFailure } else { Cause::Server };
        ReplyError::text(format!("the write may be lost: {self}")).caused_by(cause).with_unknown_outcome()
    }
}

/// The snapshots that a node takes at shutdown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ShutdownSnapshots {
    /// Snapshot-only stores with unsaved changes.
    #[default]
    Unsaved,
    /// All persistent stores.
    All,
    Nothing,
}

/// The node's WAL and replication, as the request path uses them.
#[derive(derive_more::Debug, Default)]
pub struct Durability {
    log: OnceLock<Arc<Log>>,
    storage: OnceLock<Arc<Storage>>,
    replication: OnceLock<Arc<Replication>>,
    relay: OnceLock<Arc<dyn Relay>>,
    /// Saves the stores that have been flushed. Blocks the thread.
    #[debug(skip)]
    pub save_flushed: OnceLock<Arc<dyn Fn() + Send + Sync>>,
    /// Serializes `open`.
    opening: Mutex<()>,
    /// The progress of loading data at startup.
    pub loading: Loading,
    snapshots_failing: AtomicBool,
    ending: Mutex<ShutdownSnapshots>,
    /// Whether writes are accepted while snapshots fail.
    ignores_snapshots: AtomicBool,
}

impl Durability {
    /// Sets the relay, so that a reply can wait for the delivery of its Pub/Sub messages. Only the first call has an
    /// effect.
    pub fn relay_to(&self, relay: Arc<dyn Relay>) {
        self.relay.get_or_init(|| relay);
    }

    /// The WAL, if the node has one and has opened it.
    #[inline]
    pub fn log(&self) -> Option<&Arc<Log>> {
        self.log.get()
    }

    /// Sets the WAL. Only the first call counts.
    pub fn set_log(&self, log: Arc<Log>) {
        self.log.get_or_init(|| log);
    }

    /// The data directory, or none if persistence is disabled or has not started.
    #[inline]
    pub fn storage(&self) -> Option<&Arc<Storage>> {
        self.storage.get()
    }

    /// As `storage`, but none if no store is persistent, so that a snapshot would save nothing.
    pub fn storage_in_use(&self) -> Option<&Arc<Storage>> {
        self.storage().filter(|storage| !storage.persistent_stores().is_empty())
    }

    /// Opens the data directory with this manifest, unless it is already open.
    pub fn open(&self, opening: OpenParams<'_>, manifest: Option<Manifest>) -> Result<(), RecoveryError> {
        let _turn = self.opening.lock();
        if self.storage().is_none() {
            let positions = self.replication().map(|replication| Arc::clone(&replication.positions));
            let storage = opening.open_with(manifest, positions)?;
            self.set_log(Arc::clone(&storage.log));
            self.set_snapshots_failing(storage.fails_on_disk());
            self.storage.get_or_init(|| storage);
        }
        Ok(())
    }

    /// The snapshots to take at shutdown.
    pub fn ending(&self) -> ShutdownSnapshots {
        *self.ending.lock()
    }

    pub fn set_shutdown_snapshots(&self, ending: ShutdownSnapshots) {
        *self.ending.lock() = ending;
    }

    pub fn set_snapshots_failing(&self, failing: bool) {
        self.snapshots_failing.store(failing, Relaxed);
    }

    /// Whether snapshot-only stores refuse writes while snapshots fail.
    #[inline]
    pub fn stops_writes(&self) -> bool {
        !self.ignores_snapshots.load(Relaxed)
    }

    pub fn set_stops_writes(&self, stops: bool) {
        self.ignores_snapshots.store(!stops, Relaxed);
    }

    /// Fails if a write cannot be persisted: the WAL is unwritable, or snapshots fail and the store has no WAL.
    /// `concerns` returns whether the write affects a store with the given mode.
    #[inline(always)]
    pub fn admit(&self, concerns: impl Fn(PersistenceMode) -> bool) -> Result<(), ReplyError> {
        if let Some(log) = self.log()
            && let Err(LogFailure(text)) = log.check()
            && (concerns(PersistenceMode::AofOnly) || concerns(PersistenceMode::AofAndSnapshot))
        {
            let text = format!("Errors writing to the AOF file: {text}");
            return Err(ReplyError::with_prefix("MISCONF", text));
        }
        if self.snapshots_failing.load(Relaxed)
            && self.stops_writes()
            && concerns(PersistenceMode::SnapshotOnly)
        {
            return Err(SNAPSHOTS_FAIL);
        }
        Ok(())
    }

    /// Why the WAL or the snapshots cannot be written, or that the disk stalls.
    pub fn disk_error(&self) -> Option<String> {
        let of_wal = self.log()?.check().err().map(|failure| failure.to_string());
        of_wal
            .or_else(|| self.snapshots_failing.load(Relaxed).then(|| "cannot write a snapshot".to_owned()))
            .or_else(|| self.is_stalled().then(|| STALLED.to_owned()))
    }

    /// Like `admit`, for a write to one store.
    #[inline]
    pub fn admit_to(&self, store: &Store) -> Result<(), ReplyError> {
        self.admit(|mode| store.persistence_mode() == mode)
    }

    /// Like `admit`, for a write that may affect any store.
    pub fn admit_to_any(&self, registry: &Registry) -> Result<(), ReplyError> {
        self.admit(|mode| registry.all().any(|store| store.persistence_mode() == mode))
    }

    /// Makes the reply to a read wait for the fsync of earlier writes, if the store's policy is `always`. Reads do not
    /// wait while the WAL is unwritable, because those writes were never acknowledged.
    #[inline]
    pub fn note_read(&self, store: &Store, session: &mut Session) {
        let Some(log) = self.log() else { return };
        if !store.syncs_always() {
            return;
        }
        let appended = log.appended();
        if appended > log.synced() && log.check().is_ok() {
            session.note_unsynced_read(appended, store.group());
        }
    }

    /// Sets the replication state. Only the first call counts.
    pub fn set_replication(&self, replication: Arc<Replication>) {
        self.replication.get_or_init(|| replication);
    }

    /// The replication state, or none on a standalone node.
    #[inline]
    pub fn replication(&self) -> Option<&Arc<Replication>> {
        self.replication.get()
    }

    /// Whether replies on this node ever wait for the WAL or for other nodes.
    #[inline]
    pub fn can_delay(&self) -> bool {
        self.log().is_some() || self.replication().is_some()
    }

    /// Like `committed`, for a thread that serves clients. The calling thread sends the entries to the replicas itself,
    /// and adds the wait or its failure to the session's deferred commands.
    pub async fn commit_batch(
        &self,
        due: &PendingCommit,
        session: &mut Session,
        meters: &Meters,
    ) -> Result<(), Uncertain> {
        let (deferred, began) = (session.defer(), Instant::now());
        deferred.is_delayed = true;
        if let Some(replication) = self.replication().filter(|_| !due.replicated.is_empty()) {
            replication.send_flushed(&due.replicated);
            yield_to_writers().await;
            replication.send(&due.replicated);
        }
        let committed = self.committed_since(due, began).await;
        let waited = match &committed {
            Ok(waited) => *waited,
            Err(Uncertain::Log(_)) => Waited { log_ns: nanoseconds(began.elapsed()), ..Waited::default() },
            Err(Uncertain::Replicas) => {
                Waited { replication_ns: nanoseconds(began.elapsed()), ..Waited::default() }
            }
        };
        if let Some(relay) = self.relay.get().filter(|_| due.has_messages) {
            relay.delivered().await;
        }
        if due.has_flush {
            Box::pin(self.flush_saved()).await;
        }
        meters.waited(waited);
        deferred.waited.extend(waited);
        committed.map(drop).inspect_err(|failure| deferred.fail_from(0, &failure.error()))
    }

    /// As in Redis, a failed save does not fail the flush. It is logged and retried.
    async fn flush_saved(&self) {
        let Some(save) = self.storage_in_use().and(self.save_flushed.get()).cloned() else { return };
        let limit = self.replication().map_or(FLUSH_WAIT, |_| CLUSTER_FLUSH_WAIT);
        drop(tokio::time::timeout(limit, tokio::task::spawn_blocking(move || save())).await);
    }

    /// Waits until the writes meet their fsync policy and the replicas have acknowledged them. Returns the time spent.
    pub async fn committed(&self, due: &PendingCommit) -> Result<Waited, Uncertain> {
        if let Some(replication) = self.replication() {
            due.replicated.iter().for_each(|awaited| replication.flush(*awaited));
        }
        self.committed_since(due, Instant::now()).await
    }

    async fn committed_since(&self, due: &PendingCommit, began: Instant) -> Result<Waited, Uncertain> {
        let mut waited = Waited::default();
        let replication = self.replication().filter(|_| !due.replicated.is_empty());
        if let Some((wal, (sequence, fsync))) = self.log().zip(due.logged) {
            let logged = match self.replication() {
                Some(cluster) if fsync == Fsync::Always => {
                    self.synced_while_leading(wal, sequence, cluster, due).await
                }
                _ if replication.is_some() => write_wal(wal, sequence),
                _ => wait_for_wal(wal, sequence, fsync).await,
            };
            logged.map_err(Uncertain::Log)?;
            waited.log_ns = nanoseconds(began.elapsed());
        }
        if let Some(replication) = replication {
            for awaited in &due.replicated {
                replication.confirmed(*awaited).await.map_err(|_| Uncertain::Replicas)?;
            }
            waited.replication_ns = nanoseconds(began.elapsed()).saturating_sub(waited.log_ns);
        }
        Ok(waited)
    }

    /// Waits for an fsync. Gives up if the disk stalls and another node has taken over, so that the client can retry
    /// there.
    async fn synced_while_leading(
        &self,
        wal: &Log,
        sequence: Sequence,
        replication: &Replication,
        due: &PendingCommit,
    ) -> Result<(), LogFailure> {
        let leads = || match &due.replicated[..] {
            // A read, a refused command or an unreplicated write names no partition.
            [] => due.read_from.is_none_or(|group| replication.leads_any_of(group)),
            all => all.iter().any(|awaited| replication.leads(awaited.partition)),
        };
        loop {
            if let Ok(synced) = tokio::time::timeout(STALL_CHECK, wal.until_synced(sequence)).await {
                return synced;
            }
            if self.is_stalled() && !leads() {
                return Err(LogFailure(STALLED.to_owned()));
            }
        }
    }
}

impl LocalStorage for Durability {
    fn wal(&self) -> Option<&Arc<Log>> {
        self.log()
    }

    fn is_failing(&self) -> bool {
        self.admit(|_| true).is_err()
    }

    fn is_stalled(&self) -> bool {
        self.log().is_some_and(|wal| wal.blocked_for() >= STALL)
    }

    fn disk_error(&self) -> Option<String> {
        Self::disk_error(self)
    }

    fn can_persist(&self, store: &Store) -> bool {
        self.admit_to(store).is_ok()
    }

    fn set_aside(&self) -> Option<Result<PathBuf, String>> {
        Some(self.storage()?.set_aside().map_err(|error| error.to_string()))
    }
}

/// How long a write may wait for its fsync. None if a store with a WAL never syncs the WAL, or if no store has a WAL.
pub fn longest_wait(stores: impl Iterator<Item = Persistence>) -> Option<Duration> {
    let mut longest = None;
    for store in stores.filter(|store| store.mode.logs()) {
        if store.fsync == Fsync::Never {
            return None;
        }
        longest = longest.max(Some(store.fsync_interval));
    }
    longest
}

#[cfg(test)]
mod tests {
    use hypercache_config::Compression;
    use hypercache_persistence_files::disk::RealDisk;
    use hypercache_persistence_files::log::{AppendOptions, LogOptions};

    use super::*;

    #[tokio::test(flavor = "current_thread")]
    async fn one_wal_write_serves_all_ready_tasks_and_fsync_always_waits_for_the_sync() {
        let directory = tempfile::tempdir().unwrap();
        let log = Log::open(Arc::new(RealDisk), directory.path(), 7, LogOptions::default(), 1, b"", None);
        let log = Arc::new(log.unwrap());
        for fsync in [Fsync::Always, Fsync::Periodic] {
            let written = log.tally().writes;
            let write = |log: Arc<Log>| async move {
                let handling = AppendOptions { store: 0, fsync, compression: Compression::None };
                let sequence = log.append(b"record", handling);
                wait_for_wal(&log, sequence, fsync).await.unwrap();
                assert!(log.written() >= sequence && (fsync != Fsync::Always || log.synced() >= sequence));
            };
            let tasks = (0..5).map(|_| write(Arc::clone(&log)));
            tasks.collect::<tokio::task::JoinSet<_>>().join_all().await;
            assert_eq!(log.tally().writes, written + 1);
        }
    }

    #[test]
    fn failing_snapshots_stop_writes_only_to_snapshot_only_stores() {
        let durability = Durability::default();
        let only = |wanted: PersistenceMode| move |mode: PersistenceMode| mode == wanted;
        assert_eq!(durability.admit(|_| true), Ok(()));
        durability.set_snapshots_failing(true);
        assert_eq!(durability.admit(only(PersistenceMode::SnapshotOnly)), Err(SNAPSHOTS_FAIL));
        assert_eq!(durability.admit(only(PersistenceMode::AofAndSnapshot)), Ok(()));
        assert_eq!(durability.admit(only(PersistenceMode::Disabled)), Ok(()));
        durability.set_stops_writes(false);
        assert_eq!(durability.admit(|_| true), Ok(()));
    }
}
