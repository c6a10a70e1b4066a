"""How fast the nodes answer, whom, and what takes the time."""

from board import board
from links import SLOW_TRACES, to
from panels import coloured, durations, graph, heatmap
from promql import buckets, occurred, quantile, rate, top
from tables import spans

LATENCY = "hypercache_client_latency_seconds"
DURATION = "hypercache_command_duration_seconds"
COMMANDS = "hypercache_commands_total"
PHASES = rate("hypercache_command_phase_seconds_total", "phase")
HTTP = "http_server_request_duration_seconds"
NO_COMMANDS = "No commands reported"
PHASE_COLOURS = {
    "execution": "blue",
    "queue": "yellow",
    "forward": "purple",
    "replication": "super-light-blue",
    "wal": "#b5835a",
    "hold": "#e685c3",
}


def by_rule(counter: str) -> str:
    """With a label that marks a dry run in the legend."""
    return f'label_replace({occurred(rate(counter, "rule", "dry_run"))}, "mode", " (dry run)", "dry_run", "true")'


BOARD = board(
    "hc-performance",
    "Performance",
    "Latency, throughput, and where commands spend their time.",
    [
        durations(
            "Latency percentiles",
            "From reading a command until its reply can be sent.",
            {name: quantile(part, LATENCY) for name, part in (("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999))},
            empty=NO_COMMANDS,
            links=[SLOW_TRACES],
        ),
        graph(
            "Where the time went",
            "Mean latency by phase, for all stores. queue: behind earlier commands. hold: waiting for a leader or "
            "a new database. forward: to and from the leader. wal: WAL write and fsync. replication: replica acknowledgements.",
            {"{{phase}}": f"{PHASES} / on() group_left() ({rate(COMMANDS)} > 0)"},
            unit="s",
            stacked=True,
            overrides=coloured(PHASE_COLOURS),
            empty=NO_COMMANDS,
            links=[SLOW_TRACES],
        ),
    ],
    [
        graph(
            "Throughput by command",
            "The eight most frequent client commands, in all stores.",
            {"{{command}}": top(rate(COMMANDS, "command"))},
            unit="ops",
            empty=NO_COMMANDS,
        ),
        durations(
            "Latency by command (p99)",
            "The five slowest commands, including all waits. The points are exemplars; each links to a trace.",
            {"{{command}}": (top(quantile(0.99, DURATION, "command"), 5), {"exemplar": True})},
            empty=NO_COMMANDS,
            links=[SLOW_TRACES],
        ),
    ],
    [spans("Slow traces", "The newest traced commands that took over 5 ms.", "duration>5ms", empty="No slow commands traced")],
    "Stores and nodes",
    [
        graph(
            "Throughput by store",
            "Commands per second, for the eight busiest stores.",
            {"{{store}}": top(rate(LATENCY + "_count", "store"))},
            unit="ops",
            empty=NO_COMMANDS,
            links=[to("effectiveness", "store")],
        ),
        durations(
            "Latency by store (p99)",
            "The eight slowest stores, including all waits.",
            {"{{store}}": top(quantile(0.99, LATENCY, "store"))},
            empty=NO_COMMANDS,
            links=[to("effectiveness", "store")],
        ),
    ],
    [
        graph(
            "CPU usage",
            "CPU time of each process, where 100% is one core.",
            {"{{node}}": rate("process_cpu_seconds_total", "node")},
            unit="percentunit",
            links=[to("cluster", "node"), to("keyspace", "node")],
        ),
        durations(
            "Latency by node (p99)",
            "At the node that received the command, including all waits.",
            {"{{node}}": quantile(0.99, LATENCY, "node")},
            empty=NO_COMMANDS,
            links=[to("cluster", "node")],
        ),
    ],
    "Waits",
    [
        heatmap(
            "Latency distribution",
            "A second band indicates a slower class of commands. A rising band indicates queueing.",
            buckets(LATENCY),
        ),
        durations(
            "Wait time by cause (p99)",
            "Only commands that waited are counted. lock: another command held the data. eviction: one pass, which "
            "blocks one shard. The other causes are the phases of Where the time went.",
            {
                "lock": quantile(0.99, "hypercache_lock_wait_seconds"),
                "eviction": quantile(0.99, "hypercache_eviction_duration_seconds"),
                "forward": quantile(0.99, "hypercache_cluster_forward_duration_seconds"),
                "wal": quantile(0.99, "hypercache_wal_wait_seconds"),
                "replication": quantile(0.99, "hypercache_replication_wait_seconds"),
            },
            overrides=coloured({name: PHASE_COLOURS[name] for name in ("forward", "wal", "replication")}),
            empty="No waits reported",
            links=[to("persistence"), SLOW_TRACES],
        ),
    ],
    [
        graph(
            "Commands under client rules",
            "Commands per second that a rule refused or delayed. A dry run counts what it would do.",
            {"{{rule}}{{mode}} " + name: by_rule(f"hypercache_client_rule_{name}_total") for name in ("refused", "delayed")},
            unit="ops",
            empty="No client rules reported",
            links=[to("keyspace"), to("logs")],
        ),
        graph(
            "Aborted transactions",
            "Transactions per second that did not run because a watched key had changed.",
            {"{{store}}": top(rate("hypercache_transactions_aborted_total", "store"))},
            unit="ops",
            empty="No aborted transactions reported",
        ),
    ],
    "Network, Pub/Sub and HTTP",
    [
        graph(
            "Network traffic",
            "Bytes per second from and to clients.",
            {"received": rate("hypercache_network_receive_bytes_total"), "sent": rate("hypercache_network_transmit_bytes_total")},
            unit="Bps",
        ),
        graph(
            "Pub/Sub messages",
            "Per second. A message is delivered once to each subscriber.",
            {"{{direction}}": occurred(rate("hypercache_pubsub_messages_total", "direction"))},
            unit="ops",
            empty="No messages reported",
        ),
    ],
    [
        graph(
            "HTTP requests by route",
            "The four most frequent routes.",
            {"{{http_request_method}} {{http_route}}": top(rate(HTTP + "_count", "http_request_method", "http_route"), 4)},
            unit="reqps",
            empty="No HTTP requests reported",
        ),
        durations(
            "HTTP latency by route (p99)",
            "The four slowest routes.",
            {"{{http_request_method}} {{http_route}}": top(quantile(0.99, HTTP, "http_request_method", "http_route"), 4)},
            empty="No HTTP requests reported",
            links=[SLOW_TRACES],
        ),
    ],
)
