"""Measures value compression on public data: memory against Valkey, speed against compression off, and misses.

docs/dev/benchmarks.md describes the method. Each part prints its table when it ends.
"""

import argparse
import contextlib
import dataclasses
import json
import pathlib
import random
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import compression_corpora as corpora
import race
import steady_load
from harness.resp import Refused
from harness.server import Server

VALKEY = "Valkey"
BATCH = 500
TRACE_BATCH = 32
# The caches hold a few megabytes, and one huge page would empty them.
TRACE_VALUE_BYTES_MAX = 64 * 1024
TRACES = ("twitter", "cloudphysics")
# The memory limit, as a share of a trace's data.
CACHE_SHARE = 0.1
POLICIES = ("allkeys-lru", "allkeys-lfu")
SIZES = (16, 17, 25, 32, 44, 64, 65, 100, 128, 200, 256, 448, 460, 500, 1000, 1018, 1024, 2048, 4090, 4096, 16384)
SIZE_KEYS_MAX = 400_000
RECORD_KINDS = ("hash", "JSON")
MEMORY_SETS = (*corpora.NAMES, *RECORD_KINDS)
RECORD_KEYS_MAX = 100_000
STABLE_BYTES = 256 * 1024
STABLE_SECONDS = 5
SETTLE_SECONDS_MAX = 180

Results = list[dict[str, Any]]


@dataclasses.dataclass
class Dataset:
    """Values, and the type that holds each: string, hash or JSON."""

    name: str
    values: Sequence[bytes]
    kind: str = "string"

    def batches(self) -> Iterator[list[tuple[bytes, bytes]]]:
        prefix = steady_load.key_prefix(len(self.values)).encode()
        for first in range(0, len(self.values), BATCH):
            numbered = enumerate(self.values[first : first + BATCH], first)
            yield [(b"%b%d" % (prefix, number), value) for number, value in numbered]

    def write_command(self, key: bytes, value: bytes) -> list[bytes]:
        if self.kind == "hash":
            return [b"HSET", key, *(word for field in hash_fields(value).items() for word in field)]
        return [b"JSON.SET", key, b"$", value] if self.kind == "JSON" else [b"SET", key, value]

    def is_intact(self, value: bytes, reply: Any) -> bool:
        if self.kind == "hash":
            return dict(zip(reply[::2], reply[1::2], strict=True)) == hash_fields(value)
        return json.loads(reply or "null") == json.loads(value) if self.kind == "JSON" else reply == value

    def load(self, servers: Iterable[Server]) -> None:
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(server.connect()) for server in servers]
            for batch in self.batches():
                commands = [self.write_command(key, value) for key, value in batch]
                for client in clients:
                    client.ask_all(commands)

    def verify(self, server: Server) -> None:
        command = {"string": b"GET", "hash": b"HGETALL", "JSON": b"JSON.GET"}[self.kind]
        with server.connect() as client:
            for batch in self.batches():
                replies = client.ask_all([[command, key] for key, _ in batch])
                for (key, value), reply in zip(batch, replies, strict=True):
                    if not self.is_intact(value, reply):
                        raise RuntimeError(f"{server.name} returned a wrong value for {key!r} of {self.name}")


def hash_fields(record: bytes) -> dict[bytes, bytes]:
    return {
        name.encode(): (",".join(value) if isinstance(value, list) else str(value)).encode()
        for name, value in json.loads(record).items()
    }


def read_set(name: str, chosen: argparse.Namespace) -> list[bytes]:
    values = corpora.read(name, chosen.corpora)
    return values[: round(len(values) * chosen.fraction)]


@contextlib.contextmanager
def started(names: Iterable[str], chosen: argparse.Namespace) -> Iterator[dict[str, Server]]:
    """New servers. A name is Valkey, or a node's value-compression setting."""
    commands = race.node_and_valkey(chosen)
    with tempfile.TemporaryDirectory(prefix="hypercache-compression.") as directory, contextlib.ExitStack() as stack:
        servers = {}
        for name in names:
            program = VALKEY if name == VALKEY else "HyperCache"
            servers[name] = stack.enter_context(Server(program.lower(), commands[program], f"{directory}/{name}"))
            servers[name].wait_until_ready()
            if name != VALKEY:
                with servers[name].connect() as client:
                    client.ask("CONFIG", "SET", "value-compression", name)
        yield servers


def usage(server: Server) -> dict[str, int]:
    with server.connect() as client:
        # The kernel can reclaim pages of the program's file meanwhile, which would look like a saving.
        return {"resident": server.memory("RssAnon"), "used": int(client.info("memory")["used_memory"])}


