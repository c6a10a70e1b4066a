"""Reads the generated dashboards, so that tests evaluate the same queries as Grafana."""

import json

from check_dashboards import panels_of
from dashboard_text import ROOT, Panel, text_of

BOARDS = {path.stem: json.loads(path.read_text()) for path in sorted(ROOT.glob("grafana/dashboards/*.json"))}


def panel(board: str, title: str) -> Panel:
    (found,) = (one for one in panels_of(BOARDS[board]["panels"]) if one["title"] == title)
    return found


def prometheus_panels() -> list[tuple[str, Panel]]:
    """Each panel with the name of its dashboard."""
    found = [(name, one) for name, board in BOARDS.items() for one in panels_of(board["panels"])]
    return [(name, one) for name, one in found if one["datasource"]["type"] == "prometheus"]


def tiles() -> list[Panel]:
    return [one for _, one in prometheus_panels() if one["type"] == "stat"]


def query(shown: Panel, legend: str | None = None, window: str = "5m", **variables: str) -> str:
    """The panel's query with this legend, or its first."""
    expression = next(target["expr"] for target in shown["targets"] if legend in (None, target["legendFormat"]))
    return expand(expression, window, **variables)


def expand(expression: str, window: str, **variables: str) -> str:
    """Variables default to all values."""
    values = {"node": ".*", "store": ".*", "command": ".*", "__rate_interval": window, "__range": window, **variables}
    for name, value in values.items():
        expression = expression.replace(f"${name}", value)
    return expression


def display(tile: Panel, value: float | None) -> tuple[str, str]:
    """The text and the colour in which Grafana shows a value. `None` means no data."""
    result = [] if value is None else [{"metric": {}, "value": [0, str(value)]}]
    (shown,) = text_of(tile, [result], 0, 0).items
    return shown.texts[0], shown.colours[0]
