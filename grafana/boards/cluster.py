"""The nodes side by side: which are there, and whether one has more to do than the others."""

from board import board
from links import LOG_OF_NODE, to
from panels import TEMPO, coloured, durations, graph, panel, timeline
from promql import gauge, labelled, more, occurred, quantile, rate, select
from tables import figures, log_lines

COMMANDS = rate("hypercache_client_latency_seconds_count", "node")
SERVED_READS = rate("hypercache_cluster_replica_reads_total", "node")
FORWARDED_READS = rate("hypercache_cluster_forwarded_reads_total", "node")
NO_CLUSTER, NO_REPLICAS = "No cluster reported", "No replicas reported"
# The first condition that holds is a node's state.
NODE_STATES = [
    ("down", "red", select("up") + " == 0"),
    ("cannot serve all keys", "orange", select("hypercache_cluster_ok") + " == 0"),
    ("Raft leader", "dark-green", select("hypercache_cluster_is_raft_leader") + " == 1"),
    ("up", "light-green", select("up")),
]
NODE_STATE = " or ".join(f"{value} * group by (node) ({it})" for value, (*_, it) in enumerate(NODE_STATES, 1))
EVENTS = "event.action:(node-* OR cluster-* OR peer-* OR replication-* OR consensus-* OR gossip-* OR metadata-* OR store-migration-*)"


def with_version(expression: str) -> str:
    return f"({expression}) * on (node) group_left (version) {gauge('hypercache_build_info', 'node', 'version', of='group')}"


