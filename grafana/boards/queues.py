"""The Keyspace dashboard's row about job queues. Applications name them, so only legends and cells show the names."""

from typing import Any

from panels import figures, graph
from promql import gauge, rate, select, top, total

QUEUE = ("store", "queue")
LEGEND = "{{store}} {{queue}}"
BACKLOG = "hypercache_queue_backlog"
ADDED = "hypercache_queue_added_total"
CONSUMED = "hypercache_queue_consumed_total"


def current(metric: str) -> str:
    """During a handover, two nodes can export one queue."""
    return gauge(metric, *QUEUE, of="max")


def largest(metric: str) -> str:
    peaks = total(f"max_over_time({select(metric)}[$__range] @ end())", *QUEUE, of="max")
    return f"{current(metric)} and topk(10, {peaks})"


def by_queue(title: str, about: str, query: str, unit: str, empty: str = "No queues reported") -> dict[str, Any]:
    return graph(title, about, {LEGEND: query}, unit=unit, empty=empty)


def queue_row() -> list[Any]:
    table = figures(
        "All queues",
        "Lists, sorted sets and streams that are used as queues. The name is a hash unless telemetry.log.keys is "
        "plain; QUEUES shows each key with its label.",
        {
            "Depth": (current("hypercache_queue_depth"), "short"),
            "Backlog": (current(BACKLOG), "short"),
            "In": (rate(ADDED, *QUEUE), "ops"),
            "Out": (rate(CONSUMED, *QUEUE), "ops"),
            "Consumers": (current("hypercache_queue_consumers"), "short"),
            "Stalled for": (current("hypercache_queue_stalled_seconds"), "s"),
        },
        height=8,
    )
    table["options"]["sortBy"] = [{"displayName": "Backlog", "desc": True}]
    return [
        "Queues (top 10)",
        [table],
        [
            by_queue(
                "Backlog by queue",
                "Entries that wait for a consumer. If a line only rises, consumers are missing or too slow.",
                largest(BACKLOG),
                "short",
            ),
            by_queue("Entries added by queue", "Entries per second.", top(rate(ADDED, *QUEUE)), "ops"),
            by_queue("Entries consumed by queue", "Entries per second.", top(rate(CONSUMED, *QUEUE)), "ops"),
        ],
        [
            by_queue(
                "Pending stream entries",
                "Entries that consumer groups have read and not acknowledged.",
                largest("hypercache_queue_pending"),
                "short",
                empty="No consumer groups reported",
            ),
            by_queue(
                "Oldest pending stream entry",
                "A line that only rises means that a consumer has died or does not send XACK.",
                largest("hypercache_queue_oldest_pending_seconds"),
                "s",
                empty="No consumer groups reported",
            ),
        ],
    ]
