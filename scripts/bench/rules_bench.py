"""Measures other clients' p99 latency while one client runs KEYS in a loop.

Each loop is compared with the same load on the same server and keys without a loop. On HyperCache, the loop also runs
under a client rule that limits its CPU time. The pattern matches few keys, so the replies are short.
"""

import argparse
import pathlib
import statistics
import tempfile
import time
from collections.abc import Callable

import race
import steady_load
from harness.server import Server

CASES = {"HyperCache": ("none", "unlimited", "limited"), "Valkey": ("none", "unlimited")}
PATTERN = "*9999"
RULE = ("COMMANDS", "keys", "CPU", "1")

Runs = dict[str, list[dict[str, float]]]


def measure(server: Server, chosen: argparse.Namespace, case: str) -> dict[str, float]:
    """The other clients' latencies in microseconds, and the number of KEYS calls per second."""
    rates: list[float] = []
    with server.connect() as client:

        def meanwhile(is_loaded: Callable[[], bool]) -> None:
            began, calls = time.monotonic(), 0
            while case != "none" and is_loaded():
                client.ask("KEYS", PATTERN)
                calls += 1
            rates.append(calls / (time.monotonic() - began) if calls else 0.0)

        if case == "limited":
            client.ask("RULE", "SET", "keys-loop", *RULE, "FOR", "1h")
        pin = race.pinned(chosen)[1]
        latencies = steady_load.latencies(
            chosen.loadgen, server, chosen.keys, chosen.rate, chosen.window, meanwhile, pin
        )
        if case == "limited":
            client.ask("RULE", "DEL", "keys-loop")
    return {"p99": latencies["p99"], "max": latencies["max"], "rate": rates[0]}


def report(chosen: argparse.Namespace, samples: dict[str, Runs]) -> None:
    load = f"{chosen.keys:,} keys, {chosen.rate:,} requests/s"
    print(f"{race.machine()}; {load}, {chosen.rounds} rounds of {chosen.window:g} s\n")
    print("| Server | KEYS loop | KEYS per second | p99, µs | Maximum, µs | p99 relative to no loop |")
    print("| --- | --- | --- | --- | --- | --- |")
    for name, cases in samples.items():
        for case, runs in cases.items():
            calls, p99, longest = (statistics.median(run[field] for run in runs) for field in ("rate", "p99", "max"))
            pairs = zip(runs, cases["none"], strict=True)
            ratios = [run["p99"] / quiet["p99"] for run, quiet in pairs if case != "none"]
            print(f"| {name} | {case} | {calls:,.1f} | {p99:,.0f} | {longest:,.0f} | {race.spread(ratios)} |")
    print(f"\nThe limited loop has the rule {' '.join(RULE)}.")


def main() -> None:
    options = race.options(__doc__, loadgen=True, valkey=True, pins=True)
    options.add_argument("--rounds", type=int, default=5)
    options.add_argument("--keys", type=int, default=100_000)
    options.add_argument("--rate", type=int, default=10_000, help="requests per second of the other clients")
    options.add_argument("--window", type=float, default=3, help="seconds of each measurement")
    chosen = options.parse_args()
    samples: dict[str, Runs] = {name: {case: [] for case in cases} for name, cases in CASES.items()}
    with tempfile.TemporaryDirectory(prefix="hypercache-rules-bench.") as directory:
        commands = race.node_and_valkey(chosen)
        servers = {name: Server(name.lower(), commands[name], pathlib.Path(directory) / name) for name in CASES}
        with race.ready(servers):
            for server in servers.values():
                steady_load.fill(server, chosen.keys)
            for number in range(chosen.rounds):
                for name in race.in_turn(servers, number):
                    with race.alone(servers[name], servers):
                        for case in race.in_turn(CASES[name], number):
                            samples[name][case].append(measure(servers[name], chosen, case))
    race.write(chosen, samples)
    report(chosen, samples)


if __name__ == "__main__":
    main()
