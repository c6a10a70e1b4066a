"""Checks that a cluster like that of docker-compose.yml is healthy under the tour, except during its marked incidents.

Each incident must be found in every round, by DIAGNOSE and in Prometheus, and must end before its mark does.
"""

import argparse
import contextlib
import dataclasses
import itertools
import math
import pathlib
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable
from typing import Any

import local_prometheus
from dashboard_panels import BOARDS, display, panel, query
from harness.api import Api
from harness.cluster import Cluster
from harness.network import Loopback
from harness.ports import free_port
from harness.server import RespServer, Server
from otlp_receiver import receiver

PERSISTENCE = {"mode": "aof+snapshot", "fsync": "periodic", "snapshot_interval": "1m"}
COMPOSE = {"max_memory": "320MB", "memory_limit": "512MB", "replication_factor": 3, "cluster_sharded": "false"}
# The scrape and evaluation interval of prometheus/prometheus.yml, and the interval of DIAGNOSE, in seconds.
INTERVAL = 5
DIAGNOSE_INTERVAL = 2
# The finding that each incident must cause, and then those that it may cause, depending on the machine's speed.
FINDINGS = {
    "errors": ["commands-failing", "authentication-failing"],
    "refusals": ["store-full"],
    "hot-key": ["hot-key", "traffic-surge"],
    "expiry": ["stampede", "hot-key", "poor-hit-ratio"],
    # With the evictions that follow, its large replies raise the network traffic for long enough to be a shift.
    "slow-and-large": ["expensive-client", "traffic-surge", "harmful-shift"],
    "evictions": ["needs-memory", "poor-hit-ratio"],
    # The comparison of periods can report the client's CPU time for a few seconds after the rule has lowered it.
    "remedy": ["expensive-client", "harmful-shift"],
}
# The client that the tour limits with the offered rule.
LIMITED_CLIENT = "tour-report"
# The alert that an incident must fire. All others must stay silent, except those for findings.
ALERTS = {"refusals": ["WritesRefused"]}
# Marks that covered most of the tour would make it healthy by definition.
UNMARKED_SHARE_MIN = 0.45


@dataclasses.dataclass
class Sample:
    second: int
    # The phases that loadgen marks at this time.
    marks: set[str]
    problems: set[str]


Result = tuple[bool, str]


def start_nodes(
    stack: contextlib.ExitStack, binary: str, directory: pathlib.Path, standalone: bool
) -> dict[str, RespServer]:
    settings = {**COMPOSE, "log_keys": "plain", "otlp_endpoint": stack.enter_context(receiver(None))}
    variables = {f"HYPERCACHE_{key.upper()}": value for key, value in settings.items()}
    if standalone:
        sections = {"node": {"id": "node-1"}, "persistence": PERSISTENCE}
        server = Server("hypercache", [binary], directory / "node-1", sections=sections, variables=variables)
        return {"node-1": stack.enter_context(server)}
    cluster = Cluster(binary, directory, Loopback(3), PERSISTENCE)
    for node in cluster.nodes:
        node.variables = variables
    stack.enter_context(cluster).wait_until_whole()
    return {node.name: node for node in cluster.nodes}


def watch(loadgen: subprocess.Popen[bytes], metrics: str, apis: list[Api], started: int) -> list[Sample]:
    """Asks the nodes in turn for DIAGNOSE, as the console does, until the load ends. Prints each new finding."""
    samples = [Sample(0, set(), set())]
    for api in itertools.cycle(apis):
        time.sleep(DIAGNOSE_INTERVAL)
        report = api.ask("/api/diagnose", timeout=30)
        try:
            page = Api(f"http://{metrics}").text("/metrics", timeout=30)
        except OSError:
            if loadgen.poll() is None:
                continue
            break
        marks = set(re.findall(r'^loadgen_incident\{phase="(.*?)"', page, re.MULTILINE))
        no_reply = {"kind": "no-reply", "culprit": str(api), "evidence": ""}
        roots: list[dict[str, Any]] = report["findings"] if report else [no_reply]
        findings = [finding for root in roots for finding in (root, *root.get("symptoms", []))]
        second = int(time.time()) - started
        for finding in findings:
            if finding["kind"] not in samples[-1].problems:
                print(f"      {second} s: {finding['kind']} {finding['culprit']}: {finding['evidence']}", flush=True)
        samples.append(Sample(second, marks, {finding["kind"] for finding in findings}))
    return samples


def recorded(prometheus: local_prometheus.Prometheus, period: range, expression: str, label: str) -> list[Sample]:
    """The values of a label at each step, beside the dashboards' annotation."""

    def values(expression: str, label: str) -> list[set[str]]:
        reply = prometheus.get("query_range", query=expression, start=period.start, end=period[-1], step=period.step)
        series = [(one["metric"][label], {at for at, _ in one["values"]}) for one in reply["result"]]
        return [{value for value, times in series if at in times} for at in period]

    annotations = {one["name"]: one for one in BOARDS["system-overview"]["annotations"]["list"]}
    steps = zip(period, values(annotations["Demo incidents"]["expr"], "phase"), values(expression, label), strict=True)
    return [Sample(at - period.start, marks, problems) for at, marks, problems in steps]


