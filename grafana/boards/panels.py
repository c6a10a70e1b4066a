"""The kinds of panel that show metrics, each with the options that make it readable."""

import re
import string
from collections.abc import Sequence
from typing import Any

from promql import while_up

Panel = dict[str, Any]
# Hidden variables choose the data sources, so that a dashboard can be imported where they have other names.
PROMETHEUS = {"type": "prometheus", "uid": "${metrics}"}
TEMPO = {"type": "tempo", "uid": "${traces}"}
ELASTICSEARCH = {"type": "elasticsearch", "uid": "${logs}"}
SOURCES = {"metrics": "prometheus", "traces": "tempo", "logs": "elasticsearch"}


def steps(*colours):
    """Colours from a value on: "green", (0.01, "orange"), …"""
    pairs = [(None, colour) if isinstance(colour, str) else colour for colour in colours]
    return {"mode": "absolute", "steps": [{"color": colour, "value": value} for value, colour in pairs]}


GREY = "#808080"
# For values that are neither good nor bad.
NEUTRAL = steps("text")
# What a panel says if it should have data whenever a node runs. The browser suite fails on it.
NO_DATA = "No data from the nodes"
# How far an axis goes at least, by unit: else one of nothing but zeros goes to 100, or to 10,000 %.
REACH = {"s": 1e-4, "bytes": 1024, "Bps": 1000, "percentunit": 0.01}
PERCENTILE_COLOURS = {"p50": "light-blue", "p99": "purple", "p99.9": "super-light-purple"}
# Red and orange are left for states.
NAME_COLOURS = [
    *("#5794F2", "#37D6C8", "#B877D9", "#C9A15E", "#F272B6"),
    *("#1FA67A", "#B0B8C4", "#2B6BD1", "#7B61FF", "#A8665A"),
    *("#FADE2A", "#E02FCF", "#A8A020", "#9FF0C0", "#4AA8FF"),
    *("#8F8FFF", "#FFC2E2", "#12A5C9", "#D7B8FF", "#A9D83F"),
]
NODE_COLOURS = [NAME_COLOURS[index] for index in (0, 10, 2, 1, 4, 19, 3, 6, 8, 9)]
INSTANT = {"range": False, "instant": True}


def queries(named, **options):
    """{legend: expression} or {legend: (expression, options)} as Grafana keeps them."""
    targets = []
    for letter, (legend, query) in zip(string.ascii_uppercase, named.items()):
        expression, own = query if isinstance(query, tuple) else (query, {})
        targets.append(
            {
                "datasource": PROMETHEUS,
                "editorMode": "code",
                "expr": expression,
                "legendFormat": legend or "__auto",
                "range": True,
                "instant": False,
                **options,
                **own,
                "refId": letter,
            }
        )
    return targets


def panel(
    kind: str,
    title: str,
    about: str,
    targets: list[dict[str, Any]],
    defaults: dict[str, Any],
    options: dict[str, Any],
    *,
    overrides: Sequence[dict[str, Any]] = (),
    transformations: Sequence[tuple[str, dict[str, Any]]] = (),
    width: int | None = None,
    height: int = 8,
    links: Sequence[dict[str, Any]] = (),
    empty: str = NO_DATA,
    interval: str = "",
) -> Panel:
    """`width` is in 24ths of the screen; without it, panels share their line.

    `empty` is the text of a panel without data. It also appears while the nodes are down or not scraped, so it may say
    what was not reported, but not why.
    """
    shown = {
        "type": kind,
        "title": title,
        "description": about,
        "datasource": targets[0]["datasource"],
        "targets": targets,
        # Grafana also prints noValue in an empty cell, and for a series that has ended.
        "fieldConfig": {
            "defaults": defaults | ({"noValue": empty} if empty else {}),
            "overrides": [override("/.*/", {"noValue": "-"})] * (kind in ("timeseries", "table")) + list(overrides),
        },
        "options": options,
        "gridPos": {"w": width, "h": height},
    }
    if interval:
        shown["interval"] = interval
    if transformations:
        shown["transformations"] = [{"id": name, "options": settings} for name, settings in transformations]
    if links and kind == "table":
        # As data links, they would turn every cell into a link.
        shown["links"] = list(links)
    elif links:
        shown["fieldConfig"]["defaults"]["links"] = list(links)
    return shown


