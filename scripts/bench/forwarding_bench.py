"""Measures pipelines and BullMQ on an unsharded store whose three nodes are a few milliseconds apart.

One client sends pipelines of 40 operations, to the leader and to another node. BullMQ adds 40 jobs
at a time, and one worker processes 40 concurrently. Only packets between nodes are delayed. Each
round starts a new cluster.

Requires network namespaces, /dev/net/tun, and node with BullMQ in NODE_PATH.
"""

import argparse
import json
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time

import race
from harness.cluster import Cluster, Node
from harness.network import Routed, apart
from harness.resp import encoded
from harness.wait import wait_until
from replicated_bench import LEADER, OTHER_NODE, PERSISTENCE, STORE

DEPTH = 40
ROUND_TRIP_MS = 2
INCR = [b"INCR", b"counter"]
PIPELINES = {
    "Commands": [INCR] * DEPTH,
    "Transactions": [[b"MULTI"], INCR, [b"EXPIRE", b"counter", b"600"], [b"EXEC"]] * DEPTH,
    "Scripts": [[b"EVAL", b"return redis.call('INCR', KEYS[1])", b"1", b"counter"]] * DEPTH,
}

# Operations per second in each round, by load and endpoint.
Samples = dict[tuple[str, str], list[float]]


def measure(node: Node, pipelines: int) -> dict[str, float]:
    """Operations per second for each load."""
    figures = {}
    for load, commands in PIPELINES.items():
        with node.connect() as connection:
            connection.ask_all(commands)
            request, began = encoded(*commands), time.monotonic()
            for _ in range(pipelines):
                connection.socket.sendall(request)
                for _ in commands:
                    connection.reply()
            figures[load] = pipelines * DEPTH / (time.monotonic() - began)
    program = pathlib.Path(__file__).with_name("forwarding_bullmq.js")
    output = subprocess.check_output(["node", program, *node.resp.split(":"), str(pipelines)], timeout=600)
    return figures | json.loads(output)


def run(chosen: argparse.Namespace, directory: pathlib.Path) -> Samples:
    network = Routed(3)
    for sender in range(3):
        network.slow_down(sender, ROUND_TRIP_MS / 2000)
    samples: Samples = {}
    for number in range(chosen.rounds):
        with Cluster(chosen.node, directory / str(number), network, PERSISTENCE, STORE) as cluster:
            cluster.wait_until_whole()
            leader = wait_until(cluster.unsharded_leader, "the store has a leader")
            nodes = {LEADER: leader, OTHER_NODE: next(node for node in cluster.nodes if node is not leader)}
            for name in race.in_turn(nodes, number):
                for load, rate in measure(nodes[name], chosen.pipelines).items():
                    samples.setdefault((load, name), []).append(rate)
            if cluster.unsharded_leader() is not leader:
                raise RuntimeError("the leader changed during the run, so the figures are not valid")
    return samples


def main() -> int:
    options = race.options(__doc__)
    options.add_argument("--rounds", type=int, default=5)
    options.add_argument("--pipelines", type=int, default=50, help="per load")
    options.add_argument("--apart-in", help=argparse.SUPPRESS)
    chosen = options.parse_args()
    if min(chosen.rounds, chosen.pipelines) < 1:
        options.error("--rounds and --pipelines must be at least 1")
    if not chosen.apart_in:
        unshare = apart() or options.error("this user cannot create network namespaces")
        with tempfile.TemporaryDirectory(prefix="hypercache-bench.") as directory:
            return subprocess.call([*unshare, sys.executable, *sys.argv, f"--apart-in={directory}"])
    samples = run(chosen, pathlib.Path(chosen.apart_in))
    print(f"{race.machine()}; {ROUND_TRIP_MS} ms round trip; {chosen.rounds} rounds; medians in ops/s\n")
    print(f"| Load | At {LEADER} | At {OTHER_NODE} |\n| --- | --- | --- |")
    for load in dict.fromkeys(load for load, _ in samples):
        at_leader, elsewhere = (statistics.median(samples[load, name]) for name in (LEADER, OTHER_NODE))
        print(f"| {load} | {at_leader:,.0f} | {elsewhere:,.0f} |")
    race.write(chosen, [{"load": load, "endpoint": name, "samples": rates} for (load, name), rates in samples.items()])
    return 0


if __name__ == "__main__":
    sys.exit(main())
