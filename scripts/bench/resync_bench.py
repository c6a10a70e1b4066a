"""Measures how long a restarted replica needs to be in sync again under load, against a Valkey replica.

Both sides have one replica and a WAL or AOF that is synced once per second. The replica is killed, misses
writes, and is started again. The time runs from its start, so it includes loading its files.
"""

import argparse
import contextlib
import os
import pathlib
import random
import shlex
import shutil
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Iterator

import race
from harness.cluster import Cluster
from harness.network import Loopback
from harness.resp import Connection
from harness.server import Server
from harness.wait import wait_until

VALUE_BYTES = 1000
BATCH = 200
SET = b"*3\r\n$3\r\nSET\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n"
PERSISTENCE = {"mode": "aof_only", "fsync": "periodic", "rewrite_percentage": 0, "snapshot_interval": "30d"}
# Valkey's replica counts as in sync when it lacks no more bytes than this.
VALKEY_LAG_BYTES = 1 << 20
TIMEOUT_SECONDS = 300
# The share of the data set that the replica misses, and whether it also loses its files. The spool holds a fifth.
CASES = {"Missed a tenth": (0.1, False), "Missed more than the spool": (0.3, False), "Empty": (0.0, True)}


def write(connection: Connection, keys: range) -> None:
    """Sets these keys to random values."""
    for first in range(keys.start, keys.stop, BATCH):
        batch = range(first, min(first + BATCH, keys.stop))
        # The client shares the CPUs with the servers, and redis-py encodes several times more slowly.
        names = (b"key:%d" % key for key in batch)
        connection.socket.sendall(b"".join(SET % (len(it), it, VALUE_BYTES, os.urandom(VALUE_BYTES)) for it in names))
        for _ in batch:
            connection.reply()


@contextlib.contextmanager
def load(address: str, keys: int, megabytes_per_second: float) -> Iterator[list[int]]:
    """Overwrites random keys at this rate. The list holds the bytes written so far."""
    stop, written, errors = threading.Event(), [0], []

    def run() -> None:
        try:
            with Connection(address) as connection:
                began = time.monotonic()
                while not stop.wait(began + written[0] / (megabytes_per_second * 1e6) - time.monotonic()):
                    first = random.randrange(keys - BATCH)
                    write(connection, range(first, first + BATCH))
                    written[0] += BATCH * VALUE_BYTES
        except (OSError, RuntimeError) as error:
            errors.append(error)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield written
    finally:
        stop.set()
        thread.join()
    if errors:
        raise errors[0]


class HyperCache:
    """Three nodes, two of which hold the store."""

    def __init__(self, chosen: argparse.Namespace, directory: pathlib.Path, stack: contextlib.ExitStack) -> None:
        store = {"replication_factor": 2, "sharded": False}
        settings = {"spool_max_size": f"{chosen.keys * VALUE_BYTES // 5}B"}
        cluster = stack.enter_context(Cluster(chosen.node, directory, Loopback(3), PERSISTENCE, store, settings))
        cluster.wait_until_whole()
        self.leader = wait_until(cluster.unsharded_leader, "the store has a leader")
        self.address: str = self.leader.resp
        (self.replica,) = (node for node in cluster.nodes if node is not self.leader and node.name in self.in_sync())
        self.is_empty = False

    def in_sync(self) -> list[str]:
        (partition,) = self.leader.api.get("/api/cluster")["partitions"]
        return partition["in_sync"]

    def is_in_sync(self) -> bool:
        # An empty node joins as a new member, so the cluster may place the new replica on the third node instead.
        return len(self.in_sync()) == 2 if self.is_empty else self.replica.name in self.in_sync()

    def kill(self, loses_files: bool) -> None:
        self.is_empty = loses_files
        self.replica.kill()
        if loses_files:
            shutil.rmtree(self.replica.folder / "data")

    def start(self) -> None:
        self.replica.start()


