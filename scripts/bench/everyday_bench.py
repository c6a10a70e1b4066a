"""Compares HyperCache with Valkey on an everyday load, with the settings that HyperCache ships with.

loadgen has 50 connections, and 100,000 JSON values of about 1 KB with TTLs. "Mixed" is 90 % GET and
10 % SET on Zipf keys, and "uniform" is only GET. The nodes export spans to a receiver on the client's
CPU, and every server has a memory limit of 320 MB.

One node has its own core, and no persistence. Three nodes have the compose file's settings, and share
all cores with the client. Their peer is a Valkey primary with two asynchronous replicas, each with an
AOF. CPU time and memory are sums over all processes of a side. A ratio compares runs of the same round.
"""

import argparse
import contextlib
import dataclasses
import functools
import json
import os
import pathlib
import random
import shlex
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator

import race
from harness.cluster import Cluster
from harness.network import Loopback
from harness.process import processor_seconds, status_bytes
from harness.resp import Connection
from harness.server import Server
from harness.wait import wait_until
from replicated_bench import STORE, valkey_servers
from span_export import span_receiver

VALKEY, NODE = "Valkey", "HyperCache"
ONE, LEADER, OTHER = "One node", "Leader", "Another node"
MAX_MEMORY = "320MB"
# The settings of docker-compose.yml.
PERSISTENCE = {"mode": "aof+snapshot", "snapshot_interval": "1m", "compression": "zstd"}
CONTAINER_MEMORY = "512MB"
# Like the nodes, Valkey compacts and compresses its files. `Server` turns that off.
VALKEY_DEFAULTS = ("auto-aof-rewrite-percentage", "100", "rdbcompression", "yes")
MIXES = {
    "mixed": ("--mix=get=90,set=10", "--key-dist=zipf:0.99"),
    "uniform": ("--mix=get=1", "--key-dist=uniform"),
}
MEASURES = {"throughput": ",.0f", "cpu": ".2f", "p99": ".2f"}


@dataclasses.dataclass(frozen=True)
class Row:
    at: str
    mix: str
    pipeline: int

    def __str__(self) -> str:
        return f"{self.at}, {self.mix}, pipeline {self.pipeline}"


ROWS = (
    Row(ONE, "mixed", 16),
    Row(ONE, "uniform", 16),
    Row(LEADER, "uniform", 16),
    Row(LEADER, "mixed", 1),
    Row(OTHER, "mixed", 1),
    Row(OTHER, "mixed", 16),
)


@dataclasses.dataclass(frozen=True)
class Side:
    """The processes of one product, with the address for each `Row.at`. `client` is put before loadgen's command."""

    addresses: dict[str, str]
    pids: list[int]
    client: list[str]


# One value per round, by row, measure and side.
Samples = dict[tuple[str, str], dict[str, list[float]]]


def orders(count: int) -> Iterator[bytes]:
    """Orders of a web shop, as JSON."""
    generator = random.Random(1)
    words = ["".join(generator.choices("etaoinshrdlucmfw", k=generator.randint(3, 9))) for _ in range(5000)]

    def text(length: int) -> str:
        return " ".join(generator.choices(words, k=length))

    def item() -> dict[str, object]:
        price = generator.randrange(100, 50_000) / 100
        return {
            "sku": f"{generator.getrandbits(40):010X}",
            "title": text(5),
            "quantity": generator.randint(1, 5),
            "price": price,
        }

    items = [item() for _ in range(20_000)]
    for number in range(count):
        order = {
            "id": number,
            "token": generator.randbytes(16).hex(),
            "created_at": 1_790_000_000 + generator.randrange(10_000_000),
            "status": generator.choice(("open", "paid", "shipped", "delivered")),
            "customer": {"name": text(2), "email": f"{text(1)}@example.com", "address": text(6)},
            "items": generator.choices(items, k=generator.randint(6, 9)),
            "note": text(8),
        }
        yield json.dumps(order, separators=(",", ":")).encode()


def write_values(file: pathlib.Path, count: int) -> None:
    """Writes orders in the format of loadgen's --value-file."""
    file.write_bytes(b"".join(len(value).to_bytes(4, "little") + value for value in orders(count)))


