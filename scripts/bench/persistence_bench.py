#!/usr/bin/env python3
"""Compares the cost of persistence on a node, Redis and Valkey.

The servers are measured in turn in each round. Values are medians over the rounds, followed by the
minimum and maximum. Ratios compare samples of the same round. CPU time includes all threads and
forked children of a server; on a shared machine it is more reliable than elapsed time.
"""

import argparse
import collections
import csv
import json
import os
import pathlib
import platform
import re
import shlex
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

from local_server import Server
from steady_load import fill, latencies

SECTIONS = ("throughput", "recovery", "snapshots", "small")
FSYNCS = ("always", "periodic", "never")
# What the node is compared with where there is no other server: words, measure, its digits, and the value to reach.
REFERENCES = (
    ("WAL append, us", "append", 3, 2.7),
    ("records per second", "records", 0, 370_000),
    ("recovery of 10 entries at startup, us", "recovery", 0, 160),
    ("reload of 10 entries on a running node, us", "again", 0, 160),
    ("snapshot of 7 entries, us", "snapshot", 0, 3700),
)
APPENDED = re.compile(r"^fsync never +None: append +(\d+) ns, +(\d+) records/s", re.MULTILINE)


class Samples:
    """Numbers by what was measured, in which case, of which server: one of each round."""

    def __init__(self):
        self.all = collections.defaultdict(list)

    def add(self, section, case, server, **measures):
        for measure, value in measures.items():
            self.all[section, case, server, measure].append(value)
        words = ", ".join(f"{measure} {value:.4g}" for measure, value in measures.items())
        print(f"{section} {' '.join(map(str, case))} {server}: {words}", file=sys.stderr, flush=True)

    def cases(self, section):
        """Each case with each server, as they were first measured."""
        return list(dict.fromkeys(key[1:3] for key in self.all if key[0] == section))

    def told(self, section, case, server, measure, digits=0):
        return told(self.all[section, case, server, measure], digits)

    def ratio(self, section, measure, above, below, digits=2):
        """Of two (case, server), round by round."""
        above, below = self.all[section, *above, measure], self.all[section, *below, measure]
        return told([one / other for one, other in zip(above, below) if other], digits)

    def as_json(self):
        return [
            {"section": section, "case": case, "server": server, "measure": measure,
             "median": statistics.median(values), "rounds": values}
            for (section, case, server, measure), values in self.all.items()
        ]


def told(values, digits):
    if not values:
        return "-"
    low, middle, high = (f"{value:,.{digits}f}" for value in (min(values), statistics.median(values), max(values)))
    return middle if low == high else f"{middle} ({low} to {high})"


def table(title, head, rows):
    print(f"\n{title}\n\n| {' | '.join(head)} |\n|{' --- |' * len(head)}")
    for row in rows:
        print(f"| {' | '.join(map(str, row))} |")


