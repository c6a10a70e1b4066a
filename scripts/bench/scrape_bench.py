"""Compares the duration of a scrape on a node with many keys with that on a node with a thousand."""

import pathlib
import statistics
import tempfile
import time

import race
from harness.server import Server

FEW_KEYS = 1000
SCRAPES_PER_ROUND = 20


def load(server: Server, keys: int) -> None:
    """Writes keys of 16 patterns."""
    with server.connect() as client:
        for start in range(0, keys, FEW_KEYS):
            names = (f"service-{chr(ord('g') + number % 16)}:{number}" for number in range(start, start + FEW_KEYS))
            client.ask("MSET", *(part for name in names for part in (name, race.VALUE)))


def scrape(server: Server) -> float:
    """The mean duration in milliseconds."""
    began = time.perf_counter()
    for _ in range(SCRAPES_PER_ROUND):
        server.api.request("GET", "/metrics")
    return (time.perf_counter() - began) * 1000 / SCRAPES_PER_ROUND


def main() -> None:
    options = race.options(__doc__)
    options.add_argument("--rounds", type=int, default=11)
    options.add_argument("--keys", type=int, default=1_000_000)
    chosen = options.parse_args()
    sizes = {"few": FEW_KEYS, "many": chosen.keys}
    durations: dict[str, list[float]] = {name: [] for name in sizes}
    with tempfile.TemporaryDirectory(prefix="hypercache-scrape-bench.") as directory:
        servers = {name: Server("hypercache", [chosen.node], pathlib.Path(directory) / name) for name in sizes}
        with race.ready(servers):
            for name, keys in sizes.items():
                load(servers[name], keys)
            for number in range(chosen.rounds):
                for name in race.in_turn(list(sizes), number):
                    durations[name].append(scrape(servers[name]))
    race.write(chosen, durations)
    ratios = [many / few for many, few in zip(durations["many"], durations["few"], strict=True)]
    print(f"{race.machine()}; {chosen.rounds} rounds\n")
    print(f"A scrape takes {statistics.median(durations['few']):.1f} ms with {FEW_KEYS:,} keys.")
    print(f"With {chosen.keys:,} keys, the ratio is {race.spread(ratios)}.")


if __name__ == "__main__":
    main()
