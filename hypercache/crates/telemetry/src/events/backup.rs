//! Events about scheduled backups. The node that runs a backup logs them.

use crate::catalogue;
use crate::event::events;

events! {
    INFO Node ["database"] ["start"] success "scheduled_backup.started"
    "A scheduled backup to {archive} started"
    ScheduledBackupStarted<'a> {
        /// A path or an `s3://` URL.
        archive: &'a str as "file.path",
    };

    /// The archive has been read back, and retention has been applied.
    INFO Node ["database"] ["end"] success "scheduled_backup.finished"
    "A scheduled backup wrote {keys:#} ({bytes}) to {archive} in {duration_ns}"
    ScheduledBackupFinished<'a> {
        archive: &'a str as "file.path",
        keys: u64 as "hypercache.keys",
        bytes: u64 as "hypercache.bytes",
        /// The older archives that were deleted.
        deleted: u64 as "hypercache.backup.deleted",
        /// The archives that stay beyond `backup.keep`, because newer ones have less than half as many keys.
        held: u64 as "hypercache.backup.held",
        duration_ns: u64 as "event.duration",
    } watched true => |_e| catalogue::BACKUPS.of(&["ok"]).increment(1);

    ERROR Node ["database"] ["error"] failure "scheduled_backup.failed"
    "A scheduled backup to {destination} failed" [": {message}"]
    ScheduledBackupFailed<'a> {
        destination: &'a str as "file.path",
        message: &'a str as "error.message",
    } => |_e| catalogue::BACKUPS.of(&["error"]).increment(1);

    /// The node is stopping or has lost its lease. The backup is still due.
    INFO Node ["database"] ["end"] unknown "scheduled_backup.interrupted"
    "A scheduled backup was interrupted: {reason}"
    ScheduledBackupInterrupted<'a> {
        reason: &'a str as "event.reason",
    } => |_e| catalogue::BACKUPS.of(&["interrupted"]).increment(1);

    /// Retention never deletes the archives of an earlier series.
    INFO Node ["database"] ["creation"] success "scheduled_backup.series_started"
    "A new series of backups started at {archives}: {reason}"
    ScheduledBackupSeriesStarted<'a> {
        /// The pattern of its archives' paths.
        archives: &'a str as "file.path",
        reason: &'a str as "event.reason",
    };

    /// Something other than retention has deleted a verified archive.
    ERROR Node ["database"] ["error"] failure "scheduled_backup.missing"
    "Backup archive {archive} is missing"
    ScheduledBackupMissing<'a> {
        archive: &'a str as "file.path",
        message: &'a str as "error.message",
    } => |_e| catalogue::BACKUPS_MISSING.of(&[]).increment(1);

    /// An old archive or the remains of an interrupted backup cannot be deleted. The next backup tries again.
    WARN Node ["database"] ["error"] failure "scheduled_backup.cleanup_failed"
    "Old backup files in {destination} cannot be deleted" [": {message}"]
    ScheduledBackupCleanupFailed<'a> {
        destination: &'a str as "file.path",
        message: &'a str as "error.message",
    };
}
