"""Compares SET and GET on a node, Redis and Valkey, on this machine.

Values are medians over the rounds. The node runs with default telemetry, and loadgen sends the
requests. Requires taskset for --pin.
"""

import pathlib
import shlex
import shutil
import subprocess
import tempfile

import race
from harness.server import Server
from steady_load import fill


def commands_of(chosen):
    """By name, the kind of each server and how it is started."""
    pinned = race.pinned(chosen)[0]
    commands = {"HyperCache": ("hypercache", [*pinned, *shlex.split(chosen.node)])}
    for name, peer in {"Valkey": chosen.valkey, **{f"Redis {version_of(redis)}": redis for redis in chosen.redis}}.items():
        commands[name] = (name, [*pinned, *shlex.split(peer)])
        for threads in [] if chosen.pin else chosen.io_threads:
            commands[f"{name}, {threads} I/O threads"] = (name, [*shlex.split(peer), "--io-threads", str(threads), "--io-threads-do-reads", "yes"])
    return commands


def version_of(redis):
    told = subprocess.run([*shlex.split(redis), "--version"], capture_output=True, text=True, check=True).stdout
    return told.split("v=")[1].split()[0]


def filled(chosen, servers):
    """The race of servers that have their keys, and its loads."""
    among = {"servers": servers, "base": "Valkey", "requests": chosen.requests, "client": race.pinned(chosen)[1]}
    bench = race.GeneratedRace(chosen.loadgen, threads=chosen.client_threads, warmup=chosen.warmup, **among)
    for server in servers.values():
        fill(server, chosen.keys)
    return bench, [race.Load(name, command, pipeline, chosen.keys) for pipeline in chosen.pipelines for name, command in race.GENERATED.items()]


def main():
    options = race.options(__doc__, loadgen=True, valkey=True, pins=True)
    options.add_argument("--redis", nargs="*", default=["redis-server"], metavar="COMMAND", help="Redis servers to compare, one per version; may be empty")
    options.add_argument("--io-threads", type=int, nargs="+", default=[2], help="additional I/O thread counts for Valkey and Redis; ignored with --pin")
    options.add_argument("--client-threads", type=int, default=1, help="number of loadgen threads")
    options.add_argument("--warmup", type=float, default=0, metavar="SECONDS", help="warm-up time before each measurement")
    options.add_argument("--rounds", type=int, default=5)
    options.add_argument("--requests", type=int, default=400_000, help="requests per run; one eighth of this without pipelining")
    options.add_argument("--pipelines", type=int, nargs="+", default=[1, 16, 64], help="pipeline depths")
    options.add_argument("--keys", type=int, default=100_000)
    chosen = options.parse_args()
    for program in (shlex.split(peer)[0] for peer in (chosen.valkey, *chosen.redis)):
        if not shutil.which(program):
            options.error(f"{program} is not installed; set its path with --redis or --valkey")
    with tempfile.TemporaryDirectory(prefix="hypercache-speed-bench.") as folder:
        servers = {name: Server(*start, pathlib.Path(folder) / str(number)) for number, (name, start) in enumerate(commands_of(chosen).items())}
        with race.ready(servers):
            bench, loads = filled(chosen, servers)
            bench.run(loads, chosen.rounds)
    print(f"{chosen.keys} keys, 50 connections{f', pinned {chosen.pin}' if chosen.pin else ''}")
    bench.report(loads, chosen)


if __name__ == "__main__":
    main()
