"""The text that Grafana's panels show for Prometheus results, computed by grafana/panel_text.js with @grafana/data."""

import atexit
import fcntl
import functools
import json
import os
import pathlib
import re
import subprocess
from dataclasses import dataclass
from typing import Any

ROOT = pathlib.Path(__file__).resolve().parents[2]
SOURCE = ROOT / "scripts/ci/grafana"
Panel = dict[str, Any]
# The "result" of a reply from Prometheus's query API.
Result = list[dict[str, Any]]
# An empty panel cannot know whether the nodes are idle, standalone, down or not scraped.
TRUE_WHEN_EMPTY = re.compile(r"No(ne| [a-z ]+) reported|No ([a-z]+ )?data")
NUMBER = re.compile(r"-?\d[\d.]*(e[-+]\d+)?(%| ?[A-Za-zµ/ ]+)?")
# What Grafana calls a series or a column that the dashboard did not name.
UNNAMED = re.compile(r"\s*|Time|Value\b.*|.*[{}].*")


@dataclass(frozen=True)
class Item:
    """A tile, a legend entry, a timeline's bar or a table's column. `gaps` has its texts where it has no value."""

    name: str
    texts: list[str]
    colours: list[str]
    gaps: list[str]


@dataclass(frozen=True)
class Text:
    """`message` replaces the whole panel."""

    message: str | None
    items: list[Item]

    def by_name(self) -> dict[str, list[str]]:
        return {item.name.strip(): item.texts for item in self.items}


def install() -> pathlib.Path:
    """Installs Grafana's npm packages, unless they are current, and returns their directory."""
    directory = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "grafana").resolve()
    directory.parent.mkdir(parents=True, exist_ok=True)
    # Concurrent suites share the directory.
    with open(f"{directory}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        script = 'source scripts/ci/install-libraries.sh; install_node "$@"'
        subprocess.run(["bash", "-ec", script, "bash", SOURCE, directory], cwd=ROOT, check=True)
    return directory


@functools.cache
def _grafana() -> subprocess.Popen[str]:
    environment = {**os.environ, "NODE_PATH": str(install() / "node_modules")}
    command = ["node", str(SOURCE / "panel_text.js")]
    process = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    atexit.register(process.communicate)
    return process


def text_of(panel: Panel, results: list[Result], start: int, end: int, step: int = 1) -> Text:
    """`results` has one entry for each of the panel's queries. Times are in seconds."""
    process = _grafana()
    assert process.stdin and process.stdout
    # Grafana aligns queries to the step, so the visible range ends within the step after the last sample.
    request = {"panel": panel, "results": results, "start": start, "end": end + step / 2, "step": step}
    print(json.dumps(request), file=process.stdin, flush=True)
    if not (line := process.stdout.readline()):
        raise RuntimeError(f"panel_text.js failed on the panel {panel['title']}")
    reply = json.loads(line)
    return Text(reply["message"], [Item(**item) for item in reply["items"]])


def faults(panel: Panel, text: Text) -> list[str]:
    """The texts that are wrong in any state of the cluster."""
    kind, found = panel["type"], []
    if text.message is not None and not TRUE_WHEN_EMPTY.fullmatch(text.message):
        found.append(f"the empty panel says {text.message!r}")
    names = [item.name for item in text.items]
    if kind != "stat":
        found += [f"a series is named {name!r}" for name in names if UNNAMED.fullmatch(name)]
    found += [f"several series are named {name!r}" for name in set(names) if names.count(name) > 1]
    for item in text.items:
        wrong = [gap for gap in item.gaps if gap != "-"]
        if kind == "timeseries":
            wrong += [one for one in item.texts if one != "-" and not NUMBER.fullmatch(one)]
        elif kind == "state-timeline":
            wrong += [one for one in item.texts if not re.fullmatch("[A-Za-z ]+", one)]
        else:
            wrong += [one for one in item.texts if re.search("NaN|Inf|∞|undefined", one)]
        found += [f"{item.name!r} reads {one!r}" for one in sorted(set(wrong))]
    return found
