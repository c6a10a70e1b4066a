#!/usr/bin/env python3
"""Profiles a node while it serves one command, and writes a CPU flame graph as SVG.

Requires perf, redis-benchmark and inferno (`cargo install inferno`).
"""

import argparse
import pathlib
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

from local_server import Server
from steady_load import fill

KEYS = 100_000
# Samples a second: no divisor of what timers do.
FREQUENCY = 499
# Bytes of the stack that are kept with each sample: the node has no frame pointers.
STACK_BYTES = 16_384


def record(server, chosen, samples):
    """Samples of all the node's threads under a load without end."""
    command = [word.replace("KEY", "key:__rand_int__") for word in chosen.command]
    options = ["-p", server.port, "-P", chosen.pipeline, "-r", KEYS, "-l", "-q"]
    load = subprocess.Popen(["redis-benchmark", *map(str, options), *command], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        where = ["-F", str(FREQUENCY), "--call-graph", f"dwarf,{STACK_BYTES}", "-p", str(server.pid), "-o", samples]
        subprocess.run(["perf", "record", "--quiet", *where, "--", "sleep", str(chosen.seconds)], check=True)
        if load.poll() is not None:
            raise RuntimeError(f"the load exited with status {load.returncode}")
    finally:
        load.kill()
        load.wait()


def draw(samples, title, file):
    steps = [["perf", "script", "--no-inline", "-i", samples], ["inferno-collapse-perf"], ["inferno-flamegraph", "--title", title]]
    running, given = [], None
    with open(file, "wb") as drawn:
        for step in steps:
            told = drawn if step is steps[-1] else subprocess.PIPE
            running.append(subprocess.Popen(step, stdin=given, stdout=told, stderr=subprocess.DEVNULL))
            given = running[-1].stdout
    for step, process in zip(steps, running):
        if process.wait() != 0:
            raise RuntimeError(f"{step[0]} exited with status {process.returncode}")


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--node", required=True, help="hypercache binary")
    parser.add_argument("--pipeline", type=int, default=16, help="pipeline depth of each of the 50 connections")
    parser.add_argument("--seconds", type=int, default=5, help="duration of the profile")
    parser.add_argument("--output", type=pathlib.Path, default=pathlib.Path("flames.svg"), help="the file to write")
    parser.add_argument("command", nargs="*", default=["GET", "KEY"], help="command to send; KEY is replaced by one of 100,000 keys, most of which exist")
    chosen = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, Server("hypercache", [chosen.node], pathlib.Path(folder) / "node") as server:
        server.wait_until_ready()
        fill(server, KEYS)
        samples = f"{folder}/samples"
        record(server, chosen, samples)
        draw(samples, " ".join(chosen.command), chosen.output)
    print(f"{chosen.output}: {chosen.output.stat().st_size:,} bytes")


if __name__ == "__main__":
    try:
        main()
    except (RuntimeError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: {error}")
