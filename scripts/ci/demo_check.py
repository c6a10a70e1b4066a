"""Checks that a cluster like that of docker-compose.yml looks healthy under the default dashboard load."""

import argparse
import contextlib
import math
import pathlib
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import local_prometheus
from alert_drill import together
from cluster_state import Door, wait_until_whole
from dashboard_panels import BOARDS, display, panel, query
from local_server import Server, free_port
from otlp_receiver import receiver

COMPOSE = {"max_memory": "320MB", "memory_limit": "512MB", "replication_factor": 3, "cluster_sharded": "false"}
# The scrape and evaluation interval of prometheus/prometheus.yml, in seconds.
INTERVAL = 5
# Alerts that an incident must fire. All others must stay silent, except those of FINDINGS.
EXPECTED = {"WritesRefused": "refusals"}
# Findings that an incident may cause, depending on the machine's speed. They outlast it, and so do their alerts.
FINDINGS = {
    "evictions": {"needs-memory", "poor-hit-ratio"},
    "expiry": {"stampede"},
    "errors": {"commands-failing"},
    "refusals": {"store-full", "commands-failing"},
    "slow-and-large": {"expensive-client", "big-value"},
    "hot-key": {"hot-key"},
}
# An alert resolves when the incident has left its one-minute rate window.
RESOLVE_SECONDS = 60 + 3 * INTERVAL


def start_node(binary: str, directory: pathlib.Path, settings: dict[str, object]) -> Server:
    command = ["env", *(f"HYPERCACHE_{key.upper()}={value}" for key, value in settings.items()), binary]
    return Server("hypercache", command, directory, "aof+snapshot", rules={"snapshot_interval": "1m"})


def check(prometheus: local_prometheus.Prometheus, started: int) -> bool:
    def active(expression: str, label: str) -> dict[str, list[int]]:
        result = prometheus.get("query_range", query=expression, start=started, end=time.time(), step=INTERVAL)
        return {one["metric"][label]: [at - started for at, _ in one["values"]] for one in result["result"]}

    def periods(times: list[int]) -> str:
        starts, ends = ([at for at in times if at + step not in times] for step in (-INTERVAL, INTERVAL))
        return ", ".join(f"{start}-{end} s" for start, end in zip(starts, ends, strict=True)) or "never"

    annotations = {one["name"]: one for one in BOARDS["system-overview"]["annotations"]["list"]}
    incidents = active(annotations["Demo incidents"]["expr"], "phase")
    alerts = active('count by (alertname) (ALERTS{alertstate="firing",alertname!~"Finding.*"})', "alertname")
    results = [(True, f"annotation {phase}: {periods(times)}") for phase, times in incidents.items()]
    for alert in sorted({*alerts, *EXPECTED}):
        firing, causes = alerts.get(alert, []), incidents.get(EXPECTED.get(alert, ""), [])
        explained = all(any(0 <= at - cause <= RESOLVE_SECONDS for cause in causes) for at in firing)
        results.append((bool(firing) and explained, f"alert {alert}: {periods(firing)}"))
    for kind, firing in active('count by (kind) (ALERTS{alertstate="firing",alertname=~"Finding.*"})', "kind").items():
        explained = any(kind in FINDINGS.get(phase, ()) and times[0] <= firing[0] for phase, times in incidents.items())
        results.append((explained, f"alert for the finding {kind}: {periods(firing)}"))
    # Green SLO tiles also mean that BudgetShrinks, which waits for an hour, will not fire.
    for title in ("Availability (1h)", "Latency ≤ 5 ms (1h)", "Max memory usage", "Disk status"):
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
    parser.add_argument("--repeat", type=int, default=1, help="rounds of the tour (default: %(default)s)")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hypercache-demo.")))
        common = {**COMPOSE, "log_keys": "plain", "otlp_endpoint": stack.enter_context(receiver(None))}
        nodes = {
            name: stack.enter_context(start_node(options.node, directory / name, {**own, **common, "node_id": name}))
            for name, own in together("node-1", "node-2", "node-3").items()
        }
        addresses = {name: node.http_address for name, node in nodes.items()}
        wait_until_whole([Door(f"http://{address}") for address in addresses.values()], 60)
        metrics = f"127.0.0.1:{free_port()}"
        prometheus = stack.enter_context(
            local_prometheus.running(directory, addresses, f"{INTERVAL}s", loadgen=metrics)
        )
        prometheus.next_scrapes()
        started = int(time.time())
        load = ["--scenario=tour", f"--rate={options.rate}", "--connections=24", f"--repeat={options.repeat}"]
        for node in nodes.values():
            load += [f"--target={node.address}", f"--http-target={node.http_address}"]
        status = subprocess.run([options.loadgen, *load, f"--metrics-addr={metrics}", "--max-errors=0"]).returncode
        print(f"{'FAIL' if status else 'ok  '}  loadgen exited with status {status}")
        prometheus.next_scrapes()
        return 0 if check(prometheus, started) and status == 0 else 1


if __name__ == "__main__":
    sys.exit(main())
