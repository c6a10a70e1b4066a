"""Puts the same load on several servers in turn and compares what came of it.

The machine may be busy with other things: so the servers all run, each load goes to one after the other within seconds, whoever
began last time comes last next time, and a ratio is that of the same round.
"""

import argparse
import contextlib
import csv
import dataclasses
import itertools
import json
import math
import os
import pathlib
import re
import shlex
import signal
import statistics
import subprocess
import sys

from steady_load import on_keys, reported

VALUE = "x" * 64
# The same requests for the load generator.
GENERATED = {"SET": ("--mix=set=1", f"--value-size={len(VALUE)}"), "GET": ("--mix=get=1",)}
# From so many on the lowest and the highest tell little but that there were many.
MANY_ROUNDS = 15
SPREAD = "median (min to max) or [95% confidence interval]"
MEASURES = {"throughput": "requests a second", "p99": "99th percentile of latency, ms", "processor": "processor time, µs a request"}
# Names of cases and measures are stable in the JSON output. Printed tables use these terms instead.
TERMS = {
    r" a second": " per second",
    r" a request": " per request",
    r"99th percentile( of latency)?": "p99 latency",
    r"processor time": "CPU time",
    r"^the node's$": "node CPU time, µs per request",
}


def label(name):
    for pattern, term in TERMS.items():
        name = re.sub(pattern, term, name)
    return name


@dataclasses.dataclass(frozen=True)
class Load:
    """Requests of one kind, `pipeline` at once from each connection. `__rand_int__` stands for a number below `keys`."""

    name: str
    command: tuple
    pipeline: int = 16
    keys: int = 100_000


