"""For whoever is called at night."""

from board import board
from events import events
from links import FAILED_TRACES, SLOW_TRACES, to
from panels import coloured, durations, graph, override, stat
from promql import gauge, largest, quantile, rate, ratio, select, share, top, with_client_names
from status import incident_list, status
from tables import log_lines

DURATION = "hypercache_client_latency_seconds"
EXECUTION = rate("hypercache_client_cpu_seconds_total", "client")
OWN_AXIS = {"custom.axisPlacement": "right", "custom.axisColorMode": "series", "custom.axisSoftMax": 10, "custom.lineWidth": 1}
PATTERNS = "hypercache_prefix_memory_bytes"

BOARD = board(
    "hc-overview",
    "System Overview",
    "Whether the cluster is healthy, and if not, who causes it and what to do.",
    [
        status(width=8),
        stat(
            "Busiest client",
            "The client whose commands take the most execution time, and its share of that time.",
            with_client_names(f"100 * topk(1, {EXECUTION} / on () group_left () (sum({EXECUTION}) > 0))"),
            unit="suffix:% of all execution time",
            decimals=0,
            legend="{{client}}",
            width=5,
            empty="No commands",
            links=[to("keyspace")],
        ),
        stat(
            "Largest pattern",
            "The key pattern that uses the most memory, without its replicas.",
            f"topk(1, {gauge(PATTERNS, 'store', 'prefix')} > 0)",
            unit="bytes",
            legend="{{prefix}}",
            width=5,
            empty="No keys",
            links=[to("keyspace")],
        ),
        stat(
            "Hit ratio",
            "Key lookups that found the key.",
            share("hypercache_store_lookups_total", 'result="hit"'),
            unit="percentunit",
            decimals=1,
            empty="No reads",
            links=[to("effectiveness")],
        ),
        stat(
            "Memory",
            "Data size as a share of maxmemory, on the fullest node. 100% is normal for a cache that evicts.",
            f"max({ratio(select('hypercache_memory_used_bytes'), select('hypercache_memory_limit_bytes'))})",
            unit="percentunit",
            decimals=0,
            empty="No limit",
            links=[to("capacity")],
        ),
    ],
    [incident_list(height=5)],
    [
        graph(
            "Throughput and errors",
            "Client commands and error replies per second, over RESP and HTTP. Errors have the right axis.",
            {"commands": rate(DURATION + "_count"), "errors": rate(DURATION + "_count", where='outcome="error"')},
            unit="ops",
            height=6,
            overrides=[*coloured({"commands": "blue", "errors": "red"}), override("/^errors$/", OWN_AXIS)],
            links=[to("performance"), to("errors"), FAILED_TRACES],
        ),
        durations(
            "Command latency",
            "From reading a command until its reply can be sent, including forwarding, fsync and replica acknowledgement.",
            {"p50": quantile(0.5, DURATION), "p99": quantile(0.99, DURATION)},
            height=6,
            empty="No commands reported",
            links=[to("performance"), SLOW_TRACES],
        ),
    ],
    [
        graph(
            "Execution time per second, by client",
            "The five busiest clients, in all stores. This is elapsed time, so it includes waiting for a CPU.",
            {"{{client}}": with_client_names(top(EXECUTION, 5))},
            unit="s",
            height=6,
            empty="No commands reported",
            links=[to("keyspace")],
        ),
        graph(
            "Memory by pattern",
            "The five largest key patterns, without replicas.",
            {"{{prefix}}": largest(PATTERNS, "prefix", count=5)},
            unit="bytes",
            height=6,
            empty="No keys reported",
            links=[to("keyspace")],
        ),
    ],
    [events(height=11)],
    [
        log_lines(
            "Node warnings and errors",
            "From the node log. Failed commands are on the Errors dashboard.",
            "log.level:(ERROR OR WARN) AND event.dataset:hypercache.node",
            "No warnings or errors logged",
            links=[to("logs")],
        )
    ],
)
