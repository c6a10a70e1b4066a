"""Compares an unsharded store on three nodes with a Valkey primary that has as many replicas.

The replication factor is 3, so "another node" is an in-sync replica.
The nodes write a WAL and the Valkey servers an AOF, all synced once per second. valkey-benchmark
sends GET and SET, and loadgen sends 90 % GET with 10 % SET on Zipf keys. "Valkey with WAIT" waits for
both replicas after each batch, as the nodes do.

The two sides of a case run one after the other, and a ratio compares runs of the same round. CPU
time is the sum over all processes of a side. "Local reads" is the share that a replica served.
"""

import argparse
import contextlib
import csv
import dataclasses
import itertools
import json
import pathlib
import shlex
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

import race
from harness.api import Api
from harness.cluster import Cluster
from harness.network import Loopback
from harness.resp import Connection
from harness.server import Server
from harness.wait import wait_until
from steady_load import fill

KEYS = 100_000
# How valkey-benchmark expands KEY.
KEY_FORMAT = b"key:%012d"
KEY = "key:__rand_int__"
COMMANDS = {"GET": ("GET", KEY), "SET": ("SET", KEY, race.VALUE)}
ZIPF = "90 % GET, Zipf"
ZIPF_KEYS = (f"--keys={KEYS}", "--key-pattern=zipf:#", "--key-dist=zipf:0.99", f"--value-size={len(race.VALUE)}")
CONNECTIONS = 50
# Like Server's Valkey, the nodes compress nothing and rewrite no file during a run.
PERSISTENCE = {"mode": "aof_only", "fsync": "periodic", "rewrite_percentage": 0, "snapshot_interval": "30d"}
STORE = {"replication_factor": 3, "sharded": False}

LEADER, OTHER_NODE, VALKEY, VALKEY_WAIT = "the leader", "another node", "Valkey", "Valkey with WAIT"


@dataclasses.dataclass(frozen=True)
class Endpoint:
    """Where a load is sent. With `waits`, the client waits for all replicas after each batch."""

    name: str
    address: str
    cpu_seconds: Callable[[], float]
    waits: bool = False
    api_url: str = ""

    def connect(self) -> Connection:
        return Connection(self.address)

    def reads(self) -> tuple[float, float]:
        """The reads that the node has served from its replicas, and those that it has forwarded."""
        if not self.api_url:
            return 0, 0
        lines = Api(self.api_url).text("/metrics").splitlines()
        names = ("hypercache_cluster_replica_reads_total", "hypercache_cluster_forwarded_reads_total")
        served, forwarded = (sum(float(line.split()[-1]) for line in lines if line.startswith(name)) for name in names)
        return served, forwarded


@dataclasses.dataclass(frozen=True)
class Load:
    command: str
    pipeline: int
    connections: int = CONNECTIONS


# The endpoints that the nodes are compared with, by load.
BASES = {
    Load("SET", 1, connections=1): (VALKEY, VALKEY_WAIT),
    Load("SET", 1): (VALKEY, VALKEY_WAIT),
    Load("SET", 16): (VALKEY, VALKEY_WAIT),
    Load("GET", 1, connections=1): (VALKEY,),
    Load("GET", 1): (VALKEY,),
    Load("GET", 16): (VALKEY,),
    Load(ZIPF, 1): (VALKEY,),
    Load(ZIPF, 16): (VALKEY,),
}

# One value per round, by load, endpoint and measure.
Samples = dict[tuple[Load, str, str], list[float]]


@contextlib.contextmanager
def valkey_servers(command: str, directory: pathlib.Path) -> Iterator[list[Server]]:
    """Starts a primary and two replicas, and waits until those are online. The primary comes first."""
    replicas = ("slave0", "slave1")
    program = [*shlex.split(command), "--repl-diskless-sync-delay", "0"]
    servers = {role: Server(VALKEY, program, directory / role, mode="aof_only") for role in ("primary", *replicas)}
    with race.ready(servers):
        primary = servers["primary"]
        for replica in replicas:
            with servers[replica].connect() as connection:
                connection.ask("REPLICAOF", "127.0.0.1", str(primary.port))
        with primary.connect() as connection:
            wait_until(
                lambda: all("state=online" in connection.info("replication").get(name, "") for name in replicas),
                "Valkey's replicas are online",
            )
        yield list(servers.values())


@contextlib.contextmanager
def valkey_group(command: str, directory: pathlib.Path) -> Iterator[list[Endpoint]]:
    with valkey_servers(command, directory) as servers:

        def cpu_seconds() -> float:
            return sum(server.processor_seconds() for server in servers)

        yield [Endpoint(name, servers[0].address, cpu_seconds, name == VALKEY_WAIT) for name in (VALKEY, VALKEY_WAIT)]


def cluster_endpoints(cluster: Cluster) -> list[Endpoint]:
    """The store's leader, and another node."""
    leader = wait_until(cluster.unsharded_leader, "the store has a leader")
    other = next(node for node in cluster.nodes if node is not leader)
    return [
        Endpoint(LEADER, leader.resp, cluster.processor_seconds),
        Endpoint(OTHER_NODE, other.resp, cluster.processor_seconds, api_url=other.api.url),
    ]


def generate(program: str, endpoint: Endpoint, load: Load, requests: int, preload: bool = False) -> float:
    """Sends so many commands of the Zipf load and returns their rate per second."""
    shape = [f"--connections={load.connections}", f"--pipeline={load.pipeline}", f"--requests={requests}"]
    mix = ["--mix=get=90,set=10", "--rate=max", f"--preload={str(preload).lower()}", "--max-errors=0"]
    with tempfile.NamedTemporaryFile(suffix=".json") as report:
        output = ["--quiet", f"--json={report.name}"]
        arguments = [program, f"--target={endpoint.address}", "--threads=1", *ZIPF_KEYS, *shape, *mix, *output]
        subprocess.run(arguments, check=True, timeout=600)
        return float(json.loads(pathlib.Path(report.name).read_text())["total"]["rate_reached"])


