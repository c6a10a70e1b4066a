"""What is on disk, what is on its way there, and what a start would find."""

from board import board
from disk_status import disk_status
from links import LOG_OF_NODE, to
from panels import durations, graph, limit, stat, steps
from promql import gauge, more, occurred, or_else, quantile, rate, select
from tables import figures, log_lines

UNSYNCED = select("hypercache_wal_unsynced_timestamp_seconds")
# By the time at which the node was asked: the time since then is not the disk's.
WAITING = f"timestamp({UNSYNCED}) - {UNSYNCED}"
LAST = select("hypercache_snapshot_last_success_timestamp_seconds")
CHANGED = select("hypercache_snapshot_changes") + " > 0"
WRITTEN = gauge("hypercache_snapshot_keys", "store", of="max") + " > 0"
NO_WAL, NO_SNAPSHOTS, NO_BACKUPS = "No WAL reported", "No snapshots reported", "No scheduled backups reported"
EVENTS = "snapshot-* OR scheduled-backup-* OR backup-* OR restore-* OR recovery-* OR log-failed OR log-broken OR log-recovered OR log-sync-slow"


def of_snapshots(expression: str) -> str:
    return f"max by (store) ({expression}) and on (store) {WRITTEN}"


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
            empty="No fsync",
        ),
        stat(
            "Oldest snapshot",
            "Its age, among the stores that have changed since their last snapshot.",
            or_else(0, f"max((time() - {LAST}) and {CHANGED})", LAST),
            unit="s",
            decimals=0,
            empty="No snapshots",
        ),
        stat(
            "Free disk space",
            "On the node whose data disk is fullest.",
            f"min({select('hypercache_disk_free_bytes')} / {select('hypercache_disk_size_bytes')})",
            unit="percentunit",
            decimals=0,
            colours=steps("orange", (0.1, "green")),
            empty="No data directory",
            links=[to("capacity")],
        ),
    ],
    [
        durations(
            "WAL fsync latency",
            "The 99th percentile on each node. With fsync: always, every write waits for an fsync.",
            {"{{node}}": quantile(0.99, "hypercache_wal_fsync_duration_seconds", "node")},
            empty="No fsyncs reported",
            links=[to("performance", "node")],
        ),
        graph(
            "WAL size",
            "A segment is deleted once it is full and snapshots cover it. If the size never falls, snapshots are failing.",
            {"{{node}}": gauge("hypercache_wal_size_bytes", "node")},
            unit="bytes",
            empty=NO_WAL,
            links=[to("capacity", "node")],
        ),
    ],
    [
        log_lines(
            "Persistence events",
            "Snapshots, backups, restores, recovery and WAL problems, from the node log.",
            f"event.action:({EVENTS})",
            "No persistence events logged",
            height=9,
            links=[to("logs")],
        )
    ],
    "WAL and snapshots",
    [
        graph(
            "WAL throughput",
            "Bytes per second written to disk, after compression.",
            {"{{node}}": rate("hypercache_wal_written_bytes_total", "node")},
            unit="Bps",
            empty=NO_WAL,
        ),
        graph(
            "Disk errors",
            "After a failed fsync, the WAL is broken until new snapshots are written. The node log has the cause.",
            {
                "{{node}} WAL {{operation}}": occurred(more("hypercache_wal_failures_total", "node", "operation")),
                "{{node}} snapshot": occurred(more("hypercache_snapshot_failures_total", "node")),
            },
            empty="No disk errors reported",
            links=[LOG_OF_NODE],
        ),
    ],
    [
        figures(
            "Last snapshots",
            "The highest figures among the nodes. A restart replays the changes from the WAL; a store without a WAL loses "
            "them in a crash.",
            {"store": 170},
            {
                "Age": (of_snapshots(f"time() - {LAST}"), "s"),
                "Interval": (of_snapshots(select("hypercache_snapshot_interval_seconds")), "s"),
                "Changes since": (of_snapshots(select("hypercache_snapshot_changes")), "short"),
                "Keys": (WRITTEN, "short"),
                "Size": (of_snapshots(select("hypercache_snapshot_size_bytes")), "bytes"),
            },
            order="Size",
            height=7,
            empty=NO_SNAPSHOTS,
        )
    ],
    [
        figures(
            "Last recovery",
            "What each node loaded at its last start. Until it has loaded everything, it replies with LOADING. Truncated "
            "bytes belong to a write that a crash interrupted before it was acknowledged.",
            {"node": 170},
            {
                "Loaded": (gauge("hypercache_loaded_ratio", "node", of="min"), "percentunit"),
                "Duration": (gauge("hypercache_recovery_duration_seconds", "node", of="max"), "s"),
                "Keys": (gauge("hypercache_recovery_keys", "node"), "short"),
                "WAL records": (gauge("hypercache_recovery_records", "node"), "short"),
                "Corrupt regions": (gauge("hypercache_recovery_corrupt_regions", "node"), "short"),
                "Truncated": (gauge("hypercache_recovery_truncated_bytes", "node"), "bytes"),
            },
            height=6,
            empty="No recovery reported",
        )
    ],
    "Scheduled backups",
    [
        graph(
            "Backup age",
            "Time since the last verified backup began. At the limit, two scheduled times have passed without one.",
            {"age": gauge("hypercache_backup_age_seconds", of="min"), "limit": gauge("hypercache_backup_age_limit_seconds", of="max")},
            unit="s",
            overrides=[limit()],
            empty=NO_BACKUPS,
        ),
        graph(
            "Backup size",
            "The last verified archive. A sudden drop means that data was missing when it was written.",
            {"size": gauge("hypercache_backup_size_bytes", of="max") + " > 0"},
            unit="bytes",
            empty=NO_BACKUPS,
        ),
    ],
)
