"""Measures the time and extra memory to save and load one value of each type, at two sizes."""

import random
import time
from collections.abc import Callable, Iterator

from memory_nodes import MIB, Environment, Layout, deploy, require
from memory_workload import ask, save

ELEMENT_BYTES = 1000
OVERHEAD_MAX = 32 * MIB
# Ten times the size may take this many times as long. Shorter times than the minimum are mostly noise.
TIME_RATIO_MAX, SECONDS_MIN = 25, 0.2

Element = Callable[[int, bytes], list[bytes]]
# The command that adds an element, and the one that returns the size.
TYPES: dict[str, tuple[Element, bytes]] = {
    "string": (lambda number, data: [b"SETRANGE", b"k", b"%d" % (number * ELEMENT_BYTES), data], b"STRLEN"),
    "list": (lambda _, data: [b"RPUSH", b"k", data], b"LLEN"),
    "set": (lambda _, data: [b"SADD", b"k", data], b"SCARD"),
    "zset": (lambda number, data: [b"ZADD", b"k", b"%d" % number, data], b"ZCARD"),
    "hash": (lambda number, data: [b"HSET", b"k", b"%d" % number, data], b"HLEN"),
    "stream": (lambda _, data: [b"XADD", b"k", b"*", b"f", data], b"XLEN"),
    "bloom": (lambda _, data: [b"BF.ADD", b"k", data[:16]], b"BF.INFO"),
    "cuckoo": (lambda _, data: [b"CF.ADD", b"k", data[:16]], b"CF.INFO"),
}


def batches(kind: str, size: int) -> Iterator[list[list[bytes]]]:
    if kind == "string":
        # Growing it in steps would need room for two copies.
        yield [[b"SETRANGE", b"k", b"%d" % size, b"."]]
    elif kind == "bloom":
        yield [[b"BF.RESERVE", b"k", b"0.01", b"%d" % (size * 2 // 3)]]
    elif kind == "cuckoo":
        yield [[b"CF.RESERVE", b"k", b"%d" % (size // 3)]]
    noise, element = random.Random(1), TYPES[kind][0]
    for first in range(0, size // ELEMENT_BYTES, 500):
        yield [element(number, noise.randbytes(ELEMENT_BYTES)) for number in range(first, first + 500)]


def measure(environment: Environment, kind: str, size: int) -> tuple[float, float]:
    """Prints one row. Returns the seconds to save and to load."""
    with deploy(environment, Layout()) as deployment:
        node = deployment.nodes[0]
        with node.connect() as connection:
            for batch in batches(kind, size):
                connection.ask_all(batch)
            length = ask(connection, TYPES[kind][1], b"k")
            # Waits for a snapshot that the growing WAL has started.
            save(node, deployment)
            connection.ask("SET", "changed", "1")
            connection.ask("MEMORY", "PURGE")
        data, resident = node.metric("hypercache_memory_used_bytes"), node.memory("VmRSS")
        # Resets the peak.
        node.proc("clear_refs").write_text("5")
        began = time.monotonic()
        save(node, deployment)
        saving, save_peak = time.monotonic() - began, node.memory("VmHWM")
        deployment.crash(node)
        began = time.monotonic()
        deployment.revive(node)
        loading, load_peak = time.monotonic() - began, node.memory("VmHWM")
        with node.connect() as connection:
            require(ask(connection, TYPES[kind][1], b"k") == length, "the value has changed in the restart")
        figures = (data // MIB, resident // MIB, f"{saving:.2f}", save_peak // MIB, f"{loading:.2f}", load_peak // MIB)
        print(f"| {kind} | {' | '.join(map(str, figures))} |", flush=True)
        overhead = max(save_peak, load_peak) - resident
        require(overhead <= OVERHEAD_MAX, f"saving or loading took {overhead // MIB} MiB of extra memory")
        return saving, loading


def print_header() -> None:
    print("| Type | Data MiB | Resident MiB | Save s | Save peak MiB | Load s | Load peak MiB |")
    print("| --- " * 7 + "|")


def compare(environment: Environment, kind: str, size: int) -> None:
    for small, large in zip(measure(environment, kind, size), measure(environment, kind, 10 * size), strict=True):
        require(large <= TIME_RATIO_MAX * max(small, SECONDS_MIN), f"the time grew from {small:.2f} to {large:.2f} s")
