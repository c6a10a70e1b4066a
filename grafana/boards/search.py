"""The Cache Effectiveness dashboard's rows about search indexes."""

from typing import Any

from links import to
from panels import durations, figures, graph, heatmap
from promql import buckets, gauge, quantile, rate, select, total

INDEX = ("store", "index")
LEGEND = "{{store}} {{index}}"
DISTANCE = "hypercache_search_nearest_distance"
DURATION = "hypercache_search_duration_seconds"
# Bucket bounds of DISTANCE. Prometheus 2 and 3 write fractions alike, but not whole numbers.
THRESHOLDS = ("0.01", "0.025", "0.05", "0.075", "0.1", "0.125", "0.15", "0.2", "0.25", "0.3", "0.4", "0.5")
GRAPHED = ("0.05", "0.1", "0.2", "0.3")


def growth(metric: str, window: str, where: str = "") -> str:
    return total(f"increase({select(metric, where)}[{window}])", *INDEX)


def hit_ratio(threshold: str, window: str) -> str:
    within = growth(DISTANCE + "_bucket", window, f'le="{threshold}"')
    return f"{within} / ({growth(DISTANCE + '_count', window)} > 0)"


def by_index(title: str, about: str, query: str, unit: str, **options: Any) -> dict[str, Any]:
    return graph(title, about, {LEGEND: query}, unit=unit, empty="No indexes reported", **options)


def threshold_row() -> list[Any]:
    columns = {f"≤ {threshold}": (hit_ratio(threshold, "$__range"), "percentunit") for threshold in THRESHOLDS}
    return [
        "Semantic caching",
        [
            figures(
                "Hit ratio by distance threshold",
                "Share of the vector queries in the time range whose nearest match was within each distance: the hit "
                "ratio that a semantic cache would have had with that threshold. A larger threshold also serves more "
                "wrong answers. A range query finds nothing beyond its own radius.",
                {"Queries": (growth(DISTANCE + "_count", "$__range"), "short"), **columns},
                height=6,
            )
        ],
        [
            graph(
                "Hit ratio at common thresholds",
                "Share of vector queries whose nearest match was within each distance.",
                {f"{LEGEND} ≤ {threshold}": hit_ratio(threshold, "$__rate_interval") for threshold in GRAPHED},
                unit="percentunit",
                largest=1,
                empty="No vector queries reported",
            ),
            heatmap(
                "Distance of the nearest match (distribution)",
                "For all indexes of the selected stores. A good threshold lies in the gap between repeated questions "
                "and new ones. Queries without a match are in the top row.",
                buckets(DISTANCE),
                unit="none",
            ),
        ],
    ]


def index_row() -> list[Any]:
    percentiles = {"p50": 0.5, "p99": 0.99}
    return [
        "Search indexes",
        [
            by_index(
                "Searches by index",
                "On a sharded store, a search counts at each leader.",
                rate(DURATION + "_count", *INDEX),
                "ops",
            ),
            durations(
                "Search latency by index",
                "Execution time at the leader, including the wait for the index to catch up.",
                {f"{LEGEND} {name}": quantile(part, DURATION, *INDEX) for name, part in percentiles.items()},
                links=[to("performance", "store")],
            ),
            by_index(
                "Search timeouts",
                "Searches that failed at their timeout, because the query is expensive or the index is being built.",
                rate("hypercache_search_timeouts_total", *INDEX),
                "ops",
            ),
        ],
        [
            by_index(
                "Index memory",
                "On the node where the index is largest. It counts towards the memory limits.",
                gauge("hypercache_search_index_bytes", *INDEX, of="max"),
                "bytes",
                links=[to("capacity", "store")],
            ),
            graph(
                "Indexed documents",
                "A failed document matches no query. The usual cause is a vector of the wrong size.",
                {
                    LEGEND: gauge("hypercache_search_index_documents", *INDEX),
                    f"{LEGEND} failed": gauge("hypercache_search_index_failed_documents", *INDEX),
                },
                empty="No indexes reported",
            ),
            by_index(
                "Index build progress",
                "On the slowest node. A node builds its indexes after FT.CREATE, a restart or a full sync.",
                gauge("hypercache_search_index_build_ratio", *INDEX, of="min"),
                "percentunit",
                largest=1,
            ),
        ],
    ]
