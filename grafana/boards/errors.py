"""What fails, for whom, and whose fault it is."""

from board import board
from links import FAILED_TRACES, to
from panels import Panel, coloured, graph, limit, stat, steps
from promql import gauge, occurred, rate, select, top, with_client_names
from tables import spans

BAD = "cluster:hypercache_slo_bad_commands:ratio_"
NO_ERRORS = "No errors reported"
# An alert needs all three ratios to exceed its threshold, so it follows the lowest.
WINDOWS = " or ".join(f'label_replace({BAD}{name}, "window", "{name}", "", "")' for name in ("rate1h", "mean1h", "min3m"))
BURN = f"max by (slo) (min by (cluster, slo) ({WINDOWS})) / on (slo) slo:hypercache_budget:ratio"


def objective(title: str, about: str, slo: str) -> Panel:
    # The past hour has no colour: only a budget that burns fast enough for an alert needs attention.
    kept = f'1 - max({BAD}rate1h{{slo="{slo}"}})'
    return stat(title, about, kept, unit="percentunit", decimals=2, empty="No commands", links=[to("performance")])


BOARD = board(
    "hc-errors",
    "Errors",
    "Error budget, failed commands, rejected clients and panics.",
    [
        objective("Availability (1h)", "Commands that did not fail with a server-side error. The SLO is 99.9%.", "availability"),
        objective("Within 5 ms (1h)", "Commands that completed within 5 ms. The SLO is 99%.", "latency"),
        stat(
            "Panics",
            "In the time range. Each is a bug that failed one connection or task. The node log has the source location.",
            f"round(sum(increase({select('hypercache_panics_total')}[$__range])))",
            colours=steps("green", (1, "red")),
            links=[to("logs")],
        ),
        stat(
            "Certificate expires in",
            "The earliest expiry of a TLS certificate. Send SIGHUP to make a node load a new one.",
            gauge("hypercache_tls_certificate_expiry_timestamp_seconds", of="min") + " - time()",
            unit="s",
            decimals=0,
            colours=steps("red", (86400, "orange"), (14 * 86400, "green")),
            empty="No certificate",
        ),
    ],
    [
        graph(
            "Errors by error code",
            "Server-side failures count against the availability SLO, whatever their code. Client errors do not.",
            {"{{error_type}} ({{fault}})": top(rate("hypercache_errors_total", "error_type", "fault"))},
            unit="ops",
            empty=NO_ERRORS,
            links=[FAILED_TRACES, to("logs")],
        ),
        graph(
            "Errors by client",
            "The eight clients that get the most error replies. Applications set their name with CLIENT SETNAME.",
            {"{{client}}": with_client_names(top(rate("hypercache_client_errors_total", "client")))},
            unit="ops",
            empty=NO_ERRORS,
            links=[FAILED_TRACES, to("keyspace")],
        ),
    ],
    [spans("Failed traces", "The newest traced commands that returned an error.", "status=error", empty="No failed commands traced")],
    [
        graph(
            "Errors by command",
            "The eight commands with the most errors.",
            {"{{command}}": top(rate("hypercache_command_errors_total", "command"))},
            unit="ops",
            empty=NO_ERRORS,
            links=[FAILED_TRACES, to("logs")],
        ),
        graph(
            "Error budget burn rate",
            "The rate that the paging alerts watch: over the last hour, and sustained for three minutes. At 1, the "
            "monthly budget lasts a month. At 14.4 it lasts two days.",
            {"{{slo}}": BURN, "paging limit": "vector(14.4)"},
            overrides=[limit(), *coloured({"availability": "blue", "latency": "purple"})],
            links=[to("performance"), FAILED_TRACES],
        ),
    ],
    "Refusals and disconnections",
    [
        graph(
            "Rejected writes (OOM)",
            "Per second, by store and by the memory limit that was reached.",
            {"{{store}} ({{reason}})": top(rate("hypercache_writes_refused_total", "store", "reason"))},
            unit="ops",
            empty="No rejected writes reported",
            links=[to("capacity", "store")],
        ),
        graph(
            "Commands rejected by limits",
            "queue_delay: an I/O thread is overloaded. memory: the process would exceed its memory limit. The others "
            "are limits per client.",
            {
                "{{limit}}": occurred(rate("hypercache_limit_refusals_total", "limit")),
                "memory for a {{purpose}}": occurred(rate("hypercache_memory_reservations_refused_total", "purpose")),
            },
            unit="ops",
            empty="No rejected commands reported",
            links=[to("performance"), to("capacity")],
        ),
    ],
    [
        graph(
            "Rejected connections and logins",
            "Per second. throttled: an address sent too many wrong passwords. refused_by_client: the client does not "
            "trust the node's certificate.",
            {
                "connection: {{reason}}": occurred(rate("hypercache_connections_rejected_total", "reason")),
                "login: {{result}}": occurred(rate("hypercache_authentications_total", "result", where='result!="success"')),
                "TLS: {{result}}": occurred(rate("hypercache_tls_handshakes_total", "result", where='result!="ok"')),
            },
            unit="ops",
            empty="No rejections reported",
            links=[to("logs")],
        ),
        graph(
            "Connections closed by a node",
            "Per second, by reason. Connections that the client closed are left out.",
            {"{{reason}}": occurred(rate("hypercache_connections_closed_total", "reason", where='reason!~"client|quit"'))},
            unit="ops",
            empty="No disconnections reported",
            links=[to("logs")],
        ),
    ],
)
