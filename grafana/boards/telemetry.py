"""What telemetry costs, and what it loses."""

from board import board
from links import LOG_OF_NODE, to
from panels import beside, durations, graph, log_lines, stat, steps
from promql import gauge, quantile, rate, ratio, select

DROPPED = gauge("node:hypercache_telemetry_dropped:rate1m")
EXPORT = "hypercache_telemetry_export_duration_seconds"

BOARD = board(
    "hc-telemetry",
    "Telemetry Pipeline",
    "Telemetry volume, overhead and dropped data. Metrics are never sampled.",
    [
        stat(
            "Dropped spans and log lines",
            "Per second.",
            DROPPED,
            unit="cps",
            colours=steps("green", (0.001, "red")),
            links=[LOG_OF_NODE],
        ),
        stat(
            "Trace sampling ratio",
            "For ordinary commands. Failed, slow and client-traced commands are sampled separately.",
            gauge("hypercache_telemetry_sampling_ratio", of="min"),
            unit="percentunit",
            decimals=1,
        ),
        stat(
            "Metric series",
            "Summed over the selected nodes.",
            gauge("hypercache_telemetry_series"),
            colours=steps("green", (30000, "orange")),
        ),
        stat(
            "/metrics render time (p99)",
            "Time a node takes to build the response.",
            quantile(0.99, "hypercache_telemetry_render_duration_seconds"),
            unit="s",
        ),
        stat(
            "Log volume per day",
            "Extrapolated from the last hour.",
            "86400 * sum(rate(" + select("hypercache_telemetry_log_bytes_total") + "[1h]))",
            unit="bytes",
        ),
    ],
    [
        graph(
            "Exported spans",
            "Per second, by sampling reason. If a busy node exports none, check its OTLP endpoint.",
            {"{{reason}}": rate("hypercache_telemetry_spans_total", "reason", where='result="exported"') + " > 0"},
            unit="cps",
            empty="None reported",
        ),
        graph(
            "Log lines",
            "Per second, by stream and level.",
            {"{{stream}} {{level}}": rate("hypercache_telemetry_log_lines_total", "stream", "level") + " > 0"},
            unit="cps",
            links=[to("logs")],
        ),
        graph(
            "Monitoring stack status",
            "1 while Prometheus can scrape the component.",
            {"{{job}}": 'min by (job) (up{job!~"hypercache|loadgen"})'},
            unit="none",
            largest=1,
        ),
    ],
    "Dropped data",
    [
        graph(
            "Dropped spans",
            "queue_full means that the trace backend is too slow. export_failed means that it is unreachable or refused "
            "a whole export. rejected means that it accepted only part of one.",
            {
                "{{stage}}": rate("hypercache_telemetry_spans_dropped_total", "stage"),
                "records: {{reason}}": rate("hypercache_telemetry_records_dropped_total", "reason"),
            },
            unit="cps",
            links=[LOG_OF_NODE],
        ),
        graph(
            "Dropped and suppressed log lines",
            "Suppressed lines are repeats that were replaced by a summary line.",
            {
                "{{stream}} to {{sink}}: {{reason}}": rate(
                    "hypercache_telemetry_log_lines_dropped_total", "stream", "sink", "reason"
                ),
                "{{stream}} suppressed": rate("hypercache_telemetry_log_lines_suppressed_total", "stream"),
            },
            unit="cps",
            links=[LOG_OF_NODE],
        ),
    ],
    [
        graph(
            "Telemetry queue usage",
            "At 100%, new records are dropped.",
            {
                "{{node}} {{signal}}": ratio(
                    gauge("hypercache_telemetry_queue_length", "node", "signal"),
                    gauge("hypercache_telemetry_queue_capacity", "node", "signal"),
                )
            },
            unit="percentunit",
            largest=1,
        ),
        log_lines(
            "Telemetry events",
            "Failures and recoveries of the telemetry outputs, from the node log.",
            "event.action:telemetry-* AND service.node.name:/${node:regex}/",
            links=[to("logs")],
        ),
    ],
    "Export",
    [
        graph(
            "OTLP exports by signal",
            "Spans, metric data points and log records per second: exported, rejected by the receiver, or dropped.",
            {"{{signal}} {{result}}": rate("hypercache_telemetry_otlp_items_total", "signal", "result")},
            unit="cps",
            links=[LOG_OF_NODE],
        ),
        durations(
            "Span export latency",
            "Duration of one OTLP export.",
            {"{{outcome}} p50": quantile(0.5, EXPORT, "outcome"), "{{outcome}} p99": quantile(0.99, EXPORT, "outcome")},
        ),
        graph("Log throughput", "Bytes per second, by stream.", {"{{stream}}": rate("hypercache_telemetry_log_bytes_total", "stream")}, unit="Bps"),
    ],
    "Overhead",
    [
        graph(
            "Metric series and render time",
            "Series per node, and the p99 time to render /metrics.",
            {
                "{{node}}": gauge("hypercache_telemetry_series", "node"),
                "{{node}} render time": quantile(0.99, "hypercache_telemetry_render_duration_seconds", "node"),
            },
            overrides=[beside("/ time$/", "s")],
        ),
        graph(
            "Scrape duration",
            "Time Prometheus takes to scrape each node.",
            {"{{node}}": 'scrape_duration_seconds{job="hypercache",node=~"$node"}'},
            unit="s",
        ),
        graph(
            "Threads and virtual memory",
            "Active I/O threads are those that currently serve RESP connections.",
            {
                "{{node}} threads": gauge("process_threads", "node"),
                "{{node}} active I/O threads": gauge("hypercache_io_threads_active", "node"),
                "{{node}} virtual memory": gauge("process_virtual_memory_bytes", "node"),
            },
            overrides=[beside("/ virtual memory$/", "bytes")],
            links=[to("capacity", "node")],
        ),
    ],
)