def settle(
    servers: Sequence[Server], rest: float, measures: Sequence[str] = ("resident", "used")
) -> dict[Server, dict[str, int]]:
    """Waits at least `rest` seconds, and until the memory of each server has been stable. Returns that memory."""
    time.sleep(max(rest - STABLE_SECONDS, 0))
    deadline = time.monotonic() + SETTLE_SECONDS_MAX
    settled: dict[Server, dict[str, int]] = {}
    while waiting := {server: usage(server) for server in servers if server not in settled}:
        if time.monotonic() > deadline:
            raise RuntimeError(f"memory is still changing: {[(it.folder.name, now) for it, now in waiting.items()]}")
        time.sleep(STABLE_SECONDS)
        for server, before in waiting.items():
            now = usage(server)
            if all(abs(now[measure] - before[measure]) <= STABLE_BYTES for measure in measures):
                settled[server] = now
    return settled


def memory_growth(datasets: Sequence[Dataset], names: Sequence[str], chosen: argparse.Namespace) -> Results:
    """Loads each dataset into new servers. All run at once, so that they share the time to settle."""
    with contextlib.ExitStack() as stack:
        groups = []
        for dataset in datasets:
            # Valkey has JSON documents only with a module.
            supported = [name for name in names if (name, dataset.kind) != (VALKEY, "JSON")]
            groups.append((dataset, stack.enter_context(started(supported, chosen))))
        everyone = [server for _, servers in groups for server in servers.values()]
        before = settle(everyone, chosen.rest)
        for dataset, servers in groups:
            dataset.load(servers.values())
        after = settle(everyone, chosen.rest)
        results = []
        for dataset, servers in groups:
            row: dict[str, Any] = {"name": dataset.name, "keys": len(dataset.values)}
            row["mean"] = statistics.fmean(map(len, dataset.values))
            for name, server in servers.items():
                dataset.verify(server)
                server.kill()
                row[name] = {
                    measure: (now - before[server][measure]) / row["keys"] for measure, now in after[server].items()
                }
            results.append(row)
        return results


def print_table(title: str, columns: Sequence[str], rows: Iterable[Sequence[str]]) -> None:
    print(f"\n{title}\n")
    for row in (columns, ["---"] * len(columns), *rows):
        print(f"| {' | '.join(row)} |", flush=True)


def per_key(row: dict[str, Any], name: str, measure: str = "resident") -> str:
    return f"{row[name][measure]:,.0f}" if name in row else "-"


def ratio(row: dict[str, Any], name: str, base: str, measure: str = "resident") -> str:
    return f"{row[name][measure] / row[base][measure]:.3f}" if base in row and row[base][measure] else "-"


def memory_part(chosen: argparse.Namespace) -> Results:
    datasets = [
        Dataset(f"places as {name}", read_set("places", chosen)[:RECORD_KEYS_MAX], name)
        if name in RECORD_KINDS
        else Dataset(name, read_set(name, chosen))
        for name in chosen.sets
    ]
    results = memory_growth(datasets, (VALKEY, "no", "yes"), chosen)
    print_table(
        "Growth of resident memory, in bytes per key",
        ["Set", "Keys", "Mean value", VALKEY, "no", "yes", "yes / Valkey", "yes / no", "yes / Valkey, used_memory"],
        (
            [row["name"], f"{row['keys']:,}", f"{row['mean']:,.0f}"]
            + [per_key(row, name) for name in (VALKEY, "no", "yes")]
            + [ratio(row, "yes", VALKEY), ratio(row, "yes", "no"), ratio(row, "yes", VALKEY, "used")]
            for row in results
        ),
    )
    public = [row for row in results if row["name"] in corpora.SOURCES]
    ratios = [row["yes"]["resident"] / row[VALKEY]["resident"] for row in public]
    if ratios:
        print(f"\nMedian yes / Valkey of {', '.join(row['name'] for row in public)}: {race.spread(ratios)}", flush=True)
    return results


