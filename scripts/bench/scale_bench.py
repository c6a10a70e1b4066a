#!/usr/bin/env python3
"""Compares how a node and Valkey scale with pipeline depth, value size, and the number of connections, keys, stores and threads.

Values are medians over the rounds. The node runs with default telemetry. Requires redis-benchmark,
and taskset for --pin.
"""

import contextlib
import pathlib
import resource
import subprocess
import sys
import tempfile
import time
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import race
from local_server import Server
from steady_load import fill

GET = ("GET", "key:__rand_int__")
SET = ("SET", "key:__rand_int__", race.VALUE)
NAME = b"key:%012d"
KEYS = 100_000
# Bytes of a value, keys, connections, and the part of the requests that are sent.
VALUES = ((1, 100_000, 50, 1), (100, 100_000, 50, 1), (10_000, 10_000, 50, 0.2), (1_000_000, 100, 10, 0.002), (64_000_000, 4, 2, 0.0001))
FILES_MAX = 30_000
BUSY = 1000
STORES = (1, 16, 64)


def count(number):
    return f"{number:,}"


@contextlib.contextmanager
def started(starts):
    """Servers that answer, by name; of each its kind, its command and sections of a node's configuration."""
    with tempfile.TemporaryDirectory(prefix="hypercache-scale-bench.") as folder:
        servers = {name: Server(kind, command, pathlib.Path(folder) / name, sections=sections) for name, (kind, command, sections) in starts.items()}
        with race.ready(servers):
            yield servers


def pipelines(bench, chosen):
    loads = [race.Load(f"{name}, {at_once} at once", command, at_once) for at_once in (1, 4, 16, 64, 256, 2000)
             for name, command in (("SET", SET), ("GET", GET))]
    bench.run(loads, chosen.rounds)
    return loads


def connections(bench, chosen):
    loads = [race.Load(f"GET from {count(number)} connections", GET, 1, connections=number) for number in (1, 10, 100, 1000)]
    bench.run(loads, chosen.rounds)
    return loads


def idle(bench, chosen):
    """What connections cost that nobody uses: memory, and the others' throughput."""
    alone, beside = (race.Load(f"GET, {count(number)} idle connections", GET, 1) for number in (0, chosen.idle))
    bench.run([alone], chosen.rounds)
    idlers = []
    try:
        for name, server in bench.servers.items():
            with server.connect() as connection:
                connection.ask("CONFIG", "SET", "maxclients", str(chosen.idle + 1000))
                before = server.memory()
                command = ["redis-benchmark", "-I", "-c", str(chosen.idle), "-p", str(server.port)]
                idlers.append(subprocess.Popen(command, stdout=subprocess.DEVNULL))
                while int(connection.info("clients")["connected_clients"]) <= chosen.idle:
                    if idlers[-1].poll() is not None:
                        raise RuntimeError(f"{name} does not accept this many connections")
                    time.sleep(0.1)
            print(f"\n{name}: {(server.memory() - before) / chosen.idle:,.0f} bytes for each of {count(chosen.idle)} idle connections")
        bench.run([beside], chosen.rounds)
    finally:
        for idler in idlers:
            idler.kill()
            idler.wait()
    return [alone, beside]


def busy(_, chosen):
    """What memory connections take that all send, on servers that have had none before."""
    load = race.Load("GET", GET, 1, connections=BUSY)
    with started({name: (name.lower(), command, None) for name, command in race.node_and_valkey(chosen).items()}) as servers:
        own = race.Race(servers, "Valkey", chosen.requests)
        for name, server in servers.items():
            fill(server, KEYS, NAME)
            own.measure(server, race.Load("GET", GET, 1, connections=1))
            server.forget_peak()
            before = server.memory()
            own.measure(server, load)
            print(f"\n{name}: {(server.memory('VmHWM') - before) / BUSY:,.0f} bytes for each of {count(BUSY)} busy connections")
    return []


def stores(bench, chosen):
    """What stores cost the one that is asked: the others have a thousand keys each, and all share a limit for memory."""
    loads = [race.Load(f"{name} beside other stores", command, keys=KEYS) for name, command in (("SET", SET), ("GET", GET))]
    names = ["default", *(f"store-{number}" for number in range(1, max(STORES)))]
    sections = {number: {"cache": {"max_memory": "1GB"}, "stores": [{"name": name} for name in names[:number]]} for number in STORES}
    with started({f"{number} stores": ("hypercache", race.node_and_valkey(chosen)["HyperCache"], sections[number]) for number in STORES}) as servers:
        own = race.Race(servers, "1 stores", chosen.requests, client=race.pinned(chosen)[1])
        for number, server in zip(STORES, servers.values()):
            fill(server, KEYS, NAME)
            for store in range(1, number):
                race.benchmark("-p", server.port, "--dbnum", store, "-n", 1000, "-c", 1, "-P", 100, "-r", KEYS, *SET)
        own.run(loads, chosen.rounds)
    for measure in ("throughput", "processor"):
        print(f"\n{own.table(loads, measure)}")
    bench.samples |= own.samples
    return []


