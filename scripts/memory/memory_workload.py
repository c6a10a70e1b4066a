"""The requests of the memory drill, and a record of the acknowledged writes."""

import binascii
import concurrent.futures
import contextlib
import http.client
import itertools
import pathlib
import random
import sys
from collections.abc import Callable, Iterable
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

from memory_nodes import MIB, TIMEOUT, Deployment, LimitedNode, Violation, require
from resp_client import Connection, Refused

FIELD_BYTES = 1000
FIELDS_PER_COMMAND = 500
REFERENCES = 5000
REFERENCES_SCRIPT = "local s, t = string.rep('x', 1048576), {} for i = 1, ARGV[1] do t[i] = s end return t"


def ask(connection: Connection, *words: bytes) -> Any:
    connection.send(words)
    return connection.reply()


def accepts(connection: Connection, *words: bytes) -> bool:
    """False for -OOM. Any other error is raised."""
    try:
        ask(connection, *words)
    except Refused as error:
        if str(error).startswith("-OOM"):
            return False
        raise
    return True


def concurrently(tasks: Iterable[Callable[[], object]]) -> None:
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        for future in [pool.submit(task) for task in tasks]:
            future.result()


def save(node: LimitedNode, deployment: Deployment) -> None:
    def has_saved() -> bool:
        try:
            with node.connect() as connection:
                return bool(connection.ask("SAVE") == b"OK")
        except Refused as error:
            if "in progress" in str(error):
                return False
            raise

    deployment.wait("the running snapshot has ended", has_saved)


class Workload:
    def __init__(self, deployment: Deployment, seed: int) -> None:
        self.deployment, self.random = deployment, random.Random(seed)
        self.noise, self.numbers = self.random.randbytes(2 * MIB), itertools.count()
        # The size of each string, and the number of fields of each hash.
        self.strings: dict[bytes, int] = {}
        self.hashes: dict[bytes, int] = {}
        self.absent: list[bytes] = []
        self.evicted = 0

    def connect(self) -> Connection:
        return self.deployment.nodes[0].connect()

    def new_key(self, tag: bytes = b"") -> bytes:
        return b"%bkey:%d" % (tag, next(self.numbers))

    def value(self, name: bytes, size: int) -> bytes:
        start = binascii.crc32(name) % MIB
        return self.noise[start : start + size]

    def tags(self) -> list[bytes]:
        """One hash tag for each node that leads a partition."""
        partitions = self.deployment.nodes[0].door.ask("/api/cluster", TIMEOUT)["partitions"]
        slots = {b"{%d}" % number: binascii.crc_hqx(b"%d" % number, 0) % 16384 for number in range(200)}
        by_leader = {partitions[slot * len(partitions) // 16384]["leader"]: tag for tag, slot in slots.items()}
        return list(by_leader.values())

    def fill(self, total: int, size: int, tag: bytes = b"") -> bool:
        """Writes strings. Returns false if it was stopped by -OOM."""
        with self.connect() as connection:
            for _ in range(total // size):
                key = self.new_key(tag)
                if not accepts(connection, b"SET", key, self.value(key, size)):
                    self.absent.append(key)
                    return False
                self.strings[key] = size
        return True

    def grow_hash(self, fields: int) -> bool:
        """Writes one hash. Returns false if it was stopped by -OOM."""
        key = self.new_key()
        with self.connect() as connection:
            for first in range(0, fields, FIELDS_PER_COMMAND):
                names = (b"%d" % number for number in range(first, first + FIELDS_PER_COMMAND))
                pairs = (word for name in names for word in (name, self.value(name, FIELD_BYTES)))
                if not accepts(connection, b"HSET", key, *pairs):
                    return False
                self.hashes[key] = first + FIELDS_PER_COMMAND
        return True

    def delete(self, share: float) -> None:
        with self.connect() as connection:
            for keys in (self.strings, self.hashes):
                for key in list(keys)[: round(len(keys) * share)]:
                    self.evicted += ask(connection, b"DEL", key) == b"0"
                    del keys[key]
                    self.absent.append(key)

    def set_last_bit(self) -> None:
        key = self.new_key()
        with self.connect() as connection:
            require(not accepts(connection, b"SETBIT", key, b"4294967295", b"1"), "a 512 MiB string was accepted")
        self.absent.append(key)

    def sort_references(self) -> None:
        value, references = self.new_key(b"{sort}"), self.new_key(b"{sort}")
        with self.connect() as connection:
            if not accepts(connection, b"SET", value, self.value(value, MIB)):
                return
            self.strings[value] = MIB
            if not accepts(connection, b"RPUSH", references, *[value.removeprefix(b"{sort}")] * REFERENCES):
                return
            command = [b"SORT_RO", references, b"BY", b"nosort", b"GET", b"{sort}*"]
            if self.deployment.layout.nodes > 1 and self.deployment.layout.sharded:
                # A sharded store denies SORT patterns. This has the same reply.
                command = [b"MGET", *[value] * REFERENCES]
            if accepts(connection, *command):
                # The reply is small if one of the keys was evicted first.
                require(ask(connection, b"EXISTS", value, references) != b"2", "a 5 GB reply was accepted")
            ask(connection, b"DEL", references)

    def script_references(self) -> None:
        with self.connect() as connection:
            is_accepted = accepts(connection, b"EVAL", REFERENCES_SCRIPT.encode(), b"0", b"%d" % REFERENCES)
        require(not is_accepted, "a 5 GB script result was accepted")

    def post_numbers(self) -> None:
        address = self.deployment.nodes[0].at["http"]
        with contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT)) as connection:
            # The node may respond and close the connection before it has read the body.
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                body = b"[" + b"1," * 30_000_000 + b"1]"
                connection.request("POST", "/api/command", body, {"Content-Type": "application/json"})
            status = connection.getresponse().status
        require(status in (400, 413, 507), f"a 60 MB array of numbers got status {status}")

    def verify(self) -> None:
        """Reads back every acknowledged write. Only as many keys may be missing as the nodes have evicted."""
        with self.connect() as connection:
            for key, size in list(self.strings.items()):
                found = ask(connection, b"GET", key)
                if found is None:
                    self.evicted += 1
                    del self.strings[key]
                elif found != self.value(key, size):
                    raise Violation(f"{key!r} has the wrong value")
            for key, fields in self.hashes.items():
                require(int(ask(connection, b"HLEN", key)) == fields, f"{key!r} does not have {fields} fields")
                for first in range(0, fields, FIELDS_PER_COMMAND):
                    names = [b"%d" % number for number in range(first, first + FIELDS_PER_COMMAND)]
                    expected = [self.value(name, FIELD_BYTES) for name in names]
                    require(ask(connection, b"HMGET", key, *names) == expected, f"{key!r} has wrong fields")
            for key in self.absent:
                require(ask(connection, b"EXISTS", key) == b"0", f"{key!r} was refused or deleted, but exists")
        allowed = 0 if self.deployment.layout.policy == "none" else self.deployment.evicted_keys()
        require(self.evicted <= allowed, f"{self.evicted} acknowledged keys are missing; {allowed} were evicted")
