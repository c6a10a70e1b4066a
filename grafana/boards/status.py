"""The overall status and the list of incidents.

One node reports the findings of the whole cluster, so the node and store filters do not apply. Applications choose
parts of a headline, so it appears only where Grafana shows plain text, and never in a link.
"""

from typing import Any

from panels import GREY, INSTANT, Panel, queries, stat, states
from promql import first_of, labelled, spelled
from tables import HIDDEN, WRAPPED, table, wide

UP = 'up{job="hypercache"}'
DOWN = f"({UP} == 0)"
# Only the node that evaluates findings has this series.
MUTED = "hypercache_findings_muted"
RULES = "slo:hypercache_budget:ratio"
FINDING = "cluster, kind, store, culprit"
RUNBOOK = "d/hc-runbooks?var-alert="


def incidents(where: str = "") -> str:
    return f'hypercache_finding_active{{incident!="false"{where and ","}{where}}}'


def alerts(severity: str) -> str:
    """Leaves out the alerts that repeat a finding or `DOWN`, and those of other programs in the same Prometheus."""
    firing = f'alertstate="firing",severity="{severity}"'
    without_targets = f'ALERTS{{{firing},alertname="AllNodesMissing"}}'
    return f'(ALERTS{{{firing},alertname!~"Finding.*|NodeDown"}} and on (cluster) {UP} or {without_targets})'


CRITICAL, WARNING = (incidents(f'severity="{severity}"') for severity in ("critical", "warning"))
PROBLEMS = f"({incidents()} or {alerts('page')} or {alerts('warning')} or {DOWN})"
# Silence means health only while findings and alert rules are being evaluated.
ALL_WELL = f"(group({MUTED}) and on () {RULES} and on () {UP} unless on () {PROBLEMS})"
COMMANDS = "sum(rate(hypercache_client_latency_seconds_count[$__rate_interval]))"
STATES = {
    0: ("UNKNOWN", GREY),
    1: ("HEALTHY", "semi-dark-green"),
    2: ("WARNING", "dark-orange"),
    3: ("CRITICAL", "red"),
    4: ("NODE DOWN", "red"),
}


def counted(series: str, one: str, several: str) -> str:
    """The reason `one` of a single series, or else `several`, in which `{n}` is their number."""
    single = f"{labelled(series, reason=one)} and on () count({series}) == 1"
    return f"({single}) or on () {labelled(spelled(n=f'count({series})'), reason=several)}"


def trouble(findings: str, severity: str) -> str:
    """Names a finding or an alert of one severity, and counts all others."""
    finding = labelled(first_of(findings, "who", "actor", "culprit", "cluster"), reason="{kind}: {who}")
    reasons = f"{finding} or on () {labelled(alerts(severity), reason='Alert {alertname}')}"
    worst = f"topk(1, group by (reason) ({reasons}))"
    others = spelled(n=f"count({PROBLEMS}) - 1 > 0")
    return f"{labelled(f'{worst} * on () group_left (n) {others}', reason='{reason} (+{n} more)')} or on () {worst}"


def status(**layout: Any) -> Panel:
    idle = labelled(f"{ALL_WELL} unless on () {COMMANDS} > 0", reason="No incidents, and no commands")
    busy = counted(f"({UP} and on () {ALL_WELL})", "No incidents", "No incidents on {n} nodes")
    reasons = [
        (4, counted(DOWN, "{node} does not respond", "{n} nodes do not respond")),
        (3, trouble(CRITICAL, "page")),
        (2, trouble(WARNING, "warning")),
        (1, f"{idle} or on () ({busy})"),
        (0, labelled(f"{UP} unless on () {MUTED}", reason="No node reports findings")),
        (0, labelled(UP, reason="The alert rules are not loaded")),
        (0, labelled("vector(1)", reason="Prometheus scrapes no node")),
    ]
    return stat(
        "Status",
        "The worst of the nodes, the incidents and the alerts, whatever the filters select.",
        " or on () ".join(f"{value} * group by (reason) ({reason})" for value, reason in reasons),
        unit="none",
        legend="{{reason}}",
        lit=True,
        needs_node=False,
        words=STATES,
        **layout,
    )


def rows(rank: int, series: str, state: str, text: str, remedy: str = "", link: str = "", url: str = "") -> str:
    """Rows of the incident list. The values of `series` are from 0 to 1, and order the rows of one rank."""
    labels = {"state": state, "text": text, "remedy": remedy, "link": link, "url": url}
    worded = labelled(series, **{name: template for name, template in labels.items() if template})
    return f"{rank} + max by ({', '.join(name for name, it in labels.items() if it)}) ({worded})"


def rare_first(series: str, label: str) -> str:
    """Many rows of one kind must not push the only row of another kind out of sight."""
    return f"({series} / on ({label}) group_left () count by ({label}) ({series}))"


def with_console(series: str) -> str:
    """Adds the label `url` of a running node's console."""
    console = "topk by (cluster) (1, hypercache_console_info)"
    return f"({series} * on (cluster) group_left (url) {console} or ignoring (url) {series})"