def override(names, properties):
    return {
        "matcher": {"id": "byRegexp", "options": names},
        "properties": [{"id": name, "value": value} for name, value in properties.items()],
    }


def states(meanings: dict[Any, tuple[str, str]]) -> list[dict[str, Any]]:
    """Value mappings from {value: (text, colour)}."""
    results = {
        str(value): {"text": text, "color": colour, "index": index}
        for index, (value, (text, colour)) in enumerate(meanings.items())
    }
    return [{"type": "value", "options": results}]


def coloured(colours: dict[str, str]) -> list[dict[str, Any]]:
    """Overrides for series whose names have a meaning, from {regular expression: colour}."""
    return [override(f"/^({name})$/", {"color": {"mode": "fixed", "fixedColor": it}}) for name, it in colours.items()]


def by_name(legends: list[str]) -> list[dict[str, Any]]:
    """Gives a name the same colour in every graph. Grafana's own scheme for that has many shades of white.

    A node's colour follows from the last digit of its number, and any other from the name's initial and length.
    """
    if {"{{node}}", "{{peer}}"} & set(legends):
        return coloured({rf".*{(index + 1) % 10}": colour for index, colour in enumerate(NODE_COLOURS)})
    if any(re.search(r"{{(client|prefix|store|queue|command|error_type)}}", legend) for legend in legends):
        initials = ("[a-eA-E]", "[f-lF-L]", "[m-rM-R]", "[^a-rA-R]")
        names = [f"(?={initial})(.{{5}})*.{{{rest}}}" for initial in initials for rest in range(5)]
        return coloured(dict(zip(names, NAME_COLOURS, strict=True)))
    return coloured({name: colour for name, colour in PERCENTILE_COLOURS.items() if name in legends})


def limit(names: str = r"/limit$/") -> dict[str, Any]:
    """Series that are a bound of others."""
    dashed = {"custom.lineStyle": {"fill": "dash", "dash": [8, 6]}, "custom.fillOpacity": 0}
    return override(names, dashed | {"color": {"mode": "fixed", "fixedColor": GREY}})


def stat(
    title: str,
    about: str,
    query: str,
    unit: str = "short",
    colours: dict[str, Any] = NEUTRAL,
    words: dict[int, tuple[str, str]] | None = None,
    legend: str | None = None,
    lit: bool = False,
    decimals: int | None = None,
    needs_node: bool = True,
    **rest: Any,
) -> Panel:
    """One current value. `lit` colours the background. With `needs_node`, it is empty while no selected node is up."""
    # Grafana shows a missing value in the colour of the lowest threshold, which is often green.
    missing = {"text": rest.get("empty", NO_DATA), "color": GREY, "index": len(words or {})}
    mappings = [*(states(words) if words else []), {"type": "special", "options": {"match": "null+nan", "result": missing}}]
    defaults = {"unit": unit, "thresholds": colours, "mappings": mappings, "color": {"mode": "thresholds"}}
    if decimals is not None:
        defaults["decimals"] = decimals
    options = {
        "colorMode": "background_solid" if lit else "value",
        "graphMode": "none",
        "justifyMode": "center",
        "orientation": "auto",
        "textMode": "value_and_name" if legend else "value",
        # Unless it is a state, the name is the answer, and the value only supports it.
        "text": {"titleSize": 20, "valueSize": 14} if legend and not lit else {"titleSize": 14, "valueSize": 22},
        "wideLayout": False,
        "reduceOptions": {"calcs": ["lastNotNull"], "fields": "", "values": False},
    }
    # A range query would keep showing the last value of a node that is down.
    targets = queries({legend: while_up(query) if needs_node else query}, **INSTANT)
    return panel("stat", title, about, targets, defaults, options, **{"height": 3, **rest})


