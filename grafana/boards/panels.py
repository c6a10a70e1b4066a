"""The kinds of panel, each with the options that make it readable; what a board says of one is its text and its queries."""

import string

from promql import while_up

# Chosen at the top of a dashboard, so that it can be imported where data sources have other names.
PROMETHEUS = {"type": "prometheus", "uid": "${metrics}"}
TEMPO = {"type": "tempo", "uid": "${traces}"}
ELASTICSEARCH = {"type": "elasticsearch", "uid": "${logs}"}
SOURCES = {"metrics": "prometheus", "traces": "tempo", "logs": "elasticsearch"}


def steps(*colours):
    """Colours from a value on: "green", (0.01, "orange"), …"""
    pairs = [(None, colour) if isinstance(colour, str) else colour for colour in colours]
    return {"mode": "absolute", "steps": [{"color": colour, "value": value} for value, colour in pairs]}


GREEN = steps("green")
GREY = "#808080"
# For values that are neither good nor bad.
NEUTRAL = steps("blue")
# A hint to Tempo, which otherwise tells the first that it finds.
NEWEST = " with (most_recent=true)"
# How far an axis goes at least, by unit: else one of nothing but zeros goes to 100, or to 10,000 %.
REACH = {"s": 1e-5, "bytes": 1024, "Bps": 1000, "percentunit": 0.01}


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
    kind, title, about, targets, defaults, options, *, source=PROMETHEUS, overrides=(), width=None, height=9, links=(), empty=None
):
    """`width`: in 24ths of the screen; else panels share their line. `empty`: what it says where there is nothing to show. That
    also happens while nodes are down or not scraped, so the text may say what was not reported, but not why."""
    defaults, further = dict(defaults), {}
    if links and source is PROMETHEUS:
        defaults["links"] = list(links)
    elif links:
        # Lines and traces have links of their own: these stand at the title.
        further["links"] = list(links)
    if empty:
        defaults["noValue"] = empty
    if kind in ("timeseries", "table"):
        # Grafana also prints noValue in an empty cell, and for a series that has ended. A graph would plot a space as 0.
        overrides = [override("/.*/", {"noValue": "-"}), *overrides]
    return {
        "type": kind,
        "title": title,
        "description": about,
        "datasource": source,
        "targets": targets,
        "fieldConfig": {"defaults": defaults, "overrides": list(overrides)},
        "options": options,
        "gridPos": {"w": width, "h": height},
        **further,
    }


def words_for(values):
    """{0: "DOWN"}: texts in place of numbers."""
    texts = enumerate(values.items())
    return [{"type": "value", "options": {str(value): {"text": text, "index": index}}} for index, (value, text) in texts]


def stat(title, about, query, unit="short", colours=NEUTRAL, words=None, legend=None, lit=False, decimals=None, height=3, needs_node=True, **rest):
    """One number, or one for each series with its `legend`. `lit`: a state, told by the colour behind it. `needs_node`: empty while
    no selected node is up."""
    defaults = {"unit": unit, "thresholds": colours, "mappings": words_for(words or {}), "color": {"mode": "thresholds"}}
    # Grafana shows a missing value in the colour of the lowest threshold, which is often green.
    missing = {"text": rest.pop("empty", "No data"), "color": GREY, "index": len(defaults["mappings"])}
    defaults["mappings"].append({"type": "special", "options": {"match": "null+nan", "result": missing}})
    if needs_node:
        query = while_up(query)
    if decimals is not None:
        defaults["decimals"] = decimals
    options = {
        "colorMode": "background" if lit else "value",
        "graphMode": "none",
        "justifyMode": "auto",
        "orientation": "auto",
        "textMode": "value_and_name" if legend else "auto",
        "wideLayout": True,
        "reduceOptions": {"calcs": ["lastNotNull"], "fields": "", "values": False},
    }
    # A range query would keep showing the last value of a node that is down.
    now = {"range": False, "instant": True}
    return panel("stat", title, about, queries({legend: query}, **now), defaults, options, height=height, **rest)


def beside(names, unit):
    """Series with another unit than the panel's, on an axis of their own."""
    properties = {"unit": unit, "custom.axisPlacement": "right", "custom.axisSoftMax": reach(unit), "custom.fillOpacity": 0}
    return override(names, properties)


