"""How fast the nodes answer, whom, and what takes the time."""

from board import board, variable
from links import SLOW_TRACES, to
from panels import beside, durations, graph, heatmap, trace_table
from promql import buckets, gauge, quantile, rate, top

DURATION = "hypercache_command_duration_seconds"
EXECUTION = "hypercache_command_execution_seconds"
HTTP = "http_server_request_duration_seconds"
OF_COMMAND = 'command=~"$command"'


def mean(histogram):
    return f"{rate(histogram + '_sum', where=OF_COMMAND)} / ({rate(histogram + '_count', where=OF_COMMAND)} > 0)"


def quantiles(histogram, *by, **rest):
    return {name: quantile(part, histogram, *by, **rest) for name, part in (("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999))}


SERVICE = quantiles(DURATION, where=OF_COMMAND)

BOARD = board(
    "hc-performance",
    "Performance",
    "How fast the nodes answer, whom, and what takes the time.",
    "Service time: from a command's bytes being read to its reply standing ready",
    [
        heatmap(
            "Every command",
            "How many took how long. A second band is a second kind of command, a band that climbs is a queue.",
            buckets(DURATION, OF_COMMAND),
            height=9,
            links=[SLOW_TRACES],
        ),
        durations(
            "Quantiles",
            "Half of the commands, 99 of 100 and 999 of 1,000 took at most this. The points are exemplars: each leads to its trace.",
            SERVICE | {"p99": (SERVICE["p99"], {"exemplar": True})},
            height=9,
            links=[SLOW_TRACES],
        ),
        graph(
            "What takes the time",
            "On average. Waiting: for earlier commands of the same client and for the script that runs.",
            {"execution": mean(EXECUTION), "waiting": f"clamp_min({mean(DURATION)} - {mean(EXECUTION)}, 0)"},
            unit="s",
            stacked=True,
            height=9,
            links=[SLOW_TRACES],
        ),
    ],
    [
        durations(
            "p99 by command",
            "The ten slowest.",
            {"{{command}}": top(quantile(0.99, DURATION, "command", where=OF_COMMAND))},
            links=[SLOW_TRACES],
        ),
        durations(
            "p99 by store",
            "",
            {"{{store}}": quantile(0.99, DURATION, "store", where=OF_COMMAND)},
            links=[to("effectiveness", "store")],
        ),
        durations(
            "p99 by node",
            "",
            {"{{node}}": quantile(0.99, DURATION, "node", where=OF_COMMAND)},
            links=[to("cluster", "node")],
        ),
    ],
    "Commands a second",
    [
        graph(
            "By command",
            "The ten most frequent.",
            {"{{command}}": top(rate(DURATION + "_count", "command", where=OF_COMMAND))},
            unit="ops",
        ),
        graph(
            "By store",
            "",
            {"{{store}}": rate(DURATION + "_count", "store", where=OF_COMMAND)},
            unit="ops",
            links=[to("effectiveness", "store")],
        ),
        graph(
            "By node",
            "",
            {"{{node}}": rate(DURATION + "_count", "node", where=OF_COMMAND)},
            unit="ops",
            links=[to("cluster", "node")],
        ),
    ],
    "Waiting, and the way to the client",
    [
        durations(
            "Waiting, p99",
            "Of those that had to wait. Lock: another command held the data. Log: the reply had to be on disk first, by the rules of its "
            "store. Copies: other nodes had to have it. Sending: from the last reply of a batch standing ready to the system having taken all of them.",
            {
                "lock": quantile(0.99, "hypercache_lock_wait_seconds"),
                "log": quantile(0.99, "hypercache_log_wait_seconds"),
                "copies": quantile(0.99, "hypercache_copies_wait_seconds"),
                "sending, {{proto}}": quantile(0.99, "hypercache_reply_flush_seconds", "proto"),
            },
            links=[to("persistence"), SLOW_TRACES],
        ),
        graph(
            "Pipeline depth",
            "Commands answered by one pass over what a client had sent.",
            {name: quantile(part, "hypercache_pipeline_commands") for name, part in (("p50", 0.5), ("p99", 0.99))},
        ),
        graph(
            "Network",
            "Received, and sent below the line.",
            {
                "{{node}} {{proto}} received": rate("hypercache_network_receive_bytes_total", "node", "proto"),
                "{{node}} {{proto}} sent": "-" + rate("hypercache_network_transmit_bytes_total", "node", "proto"),
            },
            unit="Bps",
            smallest=None,
        ),
    ],
    [
        graph(
            "HTTP requests",
            "By route and status.",
            {
                "{{http_request_method}} {{http_route}} {{http_response_status_code}}": top(
                    rate(HTTP + "_count", "http_request_method", "http_route", "http_response_status_code")
                )
            },
            unit="reqps",
        ),
        durations(
            "HTTP p99 by route",
            "",
            {"{{http_request_method}} {{http_route}}": top(quantile(0.99, HTTP, "http_request_method", "http_route"))},
            links=[SLOW_TRACES],
        ),
        graph(
            "Connections",
            "Those that wait stand in line for a key, as after BLPOP. Moved: to another I/O thread.",
            {
                "{{node}} {{proto}}": gauge("hypercache_connections", "node", "proto"),
                "{{node}} waiting": gauge("hypercache_blocked_clients", "node"),
                "opened/s": rate("hypercache_connections_opened_total"),
                "moved/s": rate("hypercache_connections_moved_total"),
            },
            overrides=[beside("/opened|moved/", "ops")],
            links=[to("errors", "node")],
        ),
    ],
    "What else the nodes do",
    [
        durations(
            "Pauses",
            "p99 of making room and of removing what has expired. Other commands go on meanwhile, but not on the same "
            "part of a store.",
            {
                "making room": quantile(0.99, "hypercache_eviction_duration_seconds"),
                "removing expired keys": quantile(0.99, "hypercache_expiry_cycle_duration_seconds"),
            },
            links=[to("effectiveness")],
        ),
        durations(
            "Work in the background",
            "p99 by operation.",
            {"{{operation}}": quantile(0.99, "hypercache_operation_duration_seconds", "operation")},
            links=[to("persistence")],
        ),
        graph(
            "Processor time",
            "Cores in use.",
            {"{{node}}": rate("process_cpu_seconds_total", "node")},
            links=[to("cluster", "node")],
        ),
        graph(
            "Publish and subscribe",
            "Messages a second, and who is subscribed to something.",
            {
                "{{direction}}": rate("hypercache_pubsub_messages_total", "direction"),
                "{{kind}}s with subscribers": gauge("hypercache_pubsub_channels", "kind"),
            },
            overrides=[beside("/subscribers$/", "short")],
        ),
    ],
    [
        graph(
            "Slow commands",
            "Over telemetry.slow_command, which is 10 ms unless it is set. Each has a trace and a log line.",
            {"{{command}}": rate("hypercache_slow_commands_total", "command", where=OF_COMMAND)},
            unit="ops",
            empty="None",
            width=8,
            links=[SLOW_TRACES],
        ),
        trace_table(
            "Slow traces",
            "Over 5 ms.",
            '{resource.service.name="hypercache" && resource.service.node.name=~"${node:pipe}" && kind=server && duration>5ms}',
        ),
    ],
    variables=[variable("command", 'hypercache_command_duration_seconds_count{node=~"$node"}')],
)
