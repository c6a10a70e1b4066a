"""Measures memory per key for everyday data, beside Valkey and Redis. docs/dev/benchmarks.md describes the method."""

import argparse
import contextlib
import dataclasses
import itertools
import os
import pathlib
import shlex
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from random import Random

import race
from compression_bench import settle
from harness.resp import encoded
from harness.server import Server
from memory_applications import Recording
from memory_shapes import EVERYDAY, FIXED_SIZE, Shape

NODE = "HyperCache"
ROOT = pathlib.Path(__file__).resolve().parents[2]
BATCH_BYTES = 32 * 1024
MB = 1024 * 1024

Programs = dict[str, list[str]]
# Bytes by server and measure.
Readings = dict[str, dict[str, int]]


@dataclasses.dataclass
class Result:
    shape: str
    description: str
    count: int
    example: str
    empty: Readings
    loaded: Readings

    def per_key(self, server: str, measure: str) -> float:
        growth = (self.loaded[server][measure] - self.empty[server][measure]) / self.count
        # The kernel can reclaim pages of the program's file meanwhile, which would look like a saving.
        return max(growth, self.per_key(server, "anonymous")) if measure == "resident" else growth

    def ratio(self, peer: str, measure: str) -> str:
        theirs = self.per_key(peer, measure)
        return f"{self.per_key(NODE, measure) / theirs:.2f}" if theirs > 0 else "n/a"


@contextlib.contextmanager
def started(programs: Programs) -> Iterator[dict[str, Server]]:
    with tempfile.TemporaryDirectory(prefix="hypercache-memory.") as directory, contextlib.ExitStack() as stack:
        servers = {}
        for name, command in programs.items():
            # In a cgroup, a node would otherwise derive a limit.
            server = Server(name.lower(), command, f"{directory}/{name}", sections={"cache": {"max_memory": 0}})
            servers[name] = stack.enter_context(server)
            server.wait_until_ready()
        yield servers


def read_memory(servers: dict[str, Server]) -> Readings:
    readings = {}
    for name, server in servers.items():
        with server.connect() as client:
            used = int(client.info("memory")["used_memory"])
        readings[name] = {"resident": server.memory(), "anonymous": server.memory("RssAnon"), "used_memory": used}
    return readings


def load(shape: Shape, servers: Iterable[Server]) -> int:
    """Sends the same commands to all servers, and returns the number of keys."""
    random, keys = Random(shape.name), set()
    commands = itertools.chain.from_iterable(shape.write(number, random) for number in range(shape.count))
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(server.connect()) for server in servers]
        while True:
            batch, replies = bytearray(), 0
            while len(batch) < BATCH_BYTES and (command := next(commands, None)):
                keys.add(command[1])
                batch += encoded(command)
                replies += 1
            if not batch:
                return len(keys)
            for client in clients:
                client.socket.sendall(batch)
            for client in clients:
                for _ in range(replies):
                    client.reply()


def measure_shape(shape: Shape, programs: Programs, rest: float, loading: threading.Lock) -> Result:
    with started(programs) as servers:
        settle(list(servers.values()), rest)
        with loading:
            empty = read_memory(servers)
            keys = load(shape, servers.values())
        settle(list(servers.values()), rest)
        loaded = read_memory(servers)
        for name, server in servers.items():
            if (found := server.wait_until_ready()) != keys:
                raise RuntimeError(f"{name} has {found} of the {keys} keys of {shape.name}")
    print(f"measured {shape.name}", file=sys.stderr)
    commands = itertools.islice(shape.write(shape.count - 1, Random(0)), 3)
    example = "; ".join(repr(b" ".join(command[:24]))[2:-1][:1000] for command in commands)
    return Result(shape.name, shape.description, shape.count, example, empty, loaded)


def print_table(header: list[str], rows: list[list[str]]) -> None:
    print()
    for row in (header, ["---"] * len(header), *rows):
        print(f"| {' | '.join(row)} |")


