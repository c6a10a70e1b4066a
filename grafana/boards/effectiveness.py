"""What the cache is good for, and why it does not have what it is asked for."""

from board import board
from links import logs, to
from panels import graph, stat, steps
from promql import gauge, occurred, over_range, quantile, rate, ratio, share, top
from tables import figures

LOOKUPS = "hypercache_store_lookups_total"
MISSES = "hypercache_store_misses_total"
PATTERN_MISSES = rate("hypercache_prefix_misses_total", "prefix")
EVICTED_MISSES = ratio(rate(MISSES, where='reason="evicted"'), rate(LOOKUPS))
MISSED_KEYS = logs("Logged misses", 'hypercache.result:miss AND hypercache.store:"${__field.labels.store}"')
HOTTEST = gauge("hypercache_store_hot_keys_ratio", "store", where='keys="1"', of="max")
NO_READS, NO_EVICTIONS = "No reads reported", "No evictions reported"
INDEX = ("store", "index")
DISTANCE = "hypercache_search_nearest_distance"
SEARCH = "hypercache_search_duration_seconds"
# Bucket bounds of DISTANCE. Prometheus 2 and 3 write fractions alike, but not whole numbers.
THRESHOLDS = ("0.01", "0.025", "0.05", "0.075", "0.1", "0.15", "0.2", "0.3", "0.4", "0.5")


def within(threshold: str) -> str:
    near = rate(DISTANCE + "_bucket", *INDEX, where=f'le="{threshold}"')
    return over_range(ratio(near, rate(DISTANCE + "_count", *INDEX)))


BOARD = board(
    "hc-effectiveness",
    "Cache Effectiveness",
    "Hit ratio, causes of misses, eviction, expiry and search indexes.",
    [
        stat("Hit ratio", "Key lookups that found the key.", share(LOOKUPS, 'result="hit"'), "percentunit", decimals=1, empty="No reads"),
        stat(
            "Misses caused by eviction",
            "Share of lookups that asked for an evicted key. More memory would have made them hits.",
            EVICTED_MISSES,
            unit="percentunit",
            decimals=1,
            colours=steps("green", (0.05, "orange"), (0.2, "red")),
            empty="No reads",
            links=[to("capacity")],
        ),
        stat("Evicted keys", "Per second.", rate("hypercache_evicted_keys_total"), unit="ops", links=[to("capacity")]),
        stat("Expired keys", "Per second.", rate("hypercache_expired_keys_total"), unit="ops"),
    ],
    [
        graph(
            "Hit ratio by store",
            "Key lookups that found the key, for the eight stores with the most lookups.",
            {"{{store}}": f"{share(LOOKUPS, 'result="hit"', 'store')} and ({top(rate(LOOKUPS, 'store'))})"},
            unit="percentunit",
            largest=1,
            empty=NO_READS,
            links=[MISSED_KEYS, to("keyspace", "store")],
        ),
        graph(
            "Misses by reason",
            "never_seen means that the key was never written, or was removed too long ago to be remembered. The WHY command "
            "explains a single key.",
            {"{{reason}}": occurred(rate(MISSES, "reason"))},
            unit="ops",
            stacked=True,
            empty="No misses reported",
        ),
    ],
    [
        graph(
            "Misses by pattern",
            "The eight key patterns with the most misses. The Keyspace dashboard has each pattern's hit ratio.",
            {"{{prefix}}": top(PATTERN_MISSES)},
            unit="ops",
            empty="No misses reported",
            links=[to("keyspace")],
        ),
        graph(
            "Hot key share",
            "Share of a store's accesses that go to its hottest key. HOTKEYS TOP names the key.",
            {"{{store}}": f"{HOTTEST} > 0 and {rate(LOOKUPS, 'store')} > 0"},
            unit="percentunit",
            empty="No accesses reported",
            links=[to("performance", "store")],
        ),
    ],
    "Eviction and expiry",
    [
        graph(
            "Evictions",
            "Keys evicted per second to stay within a memory limit.",
            {"{{store}}": top(rate("hypercache_evicted_keys_total", "store"))},
            unit="ops",
            empty=NO_EVICTIONS,
            links=[to("capacity", "store")],
        ),
        graph(
            "Idle time at eviction (median)",
            "Time since an evicted key was last used. If it is short, the store is too small for its working set.",
            {"{{store}}": quantile(0.5, "hypercache_evicted_idle_seconds", "store")},
            unit="s",
            empty=NO_EVICTIONS,
            links=[to("capacity", "store")],
        ),
    ],
    [
        graph(
            "Evictions by pattern",
            "Keys evicted per second. The pattern that loses keys may not be the one that fills the store.",
            {"{{prefix}}": top(rate("hypercache_prefix_evictions_total", "prefix"))},
            unit="ops",
            empty=NO_EVICTIONS,
            links=[to("keyspace")],
        ),
        graph(
            "Expired keys by store",
            "Per second. A spike means that many keys have the same expiry time, and will be missed together.",
            {"{{store}}": top(rate("hypercache_expired_keys_total", "store"))},
            unit="ops",
            empty="No expired keys reported",
        ),
    ],
    "Search indexes and semantic caching",
    [
        figures(
            "Indexes",
            "A failed document matches no query; the usual cause is a vector of the wrong size. Memory is that on the node "
            "where the index is largest.",
            {"store": 130, "index": 170},
            {
                "Documents": (gauge("hypercache_search_index_documents", *INDEX), "short"),
                "Failed": (gauge("hypercache_search_index_failed_documents", *INDEX), "short"),
                "Memory": (gauge("hypercache_search_index_bytes", *INDEX, of="max"), "bytes"),
                "Built": (gauge("hypercache_search_index_build_ratio", *INDEX, of="min"), "percentunit"),
                "Searches": (rate(SEARCH + "_count", *INDEX), "ops"),
                "Latency p99": (quantile(0.99, SEARCH, *INDEX), "s"),
                "Timeouts": (rate("hypercache_search_timeouts_total", *INDEX), "ops"),
            },
            height=5,
            empty="No indexes reported",
        )
    ],
    [
        figures(
            "Hit ratio by distance threshold",
            "Share of the vector queries in the time range whose nearest match was within each distance: the hit "
            "ratio that a semantic cache would have had with that threshold. A larger threshold also serves more "
            "wrong answers. A range query finds nothing beyond its own radius.",
            {"store": 130, "index": 170},
            {f"≤ {threshold}": (within(threshold), "percentunit") for threshold in THRESHOLDS},
            height=5,
            empty="No vector queries reported",
        )
    ],
    "Cuckoo filters",
    [
        figures(
            "Cuckoo filters",
            "Skipped is the share of lookups that the filter answered alone. A measured false positive rate far above "
            "the configured one calls for a rebuild.",
            {"store": 170},
            {
                "Skipped": (share("hypercache_filter_lookups_total", 'result="negative"', "store"), "percentunit"),
                "Configured rate": (gauge("hypercache_filter_false_positive_ratio", "store", where='kind="wanted"', of="max"), "percentunit"),
                "Measured rate": (gauge("hypercache_filter_false_positive_ratio", "store", where='kind="measured"', of="max"), "percentunit"),
                "Load factor": (ratio(gauge("hypercache_filter_keys", "store"), gauge("hypercache_filter_slots", "store")), "percentunit"),
                "Memory": (gauge("hypercache_filter_memory_bytes", "store") + " > 0", "bytes"),
            },
            height=5,
            empty="No filters reported",
        )
    ],
)