def judge(source: str, samples: list[Sample], causes: dict[str, list[str]], rounds: int) -> Iterable[Result]:
    """One result per marked or unmarked period. Each incident must cause its first problem `rounds` times."""
    found = dict.fromkeys(causes, 0)
    for is_marked, group in itertools.groupby(samples, lambda sample: bool(sample.marks)):
        period = list(group)
        marks = list(dict.fromkeys(mark for sample in period for mark in sample.marks))
        seen: dict[str, list[int]] = {}
        for sample in period:
            for problem in sample.problems:
                seen.setdefault(problem, []).append(sample.second)
        for mark in marks:
            if mark in causes and causes[mark][0] in seen:
                found[mark] += 1
        unexplained = set(seen).difference(*(causes.get(mark, []) for mark in marks))
        problems = ", ".join(f"{problem} {times[0]}-{times[-1]} s" for problem, times in seen.items())
        when = f"{period[0].second}-{period[-1].second} s ({', '.join(marks) if is_marked else 'unmarked'})"
        yield not unexplained, f"{source} {when}: {problems or 'none'}"
    for mark, times in found.items():
        if rounds:
            yield times == rounds, f"{source} showed {causes[mark][0]} for {mark} in {times} of {rounds} rounds"


def judge_remedy(prometheus: local_prometheus.Prometheus, period: range, api: Api, rounds: int) -> Iterable[Result]:
    """In each round, the client's findings must end while its rule is in force. The dashboard must show the rule."""
    history = api.ask(f"/api/diagnose?since={period.start}", timeout=30) or {"findings": []}
    limited = [finding for finding in history["findings"] if finding["culprit"] == LIMITED_CLIENT]
    outcomes = [(finding["kind"], remedy["outcome"]) for finding in limited for remedy in finding["remedies"]]
    required, optional = ((kind, "ended") for kind in FINDINGS["remedy"])
    has_ended = [outcome for outcome in outcomes if outcome != optional] == [required] * rounds
    yield has_ended, f"outcomes of the remedy in the history: {outcomes}"
    for title in ("Commands under client rules", "Delay by client rules", "Time until a client rule ends"):
        samples = recorded(prometheus, period, query(panel("performance", title)), "rule")
        rules = {rule for sample in samples for rule in sample.problems}
        yield bool(rules), f"panel {title}: {', '.join(rules) or 'empty'}"


def check(
    prometheus: local_prometheus.Prometheus, started: int, diagnoses: list[Sample], api: Api, rounds: int
) -> bool:
    period = range(started, int(time.time()), INTERVAL)
    results = list(judge("DIAGNOSE", diagnoses, FINDINGS, rounds))
    results += judge_remedy(prometheus, period, api, rounds)
    for source, expression, label, causes, times in (
        ("findings", "hypercache_finding_active > 0", "kind", FINDINGS, rounds),
        ("alerts for findings", 'ALERTS{alertstate="firing",alertname=~"Finding.*"}', "kind", FINDINGS, 0),
        ("other alerts", 'ALERTS{alertstate="firing",alertname!~"Finding.*"}', "alertname", ALERTS, rounds),
    ):
        results += judge(source, recorded(prometheus, period, expression, label), causes, times)
    unmarked = sum(not sample.marks for sample in diagnoses) / len(diagnoses)
    results.append((unmarked >= UNMARKED_SHARE_MIN and not diagnoses[-1].marks, f"unmarked time: {unmarked:.0%}"))
    # Green SLO tiles also mean that BudgetShrinks, which waits for an hour, will not fire.
    for title in ("Status", "Availability (1h)", "Latency ≤ 5 ms (1h)", "Max memory usage", "Disk status"):
        tile = panel("system-overview", title)
        value = prometheus.value(query(tile))
        text, colour = display(tile, value)
        results.append((colour == "green", f"tile {title}: {text or format(value, '.2%')}"))
    for passed, text in results:
        print(f"{'ok  ' if passed else 'FAIL'}  {text}")
    phases = query(panel("performance", "Where the time went"), window=f"{math.ceil(time.time() - started)}s")
    for labels, seconds in prometheus.vector(phases):
        print(f"      mean time in {labels['phase']}: {seconds * 1000:.3f} ms")
    return all(passed for passed, _ in results)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--node", required=True, help="path of the hypercache binary")
    parser.add_argument("--loadgen", required=True, help="path of the loadgen binary")
    parser.add_argument("--rate", type=int, default=3000, help="requests per second (default: %(default)s)")
    parser.add_argument("--repeat", type=int, default=2, help="rounds of the tour (default: %(default)s)")
    parser.add_argument("--standalone", action="store_true", help="use one standalone node instead")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hypercache-demo.")))
        nodes = start_nodes(stack, options.node, directory, options.standalone)
        addresses = {name: str(node.http_address) for name, node in nodes.items()}
        apis = [node.api for node in nodes.values()]
        metrics = f"127.0.0.1:{free_port()}"
        prometheus = stack.enter_context(
            local_prometheus.running(directory, addresses, f"{INTERVAL}s", loadgen=metrics)
        )
        prometheus.next_scrapes()
        started = int(time.time())
        load = ["--scenario=tour", f"--rate={options.rate}", "--connections=24", f"--repeat={options.repeat}"]
        for node in nodes.values():
            load += [f"--target={node.address}", f"--http-target={node.http_address}"]
        load += [f"--metrics-addr={metrics}", "--max-errors=0"]
        loadgen = stack.enter_context(subprocess.Popen([options.loadgen, *load]))
        stack.callback(loadgen.kill)
        diagnoses = watch(loadgen, metrics, apis, started)
        status = loadgen.wait()
        print(f"{'FAIL' if status else 'ok  '}  loadgen exited with status {status}")
        prometheus.next_scrapes()
        return 0 if check(prometheus, started, diagnoses, apis[0], options.repeat) and status == 0 else 1


if __name__ == "__main__":
    sys.exit(main())