def send(chosen: argparse.Namespace, endpoint: Endpoint, load: Load, requests: int) -> float:
    """Sends so many commands and returns their rate per second. WAIT counts towards neither."""
    if load.command == ZIPF:
        return generate(chosen.loadgen, endpoint, load, requests)
    command, pipeline = load.command, load.pipeline
    batch = pipeline + endpoint.waits
    wait = ("WAIT", "2", "0")
    words = [str(pipeline), *COMMANDS[command], ";", *wait] if endpoint.waits else COMMANDS[command]
    host, port = endpoint.address.rsplit(":", 1)
    # For a sequence of commands, -P counts sequences, and -n counts commands.
    depth = 1 if endpoint.waits else pipeline
    shape = ["-c", load.connections, "-r", KEYS, "-P", depth, "-n", max(1, requests // pipeline) * batch]
    arguments = [chosen.benchmark, "--csv", "-h", host, "-p", port, *map(str, shape), "--", *words]
    done = subprocess.run(arguments, capture_output=True, text=True, check=False, timeout=600)
    rows = [row for row in csv.reader(done.stdout.splitlines()) if len(row) > 6 and row[0] != "test"]
    if done.returncode or not rows:
        raise RuntimeError(f"{shlex.join(arguments)}: {done.stdout[-500:]} {done.stderr[-500:]}")
    return float(rows[-1][1]) * pipeline / batch


def measure(chosen: argparse.Namespace, endpoint: Endpoint, load: Load) -> dict[str, float]:
    """Commands per second, microseconds of CPU time per command, and the share of local reads at a replica."""
    requests = chosen.requests // (1 if load.pipeline > 1 else 8 if load.connections > 1 else 24)
    reads_before = endpoint.reads()
    send(chosen, endpoint, load, requests // 10)
    before = endpoint.cpu_seconds()
    rate = send(chosen, endpoint, load, requests)
    figures = {"throughput": rate, "cpu": 1e6 * (endpoint.cpu_seconds() - before) / requests}
    served, forwarded = (after - before for after, before in zip(endpoint.reads(), reads_before, strict=True))
    return figures | ({"local": served / (served + forwarded)} if served + forwarded else {})


def run(chosen: argparse.Namespace, endpoints: dict[str, Endpoint]) -> Samples:
    samples: Samples = {}
    for number in range(chosen.rounds):
        for load, bases in BASES.items():
            for name in race.in_turn((LEADER, OTHER_NODE, *bases), number):
                figures = measure(chosen, endpoints[name], load)
                for key, value in figures.items():
                    samples.setdefault((load, name, key), []).append(value)
                shown = f"{figures['throughput']:,.0f} ops/s, {figures['cpu']:.2f} µs"
                label = f"{load.command} -P {load.pipeline} -c {load.connections}"
                print(f"{label} at {name}: {shown}", file=sys.stderr, flush=True)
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
    columns = ["Command", "Pipeline depth", "Connections", "At", "Relative to", "Throughput", "ops/s"]
    columns += ["CPU time", "CPU µs", "Local reads"]
    rows = [columns, ["---"] * len(columns)]
    for load, bases in BASES.items():
        for base, subject in itertools.product(bases, (LEADER, OTHER_NODE)):
            row = [*map(str, dataclasses.astuple(load)), subject, base]
            for key, style in (("throughput", ",.0f"), ("cpu", ".2f")):
                sides = [samples[load, name, key] for name in (subject, base)]
                row.append(race.spread([own / other for own, other in zip(*sides, strict=True)]))
                row.append(" / ".join(format(statistics.median(side), style) for side in sides))
            shares = samples.get((load, subject, "local"))
            rows.append([*row, f"{100 * statistics.median(shares):.1f} %" if shares else "–"])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def parse_options() -> argparse.Namespace:
    options = race.options(__doc__, loadgen=True, valkey=True)
    options.add_argument("--benchmark", metavar="PROGRAM", help="valkey-benchmark 9 (default: next to valkey-server)")
    options.add_argument("--rounds", type=int, default=7)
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
        valkey = stack.enter_context(valkey_group(chosen.valkey, directory))
        cluster.wait_until_whole()
        nodes = cluster_endpoints(cluster)
        for endpoint in (valkey[0], nodes[0]):
            fill(endpoint, KEYS, KEY_FORMAT)
            generate(chosen.loadgen, endpoint, Load(ZIPF, 16), 1000, preload=True)
        samples = run(chosen, {endpoint.name: endpoint for endpoint in (*valkey, *nodes)})
        if cluster_endpoints(cluster) != nodes:
            raise RuntimeError("the leader changed during the run, so the figures are not valid")
        # The last writes are synced, and their memory is released, before the nodes count as idle.
        time.sleep(2)
        idle = idle_percentages(cluster, chosen.idle)
    print(f"{race.machine()}; {chosen.rounds} rounds; ratios: {race.SPREAD}\n\n{table(samples)}")
    print(f"\nThree idle nodes: mean {statistics.mean(idle):.2f} % of a core, per second {race.spread(idle)}")
    rows = [
        {**dataclasses.asdict(load), "endpoint": name, "measure": key, "samples": values}
        for (load, name, key), values in samples.items()
    ]
    race.write(chosen, [*rows, {"measure": "idle cpu percent", "samples": idle}])


if __name__ == "__main__":
    main()
