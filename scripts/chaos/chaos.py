#!/usr/bin/env python3
"""Injects faults into a cluster under load and checks the replies against its guarantees. See chaos.sh --help."""

import argparse
import itertools
import json
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import local_cluster
from chaos_faults import FAULTS, Trouble, deal, leaves_nobody, possible, seeded
from local_cluster import Cluster, Loopback, Routed
from node_disk import NodeDisk
from resp_client import Connection, Refused
from transfers import KINDS as TRANSFER_KINDS, Transfers

FSYNC = ("always", "periodic", "never")
# Small, so that segments and snapshots come and go all the time.
RULES = {"segment_size": "1MB", "rewrite_min_size": "2MB", "snapshot_interval": "5s"}
# Seconds within which a key can be written again although a node has failed, by the number of copies.
GOES_ON_WITHIN = {2: 4, 3: 2, 4: 2, 5: 2}
# The same once the fault is over, where nobody else has the data.
BACK_WITHIN = 10
# A pause that clients and a busy machine make by themselves.
QUIET = 1
# What keys are there for.
KINDS = ("registers", "counters", "lists", "locks")
COLUMNS = "{:<10}{:<10}{:<13}{:>9}{:>9}{:>9}  {:<11}{:<10}{:<7}{:<7}{:<11}{:>7}{:>9}  {}"


class Load:
    """Clients that record what they are answered."""

    def __init__(self, program, cluster, folder, seed):
        self.judgement = folder / "judgement.json"
        self.judgement.unlink(missing_ok=True)
        command = [program, "history", "--duration=1h", f"--seed={seed}", f"--json={self.judgement}"]
        command += [f"--target={node.resp}" for node in cluster.nodes]
        with open(folder / "told", "wb") as told:
            self.process = subprocess.Popen(command, stdout=told, stderr=told)

    def end(self):
        """What it found out."""
        self.process.send_signal(signal.SIGINT)
        self.process.wait(300)
        return json.loads(self.judgement.read_text())

    def kill(self):
        self.process.kill()
        self.process.wait()


def silence(judgement, since):
    """The longest time, in seconds, without an acknowledged write to some key, as far as it lies after `since`."""
    pauses = [one["until_unix_ms"] / 1000 - max(one["from_unix_ms"] / 1000, since) for one in judgement["silences"]]
    return max(pauses, default=0.0)


