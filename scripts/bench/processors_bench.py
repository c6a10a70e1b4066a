#!/usr/bin/env python3
"""Compares how a node and Valkey scale to more cores than this machine has.

A cgroup limits each thread that serves clients to a fraction of a core. Valkey's I/O threads get a
whole core, because they spin when idle; this favours Valkey. loadgen uses the remaining CPU time.
Requires root.
"""

import os
import pathlib
import shlex
import statistics
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import race
from local_server import Server
from slow_processors import slowed
from steady_load import fill, on_keys, reported

KEYS = 100_000


def serving(server):
    """The threads of a server that serve clients, without Valkey's I/O threads."""
    if server.name == "valkey":
        return [server.pid]
    tasks = pathlib.Path(f"/proc/{server.pid}/task").iterdir()
    return [int(task.name) for task in tasks if (task / "comm").read_text().startswith("io-")]


def rate(server, load, chosen):
    """Requests a second."""
    pipeline, command = load
    options = [f"--mix={command}=1", "--value-size=64", "--key-dist=uniform", "--rate=max", f"--pipeline={pipeline}", "--connections=50"]
    with slowed(server.pid, serving(server), chosen.share):
        run = [*on_keys(chosen.loadgen, server, KEYS), *options, "--warmup=200ms", f"--duration={chosen.window}s"]
        subprocess.run(run, check=True)
    return reported(server)["rate_reached"]


def main():
    options = race.options(__doc__, loadgen=True, valkey=True)
    options.add_argument("--threads", type=int, nargs="+", default=[1, 2, 4], help="I/O thread counts to compare")
    options.add_argument("--share", type=float, default=0.25, help="fraction of a core per thread")
    options.add_argument("--pipelines", type=int, nargs="+", default=[1, 16, 64], help="pipeline depths")
    options.add_argument("--rounds", type=int, default=5)
    options.add_argument("--window", type=float, default=1.5, metavar="SECONDS", help="duration of each run")
    chosen = options.parse_args()
    if os.geteuid() != 0:
        options.error("creating cgroups requires root")
    valkey = shlex.split(chosen.valkey)
    commands = {"Valkey": valkey, "Valkey, I/O thread": [*valkey, "--io-threads", "2"]}
    commands |= {f"HyperCache, {number}": race.with_threads(chosen.node, number) for number in chosen.threads}
    print(f"{race.machine()}; {chosen.rounds} rounds, {chosen.share} of a core per thread; ratios to Valkey: {race.SPREAD}\n")
    print(f"| requests per second | pipeline depth | {' | '.join(commands)} |\n{'| --- ' * (2 + len(commands))}|")
    results = []
    with tempfile.TemporaryDirectory(prefix="hypercache-processors-bench.") as folder:
        servers = {name: Server(name.split(",")[0].lower(), command, pathlib.Path(folder) / str(number))
                   for number, (name, command) in enumerate(commands.items())}
        with race.ready(servers):
            for server in servers.values():
                fill(server, KEYS)
            for load in ((pipeline, command) for pipeline in chosen.pipelines for command in ("set", "get")):
                rates = {name: [] for name in servers}
                for number in range(chosen.rounds):
                    for name in race.in_turn(servers, number):
                        with race.alone(servers[name], servers):
                            rates[name].append(rate(servers[name], load, chosen))
                results.append({"load": load[1].upper(), "pipeline": load[0], "measure": "throughput", "samples": rates})
                base = rates["Valkey"]
                cells = [race.spread([one / other for one, other in zip(found, base)]) for found in list(rates.values())[1:]]
                print(f"| {load[1].upper()} | {load[0]} | {statistics.median(base):,.0f} | {' | '.join(cells)} |", flush=True)
    race.write(chosen, results)


if __name__ == "__main__":
    main()
