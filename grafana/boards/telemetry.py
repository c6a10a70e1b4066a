"""What telemetry costs, and what it loses."""

from board import NODE, board
from links import LOG_OF_NODE, to
from panels import graph, stat, steps
from promql import gauge, occurred, rate, ratio
from tables import log_lines

BOARD = board(
    "hc-telemetry",
    "Telemetry Pipeline",
    "Telemetry volume and dropped data. Metrics are never sampled.",
    [
        stat(
            "Dropped spans and log lines",
            "Per second.",
            gauge("node:hypercache_telemetry_dropped:rate1m"),
            unit="cps",
            colours=steps("green", (0.001, "orange")),
        ),
        stat(
            "Commands traced",
            "The lowest sampling ratio for ordinary commands. Failed, slow and client-traced commands are sampled separately.",
            gauge("hypercache_telemetry_sampling_ratio", of="min"),
            unit="percentunit",
            decimals=1,
        ),
        stat("Log volume", "Bytes per second, in all streams.", rate("hypercache_telemetry_log_bytes_total"), unit="Bps"),
        stat("Metric series", "Summed over the selected nodes.", gauge("hypercache_telemetry_series")),
    ],
    [
        graph(
            "Exported spans",
            "Per second, by sampling reason. If a busy node exports none, check its OTLP endpoint.",
            {"{{reason}}": occurred(rate("hypercache_telemetry_spans_total", "reason", where='result="exported"'))},
            unit="cps",
            stacked=True,
            empty="No exported spans reported",
        ),
        graph(
            "Log lines",
            "Per second, by stream.",
            {"{{stream}}": rate("hypercache_telemetry_log_lines_total", "stream")},
            unit="cps",
            stacked=True,
            links=[to("logs")],
        ),
    ],
    [
        graph(
            "Dropped data",
            "queue_full: the backend is too slow. export_failed: it is unreachable or refused a whole export. rejected: it "
            "accepted only part of one.",
            {
                "spans: {{stage}}": occurred(rate("hypercache_telemetry_spans_dropped_total", "stage")),
                "lines to {{sink}}: {{reason}}": occurred(rate("hypercache_telemetry_log_lines_dropped_total", "sink", "reason")),
                "command records": occurred(rate("hypercache_telemetry_records_dropped_total")),
                "OTLP {{signal}}: {{result}}": occurred(
                    rate("hypercache_telemetry_otlp_items_total", "signal", "result", where='result!="exported"')
                ),
            },
            unit="cps",
            empty="No dropped data reported",
        ),
        graph(
            "Telemetry queue usage",
            "The fullest queue of each node. At 100%, new records are dropped.",
            {
                "{{node}}": "max by (node) (%s)"
                % ratio(
                    gauge("hypercache_telemetry_queue_length", "node", "signal"),
                    gauge("hypercache_telemetry_queue_capacity", "node", "signal"),
                )
            },
            unit="percentunit",
            largest=1,
            links=[LOG_OF_NODE],
        ),
    ],
    [
        log_lines(
            "Telemetry events",
            "Failures and recoveries of the telemetry outputs, from the node log.",
            "event.action:(telemetry-* AND NOT telemetry-log-suppressed)",
            "No telemetry failures logged",
            height=6,
            links=[to("logs")],
        )
    ],
    variables=[NODE],
)
