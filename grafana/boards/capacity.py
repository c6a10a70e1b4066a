"""What there is room for, for how long, and what more of it would bring."""

from board import board
from links import to
from panels import beside, graph, limit, stat, steps, timeline
from promql import gauge, or_else, rate, ratio, select

USED = select("hypercache_memory_used_bytes")
LIMIT = select("hypercache_memory_limit_bytes")
GROWTH = "deriv(%s[6h])"
DISK = select("hypercache_disk_free_bytes")
AREAS = "hypercache_memory_area_bytes"
DATA = gauge(AREAS, where='area=~"data|tables"')
REPLICAS = "hypercache_memory_replica_bytes"
# Every node reports the figure of the whole cluster.
FAILOVER_MISSING = gauge("hypercache_cluster_failover_memory_missing_bytes", of="max")
COMPRESSED = "hypercache_store_compression_bytes"
# All stores count towards the node's limit, whichever are selected. An older node has no such series.
SAVED = 'hypercache_store_compression_saved_bytes{node=~"$node"}'
PER_NODE = f"(sum without (store) (%s) or 0 * {USED})"
# In uncompressed bytes, compressing or expanding values is no trend.
UNCOMPRESSED_GROWTH = f"({GROWTH % USED} + {PER_NODE % (GROWTH % SAVED)})"
UNCOMPRESSED_ROOM = f"((({LIMIT} > 0) - {USED}) * (1 + {PER_NODE % SAVED} / clamp_min({USED}, 1)))"
DAY = 86400
NEVER = 10**10
PREDICTED = "hypercache_store_predicted_hit_ratio"
TWICE, ONCE = (gauge(PREDICTED, "store", where=f'size="{size}"', of="avg") for size in (2, 1))


def until_gone(left, metric, growth):
    """Seconds until nothing is left, as things went for six hours. `NEVER` where it does not shrink. Empty in the first hour: a start would be
    taken for growth."""
    return or_else(NEVER, f"min({left} / (({growth} > 0) and {metric} offset 1h))", f"{left} and {metric} offset 1h")


