//! Events about the WAL, snapshots, backups and recovery.

use std::net::SocketAddr;
use std::time::Duration;

use crate::catalogue;
use crate::changes::{ChangeEvent, ChangeKind};
use crate::event::events;

events! {
    DEBUG Node ["database"] ["change"] success "log.rotated"
    "A new WAL segment starts at record {first}"
    LogRotated {
        /// The number of the new segment's first record.
        first: u64 as "hypercache.log.record",
        duration_ns: u64 as "event.duration",
    };

    INFO Node ["database"] ["deletion"] success "log.shortened"
    "Snapshots replaced {segments:#} of the WAL ({bytes})"
    LogShortened {
        segments: u64 as "hypercache.log.segments",
        bytes: u64 as "hypercache.bytes",
    };

    WARN Node ["database"] ["info"] success "log.sync_slow"
    "A WAL fsync of {records:#} took {duration_ns}"
    LogSyncSlow {
        records: u64 as "hypercache.log.records",
        duration_ns: u64 as "event.duration",
    };

    /// Logged for the first consecutive failure, the second, the fourth, and so on.
    ERROR Node ["database"] ["error"] failure "log.failed"
    "A WAL {operation} failed" [": {message}"]
    LogFailed<'a> {
        /// One of: write, sync, rotate, remove.
        operation: &'a str as "hypercache.operation",
        message: &'a str as "error.message",
        /// The number of consecutive failures.
        failures: u64 as "hypercache.failures",
    };

    ERROR Node ["database"] ["error"] failure "log.broken"
    "The WAL is broken after a failed {operation}; unsynced data may be lost, and writes are rejected until new \
     snapshots are written"
    [": {message}"]
    LogBroken<'a> {
        /// One of: write, sync, rotate, remove.
        operation: &'a str as "hypercache.operation",
        message: &'a str as "error.message",
        /// The number of consecutive failures.
        failures: u64 as "hypercache.failures",
    };

    INFO Node ["database"] ["change"] success "log.recovered"
    "The WAL recovered after {duration_ns}"
    LogRecovered {
        /// Since the first failure.
        duration_ns: u64 as "event.duration",
    } watched true;

    INFO Node ["database"] ["creation"] success "snapshot.written"
    "Snapshot of store {store} was written in {duration_ns}: {keys:#}, {bytes}"
    SnapshotWritten<'a> {
        store: &'a str as "hypercache.store",
        reason: &'static str as "event.reason",
        keys: u64 as "hypercache.keys",
        bytes: u64 as "hypercache.bytes",
        duration_ns: u64 as "event.duration",
    } watched true => |e| measure_snapshot(e.store, "ok", e.duration_ns);

    /// The previous snapshot is kept.
    ERROR Node ["database"] ["error"] failure "snapshot.failed"
    "Snapshot of store {store} failed" [": {message}"]
    SnapshotFailed<'a> {
        store: &'a str as "hypercache.store",
        reason: &'static str as "event.reason",
        message: &'a str as "error.message",
        duration_ns: u64 as "event.duration",
    } => |e| {
        catalogue::SNAPSHOT_FAILURES.of(&[e.store]).increment(1);
        measure_snapshot(e.store, "error", e.duration_ns);
    };

    /// A snapshot, full sync or backup waits for other work on the same keys. Logged once per wait.
    INFO Node ["database"] ["info"] success "bulk.waiting"
    "A {work:#} is waiting for a {obstacle:#} of the same keys"
    CaptureWaiting {
        /// The work that waits: `snapshot`, `full_sync`, `replica_sync`, `backup`, `redis_sync` or `reload`.
        work: &'static str as "hypercache.operation",
        /// The work that it waits for.
        obstacle: &'static str as "event.reason",
    };

    /// A snapshot, full sync or backup was cancelled. It is not a failure: the node or the client starts it again.
    INFO Node ["database"] ["info"] success "bulk.cancelled"
    "A {work:#} was cancelled ({reason:#})"
    CaptureCancelled {
        work: &'static str as "hypercache.operation",
        /// `flush` or `memory` if it kept too much memory alive, `shutdown`, or the work that needed its keys.
        reason: &'static str as "event.reason",
    };

    /// A client has made a copy of the data directory.
    INFO Audit ["database"] ["access"] success "backup.made"
    "User {user} created a backup of {bytes} in {directory}"
    BackupMade<'a> {
        directory: &'a str as "file.path",
        /// The last WAL record in the backup.
        record: u64 as "hypercache.log.record",
        bytes: u64 as "hypercache.bytes",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
        duration_ns: u64 as "event.duration",
    } watched true;

    /// A client began to download the keys of a partition, for a backup or an export.
    INFO Audit ["database"] ["access"] success "backup.partition_requested"
    "User {user} started to download partition {partition}" [" of store {store}"]
    BackupPartitionRequested<'a> {
        store: Option<&'a str> as "hypercache.store",
        partition: &'a str as "hypercache.cluster.partition",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
    };

    /// A client began a restore or an import.
    INFO Audit ["database"] ["change"] success "restore.started"
    "User {user} started a restore" [" of store {store}"] " in {mode:#} mode"
    RestoreStarted<'a> {
        store: Option<&'a str> as "hypercache.store",
        /// `replace` if all existing keys are deleted, `merge` if keys are added to them, otherwise `empty_target`.
        mode: &'static str as "event.reason",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
    }
    changes |it| ChangeEvent {
        store: it.store.map(str::to_owned),
        ..ChangeKind::Restore.of(it.mode, "the restore of a backup").by(it.client, None, it.user)
    };

    WARN Audit ["database"] ["error"] failure "backup.failed"
    "A backup" [" by user {user}"] " failed" [": {message}"]
    BackupFailed<'a> {
        message: &'a str as "error.message",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
    } watched true;

    INFO Node ["database"] ["start"] success "recovery.started"
    "This node is loading {bytes} from disk"
    RecoveryStarted {
        /// The size of the snapshots and the WAL.
        bytes: u64 as "hypercache.bytes",
    };

    /// The first start has imported the data of a Redis server.
    INFO Node ["database"] ["info"] success "recovery.imported"
    "Redis data was imported from {file} in {duration_ns}"
    RedisDataImported<'a> {
        /// The RDB file, append-only file or AOF manifest.
        file: &'a str as "file.path",
        duration_ns: u64 as "event.duration",
    };

    /// With `recovery: strict` the node does not start. Otherwise it loads the intact data.
    ERROR Node ["database"] ["error"] failure "recovery.damage_found"
    "Data file {file} is corrupt at offset {offset}" [": {message}"]
    DamageFound<'a> {
        file: &'a str as "file.path",
        offset: u64 as "hypercache.file.offset",
        message: &'a str as "error.message",
    };

    /// The node is about to discard data that may exist nowhere else.
    WARN Node ["database"] ["creation"] success "recovery.files_set_aside"
    "The previous data files were set aside in {directory} ({reason})"
    FilesSetAside<'a> {
        /// It is a data directory.
        directory: &'a str as "file.path",
        reason: &'static str as "event.reason",
    };

    /// A cluster node was started with `--recover-to`, but its files are more recent.
    WARN Node ["database"] ["error"] failure "recovery.target_unreachable"
    "This node cannot go back to the recovery target, and keeps its data until other replicas supply that time"
    [": {message}"]
    RecoveryTargetUnreachable<'a> {
        message: &'a str as "error.message",
    };

    /// A cluster node serves nothing until every member has been started with the same `--recover-to`.
    WARN Node ["database"] ["error"] failure "recovery.awaits_nodes"
    "This node waits for all others, because stores or function libraries have changed since the recovery target"
    RecoveryAwaitsNodes<'a> {
        message: &'a str as "error.message",
    };

    INFO Node ["database"] ["end"] success "recovery.finished"
    "This node loaded {keys:#} from disk in {duration_ns}"
    RecoveryFinished {
        keys: u64 as "hypercache.keys",
        /// The WAL records that were replayed.
        records: u64 as "hypercache.log.records",
        /// The corrupt regions that were skipped.
        damages: u64 as "hypercache.recovery.damages",
        /// The bytes of an interrupted write that were truncated from the WAL.
        cut_bytes: u64 as "hypercache.recovery.cut_bytes",
        duration_ns: u64 as "event.duration",
    } watched true => |e| {
        catalogue::RECOVERY_KEYS.of(&[]).set(e.keys as f64);
        catalogue::RECOVERY_RECORDS.of(&[]).set(e.records as f64);
        catalogue::RECOVERY_DAMAGES.of(&[]).set(e.damages as f64);
        catalogue::RECOVERY_CUT.of(&[]).set(e.cut_bytes as f64);
        catalogue::RECOVERY_DURATION.of(&[]).set(Duration::from_nanos(e.duration_ns).as_secs_f64());
    };
}

fn measure_snapshot(store: &str, outcome: &str, duration_ns: u64) {
    let seconds = Duration::from_nanos(duration_ns).as_secs_f64();
    catalogue::SNAPSHOT_DURATION.of(&[store, outcome]).record(seconds);
}
