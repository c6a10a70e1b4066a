"""Reads the generated dashboards, so that tests evaluate the same queries as Grafana."""

import json
import pathlib
from typing import Any

from check_dashboards import panels_of

ROOT = pathlib.Path(__file__).resolve().parents[2]
Panel = dict[str, Any]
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
    values = {"node": ".*", "store": ".*", "__rate_interval": window, "__range": window, **variables}
    for name, value in values.items():
        expression = expression.replace(f"${name}", value)
    return expression


def word(shown: Panel, value: float | None) -> str | None:
    """The text that a panel's value mappings give to a state."""
    states = shown["fieldConfig"]["defaults"]["mappings"][0]["options"]
    return None if value is None else states[f"{value:g}"]["text"]