def sizes_part(chosen: argparse.Namespace) -> Results:
    generator = random.Random(1)
    datasets = []
    for size in SIZES:
        keys = round(min(corpora.SET_BYTES // size, SIZE_KEYS_MAX) * chosen.fraction)
        datasets.append(Dataset(f"{size:,}", [generator.randbytes(size) for _ in range(keys)]))
    results = memory_growth(datasets, (VALKEY, "no"), chosen)
    print_table(
        "Growth of memory without compression, in bytes per key",
        ["Value bytes", "Keys", "Valkey RSS", "HyperCache", "Ratio", "Valkey used_memory", "HyperCache", "Ratio"],
        (
            [row["name"], f"{row['keys']:,}"]
            + [per_key(row, VALKEY), per_key(row, "no"), ratio(row, "no", VALKEY)]
            + [per_key(row, VALKEY, "used"), per_key(row, "no", "used"), ratio(row, "no", VALKEY, "used")]
            for row in results
        ),
    )
    return results


def run_load(server: Server, load: race.Load, chosen: argparse.Namespace) -> dict[str, float]:
    command = [*race.pinned(chosen)[1], *steady_load.on_keys(chosen.loadgen, server, load.keys)]
    shape = ["--rate=max", f"--pipeline={load.pipeline}", "--connections=50", "--max-errors=0"]
    commands, seconds = server.commands_processed(), server.processor_seconds()
    subprocess.run([*command, *shape, *load.command], check=True)
    processor = 1e6 * (server.processor_seconds() - seconds) / (server.commands_processed() - commands)
    total = steady_load.reported(server)
    return {
        "throughput": total["rate_reached"],
        "p99": total["latency_us"]["p99"] / 1000,
        "processor": processor,
        "memory": usage(server)["used"],
    }


def race_set(set_name: str, chosen: argparse.Namespace) -> Results:
    dataset = Dataset(set_name, read_set(set_name, chosen))
    keys = len(dataset.values)
    zipf = ("--key-dist=zipf:0.99", f"--warmup={chosen.warmup}s", f"--duration={chosen.window}s")
    cases = {
        # Few enough requests that most are the first for their key.
        "cold GET": ("--mix=get=1", "--key-dist=uniform", f"--requests={keys // 2}"),
        "GET": ("--mix=get=1", *zipf),
        "SET": ("--mix=set=1", f"--value-file={corpora.prepare(set_name, chosen.corpora)}", *zipf),
    }
    if set_name == "random":
        del cases["cold GET"]
    loads = [race.Load(case, options, pipeline, keys) for case, options in cases.items() for pipeline in (1, 16)]
    with started(("no", "yes"), chosen) as servers:
        contest = race.Race(servers, "no", 0)
        dataset.load(servers.values())
        for index, load in enumerate(loads):
            for number in range(chosen.rounds):
                if number == 0 or load.name == "cold GET":
                    # Compression has caught up by then. Resident memory can keep varying by most of a megabyte.
                    settle([servers["yes"]], 0, ["used"])
                seed = f"--seed={1 + index * chosen.rounds + number}"
                seeded = dataclasses.replace(load, command=(*load.command, seed))
                for name in race.in_turn(servers, number + index):
                    with race.alone(servers[name], servers):
                        contest.note(name, load, run_load(servers[name], seeded, chosen))
        dataset.verify(servers["yes"])
    print_table(
        f"Speed on {set_name}: yes / no, {race.SPREAD}",
        ["Load", "Pipeline depth", "no: requests/s", "no: CPUs busy"]
        + ["Throughput", "p99", "CPU time", "used_memory after"],
        (
            [load.name, str(load.pipeline), f"{contest.middle(load, 'no', 'throughput'):,.0f}"]
            + [f"{contest.middle(load, 'no', 'throughput') * contest.middle(load, 'no', 'processor') / 1e6:.2f}"]
            + [contest.cell(load, "yes", measure) for measure in ("throughput", "p99", "processor", "memory")]
            for load in loads
        ),
    )
    return [{"set": set_name, **row} for row in contest.rows()]


def speed_part(chosen: argparse.Namespace) -> Results:
    return [row for name in chosen.speed_sets for row in race_set(name, chosen)]


def replay(server: Server, trace: Sequence[bytes], values: dict[bytes, bytes]) -> float:
    """Sends a GET for each request and a SET after a miss. Returns the miss ratio after the first fifth."""
    misses = requests = refused = 0
    with server.connect() as client:
        for first in range(0, len(trace), TRACE_BATCH):
            keys = trace[first : first + TRACE_BATCH]
            # A client without pipelining would miss a key only once.
            missed = {}
            for key, reply in zip(keys, client.ask_all([[b"GET", key] for key in keys]), strict=True):
                if reply is None:
                    missed[key] = values[key]
                elif reply != values[key]:
                    raise RuntimeError(f"{server.name} returned a wrong value for {key!r}")
            client.send(*([b"SET", key, value] for key, value in missed.items()))
            for _ in missed:
                try:
                    client.reply()
                except Refused as error:
                    if not str(error).startswith("-OOM"):
                        raise
                    refused += 1
            if first >= len(trace) // 5:
                misses, requests = misses + len(missed), requests + len(keys)
    if refused:
        print(f"{server.folder.name} refused {refused:,} writes with -OOM", flush=True)
    return misses / requests


def limit_memory(server: Server, budget: int, policy: str) -> None:
    with server.connect() as client:
        # A node's limit counts only data, and Valkey's counts the whole server.
        empty = int(client.info("memory")["used_memory_dataset" if server.name == "hypercache" else "used_memory"])
        client.ask("CONFIG", "SET", "maxmemory-policy", policy)
        client.ask("CONFIG", "SET", "maxmemory", str(empty + budget))


def replay_file(file: pathlib.Path, pool: Sequence[bytes], chosen: argparse.Namespace) -> Iterator[dict[str, Any]]:
    lines = file.read_bytes().splitlines()
    numbers: dict[bytes, int] = {}
    lines = lines[: round(len(lines) * chosen.fraction)]
    trace = [b"key:%012d" % numbers.setdefault(line.split()[0], len(numbers)) for line in lines]
    if len(numbers) > len(pool):
        raise RuntimeError(f"{file} has {len(numbers):,} keys, but there are only {len(pool):,} distinct values")
    values = dict(zip(dict.fromkeys(trace), pool, strict=False))
    budget = round(CACHE_SHARE * sum(len(key) + len(value) for key, value in values.items()))
    warm = len(trace) // 5
    unavoidable = (len(values) - len(set(trace[:warm]))) / (len(trace) - warm)
    for policy in chosen.policies:
        row: dict[str, Any] = {"trace": file.stem, "policy": policy, "budget": budget, "unavoidable": unavoidable}
        with started((VALKEY, "no", "auto"), chosen) as servers:
            for name, server in servers.items():
                limit_memory(server, budget, policy)
                before = usage(server)
                misses = replay(server, trace, values)
                row[name] = {measure: now - before[measure] for measure, now in usage(server).items()}
                row[name]["misses"] = misses
        yield row


def misses_part(chosen: argparse.Namespace) -> Results:
    script = pathlib.Path(__file__).resolve().parents[1] / "test/public-traces.sh"
    subprocess.run([script, "--keep", chosen.corpora, "--download-only"], check=True)
    files = [pathlib.Path(chosen.corpora, f"{name}.txt") for name in TRACES]
    pool = [value for value in corpora.read("mixed", chosen.corpora) if len(value) <= TRACE_VALUE_BYTES_MAX]
    results = [row for file in files for row in replay_file(file, pool, chosen)]
    print_table(
        "Misses at an equal memory limit, in percent",
        ["Trace", "Policy", "Limit, MB", "Unlimited cache", VALKEY, "no", "auto", "auto / Valkey"]
        + ["Resident growth, MB: Valkey, no, auto"],
        (
            [row["trace"], row["policy"], f"{row['budget'] / 1e6:.1f}", f"{100 * row['unavoidable']:.1f}"]
            + [f"{100 * row[name]['misses']:.1f}" for name in (VALKEY, "no", "auto")]
            + [ratio(row, "auto", VALKEY, "misses")]
            + [", ".join(f"{row[name]['resident'] / 1e6:.1f}" for name in (VALKEY, "no", "auto"))]
            for row in results
        ),
    )
    return results


PARTS = {"memory": memory_part, "speed": speed_part, "misses": misses_part, "sizes": sizes_part}


def main() -> None:
    options = race.options(__doc__, loadgen=True, valkey=True, pins=True)
    options.add_argument("--parts", nargs="+", choices=PARTS, default=["memory", "speed", "misses"])
    options.add_argument("--corpora", default=corpora.DIRECTORY, help="where sets and traces are kept")
    options.add_argument("--fraction", type=float, default=1, help="use only this share of each set and trace")
    options.add_argument("--rest", type=float, default=25, help="least seconds before memory is measured")
    options.add_argument("--rounds", type=int, default=3, help="rounds of each load")
    options.add_argument("--warmup", type=float, default=2, help="seconds of a Zipf load that are not measured")
    options.add_argument("--window", type=float, default=2, help="seconds of a Zipf load that are measured")
    options.add_argument("--sets", nargs="+", choices=MEMORY_SETS, default=MEMORY_SETS, help="for the memory part")
    options.add_argument("--speed-sets", nargs="+", choices=corpora.NAMES, default=["mixed", "random"])
    options.add_argument("--policies", nargs="+", default=POLICIES)
    chosen = options.parse_args()
    for name in corpora.NAMES:
        corpora.prepare(name, chosen.corpora)
    print(race.machine(), flush=True)
    results = {}
    for part in chosen.parts:
        results[part] = PARTS[part](chosen)
        race.write(chosen, results)


if __name__ == "__main__":
    main()
