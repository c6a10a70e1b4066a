#!/usr/bin/env python3
"""Compares a three-node cluster at replication factor 2 with a Redis Cluster of three primaries and three replicas, on this machine.

Measures throughput and latency with all nodes up. Then kills one node or primary under writes,
measures the write outage, and counts lost acknowledged writes. Redis acknowledges a write before it
is replicated, unless the client sends `WAIT 1`. Requires redis-server and redis-cli; --redis also
accepts Valkey.
"""

import contextlib
import pathlib
import shlex
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import race
from local_cluster import Cluster, Loopback
from local_server import free_port, processor_seconds
from resp_client import Connection, Refused

PRIMARIES = 3
KEYS = 100_000
WRITERS = 12
# How long an acknowledgement by a replica is waited for, in milliseconds.
WAIT_MAX = 1000
VARIANTS = {"HyperCache": False, "Redis Cluster": False, "Redis Cluster, WAIT 1": True}


class Own(Cluster):
    """Our nodes, asked at the port that speaks Redis Cluster."""

    def __init__(self, chosen, folder):
        super().__init__(chosen.node, folder, Loopback(PRIMARIES), {"mode": "disabled"}, {"replication_factor": 2})
        self.doors = [node.at["cluster"] for node in self.nodes]
        self.address = self.doors[0]

    def form(self):
        self.wait_until_whole()

    def kill_one(self):
        self.nodes[-1].kill()


class Redis:
    """Three primaries with a replica each."""

    def __init__(self, chosen, folder):
        self.chosen, self.folder, self.processes = chosen, pathlib.Path(folder), []
        self.ports = [free_port() for _ in range(2 * PRIMARIES)]
        self.doors = [f"127.0.0.1:{port}" for port in self.ports]
        self.address = self.doors[0]

    def processor_seconds(self):
        return sum(processor_seconds(process.pid) for process in self.processes)

    def __enter__(self):
        for port in self.ports:
            home = self.folder / str(port)
            home.mkdir()
            rules = {
                "port": port, "cluster-port": free_port(), "bind": "127.0.0.1", "cluster-enabled": "yes",
                "cluster-node-timeout": self.chosen.node_timeout, "save": "", "dir": home,
            }
            options = [str(word) for name, value in rules.items() for word in (f"--{name}", value)]
            with open(home / "output", "wb") as output:
                command = [*shlex.split(self.chosen.redis), *options]
                self.processes.append(subprocess.Popen(command, stdout=output, stderr=output, stdin=subprocess.DEVNULL))
        return self

    def __exit__(self, *_):
        for process in self.processes:
            process.kill()
            process.wait()

    def form(self):
        wait_until(lambda: all(self.answers(door, "PING") for door in self.doors))
        create = ["redis-cli", "--cluster", "create", *self.doors, "--cluster-replicas", "1", "--cluster-yes"]
        subprocess.run(create, check=True, stdout=subprocess.DEVNULL, timeout=120)
        wait_until(lambda: all(b"cluster_state:ok" in self.answers(door, "CLUSTER", "INFO") for door in self.doors))
        wait_until(lambda: sum(b"master_link_status:up" in self.answers(door, "INFO", "replication") for door in self.doors) == PRIMARIES)

    @staticmethod
    def answers(door, *words):
        with contextlib.suppress(OSError, Refused), Connection(door, 5) as connection:
            return connection.ask(*words)
        return b""

    def kill_one(self):
        # The first ones that it is given become primaries.
        self.processes[PRIMARIES - 1].kill()


def wait_until(holds, limit=60):
    deadline = time.monotonic() + limit
    while not holds():
        if time.monotonic() > deadline:
            raise RuntimeError(f"the cluster did not reach the expected state within {limit} s")
        time.sleep(0.05)


class OneSlot:
    """Asks for keys of one slot, wherever that is now."""

    def __init__(self, doors, first):
        self.doors, self.at, self.connection = doors, first, None

    def ask(self, *commands):
        """Their replies, errors in their places; `None` where somebody else has to be asked next time."""
        try:
            self.connection = self.connection or Connection(self.doors[self.at % len(self.doors)], 2)
            self.connection.send(*commands)
            replies = [self.reply() for _ in commands]
        except OSError:
            return self.go_on()
        refusal = next((str(reply) for reply in replies if isinstance(reply, Refused)), None)
        if refusal is None:
            return replies
        return self.go_on(refusal.split()[2] if refusal.startswith("-MOVED") else None)

    def reply(self):
        try:
            return self.connection.reply()
        except Refused as refusal:
            return refusal

    def go_on(self, address=None):
        self.connection = None
        if address:
            with contextlib.suppress(OSError):
                self.connection = Connection(address, 2)
                return
        self.at += 1
        time.sleep(0.005)


