"""Measures other clients' p99 latency while one client repeats a slow command, on a node and on Valkey.

The other clients read and write other keys at a fixed rate, so a stall counts for every request that is due during it.
"""

import argparse
import pathlib
import re
import statistics
import tempfile
import time
from collections.abc import Callable

import race
import steady_load
from harness.resp import encoded
from harness.server import Server

# `;` separates commands, and `_` stands for a space within an argument.
LOOPS = {
    "none": "",
    "KEYS": "KEYS *9999",
    "KEYS *": "KEYS *",
    "SORT": "SORT list ALPHA LIMIT 0 10",
    "SORT BY": "SORT list BY weight:* LIMIT 0 10",
    "SUNION": "SUNION set:1 set:2",
    "SINTERSTORE": "SINTERSTORE result set:1 set:2",
    "ZUNIONSTORE": "ZUNIONSTORE result 2 zset:1 zset:2",
    "ZRANGE": "ZRANGE zset:1 0 -1 WITHSCORES",
    "HGETALL": "HGETALL hash",
    "LCS": "LCS text:1 text:2 LEN",
    "transaction": "MULTI; SUNIONSTORE result set:1 set:2; DEL result; EXEC",
    "script": "EVAL local_n=0_for_i=1,5e6_do_n=n+i_end_return_n 0",
}
# Follows each loop's commands, so that their replies need no parsing.
LAST, LAST_REPLY = ["ECHO", "done"], b"$4\r\ndone\r\n"

Runs = dict[str, list[dict[str, float]]]


def fill(server: Server, keys: int) -> None:
    """Writes the other clients' keys, and collections with as many elements. The two of a kind share half of theirs."""
    steady_load.fill(server, keys)
    with server.connect() as client:
        for first in range(0, keys, 1000):
            for half in (1, 2):
                numbers = [number * 7919 % keys + half * keys // 2 for number in range(first, first + 1000)]
                members = [f"member:{number}" for number in numbers]
                pairs = [word for pair in zip(map(str, numbers), members, strict=True) for word in pair]
                client.ask_all([["SADD", f"set:{half}", *members], ["ZADD", f"zset:{half}", *pairs]])
            client.ask_all([["RPUSH", "list", *members], ["HSET", "hash", *pairs]])
        client.ask("MSET", "text:1", steady_load.POOL[:4000], "text:2", steady_load.POOL[-4000:])


def measure(server: Server, chosen: argparse.Namespace, loop: str) -> dict[str, float]:
    """The other clients' latencies in microseconds, and the loop's calls per second."""
    commands = [[word.replace("_", " ") for word in words.split()] for words in loop.split(";") if words]
    request, rates = encoded(*commands, LAST), []
    with server.connect() as client:
        client.ask_all(commands)

        def meanwhile(is_loaded: Callable[[], bool]) -> None:
            began, calls = time.monotonic(), 0
            while commands and is_loaded():
                client.socket.sendall(request)
                received = b""
                while not received.endswith(LAST_REPLY):
                    if not (more := client.socket.recv(1 << 18)):
                        raise ConnectionError(f"{server.name} closed the connection")
                    received = received[-len(LAST_REPLY) :] + more[-len(LAST_REPLY) :]
                calls += 1
            rates.append(calls / (time.monotonic() - began) if calls else 0.0)

        load = (chosen.keys, chosen.rate, chosen.window)
        latencies = steady_load.latencies(chosen.loadgen, server, *load, meanwhile, race.pinned(chosen)[1])
    return {"p99": latencies["p99"], "max": latencies["max"], "rate": rates[0]}


def report(chosen: argparse.Namespace, node: Runs, peer: Runs) -> None:
    load = f"{chosen.keys:,} keys, {chosen.rate:,} requests/s"
    rounds = f"{chosen.rounds} rounds of {chosen.window:g} s"
    print(f"{race.machine()}; {load}, {rounds}; Valkey's figures after the slash\n")
    print("| Loop | Calls per second | p99, ms | Maximum, ms | p99 relative to Valkey |\n" + "| --- " * 5 + "|")
    for name in node:
        cells = [
            " / ".join(f"{statistics.median(run[field] for run in runs[name]) / unit:,.1f}" for runs in (node, peer))
            for field, unit in (("rate", 1), ("p99", 1000), ("max", 1000))
        ]
        ratios = [ours["p99"] / theirs["p99"] for ours, theirs in zip(node[name], peer[name], strict=True)]
        print(f"| {name} | {' | '.join(cells)} | {race.spread(ratios)} |")


def main() -> None:
    options = race.options(__doc__, loadgen=True, valkey=True, pins=True)
    options.add_argument("--rounds", type=int, default=3)
    options.add_argument("--keys", type=int, default=100_000, help="number of keys, and of elements per collection")
    options.add_argument("--rate", type=int, default=10_000, help="requests per second of the other clients")
    options.add_argument("--window", type=float, default=3, help="seconds of each measurement")
    options.add_argument("--only", default="", metavar="PATTERN", help="regular expression that selects loops by name")
    chosen = options.parse_args()
    loops = {name: loop for name, loop in LOOPS.items() if re.search(chosen.only, name)}
    samples: dict[str, Runs] = {server: {name: [] for name in loops} for server in ("HyperCache", "Valkey")}
    with tempfile.TemporaryDirectory(prefix="hypercache-slow-bench.") as directory:
        commands = race.node_and_valkey(chosen)
        servers = {name: Server(name.lower(), commands[name], pathlib.Path(directory) / name) for name in samples}
        with race.ready(servers):
            for server in servers.values():
                fill(server, chosen.keys)
            for number in range(chosen.rounds):
                for name in race.in_turn(servers, number):
                    with race.alone(servers[name], servers):
                        for loop in race.in_turn(loops, number):
                            samples[name][loop].append(measure(servers[name], chosen, loops[loop]))
    race.write(chosen, samples)
    report(chosen, samples["HyperCache"], samples["Valkey"])


if __name__ == "__main__":
    main()
