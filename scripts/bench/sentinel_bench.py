"""Measures a Valkey Sentinel's failover with and without a node that follows the primary.

Each run starts a primary, a replica and a Sentinel, and kills the primary. The times run from the
Sentinel's decision (+odown) to the promotion, and to the end of the failover (+switch-master). For
comparison, the extra follower is also a Valkey replica of priority 0.
"""

import argparse
import contextlib
import pathlib
import shlex
import sys
import tempfile
import time

import race
from harness.resp import Connection
from harness.server import Server
from harness.wait import wait_until

NONE, NODE, VALKEY = "none", "hypercache", "Valkey"
EVENTS = {"+promoted-slave": "Promotion, seconds", "+switch-master": "End of the failover, seconds"}


def follows(server: Server, primary: Server) -> bool:
    with server.connect() as connection:
        info = connection.info("replication")
    return info.get("master_port") == str(primary.port) and info["master_link_status"] == "up"


def attach(server: Server, primary: Server) -> None:
    server.wait_until_ready()
    with server.connect() as connection:
        connection.ask("REPLICAOF", "127.0.0.1", str(primary.port))
    wait_until(lambda: follows(server, primary), f"{server.name} follows")


def event_times(subscriber: Connection) -> dict[str, float]:
    times: dict[str, float] = {}
    while "+switch-master" not in times:
        times.setdefault(subscriber.reply()[2].decode(), time.monotonic())
    return {event: times[event] - times["+odown"] for event in EVENTS}


def measure(chosen: argparse.Namespace, side: str, directory: pathlib.Path) -> dict[str, float]:
    valkey = shlex.split(chosen.valkey)
    data_server = [*valkey, "--repl-diskless-sync-delay", "0"]
    extras = {NODE: shlex.split(chosen.node), VALKEY: [*data_server, "--replica-priority", "0"]}
    with contextlib.ExitStack() as stack:
        primary = stack.enter_context(Server(VALKEY, data_server, directory / "primary"))
        replicas = [stack.enter_context(Server(VALKEY, data_server, directory / "replica"))]
        if side != NONE:
            replicas.append(stack.enter_context(Server(side, extras[side], directory / "extra")))
        primary.wait_until_ready()
        for replica in replicas:
            attach(replica, primary)
        file = directory / "sentinel.conf"
        file.write_text(f"sentinel monitor m 127.0.0.1 {primary.port} 1\nsentinel down-after-milliseconds m 2000\n")
        sentinel = stack.enter_context(Server("Sentinel", [*valkey, str(file), "--sentinel"], directory / "sentinel"))
        wait_until(lambda: sentinel.output.read_text().count("+slave") == len(replicas), "the replicas are known")
        # It reads their INFO at its next tick.
        time.sleep(1)
        with sentinel.connect() as subscriber:
            subscriber.ask("PSUBSCRIBE", "*")
            primary.kill()
            times = event_times(subscriber)
        # The Sentinel disconnects the clients of a server that it reconfigures.
        promoted, *others = replicas
        wait_until(lambda: all(follows(it, promoted) for it in others), "the others follow", ignoring=(OSError,))
    return times


def main() -> None:
    options = race.options(__doc__, valkey=True)
    options.add_argument("--rounds", type=int, default=7)
    chosen = options.parse_args()
    if chosen.rounds < 1:
        options.error("--rounds must be at least 1")
    sides = (NONE, NODE, VALKEY)
    samples: dict[tuple[str, str], list[float]] = {}
    for number in range(chosen.rounds):
        for side in race.in_turn(sides, number):
            with tempfile.TemporaryDirectory(prefix="hypercache-bench.") as name:
                figures = measure(chosen, side, pathlib.Path(name))
            print(side, figures, file=sys.stderr, flush=True)
            for event, seconds in figures.items():
                samples.setdefault((side, event), []).append(seconds)
    rows = [["Measure", "No other follower", "HyperCache", "Valkey replica"], ["---"] * 4]
    rows += [[title, *(race.spread(samples[side, event]) for side in sides)] for event, title in EVENTS.items()]
    print(f"{race.machine()}; {chosen.rounds} rounds; {race.SPREAD}\n")
    print("\n".join(f"| {' | '.join(row)} |" for row in rows))
    results = [{"follower": side, "event": event, "samples": values} for (side, event), values in samples.items()]
    race.write(chosen, results)


if __name__ == "__main__":
    main()