BOARD = board(
    "hc-cluster",
    "Cluster",
    "Node health, partition leadership, replication and load balance.",
    [
        timeline(
            "Node status",
            "down: Prometheus cannot scrape the node. The Raft leader manages the cluster metadata.",
            labelled(NODE_STATE, row="{node}"),
            {value: (text, colour) for value, (text, colour, _) in enumerate(NODE_STATES, 1)},
            names=160,
            height=5,
            links=[LOG_OF_NODE],
        ),
    ],
    [
        figures(
            "Nodes",
            "The running nodes. Partitions and keys are those that a node leads. An unsharded store loads only its leader.",
            {"node": 150, "version": 90},
            {
                heading: (with_version(query), unit)
                for heading, (query, unit) in {
                    "Uptime": ("time() - " + gauge("process_start_time_seconds", "node", of="max"), "s"),
                    "Partitions": (gauge("hypercache_cluster_partitions", "node", where='holder="this_node"'), "short"),
                    "Keys": (gauge("hypercache_store_keys", "node", where='kind="all"'), "short"),
                    "Memory": (gauge("hypercache_memory_used_bytes", "node"), "bytes"),
                    "Commands": (COMMANDS, "ops"),
                    "CPU": (rate("process_cpu_seconds_total", "node"), "percentunit"),
                    "Connections": (gauge("hypercache_connections", "node"), "short"),
                    "Clock offset": (gauge("hypercache_cluster_clock_offset_seconds", "node"), "s"),
                }.items()
            },
            height=6,
        )
    ],
    [
        graph(
            "Replicas and partitions at risk",
            "A missing replica is out of sync, is on a node that is down, or fits on no node. Commands for a partition "
            "without a leader fail with CLUSTERDOWN.",
            {
                "replicas in sync": gauge("hypercache_cluster_replicas", where='state="in_sync"', of="max"),
                "replicas missing": gauge("hypercache_cluster_replicas", where='state="missing"', of="max"),
                "partitions without a leader": gauge("hypercache_cluster_partitions", where='holder="nobody"', of="max"),
            },
            overrides=coloured({"replicas in sync": "green", "replicas missing": "orange", "partitions .*": "red"}),
            empty=NO_CLUSTER,
        ),
        graph(
            "Replication lag",
            "How long each node has had entries that it has not acknowledged to a leader.",
            {"{{peer}}": gauge("hypercache_replication_lag_seconds", "peer", of="max")},
            unit="s",
            empty=NO_REPLICAS,
        ),
    ],
    [log_lines("Cluster events", "Starts, stops, elections and replication, from the node log.", EVENTS, "No cluster events logged", links=[to("logs")])],
    "Load and forwarding",
    [
        graph(
            "Throughput by node",
            "Client commands per second, at the node that received them.",
            {"{{node}}": COMMANDS},
            unit="ops",
            links=[to("performance", "node")],
        ),
        graph(
            "Commands executed for other nodes",
            "Forwarded commands, and parts of split commands, per second. They are not part of this node's throughput.",
            {"{{node}}": rate("hypercache_peer_commands_total", "node")},
            unit="ops",
            empty=NO_CLUSTER,
        ),
    ],
    [
        durations(
            "Forwarding latency (p99)",
            "Round-trip time of a batch of commands, by the node that it was forwarded to.",
            {"{{peer}}": quantile(0.99, "hypercache_cluster_forward_duration_seconds", "peer")},
            empty="No forwarded commands reported",
        ),
        graph(
            "Reads served by replicas",
            "Of the reads whose keys another node leads, the share that this node answered itself.",
            {"{{node}}": f"{SERVED_READS} / ({SERVED_READS} + {FORWARDED_READS} > 0)"},
            unit="percentunit",
            largest=1,
            empty="No such reads reported",
        ),
    ],
    "Replication and links between nodes",
    [
        graph(
            "Replication traffic",
            "Bytes per second that each leader sends to its replicas.",
            {"{{node}}": rate("hypercache_replication_bytes_total", "node", where='direction="sent"')},
            unit="Bps",
            empty=NO_REPLICAS,
        ),
        graph(
            "Full syncs and recoveries",
            "A replica that is too far behind, or differs from its leader, gets a full sync. A recovery that is neither "
            "complete nor rewound may have lost writes.",
            {
                "full sync {{outcome}}": occurred(more("hypercache_replication_full_syncs_total", "outcome", where='outcome!="taken"')),
                "catch-up": occurred(more("hypercache_replication_catch_ups_total")),
                "recovery {{outcome}}": occurred(more("hypercache_cluster_partition_recoveries_total", "outcome")),
            },
            empty="No full syncs reported",
            links=[to("logs")],
        ),
    ],
    [
        graph(
            "Failed requests between nodes",
            "Per second, by the sender. lost: the result is unknown. unreachable: the request was not sent.",
            {"{{node}} {{outcome}}": occurred(rate("hypercache_rpc_requests_total", "node", "outcome", where='outcome!="ok"'))},
            unit="reqps",
            empty="No failed requests reported",
            links=[LOG_OF_NODE],
        ),
        graph(
            "Keys left to migrate",
            "Keys of the stores whose sharding or replication factor is changing.",
            {"remaining": gauge("hypercache_cluster_migration_keys", where='state="remaining"', of="max") + " > 0"},
            empty="No migration reported",
        ),
    ],
    "Redis replication",
    [
        graph(
            "Lag behind the Redis primary",
            "Time since the primary first reported an offset that is not applied yet. INFO replication says why a link is down.",
            {"{{node}}": gauge("hypercache_primary_lag_seconds", "node")},
            unit="s",
            empty="No Redis primary reported",
        ),
        graph(
            "Lag of Redis replicas",
            "Bytes that the slowest Redis replica of each node has not acknowledged.",
            {"{{node}}": f"{gauge('hypercache_redis_replica_lag_bytes', 'node')} and {gauge('hypercache_redis_replicas', 'node')} > 0"},
            unit="bytes",
            empty="No Redis replicas reported",
        ),
    ],
    "Service graph",
    [
        panel(
            "nodeGraph",
            "Service graph",
            "Which traced applications call the cache. Each service's menu links to its metrics and traces.",
            [{"refId": "A", "datasource": TEMPO, "queryType": "serviceMap"}],
            {},
            {},
            height=13,
        )
    ],
)
