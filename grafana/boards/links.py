"""Where a panel leads: to another dashboard with the same time and choices, to traces, to log lines."""

import json
import re
import urllib.parse

from panels import ELASTICSEARCH, SOURCES, TEMPO

VARIABLE = re.compile(r"(\$\{[^}]+\})")


# What one wants to know of a number: the dashboard that tells, and how the link is called.
BOARDS = {
    "performance": "Performance dashboard",
    "errors": "Errors dashboard",
    "effectiveness": "Cache Effectiveness dashboard",
    "keyspace": "Keyspace dashboard",
    "capacity": "Capacity Planning dashboard",
    "persistence": "Persistence dashboard",
    "cluster": "Cluster dashboard",
    "logs": "Logs and audit dashboard",
    "telemetry": "Telemetry Pipeline dashboard",
}


def to(name, *labels):
    """To a dashboard, with the same time and choices. `labels`: node or store, of the series that was clicked alone."""
    chosen = [f"var-{one}=${{__field.labels.{one}}}" if one in labels else f"${{{one}:queryparam}}" for one in ("node", "store")]
    chosen += [f"${{{name}:queryparam}}" for name in SOURCES]
    return {"title": BOARDS[name], "url": f"/d/hc-{name}?" + "&".join(["${__url_time_range}", *chosen])}


def traces(title, query):
    """To a search with TraceQL."""
    search = {"queryType": "traceql", "query": query, "limit": 50, "tableType": "traces"}
    return {"title": title, "targetBlank": True, "url": explore(TEMPO, search)}


def logs(title, query):
    """To log lines, with a query in the syntax of Lucene."""
    lines = {"id": "1", "type": "logs", "settings": {"limit": "500"}}
    search = {"query": query, "metrics": [lines], "bucketAggs": [], "timeField": "@timestamp"}
    return {"title": title, "targetBlank": True, "url": explore(ELASTICSEARCH, search)}


def explore(source, search):
    query = {"refId": "A", "datasource": source, **search}
    pane = {"datasource": source["uid"], "queries": [query], "range": {"from": "${__from}", "to": "${__to}"}}
    text = json.dumps({"one": pane}, separators=(",", ":"))
    # Grafana fills in its variables only where they are spelled out.
    encoded = "".join(part if VARIABLE.match(part) else urllib.parse.quote(part, safe="") for part in VARIABLE.split(text))
    return f"/explore?schemaVersion=1&orgId=1&panes={encoded}"


SLOW_TRACES = traces("Slow traces", '{resource.service.name="hypercache" && kind=server && duration>5ms}')
FAILED_TRACES = traces("Failed traces", '{resource.service.name="hypercache" && status=error}')
LOG_OF_NODE = logs("Logs for this node", 'service.node.name:"${__field.labels.node}"')
TRACE_OF_LINE = traces("Open the trace", "${__value.raw}")