class Bench:
    def __init__(self, chosen, folder):
        self.chosen, self.folder, self.samples = chosen, folder, Samples()
        self.commands = {"hypercache": [chosen.node]}
        for name, command in (("redis", chosen.redis), ("valkey", chosen.valkey)):
            words = shlex.split(command)
            if shutil.which(words[0]):
                self.commands[name] = words
            else:
                print(f"skipped: {words[0]}: not installed", file=sys.stderr)

    def server(self, name, folder, **settings):
        return Server(name, self.commands[name], self.folder / folder, **settings)

    def measure_throughput(self):
        for pipeline, requests in ((1, self.chosen.requests), (16, 5 * self.chosen.requests)):
            for fsync in (None, *FSYNCS):
                settings = {"mode": "aof_only", "fsync": fsync} if fsync else {}
                for name in self.commands:
                    with self.server(name, "throughput", **settings) as server:
                        server.wait_until_ready()
                        before = server.processor_seconds()
                        rate = self.set_rate(server, pipeline, requests)
                        used = 1e6 * (server.processor_seconds() - before) / requests
                    shutil.rmtree(server.folder)
                    self.samples.add("throughput", (pipeline, fsync or "none"), name, rate=rate, processor=used)

    def set_rate(self, server, pipeline, requests):
        command = ["redis-benchmark", "-p", server.port, "-t", "set", "-n", requests, "-P", pipeline, "-c", 50]
        command += ["-r", 100_000, "-d", 64, "--csv"]
        output = subprocess.run(list(map(str, command)), capture_output=True, text=True, check=True).stdout
        return next(float(row[1]) for row in csv.reader(output.splitlines()) if row and row[0] == "SET")

    def prepare(self, count, mode, name):
        """A data folder with so many keys."""
        folder = f"{count}-{mode}-{name}"
        with self.server(name, folder, mode=mode, fsync="never") as server:
            server.wait_until_ready()
            fill(server, count)
            if mode == "snapshot_only":
                server.take_snapshot()
            server.stop_unsaved()
        return folder

    def measure_starts(self, count, folders):
        """Recovery from each of these folders, and then snapshots of what is there."""
        for (mode, name), folder in folders.items():
            began = time.monotonic()
            with self.server(name, folder, mode=mode, fsync="never") as server:
                keys = server.wait_until_ready()
                took, used = time.monotonic() - began, server.processor_seconds()
                if int(keys) != count:
                    raise RuntimeError(f"{name} has {int(keys)} of {count} keys after a restart")
                source = "snapshot" if mode == "snapshot_only" else "log"
                if "recovery" in self.chosen.only:
                    figures = {"seconds": took, "rate": count / took, "processor": 1e6 * used / count}
                    self.samples.add("recovery", (count, source), name, **figures)
                if source == "snapshot" and "snapshots" in self.chosen.only:
                    self.measure_snapshots(server, count)

    def measure_snapshots(self, server, count):
        began, before = time.monotonic(), server.processor_seconds()
        server.take_snapshot()
        figures = {"seconds": time.monotonic() - began}
        figures["processor"] = 1e6 * (server.processor_seconds() - before) / count
        calm = self.latency(server, count)
        resident = server.memory()
        server.forget_peak()
        copied, taken = [], 0

        def take_snapshots(running):
            nonlocal taken
            while running():
                copied.append(int(server.take_snapshot()["rdb_last_cow_size"]))
                taken += 1

        during = self.latency(server, count, take_snapshots)
        more = max(0, server.memory("VmHWM") - resident) + max(copied)
        figures |= {"memory": 100 * more / resident, "taken": taken}
        for quantile in ("p99", "p99_9"):
            figures |= {f"calm_{quantile}": calm[quantile], f"during_{quantile}": during[quantile]}
        self.samples.add("snapshots", (count,), server.name, **figures)

    def latency(self, server, count, meanwhile=None):
        return latencies(self.chosen.loadgen, server, count, self.chosen.rate, self.chosen.window, meanwhile)

    def measure_small(self):
        command = [self.chosen.log_append, "1000000", "100", str(self.folder)]
        output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
        append, records = map(float, APPENDED.search(output).groups())
        with self.server("hypercache", "small", mode="aof_only") as server:
            server.wait_until_ready()
            fill(server, 10)
        debug = {"security": {"enable_debug_command": "local"}}
        with self.server("hypercache", "small", mode="aof_only", sections=debug) as server:
            server.wait_until_ready()
            recovery = last_duration(server, "recovery-finished")
            with server.connect() as client:
                again = statistics.median(timed(lambda: client.ask("DEBUG", "LOADAOF")) for _ in range(100))
        shutil.rmtree(server.folder)
        with self.server("hypercache", "small", mode="snapshot_only") as server:
            server.wait_until_ready()
            fill(server, 7)
            server.take_snapshot()
            snapshot = last_duration(server, "snapshot-written")
        shutil.rmtree(server.folder)
        figures = {"append": append / 1e3, "records": records, "recovery": recovery, "again": again, "snapshot": snapshot}
        self.samples.add("small", (), "hypercache", **figures)

    def run(self):
        folders = {}
        if {"recovery", "snapshots"} & self.chosen.only:
            modes = ["snapshot_only", "aof_only"] if "recovery" in self.chosen.only else ["snapshot_only"]
            for count in self.chosen.keys:
                kinds = [(mode, name) for mode in modes for name in self.commands]
                folders[count] = {(mode, name): self.prepare(count, mode, name) for mode, name in kinds}
        for _ in range(self.chosen.rounds):
            if "throughput" in self.chosen.only:
                self.measure_throughput()
            for count, kinds in folders.items():
                self.measure_starts(count, kinds)
            if "small" in self.chosen.only:
                self.measure_small()

    def report(self):
        samples = self.samples
        rows = [
            (*case, server, samples.told("throughput", case, server, "rate"),
             samples.ratio("throughput", "rate", (case, server), ((case[0], "none"), server)),
             samples.told("throughput", case, server, "processor", 1))
            for case, server in samples.cases("throughput")
        ]
        head = ["pipeline depth", "fsync", "server", "SET per second", "ratio to no WAL", "CPU, us per request"]
        if rows:
            table("Writes with a WAL", head, rows)
        rows = [
            (f"{case[0]:,}", case[1], server, samples.told("recovery", case, server, "seconds", 2),
             samples.told("recovery", case, server, "rate"),
             samples.ratio("recovery", "rate", (case, "hypercache"), (case, server)),
             samples.told("recovery", case, server, "processor", 2),
             samples.ratio("recovery", "processor", (case, server), (case, "hypercache")))
            for case, server in samples.cases("recovery")
        ]
        head = ["keys", "from", "server", "seconds", "keys per second", "node's speedup", "CPU, us per key"]
        if rows:
            table("From start to ready", [*head, "CPU time relative to the node"], rows)
        rows = [
            (f"{case[0]:,}", server, samples.told("snapshots", case, server, "seconds", 2),
             samples.told("snapshots", case, server, "processor", 2),
             samples.told("snapshots", case, server, "memory", 1),
             *(f"{samples.told('snapshots', case, server, f'calm_{quantile}')} / "
               f"{samples.told('snapshots', case, server, f'during_{quantile}')}" for quantile in ("p99", "p99_9")))
            for case, server in samples.cases("snapshots")
        ]
        head = ["keys", "server", "seconds", "CPU, us per key", "extra memory, %"]
        if rows:
            quantiles = ["p99 without / during, us", "p99.9 without / during, us"]
            table(f"Snapshots; latency at {self.chosen.rate:,} requests per second", [*head, *quantiles], rows)
        if samples.cases("small"):
            rows = [(words, samples.told("small", (), "hypercache", measure, digits), f"{reference:,}")
                    for words, measure, digits, reference in REFERENCES]
            table("Microbenchmarks", ["measure", "HyperCache", "reference"], rows)


