"""Cost by key prefix and by client.

Applications choose the prefixes and client names. They appear only in legends and table cells: no variable, query,
link or field override takes their text.
"""

from typing import Any

from board import board
from links import FAILED_TRACES, SLOW_TRACES, to
from panels import figures, graph, stat
from promql import gauge, more, rate, ratio, select, top, total
from queues import queue_row

PREFIX = ("store", "prefix")
CLIENT = ("client", "user", "library")
PREFIX_LEGEND = "{{store}} {{prefix}}"
CLIENT_LEGEND = "{{client}} {{user}} {{library}}"
KEYS = "hypercache_prefix_keys"
WITHOUT_TTL = "hypercache_prefix_keys_without_ttl"
MEMORY = "hypercache_prefix_memory_bytes"
READS = "hypercache_prefix_reads_total"
WRITES = "hypercache_prefix_writes_total"
MISSES = "hypercache_prefix_misses_total"
CLIENT_CPU = "hypercache_client_cpu_seconds_total"
HIT_RATE = rate("hypercache_prefix_hits_total", *PREFIX)
LOOKUP_RATE = f"({HIT_RATE} + {rate(MISSES, *PREFIX)})"
HIT_RATIO = ratio(HIT_RATE, LOOKUP_RATE)
# Nodes sample independently, so their margins add in quadrature.
MEMORY_ERROR = f"sqrt({total(select('hypercache_prefix_memory_error_bytes') + ' ^ 2', *PREFIX)})"
NONE = "None reported"
NO_PREFIXES = "No prefix data"


def largest(metric: str) -> str:
    """A gauge, for the ten prefixes with the highest peaks in the time range."""
    peaks = total(f"max_over_time({select(metric)}[$__range] @ end())", *PREFIX)
    return f"{gauge(metric, *PREFIX)} and topk(10, {peaks})"


def by_prefix(title: str, about: str, query: str, unit: str, **options: Any) -> dict[str, Any]:
    return graph(title, about, {PREFIX_LEGEND: query}, unit=unit, **{"empty": NO_PREFIXES, **options})


def top_clients(counter: str, *labels: str) -> str:
    return f'label_replace({top(rate(counter, *CLIENT, *labels))}, "client", "(unnamed)", "client", "")'


def by_client(title: str, about: str, counter: str, unit: str, **options: Any) -> dict[str, Any]:
    return graph(title, about, {CLIENT_LEGEND: top_clients(counter)}, unit=unit, **options)


def usage_panels(label: str, calls: str, cpu: str, about: str) -> list[dict[str, Any]]:
    legend = "{{" + label + "}}"
    return [
        graph(f"{title} by {label}", f"{text}, {about}", {legend: top(rate(counter, label))}, unit=unit, empty=NONE)
        for title, text, counter, unit in [
            ("CPU usage", "CPU cores", cpu, "short"),
            ("Calls", "Calls per second", calls, "ops"),
        ]
    ]


def prefix_table() -> dict[str, Any]:
    table = figures(
        "All prefixes",
        "Current figures for every key pattern. Memory error is the sampling margin at 95% confidence. The prefix is a "
        "hash if telemetry.log.keys is hashed, and the console shows its pattern. There is no data if it is off.",
        {
            "Keys": (gauge(KEYS, *PREFIX), "short"),
            "Memory": (gauge(MEMORY, *PREFIX), "bytes"),
            "Memory error": (ratio(MEMORY_ERROR, gauge(MEMORY, *PREFIX)), "percentunit"),
            "No TTL": (ratio(gauge(WITHOUT_TTL, *PREFIX), gauge(KEYS, *PREFIX)), "percentunit"),
            "Reads": (rate(READS, *PREFIX), "ops"),
            "Writes": (rate(WRITES, *PREFIX), "ops"),
            "Hit ratio": (HIT_RATIO, "percentunit"),
        },
        height=10,
    )
    table["options"]["sortBy"] = [{"displayName": "Memory", "desc": True}]
    return table


def bulk_jobs() -> list[dict[str, Any]]:
    return [
        graph(
            "Keys changed by bulk jobs",
            "Keys per second that BULK DELETE and BULK EXPIRE changed.",
            {"{{action}}": rate("hypercache_bulk_changed_keys_total", "action")},
            unit="ops",
        ),
        graph(
            "Bulk jobs",
            "Running jobs, and jobs that ended. BULK LIST shows why one failed.",
            {
                "running": gauge("hypercache_bulk_jobs_running"),
                "{{state}}": more("hypercache_bulk_jobs_total", "state"),
            },
        ),
    ]


