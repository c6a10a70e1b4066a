"""How fast the nodes answer, whom, and what takes the time."""

from board import board, variable
from links import SLOW_TRACES, to
from panels import beside, durations, graph, heatmap, trace_table
from promql import buckets, gauge, quantile, rate, top

DURATION = "hypercache_command_duration_seconds"
EXECUTION = "hypercache_command_execution_seconds"
COMMANDS = "hypercache_commands_total"
PHASES = rate("hypercache_command_phase_seconds_total", "phase")
HTTP = "http_server_request_duration_seconds"
OF_COMMAND = 'command=~"$command"'


def quantiles(histogram, *by, **rest):
    return {name: quantile(part, histogram, *by, **rest) for name, part in (("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999))}


SERVICE = quantiles(DURATION, where=OF_COMMAND)

RULE_LABELS = ("rule", "dry_run")
RULE = "{{rule}}{{mode}}"


def by_rule(expression: str) -> str:
    """The series above zero, with a label that marks a dry run in the legend."""
    return f'label_replace({expression} > 0, "mode", " (dry run)", "dry_run", "true")'


BOARD = board(
    "hc-performance",
    "Performance",
    "Latency, throughput, and where commands spend their time.",
    [
        heatmap(
            "Latency distribution",
            "A second band indicates a slower class of commands. A rising band indicates queueing.",
            buckets(DURATION, OF_COMMAND),
            height=9,
            links=[SLOW_TRACES],
        ),
        durations(
            "Latency percentiles",
            "The points are exemplars; each links to a trace.",
            SERVICE | {"p99": (SERVICE["p99"], {"exemplar": True})},
            height=9,
            links=[SLOW_TRACES],
        ),
        graph(
            "Where the time went",
            "Mean latency by phase, for all commands and stores. queue: behind earlier commands. hold: waiting for a leader or "
            "a new database. forward: to and from the leader. wal: WAL write and fsync. replication: replica acknowledgements.",
            {"{{phase}}": f"{PHASES} / on() group_left() ({rate(COMMANDS)} > 0)"},
            unit="s",
            stacked=True,
            height=9,
            links=[SLOW_TRACES],
        ),
    ],
    [
        graph(
            "Throughput by command",
            "The ten most frequent client commands, in all stores. Commands that scripts call are counted separately.",
            {
                "{{command}}": top(rate(COMMANDS, "command", where=OF_COMMAND) + " > 0"),
                "called by scripts": rate("hypercache_script_commands_total"),
            },
            unit="ops",
        ),
        graph(
            "Slow commands",
            "Commands per second over the telemetry.slow_command threshold (10 ms by default). They get a trace and a log line.",
            {"{{command}}": rate("hypercache_slow_commands_total", "command", where=OF_COMMAND) + " > 0"},
            unit="ops",
            empty="None reported",
            links=[SLOW_TRACES],
        ),
        graph(
            "CPU usage",
            "CPU cores in use.",
            {"{{node}}": rate("process_cpu_seconds_total", "node")},
            links=[to("cluster", "node"), to("keyspace", "node")],
        ),
    ],
    "Latency by command, store and node",
    [
        durations(
            "Latency by command (p99)",
            "The ten slowest commands.",
            {"{{command}}": top(quantile(0.99, DURATION, "command", where=OF_COMMAND))},
            links=[SLOW_TRACES],
        ),
        durations(
            "Execution time by command (p99)",
            "The ten slowest commands, without queueing, forwarding, fsync and replication.",
            {"{{command}}": top(quantile(0.99, EXECUTION, "command", where=OF_COMMAND))},
            links=[SLOW_TRACES],
        ),
        durations(
            "Latency by store (p99)",
            "Latency of the selected commands, including all waits.",
            {"{{store}}": quantile(0.99, DURATION, "store", where=OF_COMMAND)},
            links=[to("effectiveness", "store")],
        ),
        durations(
            "Latency by node (p99)",
            "Latency of the selected commands, including all waits.",
            {"{{node}}": quantile(0.99, DURATION, "node", where=OF_COMMAND)},
            links=[to("cluster", "node")],
        ),
    ],
    "Throughput by store and node",
    [
        graph(
            "Throughput by store",
            "Commands per second.",
            {"{{store}}": rate(DURATION + "_count", "store", where=OF_COMMAND)},
            unit="ops",
            links=[to("effectiveness", "store")],
        ),
        graph(
            "Throughput by node",
            "Commands per second.",
            {"{{node}}": rate(DURATION + "_count", "node", where=OF_COMMAND)},
            unit="ops",
            links=[to("cluster", "node")],
        ),
    ],
    "Wait times and background work",
    [
        durations(
            "Wait time by cause (p99)",
            "Only commands that waited are counted. Lock: another command held the data. WAL: the write had to be persisted "
            "first. Forward: the round trip to the leader, including its waits. Replication: replicas had to acknowledge it. Socket write: sending the replies.",
            {
                "lock": quantile(0.99, "hypercache_lock_wait_seconds"),
                "forward": quantile(0.99, "hypercache_cluster_forward_duration_seconds"),
                "WAL": quantile(0.99, "hypercache_wal_wait_seconds"),
                "replication": quantile(0.99, "hypercache_replication_wait_seconds"),
                "socket write ({{proto}})": quantile(0.99, "hypercache_reply_flush_seconds", "proto"),
            },
            links=[to("persistence"), SLOW_TRACES],
        ),
        durations(
            "Eviction and expiry pauses (p99)",
            "Duration of eviction passes and expiry cycles. They block only commands on the same shard.",
            {
                "eviction": quantile(0.99, "hypercache_eviction_duration_seconds"),
                "expiry cycle": quantile(0.99, "hypercache_expiry_cycle_duration_seconds"),
            },
            links=[to("effectiveness")],
        ),
        durations(
            "Background operation duration (p99)",
            "By operation; docs/reference/telemetry.md describes each one.",
            {"{{operation}}": quantile(0.99, "hypercache_operation_duration_seconds", "operation")},
            links=[to("persistence")],
        ),
    ],
    "Client rules",
    [
        graph(
            "Commands under client rules",
            "Per second, by rule. A dry run counts what it would refuse or delay. Over limit: commands that ran although the "
            "limit was exceeded, because a delay lasts at most 250 ms.",
            {
                f"{RULE} {name.replace('_', ' ')}": by_rule(rate(f"hypercache_client_rule_{name}_total", *RULE_LABELS))
                for name in ("matched", "refused", "delayed", "over_limit")
            },
            unit="ops",
            empty="None reported",
            links=[to("keyspace"), to("logs")],
        ),
        graph(
            "Delay by client rules",
            "Seconds of delay per second, which is the mean number of connections that wait. Command latency excludes this delay.",
            {RULE: by_rule(rate("hypercache_client_rule_delay_seconds_total", *RULE_LABELS))},
            empty="None reported",
        ),
        graph(
            "Time until a client rule ends",
            "RULE LIST shows each rule's conditions, and RULE DEL ends it early.",
            {RULE: by_rule(gauge("hypercache_client_rule_remaining_seconds", *RULE_LABELS, of="max"))},
            unit="s",
            empty="None reported",
        ),
    ],
    "Connections, network and Pub/Sub",
    [
        graph(
            "Aborted transactions",
            "Transactions per second that did not run because a watched key had changed.",
            {"{{store}}": rate("hypercache_transactions_aborted_total", "store")},
            unit="ops",
        ),
        graph(
            "Time paused",
            "Share of the time under CLIENT PAUSE.",
            {"{{node}}": rate("hypercache_paused_seconds_total", "node")},
            unit="percentunit",
        ),
    ],
    [
        graph(
            "Connections",
            "Blocked clients are waiting in a command such as BLPOP. Migrated connections moved to another I/O thread.",
            {
                "{{node}} {{proto}}": gauge("hypercache_connections", "node", "proto"),
                "{{node}} blocked": gauge("hypercache_blocked_clients", "node"),
                "opened/s": rate("hypercache_connections_opened_total"),
                "migrated/s": rate("hypercache_connections_moved_total"),
            },
            overrides=[beside("/opened|migrated/", "ops")],
            links=[to("errors", "node")],
        ),
        graph(
            "Pipeline depth",
            "Commands from one connection processed in one batch.",
            {name: quantile(part, "hypercache_pipeline_commands") for name, part in (("p50", 0.5), ("p99", 0.99))},
        ),
        graph(
            "Network traffic",
            "Bytes per second. Received is above the axis and sent is below it.",
            {
                "{{node}} {{proto}} received": rate("hypercache_network_receive_bytes_total", "node", "proto"),
                "{{node}} {{proto}} sent": "-" + rate("hypercache_network_transmit_bytes_total", "node", "proto"),
            },
            unit="Bps",
            smallest=None,
        ),
        graph(
            "Pub/Sub",
            "Messages per second, and channels and patterns with subscribers.",
            {
                "{{direction}}": rate("hypercache_pubsub_messages_total", "direction"),
                "{{kind}}s with subscribers": gauge("hypercache_pubsub_channels", "kind"),
            },
            overrides=[beside("/subscribers$/", "short")],
        ),
    ],
    "HTTP",
    [
        graph(
            "HTTP request rate",
            "The ten most frequent combinations of method, route and status.",
            {
                "{{http_request_method}} {{http_route}} {{http_response_status_code}}": top(
                    rate(HTTP + "_count", "http_request_method", "http_route", "http_response_status_code")
                )
            },
            unit="reqps",
        ),
        durations(
            "HTTP latency by route (p99)",
            "The ten slowest routes.",
            {"{{http_request_method}} {{http_route}}": top(quantile(0.99, HTTP, "http_request_method", "http_route"))},
            links=[SLOW_TRACES],
        ),
    ],
    "Traces",
    [
        trace_table(
            "Slow traces",
            "Traces that took over 5 ms.",
            '{resource.service.name="hypercache" && resource.service.node.name=~"${node:pipe}" && kind=server && duration>5ms}',
        ),
    ],
    variables=[variable("command", 'hypercache_command_duration_seconds_count{node=~"$node"}')],
)
