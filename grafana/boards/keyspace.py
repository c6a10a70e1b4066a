"""Cost by key pattern, by client and by queue.

Applications choose these names. They appear only in legends and table cells: no variable, query, link or field
override takes their text.
"""

from board import board
from links import SLOW_TRACES, to
from panels import Panel, graph
from promql import gauge, largest, rate, ratio, select, top, total, with_client_names
from tables import figures

PATTERN, CLIENT, QUEUE = ("store", "prefix"), ("client", "user"), ("store", "queue")
KEYS = "hypercache_prefix_keys"
WITHOUT_TTL = "hypercache_prefix_keys_without_ttl"
MEMORY = "hypercache_prefix_memory_bytes"
HITS = rate("hypercache_prefix_hits_total", *PATTERN)
LOOKUPS = f"({HITS} + {rate('hypercache_prefix_misses_total', *PATTERN)})"
# Nodes sample independently, so their margins add in quadrature.
MEMORY_ERROR = f"sqrt({total(select('hypercache_prefix_memory_error_bytes') + ' ^ 2', *PATTERN)})"
NO_KEYS, NO_COMMANDS, NO_QUEUES = "No keys reported", "No commands reported", "No queues reported"
ELAPSED = "This is elapsed time, so it includes waiting for a CPU."


def of_client(name: str, where: str = "") -> str:
    return with_client_names(rate(f"hypercache_client_{name}_total", *CLIENT, where=where))


def of_queue(name: str) -> str:
    """During a handover, two nodes can export one queue."""
    return gauge(f"hypercache_queue_{name}", *QUEUE, of="max")


def execution_time(name: str, label: str, counter: str, about: str, empty: str = NO_COMMANDS) -> Panel:
    busiest = top(rate(counter, label), 3 if label == "script" else 8)
    named = {f"{{{{{label}}}}}": with_client_names(busiest) if label == "client" else busiest}
    title = f"Execution time per second, by {name}"
    return graph(title, f"{about} {ELAPSED}", named, unit="s", empty=empty, links=[to("performance"), SLOW_TRACES])


BOARD = board(
    "hc-keyspace",
    "Keyspace",
    "Memory, traffic and execution time by key pattern, client and queue.",
    [
        figures(
            "Patterns",
            "Every key pattern, the largest first. The figures are sampled; Margin is that of the memory at 95% "
            "confidence. A pattern that may contain a name or a token is a hash, which PREFIXES shows beside it.",
            {"prefix": 250, "store": 120},
            {
                "Memory": (gauge(MEMORY, *PATTERN), "bytes"),
                "Margin": (ratio(MEMORY_ERROR, gauge(MEMORY, *PATTERN)), "percentunit"),
                "Keys": (gauge(KEYS, *PATTERN), "short"),
                "No TTL": (ratio(gauge(WITHOUT_TTL, *PATTERN), gauge(KEYS, *PATTERN)), "percentunit"),
                "Reads": (rate("hypercache_prefix_reads_total", *PATTERN), "ops"),
                "Writes": (rate("hypercache_prefix_writes_total", *PATTERN), "ops"),
                "Hit ratio": (ratio(HITS, LOOKUPS), "percentunit"),
            },
            order="Memory",
            height=10,
            empty=NO_KEYS,
        )
    ],
    [
        figures(
            "Clients",
            f"Per second and in all stores, the busiest first. The name is set with CLIENT SETNAME. {ELAPSED}",
            {"client": 250, "user": 120},
            {
                "Execution": (of_client("cpu_seconds"), "s"),
                "Commands": (of_client("commands"), "ops"),
                "Errors": (of_client("errors"), "ops"),
                "Slow": (of_client("slow_commands"), "ops"),
                "Received": (of_client("transferred_bytes", 'direction="received"'), "Bps"),
                "Sent": (of_client("transferred_bytes", 'direction="sent"'), "Bps"),
                "Connects": (of_client("connections"), "ops"),
            },
            order="Execution",
            height=10,
            empty="No clients reported",
        )
    ],
    "Patterns over time",
    [
        graph(
            "Memory by pattern",
            "The eight largest, without replicas.",
            {"{{prefix}}": largest(MEMORY, "prefix")},
            unit="bytes",
            empty=NO_KEYS,
            links=[to("capacity")],
        ),
        graph(
            "Keys without a TTL, by pattern",
            "A line that only rises can mean that an application leaks keys.",
            {"{{prefix}}": largest(WITHOUT_TTL, "prefix")},
            empty="No such keys reported",
            links=[to("capacity")],
        ),
    ],
    [
        execution_time("pattern", "prefix", "hypercache_prefix_cpu_seconds_total", "The eight busiest."),
        graph(
            "Traffic by pattern",
            "Bytes of requests and replies per second, for the eight busiest.",
            {"{{prefix}}": top(rate("hypercache_prefix_transferred_bytes_total", "prefix"))},
            unit="Bps",
            empty=NO_COMMANDS,
        ),
    ],
    "Clients, hosts and scripts over time",
    [
        execution_time("client", "client", "hypercache_client_cpu_seconds_total", "The eight busiest, in all stores."),
        graph(
            "Commands by client",
            "The eight clients that send the most, in all stores.",
            {"{{client}}": with_client_names(top(rate("hypercache_client_commands_total", "client")))},
            unit="ops",
            empty=NO_COMMANDS,
        ),
    ],
    [
        execution_time("host", "host", "hypercache_client_host_cpu_seconds_total", "By the client's IP address."),
        execution_time(
            "script",
            "script",
            "hypercache_script_cpu_seconds_total",
            "By digest or function name. SCRIPT SHOW returns the source for a digest.",
            "No scripts reported",
        ),
    ],
    "Queues",
    [
        figures(
            "Queues",
            "Lists, sorted sets and streams that are used as queues. Pending entries were read by a consumer group and "
            "not acknowledged.",
            {"queue": 250, "store": 120},
            {
                "Backlog": (of_queue("backlog"), "short"),
                "In": (rate("hypercache_queue_added_total", *QUEUE), "ops"),
                "Out": (rate("hypercache_queue_consumed_total", *QUEUE), "ops"),
                "Consumers": (of_queue("consumers"), "short"),
                "Stalled for": (of_queue("stalled_seconds"), "s"),
                "Pending": (of_queue("pending"), "short"),
                "Pending for": (of_queue("oldest_pending_seconds"), "s"),
            },
            order="Backlog",
            height=6,
            empty=NO_QUEUES,
        )
    ],
    [
        graph(
            "Backlog by queue",
            "Entries that wait for a consumer. If a line only rises, consumers are missing or too slow.",
            {"{{queue}}": largest("hypercache_queue_backlog", "queue", of="max")},
            empty="No backlog reported",
        ),
        graph(
            "Entries added and consumed",
            "Per second, for the three busiest queues.",
            {
                "{{queue}} " + name: top(rate(f"hypercache_queue_{name}_total", "queue"), 3)
                for name in ("added", "consumed")
            },
            unit="ops",
            empty=NO_QUEUES,
        ),
    ],
)