class Run:
    """All faults that were chosen, on clusters of each kind that was chosen."""

    def __init__(self, chosen, folder, network):
        self.chosen, self.folder, self.network = chosen, folder, network
        self.end = time.monotonic() + chosen.seconds
        self.rows, self.broken = 0, 0
        self.planned, self.injected = set(), set()

    def all(self):
        print(COLUMNS.format("factor", "fsync", "fault", "answered", "rejected", "unknown", *KINDS, "transfers", "outage", "limit", ""), flush=True)
        kinds = list(itertools.product(self.chosen.copies, self.chosen.fsync))
        if self.chosen.smoke:
            # Each number of copies, and each way to keep data, once.
            kinds = list(zip(self.chosen.copies, itertools.cycle(self.chosen.fsync)))
        for number, (copies, fsync) in enumerate(kinds):
            share = (self.end - time.monotonic()) / (len(kinds) - number)
            self.kind(copies, fsync, time.monotonic() + share, kinds)
        for name in self.chosen.faults:
            if name not in self.injected:
                reason = "the run ended before it" if name in self.planned else "not possible with these settings on this machine"
                print(f"skipped: chaos fault {name}: {reason}", flush=True)
        return self.rows > 0 and self.broken == 0

    def kind(self, copies, fsync, end, kinds):
        folder = self.folder / f"{copies}-{fsync}"
        # Where nodes have no network of their own, mounts would not end with this program.
        disks = [NodeDisk(folder / f"node-{index + 1}/data") for index in range(self.chosen.nodes)] if self.network.can_part else []
        persistence = {"mode": "aof+snapshot", "fsync": fsync, **RULES}
        store = {"replication_factor": copies, "sharded": not self.chosen.unsharded}
        accounts = {"name": "accounts", "replication_factor": copies, "sharded": False}
        faults = [name for name in possible(self.network, disks, copies, fsync) if name in self.chosen.faults]
        if self.chosen.smoke:
            faults = deal(faults, self.network, disks, kinds, self.chosen.seed)[copies, fsync]
        self.planned.update(faults)
        seeded(self.chosen.seed, copies, fsync).shuffle(faults)
        with Cluster(self.chosen.node, folder, self.network, persistence, store, other_stores=[accounts]) as cluster:
            try:
                cluster.wait_until_whole()
                transfers = Transfers([node.resp for node in cluster.nodes], accounts["name"], self.chosen.seed)
                transfers.open_accounts()
                keys = []
                for name in faults:
                    if time.monotonic() > end:
                        break
                    keys += self.fault(cluster, disks, (copies, fsync), name, transfers)
                    self.injected.add(name)
                if copies > 1:
                    self.copies_agree(cluster, copies, fsync, keys, transfers)
                if wrong := cluster.wrong_copies():
                    self.tell_broken(*wrong[:2])
            except (TimeoutError, subprocess.TimeoutExpired, RuntimeError) as error:
                self.tell_broken(f"replication factor {copies}, fsync {fsync}: {error}")
        if self.broken:
            self.keep(folder)

    def fault(self, cluster, disks, kind, name, transfers):
        """Makes a fault while clients ask; the keys that they have used."""
        chance = seeded(self.chosen.seed, *kind, name)
        load = Load(self.chosen.loadgen, cluster, cluster.folder, chance.randrange(1 << 32))
        before = transfers.acknowledged.copy()
        try:
            with transfers:
                time.sleep(1)
                began = time.time()
                getattr(Trouble(cluster, disks, chance, self.chosen.fault_seconds), name)()
                over = time.time()
                cluster.wait_until_whole()
                time.sleep(1)
            judgement = load.end()
        finally:
            load.kill()
        acknowledged = transfers.acknowledged - before
        judgement["transfers"] = acknowledged.total()
        judgement["faults"]["transfers"] = transfers.check(cluster.nodes[0].resp)
        judgement["faults"]["transfers"] += [f"no {one} was acknowledged" for one in TRANSFER_KINDS if not acknowledged[one]]
        waits = leaves_nobody(name, kind[0], len(cluster.nodes))
        allowed = over - began + BACK_WITHIN if waits else GOES_ON_WITHIN[kind[0]]
        self.row(*kind, name, judgement, silence(judgement, began), max(allowed, QUIET))
        return [key for kind in judgement["keys"].values() for key in kind]

    def row(self, copies, fsync, name, judgement, silent, allowed):
        faults = judgement["faults"]
        kept = {kind: "ok" if not faults[kind] else f"{len(faults[kind])} FAILED" for kind in KINDS}
        kept["transfers"] = f"{len(faults['transfers'])} FAILED" if faults["transfers"] else f"{judgement['transfers']} ok"
        is_good, is_late = not any(faults.values()) and judgement["answered"] > 0, silent > allowed
        outcome = "FAILED" if not is_good else "LATE" if is_late else "ok"
        print(COLUMNS.format(copies, fsync, name, judgement["answered"], judgement["refused"], judgement["unknown"], *kept.values(),
                             f"{silent:.1f} s", f"{allowed:.1f} s", outcome), flush=True)
        self.rows += 1
        # The machines of a continuous integration have other things to do, too.
        self.broken += is_good and is_late and not self.chosen.smoke
        if not is_good:
            self.tell_broken(*(fault for kind in faults.values() for fault in kind[:2]))

    def tell_broken(self, *lines):
        self.broken += 1
        for line in lines:
            print(f"  {line}", flush=True)

    def copies_agree(self, cluster, copies, fsync, keys, transfers):
        """Reads all keys while each node in turn is away: whoever answers for it has to have the same."""
        told = contents(cluster.nodes[0], keys)
        for node, other in zip(cluster.nodes, [*cluster.nodes[1:], cluster.nodes[0]]):
            node.kill()
            differing = [(key, value) for key, value in contents(other, keys).items() if value != told[key]]
            if differing:
                key, value = differing[0]
                example = f"{key} changed from {told[key]} to {value}"
                self.tell_broken(f"{len(differing)} keys differ while {node.name} is down: {example[:400]}")
            if failures := transfers.check(other.resp):
                self.tell_broken(f"while {node.name} is down: {failures[0]}")
            node.start()
            cluster.wait_until_whole()
        print(f"{copies:<10}{fsync:<10}{len(keys)} keys and the accounts were read again while each node in turn was down", flush=True)

    def keep(self, folder):
        kept = pathlib.Path(tempfile.mkdtemp(prefix="hypercache-chaos.", dir=self.chosen.keep))
        shutil.copytree(folder, kept, dirs_exist_ok=True, ignore=shutil.ignore_patterns("ballast", "*.disk"))
        print(f"  The files of these nodes are saved in {kept}", flush=True)


