"""Writes the dashboards that Grafana is given: python3 grafana/boards. They are changed here, never there."""

import importlib
import json
import pathlib

FOLDER = pathlib.Path(__file__).resolve().parent.parent / "dashboards"
BOARDS = {
    "system-overview": "overview",
    "performance": "performance",
    "errors": "errors",
    "cache-effectiveness": "effectiveness",
    "keyspace": "keyspace",
    "capacity-planning": "capacity",
    "persistence": "persistence",
    "cluster": "cluster",
    "logs": "logs",
    "telemetry": "telemetry",
    "runbooks": "runbooks",
}


def files():
    """Each file's name, and the text that belongs in it."""
    for name, module in BOARDS.items():
        yield f"{name}.json", json.dumps(importlib.import_module(module).BOARD, indent=2, ensure_ascii=False) + "\n"


if __name__ == "__main__":
    for name, text in files():
        (FOLDER / name).write_text(text, encoding="utf-8")