def problem_rows() -> list[str]:
    found = []
    for rank, severity, findings, alerting in [(80, "critical", CRITICAL, "page"), (60, "warning", WARNING, "warning")]:
        # A node of the previous release exports no headline.
        worded = first_of(labelled(findings, plain="{kind}: {culprit}"), "text", "headline", "plain")
        ranked = with_console(rare_first(worded, "kind"))
        found.append(rows(rank + 2, ranked, severity, "{text}", "{remedy}", "Console", "{url}/#/incidents"))
        firing = first_of(rare_first(alerts(alerting), "alertname"), "where", "peer", "node", "store", "cluster")
        text, remedy = "Alert {alertname} fires for {where}.", "Follow the alert's runbook."
        found.append(rows(rank, firing, severity, text, remedy, "Runbook", RUNBOOK + "{alertname}"))
    reported = labelled(incidents('kind="node-missing"'), node="{culprit}")
    silent = f"({DOWN} unless on (cluster, node) {reported})"
    text, remedy = "{node} does not respond to Prometheus.", "Check that its process runs, and read the end of its log."
    return [rows(90, silent, "critical", text, remedy, "Runbook", RUNBOOK + "NodeDown"), *found]


def past_rows() -> list[str]:
    """Left out during an incident, so that they are not mistaken for it."""
    seen = f"max by ({FINDING}, headline) (max_over_time(timestamp({incidents('headline!=""')})[1h:5s]))"
    ended = f"topk(3, topk by ({FINDING}) (1, {seen}) unless on () {PROBLEMS})"
    minutes = f"ceil((time() - {ended}) / 60)"
    aged = f'count_values by ({FINDING}, headline) ("minutes", {minutes})'
    newest_first = f"({aged} / on ({FINDING}, headline) group_left () (time() - {ended}))"
    remedy = "Last reported {minutes} min ago."
    return [rows(20, with_console(newest_first), "ended", "{headline}", remedy, "Console", "{url}/#/incidents")]


def percent_good(slo: str) -> str:
    return f'floor(10000 * (1 - max(cluster:hypercache_slo_bad_commands:ratio_rate1h{{slo="{slo}"}}))) / 100'


def fact_rows() -> list[str]:
    """What a healthy cluster is doing."""
    objectives = spelled(succeeded=percent_good("availability"), fast=percent_good("latency"))
    missed = f"cluster:hypercache_slo_bad_commands:ratio_rate1h > on (slo) group_left () {RULES}"
    met = "In the last hour, {succeeded}% of commands succeeded, and {fast}% took at most 5 ms."
    replicas = 'max(hypercache_cluster_replicas{state="%s"})'
    whole = spelled(nodes=f"count({UP})", replicas=replicas % "in_sync", missing=replicas % "missing")
    held = spelled(
        keys='sum(hypercache_store_keys{kind="all"})',
        stores='count(sum by (store) (hypercache_store_keys{kind="all"}) > 0) or vector(0)',
        connections="sum(hypercache_connections)",
    )
    persisted = "hypercache_wal_state or hypercache_snapshot_running"
    facts = [
        (9, f"{objectives} and on () {missed}", "note", met, "The objectives are 99.9% and 99%."),
        (8, spelled(n=f"sum(max by (cluster) ({MUTED})) > 0"), "note", "Muted findings: {n}.", "DIAGNOSE lists them."),
        (7, f"{objectives} unless on () {missed}", "ok", met, ""),
        (6, whole, "ok", "Nodes up: {nodes}. Replicas in sync: {replicas}. Replicas missing: {missing}.", ""),
        (5, held, "ok", "Keys: {keys}. Stores in use: {stores}. Connections: {connections}.", ""),
        (4, f"group({persisted})", "ok", "Persistence is on, and no node reports a disk problem.", ""),
        (4, f"absent({persisted})", "note", "No store is persisted.", "A restart of all nodes loses every key."),
    ]
    return [rows(rank, f"({series} and on () {ALL_WELL})", *words) for rank, series, *words in facts]


def incident_list(**layout: Any) -> Panel:
    demo = rows(40, "(loadgen_incident > 0)", "demo", "{description}", "The load generator does this on purpose.")
    well = with_console(f"(group by (cluster) ({UP}) and on () {ALL_WELL})")
    quiet = rows(30, f"topk(1, {well})", "ok", "There is no incident, and no alert fires.", "", "Console", "{url}/")
    parts = [*problem_rows(), demo, quiet, *past_rows(), *fact_rows()]
    colours = {"critical": "red", "warning": "orange", "demo": "purple", "ok": "green", "note": "blue", "ended": GREY}
    state = {"mappings": states({name: (name.upper(), colour) for name, colour in colours.items()})}
    link = {"title": "Open", "url": "${__data.fields.url:raw}", "targetBlank": True}
    shown = table(
        "Incidents",
        "What DIAGNOSE reports and the firing alerts, the worst first, with what to do. Otherwise, the incidents of "
        "the last hour. The filters do not apply. Keys and patterns appear as telemetry.log.keys allows.",
        queries({None: " or ".join(f"({part})" for part in parts)}, format="table", **INSTANT),
        {
            "state": ("State", state | wide(90) | {"custom.cellOptions": {"type": "color-text"}}),
            "text": ("Incident", WRAPPED),
            "remedy": ("Remedy", WRAPPED | {"noValue": " "}),
            "link": ("Link", wide(85) | {"links": [link], "noValue": " "}),
            "url": ("url", HIDDEN),
        },
        before=[("sortBy", {"sort": [{"field": "Value", "desc": True}]})],
        empty="Nothing is reported. The Status tile says why.",
        **layout,
    )
    shown["options"]["showHeader"] = False
    return shown
