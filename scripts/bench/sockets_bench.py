#!/usr/bin/env python3
"""Measures the cost of socket I/O alone: unpipelined SET on Valkey, a node, and a minimal server."""

import pathlib
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import race
from local_server import Server


def main():
    options = race.options(__doc__, loadgen=True, valkey=True, pins=True)
    options.add_argument("--bare", required=True, metavar="PROGRAM", help="binary of the bare_server example")
    options.add_argument("--rounds", type=int, default=21)
    options.add_argument("--requests", type=int, default=400_000, help="each run sends one eighth of this many requests")
    chosen = options.parse_args()
    before, client = race.pinned(chosen)
    commands = race.node_and_valkey(chosen) | {"bare": [*before, chosen.bare]}
    loads = [race.Load("SET", race.GENERATED["SET"], 1)]
    with tempfile.TemporaryDirectory(prefix="hypercache-sockets-bench.") as folder:
        with race.ready({name: Server(name.lower(), command, pathlib.Path(folder) / name) for name, command in commands.items()}) as servers:
            bench = race.GeneratedRace(chosen.loadgen, servers, "Valkey", chosen.requests, client=client)
            bench.run(loads, chosen.rounds)
    bench.report(loads, chosen)


if __name__ == "__main__":
    main()