BOARD = board(
    "hc-capacity",
    "Capacity Planning",
    "Memory, disk and connection headroom, growth trends, and the benefit of more memory.",
    [
        stat(
            "Time until memory is full",
            "Extrapolated from the last six hours, for the node that fills first, at its present compression ratio. Requires "
            "maxmemory and an hour of data.",
            until_gone(UNCOMPRESSED_ROOM, USED, UNCOMPRESSED_GROWTH),
            unit="s",
            decimals=0,
            words={NEVER: "NO GROWTH TREND"},
            colours=steps("red", (DAY, "orange"), (7 * DAY, "green")),
            links=[to("cluster")],
        ),
        stat(
            "Time until disk is full",
            "Extrapolated from the last six hours, for the node that fills first. Requires an hour of data.",
            until_gone(DISK, DISK, "-" + GROWTH % DISK),
            unit="s",
            decimals=0,
            words={NEVER: "NO GROWTH TREND"},
            colours=steps("red", (DAY, "orange"), (7 * DAY, "green")),
            links=[to("persistence")],
        ),
        stat(
            "Hit ratio gain at 2× memory",
            "Predicted from the miss-ratio curve, for the store that would gain most.",
            f"max({TWICE} - {ONCE})",
            unit="percentunit",
            decimals=1,
            colours=steps("green", (0.02, "orange"), (0.1, "red")),
            links=[to("effectiveness")],
        ),
        stat(
            "Max store memory usage",
            "Among stores with their own limit. The last write and replicas of other nodes' partitions can push it above 100%.",
            f"max({ratio(select('hypercache_store_memory_bytes'), select('hypercache_store_limit_bytes'))})",
            unit="percentunit",
            decimals=0,
            colours=steps("green", (0.9, "orange")),
            links=[to("effectiveness")],
        ),
        stat(
            "Max connection usage",
            "Connections as a share of maxclients, on the node closest to its limit.",
            gauge("node:hypercache_connections:ratio", of="max"),
            unit="percentunit",
            decimals=0,
            colours=steps("green", (0.6, "orange"), (0.8, "red")),
            links=[to("errors")],
        ),
    ],
    [
        graph(
            "Data memory by node",
            "Memory used by keys and values, with maxmemory where it is set.",
            {
                "{{node}}": gauge("hypercache_memory_used_bytes", "node"),
                "{{node}} limit": gauge("hypercache_memory_limit_bytes", "node") + " > 0",
            },
            unit="bytes",
            overrides=[limit()],
            links=[to("cluster", "node")],
        ),
        graph(
            "Memory by store",
            "Memory used by keys and values, with each store's limit.",
            {
                "{{store}}": gauge("hypercache_store_memory_bytes", "store"),
                "{{store}} protected": gauge("hypercache_store_protected_bytes", "store") + " > 0",
                "{{store}} limit": gauge("hypercache_store_limit_bytes", "store") + " > 0",
            },
            unit="bytes",
            overrides=[limit()],
            links=[to("effectiveness", "store"), to("keyspace", "store")],
        ),
        graph(
            "Data disk space",
            "Free and total space on the file system of the data directory.",
            {
                "{{node}} free": gauge("hypercache_disk_free_bytes", "node", of="min"),
                "{{node}} size limit": gauge("hypercache_disk_size_bytes", "node", of="max"),
            },
            unit="bytes",
            overrides=[limit()],
            links=[to("persistence", "node")],
        ),
    ],
    "Replicas and failover",
    [
        stat(
            "Would the data fit if one node failed?",
            "Whether the other nodes have memory for all replicas after the worst single failure. Evictable keys always fit. "
            "Standalone nodes do not report this.",
            f"{FAILOVER_MISSING} > bool 0",
            unit="none",
            lit=True,
            words={0: "YES", 1: "NO"},
            colours=steps("green", (1, "red")),
            width=6,
            height=9,
            links=[to("cluster")],
        ),
        graph(
            "Memory missing for replicas",
            "Additional memory that the cluster needs to give every partition its replicas.",
            {"now": gauge("hypercache_cluster_memory_missing_bytes", of="max"), "if one node failed": FAILOVER_MISSING},
            unit="bytes",
            empty="No cluster data",
        ),
        graph(
            "Data, replicas and capacity by node",
            "All data on each node, the part that other nodes lead, and the most that the node can hold.",
            {
                "{{node}}": gauge("hypercache_memory_used_bytes", "node"),
                "{{node}} replicas": gauge(REPLICAS, "node"),
                "{{node}} limit": gauge("hypercache_cluster_memory_capacity_bytes", "node") + " > 0",
            },
            unit="bytes",
            overrides=[limit()],
            links=[to("cluster", "node")],
        ),
    ],
    "Growth",
    [
        graph(
            "Memory growth per day",
            "Extrapolated from the last six hours.",
            {"{{store}}": f"{DAY} * sum by (store) ({GROWTH % select('hypercache_store_memory_bytes')})"},
            unit="bytes",
            smallest=None,
            links=[to("effectiveness", "store")],
        ),
        graph(
            "Keys by store",
            "All keys, and keys with a TTL.",
            {
                "{{store}}": gauge("hypercache_store_keys", "store", where='kind="all"'),
                "{{store}} with TTL": gauge("hypercache_store_keys", "store", where='kind="expiring"'),
            },
            links=[to("effectiveness", "store"), to("keyspace", "store")],
        ),
        graph(
            "Average bytes per key",
            "Including the value and per-key overhead. Replicas count in both the memory and the keys.",
            {
                "{{store}}": ratio(
                    gauge("hypercache_store_memory_bytes", "store"), gauge("hypercache_store_keys", "store", where='kind=~"all|replica"')
                )
            },
            unit="bytes",
            links=[to("effectiveness", "store")],
        ),
    ],
    "Benefit of more memory",
    [
        graph(
            "Predicted hit ratio by store size",
            "The miss-ratio curve at multiples of the current size. Where the lines coincide, more memory does not help.",
            {"{{store}} {{size}}×": gauge(PREDICTED, "store", "size", of="avg")},
            unit="percentunit",
            largest=1,
            links=[to("effectiveness", "store")],
        ),
        graph(
            "Hit ratio gain at 2× memory by store",
            "The sampling ratio is the fraction of keys that the miss-ratio curve is computed from.",
            {"{{store}}": f"{TWICE} - {ONCE}", "{{store}} sampling ratio": gauge("hypercache_store_sampling_ratio", "store", of="avg")},
            unit="percentunit",
            overrides=[beside("/ sampling ratio$/", "percentunit")],
            links=[to("effectiveness", "store")],
        ),
    ],
    "Value compression",
    [
        graph(
            "Memory saved by compression",
            "After subtracting the dictionaries, with replicas. The estimate is what a store would save if it compressed its values.",
            {
                "{{store}}": gauge("hypercache_store_compression_saved_bytes", "store"),
                "{{store}} estimate": gauge("hypercache_store_compression_estimated_saved_bytes", "store") + " > 0",
            },
            unit="bytes",
            overrides=[limit("/ estimate$/")],
        ),
        graph(
            "Compression ratio",
            "The uncompressed size of the compressed keys, divided by their memory with the dictionaries.",
            {
                "{{store}}": ratio(
                    gauge(COMPRESSED, "store", where='kind="uncompressed"'), gauge(COMPRESSED, "store", where='kind!="uncompressed"')
                )
            },
            empty="No compressed values reported",
        ),
        graph(
            "CPU cores used by compression",
            "Decompression is part of the commands' execution time. Training and most compression run in the background.",
            {"{{store}} {{operation}}": rate("hypercache_store_compression_cpu_seconds_total", "store", "operation")},
            stacked=True,
        ),
    ],
    [
        graph(
            "Compressed and queued keys",
            "A written value is queued until it is compressed or found not to shrink.",
            {"{{store}} {{state}}": gauge("hypercache_store_compression_keys", "store", "state")},
        ),
        graph(
            "Compression operations",
            "A damaged read is a compressed value that failed its checksum; there should be none.",
            {
                "{{operation}}": rate("hypercache_store_compression_operations_total", "operation"),
                "damaged reads": rate("hypercache_store_compression_damaged_total"),
            },
            unit="ops",
        ),
        graph(
            "Compressing nodes and dictionaries",
            "With auto, each node starts to compress at half of a memory limit. A dictionary is freed with the last value that uses it.",
            {
                "{{store}} nodes": gauge("hypercache_store_compression_active", "store"),
                "{{store}} dictionaries": gauge("hypercache_store_compression_dictionaries", "store"),
            },
        ),
    ],
    "Process memory",
    [
        graph(
            "Memory by subsystem",
            "Leader and replica data include their hash tables. replication is the replication backlogs. unexplained is "
            "allocated memory that is not attributed to any subsystem.",
            {
                "leader data": f"clamp_min({DATA} - {gauge(REPLICAS)}, 0)",
                "replica data": gauge(REPLICAS),
                "{{area}}": gauge(AREAS, "area", where='area!~"data|tables"'),
            },
            unit="bytes",
            stacked=True,
        ),
        graph(
            "Resident memory (RSS)",
            "With the process limit, and the rates at which memory is purged and defragmented.",
            {
                "{{node}}": gauge("process_resident_memory_bytes", "node"),
                "{{node}} {{source}} limit": gauge("hypercache_process_memory_limit_bytes", "node", "source") + " > 0",
                "{{node}} purged/s": rate("hypercache_memory_purged_bytes_total", "node"),
                "{{node}} defragmented/s": rate("hypercache_memory_defragmented_bytes_total", "node"),
            },
            unit="bytes",
            overrides=[limit(), beside("/purged|defragmented/", "Bps")],
            links=[to("cluster", "node")],
        ),
        graph(
            "Allocator statistics",
            "Resident well above active indicates fragmentation.",
            {"{{state}}": gauge("hypercache_allocator_bytes", "state")},
            unit="bytes",
        ),
    ],
    [
        timeline(
            "Memory pressure level",
            "At high, the node disconnects clients that use much memory and evicts keys. At critical, it rejects writes.",
            "{{node}}",
            gauge("hypercache_memory_pressure_level", "node", of="max"),
            {0: ("normal", "green"), 1: ("elevated", "yellow"), 2: ("high", "orange"), 3: ("critical", "red")},
            links=[to("cluster", "node")],
        ),
        graph(
            "Time under memory pressure",
            "Share of time at each level and level changes per second, summed over the selected nodes.",
            {
                "{{level}}": rate("hypercache_memory_pressure_seconds_total", "level", where='level!="normal"'),
                "changes to {{level}}": rate("hypercache_memory_pressure_changes_total", "level"),
            },
            unit="percentunit",
            overrides=[beside("/^changes/", "ops")],
        ),
    ],
    "Connections and file descriptors",
    [
        graph(
            "Connections by node",
            "Open connections, with maxclients.",
            {
                "{{node}}": gauge("hypercache_connections", "node"),
                "{{node}} limit": gauge("hypercache_connections_limit", "node"),
            },
            overrides=[limit()],
            links=[to("errors", "node")],
        ),
        graph(
            "Open file descriptors",
            "Each connection uses one.",
            {"{{node}}": gauge("process_open_fds", "node"), "{{node}} limit": gauge("process_max_fds", "node")},
            overrides=[limit()],
            links=[to("cluster", "node")],
        ),
    ],
)
