"""Runs loadgen and redis-benchmark against the same node, to show whether they agree and whether the client or the node saturates.

Each client runs at its maximum rate with one thread and the same number of connections. Values are
medians over the rounds. Requires redis-benchmark, and taskset for --pin.
"""

import pathlib
import resource
import subprocess
import tempfile

import race
from harness.server import Server
from steady_load import fill, on_keys, reported

KEYS = 100_000
CONNECTIONS = 50
MEASURES = ("requests a second", "median, ms", "99th percentile, ms", "processor time, µs a request", "the node's")


def used():
    """Seconds of processor time of children that have ended."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return children.ru_utime + children.ru_stime


def redis_benchmark(_, server, pipeline, requests, before):
    options = ["-p", server.port, "-n", requests, "-P", pipeline, "-c", CONNECTIONS, "-r", KEYS]
    row = race.benchmark(*options, "GET", "key:__rand_int__", before=before)
    return float(row[1]), float(row[4]), float(row[6])


def loadgen(program, server, pipeline, requests, before):
    options = ["--mix=get=1", "--key-dist=uniform", "--rate=max", f"--pipeline={pipeline}", f"--connections={CONNECTIONS}", f"--requests={requests}"]
    subprocess.run([*before, *on_keys(program, server, KEYS), *options], check=True)
    total = reported(server)
    return total["rate_reached"], total["latency_us"]["p50"] / 1000, total["latency_us"]["p99"] / 1000


CLIENTS = {"redis-benchmark": redis_benchmark, "loadgen": loadgen}


def main():
    options = race.options(__doc__, loadgen=True, pins=True)
    options.add_argument("--rounds", type=int, default=5)
    options.add_argument("--requests", type=int, default=1_000_000, help="requests per run; one eighth of this without pipelining")
    chosen = options.parse_args()
    cores = race.pinned(chosen)
    print(f"{race.machine()}; {chosen.rounds} rounds, GET of {KEYS:,} keys from {CONNECTIONS} connections\n")
    print(f"| pipeline depth | | {' | '.join(map(race.label, MEASURES))} |\n{'| --- ' * (2 + len(MEASURES))}|")
    results = []
    with tempfile.TemporaryDirectory(prefix="hypercache-loadgen-bench.") as folder:
        with Server("hypercache", [*cores[0], chosen.node], pathlib.Path(folder) / "node") as server:
            server.wait_until_ready()
            # Each spells keys in its own way.
            for spelling in (None, b"key:%012d"):
                fill(server, KEYS, spelling)
            for pipeline in (1, 16):
                samples, requests = {name: [] for name in CLIENTS}, chosen.requests // (8 if pipeline == 1 else 1)
                for number in range(chosen.rounds):
                    for name in race.in_turn(CLIENTS, number):
                        before = used(), server.processor_seconds()
                        found = CLIENTS[name](chosen.loadgen, server, pipeline, requests, cores[1])
                        times = (1e6 * (now - then) / requests for now, then in zip((used(), server.processor_seconds()), before))
                        samples[name].append((*found, *times))
                for name, rows in samples.items():
                    results.append({"client": name, "pipeline": pipeline, "samples": dict(zip(MEASURES, zip(*rows)))})
                    print(f"| {pipeline} | {name} | {' | '.join(race.spread(values) for values in zip(*rows))} |", flush=True)
    race.write(chosen, results)


if __name__ == "__main__":
    main()