def keys(bench, chosen):
    loads = []
    for number in chosen.keys:
        for server in bench.servers.values():
            with server.connect() as connection:
                connection.ask("FLUSHALL")
            fill(server, number, NAME)
        there = [race.Load(f"{name} of {count(number)} keys", command, keys=number) for name, command in (("SET", SET), ("GET", GET))]
        bench.run(there, chosen.rounds)
        loads += there
    return loads


def values(bench, chosen):
    loads = []
    for size, number, clients, part in VALUES:
        for server in bench.servers.values():
            with server.connect() as connection:
                connection.ask("FLUSHALL")
        there = [
            race.Load(f"{name.upper()} of {count(size)} bytes", ("-t", name, "-d", size), 1, number, clients, part)
            for name in ("set", "get")
        ]
        bench.run(there, chosen.rounds)
        loads += there
    return loads


def threads(bench, chosen):
    """What threads cost each other: of each other's requests, how many waited for the lock of a shard, and how long."""
    loads = [race.Load(f"{name} on several threads", mix, keys=KEYS) for name, mix in race.GENERATED.items()]
    starts = {f"{number} threads": ("hypercache", race.with_threads(chosen.node, number), None) for number in chosen.threads}
    with started(starts) as servers:
        own = race.GeneratedRace(chosen.loadgen, servers, f"{chosen.threads[0]} threads", chosen.requests, threads=2)
        for server in servers.values():
            fill(server, KEYS)
        own.run(loads, chosen.rounds)
        print(f"\n| I/O threads | {' | '.join(f'{load.name}, CPU time' for load in loads)} | requests that waited for a lock | mean wait |\n{'| --- ' * 5}|")
        for name, server in servers.items():
            waits, waited = lock_waits(server)
            requests = server.commands_processed()
            cells = [own.cell(load, name, "processor") for load in loads]
            print(f"| {name} | {' | '.join(cells)} | {100 * waits / requests:.3f} % | {1e6 * waited / max(waits, 1):.1f} µs |")
    bench.samples |= own.samples
    return []


def lock_waits(server):
    """How many there were, and how many seconds they took."""
    with urllib.request.urlopen(f"http://{server.http_address}/metrics") as answer:
        lines = [line.split() for line in answer.read().decode().splitlines() if line.startswith("hypercache_lock_wait_seconds_")]
    return [sum(float(value) for name, value in lines if name.split("{")[0].endswith(end)) for end in ("_count", "_sum")]


# Many keys last: to give their memory back keeps a server busy for long.
PARTS = {part.__name__: part for part in (pipelines, connections, idle, busy, stores, values, threads, keys)}


def main():
    options = race.options(__doc__, loadgen=True, valkey=True, pins=True)
    options.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS))
    options.add_argument("--rounds", type=int, default=3)
    options.add_argument("--requests", type=int, default=400_000, help="requests per run; fewer without pipelining and for large values")
    options.add_argument("--keys", type=int, nargs="+", default=[1_000, 100_000, 1_000_000, 5_000_000])
    options.add_argument("--idle", type=int, default=10_000, help="number of idle connections")
    options.add_argument("--threads", type=int, nargs="+", default=[1, 2, 4], help="I/O thread counts to compare")
    chosen = options.parse_args()
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (FILES_MAX if most < 0 else min(FILES_MAX, most), most))
    print(f"{race.machine()}; {chosen.rounds} rounds; ratios to Valkey: {race.SPREAD}")
    with started({name: (name.lower(), command, None) for name, command in race.node_and_valkey(chosen).items()}) as servers:
        bench = race.Race(servers, "Valkey", chosen.requests, client=race.pinned(chosen)[1])
        for server in servers.values():
            fill(server, KEYS, NAME)
        for part in chosen.only:
            loads = PARTS[part](bench, chosen)
            if not loads:
                continue
            print(f"\n| {part} | requests per second | ratio | p99 latency | CPU time |\n{'| --- ' * 5}|")
            for load in loads:
                cells = [bench.cell(load, "HyperCache", measure) for measure in race.MEASURES]
                print(f"| {race.label(load.name)} | {bench.middle(load, 'HyperCache', 'throughput'):,.0f} | {' | '.join(cells)} |", flush=True)
    race.write(chosen, bench.rows())


if __name__ == "__main__":
    main()
