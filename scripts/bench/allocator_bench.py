#!/usr/bin/env python3
"""Compares the node's own allocator with the system allocator, libmimalloc and libtcmalloc_minimal, using the same load and data.

Valkey is loaded with the same data. Requires redis-benchmark, valkey-server, a node built with the
`system-allocator` feature, and taskset for --pin.
"""

import ctypes.util
import pathlib
import random
import shlex
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import race
from local_server import Server
from steady_load import POOL, fill

OWN = "jemalloc"
OTHERS = ("mimalloc", "tcmalloc_minimal")
COMMANDS = {
    "SET": ("SET", "key:__rand_int__", race.VALUE),
    "GET": ("GET", "key:__rand_int__"),
    "INCR": ("INCR", "number:__rand_int__"),
    "HSET": ("HSET", "hash:__rand_int__", "field", "value"),
    "LPUSH": ("LPUSH", "list:__rand_int__", "value"),
    "ZADD": ("ZADD", "ranking", "__rand_int__", "member:__rand_int__"),
}
BATCH = 2000


def starts(chosen):
    """By name, how each node is started."""
    pinned = race.pinned(chosen)[0]
    threads = ["--io-threads=1"] if chosen.pin else []
    commands = {OWN: [*pinned, chosen.node, *threads], "glibc": [*pinned, chosen.system, *threads]}
    for name in OTHERS:
        # The loader only warns where a library is missing, and the node would run on that of the system.
        if library := ctypes.util.find_library(name):
            commands[name] = [*pinned, "env", f"LD_PRELOAD={library}", chosen.system, *threads]
        else:
            print(f"skipped: {name}: not installed")
    return commands


def ask(server, commands):
    """Sends them in batches, whatever the replies are."""
    with server.connect() as connection:
        for first in range(0, len(commands), BATCH):
            batch = commands[first : first + BATCH]
            connection.send(*batch)
            for _ in batch:
                connection.reply()


def memory(server, keys, rest):
    """Resident bytes after `rest` seconds: of each of many keys, of the same with values of other lengths, and of a quarter of them."""
    chance, before = random.Random(2), server.memory()
    fill(server, keys, b"key:%012d")
    filled = server.memory()
    names = [b"key:%012d" % number for number in range(keys)]
    for _ in range(2):
        chance.shuffle(names)
        ask(server, [[b"SET", name, POOL[: chance.randrange(8, 200)]] for name in names])
    time.sleep(rest)
    replaced = server.memory()
    ask(server, [[b"DEL", name] for name in names[keys // 4 :]])
    time.sleep(rest)
    return [(now - before) / count for now, count in ((filled, keys), (replaced, keys), (server.memory(), keys // 4))]


def main():
    options = race.options(__doc__, valkey=True, pins=True)
    options.add_argument("--system", required=True, metavar="PROGRAM", help="hypercache built with --features system-allocator")
    options.add_argument("--rounds", type=int, default=5)
    options.add_argument("--requests", type=int, default=400_000, help="requests per run, at pipeline depth 16")
    options.add_argument("--keys", type=int, default=500_000, help="number of keys for the memory measurement")
    options.add_argument("--rest", type=int, default=20, help="seconds to wait for unused memory to be released")
    chosen = options.parse_args()
    commands = starts(chosen)
    loads = [race.Load(name, command) for name, command in COMMANDS.items()]
    print(f"{race.machine()}; {chosen.rounds} rounds; ratios to {OWN}: {race.SPREAD}")
    with tempfile.TemporaryDirectory(prefix="hypercache-allocator-bench.") as folder:
        servers = {name: Server("hypercache", command, pathlib.Path(folder) / name) for name, command in commands.items()}
        with race.ready(servers):
            bench = race.Race(servers, OWN, chosen.requests, client=race.pinned(chosen)[1])
            bench.run(loads, chosen.rounds)
        for measure in ("throughput", "processor"):
            print(f"\n{bench.table(loads, measure)}")
        print(f"\n| RSS per key, bytes | {chosen.keys:,} new keys | after overwriting | after deleting 75% |\n{'| --- ' * 4}|")
        sizes = {}
        for name, command in {**commands, "Valkey": shlex.split(chosen.valkey)}.items():
            kind = "valkey" if name == "Valkey" else "hypercache"
            with Server(kind, command, pathlib.Path(folder) / f"{name}-memory") as server:
                server.wait_until_ready()
                sizes[name] = memory(server, chosen.keys, chosen.rest)
                print(f"| {name} | {' | '.join(f'{size:.0f}' for size in sizes[name])} |", flush=True)
    race.write(chosen, [*bench.rows(), {"measure": "resident bytes a key", "samples": sizes}])


if __name__ == "__main__":
    main()
