"""Checks that the tour tells its story on a cluster like that of docker-compose.yml.

In every round, each marked period must have one incident with the expected culprit, for long enough to be seen in
Grafana. Between them there must be no finding, no alert, and no logged warning or error.
"""

import argparse
import contextlib
import dataclasses
import datetime
import itertools
import json
import pathlib
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable
from typing import Any

import local_prometheus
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
# The story: the kind of each incident, which is also its mark, and its culprit.
CULPRITS = {
    "expensive-client": "report-exporter",
    "queue-stalled": "queue:emails",
    "hot-key": "deal:1000",
    "commands-failing": "coupons",
    "missing-ttl": "recommendation:*",
}
# The incidents that the offered rule must end.
LIMITED = ("expensive-client", "hot-key")
# Three refreshes of a dashboard.
VISIBLE_SECONDS_MIN = 45


@dataclasses.dataclass
class Sample:
    second: int
    # The incident that loadgen marks at this time, or an empty string.
    mark: str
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
    """Asks the nodes in turn for DIAGNOSE, as the console does, until the load ends. Prints each new incident."""
    samples = [Sample(0, "", set())]
    for api in itertools.cycle(apis):
        time.sleep(DIAGNOSE_INTERVAL)
        report = api.ask("/api/diagnose", timeout=30)
        try:
            page = Api(f"http://{metrics}").text("/metrics", timeout=30)
        except OSError:
            if loadgen.poll() is None:
                continue
            break
        mark = "".join(re.findall(r'^loadgen_incident\{phase="(.*?)"', page, re.MULTILINE))
        no_reply = {"kind": "no-reply", "culprit": str(api), "headline": ""}
        incidents: list[dict[str, Any]] = report["findings"] if report else [no_reply]
        headlines = {f"{incident['kind']} {incident['culprit']}": incident["headline"] for incident in incidents}
        second = int(time.time()) - started
        for problem in headlines.keys() - samples[-1].problems:
            print(f"      {second} s: {problem}: {headlines[problem]}", flush=True)
        samples.append(Sample(second, mark, set(headlines)))
    return samples


def recorded(prometheus: local_prometheus.Prometheus, period: range, expression: str, label: str) -> list[Sample]:
    """The values of a label at each step, beside loadgen's mark."""

    def values(expression: str, label: str) -> list[set[str]]:
        reply = prometheus.get("query_range", query=expression, start=period.start, end=period[-1], step=period.step)
        series = [(one["metric"][label], {at for at, _ in one["values"]}) for one in reply["result"]]
        return [{value for value, times in series if at in times} for at in period]

    steps = zip(period, values("loadgen_incident", "phase"), values(expression, label), strict=True)
    return [Sample(at - period.start, "".join(marks), problems) for at, marks, problems in steps]


def logged(directory: pathlib.Path, started: int, diagnoses: list[Sample]) -> list[Sample]:
    """The warnings and errors that the nodes logged before each of the samples."""
    samples = [Sample(sample.second, sample.mark, set()) for sample in diagnoses]
    files = list(directory.rglob("*.ndjson"))
    assert files, "the nodes wrote no log"
    for line in (json.loads(text) for file in files for text in file.read_text().splitlines()):
        second = datetime.datetime.fromisoformat(line["@timestamp"]).timestamp() - started
        if line["log.level"].upper() in ("WARN", "ERROR") and 0 <= second < samples[-1].second:
            next(sample for sample in samples if sample.second > second).problems.add(line["event.action"])
    return samples


def judge(source: str, samples: list[Sample], expected: dict[str, str]) -> Iterable[Result]:
    """One result per period. An unmarked one has no problem. A marked one shows what `expected` has for its mark."""
    for mark, group in itertools.groupby(samples, lambda sample: sample.mark):
        period = list(group)
        seen: dict[str, list[int]] = {}
        for sample in period:
            for problem in sample.problems:
                seen.setdefault(problem, []).append(sample.second)
        passed = bool(mark) or not seen
        if mark in expected and source == "metrics":
            # The metrics also have the symptoms of an incident, and are what Grafana shows.
            times = seen.get(expected[mark], [0])
            passed = times[-1] - times[0] >= VISIBLE_SECONDS_MIN
        elif mark in expected:
            passed = list(seen) == [expected[mark]] and all(len(sample.problems) <= 1 for sample in period)
        problems = ", ".join(f"{problem} {times[0]}-{times[-1]} s" for problem, times in seen.items())
        yield passed, f"{source} {period[0].second}-{period[-1].second} s ({mark or 'healthy'}): {problems or 'none'}"


def check(
    prometheus: local_prometheus.Prometheus, started: int, diagnoses: list[Sample], api: Api, rounds: int
) -> Iterable[Result]:
    period = range(started, int(time.time()), INTERVAL)
    marks = [mark for mark, _ in itertools.groupby(sample.mark for sample in diagnoses)]
    story = [mark for kind in CULPRITS for mark in ("", kind)] * rounds
    yield marks in (story, [*story, ""]), f"each incident follows a healthy period: {marks}"
    yield from judge("DIAGNOSE", diagnoses, {kind: f"{kind} {who}" for kind, who in CULPRITS.items()})
    findings = recorded(prometheus, period, "hypercache_finding_active > 0", "kind")
    yield from judge("metrics", findings, {kind: kind for kind in CULPRITS})
    yield from judge("alerts", recorded(prometheus, period, 'ALERTS{alertstate="firing"}', "alertname"), {})
    history = (api.ask(f"/api/diagnose?since={started}", timeout=30) or {"findings": []})["findings"]
    for kind in LIMITED:
        outcomes = [remedy["outcome"] for one in history if one["kind"] == kind for remedy in one["remedies"]]
        yield outcomes == ["ended"] * rounds, f"outcomes of the rule for {kind}: {outcomes}"
    # Within the budget, BudgetShrinks, which waits for an hour, will not fire either.
    for labels, budget in prometheus.vector("slo:hypercache_budget:ratio"):
        bad = prometheus.value(f'cluster:hypercache_slo_bad_commands:ratio_rate1h{{slo="{labels["slo"]}"}}')
        yield bad is not None and bad <= budget, f"{labels['slo']} SLO: a share of {bad} is bad, and {budget} may be"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--node", required=True, help="path of the hypercache binary")
    parser.add_argument("--loadgen", required=True, help="path of the loadgen binary")
    parser.add_argument("--rate", type=int, default=1000, help="requests per second (default: %(default)s)")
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
        results = [(loadgen.wait() == 0, f"loadgen exited with status {loadgen.returncode}")]
        prometheus.next_scrapes()
        results += check(prometheus, started, diagnoses, apis[0], options.repeat)
        results += judge("log", logged(directory, started, diagnoses), {})
        for passed, text in results:
            print(f"{'ok  ' if passed else 'FAIL'}  {text}")
        return 0 if all(passed for passed, _ in results) else 1


if __name__ == "__main__":
    sys.exit(main())
