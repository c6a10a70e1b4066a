#!/usr/bin/env python3
"""Crashes a node repeatedly while clients write, and checks the data after each restart.

Each client appends numbers to its own list, in transactions that also set a key and increment a hash
field. After a restart, the list must reach the last acknowledged number without gaps, and the key
and the hash must agree with it. In snapshot-only mode it may be shorter, except after a clean
shutdown.
"""

import argparse
import collections
import contextlib
import itertools
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

from local_server import Server
from resp_client import Refused

WRITERS = 6
# Small, so that segments, snapshots and what they make superfluous come and go all the time.
RULES = {"segment_size": "1MB", "rewrite_min_size": "2MB", "snapshot_interval": "2s", "fsync_interval": "100ms"}
PLACES = (("aof+snapshot", "always"), ("aof_only", "periodic"), ("aof+snapshot", "never"), ("snapshot_only", "never"))
SMALL_DISK = 192 << 20
# Within which a node has to notice that there is no room, or that there is some again.
PATIENCE = 20


class Fault(Exception):
    """The node has not kept its word."""


class Writer(threading.Thread):
    """Adds numbers until it is told to stop, with as many connections as that takes."""

    def __init__(self, place, number):
        super().__init__(daemon=True)
        self.place, self.number, self.stopping, self.refusals, self.fault = place, number, False, 0, None

    def run(self):
        server, promised = self.place.server, self.place.promised
        while not self.stopping:
            try:
                with server.connect() as connection:
                    there = last_number(connection, self.number)
                    if there < promised[self.number]:
                        self.fault = f"list{self.number} lost {promised[self.number]} and ends with {there}"
                        return
                    for number in itertools.count(there + 1):
                        if self.stopping:
                            return
                        add(connection, self.number, number)
                        promised[self.number] = number
            except Refused:
                self.refusals += 1
                time.sleep(0.01)
            except OSError:
                # Whatever was not acknowledged may be there or not.
                time.sleep(0.01)


def add(connection, writer, number):
    value = b"%d" % number
    connection.send([b"MULTI"], [b"RPUSH", b"list%d" % writer, value], [b"SET", b"last%d" % writer, value],
                    [b"HINCRBY", b"counts", b"%d" % writer, b"1"], [b"EXEC"])
    for _ in range(5):
        connection.reply()


def last_number(connection, writer):
    return int(connection.ask("LINDEX", f"list{writer}", "-1") or 0)


