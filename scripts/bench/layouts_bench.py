#!/usr/bin/env python3
"""Measures the cost of replicas, partitions and forwarding in a local three-node cluster.

Ratios are relative to replication factor 1 with 16 partitions and a cluster-aware client, and are
medians over the rounds. CPU time is the sum of the three nodes. In layout names, "2 copies" means
replication factor 2. --stalls measures latency at a fixed rate during large deletes.
"""

import contextlib
import pathlib
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import race
from latency_bench import MANY, QUANTILES, Events
from local_cluster import Cluster, Loopback
from resp_client import Connection
from steady_load import fill, latencies

KEYS = 100_000
# Copies of each key, partitions, and the port that is asked: at `resp` one node answers for all.
LAYOUTS = {
    "1 copy": (1, 16, "cluster"),
    "1 copy, forwarded": (1, 16, "resp"),
    "2 copies": (2, 16, "cluster"),
    "2 copies, forwarded": (2, 16, "resp"),
    "3 copies": (3, 16, "cluster"),
    "2 copies, 4 partitions": (2, 4, "cluster"),
    "2 copies, 64 partitions": (2, 64, "cluster"),
}

STALLS = ("nothing_else", "a_big_hash_is_deleted", "all_keys_are_deleted")
RATE = 2000


class Layout(Cluster):
    """A cluster that is measured like one server."""

    name = "the cluster"

    def __init__(self, node, folder, copies, partitions, door):
        super().__init__(node, folder, Loopback(3), {"mode": "disabled"}, {"replication_factor": copies}, {"partitions": partitions})
        self.door, self.address = door, self.nodes[0].at[door]

    def connect(self):
        return Connection(self.nodes[0].resp, 60)


def loads_at(door):
    knowing = ("--cluster",) if door == "cluster" else ()
    return [race.Load(name, (*mix, *knowing), pipeline, KEYS) for pipeline in (1, 16) for name, mix in race.GENERATED.items()]


@contextlib.contextmanager
def filled(node, layout):
    """One at a time: the nodes of a cluster that was stopped meanwhile would take each other for dead."""
    with tempfile.TemporaryDirectory(prefix="hypercache-layout-bench.") as folder, Layout(node, folder, *layout) as cluster:
        cluster.wait_until_whole()
        fill(cluster, KEYS)
        yield cluster


def throughput(chosen, layouts):
    bench = race.GeneratedRace(chosen.loadgen, {}, "1 copy", chosen.requests)
    for number in range(chosen.rounds):
        for name in race.in_turn(layouts, number):
            with filled(*layouts[name]) as cluster:
                for load in loads_at(cluster.door):
                    bench.note(name, load, bench.measure(cluster, load))
    bench.report(loads_at("resp"), chosen)


def stalls(chosen, layouts):
    """Of layouts in which one node answers for all."""
    samples = {(event, name): [] for event in STALLS for name, (_, layout) in layouts.items() if layout[2] == "resp"}
    for number in range(chosen.rounds):
        for event, name in race.in_turn(samples, number):
            with filled(*layouts[name]) as cluster:
                meanwhile = getattr(Events(cluster, chosen.many), event)()
                samples[event, name].append(latencies(chosen.loadgen, cluster, KEYS, RATE, 2, meanwhile))
    print(f"{race.machine()}; {chosen.rounds} rounds; milliseconds: {race.SPREAD}")
    print(f"\n| event, at {RATE:,} ops/s | | {' | '.join(QUANTILES.values())} |\n{'| --- ' * (2 + len(QUANTILES))}|")
    for (event, name), rounds in samples.items():
        cells = [race.spread([found[quantile] / 1000 for found in rounds]) for quantile in QUANTILES]
        print(f"| {event.replace('_', ' ')} | {race.label(name)} | {' | '.join(cells)} |")
    race.write(chosen, [{"case": event, "layout": name, "microseconds": rounds} for (event, name), rounds in samples.items()])


def main():
    options = race.options(__doc__, loadgen=True)
    options.add_argument("--rounds", type=int, default=3)
    options.add_argument("--requests", type=int, default=200_000, help="requests per run; one eighth of this without pipelining")
    options.add_argument("--only", nargs="+", choices=LAYOUTS, default=list(LAYOUTS), metavar="LAYOUT", help="layouts to compare with the baseline")
    options.add_argument("--earlier", metavar="PROGRAM", help="another build of the node to compare")
    options.add_argument("--stalls", action="store_true", help="measure the latency of the forwarded layouts instead of throughput")
    options.add_argument("--many", type=int, default=MANY, help="keys or fields that --stalls deletes")
    chosen = options.parse_args()
    builds = {"": chosen.node} | ({", earlier build": chosen.earlier} if chosen.earlier else {})
    layouts = {name + build: (node, LAYOUTS[name]) for name in ("1 copy", *chosen.only) for build, node in builds.items()}
    (stalls if chosen.stalls else throughput)(chosen, layouts)


if __name__ == "__main__":
    main()
