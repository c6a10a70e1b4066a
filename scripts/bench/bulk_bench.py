"""Measures other clients' p99 latency while many keys are deleted by pattern.

HyperCache runs BULK DELETE, and Valkey gets a SCAN and UNLINK loop. Each is compared with the same load on the same
server and keys without a deletion. The load lasts as long as the deletion.
"""

import argparse
import math
import pathlib
import statistics
import tempfile
import time
from collections.abc import Callable

import race
import steady_load
from harness.server import Server
from harness.wait import wait_until

PATTERN = "leak:*"
LIVE_KEYS = 10_000
POLL_SECONDS = 0.1


def bulk_delete(server: Server) -> None:
    with server.connect() as client:
        job = client.ask("BULK", "DELETE", "MATCH", PATTERN)

        def is_done() -> bool:
            reply = client.ask("BULK", "STATUS", job)
            status = dict(zip(reply[::2], reply[1::2], strict=True))
            if status[b"state"] not in (b"running", b"done"):
                raise RuntimeError(f"the job did not finish: {status}")
            return status[b"state"] == b"done"

        wait_until(is_done, "the job is done", math.inf, interval=POLL_SECONDS)


def scan_and_unlink(server: Server) -> None:
    with server.connect() as client:
        cursor = b"0"
        while True:
            cursor, keys = client.ask("SCAN", cursor, "MATCH", PATTERN, "COUNT", "1000")
            if keys:
                # This loop is timed, and redis-py encodes several times more slowly.
                arguments = b"".join([b"$%d\r\n%b\r\n" % (len(key), key) for key in keys])
                client.socket.sendall(b"*%d\r\n$6\r\nUNLINK\r\n%b" % (1 + len(keys), arguments))
                client.reply()
            if cursor == b"0":
                return


DELETIONS = {"HyperCache": bulk_delete, "Valkey": scan_and_unlink}


def leak(server: Server, chosen: argparse.Namespace) -> None:
    steady_load.fill(server, chosen.keys, b"leak:%d")


def delete(name: str, server: Server) -> float:
    """Deletes the leaked keys, and returns the seconds that this took."""
    began = time.monotonic()
    DELETIONS[name](server)
    seconds = time.monotonic() - began
    with server.connect() as client:
        if (left := int(client.ask("DBSIZE"))) != LIVE_KEYS:
            raise RuntimeError(f"{name} has {left} keys instead of {LIVE_KEYS}")
    return seconds


def measure(name: str, server: Server, chosen: argparse.Namespace, window: float, deletes: bool) -> dict[str, float]:
    """The latencies in microseconds during `window` seconds, and the duration of the deletion."""
    leak(server, chosen)
    time.sleep(chosen.rest)
    took: list[float] = []

    def meanwhile(_is_loaded: Callable[[], bool]) -> None:
        took.append(delete(name, server) if deletes else 0.0)

    client = race.pinned(chosen)[1]
    latencies = steady_load.latencies(chosen.loadgen, server, LIVE_KEYS, chosen.rate, window, meanwhile, client)
    return {"p99": latencies["p99"], "seconds": took[0]}


def report(chosen: argparse.Namespace, samples: dict[str, dict[str, list[dict[str, float]]]]) -> None:
    print(f"{race.machine()}; {chosen.keys:,} keys, {chosen.rate:,} requests/s, {chosen.rounds} rounds\n")
    print("| Server | Deletion, s | p99 without, µs | p99 with, µs | Ratio |\n| --- | --- | --- | --- | --- |")
    for name, runs in samples.items():
        quiet, busy = ([run["p99"] for run in runs[case]] for case in ("without", "with"))
        ratios = [during / otherwise for during, otherwise in zip(busy, quiet, strict=True)]
        seconds = statistics.median(run["seconds"] for run in runs["with"])
        medians = " | ".join(f"{statistics.median(values):,.0f}" for values in (quiet, busy))
        print(f"| {name} | {seconds:.1f} | {medians} | {race.spread(ratios)} |")


def main() -> None:
    options = race.options(__doc__, loadgen=True, valkey=True, pins=True)
    options.add_argument("--rounds", type=int, default=11)
    options.add_argument("--keys", type=int, default=1_000_000, help="keys to delete")
    options.add_argument("--rate", type=int, default=10_000, help="requests per second of the other clients")
    options.add_argument("--rest", type=float, default=2, help="seconds between writing the keys and the load")
    chosen = options.parse_args()
    samples: dict[str, dict[str, list[dict[str, float]]]] = {name: {"without": [], "with": []} for name in DELETIONS}
    with tempfile.TemporaryDirectory(prefix="hypercache-bulk-bench.") as directory:
        commands = race.node_and_valkey(chosen)
        servers = {name: Server(name.lower(), commands[name], pathlib.Path(directory) / name) for name in DELETIONS}
        with race.ready(servers):
            windows = {}
            for name, server in servers.items():
                with race.alone(server, servers):
                    steady_load.fill(server, LIVE_KEYS)
                    leak(server, chosen)
                    # A deletion takes longer under load, so the window has no quiet part that would dilute the p99.
                    windows[name] = round(max(delete(name, server), 0.1), 1)
            for number in range(chosen.rounds):
                for name in race.in_turn(servers, number):
                    with race.alone(servers[name], servers):
                        for case in race.in_turn(samples[name], number):
                            run = measure(name, servers[name], chosen, windows[name], case == "with")
                            samples[name][case].append(run)
    race.write(chosen, samples)
    report(chosen, samples)


if __name__ == "__main__":
    main()
