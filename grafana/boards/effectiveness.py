"""What the cache is good for, and why it does not have what it is asked for."""

from board import board
from links import logs, to
from panels import beside, graph, heatmap, stat, steps
from promql import buckets, gauge, or_else, quantile, rate, ratio, select, share
from search import index_row, threshold_row

LOOKUPS = "hypercache_store_lookups_total"
MISSES = "hypercache_store_misses_total"
AGE = "hypercache_evicted_age_seconds"
FILTER = "hypercache_filter_lookups_total"
BUILT, SLOTS = select("hypercache_filter_built_ratio"), select("hypercache_filter_slots")
# Prometheus 2 keeps the bound as the node writes it, Prometheus 3 as 63.0.
MINUTE = r'le=~"63(\\.0)?"'
YOUNG = f"{rate(AGE + '_bucket', where=MINUTE)} / ({rate(AGE + '_count')} > 0)"
EVICTED = 'reason="evicted"'
EVICTED_MISSES = f"{rate(MISSES, where=EVICTED)} / ({rate(LOOKUPS)} > 0)"
MISSED_KEYS = logs("Logged misses", 'hypercache.result:miss AND hypercache.store:"${__field.labels.store}"')


def by_store(parts, histogram):
    return {f"{{{{store}}}} {name}": quantile(part, histogram, "store") for name, part in parts.items()}


BOARD = board(
    "hc-effectiveness",
    "Cache Effectiveness",
    "Hit ratio, causes of misses, eviction, expiry and search indexes.",
    [
        stat(
            "Hit ratio",
            "Key lookups that found the key.",
            share(LOOKUPS, 'result="hit"'),
            unit="percentunit",
            decimals=1,
        ),
        stat(
            "Misses caused by eviction",
            "Share of lookups that asked for an evicted key. More memory would have made them hits.",
            EVICTED_MISSES,
            unit="percentunit",
            decimals=1,
            colours=steps("green", (0.05, "orange"), (0.2, "red")),
            links=[to("capacity")],
        ),
        stat("Evictions", "Keys evicted per second.", rate("hypercache_evicted_keys_total"), unit="ops", links=[to("capacity")]),
        stat(
            "Evicted within a minute",
            "Share of evicted keys that were written no more than 63 seconds earlier.",
            or_else(0, YOUNG, rate("hypercache_evicted_keys_total") + " == 0"),
            unit="percentunit",
            decimals=0,
            colours=steps("green", (0.2, "orange"), (0.5, "red")),
            links=[to("capacity")],
        ),
    ],
    [
        graph(
            "Hit ratio by store",
            "Key lookups that found the key.",
            {"{{store}}": share(LOOKUPS, 'result="hit"', "store")},
            unit="percentunit",
            largest=1,
            links=[MISSED_KEYS, to("keyspace", "store")],
        ),
        graph(
            "Misses by reason",
            "never_seen means that the key was never written, or was removed too long ago to be remembered. The WHY command "
            "explains a single key.",
            {"{{store}} {{reason}}": rate(MISSES, "store", "reason") + " > 0"},
            unit="ops",
            empty="None reported",
            links=[MISSED_KEYS],
        ),
        graph(
            "Hot key share",
            "Share of a store's accesses that go to its hottest key and to its ten hottest keys. HOTKEYS TOP lists them; "
            "add BY SIZE for the largest keys.",
            {"{{store}} top {{keys}}": gauge("hypercache_store_hot_keys_ratio", "store", "keys", of="max")},
            unit="percentunit",
            largest=1,
            links=[to("performance", "store"), logs("Hot key events", "event.action:key-hot")],
        ),
    ],
    "Eviction",
    [
        graph(
            "Evictions by store and policy",
            "Keys evicted and bytes freed per second.",
            {
                "{{store}} {{policy}}": rate("hypercache_evicted_keys_total", "store", "policy"),
                "{{store}} freed": rate("hypercache_evicted_bytes_total", "store"),
            },
            unit="ops",
            overrides=[beside("/ freed$/", "Bps")],
            empty="None reported",
            links=[to("capacity", "store")],
        ),
        heatmap("Age at eviction (distribution)", "For all selected stores.", buckets(AGE), links=[to("capacity")]),
        graph(
            "Idle time at eviction",
            "Time since the last access. If p10 is near zero, the store is too small for its working set.",
            by_store({"p10": 0.1, "p50": 0.5}, "hypercache_evicted_idle_seconds"),
            unit="s",
            empty="No evictions reported",
            links=[to("capacity", "store")],
        ),
        graph(
            "Reads before eviction",
            "0 means that the key was never read.",
            by_store({"p50": 0.5, "p90": 0.9}, "hypercache_evicted_hits"),
            empty="No evictions reported",
        ),
    ],
    "Expiry and sessions",
    [
        graph(
            "Expired keys and hash fields",
            "Removed per second. Lazy: on access. Active: by the expiry cycle.",
            {
                "{{store}} keys {{mode}}": rate("hypercache_expired_keys_total", "store", "mode") + " > 0",
                "{{store}} fields {{mode}}": rate("hypercache_expired_fields_total", "store", "mode") + " > 0",
            },
            unit="ops",
            empty="None reported",
        ),
        graph(
            "Expiry lag",
            "Delay between expiry and removal. Expired keys are never returned, but they use memory until they are removed.",
            by_store({"p50": 0.5, "p99": 0.99}, "hypercache_expiry_lag_seconds"),
            unit="s",
            empty="No expired keys reported",
        ),
        graph(
            "Sessions",
            "Live sessions, and sessions expired per second. A session's keys expire together.",
            {
                "{{store}}": gauge("hypercache_store_sessions", "store"),
                "{{store}} expired {{mode}}": rate("hypercache_expired_sessions_total", "store", "mode") + " > 0",
            },
            overrides=[beside("/ expired /", "ops")],
            empty="No session stores reported",
        ),
    ],
    *threshold_row(),
    *index_row(),
    "Cuckoo filters",
    [
        graph(
            "Cuckoo filter lookups",
            "A negative result proves that the key is absent and skips the hash table lookup.",
            {"{{store}} {{result}}": rate(FILTER, "store", "result")},
            unit="ops",
            empty="No filters reported",
        ),
        graph(
            "Cuckoo filter false positive rate",
            "As configured, as expected from the load factor, and as measured.",
            {
                "{{store}} configured": gauge("hypercache_filter_false_positive_ratio", "store", where='kind="wanted"', of="max"),
                "{{store}} {{kind}}": gauge(
                    "hypercache_filter_false_positive_ratio", "store", "kind", where='kind!="wanted"', of="max"
                ),
            },
            unit="percentunit",
            empty="No filters reported",
        ),
        graph(
            "Cuckoo filter load factor",
            "Share of slots in use, with build progress, memory and maintenance operations.",
            {
                "{{store}} load factor": ratio(gauge("hypercache_filter_keys", "store"), gauge("hypercache_filter_slots", "store")),
                "{{store}} build progress": f"min by (store) ({BUILT} and {SLOTS} > 0)",
                "{{store}} memory": gauge("hypercache_filter_memory_bytes", "store") + " > 0",
                "{{store}} {{kind}}/s": rate("hypercache_filter_changes_total", "store", "kind"),
            },
            unit="percentunit",
            overrides=[beside("/ memory$/", "bytes"), beside("/\\/s$/", "ops")],
            empty="No filters reported",
        ),
    ],
)
