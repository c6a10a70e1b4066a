"""What is on disk, what is on its way there, and what a start would find."""

from board import board
from disk_status import disk_status
from links import LOG_OF_NODE, to
from panels import beside, figures, graph, heatmap, limit, log_lines, stat, steps
from promql import buckets, gauge, more, or_else, quantile, rate, select

SYNC = "hypercache_wal_fsync_duration_seconds"
SNAPSHOT = "hypercache_snapshot_duration_seconds"
UNSYNCED = select("hypercache_wal_unsynced_timestamp_seconds")
# By the time at which the node was asked: the time since then is not the disk's.
WAITING = f"timestamp({UNSYNCED}) - {UNSYNCED}"
LAST = select("hypercache_snapshot_last_success_timestamp_seconds")
KEYS, IN_SNAPSHOT = select("hypercache_store_keys", 'kind="all"'), select("hypercache_snapshot_keys")
IN_A_ROW = gauge("hypercache_wal_consecutive_failures", "node", of="max")
LAST_SYNC = gauge("hypercache_wal_last_success_timestamp_seconds", "node", of="max")
CHANGED = select("hypercache_snapshot_changes") + " > 0"
HAS_BACKUP = select("hypercache_backup_last_success_timestamp_seconds") + " > 0"
FAILURES = [
    f"sum(increase({select(name)}[$__range]))" for name in ("hypercache_wal_failures_total", "hypercache_snapshot_failures_total")
]


def by_node(name, metric, of="sum"):
    return {f"{{{{node}}}} {name}": gauge(metric, "node", of=of)}


