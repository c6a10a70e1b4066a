"""Writes to a cluster through all its nodes, and records which writes were acknowledged."""

import collections
import itertools
import pathlib
import re
import sys
import threading
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from types import TracebackType

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

from resp_client import Connection, Refused

# A value names its key and its version, so it can also be found in a data file.
VALUE = re.compile(rb"<(key:\d+:\d+)=(\d+)>")
PIPELINE_DEPTH = 8
# Limits the load to a rate that a debug build sustains on a busy machine.
PAUSE_SECONDS = 0.01


@dataclass
class Versions:
    """The last versions of a key that were acknowledged and sent. 0 means none."""

    acknowledged: int = 0
    sent: int = 0


class WriteLoad:
    """One writer per address, active inside a `with` block. Half of the writes create a key, and half overwrite one."""

    def __init__(self, addresses: list[str]) -> None:
        self.addresses = addresses
        self.keys: dict[str, Versions] = {}
        self.acknowledged = 0
        self.errors: collections.Counter[str] = collections.Counter()
        self._numbers = itertools.count()
        self._lock = threading.Lock()
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._write, args=(index,)) for index in range(len(addresses))]

    def __enter__(self) -> "WriteLoad":
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, _type: object, _error: object, _traceback: TracebackType | None) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def wait_for(self, writes: int, limit: float = 60) -> None:
        """Waits until this many more writes are acknowledged."""
        target, deadline = self.acknowledged + writes, time.monotonic() + limit
        while self.acknowledged < target:
            if time.monotonic() > deadline:
                raise TimeoutError(f"fewer than {writes} writes were acknowledged in {limit} s: {dict(self.errors)}")
            time.sleep(0.01)

    def take_errors(self) -> collections.Counter[str]:
        """The error replies since the last call, each with its count."""
        with self._lock:
            errors, self.errors = self.errors, collections.Counter()
        return errors

    def _write(self, writer: int) -> None:
        # A key is overwritten only after an acknowledged write: one with an unknown outcome could be applied later.
        reusable: collections.deque[str] = collections.deque()
        while not self._stop.wait(PAUSE_SECONDS):
            try:
                with Connection(self.addresses[writer], timeout=20) as connection:
                    while not self._stop.wait(PAUSE_SECONDS):
                        batch = [reusable.popleft() for _ in range(min(len(reusable), PIPELINE_DEPTH // 2))]
                        batch += [f"key:{writer}:{next(self._numbers)}" for _ in range(PIPELINE_DEPTH - len(batch))]
                        reusable.extend(self._send(connection, batch))
            except OSError:
                continue

    def _send(self, connection: Connection, batch: list[str]) -> Iterator[str]:
        """Writes the next version of each key. Yields the keys whose write is acknowledged."""
        for key in batch:
            self.keys.setdefault(key, Versions()).sent += 1
        connection.send(*([b"SET", key.encode(), f"<{key}={self.keys[key].sent}>".encode()] for key in batch))
        for key in batch:
            try:
                reply = connection.reply()
            except Refused as error:
                reply = str(error).encode()
            with self._lock:
                if reply != b"OK":
                    self.errors[reply.decode()] += 1
                    continue
                self.keys[key].acknowledged = self.keys[key].sent
                self.acknowledged += 1
            yield key


def read_versions(address: str, keys: Iterable[str]) -> dict[str, int | str]:
    """Reads keys through a node. Each gets its version, 0 if it is missing, or the text of an error."""
    found: dict[str, int | str] = {}
    remaining, deadline = list(keys), time.monotonic() + 120
    with Connection(address, timeout=60) as connection:
        while remaining:
            batch, remaining = remaining[:2000], remaining[2000:]
            connection.send(*([b"GET", key.encode()] for key in batch))
            for key in batch:
                try:
                    value = connection.reply()
                except Refused as error:
                    found[key] = str(error)
                    # An overloaded node has not executed the read, so the reply says nothing about the key.
                    if str(error).startswith("-BUSY") and time.monotonic() < deadline:
                        remaining.append(key)
                    continue
                match = VALUE.fullmatch(value or b"")
                if match and match[1] == key.encode():
                    found[key] = int(match[2])
                else:
                    found[key] = 0 if value is None else f"wrong value {value!r}"
    return found
