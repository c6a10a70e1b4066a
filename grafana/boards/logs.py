"""What the nodes told: commands, changes and who made them, trouble."""

from board import board
from links import to
from panels import graph, log_graph, log_lines, log_table
from promql import rate

NODE = " AND service.node.name:/${node:regex}/"
STORE = " AND hypercache.store:/${store:regex}/"
COMMANDS = "event.dataset:hypercache.command AND db.operation.name:*" + NODE + STORE
AUDIT = "event.dataset:hypercache.audit" + NODE

BOARD = board(
    "hc-logs",
    "Logs and audit",
    "Node events, the audit trail and the command log.",
    [
        log_lines(
            "Node warnings and errors",
            "Expand a line to see its fields; trace.id links to the trace.",
            "level:(ERROR OR WARN) AND event.dataset:hypercache.node" + NODE,
            height=9,
        ),
    ],
    [
        log_lines("Audit log", "Logins, backups, and changes to configuration, stores and users.", AUDIT),
    ],
    "Audit by user and address",
    [
        log_table("Audit events by user", "The ten users with the most audit events.", AUDIT, "user.name", "user"),
        log_table(
            "Denied requests by address",
            "Failed logins and commands denied by ACLs.",
            "event.action:(authentication-failed OR command-denied)" + NODE,
            "client.address",
            "address",
        ),
        graph(
            "Configuration changes and logins",
            "Store changes, configuration changes and authentication attempts per second.",
            {
                "stores {{change}}": rate("hypercache_store_changes_total", "change"),
                "configuration changes": rate("hypercache_config_changes_total"),
                "logins: {{result}}": rate("hypercache_authentications_total", "result"),
            },
            unit="ops",
            empty="None reported",
            links=[to("errors")],
        ),
    ],
    "Commands",
    [
        log_lines(
            "Slow and failed commands",
            "Each node logs up to 1,000 of each per second.",
            COMMANDS + " AND sample.reason:(slow OR error)",
            width=14,
            height=10,
            links=[to("performance"), to("errors")],
        ),
        log_table(
            "Top commands",
            "From the command log, weighted to correct for sampling.",
            COMMANDS,
            "db.operation.name",
            "command",
            sums="sample.weight",
            height=10,
        ),
        log_table(
            "Top clients", "By the name set with CLIENT SETNAME.", COMMANDS, "hypercache.client.name", "client", sums="sample.weight", height=10
        ),
    ],
    "Volume",
    [
        log_graph(
            "Indexed log lines by node",
            "If fewer lines are indexed than produced, check the Telemetry Pipeline dashboard for drops.",
            "*" + NODE,
            "service.node.name",
            links=[to("telemetry")],
        ),
        log_graph("Node events by action", "Lines in the node log, by event.action.", "event.dataset:hypercache.node" + NODE, "event.action"),
    ],
)