BOARD = board(
    "hc-persistence",
    "Persistence",
    "WAL and snapshot health, data at risk in a crash, and recovery at startup.",
    [
        disk_status(to("errors")),
        stat(
            "Oldest unsynced write",
            "Age of the oldest write that a machine crash would lose.",
            or_else(0, f"max({WAITING})", select("hypercache_wal_fsync_interval_seconds")),
            unit="s",
            colours=steps("green", (5, "orange"), (30, "red")),
        ),
        stat(
            "Unsynced WAL bytes",
            "Size of the writes that a machine crash would lose.",
            gauge("hypercache_wal_pending_bytes"),
            unit="bytes",
        ),
        stat(
            "Oldest snapshot age",
            "Among stores that have changed since their last snapshot.",
            or_else(0, f"max((time() - {LAST}) and {CHANGED})", LAST),
            unit="s",
        ),
        stat(
            "Min free disk space",
            "On the node whose data disk is fullest.",
            f"min({select('hypercache_disk_free_bytes')} / {select('hypercache_disk_size_bytes')})",
            unit="percentunit",
            decimals=0,
            colours=steps("red", (0.1, "orange"), (0.2, "green")),
            links=[to("capacity")],
        ),
        stat(
            "Disk errors",
            "WAL and snapshot failures in the selected time range.",
            f"{FAILURES[0]} + {FAILURES[1]} or {FAILURES[0]} or {FAILURES[1]}",
            colours=steps("green", (1, "red")),
            links=[to("errors")],
        ),
    ],
    [
        graph(
            "WAL fsync latency",
            "With fsync: always, every write waits for an fsync. An fsync counts as delayed if a record had waited twice "
            "its store's fsync interval.",
            {"p50": quantile(0.5, SYNC), "p99": quantile(0.99, SYNC), "delayed": rate("hypercache_wal_fsyncs_delayed_total")},
            unit="s",
            overrides=[beside("/^delayed$/", "ops")],
            links=[to("performance")],
        ),
        graph(
            "WAL size",
            "Segments are deleted once snapshots cover them.",
            by_node("size", "hypercache_wal_size_bytes") | by_node("segments", "hypercache_wal_segments"),
            unit="bytes",
            overrides=[beside("/ segments$/", "short")],
            links=[to("capacity", "node")],
        ),
        graph(
            "Snapshot age",
            "A store that has not changed needs no new snapshot.",
            {
                "{{node}} {{store}}": f"max by (node, store) (time() - {LAST})",
                "{{store}} interval limit": gauge("hypercache_snapshot_interval_seconds", "store", of="max"),
            },
            unit="s",
            overrides=[limit()],
        ),
    ],
    "Write-ahead log (WAL)",
    [
        graph(
            "WAL records, writes and frames",
            "Per second. One write carries all pending records; a frame is a group of records compressed together.",
            {
                "{{node}} records": rate("hypercache_wal_records_total", "node"),
                "{{node}} writes": rate("hypercache_wal_writes_total", "node"),
                "{{node}} frames": rate("hypercache_wal_frames_total", "node"),
            },
            unit="ops",
        ),
        graph(
            "WAL throughput",
            "Bytes per second appended (before compression) and written to disk.",
            {
                "{{node}} appended": rate("hypercache_wal_record_bytes_total", "node"),
                "{{node}} written": rate("hypercache_wal_written_bytes_total", "node"),
            },
            unit="Bps",
        ),
        heatmap("WAL fsync latency distribution", "A second band usually means that something else is using the disk.", buckets(SYNC)),
        graph(
            "Records per fsync",
            "Group commit size.",
            {name: quantile(part, "hypercache_wal_fsync_records") for name, part in (("p50", 0.5), ("p99", 0.99))},
        ),
    ],
    [
        graph(
            "Unsynced WAL age and size",
            "What a machine crash would lose, compared with the configured fsync interval.",
            {"{{node}}": WAITING}
            | by_node("fsync interval", "hypercache_wal_fsync_interval_seconds", of="max")
            | by_node("bytes", "hypercache_wal_pending_bytes"),
            unit="s",
            overrides=[beside("/ bytes$/", "bytes")],
        ),
        graph(
            "WAL segments created and deleted",
            "The WAL grows if segments are created but never deleted.",
            {
                "{{node}} created": f"round({more('hypercache_wal_rotations_total', 'node')})",
                "{{node}} deleted": f"round({more('hypercache_wal_segments_removed_total', 'node')})",
            },
        ),
        graph(
            "WAL errors",
            "I/O errors by operation, and consecutive failures. After a failed fsync the WAL is broken until new snapshots "
            "are written.",
            {
                "{{node}} {{operation}}": more("hypercache_wal_failures_total", "node", "operation"),
                "{{node}} consecutive failures": IN_A_ROW,
                "{{node}} time since last success": f"(time() - {LAST_SYNC}) * ({IN_A_ROW} > bool 0)",
            },
            overrides=[beside("/ success$/", "s")],
            links=[to("errors", "node"), LOG_OF_NODE],
        ),
    ],
    "Snapshots",
    [
        graph(
            "Changes since the last snapshot",
            "A restart replays these from the WAL. A store without a WAL loses them in a crash.",
            {"{{node}} {{store}}": gauge("hypercache_snapshot_changes", "node", "store")},
        ),
        graph(
            "Snapshot duration",
            "Snapshots run in the background; commands do not wait for them.",
            {
                "{{store}} p50": quantile(0.5, SNAPSHOT, "store"),
                "{{store}} p99": quantile(0.99, SNAPSHOT, "store"),
                "{{store}} running": gauge("hypercache_snapshot_running", "store"),
            },
            unit="s",
            overrides=[beside("/ running$/", "short")],
        ),
        graph(
            "Snapshot failures",
            "The previous snapshot is kept. The node log has the cause.",
            {"{{node}} {{store}}": more("hypercache_snapshot_failures_total", "node", "store")},
            links=[LOG_OF_NODE],
        ),
    ],
    [
        graph(
            "Snapshot size",
            "Size of each store's last snapshot on disk.",
            {"{{node}} {{store}}": gauge("hypercache_snapshot_size_bytes", "node", "store")},
            unit="bytes",
            links=[to("capacity")],
        ),
        graph(
            "Keys in the last snapshot",
            "Compared with the current key count.",
            {
                "{{node}} {{store}}": gauge("hypercache_snapshot_keys", "node", "store"),
                "{{node}} {{store}} current": f"sum by (node, store) ({KEYS} and on (node, store) {IN_SNAPSHOT})",
            },
        ),
    ],
    "Scheduled backups",
    [
        graph(
            "Backup age",
            "Time since the last verified backup began. At the limit, two scheduled times have passed without one. "
            "Empty without backup.schedule.",
            {
                "age": gauge("hypercache_backup_age_seconds", of="min"),
                "age limit": gauge("hypercache_backup_age_limit_seconds", of="max"),
            },
            unit="s",
            overrides=[limit()],
        ),
        graph(
            "Backup attempts",
            "One node runs each backup. The node log has the cause of a failure.",
            {
                "{{node}} {{outcome}}": more("hypercache_backups_total", "node", "outcome"),
                "{{node}} missing archives": more("hypercache_backup_missing_archives_total", "node"),
                "{{node}} running": gauge("hypercache_backup_running", "node"),
                "{{node}} consecutive failures": gauge("hypercache_backup_consecutive_failures", "node"),
            },
            links=[LOG_OF_NODE],
        ),
        graph(
            "Last backup",
            "Size and keys of the last verified archive. Archives with less than half as many keys do not displace older ones.",
            {
                "size": f"max({select('hypercache_backup_size_bytes')} and {HAS_BACKUP})",
                "last keys": f"max({select('hypercache_backup_keys')} and {HAS_BACKUP})",
            },
            unit="bytes",
            overrides=[beside("/ keys$/", "short")],
        ),
    ],
    "Recovery and events",
    [
        graph(
            "Startup loading progress",
            "Until loading reaches 100%, the node replies with LOADING.",
            {"{{node}}": gauge("hypercache_loaded_ratio", "node", of="min")},
            unit="percentunit",
            largest=1,
        ),
        figures(
            "Last recovery",
            "What each node loaded at its last start. Truncated bytes belong to a write that a crash interrupted before it "
            "was acknowledged.",
            {
                "duration": (gauge("hypercache_recovery_duration_seconds", "node", of="max"), "s"),
                "keys": (gauge("hypercache_recovery_keys", "node"), "short"),
                "WAL records": (gauge("hypercache_recovery_records", "node"), "short"),
                "corrupt regions": (gauge("hypercache_recovery_corrupt_regions", "node"), "short"),
                "truncated": (gauge("hypercache_recovery_truncated_bytes", "node"), "bytes"),
            },
            width=8,
        ),
        log_lines(
            "Persistence events",
            "WAL, snapshot, backup and recovery events from the node log.",
            "event.action:(log-* OR snapshot-* OR scheduled-backup-* OR recovery-*) AND service.node.name:/${node:regex}/",
            links=[to("logs")],
        ),
    ],
)
