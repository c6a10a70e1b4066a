"""Measures vector search for the ten nearest of real embeddings: HNSW against Redis's VSIM at equal recall, FLAT
against FAISS, and recall after every key has been replaced. Any error reply fails the run.

Timed requests are encoded in advance and their replies are not parsed. docs/dev/benchmarks.md describes the method.
"""

import argparse
import contextlib
import bisect
import dataclasses
import functools
import itertools
import os
import pathlib
import random
import shlex
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from typing import Any

import race
import search_corpus
from compression_corpora import DIRECTORY
from family_clients import Side, drive
from harness.resp import encoded
from harness.server import Server
from harness.wait import wait_until

K, RECALL, M, EF_CONSTRUCTION, EF_LIMIT = 10, 0.95, 16, 200, 1280
BATCH = 500
# Connections and pipeline depth.
SHAPES = [(1, 1), (16, 1), (4, 16)]
NODE, REDIS, REDIS_INLINE = "HyperCache", "Redis", "Redis, NOTHREAD"

Command = list[bytes]
Figures = dict[str, float]


def words(text: str, *more: bytes) -> Command:
    return [*text.encode().split(), *more]


def knn(index: str, ef: int | None, vector: bytes) -> Command:
    query = f"*=>[KNN {K} @vector $query{f' EF_RUNTIME {ef}' if ef else ''} AS distance]"
    options = words("SORTBY distance RETURN 1 distance DIALECT 2 PARAMS 2 query", vector)
    return [*words(f"FT.SEARCH {index}", query.encode()), *options]


def vsim(options: str, ef: int | None, vector: bytes) -> Command:
    return [*words("VSIM vectors FP32", vector), *words(f"WITHSCORES COUNT {K} EF {ef} {options}")]


@dataclasses.dataclass
class Contender:
    server: Server
    command: Callable[[int | None, bytes], Command]
    ef: int | None = None

    def commands(self, queries: Any) -> list[Command]:
        return [self.command(self.ef, query.tobytes()) for query in queries]

    def nearest(self, queries: Any) -> list[list[int]]:
        """The numbers of the keys that each query returns."""
        # Both replies alternate keys and distances, and FT.SEARCH's begins with a count.
        replies = ask(self.server, self.commands(queries))
        return [[int(key.removeprefix(b"doc:")) for key in reply[len(reply) % 2 :: 2]] for reply in replies]


