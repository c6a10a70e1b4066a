#!/usr/bin/env python3
"""Shows what copies, partitions and forwarding cost a cluster of three nodes, all on this machine and in one run.

Ratios are to one copy of each key in 16 partitions, asked by a client that knows who has which slot: medians of rounds with the lowest and the highest.
Processor time is that of all three nodes.
"""

import tempfile

import race
from local_cluster import Cluster, Loopback
from local_server import processor_seconds
from resp_client import Connection
from steady_load import fill

KEYS = 100_000
# Copies of each key, partitions, and the port that is asked: at `resp` one node answers for all.
LAYOUTS = {
    "1 copy": (1, 16, "cluster"),
    "1 copy, forwarded": (1, 16, "resp"),
    "2 copies": (2, 16, "cluster"),
    "3 copies": (3, 16, "cluster"),
    "2 copies, 4 partitions": (2, 4, "cluster"),
    "2 copies, 64 partitions": (2, 64, "cluster"),
}


class Layout(Cluster):
    """A cluster that is measured like one server."""

    name = "the cluster"

    def __init__(self, node, folder, copies, partitions, door):
        super().__init__(node, folder, Loopback(3), {"mode": "disabled"}, {"replication_factor": copies}, {"partitions": partitions})
        self.address = self.nodes[0].at[door]

    def connect(self):
        return Connection(self.nodes[0].resp, 60)

    def processor_seconds(self):
        return sum(processor_seconds(node.process.pid) for node in self.nodes)


def loads_at(door):
    knowing = ("--cluster",) if door == "cluster" else ()
    return [race.Load(name, (*mix, *knowing), pipeline, KEYS) for pipeline in (1, 16) for name, mix in race.GENERATED.items()]


def main():
    options = race.options(__doc__, loadgen=True)
    options.add_argument("--rounds", type=int, default=3)
    options.add_argument("--requests", type=int, default=200_000, help="of each run, an eighth of them without pipelining")
    chosen = options.parse_args()
    # One at a time: the nodes of a cluster that was stopped meanwhile would take each other for dead.
    bench = race.GeneratedRace(chosen.loadgen, {}, "1 copy", chosen.requests)
    for number in range(chosen.rounds):
        for name in race.in_turn(LAYOUTS, number):
            with tempfile.TemporaryDirectory(prefix="hypercache-layout-bench.") as folder, Layout(chosen.node, folder, *LAYOUTS[name]) as cluster:
                cluster.wait_until_whole()
                fill(cluster, KEYS)
                for load in loads_at(LAYOUTS[name][2]):
                    bench.note(name, load, bench.measure(cluster, load))
    bench.report(loads_at("resp"), chosen)


if __name__ == "__main__":
    main()