class Place:
    """A data folder, with what has to be in it."""

    def __init__(self, binary, folder, mode, fsync):
        self.binary, self.folder, self.mode, self.fsync = binary, folder, mode, fsync
        self.data, self.before = folder / "data", folder / "before"
        self.promised, self.checked = [0] * WRITERS, [0] * WRITERS
        self.server, self.writers, self.in_order = None, [], True

    def __str__(self):
        return f"{self.folder.name} ({self.mode}, fsync {self.fsync})"

    def start(self):
        """Starts the node; how long it took until all was there. What it found stays in `before`."""
        shutil.rmtree(self.before, ignore_errors=True)
        if self.data.exists():
            shutil.copytree(self.data, self.before)
        began = time.monotonic()
        self.server = Server("hypercache", [self.binary], self.folder, mode=self.mode, fsync=self.fsync, rules=RULES)
        try:
            self.server.wait_until_ready()
        except RuntimeError as error:
            raise Fault(str(error)) from error
        return time.monotonic() - began

    def check(self, whole=False):
        """Holds what is there to what was promised. `whole`: all of the lists, else what is new in them."""
        with self.server.connect() as connection:
            for writer in range(WRITERS):
                last, promised = last_number(connection, writer), self.promised[writer]
                if last < promised and (self.in_order or "aof" in self.mode):
                    raise Fault(f"list{writer} ends with {last}, but {promised} was acknowledged")
                length = int(connection.ask("LLEN", f"list{writer}"))
                text = int(connection.ask("GET", f"last{writer}") or 0)
                count = int(connection.ask("HGET", "counts", str(writer)) or 0)
                if not last == length == text == count:
                    raise Fault(f"list{writer} ends with {last} and has length {length}, but last{writer} is {text} and its counter is {count}")
                for first in range(0 if whole else min(self.checked[writer], last), last, 10_000):
                    found = connection.ask("LRANGE", f"list{writer}", str(first), str(first + 9_999))
                    expected = [b"%d" % number for number in range(first + 1, min(first + 10_000, last) + 1)]
                    if found != expected:
                        raise Fault(f"list{writer} is out of order after {first}")
                self.promised[writer] = self.checked[writer] = last

    def write(self):
        self.writers = [Writer(self, number) for number in range(WRITERS)]
        for writer in self.writers:
            writer.start()

    def end(self, how=signal.SIGKILL):
        """Ends the node while clients write, and then them."""
        self.in_order = how == signal.SIGTERM
        self.server.signal(how)
        try:
            status = self.server.process.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            raise Fault(f"the node is still running {PATIENCE} s after the shutdown signal") from None
        for writer in self.writers:
            writer.stopping = True
        for writer in self.writers:
            writer.join()
            if writer.fault:
                raise Fault(writer.fault)
        if self.in_order and status != 0:
            raise Fault(f"a clean shutdown exited with status {status}")

    def refusals(self):
        return sum(writer.refusals for writer in self.writers)

    def wait(self, what, reached):
        deadline = time.monotonic() + PATIENCE
        while not reached():
            if self.server.process.poll() is not None:
                raise Fault(f"the node exited unexpectedly with status {self.server.process.returncode}")
            if time.monotonic() > deadline:
                raise Fault(f"timed out after {PATIENCE} s waiting until {what}")
            time.sleep(0.01)


class Run:
    def __init__(self, chosen, folder):
        self.chosen, self.chance = chosen, random.Random(chosen.seed)
        self.places = [
            Place(chosen.node, folder / f"{mode.replace('+', '-')}-{fsync}", mode, fsync) for mode, fsync in PLACES
        ]
        self.small = Place(chosen.node, folder / "small-disk", "aof+snapshot", "periodic")
        self.counts, self.slowest = collections.Counter(), 0

    def pause(self, most):
        time.sleep(self.chance.uniform(0.05, most))

    def killed(self, place):
        self.pause(2.5)
        place.end()

    def paused(self, place):
        self.pause(1)
        place.server.signal(signal.SIGSTOP)
        self.pause(1.5)
        place.server.signal(signal.SIGCONT)
        self.pause(1)
        place.end()

    def stopped(self, place):
        self.pause(1.5)
        place.end(signal.SIGTERM)

    def saving(self, place):
        """Killed while a snapshot is written or the log is shortened."""
        self.pause(1)
        with place.server.connect() as connection:
            with contextlib.suppress(Refused):
                connection.ask(self.chance.choice(["BGSAVE", "BGREWRITEAOF"]))
        # The node looks ten times a second for what is to be done.
        self.pause(0.3)
        place.end()

    def full(self, place):
        """The disk becomes full; then there is room again, or the node is killed before."""
        self.pause(1)
        ballast = place.data / "ballast"
        with open(ballast, "wb", buffering=0) as file:
            refused = place.refusals()

            def is_noticed():
                # Until nothing more fits, even where the node has removed something meanwhile.
                with contextlib.suppress(OSError):
                    while file.write(bytes(1 << 16)):
                        pass
                return place.refusals() > refused + WRITERS

            place.wait("writes are rejected on a full disk", is_noticed)
        with place.server.connect() as connection:
            last_number(connection, 0)
        if self.chance.random() < 0.5:
            place.end()
            try:
                place.start()
            except Fault:
                # It may say that there is no room, but not forget anything.
                pass
            else:
                place.check()
            place.server.kill()
            ballast.unlink()
            return
        ballast.unlink()
        reached = sum(place.promised)
        place.wait("writes resume after space is freed", lambda: sum(place.promised) > reached + WRITERS)
        self.pause(0.5)
        place.end()

    def round(self, place, fault):
        try:
            self.slowest = max(self.slowest, place.start())
            place.check()
            place.write()
            with self.load(place):
                fault(place)
        finally:
            place.server.kill()
        self.counts[fault.__name__] += 1

    @contextlib.contextmanager
    def load(self, place):
        """Writes of others, many of which expire; nobody checks them, but they are in the log and in snapshots."""
        command = [self.chosen.loadgen, "--target", place.server.address, "--scenario=write-heavy", "--keys=50000"]
        command += ["--ttl=100ms..60s", "--rate=4000", "--connections=8", "--threads=1", "--duration=60s", "--quiet"]
        load = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        try:
            yield
        finally:
            load.kill()
            load.wait()

    def run(self):
        """Until the time is over or there were enough rounds."""
        end = time.monotonic() + self.chosen.seconds
        faults = [self.killed, self.saving, self.paused, self.stopped]
        rounds = itertools.count() if self.chosen.rounds is None else range(self.chosen.rounds)
        places = [*self.places, self.small] if self.small else self.places
        for number in rounds:
            if time.monotonic() >= end:
                break
            place = places[number % len(places)]
            fault = self.full if place is self.small else self.chance.choice(faults)
            with self.told(place, fault.__name__):
                self.round(place, fault)
        for place in places:
            with self.told(place, "last start"):
                place.start()
                place.check(whole=True)
                place.server.kill()

    @contextlib.contextmanager
    def told(self, place, what):
        try:
            yield
        except Fault as fault:
            kept = pathlib.Path(tempfile.mkdtemp(prefix="hypercache-fault."))
            shutil.copytree(place.folder, kept, dirs_exist_ok=True)
            raise Fault(f"{place}, {what}: {fault}\nThe node's files are saved in {kept}; `before` holds them as they were before the last start") from fault