def contents(node, keys, limit=30):
    """What each key holds, by way of one node. It is asked again while it refuses."""
    deadline = time.monotonic() + limit
    found = {}
    while len(found) < len(keys):
        try:
            with Connection(node.resp, timeout=5) as connection:
                for key in keys:
                    if key not in found:
                        words = ("LRANGE", key, "0", "-1") if key.startswith("lists") else ("GET", key)
                        found[key] = connection.ask(*words)
        except (OSError, Refused) as error:
            if time.monotonic() > deadline:
                raise TimeoutError(f"cannot read the keys through {node.name}: {error}") from error
            time.sleep(0.05)
    return found


def options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--node", required=True, metavar="PROGRAM")
    parser.add_argument("--loadgen", required=True, metavar="PROGRAM")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--copies", type=lambda text: [int(number) for number in text.split(",")], default=[1, 2, 3])
    parser.add_argument("--fsync", type=lambda text: text.split(","), default=list(FSYNC))
    parser.add_argument("--faults", type=lambda text: text.split(","), default=None)
    parser.add_argument("--fault-seconds", type=float, default=6)
    parser.add_argument("--seconds", type=float, default=3600)
    parser.add_argument("--seed", type=int, default=int(time.time()))
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--unsharded", action="store_true")
    parser.add_argument("--keep", default=tempfile.gettempdir())
    parser.add_argument("--apart-in", help=argparse.SUPPRESS)
    chosen = parser.parse_args()
    if chosen.faults is None:
        # With three nodes, `halves` is the same as `alone`.
        chosen.faults = [name for name in FAULTS if name != "halves" or chosen.nodes > 3]
    unknown = {*chosen.faults} - {*FAULTS} | {*chosen.fsync} - {*FSYNC}
    if unknown:
        parser.error(f"unknown fault or fsync policy: {', '.join(sorted(unknown))}")
    if not all(1 <= copies <= chosen.nodes for copies in chosen.copies):
        parser.error("--copies: a replication factor must be between 1 and the number of nodes")
    return chosen


def main():
    chosen = options()
    if chosen.apart_in:
        return 0 if Run(chosen, pathlib.Path(chosen.apart_in), Routed(chosen.nodes)).all() else 1
    print(f"seed {chosen.seed}", flush=True)
    with tempfile.TemporaryDirectory(prefix="hypercache-chaos.") as folder:
        before = local_cluster.apart()
        if before is None:
            print("skipped: network and disk faults: this user cannot create namespaces", flush=True)
            return 0 if Run(chosen, pathlib.Path(folder), Loopback(chosen.nodes)).all() else 1
        again = [sys.executable, *sys.argv, f"--seed={chosen.seed}", f"--apart-in={folder}"]
        return subprocess.run([*before, *again], check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
