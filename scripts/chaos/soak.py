#!/usr/bin/env python3
"""Runs a cluster under mixed load, faults and restarts, and checks for lost data, wrong replies and leaks."""

import argparse
import itertools
import json
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
from statistics import median

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

from chaos import RULES, Load
from chaos_faults import Trouble, seeded
from local_cluster import Cluster, Loopback
from resp_client import Connection, Refused

NODES, COPIES = 3, 2
# One for each round: first those that no process outlives, then again and again those that the first node is spared, so that one process
# gets old enough to tell whether it leaks.
FIRST = ("killed", "in_turn", "all_killed")
THEN = ("frozen", "killed")
# Scenarios of the load generator, one for each round. The tour has something of everything, and takes longest.
MIXED = (
    ("steady", "resp2"), ("steady", "http"), ("web-sessions", "resp3"), ("write-heavy", "resp2"), ("page-cache", "resp3"),
    ("rate-limit", "resp2"), ("big-values", "resp2"), ("hot-key", "resp3"), ("tour", "resp2"),
)
# The first round of a process fills what stays filled: tables, buffers of threads, names that are known.
WARM = 1
# What a process may hold more than after its first rounds: a share, and so much besides. Nodes keep the latest changes of each partition for
# others that were away for a moment, which takes a while to fill. Partitions are copied by threads of their own (`replication`), 6 to 12 of them,
# which last for some seconds after it.
GROWTH = {"memory": (1, 192 << 20), "descriptors": (1, 8), "threads": (1, 8)}
# After so many rounds all that is filled, and memory may only go up and down: the last quarter is held to the second.
OLD, SHARE = 40, 1.10
COLUMNS = "{:<6}{:<13}{:>9}{:>9}{:>9}{:>9}  {:<30}{}"


