"""Compares the CPU time and disk use of one save point with Redis's. The node is started like redis-server.

The data are the JSON orders of the benchmark `everyday`. Each round changes one key, and waits for the save point.
The figures include Redis's child process, and all the files that the node writes.
"""

import pathlib
import shlex
import statistics
import tempfile
import time

import race
from everyday_bench import orders
from harness.server import Server
from harness.wait import wait_until

NODE, REDIS = "HyperCache", "Redis"
MEASURES = ("CPU seconds", "Written to disk, MB", "Kept on disk, MB")
BATCH = 500


def written_bytes(server: Server) -> int:
    """Includes the children that have exited."""
    return int(pathlib.Path(f"/proc/{server.pid}/io").read_text().split("\nwrite_bytes:")[1].split()[0])


def save_point(server: Server) -> tuple[float, float, float]:
    file = server.folder / "dump.rdb"
    cpu, written, began = server.processor_seconds(), written_bytes(server), time.time()

    def is_saved() -> bool:
        info = connection.info("persistence")
        is_idle = info["rdb_changes_since_last_save"] == info["rdb_bgsave_in_progress"] == "0"
        return is_idle and file.exists() and file.stat().st_mtime > began

    with server.connect() as connection:
        connection.ask("INCR", "changes")
        wait_until(is_saved, f"{server.name} has saved dump.rdb", 600, interval=0.2)
    # Removing the previous files is part of the cost.
    time.sleep(1)
    # Hard links count once.
    sizes = {path.stat().st_ino: path.stat().st_size for path in server.folder.rglob("*") if path != server.output}
    return server.processor_seconds() - cpu, (written_bytes(server) - written) / 1e6, sum(sizes.values()) / 1e6


def main() -> None:
    options = race.options(__doc__)
    options.add_argument("--redis", default="redis-server-8.8", metavar="COMMAND")
    options.add_argument("--rounds", type=int, default=7)
    options.add_argument("--keys", type=int, default=300_000)
    options.add_argument("--rest", type=float, default=30, help="seconds for the node to compress its values")
    chosen = options.parse_args()
    commands = {NODE: [chosen.node, "redis-server", "--http-addr=127.0.0.1:0"], REDIS: shlex.split(chosen.redis)}
    writes = [("SET", f"shop:order:{number}", value) for number, value in enumerate(orders(chosen.keys))]
    samples: dict[str, list[tuple[float, float, float]]] = {name: [] for name in commands}
    with tempfile.TemporaryDirectory(prefix="hypercache-bench.") as directory:
        servers = {name: Server(name, command, f"{directory}/{name}") for name, command in commands.items()}
        with race.ready(servers):
            for server in servers.values():
                with server.connect() as connection:
                    for start in range(0, chosen.keys, BATCH):
                        connection.ask_all(writes[start : start + BATCH])
                    connection.ask("CONFIG", "SET", "rdbcompression", "yes", "save", "1 1")
                save_point(server)
            time.sleep(chosen.rest)
            for number in range(chosen.rounds):
                for name in race.in_turn(servers, number):
                    samples[name].append(save_point(servers[name]))
    race.write(chosen, samples)
    print(f"{race.machine()}; {chosen.keys:,} keys; {chosen.rounds} rounds; ratios: {race.SPREAD}\n")
    print(f"| One save point | {NODE} | {REDIS} | Ratio |\n| --- | --- | --- | --- |")
    for index, title in enumerate(MEASURES):
        own, other = ([figures[index] for figures in samples[name]] for name in (NODE, REDIS))
        ratios = [mine / theirs for mine, theirs in zip(own, other, strict=True) if theirs]
        print(f"| {title} | {statistics.median(own):,.2f} | {statistics.median(other):,.2f} | {race.spread(ratios)} |")


if __name__ == "__main__":
    main()
