"""The overall status, findings and alerts, and the annotations that mark them and administrative changes.

One node reports the findings of the whole cluster, so the node and store filters do not apply. A culprit is text that
applications choose: it appears only in cells, legends and tooltips.
"""

from typing import Any

from panels import GREY, PROMETHEUS, graph, override, queries, stat, steps, table, timeline

Panel = dict[str, Any]
UP = 'up{job="hypercache"}'
ACTIVE = "hypercache_finding_active"
# Only the node that evaluates findings has this series.
MUTED = "hypercache_findings_muted"
FINDING = "cluster, kind, store, culprit"


def findings(severity: str) -> str:
    return f'{ACTIVE}{{severity="{severity}"}} > 0'


def alerts(severity: str) -> str:
    """Leaves out the alerts that repeat a finding, and those of other programs that share the Prometheus server."""
    firing = f'alertstate="firing",severity="{severity}"'
    without_targets = f'ALERTS{{{firing},alertname="AllNodesMissing"}}'
    return f'ALERTS{{{firing},alertname!~"Finding.*"}} and on (cluster) {UP} or {without_targets}'


def ranked(labels: str, warning: str, worse: str) -> str:
    """1 for a warning, and 2 for anything worse."""
    return f"2 * group by ({labels}) ({worse}) or group by ({labels}) ({warning})"


FINDINGS = ranked(FINDING, findings("warning"), findings("critical"))
ALERTS = ranked("cluster, alertname, node, store", alerts("warning"), alerts("page"))
# Text, colour and condition. The last state whose condition returns a series is shown.
STATES = [
    ("UNKNOWN", GREY, UP),
    # Silence means health only while findings and alert rules are being evaluated.
    ("HEALTHY", "green", f"{MUTED} and on () slo:hypercache_budget:ratio"),
    ("WARNING", "orange", f"{findings('warning')} or {alerts('warning')}"),
    ("CRITICAL", "red", f"{findings('critical')} or {alerts('page')}"),
    ("NODE DOWN", "red", f"{UP} == 0"),
]


def status(**layout: int) -> Panel:
    states = list(enumerate(STATES))
    return stat(
        "Status",
        "The worst of the findings, the alerts and the nodes, whatever the filters select. UNKNOWN means that no node "
        "reports findings, or that Prometheus has not loaded the alert rules.",
        " or ".join(f"{value} * group({condition})" for value, (_, _, condition) in reversed(states)),
        unit="none",
        lit=True,
        needs_node=False,
        colours=steps(GREY, *((value, colour) for value, (_, colour, _) in states)),
        words={value: text for value, (text, _, _) in states},
        **layout,
    )


def listing(title: str, about: str, query: str, columns: list[str], worst: str, **layout: int) -> Panel:
    """A row for each series of a `ranked` query, the worst first."""
    words = {"1": {"text": "warning", "color": "orange"}, "2": {"text": worst, "color": "red"}}
    severity = {
        "mappings": [{"type": "value", "options": words}],
        "custom.cellOptions": {"type": "color-background"},
        "custom.width": 90,
    }
    targets = queries({None: query}, format="table", range=False, instant=True)
    overrides = [override("/^severity$/", severity)]
    shown = table(title, about, targets, PROMETHEUS, overrides=overrides, empty="None reported", **layout)
    shown["options"]["sortBy"] = [{"displayName": "severity", "desc": True}]
    arrangement = {
        "excludeByName": {"Time": True, "cluster": True},
        "indexByName": {name: position for position, name in enumerate(["Value", *columns])},
        "renameByName": {"Value": "severity", "alertname": "alert"},
    }
    shown["transformations"] = [{"id": "organize", "options": arrangement}]
    return shown


def active_findings(**layout: int) -> Panel:
    about = (
        "What DIAGNOSE reports. Run it for the evidence and the next step. A key or pattern appears as "
        "telemetry.log.keys allows."
    )
    return listing("Active findings", about, FINDINGS, ["kind", "culprit", "store"], "critical", **layout)


def firing_alerts(**layout: int) -> Panel:
    about = (
        "Without the alerts that repeat a finding. Prometheus (port 9090) shows each alert's description and runbook."
    )
    return listing("Firing alerts", about, ALERTS, ["alertname", "node", "store"], "page", **layout)