def timed(work):
    """Microseconds."""
    began = time.perf_counter()
    work()
    return 1e6 * (time.perf_counter() - began)


def last_duration(server, action):
    """What the node says that it took, in microseconds."""
    return int(server.events(action)[-1]["event.duration"]) / 1e3


def busy_seconds():
    """Of all processors since the machine has started, idle time and waiting for disks left out."""
    fields = list(map(int, pathlib.Path("/proc/stat").read_text().split("\n", 1)[0].split()[1:9]))
    return (sum(fields) - fields[3] - fields[4]) / os.sysconf("SC_CLK_TCK")


def own_seconds():
    return sum(os.times()[:4])


def sync_time(folder):
    """What the disk takes for a sync of 4 KiB, in microseconds."""
    times = []
    with open(folder / "sync", "wb", buffering=0) as file:
        for _ in range(50):
            file.write(bytes(4096))
            began = time.monotonic()
            os.fdatasync(file.fileno())
            times.append(1e6 * (time.monotonic() - began))
    return statistics.median(times)


def machine(bench):
    cpus = re.findall(r"^model name\s*: (.*)$", pathlib.Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    versions = []
    for name, command in bench.commands.items():
        output = subprocess.run([*command, "--version"], capture_output=True, text=True, check=True).stdout
        versions.append(f"{name} {re.search(r'[0-9]+[.][0-9]+[.][0-9]+', output).group()}")
    return {"processor": f"{os.cpu_count()} x {cpus[0] if cpus else platform.machine()}", "system": platform.release(),
            "sync_us": round(sync_time(bench.folder)), "servers": ", ".join(versions), "rounds": bench.chosen.rounds}


def main():
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for program in ("node", "loadgen", "log_append"):
        options.add_argument(f"--{program.replace('_', '-')}", required=True, metavar="PROGRAM")
    options.add_argument("--redis", default="redis-server", metavar="COMMAND")
    options.add_argument("--valkey", default="valkey-server", metavar="COMMAND")
    options.add_argument("--only", action="append", choices=SECTIONS, help="section to run (default: all)")
    options.add_argument("--rounds", type=int, default=3)
    options.add_argument("--keys", type=int, action="append", help="number of keys for recovery and snapshots (default: 1000000 and 5000000)")
    options.add_argument("--requests", type=int, default=200_000, help="requests per throughput run; 5 times as many with pipelining")
    options.add_argument("--rate", type=int, default=20_000, help="requests per second during snapshots")
    options.add_argument("--window", type=int, default=8, help="latency measurement time, in seconds")
    options.add_argument("--json", metavar="FILE", help="also write all samples to FILE")
    chosen = options.parse_args()
    chosen.only, chosen.keys = set(chosen.only or SECTIONS), chosen.keys or [1_000_000, 5_000_000]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with tempfile.TemporaryDirectory(prefix="hypercache-persistence-bench.") as folder:
        bench = Bench(chosen, pathlib.Path(folder))
        facts = machine(bench)
        began, busy, own = time.monotonic(), busy_seconds(), own_seconds()
        bench.run()
        others = (busy_seconds() - busy) - (own_seconds() - own)
        facts["others_percent"] = round(100 * max(0, others) / (time.monotonic() - began) / os.cpu_count())
    print("{processor}, Linux {system}, {sync_us} us per 4 KiB fsync; {servers}; {rounds} rounds".format(**facts))
    print(f"Other processes used {facts['others_percent']}% of the CPU during the run.")
    bench.report()
    if chosen.json:
        document = {"machine": facts, "samples": bench.samples.as_json()}
        pathlib.Path(chosen.json).write_text(json.dumps(document, indent=1) + "\n")


if __name__ == "__main__":
    main()