@contextlib.contextmanager
def standalone(chosen: argparse.Namespace, directory: pathlib.Path) -> Iterator[dict[str, Side]]:
    pinned, client = race.pinned(chosen)
    valkey = [*pinned, *shlex.split(chosen.valkey), "--maxmemory", MAX_MEMORY]
    servers = {VALKEY: Server(VALKEY, valkey, directory / VALKEY)}
    servers[NODE] = Server("hypercache", [*pinned, chosen.node], directory / NODE)
    with race.ready(servers):
        yield {name: Side({ONE: server.address}, [server.pid], client) for name, server in servers.items()}


@contextlib.contextmanager
def replicated(chosen: argparse.Namespace, directory: pathlib.Path) -> Iterator[dict[str, Side]]:
    with contextlib.ExitStack() as stack:
        servers = stack.enter_context(valkey_servers(f"{chosen.valkey} --maxmemory {MAX_MEMORY}", directory / VALKEY))
        for server in servers:
            with server.connect() as connection:
                connection.ask("CONFIG", "SET", *VALKEY_DEFAULTS)
        cluster = stack.enter_context(Cluster(chosen.node, directory / NODE, Loopback(3), PERSISTENCE, STORE))
        cluster.wait_until_whole()
        leader = cluster.wait_until_placed()
        other = next(node for node in cluster.nodes if node is not leader)
        yield {
            VALKEY: Side(dict.fromkeys((LEADER, OTHER), servers[0].address), [server.pid for server in servers], []),
            NODE: Side({LEADER: leader.resp, OTHER: other.resp}, [node.pid for node in cluster.nodes], []),
        }
        if cluster.unsharded_leader() is not leader:
            raise RuntimeError("the leader changed during the run, so the figures are not valid")


def generate(
    chosen: argparse.Namespace, side: Side, row: Row, directory: pathlib.Path, *options: str
) -> dict[str, float]:
    """Runs loadgen, and returns the requests per second and their p99 latency in milliseconds."""
    report = directory / "loadgen.json"
    data = [
        f"--keys={chosen.keys}",
        "--key-pattern=shop:order:#",
        f"--value-file={directory / 'values'}",
        "--ttl=3600s..7200s",
    ]
    shape = ["--threads=1", "--connections=50", f"--pipeline={row.pipeline}", "--rate=max", *MIXES[row.mix]]
    command = [
        chosen.loadgen,
        f"--target={side.addresses[row.at]}",
        *data,
        *shape,
        "--max-errors=0",
        "--quiet",
        f"--json={report}",
    ]
    subprocess.run([*side.client, *command, *options], check=True, timeout=600)
    total = json.loads(report.read_text())["total"]
    return {"throughput": total["rate_reached"], "p99": total["latency_us"]["p99"] / 1000}


def wait_for_compaction(side: Side) -> None:
    """Waits until no snapshot or AOF rewrite is in progress."""

    def is_idle(connection: Connection) -> bool:
        return "1" not in map(connection.info("persistence").get, ("rdb_bgsave_in_progress", "aof_rewrite_in_progress"))

    for address in side.addresses.values():
        with Connection(address) as connection:
            wait_until(functools.partial(is_idle, connection), f"{address} has compacted its files", 120)


def measure(chosen: argparse.Namespace, side: Side, row: Row, directory: pathlib.Path) -> dict[str, float]:
    """One run. Its CPU time, in microseconds per request, includes the warm-up and a compaction that it starts."""

    def totals() -> tuple[float, int]:
        with Connection(side.addresses[row.at]) as connection:
            return sum(map(processor_seconds, side.pids)), int(connection.info("stats")["total_commands_processed"])

    before = totals()
    times = (f"--warmup={round(200 * chosen.window)}ms", f"--duration={round(1000 * chosen.window)}ms")
    figures = generate(chosen, side, row, directory, "--preload=false", *times)
    wait_for_compaction(side)
    seconds, requests = (after - earlier for after, earlier in zip(totals(), before, strict=True))
    return figures | {"cpu": 1e6 * seconds / requests}


