"""Checks the text of every Prometheus panel for a real cluster: empty, healthy, with a stopped node, and restarted."""

import argparse
import contextlib
import functools
import os
import pathlib
import re
import sys
import tempfile
import time

import local_prometheus
from dashboard_panels import BOARDS, expand, prometheus_panels
from dashboard_text import Result, Text, faults, install, text_of
from harness.cluster import Cluster
from harness.network import Loopback
from reconcile_client import RespClient, call

HOME = "system-overview"
# Seconds. A scrape that takes longer fails.
INTERVAL = int(os.environ.get("SCRAPE_INTERVAL", "1"))
# The range of rate(), as Grafana chooses it, and the time range of the healthy states.
WINDOW = 4 * INTERVAL
# A node that a busy machine stalls must not fail over.
SETTINGS = {"sharded": False, "election_timeout": "5s"}
# Each state is defined by the raw series, so that the dashboards' own queries do not decide when they are read.
HEALTHY = [
    f"count(min_over_time(up[{WINDOW + INTERVAL}s]) == 1 and up offset {WINDOW}s) == 3",
    f"count(min_over_time(hypercache_cluster_ok[{WINDOW + INTERVAL}s]) == 1) == 3",
    "hypercache_findings_muted",
    "slo:hypercache_budget:ratio",
    f"absent_over_time(hypercache_finding_active[{WINDOW + INTERVAL}s])",
    # Rules are evaluated every five seconds.
    f'absent_over_time(ALERTS{{alertstate="firing"}}[{WINDOW + 5}s])',
]
TRAFFIC = [
    f'rate(hypercache_errors_total{{error_type="WRONGTYPE"}}[{WINDOW}s]{offset}) > 0'
    for offset in ("", f" offset {WINDOW}s")
]
STOPPED = [
    "count(up == 1) == 2",
    f"max_over_time(up[{WINDOW + INTERVAL}s]) == 0",
    'ALERTS{alertname="NodeDown",alertstate="firing"}',
    'hypercache_finding_active{kind="node-missing",severity="critical"}',
]


class Reading:
    """All dashboards for one time range and node filter."""

    def __init__(self, name: str, prometheus: local_prometheus.Prometheus, start: int, end: int, node: str = ".+"):
        self.name, self.prometheus, self.start, self.end = name, prometheus, start, end
        self.variables = {"node": node, "__range": f"{end - start}s", "__interval": "1s"}
        self.texts: dict[tuple[str, str], Text] = {}
        self.failures: list[str] = []
        for board, panel in prometheus_panels():
            results = [self.result(target["expr"], target["instant"]) for target in panel["targets"]]
            text = self.texts[board, panel["title"]] = text_of(panel, results, start, end)
            self.failures += [f"{board} / {panel['title']}: {fault}" for fault in faults(panel, text)]

    def result(self, expression: str, instant: bool = False) -> Result:
        query = expand(expression, f"{WINDOW}s", **self.variables)
        if instant:
            return self.prometheus.get("query", query=query, time=self.end)["result"]
        return self.prometheus.get("query_range", query=query, start=self.start, end=self.end, step=1)["result"]

    def expect(self, board: str, title: str, pattern: str, name: str | None = None, colour: str | None = None) -> None:
        """Matches the panel's message, or the texts of the item `name` (by default, of all), joined by commas."""
        text = self.texts[board, title]
        items = [item for item in text.items if name in (None, item.name.strip())]
        shown = text.message or ", ".join(one for item in items for one in item.texts)
        colours = [one for item in items for one in item.colours[-1:]]
        if not re.fullmatch(pattern, shown) or (colour and set(colours) != {colour}):
            where = " / ".join(filter(None, [board, title, name]))
            self.failures.append(f"{where}: expected {pattern!r} ({colour or 'any colour'}), got {shown!r} {colours}")

    def report(self, verbose: bool) -> bool:
        lines = [f"{'FAIL' if self.failures else 'ok  '}  dashboards: {self.name} ({len(self.texts)} panels)"]
        if verbose:
            lines += [f"{' / '.join(key)}: {text.message or text.by_name()}" for key, text in self.texts.items()]
        print("\n        ".join(lines + self.failures), flush=True)
        return not self.failures


def expect_healthy(reading: Reading) -> None:
    reading.expect(HOME, "Status", "HEALTHY", colour="green")
    reading.expect(HOME, "Node status", "UP, UP, UP", colour="green")
    reading.expect(HOME, "Disk status", "HEALTHY", colour="green")
    for title in ("Active findings", "Firing alerts", "Findings over time", "Alerts over time", "Evictions"):
        reading.expect(HOME, title, "None reported")
    reading.expect("cluster", "Node status", "up, up, up", colour="green")
    reading.expect("cluster", "Cluster health", "healthy, healthy, healthy", colour="green")
    reading.expect("cluster", "Raft leader", "(follower, )*leader(, (follower|leader))*")
    reading.expect("capacity-planning", "Memory pressure level", "normal, normal, normal", colour="green")