class Truth:
    """The exact answers to the queries, by brute force."""

    def __init__(self, queries: Any, documents: Any) -> None:
        import numpy

        self.queries, self.similarities = queries, queries @ documents.T
        # A document that ties with the last of the nearest, within rounding, is as good.
        self.least = [numpy.partition(row, -K)[-K] - 1e-6 for row in self.similarities]

    def recall(self, answers: Iterable[Iterable[int]]) -> float:
        rows = zip(self.similarities, self.least, answers, strict=True)
        return statistics.fmean(int((row[list(set(found))] >= least).sum()) / K for row, least, found in rows)

    def tune(self, contender: Contender) -> float:
        """Sets the smallest EF that reaches `RECALL`, and returns the recall."""

        @functools.cache
        def recall(ef: int) -> float:
            contender.ef = ef
            return self.recall(contender.nearest(self.queries))

        enough = K
        while recall(enough) < RECALL:
            if (enough := 2 * enough) > EF_LIMIT:
                sys.exit(f"{contender.server.name} does not reach recall {RECALL} with EF {EF_LIMIT}")
        smallest = bisect.bisect_left(range(enough), RECALL, lo=max(K, enough // 2), key=recall)
        reached = recall(smallest)
        contender.ef = smallest
        return reached


def ask(server: Server, commands: Iterable[Command]) -> list[Any]:
    remaining, replies = iter(commands), []
    with server.connect() as connection:
        while some := list(itertools.islice(remaining, 50)):
            replies += connection.ask_all(some)
    return replies


def store(node: Server, vectors: Any, numbers: Iterable[int]) -> None:
    ask(node, (words(f"HSET doc:{number} vector", vectors[number].tobytes()) for number in numbers))


def create_index(node: Server, name: str, tuning: str = "") -> None:
    attributes = f"TYPE FLOAT32 DIM {search_corpus.DIMENSION} DISTANCE_METRIC COSINE {tuning}"
    field = f"vector VECTOR {name} {len(attributes.split())} {attributes}"
    ask(node, [words(f"FT.CREATE {name} ON HASH PREFIX 1 doc: SCHEMA {field}")])


def await_index(node: Server, name: str, documents: int) -> None:
    """Waits until every document is indexed and linked."""

    def is_complete() -> bool:
        [reply] = ask(node, [words(f"FT.INFO {name}")])
        info = dict(zip(reply[::2], reply[1::2], strict=True))
        if float(info[b"percent_indexed"]) != 1:
            return False
        # A search applies the writes that the index has not seen yet.
        _, reply = ask(node, [words(f"FT.SEARCH {name} * LIMIT 0 0"), words(f"FT.INFO {name}")])
        info = dict(zip(reply[::2], reply[1::2], strict=True))
        return int(info[b"vectors_pending"]) == 0 and int(info[b"num_docs"]) == documents

    wait_until(is_complete, f"the index {name} is complete", 1200)


def timed(server: Server, work: Callable[[], object]) -> float:
    """The CPU time that the server takes, in seconds."""
    before = server.processor_seconds()
    work()
    return server.processor_seconds() - before


def measure(bench: race.Race, queries: Any, seconds: float, contender: Contender, shape: tuple[int, int]) -> Figures:
    connections, depth = shape
    commands, server = contender.commands(queries), contender.server
    pipelines = range(0, max(len(commands), connections * depth), depth)
    prepared = [encoded(*(commands[(at + n) % len(commands)] for n in range(depth))) for at in pipelines]
    side = Side(server, [server])
    with race.alone(server, bench.servers), side.without_errors(), contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(side.connect()).socket for _ in range(connections)]
        requests = {socket: itertools.cycle(prepared[at::connections]) for at, socket in enumerate(sockets)}
        drive(requests, seconds / 5)
        before, used, began = server.processor_seconds(), time.process_time(), time.monotonic()
        count, elapsed = depth * drive(requests, seconds), time.monotonic() - began
        cost, client = 1e6 * (server.processor_seconds() - before) / count, (time.process_time() - used) / elapsed
    return {"throughput": count / elapsed, "processor": cost, "client": client}


def measure_faiss(index: Any, queries: Any, chosen: argparse.Namespace) -> Figures:
    """Runs on the servers' CPU."""
    own = os.sched_getaffinity(0)
    os.sched_setaffinity(0, cores(chosen, 0) or own)
    rows = itertools.cycle(query[None] for query in queries)
    for seconds in (chosen.window / 5, chosen.window):
        used, began, count = time.process_time(), time.monotonic(), 0
        while time.monotonic() < began + seconds:
            index.search(next(rows), K)
            count += 1
    rate, cost = count / (time.monotonic() - began), 1e6 * (time.process_time() - used) / count
    os.sched_setaffinity(0, own)
    return {"throughput": rate, "processor": cost}


def cores(chosen: argparse.Namespace, side: int) -> set[int]:
    return set(map(int, chosen.pin.split("/")[side].split(","))) if chosen.pin else set()


def alternate(bench: race.Race, load: race.Load, runs: dict[str, Callable[[], Figures]], rounds: int) -> None:
    """Runs the contenders in turn, and prints a row for each."""
    for number in range(rounds):
        for name in race.in_turn(runs, number):
            bench.note(name, load, runs[name]())
    for name in runs:
        bench.base = name
        rate, cost = (bench.middle(load, name, measure) for measure in ("throughput", "processor"))
        client = bench.samples[load.name, load.pipeline, "client"].get(name)
        busy = f"{rate * cost / 1e6:.0%} | {f'{statistics.median(client):.0%}' if client else '-'}"
        ratio = "-" if name == NODE else bench.cell(load, NODE, "throughput")
        print(f"| {load.name} | {load.pipeline} | {name} | {rate:,.0f} | {cost:,.0f} | {busy} | {ratio} |", flush=True)


def compare(
    bench: race.Race, graphs: dict[str, Contender], truth: Truth, documents: Any, chosen: argparse.Namespace
) -> Figures:
    """Prints the table of speeds. Returns the recall of the exact indexes."""
    import faiss

    print(
        "\n| Index, connections | Pipeline depth | Server | Queries per second | CPU µs per query | Server CPU "
        f"| Client CPU | {NODE}'s throughput relative to it |\n{'| --- ' * 8}|"
    )
    run = functools.partial(measure, bench, truth.queries, chosen.window)
    runs: dict[str, Callable[[], Figures]]
    for shape in SHAPES:
        runs = {name: functools.partial(run, one, shape) for name, one in graphs.items()}
        alternate(bench, race.Load(f"HNSW, {shape[0]}", (), shape[1]), runs, chosen.rounds)
    flat = Contender(graphs[NODE].server, functools.partial(knn, "FLAT"))
    create_index(flat.server, "FLAT")
    await_index(flat.server, "FLAT", len(documents))
    faiss.omp_set_num_threads(1)
    index = faiss.IndexFlatIP(search_corpus.DIMENSION)
    index.add(documents)

    def run_faiss() -> Figures:
        with race.alone(None, bench.servers):
            return measure_faiss(index, truth.queries, chosen)

    runs = {NODE: functools.partial(run, flat, (1, 1)), "FAISS": run_faiss}
    alternate(bench, race.Load("FLAT, 1", (), 1), runs, chosen.rounds)
    answers = {NODE: flat.nearest(truth.queries), "FAISS": index.search(truth.queries, K)[1]}
    ask(flat.server, [words("FT.DROPINDEX FLAT")])
    return {f"{name}, FLAT: recall": truth.recall(found) for name, found in answers.items()}


def build(graphs: dict[str, Contender], truth: Truth, documents: Any) -> Figures:
    """Loads both servers and tunes their EF."""
    node, redis = graphs[NODE].server, graphs[REDIS].server

    def load_node() -> None:
        create_index(node, "HNSW", f"M {M} EF_CONSTRUCTION {EF_CONSTRUCTION}")
        store(node, documents, range(len(documents)))
        await_index(node, "HNSW", len(documents))

    additions = (
        [*words("VADD vectors FP32", vector.tobytes()), *words(f"doc:{number} NOQUANT M {M} EF {EF_CONSTRUCTION}")]
        for number, vector in enumerate(documents)
    )
    figures = {
        f"{NODE}: CPU seconds to load": timed(node, load_node),
        f"{REDIS}: CPU seconds to load": timed(redis, lambda: ask(redis, additions)),
    }
    for name, contender in graphs.items():
        recall = truth.tune(contender)
        figures |= {f"{name}: smallest EF": contender.ef or 0, f"{name}: recall": recall}
    return figures


def replace(graph: Contender, queries: Any, replacements: Any) -> Figures:
    """Replaces the keys in random order. The graph is repaired after each batch, so it is never simply rebuilt."""
    order = random.Random(1).sample(range(len(replacements)), len(replacements))
    batch = min(BATCH, len(order) // 10)

    def work() -> None:
        for start in range(0, len(order), batch):
            store(graph.server, replacements, order[start : start + batch])
            await_index(graph.server, "HNSW", len(order))

    seconds = timed(graph.server, work)
    recall = Truth(queries, replacements).recall(graph.nearest(queries))
    return {f"{NODE}: CPU seconds to replace": seconds, f"{NODE}: recall after replacement, same EF": recall}


def main() -> None:
    options = race.options(__doc__, pins=True)
    options.add_argument("--redis", default="redis-server", metavar="COMMAND", help="Redis 8, with vector sets")
    options.add_argument("--rounds", type=int, default=7)
    options.add_argument("--window", type=float, default=1, help="duration of each run, in seconds")
    options.add_argument("--keys", type=int, default=search_corpus.SETS["documents"])
    options.add_argument("--queries", type=int, default=search_corpus.SETS["queries"])
    options.add_argument("--corpora", default=DIRECTORY, metavar="DIRECTORY", help="default: %(default)s")
    chosen = options.parse_args()
    if not K <= chosen.keys <= search_corpus.SETS["documents"]:
        options.error(f"--keys must be from {K} to {search_corpus.SETS['documents']}")
    if not 1 <= chosen.queries <= search_corpus.SETS["queries"]:
        options.error(f"--queries must be from 1 to {search_corpus.SETS['queries']}")
    # Idle BLAS threads spin, and would take CPU time from the servers.
    os.environ.update(OPENBLAS_NUM_THREADS="1", OMP_NUM_THREADS="1")
    search_corpus.use_packages(chosen.corpora)
    queries = search_corpus.read("queries", chosen.corpora, chosen.queries)
    documents = search_corpus.read("documents", chosen.corpora, chosen.keys)
    replacements = search_corpus.read("replacements", chosen.corpora, chosen.keys)
    pin = race.pinned(chosen)[0]
    with tempfile.TemporaryDirectory(prefix="hypercache-search-bench.") as directory:
        node = Server("hypercache", [*pin, *shlex.split(chosen.node)], pathlib.Path(directory) / "node")
        redis = Server("redis", [*pin, *shlex.split(chosen.redis)], pathlib.Path(directory) / "redis")
        with race.ready({NODE: node, REDIS: redis}) as servers:
            if ask(redis, [words("COMMAND INFO VSIM")]) == [[None]]:
                sys.exit(f"{chosen.redis} has no vector sets; name Redis 8 with --redis")
            os.sched_setaffinity(0, cores(chosen, 1) or os.sched_getaffinity(0))
            graphs = {
                NODE: Contender(node, functools.partial(knn, "HNSW")),
                REDIS: Contender(redis, functools.partial(vsim, "")),
                REDIS_INLINE: Contender(redis, functools.partial(vsim, "NOTHREAD")),
            }
            print(f"{race.machine()}; {len(documents):,} keys; {chosen.rounds} rounds; ratios: {race.SPREAD}")
            bench, truth = race.Race(servers, NODE, 0), Truth(queries, documents)
            figures = build(graphs, truth, documents)
            figures |= compare(bench, graphs, truth, documents, chosen)
            figures |= replace(graphs[NODE], queries, replacements)
    print("\n| Measure | Result |\n| --- | --- |")
    for name, figure in figures.items():
        print(f"| {name} | {figure:.4g} |")
    race.write(chosen, [*bench.rows(), *({"measure": name, "value": figure} for name, figure in figures.items())])


if __name__ == "__main__":
    main()