def reach(unit):
    return REACH.get(unit, 0.1)


def limit(names=r"/ limit$/"):
    """Series that are a bound of others: dashed."""
    return override(names, {"custom.lineStyle": {"fill": "dash", "dash": [8, 6]}, "custom.fillOpacity": 0})


def override(names, properties):
    return {
        "matcher": {"id": "byRegexp", "options": names},
        "properties": [{"id": name, "value": value} for name, value in properties.items()],
    }


def graph(title, about, named, unit="short", stacked=False, smallest=0, largest=None, height=9, overrides=(), **rest):
    """Lines over time, or areas upon each other. The legend begins with the largest, unless its lines differ in what they mean. At a
    height of nine it shows three of them whole."""
    defaults = {
        "unit": unit,
        "color": {"mode": "palette-classic"},
        "thresholds": GREEN,
        "custom": {
            "drawStyle": "line",
            # On top of others the line of a thin area would be taken for the area.
            "lineWidth": 0 if stacked else 1,
            "fillOpacity": 60 if stacked else 0,
            "showPoints": "never",
            "spanNulls": False,
            "stacking": {"mode": "normal" if stacked else "none", "group": "A"},
        },
    }
    if smallest == 0 and largest is None:
        defaults["custom"]["axisSoftMax"] = reach(unit)
    defaults |= {name: value for name, value in (("min", smallest), ("max", largest)) if value is not None}
    legend = {"displayMode": "table", "placement": "bottom", "showLegend": True, "calcs": ["last", "max"]}
    if height < 8:
        # There is no room for a table.
        legend |= {"displayMode": "list", "calcs": ["last"]}
    elif not overrides:
        legend |= {"sortBy": "Max", "sortDesc": True}
    options = {"legend": legend, "tooltip": {"mode": "multi", "sort": "desc"}}
    return panel("timeseries", title, about, queries(named), defaults, options, height=height, overrides=overrides, **rest)


def durations(title, about, named, overrides=(), **rest):
    """As `graph`, for times of which the longest are a thousand times as long as most."""
    lines = graph(title, about, named, unit="s", smallest=None, overrides=overrides, **rest)
    lines["fieldConfig"]["defaults"]["custom"]["scaleDistribution"] = {"type": "log", "log": 10}
    return lines


def heatmap(title, about, expression, unit="s", **rest):
    """How many took how long, over time; `expression` has one series for each bucket."""
    hidden = {"legend": False, "tooltip": False, "viz": False}
    defaults = {"custom": {"hideFrom": hidden, "scaleDistribution": {"type": "linear"}}}
    colour = {"mode": "scheme", "scheme": "Oranges", "fill": "dark-orange", "steps": 64, "exponent": 0.5, "reverse": False}
    options = {
        "calculate": False,
        "cellGap": 1,
        "cellValues": {"unit": "short"},
        "color": {**colour, "scale": "exponential"},
        "exemplars": {"color": "rgba(120,200,255,0.9)"},
        "filterValues": {"le": 1e-09},
        "legend": {"show": True},
        "rowsFrame": {"layout": "auto"},
        "tooltip": {"mode": "single", "yHistogram": True, "showColorScale": True},
        "yAxis": {"axisPlacement": "left", "reverse": False, "unit": unit},
    }
    targets = queries({"{{le}}": expression}, format="heatmap")
    return panel("heatmap", title, about, targets, defaults, options, **rest)


def timeline(title, about, legend, query, states, empty="No data", **rest):
    """A bar for each series, in the colour of its state. `states`: {value: (text, colour)}."""
    # Grafana shows an error for an empty result, so a time range without any series gets one bar that says `empty`.
    nothing = f"-absent_over_time(({query})[$__range:$__interval] @ end())"
    named = {legend + "{{empty}}": f'({query}) or label_replace({nothing}, "empty", "-", "", "")'}
    results = {
        str(value): {"text": text, "color": colour, "index": index}
        for index, (value, (text, colour)) in enumerate({**states, -1: (empty, GREY)}.items())
    }
    defaults = {
        "custom": {"fillOpacity": 80, "lineWidth": 0},
        # With threshold colours, Grafana discards the mappings and names the states "< 1" and "1+".
        "color": {"mode": "fixed", "fixedColor": GREY},
        "mappings": [{"type": "value", "options": results}],
    }
    options = {
        "alignValue": "left",
        "mergeValues": True,
        "rowHeight": 0.85,
        "showValue": "auto",
        "legend": {"displayMode": "list", "placement": "bottom", "showLegend": False},
        "tooltip": {"mode": "single", "sort": "none"},
    }
    return panel("state-timeline", title, about, queries(named), defaults, options, **rest)