class Writer(threading.Thread):
    """Writes one key after the other, all in one slot, and notes when each write was answered and how many milliseconds that took."""

    def __init__(self, doors, number, waits):
        super().__init__(daemon=True)
        self.slot, self.prefix = OneSlot(doors, number), b"{writer:%d}:" % number
        self.wait = [[b"WAIT", b"1", b"%d" % WAIT_MAX]] if waits else []
        self.answered, self.acknowledged, self.ends = [], [], threading.Event()

    def run(self):
        while not self.ends.is_set():
            key, begun = self.prefix + b"%d" % len(self.answered), time.monotonic()
            if replies := self.slot.ask([b"SET", key, key], *self.wait):
                now = time.monotonic()
                self.answered.append((now, 1000 * (now - begun)))
                # Where a client waits for a replica, the answer says whether one has it.
                if not self.wait or int(replies[1]) > 0:
                    self.acknowledged.append(key)

    def goes_on(self, since):
        """Whether it writes a second after that."""
        return self.answered[-1][0] > since + 1

    def silence(self, since):
        """The longest time without an answer from then on, in seconds."""
        times = [since, *(at for at, _ in self.answered if at > since)]
        return max(later - earlier for earlier, later in zip(times, times[1:]))

    def lost(self):
        """Acknowledged keys that are not there."""
        missing, keys = 0, self.acknowledged
        while keys:
            if replies := self.slot.ask(*([b"GET", key] for key in keys[:500])):
                missing += sum(reply != key for reply, key in zip(replies, keys))
                keys = keys[500:]
        return missing


def under_writes(cluster, waits, chosen):
    """Latency of writes, and what a node that is killed costs."""
    writers = [Writer(cluster.doors, number, waits) for number in range(WRITERS)]
    for writer in writers:
        writer.start()
    time.sleep(chosen.seconds)
    killed = time.monotonic()
    took = sorted(took for writer in writers for _, took in writer.answered)
    cluster.kill_one()
    wait_until(lambda: all(writer.goes_on(killed) for writer in writers), 120)
    for writer in writers:
        writer.ends.set()
    for writer in writers:
        writer.join()
    return {
        "writes a second": len(took) / chosen.seconds,
        "median, ms": took[len(took) // 2],
        "99th percentile, ms": took[len(took) * 99 // 100],
        "without writes after a kill, s": max(writer.silence(killed) for writer in writers),
        "acknowledged and lost": sum(writer.lost() for writer in writers),
    }


def throughput(cluster, chosen):
    """Of a client that knows who has which slot; processor time is that of all nodes."""
    bench, found = race.GeneratedRace(chosen.loadgen, {}, None, chosen.requests), {}
    loads = [race.Load(name, (*mix, "--cluster"), pipeline, KEYS) for pipeline in (16, 1) for name, mix in race.GENERATED.items()]
    # Nearly all keys are there after that.
    bench.send(cluster, loads[0], min(4 * KEYS, 2 * chosen.requests))
    for load in loads:
        for measure, value in bench.measure(cluster, load).items():
            found[f"{load.name}, {load.pipeline} at once: {race.MEASURES[measure]}"] = value
    return found


def main():
    options = race.options(__doc__, loadgen=True)
    options.add_argument("--redis", default="redis-server", metavar="COMMAND")
    options.add_argument("--node-timeout", type=int, default=15_000, metavar="MS", help="Redis's cluster-node-timeout (default: 15000, as in Redis)")
    options.add_argument("--rounds", type=int, default=3)
    options.add_argument("--requests", type=int, default=400_000, help="requests per run; one eighth of this without pipelining")
    options.add_argument("--seconds", type=float, default=5, help="duration of the writes before the kill")
    chosen = options.parse_args()
    samples = {name: {} for name in VARIANTS}
    for number in range(chosen.rounds):
        for name, waits in VARIANTS.items():
            system = Own if name == "HyperCache" else Redis
            with tempfile.TemporaryDirectory(prefix="hypercache-cluster-bench.") as folder, system(chosen, folder) as cluster:
                cluster.form()
                figures = ({} if waits else throughput(cluster, chosen)) | under_writes(cluster, waits, chosen)
            for measure, value in figures.items():
                samples[name].setdefault(measure, []).append(value)
                print(f"{number + 1}/{chosen.rounds} {name}: {race.label(measure)} {value:,.2f}", file=sys.stderr, flush=True)
    print(f"{race.machine()}; {chosen.rounds} rounds, cluster-node-timeout {chosen.node_timeout} ms; {race.SPREAD}\n")
    print(f"| | {' | '.join(VARIANTS)} |\n{'| --- ' * (1 + len(VARIANTS))}|")
    for measure in samples["HyperCache"]:
        cells = [race.spread(samples[name].get(measure)) for name in VARIANTS]
        print(f"| {race.label(measure)} | {' | '.join(cells)} |")
    race.write(chosen, samples)


if __name__ == "__main__":
    main()
