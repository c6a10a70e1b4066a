//! The settings of the `persistence` section.

use std::path::PathBuf;
use std::time::Duration;

use crate::setting::bound::{
    GB, INT_MAX, KB, LONG_MAX, bytes, count, days, hours, millis, minutes, seconds, time,
};
use crate::setting::declare::settings;
use crate::units::Size;
use crate::{Compression, Fsync, PersistenceMode, RecoverTo, Recovery, SavePoints};

settings! {
    /// Persistence settings for the whole data directory.
    NodePersistence, PersistenceSection {
        /// Set to false to disable persistence for every store, whatever its own settings.
        enabled: bool = true;
        /// The defaults for all stores, including those created at runtime.
        stores: Persistence as PersistenceChange
            = Persistence { mode: PersistenceMode::SnapshotOnly, ..Persistence::default() }, inline();
        /// Aliases that together select `mode`. Snapshots stay on unless the WAL replaces them.
        aof_enabled as bool;
        snapshot_enabled as bool;
        /// How startup handles corrupt files: `strict` (report the location and exit) or `repair` (load the
        /// intact data and report what was skipped).
        recovery: Recovery, env("HYPERCACHE_RECOVERY"),
            flag("MODE", "How to handle corrupt files: strict (exit) or repair (load the intact data)");
        /// The point-in-time recovery target, from which the node continues. `None` recovers everything.
        recover_to: Option<RecoverTo> as RecoverTo, env("HYPERCACHE_RECOVER_TO"),
            flag("POINT", "Recover to this point and discard later writes: 2026-11-05T14:30:00Z, 1793889000000ms \
                or record:81273");
        /// Size at which a new WAL segment starts.
        segment_size: u64 as Size = 64 << 20, range(bytes(64 * KB, 64 * GB));
        /// Compact the WAL when its size exceeds this percentage of the size of the current snapshots. 0
        /// disables it.
        rewrite_percentage: u32 = 100, range(count(0, INT_MAX)), redis(&["auto-aof-rewrite-percentage"]),
            changeable();
        /// Minimum WAL size for compaction.
        rewrite_min_size: u64 as Size = 64 << 20, range(bytes(0, LONG_MAX)),
            redis(&["auto-aof-rewrite-min-size"]), changeable();
        /// RDB file, append-only file or AOF directory that a standalone node imports at its first start. The
        /// node does not start unless the import is complete. Empty imports nothing.
        import_from: Option<PathBuf>;
    }
}

settings! {
    /// The persistence settings of one store.
    Persistence,
    /// A partial update of a store's persistence settings. `None` leaves a setting unchanged.
    #[derive(Clone, PartialEq, Eq)]
    PersistenceChange {
        /// Persistence mode for stores that do not set their own: `disabled`, `aof+snapshot` (WAL plus
        /// periodic snapshots that keep it short), `aof_only` (WAL; a snapshot is written only to compact it)
        /// or `snapshot_only` (a crash loses the writes since the last snapshot).
        mode: PersistenceMode, env("HYPERCACHE_PERSISTENCE"),
            flag("MODE", "Default persistence mode: disabled, aof+snapshot, aof_only or snapshot_only"),
            store_option("PERSISTENCE");
        /// When to fsync the WAL: `always` (before acknowledging a write), `periodic`, or `never` (left to
        /// the operating system).
        fsync: Fsync, env("HYPERCACHE_FSYNC"),
            flag("POLICY", "When to fsync the WAL: always, periodic (everysec) or never"),
            redis(&["appendfsync"]), changeable_by_hook(), store_option("FSYNC");
        /// Interval between periodic fsyncs. A machine crash can lose about this much of the latest writes.
        fsync_interval: Duration = seconds(1), range(time(millis(1), hours(1))),
            store_option("FSYNCINTERVAL");
        /// With periodic fsync, sync early once this many writes are pending.
        batch_size: usize = 10_000, range(count(1, 1_000_000_000)), store_option("BATCHSIZE");
        /// Interval between snapshots. A snapshot is skipped if nothing has changed. At the default interval and
        /// without `save_points`, a `snapshot_only` store also takes one after a minute if it has 10,000 changes.
        snapshot_interval: Duration = minutes(5), range(time(seconds(1), days(30))),
            env("HYPERCACHE_SNAPSHOT_INTERVAL"), store_option("SNAPSHOTINTERVAL");
        /// Further rules for snapshots, as in Redis's `save`: `"300 100 60 10000"` takes one after 300 seconds
        /// if there are 100 changes, or after 60 seconds if there are 10,000.
        save_points: SavePoints, store_option("SAVEPOINTS");
        /// Compression of the WAL and snapshots: `none`, `lz4` (faster) or `zstd` (smaller). `true` selects
        /// `lz4`.
        compression: Compression, env("HYPERCACHE_PERSISTENCE_COMPRESSION"), redis(&["rdbcompression"]),
            changeable_by_hook(), store_option("COMPRESSION");
    }
}