def log_lines(title, about, query, **rest):
    """Lines that a query in the syntax of Lucene finds, the newest first."""
    metric = {"id": "1", "type": "logs", "settings": {"limit": "200"}}
    target = {"refId": "A", "datasource": ELASTICSEARCH, "query": query, "metrics": [metric]}
    target |= {"bucketAggs": [], "timeField": "@timestamp"}
    options = {
        "showTime": True,
        "showLabels": False,
        "showCommonLabels": False,
        "wrapLogMessage": True,
        "prettifyLogMessage": False,
        "enableLogDetails": True,
        "dedupStrategy": "none",
        "sortOrder": "Descending",
    }
    return panel("logs", title, about, [target], {}, options, source=ELASTICSEARCH, **rest)


def counted(query, field, sums, *further):
    """Lines by the value of a field, the ten that have most."""
    metric = {"id": "1", "type": "sum", "field": sums} if sums else {"id": "1", "type": "count"}
    settings = {"size": "10", "order": "desc", "orderBy": "1" if sums else "_count", "min_doc_count": "1"}
    by = {"id": "2", "type": "terms", "field": field, "settings": settings}
    target = {"refId": "A", "datasource": ELASTICSEARCH, "query": query, "metrics": [metric]}
    return {**target, "bucketAggs": [by, *further], "timeField": "@timestamp"}


def log_graph(title, about, query, field, sums=None, **rest):
    """Lines over time by the value of a field; `sums`: a field that is added up instead of counting lines."""
    settings = {"interval": "auto", "min_doc_count": "0"}
    time = {"id": "3", "type": "date_histogram", "field": "@timestamp", "settings": settings}
    lines = graph(title, about, {}, source=ELASTICSEARCH, **rest)
    return lines | {"targets": [counted(query, field, sums, time)]}


def log_table(title, about, query, field, called, sums=None, **rest):
    """The values of a field, `called` by a name for people, that are on most lines."""
    names = [override(f"/^{field}$/", {"displayName": called}), override("/^(Count|Sum)$/", {"displayName": "count"})]
    return table(title, about, [counted(query, field, sums)], ELASTICSEARCH, overrides=names, **rest)


def figures(title, about, columns, **rest):
    """A row for each node, of numbers that hardly change. `columns`: {name: (expression, unit)}."""
    targets = queries({name: query for name, (query, _) in columns.items()}, format="table", range=False, instant=True)
    names = {f"Value #{target['refId']}": name for target, name in zip(targets, columns)}
    units = [override(f"/^{name}$/", {"unit": unit}) for name, (_, unit) in columns.items()]
    shown = table(title, about, targets, PROMETHEUS, overrides=units, **rest)
    shown["transformations"] = [
        {"id": "merge", "options": {}},
        {"id": "organize", "options": {"excludeByName": {"Time": True}, "indexByName": {}, "renameByName": names}},
    ]
    return shown


def trace_table(title, about, query, **rest):
    """Traces that a query in TraceQL finds."""
    target = {"refId": "A", "datasource": TEMPO, "queryType": "traceql", "query": query + NEWEST, "limit": 20, "tableType": "traces"}
    return table(title, about, [target], TEMPO, **rest)


def table(title, about, targets, source, **rest):
    # Narrow enough for all columns to be seen.
    defaults = {"custom": {"align": "auto", "cellOptions": {"type": "auto"}, "inspect": False, "minWidth": 70}}
    return panel("table", title, about, targets, defaults, {"showHeader": True, "cellHeight": "sm"}, source=source, **rest)


def service_map(title, about, **rest):
    target = {"refId": "A", "datasource": TEMPO, "queryType": "serviceMap", "limit": 20, "tableType": "traces"}
    return panel("nodeGraph", title, about, [target], {}, {}, source=TEMPO, **rest)