class Race:
    """`servers` by name; the ratios are those to `base`. `client` is put before the commands of clients."""

    def __init__(self, servers, base, requests, connections=50, client=()):
        self.servers, self.base, self.requests, self.connections = servers, base, requests, connections
        self.client = client
        self.samples = {}

    def run(self, loads, rounds):
        for number in range(rounds):
            for load in loads:
                for name in in_turn(self.servers, number + loads.index(load)):
                    self.note(name, load, self.measure(self.servers[name], load))

    def note(self, name, load, figures):
        for measure, value in figures.items():
            self.samples.setdefault((load.name, load.pipeline, measure), {}).setdefault(name, []).append(value)
        shown = ", ".join(f"{measure} {value:.2f}" for measure, value in figures.items())
        print(f"{load.name} -P {load.pipeline} {name}: {shown}", file=sys.stderr, flush=True)

    def measure(self, server, load):
        # Without pipelining a request takes some ten times as long.
        requests = max(4, self.requests if load.pipeline > 1 else self.requests // 8)
        with alone(server, self.servers):
            answered = self.warm_up(server, load, requests)
            before = server.processor_seconds()
            rate, p99 = self.send(server, load, requests)
            used = 1e6 * (server.processor_seconds() - before) / answered()
        return {"throughput": rate, "p99": p99, "processor": used}

    def warm_up(self, server, load, requests):
        """Gets ready for a run. Gives a function that tells after it how many requests the server has had in it."""
        self.send(server, load, requests // 10)
        return lambda: requests

    def send(self, server, load, requests):
        """Requests a second, and the 99th percentile of their latency in milliseconds."""
        options = ["-p", server.port, "-n", max(requests, 1), "-P", load.pipeline, "-c", self.connections, "-r", load.keys]
        row = benchmark(*options, *load.command, before=self.client)
        return float(row[1]), float(row[6])

    def ratios(self, load, name, measure):
        """To the base, of each round."""
        samples = self.samples[load.name, load.pipeline, measure]
        return [one / other for one, other in zip(samples[name], samples[self.base]) if other]

    def cell(self, load, name, measure):
        return spread(self.ratios(load, name, measure))

    def middle(self, load, name, measure):
        return statistics.median(self.samples[load.name, load.pipeline, measure][name])

    def table(self, loads, measure):
        """Markdown: what the base reached, and the others' ratios to it."""
        others = [name for name in self.samples[loads[0].name, loads[0].pipeline, measure] if name != self.base]
        lines = [f"| {label(MEASURES[measure])} | pipeline depth | {label(self.base)} | {' | '.join(map(label, others))} |", "| --- " * (3 + len(others)) + "|"]
        for load in loads:
            cells = [self.cell(load, name, measure) for name in others]
            lines.append(f"| {load.name} | {load.pipeline} | {self.middle(load, self.base, measure):,.2f} | {' | '.join(cells)} |")
        return "\n".join(lines)

    def report(self, loads, chosen):
        """Prints the tables of all measures, and writes the samples if that was asked for."""
        print(f"{machine()}; {chosen.rounds} rounds; ratios to {label(self.base)}: {SPREAD}")
        for measure in MEASURES:
            print(f"\n{self.table(loads, measure)}")
        write(chosen, self.rows())

    def rows(self):
        """All samples, for `write`."""
        return [
            {"load": load, "pipeline": pipeline, "measure": measure, "samples": samples}
            for (load, pipeline, measure), samples in self.samples.items()
        ]


class GeneratedRace(Race):
    """One whose requests come from the load generator, which leaves the servers more of the machine than `redis-benchmark` does.

    The `command` of a load is options of the generator, and the keys are those of `steady_load.fill`. `warmup`: seconds for which the connections
    of a run send before requests a second and latencies are measured."""

    def __init__(self, loadgen, *arguments, threads=1, warmup=0, **named):
        super().__init__(*arguments, **named)
        self.loadgen, self.threads, self.warmup = loadgen, threads, warmup

    def warm_up(self, server, load, requests):
        if not self.warmup:
            return super().warm_up(server, load, requests)
        before = server.commands_processed()
        return lambda: server.commands_processed() - before

    def send(self, server, load, requests):
        shape = [f"--pipeline={load.pipeline}", f"--connections={self.connections}", f"--requests={max(requests, 1)}"]
        command = [*on_keys(self.loadgen, server, load.keys, self.threads), f"--warmup={round(1000 * self.warmup)}ms"]
        subprocess.run([*self.client, *command, "--rate=max", "--key-dist=uniform", *shape, *load.command], check=True)
        total = reported(server)
        return total["rate_reached"], total["latency_us"]["p99"] / 1000


def benchmark(*options, before=()):
    """What `redis-benchmark` tells of one load: its name, requests a second, and latencies in milliseconds."""
    run = [*before, "redis-benchmark", "--csv", *map(str, options)]
    done = subprocess.run(run, capture_output=True, text=True, check=False)
    rows = [row for row in csv.reader(done.stdout.splitlines()) if len(row) > 6 and row[0] != "test"]
    if done.returncode or not rows:
        raise RuntimeError(f"{' '.join(run)}: {done.stdout[-500:]} {done.stderr[-500:]}")
    return rows[-1]


def in_turn(names, number):
    """In the order of the round with this number."""
    names = list(names)
    return names[number % len(names) :] + names[: number % len(names)]


def options(description, loadgen=False, valkey=False, pins=False):
    """Those that all benchmarks have, those for the programs that this one needs, and the one for `pinned`."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--json", metavar="FILE", help="write all samples, the machine and the settings to FILE")
    parser.add_argument("--node", required=True, metavar="PROGRAM", help="optimised build of hypercache")
    if loadgen:
        parser.add_argument("--loadgen", required=True, metavar="PROGRAM", help="optimised build of loadgen")
    if valkey:
        parser.add_argument("--valkey", default="valkey-server", metavar="COMMAND")
    if pins:
        parser.add_argument("--pin", metavar="SERVER/CLIENT", help="CPUs to pin the server and the client to, such as 0/1")
    return parser


def pinned(chosen):
    """What to put before the commands of servers, and of clients. A node has as many threads as it has processors."""
    return [["taskset", "-c", cores] for cores in chosen.pin.split("/")] if chosen.pin else [[], []]


def node_and_valkey(chosen):
    """By name, how they are started."""
    return {name: [*pinned(chosen)[0], *shlex.split(command)] for name, command in (("Valkey", chosen.valkey), ("HyperCache", chosen.node))}


def write(chosen, results):
    """As JSON, if that was asked for."""
    if chosen.json:
        pathlib.Path(chosen.json).write_text(json.dumps({"about": machine(), "settings": vars(chosen), "results": results}, indent=1))


def spread(values):
    """The median: with the lowest and the highest in round brackets, or, of many, with its confidence interval of 95 % in square ones."""
    if len(values) < MANY_ROUNDS:
        return f"{statistics.median(values):,.2f} ({min(values):,.2f} to {max(values):,.2f})" if values else "-"
    # Each value lies below the true median by the toss of a coin, whatever their distribution (Hahn and Meeker, Statistical Intervals, 5.2).
    chances = itertools.accumulate(math.comb(len(values), below) / 2 ** len(values) for below in itertools.count())
    rank, ordered = len(list(itertools.takewhile(lambda chance: chance <= 0.025, chances))), sorted(values)
    return f"{statistics.median(values):,.2f} [{ordered[rank - 1]:,.2f}, {ordered[-rank]:,.2f}]"


def machine():
    """What the figures were measured on."""
    model = next((line.split(":")[1].strip() for line in open("/proc/cpuinfo") if line.startswith("model name")), "unknown")
    return f"{os.cpu_count()} CPUs ({model}), {os.uname().sysname} {os.uname().release}, load {os.getloadavg()[0]:.1f}"


@contextlib.contextmanager
def alone(server, servers):
    """All others are stopped meanwhile: an I/O thread of Valkey keeps a processor busy even when its last client has gone."""
    others = [other for other in servers.values() if other is not server]
    for other in others:
        other.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for other in others:
            other.signal(signal.SIGCONT)


@contextlib.contextmanager
def awake():
    """No processor sleeps meanwhile: each has a loop that gives way to everybody. The host of a virtual machine may take milliseconds to wake one."""
    # Even in the idle class it gets a turn now and then, which would last until the next tick.
    loop = [sys.executable, "-c", f"import os\nwhile os.getppid() == {os.getpid()}: os.sched_yield()"]
    loops = [subprocess.Popen(["taskset", "-c", str(processor), "chrt", "--idle", "0", *loop]) for processor in os.sched_getaffinity(0)]
    try:
        yield
    finally:
        for one in loops:
            one.kill()
            one.wait()


@contextlib.contextmanager
def ready(servers):
    """Waits until all of them answer, and ends them in the end."""
    with contextlib.ExitStack() as stack:
        for server in servers.values():
            stack.enter_context(server)
        for server in servers.values():
            server.wait_until_ready()
        yield servers