class Life:
    """What the process of a node has held after each round."""

    def __init__(self, pid):
        self.pid, self.rounds = pid, []

    def look(self, node):
        status = pathlib.Path(f"/proc/{self.pid}/status").read_text()
        threads = int(status.split("Threads:")[1].split()[0])
        with Connection(node.resp) as connection:
            memory = int(connection.info("memory")["used_memory"])
        descriptors = sum(1 for _ in pathlib.Path(f"/proc/{self.pid}/fd").iterdir())
        self.rounds.append({"memory": memory, "descriptors": descriptors, "threads": threads})

    def leaks(self):
        """What has grown, by the lowest of the first and of the last rounds: what is only there at times is no leak."""
        rounds = self.rounds[WARM:]
        if len(rounds) < 4:
            return []
        part = max(2, len(rounds) // 4)
        found = []
        for what, (share, more) in GROWTH.items():
            first, last = (min(one[what] for one in some) for some in (rounds[:part], rounds[-part:]))
            if last > first * share + more:
                found.append(f"{what} grew from {first} to {last} in {len(rounds)} rounds")
        if len(rounds) >= OLD:
            quarter = len(rounds) // 4
            second, last = (median(one["memory"] for one in some) for some in (rounds[quarter : 2 * quarter], rounds[-quarter:]))
            if last > second * SHARE:
                found.append(f"memory grew from {second} to {last} in half of {len(rounds)} rounds")
        return found


class Soak:
    """Rounds until the time is over."""

    def __init__(self, chosen, folder):
        self.chosen, self.folder = chosen, folder
        self.end = time.monotonic() + chosen.seconds
        self.lives, self.broken, self.rounds = {}, [], 0
        self.answered = 0

    def run(self):
        print(COLUMNS.format("round", "fault", "requests", "answered", "rejected", "unknown", "resource usage", ""), flush=True)
        persistence = {"mode": "aof+snapshot", "fsync": "periodic", **RULES}
        with Cluster(self.chosen.node, self.folder, Loopback(NODES), persistence, {"replication_factor": COPIES}) as cluster:
            try:
                cluster.wait_until_whole()
                for number, fault in enumerate(itertools.chain(FIRST, itertools.cycle(THEN)), 1):
                    if time.monotonic() > self.end or self.broken:
                        break
                    self.round(cluster, number, fault)
            except (TimeoutError, subprocess.TimeoutExpired, RuntimeError, OSError, Refused) as error:
                self.broken.append(str(error))
        for (name, pid), life in self.lives.items():
            self.broken += [f"{name} (process {pid}): {leak}" for leak in life.leaks()]
        rounds = max((len(life.rounds) for life in self.lives.values()), default=0)
        outcome = "FAILED" if self.broken else "PASSED"
        print(f"{outcome}: {self.rounds} rounds, {self.answered} recorded replies, 0 lost, longest process uptime {rounds} rounds"
              if not self.broken else "\n".join(["FAILED", *self.broken]), flush=True)
        return not self.broken and self.rounds > 0

    def round(self, cluster, number, fault):
        requests = self.mixed(cluster, number)
        chance = seeded(self.chosen.seed, number)
        load = Load(self.chosen.loadgen, cluster, cluster.folder, chance.randrange(1 << 32))
        try:
            time.sleep(0.5)
            trouble = Trouble(cluster, [], chance, self.chosen.fault_seconds)
            if fault in THEN:
                trouble.nodes = cluster.nodes[1:]
            getattr(trouble, fault)()
            cluster.wait_until_whole()
            time.sleep(0.5)
            judgement = load.end()
        finally:
            load.kill()
        self.broken += [str(one) for kind in judgement["faults"].values() for one in kind[:2]]
        self.broken += cluster.wrong_copies()[:2]
        if judgement["answered"] == 0:
            self.broken.append("no request was answered")
        self.answered += judgement["answered"]
        self.clear(cluster)
        # What was deleted is freed on threads of its own.
        time.sleep(1)
        held = [self.look(node) for node in cluster.nodes]
        self.rounds += 1
        print(COLUMNS.format(number, fault, requests, judgement["answered"], judgement["refused"], judgement["unknown"],
                             " ".join(f"{one['memory'] / (1 << 20):.1f} MiB" for one in held), "FAILED" if self.broken else "ok"),
              flush=True)

    def mixed(self, cluster, number):
        """Requests of one kind, none of which may fail; how many there were."""
        scenario, protocol = MIXED[(number - 1) % len(MIXED)]
        told = self.folder / "mixed.json"
        command = [self.chosen.loadgen, f"--scenario={scenario}", "--rate=500", "--connections=6", "--max-errors=0", "--quiet", "--timeout=30s"]
        command += [f"--duration={self.chosen.fault_seconds}s", f"--seed={number}", f"--json={told}"]
        if scenario == "tour":
            command += [f"--http-target={node.at['http']}" for node in cluster.nodes]
        else:
            # Few enough to be written in a moment: a connection that waits for longer is closed as idle.
            command += [f"--protocol={protocol}", "--keys=300"]
        command += [f"--target={node.at['http'] if protocol == 'http' else node.resp}" for node in cluster.nodes]
        done = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
        if done.returncode != 0:
            self.broken.append(f"{scenario}: requests failed without a fault: {done.stdout[-600:]} {done.stderr[-600:]}")
            return 0
        return sum(phase["requests"] for phase in json.loads(told.read_text())["phases"])

    def clear(self, cluster):
        """Deletes all keys, and waits until every node has forgotten them."""
        with Connection(cluster.nodes[0].resp) as connection:
            connection.ask("FLUSHALL")
        for node in cluster.nodes:
            with Connection(node.resp) as connection:
                connection.ask("MEMORY", "PURGE")

    def look(self, node):
        life = self.lives.setdefault((node.name, node.process.pid), Life(node.process.pid))
        life.look(node)
        return life.rounds[-1]


def options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--node", required=True, metavar="PROGRAM")
    parser.add_argument("--loadgen", required=True, metavar="PROGRAM")
    parser.add_argument("--seconds", type=float, default=3600)
    parser.add_argument("--fault-seconds", type=int, default=6)
    parser.add_argument("--seed", type=int, default=int(time.time()))
    parser.add_argument("--keep", default=tempfile.gettempdir())
    return parser.parse_args()


def main():
    chosen = options()
    print(f"seed {chosen.seed}", flush=True)
    with tempfile.TemporaryDirectory(prefix="hypercache-soak.") as folder:
        if Soak(chosen, pathlib.Path(folder)).run():
            return 0
        pathlib.Path(chosen.keep).mkdir(parents=True, exist_ok=True)
        kept = tempfile.mkdtemp(prefix="hypercache-soak.", dir=chosen.keep)
        shutil.copytree(folder, kept, dirs_exist_ok=True)
        print(f"The nodes' files are saved in {kept}", flush=True)
        return 1


if __name__ == "__main__":
    sys.exit(main())
