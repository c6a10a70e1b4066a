"""Tables of metrics, log lines and spans."""

from collections.abc import Sequence
from typing import Any

from links import TRACE_OF_LINE
from panels import ELASTICSEARCH, GREY, INSTANT, TEMPO, Panel, override, panel, queries, states

LEVELS = {"ERROR": "red", "WARN": "orange", "INFO": "blue", "DEBUG": GREY}
OF_NODES = " AND service.node.name:/${node:regex}/"
WRAPPED = {"custom.wrapText": True}
HIDDEN = {"custom.hideFrom.viz": True}
TIME = {"unit": "time:MM-DD HH:mm:ss", "custom.width": 125}
# A transformation's name and options.
Step = tuple[str, dict[str, Any]]
# The heading of a column and its field options.
Columns = dict[str, tuple[str, dict[str, Any]]]
# An identifier that only serves as a link.
OPEN = {"custom.width": 70, "mappings": [{"type": "regex", "options": {"pattern": "^.+$", "result": {"text": "Open"}}}]}
TRACE_COLUMN: Columns = {"trace.id": ("Trace", OPEN | {"links": [TRACE_OF_LINE]})}


def wide(pixels: int) -> dict[str, Any]:
    return {"custom.width": pixels}


def whole(constant: str) -> Step:
    """Partitions a table by a column with one value. That drops a table without rows, which would be a bare header."""
    return "partitionByValues", {"fields": [constant], "naming": {"asLabels": False}}


def table(
    title: str,
    about: str,
    targets: list[dict[str, Any]],
    columns: Columns,
    before: Sequence[Step] = (),
    **rest: Any,
) -> Panel:
    """Shows the fields in `columns` in that order, after the transformations in `before`."""
    arrangement = {
        "indexByName": {field: position for position, field in enumerate(columns)},
        "renameByName": {field: heading for field, (heading, _) in columns.items()},
    }
    chosen = {"include": {"names": list(columns)}}
    transformations = [*before, ("filterFieldsByName", chosen), ("organize", arrangement)]
    overrides = [override(f"/^{heading}$/", options) for heading, options in columns.values() if options]
    defaults = {"custom": {"align": "auto", "cellOptions": {"type": "auto"}, "inspect": False, "minWidth": 70}}
    options = {"showHeader": True, "cellHeight": "sm"}
    return panel(
        "table", title, about, targets, defaults, options, overrides=overrides, transformations=transformations, **rest
    )


def figures(
    title: str, about: str, labels: dict[str, int], columns: dict[str, tuple[str, str]], order: str = "", **rest: Any
) -> Panel:
    """Current figures, with a row for each combination of `labels`, the largest value of the column `order` first.

    `labels` is {label: width in pixels}, and `columns` is {heading: (expression, unit)}.
    """
    targets = queries({name: query for name, (query, _) in columns.items()}, format="table", **INSTANT)
    shown: Columns = {
        label: ("Pattern" if label == "prefix" else label.replace("_", " ").capitalize(), wide(width) | WRAPPED)
        for label, width in labels.items()
    }
    for target, (heading, (_, unit)) in zip(targets, columns.items(), strict=True):
        shown[f"Value #{target['refId']}"] = (heading, {"unit": unit} | ({"decimals": 1} if unit == "ops" else {}))
    built = table(title, about, targets, shown, before=[("merge", {}), whole("Time")], **rest)
    if order:
        built["options"]["sortBy"] = [{"displayName": order, "desc": True}]
    return built


def log_query(query: str, metric: dict[str, Any], *groups: dict[str, Any]) -> dict[str, Any]:
    target = {"refId": "A", "datasource": ELASTICSEARCH, "query": query + OF_NODES, "timeField": "@timestamp"}
    return target | {"metrics": [{"id": "1", **metric}], "bucketAggs": list(groups)}


def log_lines(title: str, about: str, query: str, empty: str, extra: Columns | None = None, **rest: Any) -> Panel:
    """The newest lines that a Lucene query finds on the selected nodes."""
    level = {"mappings": states({name: (name, colour) for name, colour in LEVELS.items()}), **wide(70)}
    columns: Columns = {
        "@timestamp": ("Time", TIME),
        "log.level": ("Level", level | {"custom.cellOptions": {"type": "color-text"}}),
        "service.node.name": ("Node", wide(100) | WRAPPED),
        "message": ("Message", WRAPPED),
        **(extra or {"event.action": ("Action", wide(210) | WRAPPED)}),
    }
    target = log_query(query, {"type": "raw_data", "settings": {"size": "100"}})
    return table(title, about, [target], columns, empty=empty, **rest)


def spans(title: str, about: str, condition: str, **rest: Any) -> Panel:
    """The newest commands whose span meets a TraceQL condition."""
    attributes = {
        "resource.service.node.name": ("Node", wide(90) | WRAPPED),
        "span.hypercache.client.name": ("Client", WRAPPED),
        "span.hypercache.store": ("Store", wide(100) | WRAPPED),
        "span.hypercache.key.pattern": ("Pattern", WRAPPED),
        "span.hypercache.key.hash": ("Key hash", wide(165)),
        "span.hypercache.key.prefix": ("Key prefix", WRAPPED),
        "span.hypercache.key.text": ("Key", WRAPPED),
        "span.error.type": ("Error", wide(110) | WRAPPED),
    }
    chosen = 'resource.service.node.name=~"${node:pipe}" && span.db.operation.name!="PIPELINE"'
    query = f"{{{chosen} && {condition}}} | select(name, duration, {', '.join(attributes)})"
    # Without the hint, Tempo returns the first spans that it finds.
    target = {"refId": "A", "datasource": TEMPO, "queryType": "traceql", "query": query + " with (most_recent=true)"}
    columns: Columns = {
        "Start time": ("Time", TIME),
        "Name": ("Command", wide(120) | WRAPPED),
        "Duration": ("Duration", wide(90)),
        **{attribute.split(".", 1)[1]: column for attribute, column in attributes.items()},
        "Span ID": ("Trace", OPEN),
        "traceIdHidden": ("traceIdHidden", HIDDEN),
    }
    newest = ("sortBy", {"sort": [{"field": "Start time", "desc": True}]})
    zero = {"left": {"matcher": {"id": "byName", "options": "Duration"}}, "operator": "*", "right": {"fixed": "0"}}
    constant: Step = ("calculateField", {"mode": "binary", "binary": zero, "alias": "zero"})
    before: list[Step] = [newest, constant, whole("zero")]
    return table(title, about, [target | {"limit": 20, "spss": 1, "tableType": "spans"}], columns, before, **rest)
