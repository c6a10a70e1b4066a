#!/usr/bin/env python3
"""Compares an unsharded store at replication factor 2 with a Valkey primary and one replica.

The three nodes write a WAL and both Valkey servers an AOF, all synced once per second.
valkey-benchmark sends every load. The two sides of a case run one after the other, and a ratio
compares runs of the same round. CPU time is the sum over all processes of a side.
"""

import argparse
import contextlib
import csv
import dataclasses
import pathlib
import shlex
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import race
from local_cluster import Cluster, Loopback
from local_server import Server
from resp_client import Connection
from steady_load import fill

KEYS = 100_000
# How valkey-benchmark expands KEY.
KEY_FORMAT = b"key:%012d"
KEY = "key:__rand_int__"
COMMANDS = {"GET": ("GET", KEY), "SET": ("SET", KEY, race.VALUE)}
CONNECTIONS = 50
# Like Server's Valkey, the nodes compress nothing and rewrite no file during a run.
PERSISTENCE = {"mode": "aof_only", "fsync": "periodic", "rewrite_percentage": 0, "snapshot_interval": "30d"}
STORE = {"replication_factor": 2, "sharded": False}
# In percent of one core.
IDLE_TARGET = 2.0

LEADER, OTHER_NODE, VALKEY, VALKEY_WAIT = "the leader", "another node", "Valkey", "Valkey with WAIT 1"


@dataclasses.dataclass(frozen=True)
class Endpoint:
    """Where a load is sent. With `waits`, the client sends WAIT 1 after each batch."""

    name: str
    address: str
    cpu_seconds: Callable[[], float]
    waits: bool = False

    def connect(self) -> Connection:
        return Connection(self.address)


@dataclasses.dataclass(frozen=True)
class Case:
    """A load at two endpoints, and the throughput that `subject` should reach relative to `base`."""

    command: str
    pipeline: int
    subject: str
    base: str
    target: float


CASES = (
    Case("GET", 1, LEADER, VALKEY, 1.0),
    Case("GET", 16, LEADER, VALKEY, 1.0),
    Case("SET", 1, LEADER, VALKEY_WAIT, 1.2),
    Case("SET", 16, LEADER, VALKEY_WAIT, 1.2),
    Case("SET", 16, LEADER, VALKEY, 0.8),
    Case("GET", 16, OTHER_NODE, LEADER, 0.7),
    Case("SET", 16, OTHER_NODE, LEADER, 0.7),
)

# One value per round, by command, pipeline depth, endpoint and measure.
Samples = dict[tuple[str, int, str, str], list[float]]


@contextlib.contextmanager
def valkey_pair(command: str, directory: pathlib.Path) -> Iterator[list[Endpoint]]:
    """Starts a primary and its replica, and waits until the replica is online."""
    program = [*shlex.split(command), "--repl-diskless-sync-delay", "0"]
    servers = {role: Server(VALKEY, program, directory / role, mode="aof_only") for role in ("primary", "replica")}
    with race.ready(servers):
        primary = servers["primary"]
        with servers["replica"].connect() as connection:
            connection.ask("REPLICAOF", "127.0.0.1", str(primary.port))
        deadline = time.monotonic() + 60
        with primary.connect() as connection:
            while "state=online" not in connection.info("replication").get("slave0", ""):
                if time.monotonic() > deadline:
                    raise TimeoutError("Valkey's replica is not online after 60 s")
                time.sleep(0.05)

        def cpu_seconds() -> float:
            return sum(server.processor_seconds() for server in servers.values())

        yield [Endpoint(name, primary.address, cpu_seconds, name == VALKEY_WAIT) for name in (VALKEY, VALKEY_WAIT)]


def cluster_endpoints(cluster: Cluster) -> list[Endpoint]:
    """The store's leader, and the node that has no replica of the store."""
    state = cluster.nodes[0].door.ask("/api/cluster")
    (partition,) = (found for found in state["partitions"] if found["replication_factor"] == 2)
    (leader,) = (node for node in cluster.nodes if node.name == partition["leader"])
    (other,) = (node for node in cluster.nodes if node.name not in partition["in_sync"])
    nodes = {LEADER: leader, OTHER_NODE: other}
    return [Endpoint(name, node.resp, cluster.processor_seconds) for name, node in nodes.items()]


