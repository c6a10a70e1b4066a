"""Runs Prometheus with the repository's rules."""

import contextlib
import json
import pathlib
import signal
import subprocess
import time
import urllib.parse
from collections.abc import Callable, Iterator
from typing import Any

from harness.api import Api
from harness.ports import free_port
from harness.wait import wait_until

ROOT = pathlib.Path(__file__).resolve().parents[2]
TIMEOUT = 60
Vector = list[tuple[dict[str, str], float]]


class Prometheus:
    # Seconds for which `wait_for` waits.
    patience = TIMEOUT

    def __init__(self, address: str, nodes: list[str], config: pathlib.Path, process: subprocess.Popen[bytes]) -> None:
        self.address, self.nodes, self.config, self.process = address, nodes, config, process

    def add_target(self, job: str, address: str, **labels: str) -> None:
        # The signal would end a process that is still starting.
        self.wait_for("vector(1)")
        config = json.loads(self.config.read_text())
        jobs = {one["job_name"]: one for one in config["scrape_configs"]}
        targets = jobs.setdefault(job, {"job_name": job, "static_configs": []})["static_configs"]
        targets.append({"targets": [address], "labels": labels})
        self.config.write_text(json.dumps(config | {"scrape_configs": list(jobs.values())}))
        self.process.send_signal(signal.SIGHUP)
        self.wait_for(f'up{{instance="{address}"}}')

    def get(self, path: str, **parameters: object) -> Any:
        return Api(f"http://{self.address}").get(f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}")["data"]

    def vector(self, query: str, at: float | None = None) -> Vector:
        result = self.get("query", query=query, time=f"{at or time.time():.3f}")["result"]
        return [(series["metric"], float(series["value"][1])) for series in result]

    def value(self, query: str, at: float | None = None) -> float | None:
        return next((value for _, value in self.vector(query, at)), None)

    def rule(self, name: str, **labels: str) -> str:
        """The expression of a recording rule."""
        rules = (rule for group in self.get("rules")["groups"] for rule in group["rules"])
        return next(rule["query"] for rule in rules if rule["name"] == name and rule.get("labels", {}) == labels)

    def wait_for(self, query: str) -> float:
        description = f"Prometheus has a result for {query}"
        found = wait_until(lambda: self.vector(query), description, self.patience, interval=0.1, ignoring=(OSError,))
        return found[0][1]

    def time_when(self, queries: list[str], lag: int, meanwhile: Callable[[], object] = lambda: None) -> int:
        """Waits for a time at which all queries have a result. It is `lag` seconds old, so its scrapes have ended."""
        empty = list(queries)

        def attempt() -> int | None:
            at = int(time.time()) - lag
            empty[:] = [query for query in queries if not self.vector(query, at)]
            return None if empty else at

        def description() -> str:
            return f"Prometheus has results for {'; '.join(empty)}"

        return wait_until(attempt, description, 2 * TIMEOUT, interval=0.5, ignoring=(OSError,), meanwhile=meanwhile)

    def next_scrapes(self) -> dict[str, float]:
        """Waits for a new scrape of each node in `nodes`, and returns their timestamps."""
        now = time.time()
        # One node at a time: on a busy machine scrapes time out, and rarely succeed for all nodes together.
        return {
            node: self.wait_for(f'timestamp(hypercache_build_info{{node="{node}"}}) > {now}') for node in self.nodes
        }


@contextlib.contextmanager
def running(
    directory: pathlib.Path,
    nodes: dict[str, str],
    interval: str,
    evaluation: str = "5s",
    rules: pathlib.Path = ROOT / "prometheus/rules",
    **jobs: str,
) -> Iterator[Prometheus]:
    """`nodes` and `jobs` map names to the addresses to scrape."""
    targets = [{"targets": [at], "labels": {"cluster": "hypercache", "node": name}} for name, at in nodes.items()]
    others = [{"job_name": name, "static_configs": [{"targets": [at]}]} for name, at in jobs.items()]
    config = {
        "global": {"scrape_interval": interval, "evaluation_interval": evaluation},
        "rule_files": [str(rules / "*.yml")],
        "scrape_configs": [{"job_name": "hypercache", "static_configs": targets}, *others],
    }
    (directory / "prometheus.yml").write_text(json.dumps(config))
    address = f"127.0.0.1:{free_port()}"
    options = [f"--config.file={directory}/prometheus.yml", f"--storage.tsdb.path={directory}/prometheus"]
    options.append("--enable-feature=exemplar-storage")
    with subprocess.Popen(["prometheus", *options, f"--web.listen-address={address}", "--log.level=error"]) as process:
        try:
            yield Prometheus(address, list(nodes), directory / "prometheus.yml", process)
        finally:
            process.kill()