BOARD = board(
    "hc-keyspace",
    "Keyspace",
    "Memory, traffic and CPU time by key prefix and by client.",
    [
        stat(
            "Prefixes",
            "Key patterns that have keys, in the selected stores.",
            f"count({gauge(KEYS, *PREFIX)} > 0)",
        ),
        stat(
            "Largest prefix",
            "Its share of the memory of all keys in the selected stores.",
            ratio(f"max({gauge(MEMORY, *PREFIX)})", gauge(MEMORY)),
            unit="percentunit",
            decimals=0,
            links=[to("capacity")],
        ),
        stat(
            "Keys without a TTL",
            "Share of keys that stay until they are deleted or evicted.",
            ratio(gauge(WITHOUT_TTL), gauge(KEYS)),
            unit="percentunit",
            decimals=0,
            links=[to("capacity")],
        ),
        stat(
            "Busiest client",
            "Its share of the CPU time of all clients.",
            ratio(f"max({rate(CLIENT_CPU, *CLIENT)})", rate(CLIENT_CPU)),
            unit="percentunit",
            decimals=0,
            links=[to("performance")],
        ),
    ],
    [prefix_table()],
    "Memory by prefix (top 10)",
    [
        by_prefix(
            "Memory by prefix",
            "Without replicas. Estimated in a large store; the table above shows the error.",
            largest(MEMORY),
            "bytes",
            links=[to("capacity", "store")],
        ),
        by_prefix("Keys by prefix", "Without replicas. Estimated in a large store.", largest(KEYS), "short"),
        by_prefix(
            "Keys without a TTL by prefix",
            "A line that only rises can mean that an application leaks keys.",
            largest(WITHOUT_TTL),
            "short",
            links=[to("capacity", "store")],
        ),
    ],
    "Traffic by prefix (top 10)",
    [
        by_prefix(
            "Reads by prefix", "Key accesses per second by read-only commands.", top(rate(READS, *PREFIX)), "ops"
        ),
        by_prefix(
            "Writes by prefix",
            "Key accesses per second by write commands. A prefix with writes and no reads wastes memory.",
            top(rate(WRITES, *PREFIX)),
            "ops",
        ),
        by_prefix(
            "Bytes transferred by prefix",
            "Request and reply bytes per second.",
            top(rate("hypercache_prefix_transferred_bytes_total", *PREFIX)),
            "Bps",
            links=[to("performance", "store")],
        ),
        by_prefix(
            "CPU usage by prefix",
            "CPU cores spent on commands for these keys.",
            top(rate("hypercache_prefix_cpu_seconds_total", *PREFIX)),
            "short",
            links=[to("performance", "store"), SLOW_TRACES],
        ),
    ],
    [
        by_prefix(
            "Hit ratio by prefix",
            "Lookups that found the key, for the ten prefixes with the most lookups.",
            f"({HIT_RATIO}) and ({top(LOOKUP_RATE)})",
            "percentunit",
            largest=1,
            links=[to("effectiveness", "store")],
        ),
        graph(
            "Misses by prefix and reason",
            "never_seen means that the key was never written, or was removed too long ago to be remembered.",
            {PREFIX_LEGEND + " {{reason}}": top(rate(MISSES, *PREFIX, "reason") + " > 0")},
            unit="ops",
            empty=NONE,
            links=[to("effectiveness", "store")],
        ),
        by_prefix(
            "Evictions by prefix",
            "Keys evicted per second. The prefix that loses keys may not be the one that fills the store.",
            top(rate("hypercache_prefix_evictions_total", *PREFIX) + " > 0"),
            "ops",
            empty=NONE,
            links=[to("capacity", "store")],
        ),
    ],
    *queue_row(),
    "Clients (top 10, all stores)",
    [
        by_client(
            "CPU usage by client",
            "CPU cores, by client name, ACL user and library. Applications set the name with CLIENT SETNAME.",
            CLIENT_CPU,
            "short",
            links=[to("performance"), SLOW_TRACES],
        ),
        by_client("Commands by client", "Commands per second.", "hypercache_client_commands_total", "ops"),
        graph(
            "Bytes transferred by client",
            "Bytes per second that the nodes received from the client and sent to it.",
            {CLIENT_LEGEND + " {{direction}}": top_clients("hypercache_client_transferred_bytes_total", "direction")},
            unit="Bps",
        ),
    ],
    [
        by_client(
            "Errors by client",
            "Error replies per second.",
            "hypercache_client_errors_total",
            "ops",
            links=[to("errors"), FAILED_TRACES],
        ),
        by_client(
            "Slow commands by client",
            "Commands per second that reached the slow log's threshold. SLOWLOG GET shows their arguments.",
            "hypercache_client_slow_commands_total",
            "ops",
            links=[to("performance"), SLOW_TRACES],
        ),
        by_client(
            "New connections by client",
            "Connections opened per second. A steady high rate means that the client does not reuse connections.",
            "hypercache_client_connections_total",
            "ops",
        ),
    ],
    "Bulk jobs (all stores)",
    bulk_jobs(),
    "Hosts and scripts (top 10, all stores)",
    usage_panels(
        "host",
        "hypercache_client_host_commands_total",
        "hypercache_client_host_cpu_seconds_total",
        "by the IP address of the client.",
    ),
    usage_panels(
        "script",
        "hypercache_script_calls_total",
        "hypercache_script_cpu_seconds_total",
        "by script digest or function name. SCRIPT SHOW returns the source for a digest.",
    ),
)