class Valkey:
    """A primary and its replica."""

    def __init__(self, chosen: argparse.Namespace, directory: pathlib.Path, stack: contextlib.ExitStack) -> None:
        self.stack, self.directory = stack, directory / "replica"
        program = [*shlex.split(chosen.valkey), "--repl-diskless-sync-delay", "0"]
        primary = stack.enter_context(Server("Valkey", program, directory / "primary", mode="aof_only"))
        primary.wait_until_ready()
        self.address: str = primary.address
        self.primary = stack.enter_context(primary.connect())
        self.program = [*program, "--replicaof", "127.0.0.1", str(primary.port)]
        self.start()
        wait_until(self.is_in_sync, "the replica is in sync", TIMEOUT_SECONDS)

    def is_in_sync(self) -> bool:
        info = self.primary.info("replication")
        replica = dict(field.split("=") for field in info.get("slave0", "state=").split(","))
        if replica["state"] != "online" or not int(replica["offset"]):
            return False
        with self.replica.connect() as connection:
            applied = int(connection.info("replication")["slave_repl_offset"])
        return applied + VALKEY_LAG_BYTES >= int(info["master_repl_offset"])

    def kill(self, loses_files: bool) -> None:
        self.replica.kill()
        if loses_files:
            shutil.rmtree(self.directory)

    def start(self) -> None:
        self.replica = self.stack.enter_context(Server("Valkey", self.program, self.directory, mode="aof_only"))


SIDES: dict[str, type[HyperCache | Valkey]] = {"HyperCache": HyperCache, "Valkey": Valkey}


def measure(chosen: argparse.Namespace, name: str, case: str) -> dict[str, float]:
    """The seconds until the replica is in sync, and the MB/s that the client wrote meanwhile."""
    missed, loses_files = CASES[case]
    with contextlib.ExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hypercache-bench.")))
        side = SIDES[name](chosen, directory, stack)
        connection = stack.enter_context(Connection(side.address))
        write(connection, range(chosen.keys))
        wait_until(side.is_in_sync, "the replica is in sync", TIMEOUT_SECONDS)
        side.kill(loses_files)
        wait_until(lambda: not side.is_in_sync(), "the replica is out of sync", TIMEOUT_SECONDS)
        write(connection, range(int(chosen.keys * missed)))
        with load(side.address, chosen.keys, chosen.rate) as written:
            began = time.monotonic()
            side.start()
            wait_until(side.is_in_sync, "the replica is in sync", TIMEOUT_SECONDS)
            seconds = time.monotonic() - began
            return {"seconds": seconds, "rate": written[0] / 1e6 / seconds}


def main() -> None:
    options = race.options(__doc__, valkey=True)
    options.add_argument("--rounds", type=int, default=3)
    options.add_argument("--keys", type=int, default=1_000_000, help=f"each has a value of {VALUE_BYTES} bytes")
    options.add_argument("--rate", type=float, default=10.0, help="the write load in MB/s")
    chosen = options.parse_args()
    if chosen.rounds < 1 or chosen.keys < 10 * BATCH or chosen.rate <= 0:
        options.error(f"--rounds must be at least 1, --keys at least {10 * BATCH}, and --rate positive")
    samples: dict[tuple[str, str], list[dict[str, float]]] = {}
    for number in range(chosen.rounds):
        for case in CASES:
            for name in race.in_turn(SIDES, number):
                samples.setdefault((case, name), []).append(measure(chosen, name, case))
                print(f"{case}, {name}: {samples[case, name][-1]}", file=sys.stderr, flush=True)

    print(f"{race.machine()}; {chosen.rounds} rounds; ratios: {race.SPREAD}\n")
    print("| Replica | Time relative to Valkey | Seconds | MB/s written meanwhile |\n| --- | --- | --- | --- |")
    for case in CASES:
        sides = [samples[case, name] for name in SIDES]
        ratios = [ours["seconds"] / theirs["seconds"] for ours, theirs in zip(*sides, strict=True)]
        seconds, rates = (
            " / ".join(f"{statistics.median(run[key] for run in side):.1f}" for side in sides)
            for key in ("seconds", "rate")
        )
        print(f"| {case} | {race.spread(ratios)} | {seconds} | {rates} |")
    race.write(chosen, [{"case": case, "server": name, "samples": runs} for (case, name), runs in samples.items()])


if __name__ == "__main__":
    main()