def expect_empty(reading: Reading) -> None:
    expect_healthy(reading)
    reading.expect(HOME, "Hit ratio", "No data", colour="#808080")
    reading.expect(HOME, "Errors by error code", "None reported")
    reading.expect("capacity-planning", "Keys by store", "0, 0", "default")


def expect_traffic(reading: Reading) -> None:
    expect_healthy(reading)
    reading.expect(HOME, "Throughput", r"(?!0 )[\d.]+K? ops/s")
    reading.expect(HOME, "Hit ratio", r"\d+\.\d%")
    reading.expect(HOME, "Command latency", r"[\d.]+ [nµm]?s", "p99")
    reading.expect(HOME, "Errors by error code", r"[\d.]+ ops/s", "WRONGTYPE")


def expect_stopped(reading: Reading, node: str, running: str) -> None:
    reading.expect(HOME, "Status", "NODE DOWN", colour="red")
    reading.expect(HOME, "Node status", "DOWN", node, "red")
    reading.expect(HOME, "Node status", "UP", running, "green")
    reading.expect(HOME, "Disk status", "NODE DOWN", colour="#808080")
    reading.expect(HOME, "Active findings", ".*node-missing.*", "kind")
    reading.expect(HOME, "Active findings", ".*critical.*", "severity")
    reading.expect(HOME, "Firing alerts", ".*NodeDown.*", "alert")
    reading.expect(HOME, "Firing alerts", ".*page.*", "severity")
    reading.expect(HOME, "Alerts over time", "page", f"NodeDown {node}", "red")
    # One series has ended, and the other has become idle.
    reading.expect(HOME, "Throughput by node", "-", node)
    reading.expect(HOME, "Errors by error code", "-", "WRONGTYPE")
    reading.expect("cluster", "Node status", ".*up, down", node, "red")
    reading.expect("cluster", "Replication spool", r"-, [\d.]+ \w*B", node)


def expect_nothing(reading: Reading) -> None:
    for title in ("Status", "Node status", "Throughput"):
        reading.expect(HOME, title, "No data", colour="#808080")
    reading.expect("cluster", "Node status", "No data", colour="#808080")


def expect_restart(reading: Reading, node: str) -> None:
    (changes,) = (one for one in BOARDS[HOME]["annotations"]["list"] if one["name"] == "Changes")
    marks = [(series["metric"], len(series["values"])) for series in reading.result(changes["expr"])]
    restarts = [(labels["node"], count) for labels, count in marks if labels["what"] == "Node restarted"]
    if restarts != [(node, 1)]:
        reading.failures.append(f"expected one restart annotation for {node}, got {restarts}")
    reading.expect("cluster", "Node status", ".*up, down, up.*", node)


def send_traffic(client: RespClient) -> None:
    """Hits, a miss and a WRONGTYPE error."""
    call(client, "SET", "key", "text")
    for _ in range(20):
        call(client, "GET", "key")
    call(client, "GET", "missing")
    call(client, "LPUSH", "key", "item")


def check(cluster: Cluster, prometheus: local_prometheus.Prometheus, verbose: bool) -> bool:
    started = int(time.time())
    cluster.wait_until_whole(120)
    time_when = functools.partial(prometheus.time_when, lag=INTERVAL + 1)
    idle = time_when(HEALTHY)
    first, _, last = cluster.nodes
    running, stopped, client = first.name, last.name, RespClient(first.resp, "default")
    busy = time_when(HEALTHY + TRAFFIC, meanwhile=lambda: send_traffic(client))
    last.stop(60)

    def read(name: str, start: int, end: int, node: str = ".+") -> Reading:
        readings.append(Reading(name, prometheus, start, end, node))
        return readings[-1]

    # These readings use the time until the alert fires.
    readings: list[Reading] = []
    expect_nothing(read("before the first scrape", started - 120, started - 60))
    expect_empty(read("an empty cluster", idle - WINDOW, idle))
    expect_traffic(read("a healthy cluster", busy - WINDOW, busy))
    down = time_when(STOPPED)
    last.start()
    expect_stopped(read("a stopped node", started, down), stopped, running)
    alone = read("only the stopped node selected", down - WINDOW, down, stopped)
    alone.expect(HOME, "Status", "NODE DOWN", colour="red")
    alone.expect(HOME, "Throughput", "No data", colour="#808080")
    alone.expect("cluster", "Cluster health", "No cluster data", colour="#808080")
    expect_restart(read("a restarted node", started, time_when([f'up{{node="{stopped}"}} == 1'])), stopped)
    return all([reading.report(verbose) for reading in readings])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--node", required=True, help="path of the hypercache binary")
    parser.add_argument("--verbose", action="store_true", help="print the text of every panel")
    options = parser.parse_args()
    install()
    with contextlib.ExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hypercache-dashboards.")))
        persistence = {"mode": "aof+snapshot"}
        cluster = stack.enter_context(Cluster(options.node, directory, Loopback(3), persistence, cluster=SETTINGS))
        addresses = {node.name: node.at["http"] for node in cluster.nodes}
        prometheus = stack.enter_context(local_prometheus.running(directory, addresses, f"{INTERVAL}s"))
        return int(not check(cluster, prometheus, options.verbose))


if __name__ == "__main__":
    sys.exit(main())
