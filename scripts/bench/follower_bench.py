"""Compares a node that follows a Valkey primary with a Valkey replica of the same primary.

Each round starts two new replicas, one after the other. A replica first makes a full sync, and
then follows while redis-benchmark writes to the primary at pipeline depth 16. No server persists
data. A ratio compares runs of the same round.
"""

import argparse
import pathlib
import shlex
import statistics
import sys
import tempfile
import time

import race
from harness.resp import Connection
from harness.server import Server
from harness.wait import wait_until
from steady_load import fill

NODE, VALKEY = "hypercache", "Valkey"
# How redis-benchmark expands its keys.
KEY_FORMAT = b"key:%012d"
TIME_LIMIT = 300
MEASURES = {
    "sync": "Full sync, seconds",
    "rate": "SET per second at the primary",
    "behind": "Catching up after the load, seconds",
    "cpu": "CPU µs per SET at the replica",
}


def catch_up(replica: Connection, primary: Connection) -> float:
    """Waits until the replica has all that the primary has now. Returns the seconds that took."""
    began, offset = time.monotonic(), int(primary.info("replication")["master_repl_offset"])

    def has_caught_up() -> bool:
        info = replica.info("replication")
        return info["master_link_status"] == "up" and int(info["slave_repl_offset"]) >= offset

    wait_until(has_caught_up, "the replica has caught up", TIME_LIMIT, interval=0.005)
    return time.monotonic() - began


def measure(chosen: argparse.Namespace, server: Server, source: Server) -> dict[str, float]:
    with server.connect() as replica, source.connect() as primary:
        syncs = int(primary.info("stats")["sync_full"])
        replica.ask("REPLICAOF", "127.0.0.1", str(source.port))
        sync = catch_up(replica, primary)
        before = server.processor_seconds()
        shape = ("-t", "set", "-P", 16, "-d", 64, "-r", chosen.keys, "-n", chosen.requests)
        rate = float(race.benchmark("-p", source.port, *shape)[1])
        behind = catch_up(replica, primary)
        cpu = 1e6 * (server.processor_seconds() - before) / chosen.requests
        if replica.ask("DBSIZE") != primary.ask("DBSIZE") or int(primary.info("stats")["sync_full"]) != syncs + 1:
            raise RuntimeError(f"{server.name} has lost keys or needed another full sync")
    return {"sync": sync, "rate": rate, "behind": behind, "cpu": cpu}


def table(samples: dict[tuple[str, str], list[float]]) -> str:
    rows = [["Measure", "HyperCache", "Valkey", "Ratio"], ["---"] * 4]
    for key, title in MEASURES.items():
        sides = [samples[name, key] for name in (NODE, VALKEY)]
        medians = [format(statistics.median(side), ",.0f" if key == "rate" else ".2f") for side in sides]
        # A replica that keeps up needs almost no time, so the ratio would be noise.
        ratio = "" if key == "behind" else race.spread([own / other for own, other in zip(*sides, strict=True)])
        rows.append([title, *medians, ratio])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def main() -> None:
    options = race.options(__doc__, valkey=True)
    options.add_argument("--rounds", type=int, default=7)
    options.add_argument("--keys", type=int, default=1_000_000)
    options.add_argument("--requests", type=int, default=1_000_000)
    chosen = options.parse_args()
    if min(chosen.rounds, chosen.keys, chosen.requests) < 1:
        options.error("--rounds, --keys and --requests must be at least 1")
    commands = {NODE: shlex.split(chosen.node), VALKEY: shlex.split(chosen.valkey)}
    samples: dict[tuple[str, str], list[float]] = {}
    with tempfile.TemporaryDirectory(prefix="hypercache-bench.") as name:
        directory = pathlib.Path(name)
        with Server(VALKEY, [*commands[VALKEY], "--repl-diskless-sync-delay", "0"], directory / "primary") as primary:
            primary.wait_until_ready()
            fill(primary, chosen.keys, KEY_FORMAT)
            for number in range(chosen.rounds):
                for side in race.in_turn(commands, number):
                    with Server(side, commands[side], directory / f"{side}-{number}") as replica:
                        replica.wait_until_ready()
                        figures = measure(chosen, replica, primary)
                    print(side, figures, file=sys.stderr, flush=True)
                    for key, value in figures.items():
                        samples.setdefault((side, key), []).append(value)
    print(f"{race.machine()}; {chosen.rounds} rounds; ratios: {race.SPREAD}\n\n{table(samples)}")
    rows = [{"server": side, "measure": key, "samples": values} for (side, key), values in samples.items()]
    race.write(chosen, rows)


if __name__ == "__main__":
    main()