def report(results: list[Result], names: list[str]) -> None:
    peers = names[1:]
    rows = [
        [
            result.description,
            *(f"{result.per_key(name, 'resident'):,.0f}" for name in names),
            *(result.ratio(peer, "resident") for peer in peers),
        ]
        for result in results
    ]
    idle = {name: statistics.median(result.empty[name]["anonymous"] for result in results) for name in names}
    ratios = [f"{idle[NODE] / idle[peer]:.2f}" for peer in peers]
    rows.append(["An idle server, anonymous memory", *(f"{size / MB:.1f} MB" for size in idle.values()), *ratios])
    print_table(["Resident bytes per key", *names, *(f"Ratio to {peer}" for peer in peers)], rows)

    header, rows = ["Shape", "Keys"], [[f"`{result.shape}`", f"{result.count:,}"] for result in results]
    for measure, title in (("anonymous", "Anonymous bytes"), ("used_memory", "`used_memory`")):
        header += [f"{title} per key", *(f"Ratio to {peer}" for peer in peers)]
        for row, result in zip(rows, results, strict=True):
            row += [f"{result.per_key(NODE, measure):,.1f}", *(result.ratio(peer, measure) for peer in peers)]
    print_table(header, rows)


def installed_programs(chosen: argparse.Namespace) -> Programs:
    programs = {NODE: [chosen.node]}
    for name, command in (("Valkey", shlex.split(chosen.valkey)), ("Redis", shlex.split(chosen.redis))):
        if not shutil.which(command[0]):
            print(f"skipped: {name.lower()}: {command[0]} is not installed")
            continue
        # A server reads --version as a setting unless it is the first argument.
        print(subprocess.run([command[0], "--version"], capture_output=True, text=True).stdout.partition("\n")[0])
        programs[name] = command
    return programs


def has_applications(libraries: pathlib.Path) -> bool:
    directories = [libraries / name for name in ("applications-node", "applications-python", "django")]
    return all(map(shutil.which, ("cc", "node", "ruby", "sidekiq"))) and all(map(os.path.isdir, directories))


def parse_options(known: Iterable[str]) -> argparse.Namespace:
    redis = os.environ.get("REDIS8_SERVER") or shutil.which("redis-server-8.8") or "redis-server"
    target = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--node", required=True, help="the hypercache binary")
    parser.add_argument("--valkey", default=os.environ.get("VALKEY_SERVER") or "valkey-server")
    parser.add_argument("--redis", default=os.environ.get("REDIS_SERVER") or redis)
    parser.add_argument("--libraries", default=str(target / "compat"), help="the application drill's libraries")
    parser.add_argument("shapes", nargs="*", metavar="SHAPE", help="default: all")
    parser.add_argument("--rest", type=float, default=25, help="minimum seconds before each reading (default: 25)")
    parser.add_argument("--json", metavar="FILE", help="write all readings, and an example of each shape")
    parser.add_argument("--list", action="store_true", help="list the shapes")
    chosen = parser.parse_intermixed_args()
    if unknown := set(chosen.shapes).difference(known):
        parser.error(f"unknown shape {min(unknown)} (see --list)")
    return chosen


def main() -> None:
    recording = Recording()
    recorded = recording.shapes()
    known = {shape.name: shape for shape in (*EVERYDAY, *recorded, *FIXED_SIZE)}
    chosen = parse_options(known)
    if chosen.list:
        print("\n".join(f"{name:18}{shape.description}" for name, shape in known.items()))
        return
    shapes = [known[name] for name in chosen.shapes] or list(known.values())
    print(race.machine())
    programs, libraries = installed_programs(chosen), pathlib.Path(chosen.libraries).resolve()
    if any(shape in recorded for shape in shapes):
        if has_applications(libraries):
            with started({NODE: programs[NODE]}) as servers:
                recording.record(servers[NODE], libraries)
        else:
            print("skipped: applications: scripts/test.sh diagnosis-drill apps installs their libraries")
            shapes = [shape for shape in shapes if shape not in recorded]
    if not shapes:
        sys.exit("error: no shape can be measured")
    loading = threading.Lock()
    with ThreadPoolExecutor(len(shapes)) as pool:
        results = list(pool.map(lambda shape: measure_shape(shape, programs, chosen.rest, loading), shapes))
    report(results, list(programs))
    race.write(chosen, [dataclasses.asdict(result) for result in results])


if __name__ == "__main__":
    main()
