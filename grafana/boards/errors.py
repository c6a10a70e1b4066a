"""What fails, for whom, and whose fault it is."""

from board import board
from links import FAILED_TRACES, LOG_OF_NODE, to
from panels import beside, graph, limit, log_table, stat, steps, trace_table
from promql import gauge, more, or_else, quantile, rate, select, share

COUNT = "hypercache_client_latency_seconds_count"
ERRORS = "hypercache_command_errors_total"
BURN = "max by (slo) (cluster:hypercache_slo_bad_commands:ratio_rate%s) / on (slo) slo:hypercache_budget:ratio"
FAILED = "level:ERROR AND event.dataset:hypercache.command AND service.node.name:/${node:regex}/"

BOARD = board(
    "hc-errors",
    "Errors",
    "Error budget, failed commands, rejected clients, restarts and panics.",
    [
        stat(
            "Error budget remaining (1h)",
            "The SLOs allow 0.1% of commands to fail with a server-side error and 1% to take over 5 ms. 0 means that the "
            "last hour used all of its share.",
            f"clamp_min(1 - {BURN % '1h'}, 0)",
            unit="percentunit",
            legend="{{slo}}",
            decimals=0,
            colours=steps("red", (0.01, "orange"), (0.5, "green")),
            width=8,
            height=8,
            links=[to("performance"), FAILED_TRACES],
        ),
        graph(
            "Error budget burn rate",
            "At 1, the monthly budget lasts a month. At 14.4 it lasts two days, and an alert pages.",
            {
                "{{slo}} 5 minutes": BURN % "5m",
                "{{slo}} 1 hour": BURN % "1h",
                "{{slo}} 6 hours": BURN % "6h",
                "paging threshold": "vector(14.4)",
            },
            overrides=[limit("/^paging threshold$/")],
            links=[to("performance"), FAILED_TRACES],
        ),
    ],
    [
        graph(
            "Errors by error code",
            "Server-side failures count against the availability SLO, whatever their code. Client errors do not.",
            {"{{error_type}} ({{fault}})": rate("hypercache_errors_total", "error_type", "fault") + " > 0"},
            unit="ops",
            empty="None reported",
            links=[FAILED_TRACES, to("logs")],
        ),
        graph(
            "Errors by command",
            "The ten commands with the most errors per second.",
            {"{{command}}": f"topk(10, {rate(ERRORS, 'command')} > 0)"},
            unit="ops",
            empty="None reported",
            links=[FAILED_TRACES, to("logs")],
        ),
        graph(
            "Error ratio by node",
            "Share of each node's commands that returned an error.",
            {"{{node}}": share(COUNT, 'outcome="error"', "node")},
            unit="percentunit",
            empty="None reported",
            links=[to("cluster", "node"), LOG_OF_NODE],
        ),
        graph(
            "Rejected writes (OOM)",
            "Writes rejected per second, by store and by the memory limit that was reached.",
            {"{{store}} {{reason}}": rate("hypercache_writes_refused_total", "store", "reason") + " > 0"},
            unit="ops",
            empty="None reported",
            links=[to("capacity", "store")],
        ),
    ],
    "Clients and traces of failed commands",
    [
        log_table(
            "Errors by client address",
            "From the command log, which also records names set with CLIENT SETNAME.",
            FAILED,
            "client.address",
            "address",
            sums="sample.weight",
        ),
        trace_table(
            "Failed traces",
            "The most recent traces that ended in an error.",
            '{resource.service.name="hypercache" && resource.service.node.name=~"${node:pipe}" && status=error}',
            width=16,
        ),
    ],
    "Rejected and disconnected clients",
    [
        graph(
            "Rejected connections",
            "Per second, by reason.",
            {"{{reason}}": rate("hypercache_connections_rejected_total", "reason")},
            unit="ops",
            empty="None reported",
            links=[to("capacity"), to("logs")],
        ),
        graph(
            "Closed connections",
            "Per second, by reason. The reasons client and quit mean that the client closed the connection.",
            {"{{proto}} {{reason}}": rate("hypercache_connections_closed_total", "proto", "reason")},
            unit="ops",
            empty="None reported",
        ),
        graph(
            "Authentication failures",
            "Throttled: an address sent too many wrong passwords, so its attempts are rejected unchecked for a minute.",
            {
                "{{node}} {{result}}": rate(
                    "hypercache_authentications_total", "node", "result", where='result!="success"'
                )
                + " > 0"
            },
            unit="ops",
            empty="None reported",
            links=[to("logs", "node")],
        ),
    ],
    [
        graph(
            "Commands rejected by limits",
            "queue_delay means that an I/O thread is overloaded and rejects commands that waited too long. The others are "
            "per-client limits.",
            {"{{node}} {{limit}}": rate("hypercache_limit_refusals_total", "node", "limit")},
            unit="ops",
            empty="None reported",
            links=[to("performance", "node"), to("capacity")],
        ),
        graph(
            "Refused memory reservations",
            "Requests, writes, replies and scripts refused per second because they would exceed the process memory limit.",
            {"{{node}} {{purpose}}": rate("hypercache_memory_reservations_refused_total", "node", "purpose")},
            unit="ops",
            links=[to("capacity", "node"), LOG_OF_NODE],
        ),
    ],
    "TLS and HTTP",
    [
        graph(
            "TLS handshake failures",
            "By reason. refused_by_client means that the client does not trust the node's certificate.",
            {
                "{{protocol}} {{result}}": rate(
                    "hypercache_tls_handshakes_total", "protocol", "result", where='result!="ok"'
                )
                + " > 0"
            },
            unit="ops",
            empty="None reported",
            links=[LOG_OF_NODE],
        ),
        graph(
            "Time until TLS certificate expiry",
            "Send SIGHUP to make a node load a new certificate.",
            {"{{node}}": gauge("hypercache_tls_certificate_expiry_timestamp_seconds", "node", of="min") + " - time()"},
            unit="s",
            empty="No certificates reported",
            links=[LOG_OF_NODE],
        ),
        graph(
            "HTTP errors",
            "Responses with status 5xx, and status 499 where the client disconnected first.",
            {
                "all {{class}}": rate("hypercache_http_responses_total", "class", where='class=~"499|5xx"'),
                "{{http_route}} {{http_response_status_code}}": rate(
                    "http_server_request_duration_seconds_count",
                    "http_route",
                    "http_response_status_code",
                    where='http_response_status_code=~"499|5.."',
                )
            },
            unit="reqps",
            empty="None reported",
            links=[FAILED_TRACES],
        ),
    ],
    "Restarts and panics",
    [
        graph(
            "Node restarts",
            "In the preceding 15 minutes.",
            # By node, because a pod's series get another instance label when it is replaced.
            {"{{node}}": f"changes({gauge('process_start_time_seconds', 'node', of='max')}[15m:5s])"},
            links=[to("cluster", "node"), LOG_OF_NODE],
        ),
        graph(
            "Panics",
            "Each panic is a bug. It fails one connection or task and the node keeps running. The node log has the source "
            "location.",
            {"{{node}}": more("hypercache_panics_total", "node")},
            empty="None reported",
            links=[LOG_OF_NODE],
        ),
    ],
)