def run(
    chosen: argparse.Namespace, sides: dict[str, Side], rows: list[Row], directory: pathlib.Path
) -> tuple[Samples, Samples]:
    """Returns the samples of the rows, and those of the sides' memory in MB after each round."""
    samples: Samples = {}
    memory: dict[str, list[float]] = {name: [] for name in sides}
    for side in sides.values():
        generate(chosen, side, rows[0], directory, "--preload=true", "--requests=1000")
    for number in range(chosen.rounds):
        for index, row in enumerate(rows):
            for name in race.in_turn(sides, number + index):
                for side in sides.values():
                    wait_for_compaction(side)
                figures = measure(chosen, sides[name], row, directory)
                for key, value in figures.items():
                    samples.setdefault((str(row), key), {}).setdefault(name, []).append(value)
                shown = f"{figures['throughput']:,.0f} ops/s, {figures['cpu']:.2f} µs, p99 {figures['p99']:.2f} ms"
                print(f"{row}, {name}: {shown}", file=sys.stderr, flush=True)
        for name, side in sides.items():
            memory[name].append(sum(status_bytes(pid, "RssAnon") for pid in side.pids) / 2**20)
    return samples, {("One node" if rows[0].at == ONE else "Three nodes", "memory"): memory}


def cell(values: dict[str, list[float]], style: str) -> str:
    """The ratio to Valkey, and both medians."""
    ratios = [own / base for own, base in zip(values[NODE], values[VALKEY], strict=True)]
    medians = " / ".join(format(statistics.median(values[side]), style) for side in (NODE, VALKEY))
    return f"{race.spread(ratios)}; {medians}"


def tables(samples: Samples, memory: Samples) -> str:
    lines = ["| Load | Throughput, ops/s | CPU time, µs | p99 latency, ms |", "| --- " * 4 + "|"]
    for row in ROWS:
        cells = [cell(samples[str(row), key], style) for key, style in MEASURES.items()]
        lines.append(f"| {row} | {' | '.join(cells)} |")
    lines += ["", "| Servers | Anonymous resident memory, MB |", "| --- " * 2 + "|"]
    lines += [f"| {shape} | {cell(values, ',.0f')} |" for (shape, _), values in memory.items()]
    return "\n".join(lines)


def parse_options() -> argparse.Namespace:
    options = race.options(__doc__, loadgen=True, valkey=True, pins=True)
    options.add_argument("--span-sink", required=True, metavar="PROGRAM", help="the span_sink example")
    options.set_defaults(pin="0/1")
    options.add_argument("--rounds", type=int, default=race.MANY_ROUNDS)
    options.add_argument(
        "--window", type=float, default=1, metavar="SECONDS", help="duration of a run, without its warm-up"
    )
    options.add_argument("--keys", type=int, default=100_000)
    chosen: argparse.Namespace = options.parse_args()
    if min(chosen.rounds, chosen.keys) < 1 or chosen.window < 0.01:
        options.error("--rounds and --keys must be at least 1, and --window at least 0.01")
    return chosen


def main() -> None:
    chosen = parse_options()
    samples: Samples = {}
    memory: Samples = {}
    os.environ.update(HYPERCACHE_MAX_MEMORY=MAX_MEMORY, HYPERCACHE_MEMORY_LIMIT=CONTAINER_MEMORY)
    with (
        tempfile.TemporaryDirectory(prefix="hypercache-bench.") as scratch,
        span_receiver([*race.pinned(chosen)[1], chosen.span_sink]),
    ):
        directory = pathlib.Path(scratch)
        write_values(directory / "values", chosen.keys)
        for start, places in ((standalone, [ONE]), (replicated, [LEADER, OTHER])):
            with start(chosen, directory / start.__name__) as sides:
                of_rows, of_memory = run(chosen, sides, [row for row in ROWS if row.at in places], directory)
            samples |= of_rows
            memory |= of_memory
    print(f"{race.machine()}; {chosen.rounds} rounds")
    print(f"Each cell: the ratio to Valkey, as {race.SPREAD}; both medians")
    print(f"\n{tables(samples, memory)}")
    race.write(
        chosen,
        [{"load": load, "measure": key, "samples": values} for (load, key), values in (samples | memory).items()],
    )


if __name__ == "__main__":
    main()
