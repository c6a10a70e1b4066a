"""What telemetry costs, and what it loses."""

from board import board
from links import LOG_OF_NODE, to
from panels import beside, durations, graph, log_lines, stat, steps
from promql import gauge, or_else, quantile, rate, ratio, select

DROPPED = gauge("node:hypercache_telemetry_dropped:rate1m")
EXPORT = "hypercache_telemetry_export_duration_seconds"

BOARD = board(
    "hc-telemetry",
    "Telemetry itself",
    "What telemetry costs, and what it loses. Metrics are never sampled and never lost.",
    [
        stat(
            "Lost",
            "Spans and log lines a second that were made and reached nobody.",
            or_else(0, DROPPED),
            unit="cps",
            colours=steps("green", (0.001, "red")),
            links=[LOG_OF_NODE],
        ),
        stat(
            "Ordinary commands with a span",
            "Failed, slow and traced ones always have one.",
            gauge("hypercache_telemetry_sampling_ratio", of="min"),
            unit="percentunit",
            decimals=1,
        ),
        stat(
            "Series",
            "On the pages of all chosen nodes.",
            gauge("hypercache_telemetry_series"),
            colours=steps("green", (30000, "orange")),
        ),
        stat(
            "A page takes",
            "Time to render /metrics, 99 of 100.",
            or_else(0, quantile(0.99, "hypercache_telemetry_render_duration_seconds")),
            unit="s",
        ),
        stat(
            "Log in a day",
            "As it went for an hour.",
            "86400 * sum(rate(" + select("hypercache_telemetry_log_bytes_total") + "[1h]))",
            unit="bytes",
        ),
    ],
    "Traces",
    [
        graph(
            "Spans",
            "By why they were kept.",
            {"{{reason}}": rate("hypercache_telemetry_spans_total", "reason", where='result="exported"') + " > 0"},
            unit="cps",
            empty="None: is there an endpoint?",
        ),
        graph(
            "Spans lost",
            "Queue full: Tempo is too slow. Export failed: it is away.",
            {
                "{{stage}}": rate("hypercache_telemetry_spans_dropped_total", "stage"),
                "records: {{reason}}": rate("hypercache_telemetry_records_dropped_total", "reason"),
            },
            unit="cps",
            links=[LOG_OF_NODE],
        ),
        durations(
            "Time to send them",
            "Of one export.",
            {"{{outcome}} half": quantile(0.5, EXPORT, "outcome"), "{{outcome}} 99 %": quantile(0.99, EXPORT, "outcome")},
        ),
    ],
    "Logs",
    [
        graph(
            "Lines",
            "By stream and level.",
            {"{{stream}} {{level}}": rate("hypercache_telemetry_log_lines_total", "stream", "level") + " > 0"},
            unit="cps",
            links=[to("logs")],
        ),
        graph(
            "Lines lost",
            "And repeated ones that were folded into one which counts them.",
            {
                "{{stream}} to {{sink}}: {{reason}}": rate(
                    "hypercache_telemetry_log_lines_dropped_total", "stream", "sink", "reason"
                ),
                "{{stream}} folded": rate("hypercache_telemetry_log_lines_suppressed_total", "stream"),
            },
            unit="cps",
            links=[LOG_OF_NODE],
        ),
        graph("Bytes", "", {"{{stream}}": rate("hypercache_telemetry_log_bytes_total", "stream")}, unit="Bps"),
    ],
    "What it takes of the nodes",
    [
        graph(
            "Queues",
            "How full they are. At 1 what comes is lost.",
            {
                "{{node}} {{signal}}": ratio(
                    gauge("hypercache_telemetry_queue_length", "node", "signal"),
                    gauge("hypercache_telemetry_queue_capacity", "node", "signal"),
                )
            },
            unit="percentunit",
            largest=1,
        ),
        graph(
            "Pages of metrics",
            "Series, and the time to render them.",
            {
                "{{node}}": gauge("hypercache_telemetry_series", "node"),
                "{{node}} time": quantile(0.99, "hypercache_telemetry_render_duration_seconds", "node"),
            },
            overrides=[beside("/ time$/", "s")],
        ),
        graph(
            "Threads and memory of the processes",
            "",
            {
                "{{node}} threads": gauge("process_threads", "node"),
                "{{node}} serving clients": gauge("hypercache_io_threads_active", "node"),
                "{{node}} virtual": gauge("process_virtual_memory_bytes", "node"),
            },
            overrides=[beside("/ virtual$/", "bytes")],
            links=[to("capacity", "node")],
        ),
    ],
    "Those who watch",
    [
        graph(
            "Prometheus, Tempo, Grafana",
            "1: Prometheus can read their metrics.",
            {"{{job}}": 'min by (job) (up{job!~"hypercache|loadgen"})'},
            unit="none",
            largest=1,
        ),
        graph(
            "Reading the nodes' metrics",
            "Time that Prometheus takes.",
            {"{{node}}": 'scrape_duration_seconds{job="hypercache",node=~"$node"}'},
            unit="s",
        ),
        log_lines(
            "What telemetry says of itself",
            "",
            "event.action:telemetry-* AND service.node.name:${node:lucene}",
            links=[to("logs")],
        ),
    ],
)
