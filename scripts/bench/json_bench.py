"""Measures the cost of updating one field of a 1 MB JSON document, relative to a 1 KB document.

Two nodes hold one document each and receive the same requests in turn. Any error reply fails the run.
"""

import json
import os
import pathlib
import shlex
import sys
import tempfile

import race
from families_bench import FamilyRace
from harness.server import Server

SIZES = {"1 KB": 1 << 10, "1 MB": 1 << 20}
CASES = {
    "JSON.SET, object member": 'JSON.SET doc $.users.target.name "name:{key}"',
    "JSON.SET, array element": 'JSON.SET doc $.events[-1].name "name:{key}"',
    "JSON.SET, legacy path": 'JSON.SET doc .users.target.name "name:{key}"',
    "JSON.NUMINCRBY, object member": "JSON.NUMINCRBY doc $.users.target.visits 1",
    "JSON.NUMINCRBY, array element": "JSON.NUMINCRBY doc $.events[-1].visits 1",
}


def document(records: int) -> str:
    """An object and an array of this many records each. The cases update the last record of either."""
    record = {"name": "name:00000", "visits": 0, "tags": ["a", "b"]}
    users = {f"{number:06}": record for number in range(records - 1)} | {"target": record}
    return json.dumps({"users": users, "events": [record] * records}, separators=(",", ":"))


def main() -> None:
    options = race.options(__doc__, pins=True)
    options.add_argument("--rounds", type=int, default=race.MANY_ROUNDS)
    options.add_argument("--window", type=float, default=0.2, help="duration of each run, in seconds")
    options.add_argument("--pipeline", type=int, default=16, help="pipeline depth")
    chosen = options.parse_args()
    command = [*race.pinned(chosen)[0], *shlex.split(chosen.node)]
    loads = [race.Load(name, (case.split(),), chosen.pipeline) for name, case in CASES.items()]
    record_bytes = len(document(2)) - len(document(1))
    with tempfile.TemporaryDirectory(prefix="hypercache-json-bench.") as directory:
        servers = {name: Server("hypercache", command, pathlib.Path(directory) / name) for name in SIZES}
        with race.ready(servers):
            if chosen.pin:
                os.sched_setaffinity(0, map(int, chosen.pin.split("/")[1].split(",")))
            for name, server in servers.items():
                with server.connect() as connection:
                    connection.ask("JSON.SET", "doc", "$", document(round(SIZES[name] / record_bytes)))
                    for load in loads:
                        if connection.ask(*load.command[0]) in (None, b"[]", b"[null]"):
                            sys.exit(f"{load.name} changes nothing in the {name} document")
            bench = FamilyRace(servers, "1 KB", chosen.window)
            for load in loads:
                bench.prepare(load)
                bench.run([load], chosen.rounds)
    print(f"{race.machine()}; {chosen.rounds} rounds; ratios to the 1 KB document: {race.SPREAD}")
    for measure in ("processor", "throughput"):
        print(f"\n{bench.table(loads, measure)}")
    race.write(chosen, bench.rows())


if __name__ == "__main__":
    main()