def send(program: str, endpoint: Endpoint, command: str, pipeline: int, requests: int) -> float:
    """Sends so many commands and returns their rate per second. WAIT counts towards neither."""
    batch = pipeline + endpoint.waits
    words = [str(pipeline), *COMMANDS[command], ";", "WAIT", "1", "0"] if endpoint.waits else COMMANDS[command]
    host, port = endpoint.address.rsplit(":", 1)
    # For a sequence of commands, -P counts sequences, and -n counts commands.
    depth = 1 if endpoint.waits else pipeline
    shape = ["-c", CONNECTIONS, "-r", KEYS, "-P", depth, "-n", max(1, requests // pipeline) * batch]
    arguments = [program, "--csv", "-h", host, "-p", port, *map(str, shape), "--", *words]
    done = subprocess.run(arguments, capture_output=True, text=True, check=False, timeout=600)
    rows = [row for row in csv.reader(done.stdout.splitlines()) if len(row) > 6 and row[0] != "test"]
    if done.returncode or not rows:
        raise RuntimeError(f"{shlex.join(arguments)}: {done.stdout[-500:]} {done.stderr[-500:]}")
    return float(rows[-1][1]) * pipeline / batch


def measure(chosen: argparse.Namespace, endpoint: Endpoint, command: str, pipeline: int) -> dict[str, float]:
    """Commands per second, and microseconds of CPU time per command."""
    requests = chosen.requests if pipeline > 1 else chosen.requests // 8
    send(chosen.benchmark, endpoint, command, pipeline, requests // 10)
    before = endpoint.cpu_seconds()
    rate = send(chosen.benchmark, endpoint, command, pipeline, requests)
    return {"throughput": rate, "cpu": 1e6 * (endpoint.cpu_seconds() - before) / requests}


def run(chosen: argparse.Namespace, endpoints: dict[str, Endpoint]) -> Samples:
    loads: dict[tuple[str, int], dict[str, None]] = {}
    for case in CASES:
        loads.setdefault((case.command, case.pipeline), {}).update(dict.fromkeys((case.subject, case.base)))
    samples: Samples = {}
    for number in range(chosen.rounds):
        for (command, pipeline), names in loads.items():
            for name in race.in_turn(names, number):
                figures = measure(chosen, endpoints[name], command, pipeline)
                for key, value in figures.items():
                    samples.setdefault((command, pipeline, name, key), []).append(value)
                shown = f"{figures['throughput']:,.0f} ops/s, {figures['cpu']:.2f} µs"
                print(f"{command} -P {pipeline} at {name}: {shown}", file=sys.stderr, flush=True)
    return samples


def idle_percentages(cluster: Cluster, seconds: int) -> list[float]:
    """The CPU use of all nodes together in percent of one core, for each second."""
    percentages = []
    for _ in range(seconds):
        began, before = time.monotonic(), cluster.processor_seconds()
        time.sleep(1)
        percentages.append(100 * (cluster.processor_seconds() - before) / (time.monotonic() - began))
    return percentages


def table(samples: Samples) -> str:
    columns = ("Command", "Pipeline depth", "At", "Relative to", "Throughput", "Target", "ops/s", "CPU time", "CPU µs")
    rows = [list(columns), ["---"] * len(columns)]
    for case in CASES:
        cells = {}
        for key, style in (("throughput", ",.0f"), ("cpu", ".2f")):
            sides = [samples[case.command, case.pipeline, name, key] for name in (case.subject, case.base)]
            ratios = [subject / base for subject, base in zip(*sides, strict=True)]
            medians = " / ".join(format(statistics.median(side), style) for side in sides)
            cells[key] = (statistics.median(ratios), race.spread(ratios), medians)
        ratio, throughput, rates = cells["throughput"]
        target = f"{case.target}: {'met' if ratio >= case.target else 'missed'}"
        load = [case.command, str(case.pipeline), case.subject, case.base]
        rows.append([*load, throughput, target, rates, *cells["cpu"][1:]])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def parse_options() -> argparse.Namespace:
    options = race.options(__doc__, valkey=True)
    options.add_argument("--benchmark", metavar="PROGRAM", help="valkey-benchmark 9 (default: next to valkey-server)")
    options.add_argument("--rounds", type=int, default=15)
    options.add_argument("--requests", type=int, default=400_000, help="per run; one eighth of this without pipelining")
    options.add_argument("--idle", type=int, default=15, metavar="SECONDS", help="how long to measure the idle nodes")
    chosen: argparse.Namespace = options.parse_args()
    if min(chosen.rounds, chosen.idle) < 1 or chosen.requests < 10_000:
        options.error("--rounds and --idle must be at least 1, and --requests at least 10000")
    server = shutil.which(shlex.split(chosen.valkey)[0])
    if not server:
        options.error(f"{chosen.valkey} is not installed; set its path with --valkey")
    chosen.benchmark = chosen.benchmark or str(pathlib.Path(str(server)).resolve().with_name("valkey-benchmark"))
    if not shutil.which(chosen.benchmark):
        options.error(f"{chosen.benchmark} is not installed; set its path with --benchmark")
    return chosen


def main() -> None:
    chosen = parse_options()
    with contextlib.ExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hypercache-bench.")))
        cluster = stack.enter_context(Cluster(chosen.node, directory, Loopback(3), PERSISTENCE, STORE))
        valkey = stack.enter_context(valkey_pair(chosen.valkey, directory))
        cluster.wait_until_whole()
        nodes = cluster_endpoints(cluster)
        for endpoint in (valkey[0], nodes[0]):
            fill(endpoint, KEYS, KEY_FORMAT)
        samples = run(chosen, {endpoint.name: endpoint for endpoint in (*valkey, *nodes)})
        if cluster_endpoints(cluster) != nodes:
            raise RuntimeError("the leader changed during the run, so the figures are not valid")
        # The last writes are synced, and their memory is released, before the nodes count as idle.
        time.sleep(2)
        idle = idle_percentages(cluster, chosen.idle)
    print(f"{race.machine()}; {chosen.rounds} rounds; ratios: {race.SPREAD}\n\n{table(samples)}")
    verdict = "met" if statistics.mean(idle) <= IDLE_TARGET else "missed"
    print(f"\nThree idle nodes: mean {statistics.mean(idle):.2f} % of a core, per second {race.spread(idle)}")
    print(f"Target {IDLE_TARGET} %: {verdict}")
    fields = ("command", "pipeline", "endpoint", "measure")
    rows = [{**dict(zip(fields, key, strict=True)), "samples": values} for key, values in samples.items()]
    race.write(chosen, [*rows, {"measure": "idle cpu percent", "samples": idle}])


if __name__ == "__main__":
    main()
