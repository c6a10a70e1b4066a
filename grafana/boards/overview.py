"""For whoever is called at night."""

from board import board
from disk_status import disk_status
from health import active_findings, firing_alerts, history, muted_findings, status
from links import FAILED_TRACES, LOG_OF_NODE, SLOW_TRACES, to
from panels import durations, graph, log_lines, stat, steps, trace_table
from promql import gauge, quantile, rate, ratio, select, share

DURATION = "hypercache_client_latency_seconds"
KEPT = '1 - max(cluster:hypercache_slo_bad_commands:ratio_rate1h{slo="%s"})'
FULLEST = ratio(select("hypercache_memory_used_bytes"), select("hypercache_memory_limit_bytes"))
RESIDENT = gauge("process_resident_memory_bytes", "node")
PROCESS_LIMIT = gauge("hypercache_process_memory_limit_bytes", "node", of="min")

BOARD = board(
    "hc-overview",
    "System Overview",
    "Whether the cluster is healthy, and if not, why. Links to the detailed dashboards.",
    [
        status(width=6),
        stat(
            "Node status",
            "Whether Prometheus can scrape each node's /metrics.",
            select("up"),
            unit="none",
            legend="{{node}}",
            lit=True,
            colours=steps("red", (1, "green")),
            words={0: "DOWN", 1: "UP"},
            needs_node=False,
            width=10,
            links=[to("cluster", "node"), LOG_OF_NODE],
        ),
        disk_status(to("persistence")),
        muted_findings(),
    ],
    [active_findings(width=14, height=6), firing_alerts(height=6)],
    [
        stat(
            "Availability (1h)",
            "Commands in the last hour that did not fail with a server-side error, across the cluster. The SLO is 99.9%.",
            KEPT % "availability",
            unit="percentunit",
            decimals=2,
            colours=steps("red", (0.9856, "orange"), (0.999, "green")),
            links=[to("errors"), FAILED_TRACES],
        ),
        stat(
            "Latency ≤ 5 ms (1h)",
            "Commands in the last hour that completed within 5 ms, across the cluster. The SLO is 99%.",
            KEPT % "latency",
            unit="percentunit",
            decimals=2,
            colours=steps("red", (0.856, "orange"), (0.99, "green")),
            links=[to("performance"), SLOW_TRACES],
        ),
        stat("Throughput", "Client commands per second, over RESP and HTTP.", rate(DURATION + "_count"), unit="ops", links=[to("performance")]),
        stat(
            "Hit ratio",
            "Key lookups that found the key.",
            share("hypercache_store_lookups_total", 'result="hit"'),
            unit="percentunit",
            decimals=1,
            links=[to("effectiveness")],
        ),
        stat(
            "Max memory usage",
            "Data size as a share of maxmemory, on the fullest node that has a limit. 100% is normal for a cache with an eviction policy.",
            f"max({FULLEST})",
            unit="percentunit",
            colours=steps("green", (0.9, "orange")),
            decimals=0,
            links=[to("capacity")],
        ),
    ],
    [
        durations(
            "Command latency",
            "From reading a command until its reply can be sent, including forwarding, fsync and replica acknowledgement.",
            {name: quantile(part, DURATION) for name, part in (("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999))},
            height=7,
            links=[to("performance"), SLOW_TRACES],
        ),
        graph(
            "Throughput by node",
            "Client commands per second, at the node that received them.",
            {"{{node}}": rate(DURATION + "_count", "node")},
            unit="ops",
            height=7,
            links=[to("performance", "node")],
        ),
        graph(
            "Errors by error code",
            "Error replies per second. The Errors dashboard separates server-side failures from client errors.",
            {"{{error_type}}": rate("hypercache_errors_total", "error_type") + " > 0"},
            unit="ops",
            height=7,
            empty="None reported",
            links=[to("errors"), FAILED_TRACES],
        ),
    ],
    "Findings and alerts over time",
    history(),
    "Resources",
    [
        graph(
            "CPU usage",
            "CPU cores in use.",
            {"{{node}}": rate("process_cpu_seconds_total", "node")},
            height=7,
            links=[to("performance", "node")],
        ),
        graph(
            "Process memory usage",
            "Resident memory (RSS) as a share of the process limit. Near 100% the node rejects writes.",
            {"{{node}}": ratio(RESIDENT, PROCESS_LIMIT)},
            unit="percentunit",
            height=7,
            empty="No limit reported",
            links=[to("capacity", "node")],
        ),
        graph(
            "Evictions",
            "Keys evicted per second to stay within a memory limit.",
            {"{{store}}": rate("hypercache_evicted_keys_total", "store") + " > 0"},
            unit="ops",
            height=7,
            empty="None reported",
            links=[to("effectiveness", "store")],
        ),
    ],
    "Logs and traces",
    [
        log_lines(
            "Node warnings and errors",
            "From the node log; failed commands are not included. Expand a line to see its fields.",
            "level:(ERROR OR WARN) AND event.dataset:hypercache.node AND service.node.name:/${node:regex}/",
            width=12,
            links=[to("logs")],
        ),
        trace_table(
            "Slow and failed traces",
            "Traces that took over 5 ms or ended in an error.",
            '{resource.service.name="hypercache" && resource.service.node.name=~"${node:pipe}" && kind=server'
            " && (duration>5ms || status=error)}",
            links=[to("performance")],
        ),
    ],
)