def muted_findings(**layout: int) -> Panel:
    about = "Findings that DIAGNOSE MUTE hides. They affect neither the status nor the alerts."
    return stat("Muted findings", about, f"sum(max by (cluster) ({MUTED}))", **layout)


def history() -> list[Panel]:
    return [
        timeline(
            "Findings over time",
            "One bar per finding. DIAGNOSE SINCE returns their evidence.",
            "{{kind}} {{culprit}} {{store}}",
            FINDINGS,
            {1: ("warning", "orange"), 2: ("critical", "red")},
            empty="None reported",
        ),
        timeline(
            "Alerts over time",
            "One bar per firing alert.",
            "{{alertname}} {{node}} {{store}}",
            ALERTS,
            {1: ("warning", "orange"), 2: ("page", "red")},
            empty="None reported",
        ),
        graph(
            "Findings started and ended",
            "Counted since each node started. A kind that keeps rising is a recurring problem.",
            {"{{kind}} {{transition}}": "sum by (kind, transition) (hypercache_findings_total) > 0"},
            empty="None reported",
            width=6,
        ),
    ]


def annotation(name: str, colour: str, query: str, title: str, text: str, tags: str) -> dict[str, Any]:
    return {
        "name": name,
        "datasource": PROMETHEUS,
        "enable": True,
        "iconColor": colour,
        "expr": query,
        "titleFormat": title,
        "textFormat": text,
        "tagKeys": tags,
        "step": "5s",
    }


def present(offset: str = "") -> str:
    """The findings of one step. The range catches those shorter than a step, and bridges a brief gap in scrapes."""
    return f"group by ({FINDING}) (max_over_time({ACTIVE}[$__rate_interval]{offset}) > 0)"


def changes(metric: str, text: str, *labels: str, shared: bool = False) -> str:
    """Where a metric has risen since the previous step, with `text` in the label `what`.

    `shared`: all series with the same `labels` report one value, such as a node's before and after its address changed.
    """
    by = f"by ({', '.join(['cluster', *labels])})"
    # A failed scrape ends a series, so the previous step may have no value.
    now, before = metric, f"last_over_time({metric}[1h] offset $__interval)"
    risen = f"group {by} (max {by} ({now}) > max {by} ({before}))" if shared else f"group {by} ({now} > {before})"
    return f'label_replace({risen}, "what", "{text}", "", "")'


NOW, BEFORE = present(), present(" offset $__interval")
# A dot stands for the bar between a command and its subcommand.
ADMINISTRATIVE = "FLUSHALL|FLUSHDB|SWAPDB|FAILOVER|REPLICAOF|SLAVEOF|CLIENT.PAUSE|SCRIPT.FLUSH|BULK.DELETE|BULK.EXPIRE"
ADMINISTRATIVE += "|ACL.SETUSER|ACL.DELUSER|ACL.LOAD|FUNCTION.LOAD|FUNCTION.DELETE|FUNCTION.FLUSH|FUNCTION.RESTORE"
CHANGES = [
    changes("hypercache_config_changes_total", "Configuration changed"),
    changes('hypercache_store_changes_total{change!="refused"}', "Store", "change"),
    changes(f'hypercache_commands_total{{command=~"{ADMINISTRATIVE}"}}', "Command", "command", "node"),
    changes('process_start_time_seconds{job="hypercache"}', "Node restarted", "node", shared=True),
    changes("hypercache_cluster_term", "Raft election", shared=True),
]
# Lines, not regions: a finding that lasts would paint every graph.
ANNOTATIONS = [
    annotation(
        "Finding starts", "orange", f"{NOW} unless {BEFORE}", "Started: {{kind}}", "{{culprit}}", "kind,store"
    ),
    annotation(
        "Finding ends",
        "green",
        # A finding has not ended if no node evaluates it.
        f"({BEFORE} unless {NOW}) and on (cluster) {MUTED}",
        "Ended or muted: {{kind}}",
        "{{culprit}}",
        "kind,store",
    ),
    annotation(
        "Changes",
        "blue",
        " or ".join(CHANGES),
        "{{what}}",
        "DIAGNOSE SINCE and the audit log have the client and the details.",
        "command,change,node",
    ),
]
