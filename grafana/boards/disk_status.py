"""The tile that summarizes WAL and snapshot health."""

from typing import Any

from panels import GREY, stat
from promql import select

# A failing store matters even if the store filter excludes it.
NODES = '{node=~"$node"}'
UNSYNCED = select("hypercache_wal_unsynced_timestamp_seconds")
FSYNC_INTERVAL = select("hypercache_wal_fsync_interval_seconds")
# Text, colour and condition. The last state whose condition returns a series is shown.
STATES = [
    ("NOT IN USE", GREY, select("hypercache_build_info")),
    ("HEALTHY", "semi-dark-green", f"{select('hypercache_wal_state')} or hypercache_snapshot_running{NODES}"),
    ("NODE DOWN", GREY, select("up") + " == 0"),
    ("SNAPSHOTS FAILING", "red", f"increase(hypercache_snapshot_failures_total{NODES}[5m]) > 0"),
    ("FSYNC STALLED", "red", f"timestamp({UNSYNCED}) - {UNSYNCED} > 5 * {FSYNC_INTERVAL} + 5"),
    ("WAL FAILING", "red", select("hypercache_wal_state", 'state!="whole"') + " == 1"),
]


def disk_status(link: dict[str, Any]) -> dict[str, Any]:
    states = list(enumerate(STATES))
    return stat(
        "Disk status",
        "Whether every node can write its write-ahead log (WAL), and no snapshot failed in the last five minutes. "
        "A node whose WAL fails rejects writes with MISCONF. The disk of a node that is down cannot be checked.",
        " or ".join(f"{value} * group({condition})" for value, (_, _, condition) in reversed(states)),
        unit="none",
        lit=True,
        words={value: (text, colour) for value, (text, colour, _) in states},
        links=[link],
    )
