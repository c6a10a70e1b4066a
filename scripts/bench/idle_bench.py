"""Measures three idle nodes, and GET's p99 latency in the first second of a load that follows a pause.

A standalone node is compared with one Valkey, and three nodes with a Valkey primary and two
replicas. redis-benchmark sends the load over 50 new connections without pipelining, and shares the
CPUs with the servers. The number of requests is what the Valkey side answers in one second.
"""

import argparse
import contextlib
import pathlib
import statistics
import sys
import tempfile
import time

import race
from harness.cluster import Cluster
from harness.network import Loopback
from harness.server import Server
from replicated_bench import (
    COMMANDS,
    CONNECTIONS,
    KEY_FORMAT,
    KEYS,
    PERSISTENCE,
    STORE,
    Endpoint,
    cluster_endpoints,
    idle_percentages,
    valkey_group,
)
from replication_counts import wake_ups_by_thread
from steady_load import fill

# Long enough for a node to undo its adaptation to the previous load.
PAUSE_SECONDS = 1.5


def send(endpoint: Endpoint, requests: int) -> tuple[float, float]:
    """Requests per second, and the p99 latency in milliseconds."""
    host, port = endpoint.address.rsplit(":", 1)
    row = race.benchmark("-h", host, "-p", port, "-n", requests, "-c", CONNECTIONS, "-r", KEYS, *COMMANDS["GET"])
    return float(row[1]), float(row[6])


def first_second(valkey: Endpoint, nodes: list[Endpoint], rounds: int) -> dict[str, list[float]]:
    """Each node's p99 latency relative to Valkey's, by round. The first node takes the writes."""
    for endpoint in (valkey, nodes[0]):
        fill(endpoint, KEYS, KEY_FORMAT)
    requests = round(send(valkey, 50_000)[0])
    ratios: dict[str, list[float]] = {}
    for number in range(rounds):
        p99 = {}
        for endpoint in race.in_turn([valkey, *nodes], number):
            time.sleep(PAUSE_SECONDS)
            p99[endpoint.name] = send(endpoint, requests)[1]
        print(f"p99 in ms: {p99}", file=sys.stderr, flush=True)
        for node in nodes:
            ratios.setdefault(f"p99 at {node.name}, relative to Valkey", []).append(p99[node.name] / p99[valkey.name])
    return ratios


def standalone(chosen: argparse.Namespace, directory: pathlib.Path) -> dict[str, list[float]]:
    commands = race.node_and_valkey(chosen)
    servers = {name: Server(name.lower(), command, directory / name) for name, command in commands.items()}
    with race.ready(servers):
        named = {"Valkey": servers["Valkey"], "a standalone node": servers["HyperCache"]}
        valkey, node = (Endpoint(name, server.address, server.processor_seconds) for name, server in named.items())
        return first_second(valkey, [node], chosen.rounds)


def clustered(chosen: argparse.Namespace, directory: pathlib.Path) -> dict[str, list[float]]:
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(chosen.node, directory, Loopback(3), PERSISTENCE, STORE))
        cluster.wait_until_whole()
        time.sleep(chosen.rest)
        pids = [node.pid for node in cluster.nodes]
        before = sum(wake_ups_by_thread(pids).values())
        percent = statistics.mean(idle_percentages(cluster, chosen.idle))
        wake_ups = (sum(wake_ups_by_thread(pids).values()) - before) / chosen.idle
        idle = {"Three idle nodes, % of a core": [percent], "Three idle nodes, wake-ups per second": [wake_ups]}
        valkey = stack.enter_context(valkey_group(chosen.valkey, directory))[0]
        return first_second(valkey, cluster_endpoints(cluster), chosen.rounds) | idle


def main() -> None:
    options = race.options(__doc__, valkey=True)
    options.set_defaults(pin=None)
    options.add_argument("--rounds", type=int, default=7)
    options.add_argument("--rest", type=int, default=30, metavar="SECONDS", help="how long the new cluster settles")
    options.add_argument("--idle", type=int, default=20, metavar="SECONDS", help="how long to measure the idle nodes")
    chosen = options.parse_args()
    if min(chosen.rounds, chosen.idle) < 1 or chosen.rest < 0:
        options.error("--rounds and --idle must be at least 1, and --rest at least 0")
    with tempfile.TemporaryDirectory(prefix="hypercache-bench.") as directory:
        samples = standalone(chosen, pathlib.Path(directory)) | clustered(chosen, pathlib.Path(directory))
    print(f"{race.machine()}; {chosen.rounds} rounds; {race.SPREAD}\n\n| Measure | Result |\n| --- | --- |")
    for name, values in samples.items():
        print(f"| {name} | {race.spread(values) if len(values) > 1 else format(values[0], '.2f')} |")
    race.write(chosen, [{"measure": name, "samples": values} for name, values in samples.items()])


if __name__ == "__main__":
    main()