def graph(
    title: str,
    about: str,
    named: dict[str, Any] | list[dict[str, Any]],
    unit: str = "short",
    stacked: bool = False,
    smallest: float | None = 0,
    largest: float | None = None,
    custom: dict[str, Any] | None = None,
    **rest: Any,
) -> Panel:
    """Lines over time, or stacked areas. `named` is {legend: PromQL}, or the queries of another data source.

    The legend has names only. A last value would make an ended series look current, and a table would hide series.
    """
    drawing = {
        "drawStyle": "line",
        "lineWidth": 1 if stacked else 2,
        "fillOpacity": 50 if stacked else 0,
        "showPoints": "never",
        "spanNulls": False,
        "stacking": {"mode": "normal" if stacked else "none", "group": "A"},
    }
    if smallest == 0 and largest is None:
        drawing["axisSoftMax"] = REACH.get(unit, 1)
    defaults = {"unit": unit, "color": {"mode": "palette-classic"}, "custom": drawing | (custom or {})}
    defaults |= {name: value for name, value in (("min", smallest), ("max", largest)) if value is not None}
    options = {
        "legend": {"displayMode": "list", "placement": "bottom", "showLegend": True, "calcs": []},
        "tooltip": {"mode": "multi", "sort": "desc"},
    }
    rest["overrides"] = [*by_name(list(named) if isinstance(named, dict) else []), *rest.get("overrides", [])]
    return panel("timeseries", title, about, queries(named) if isinstance(named, dict) else named, defaults, options, **rest)


def durations(title: str, about: str, named: dict[str, Any], **rest: Any) -> Panel:
    """A graph of times that span several orders of magnitude."""
    logarithmic = {"scaleDistribution": {"type": "log", "log": 10}, "axisGridShow": False}
    return graph(title, about, named, unit="s", smallest=None, custom=logarithmic, **rest)


def heatmap(title, about, expression, unit="s", **rest):
    """How many took how long, over time; `expression` has one series for each bucket."""
    hidden = {"legend": False, "tooltip": False, "viz": False}
    defaults = {"custom": {"hideFrom": hidden, "scaleDistribution": {"type": "linear"}}}
    colour = {"mode": "scheme", "scheme": "Blues", "fill": "blue", "steps": 64, "exponent": 0.5, "reverse": False}
    options = {
        "calculate": False,
        "cellGap": 1,
        "cellValues": {"unit": "short"},
        "color": {**colour, "scale": "exponential"},
        "filterValues": {"le": 1e-09},
        "legend": {"show": True},
        "rowsFrame": {"layout": "auto"},
        "tooltip": {"mode": "single", "yHistogram": True, "showColorScale": True},
        "yAxis": {"axisPlacement": "left", "reverse": False, "unit": unit},
    }
    targets = queries({"{{le}}": expression}, format="heatmap")
    return panel("heatmap", title, about, targets, defaults, options, **rest)


def timeline(
    title: str,
    about: str,
    query: str,
    meanings: dict[int, tuple[str, str]],
    names: int,
    page: int | None = None,
    empty: str = NO_DATA,
    **rest: Any,
) -> Panel:
    """A bar for each value of the label `row`, and at most `page` at a time.

    `meanings` is {value: (text, colour)}, and `names` is the width of the rows' names in pixels.
    """
    # Grafana shows an error for an empty result, so a time range without any series gets one invisible bar.
    nothing = f"-absent_over_time(({query})[$__range:$__interval] @ end())"
    named = {"{{row}}": f'({query}) or label_replace({nothing}, "row", "{empty}", "", "")'}
    defaults = {
        # Grafana measures the row names too short.
        "custom": {"fillOpacity": 90, "lineWidth": 0, "axisWidth": names},
        # With threshold colours, Grafana discards the mappings and names the states "< 1" and "1+".
        "color": {"mode": "fixed", "fixedColor": GREY},
        "mappings": states(meanings | {-1: (" ", "transparent")}),
    }
    options = {
        "mergeValues": True,
        "rowHeight": 0.7,
        # Short bars would cut their text, so the legend names the colours.
        "showValue": "never",
        "legend": {"displayMode": "list", "placement": "bottom", "showLegend": True},
        "tooltip": {"mode": "single", "sort": "none"},
    }
    if page:
        options["perPage"] = page
    # The legend would list a text for missing values as a state.
    return panel("state-timeline", title, about, queries(named), defaults, options, empty="", **rest)
