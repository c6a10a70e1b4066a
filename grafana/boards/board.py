"""Puts a dashboard together: what all have in common, and the places of the panels."""

import itertools

from events import INCIDENT_STARTS
from panels import PROMETHEUS, SOURCES

TAG = "hypercache"
BUILT_IN = {
    "builtIn": 1,
    "datasource": {"type": "grafana", "uid": "-- Grafana --"},
    "enable": True,
    "hide": True,
    "iconColor": "rgba(0, 211, 255, 1)",
    "name": "Annotations & Alerts",
    "type": "dashboard",
}
OTHERS = {
    "type": "dashboards",
    "title": "Dashboards",
    "tags": [TAG],
    "asDropdown": True,
    "includeVars": True,
    "keepTime": True,
    "targetBlank": False,
    "icon": "external link",
    "tooltip": "",
    "url": "",
}


def variable(name, metric):
    """A choice of the values that a label has."""
    query = f"label_values({metric}, {name})"
    return {
        "name": name,
        "label": name.capitalize(),
        "type": "query",
        "datasource": PROMETHEUS,
        "query": {"qryType": 1, "query": query, "refId": "PrometheusVariableQueryEditor-VariableQuery"},
        "includeAll": True,
        "multi": True,
        "refresh": 2,
        "sort": 1,
        "regex": "",
        "hide": 0,
        "skipUrlSync": False,
        "options": [],
        "current": {"selected": True, "text": ["All"], "value": ["$__all"]},
    }


def source(name, kind):
    """A choice of the data sources of a kind; the only one, or the default one, at first."""
    return {
        "name": name,
        "label": name.capitalize(),
        "type": "datasource",
        "query": kind,
        "includeAll": False,
        "multi": False,
        "refresh": 1,
        "regex": "",
        # Three more controls would take a second row.
        "hide": 2,
        "skipUrlSync": False,
        "options": [],
        "current": {},
    }


# Without allValue, "All" expands to the values found in Prometheus, so log panels are empty when it is not running.
# Grafana inserts allValue verbatim. Log queries must therefore use a regular expression too: /${node:regex}/.
ANY = {"allValue": ".+"}
NODE = variable("node", 'up{job="hypercache"}') | ANY
STORE = variable("store", 'hypercache_store_keys{node=~"$node"}') | ANY


def row(title):
    return {"type": "row", "title": title, "collapsed": True, "panels": [], "gridPos": {"w": 24, "h": 1}}


def board(uid, title, question, *lines, variables=(NODE, STORE)):
    """`lines`, from top to bottom: lists of panels, and row titles. A title starts a collapsed row that holds the panels
    after it, so only the panels before the first title are open."""
    panels, ids, y = [], itertools.count(1), 0
    section = panels
    for line in lines:
        if isinstance(line, str):
            # A collapsed row is one unit high, whatever it holds.
            y = y if section is panels else panels[-1]["gridPos"]["y"] + 1
            line = [row(line)]
            panels.extend(line)
            section = line[0]["panels"]
        else:
            section.extend(line)
        place(line, y)
        y += max(panel["gridPos"]["h"] for panel in line)
        for panel in line:
            panel["id"] = next(ids)
    return {
        "uid": uid,
        "title": title,
        "description": question,
        "tags": [TAG],
        "schemaVersion": 41,
        "version": 1,
        "editable": True,
        "graphTooltip": 1,
        "refresh": "15s",
        "timezone": "browser",
        "time": {"from": "now-15m", "to": "now"},
        "timepicker": {"refresh_intervals": ["15s", "30s", "1m", "5m", "15m"]},
        "fiscalYearStartMonth": 0,
        "weekStart": "",
        "liveNow": False,
        "links": [OTHERS],
        "annotations": {"list": [BUILT_IN, INCIDENT_STARTS]},
        "templating": {"list": [*variables, *(source(name, kind) for name, kind in SOURCES.items())]},
        "panels": panels,
    }


def place(line, y):
    """Panels without a width share what the others leave of the line."""
    open_ended = [panel for panel in line if panel["gridPos"]["w"] is None]
    left = 24 - sum(panel["gridPos"]["w"] or 0 for panel in line)
    x = 0
    for panel in line:
        position = panel["gridPos"]
        if position["w"] is None:
            position["w"] = left // len(open_ended)
            left -= position["w"]
            open_ended.pop()
        position |= {"x": x, "y": y}
        x += position["w"]
