"""The timeline of events, and the annotation that marks the start of an incident on every graph."""

from typing import Any

from panels import PROMETHEUS, Panel, timeline
from promql import first_of, labelled
from status import CRITICAL, DOWN, FINDING, WARNING, alerts, incidents


def present(offset: str = "") -> str:
    """The incidents of one step. The range catches those shorter than a step, and bridges a brief gap in scrapes."""
    return f"group by ({FINDING}) (max_over_time({incidents()}[$__rate_interval]{offset}))"


# A line, not a region: an incident that lasts would paint every graph.
INCIDENT_STARTS = {
    "name": "Incidents",
    "datasource": PROMETHEUS,
    "enable": True,
    "iconColor": "orange",
    "expr": f"{present()} unless {present(' offset $__interval')}",
    # Grafana renders the title and the text as HTML, so the culprit is a tag.
    "titleFormat": "Incident started: {{kind}}",
    "tagKeys": "culprit,store",
    "step": "5s",
}


def changes(metric: str, row: str, *labels: str, shared: bool = False) -> str:
    """Where a metric has risen since the previous step.

    `shared`: all series with the same `labels` report one value, such as a node's before and after its address changed.
    """
    by = f"by ({', '.join(['cluster', *labels])})"
    # A failed scrape ends a series, so the previous step may have no value.
    now, before = metric, f"last_over_time({metric}[1h] offset $__interval)"
    risen = f"group {by} (max {by} ({now}) > max {by} ({before}))" if shared else f"group {by} ({now} > {before})"
    return labelled(risen, row=row)


def findings(series: str) -> str:
    lasting = f"max_over_time({series}[$__interval]) or {series}"
    return labelled(first_of(f"({lasting})", "who", "actor", "culprit", "cluster"), row="{kind}: {who}")


def firing(severity: str) -> str:
    return labelled(alerts(severity), row="Alert {alertname}")


# A dot stands for the bar between a command and its subcommand.
ADMINISTRATIVE = "FLUSHALL|FLUSHDB|SWAPDB|FAILOVER|REPLICAOF|SLAVEOF|CLIENT.PAUSE|SCRIPT.FLUSH|BULK.DELETE|BULK.EXPIRE"
ADMINISTRATIVE += "|ACL.SETUSER|ACL.DELUSER|ACL.LOAD|FUNCTION.LOAD|FUNCTION.DELETE|FUNCTION.FLUSH|FUNCTION.RESTORE"
CHANGES = [
    changes("hypercache_config_changes_total", "Configuration changed"),
    changes('hypercache_store_changes_total{change!="refused"}', "Store {change}", "change"),
    changes(f'hypercache_commands_total{{command=~"{ADMINISTRATIVE}"}}', "Command {command}", "command"),
    changes('process_start_time_seconds{job="hypercache"}', "{node} restarted", "node", shared=True),
    changes("hypercache_cluster_term", "Raft election", shared=True),
    labelled('hypercache_client_rule_remaining_seconds{dry_run="false"}', row="Client rule {rule}"),
]
# The state of each row, with its colour. The first state of a row wins.
STATES = [
    ("critical", "red", [findings(CRITICAL), firing("page"), labelled(DOWN, row="{node} down")]),
    ("warning", "orange", [findings(WARNING), firing("warning")]),
    ("change", "blue", CHANGES),
    ("demo", "purple", [labelled("(loadgen_incident > 0)", row="Demo incident")]),
]


def events(**layout: Any) -> Panel:
    return timeline(
        "Events",
        "Incidents, alerts, client rules and administrative changes of the whole cluster. DIAGNOSE SINCE and the "
        "audit log have the details.",
        " or ".join(f"{value} * group by (row) ({' or '.join(rows)})" for value, (*_, rows) in enumerate(STATES, 1)),
        {value: (text, colour) for value, (text, colour, _) in enumerate(STATES, 1)},
        names=320,
        page=15,
        empty="No events reported",
        **layout,
    )
