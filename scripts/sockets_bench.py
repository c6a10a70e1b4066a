#!/usr/bin/env python3
"""What sockets alone cost: SET without pipelining on Valkey, a node, and servers that do nothing but answer, with and without io_uring."""

import pathlib
import tempfile

import race
from local_server import Server


def main():
    options = race.options(__doc__, loadgen=True, valkey=True, pins=True)
    options.add_argument("--bare", required=True, metavar="PROGRAM", help="the example bare_server")
    options.add_argument("--rounds", type=int, default=21)
    options.add_argument("--requests", type=int, default=400_000, help="an eighth of them is sent in each run")
    chosen = options.parse_args()
    before, client = race.pinned(chosen)
    commands = race.node_and_valkey(chosen) | {"bare": [*before, chosen.bare, "plain"], "bare, io_uring": [*before, chosen.bare, "ring"]}
    loads = [race.Load("SET", race.GENERATED["SET"], 1)]
    with tempfile.TemporaryDirectory(prefix="hypercache-sockets-bench.") as folder:
        with race.ready({name: Server(name.lower(), command, pathlib.Path(folder) / name) for name, command in commands.items()}) as servers:
            bench = race.GeneratedRace(chosen.loadgen, servers, "Valkey", chosen.requests, client=client)
            bench.run(loads, chosen.rounds)
    bench.report(loads, chosen)


if __name__ == "__main__":
    main()
