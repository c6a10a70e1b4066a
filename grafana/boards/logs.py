"""What the nodes told: commands, changes and who made them, trouble."""

from board import NODE, board
from links import to
from panels import coloured, graph
from tables import LEVELS, TRACE_COLUMN, WRAPPED, log_lines, log_query, wide

NODE_LOG = "event.dataset:hypercache.node"
ADDRESS = {"client.address": ("Address", wide(130) | WRAPPED)}
OVER_TIME = {"id": "3", "type": "date_histogram", "field": "@timestamp", "settings": {"interval": "auto", "min_doc_count": "0"}}


def line_counts(title: str, about: str, query: str, field: str, empty: str, **rest: object) -> dict[str, object]:
    settings = {"size": "8", "order": "desc", "orderBy": "_count", "min_doc_count": "1"}
    target = log_query(query, {"type": "count"}, {"id": "2", "type": "terms", "field": field, "settings": settings}, OVER_TIME)
    bars = {"drawStyle": "bars", "fillOpacity": 100, "lineWidth": 0}
    return graph(title, about, [target], stacked=True, custom=bars, height=6, interval="15s", empty=empty, **rest)


BOARD = board(
    "hc-logs",
    "Logs and audit",
    "Node events, the audit trail and the command log.",
    [
        line_counts("Node events by level", "Lines in the node log.", NODE_LOG, "log.level", "No events logged", overrides=coloured(LEVELS)),
        line_counts(
            "Warnings and errors by action",
            "event.action is the stable name of an event.",
            f"{NODE_LOG} AND log.level:(ERROR OR WARN)",
            "event.action",
            "No warnings or errors logged",
        ),
    ],
    [
        log_lines(
            "Node warnings and errors",
            "From the node log. Failed commands are listed below.",
            f"{NODE_LOG} AND log.level:(ERROR OR WARN)",
            "No warnings or errors logged",
            height=7,
        )
    ],
    [
        log_lines(
            "Audit log",
            "Logins, denied commands, backups, and changes to the configuration, stores, rules and users.",
            "event.dataset:hypercache.audit AND NOT event.action:log-opened",
            "No audit events logged",
            {"user.name": ("User", wide(110) | WRAPPED)} | ADDRESS,
            height=7,
        )
    ],
    [
        log_lines(
            "Slow and failed commands",
            "From the command log, in all stores.",
            "event.dataset:hypercache.command AND db.operation.name:* AND sample.reason:(slow OR error)",
            "No slow or failed commands logged",
            ADDRESS | TRACE_COLUMN,
            height=10,
            links=[to("performance"), to("errors")],
        )
    ],
    "All node events",
    [log_lines("Node events", "The newest lines of the node log, at every level.", NODE_LOG, "No events logged", height=12)],
    variables=[NODE],
)