@contextlib.contextmanager
def small_disk(folder):
    """A file system in memory at `folder`; whether there is one."""
    folder.mkdir(parents=True)
    command = ["mount", "-t", "tmpfs", "-o", f"size={SMALL_DISK}", "tmpfs", str(folder)]
    if os.geteuid() != 0 or subprocess.run(command, capture_output=True, check=False).returncode != 0:
        yield False
        return
    try:
        yield True
    finally:
        subprocess.run(["umount", "--lazy", str(folder)], check=True)


def main():
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument("--node", required=True, metavar="PROGRAM")
    options.add_argument("--loadgen", required=True, metavar="PROGRAM")
    options.add_argument("--rounds", type=int, help="maximum number of faults (default: no limit)")
    options.add_argument("--seconds", type=int, default=300, help="start no new round after this time (default: %(default)s)")
    options.add_argument("--seed", type=int, default=random.randrange(1 << 32), help="random seed for the choice of faults")
    chosen = options.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    print(f"seed {chosen.seed}", flush=True)
    with tempfile.TemporaryDirectory(prefix="hypercache-persistence-faults.") as folder:
        run = Run(chosen, pathlib.Path(folder))
        with small_disk(run.small.data) as mounted:
            if not mounted:
                print("skipped: full-disk fault: this user cannot mount a file system")
                run.small = None
            try:
                run.run()
                outcome = "no acknowledged write was lost"
            except Fault as fault:
                outcome = f"FAULT: {fault}"
    told = ", ".join(f"{count} {name}" for name, count in run.counts.items())
    places = [*run.places, run.small] if run.small else run.places
    written = sum(sum(place.promised) for place in places)
    print(f"{run.counts.total()} rounds ({told}); {written:,} transactions; the slowest start took {run.slowest:.2f} s")
    print(outcome)
    return outcome.startswith("FAULT")


if __name__ == "__main__":
    sys.exit(main())
