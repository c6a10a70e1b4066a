"""Replays the same key traces against several servers and compares their hit ratios.

Each request is a GET, followed on a miss by a SET of random bytes, which do not compress. Every
server gets the same memory for data: maxmemory is the budget plus the server's usage when empty
(used_memory if its limit counts all memory, used_memory_dataset if it counts only data).
"""

import argparse
import bisect
import itertools
import os
import random
import shutil
import subprocess
import sys
import tempfile

import race
from harness.server import Server
from harness.resp import Connection

VALUE_BYTES = 100
BATCH = 32
POLICIES = ("allkeys-lru", "allkeys-lfu")


def zipf(count, exponent, length, chance):
    """Keys by popularity; which keys are popular has nothing to do with their numbers' order in memory."""
    weights = itertools.accumulate(1 / rank**exponent for rank in range(1, count + 1))
    sums = list(weights)
    total = sums[-1]
    return [bisect.bisect_left(sums, chance.random() * total) for _ in range(length)]


def traces(keys, loop, length):
    def seeded(seed):
        return random.Random(seed)

    yield "Zipf 0.8", zipf(keys, 0.8, length, seeded(1))
    yield "Zipf 0.99", zipf(keys, 0.99, length, seeded(2))
    # A third of the requests walk once over keys that nobody else asks for.
    chance, walked = seeded(3), itertools.count(10 * keys)
    mixed = zipf(keys, 0.99, length, chance)
    yield "Zipf 0.99 and a scan", [next(walked) if chance.random() < 1 / 3 else key for key in mixed]
    yield f"loop over {loop} keys", [number % loop for number in range(length)]


def replay(connection, trace):
    """The share of hits after the first fifth, which fills the cache."""
    hits = asked = 0
    warm = len(trace) // 5
    chance = random.Random(4)
    for start in range(0, len(trace), BATCH):
        keys = trace[start : start + BATCH]
        connection.send(*([b"GET", b"key:%011d" % key] for key in keys))
        missed = [key for key in keys if connection.reply() is None]
        if missed:
            connection.send(*([b"SET", b"key:%011d" % key, chance.randbytes(VALUE_BYTES)] for key in missed))
            for _ in missed:
                connection.reply()
        if start >= warm:
            asked += len(keys)
            hits += len(keys) - len(missed)
    return hits / asked


def measure(address, budget, policy, trace):
    connection = Connection(address)
    connection.ask("CONFIG", "SET", "maxmemory", "0")
    connection.ask("FLUSHALL", "SYNC")
    ours = "hypercache" in connection.ask("INFO", "server").decode().lower()
    empty = int(connection.info("memory")["used_memory_dataset" if ours else "used_memory"])
    connection.ask("CONFIG", "SET", "maxmemory-policy", policy)
    connection.ask("CONFIG", "SET", "maxmemory", str(empty + budget))
    ratio = replay(connection, trace)
    return ratio, int(connection.ask("DBSIZE"))


def main():
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument("--node", required=True, metavar="PROGRAM")
    options.add_argument("--budget", type=int, default=4 << 20, help="memory for data, in bytes (default: %(default)s)")
    options.add_argument("--keys", type=int, default=100_000, help="keys in the Zipf traces (default: %(default)s)")
    options.add_argument("--requests", type=int, default=600_000, help="requests per trace (default: %(default)s)")
    options.add_argument("--tolerance", type=float, default=0.0, help="how far the node's hit ratio may fall below that of Redis")
    chosen = options.parse_args()
    with tempfile.TemporaryDirectory(prefix="hypercache-hit-ratio.") as directory:
        node = Server("hypercache", [chosen.node], f"{directory}/node")
        peers = {name: Server(name, [program], f"{directory}/{name}") for name, program in installed_peers().items()}
        with race.ready({"HyperCache": node, **peers}):
            return compare(chosen, node.address, [(name, peer.address) for name, peer in peers.items()])


def installed_peers() -> dict[str, str]:
    """The programs of Redis and Valkey, by name and version."""
    programs = {}
    for name in ("Redis", "Valkey"):
        program = os.environ.get(f"{name.upper()}_SERVER") or f"{name.lower()}-server"
        if shutil.which(program):
            version = subprocess.check_output([program, "--version"], text=True).split("v=")[1].split()[0]
            programs[f"{name} {version}"] = program
        else:
            print(f"skipped: hit ratios of {name}: {program} is not installed", file=sys.stderr)
    return programs


def compare(chosen: argparse.Namespace, node: str, peers: list[tuple[str, str]]) -> int:
    """Prints the table. Returns 1 if the node has a lower hit ratio than Redis, and otherwise 0."""
    # A peer's entry of this size takes about 200 bytes.
    loop = chosen.budget // 200 * 5 // 4
    worse = []
    print("| trace | policy | HyperCache |" + "".join(f" {name} | HyperCache / {name} |" for name, _ in peers))
    print("| --- | --- | --- |" + " --- | --- |" * len(peers))
    for name, trace in traces(chosen.keys, loop, chosen.requests):
        for policy in POLICIES:
            ours, kept = measure(node, chosen.budget, policy, trace)
            cells = [f"{ours:.4f} ({kept} keys)"]
            for peer, address in peers:
                theirs, kept = measure(address, chosen.budget, policy, trace)
                cells += [f"{theirs:.4f} ({kept} keys)", f"{ours / max(theirs, 1e-9):.3f}"]
                if peer.startswith("Redis") and ours < theirs - chosen.tolerance:
                    worse.append(f"{name}, {policy}: {ours:.4f}, {peer} has {theirs:.4f}")
            print(f"| {name} | {policy} | " + " | ".join(cells) + " |", flush=True)
    for line in worse:
        print(f"lower hit ratio: {line}", file=sys.stderr)
    return 1 if worse else 0


if __name__ == "__main__":
    sys.exit(main())
