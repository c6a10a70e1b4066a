"""Moves money between accounts in transactions and scripts, and checks that the total never changes."""

import collections
import pathlib
import random
import sys
import threading
import time
from collections.abc import Callable
from types import TracebackType

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

from resp_client import Connection, Refused

# The names hash to different slots, so only an unsharded store can change two of them atomically.
ACCOUNTS = [f"account:{number}" for number in range(32)]
OPENING_BALANCE = 1000
TOTAL = OPENING_BALANCE * len(ACCOUNTS)
# Every transfer also increments the counter of its kind.
KINDS = ("transaction", "script")
COUNTERS = [f"transfers:{kind}" for kind in KINDS]
# It declares no keys, which Redis allows outside a cluster.
SCRIPT = """
redis.call('DECRBY', ARGV[1], ARGV[3])
redis.call('INCRBY', ARGV[2], ARGV[3])
return redis.call('INCR', ARGV[4])
"""
# Limits the load to a rate that a debug build sustains on a busy machine.
PAUSE_SECONDS = 0.01
TIMEOUT_SECONDS = 3


class Transfers:
    """One client per address, active inside a `with` block, which can be entered again. Each also audits."""

    def __init__(self, addresses: list[str], store: str, seed: int) -> None:
        self.addresses, self.store = addresses, store
        self.sent: collections.Counter[str] = collections.Counter()
        self.acknowledged: collections.Counter[str] = collections.Counter()
        self._failures: list[str] = []
        self._random = random.Random(seed)
        self._lock = threading.Lock()
        self._stop = threading.Event()
        self._threads: list[threading.Thread] = []

    def __enter__(self) -> "Transfers":
        self._stop.clear()
        self._threads = [threading.Thread(target=self._run, args=(address,)) for address in self.addresses]
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, _type: object, _error: object, _traceback: TracebackType | None) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def open_accounts(self) -> None:
        words = [word for account in ACCOUNTS for word in (account, str(OPENING_BALANCE))]
        self._when_available(self.addresses[0], lambda connection: connection.ask("MSETNX", *words))

    def check(self, address: str) -> list[str]:
        """Audits once more. Returns the failures since the last call."""
        self._when_available(address, self._audit)
        with self._lock:
            failures, self._failures = self._failures, []
        return failures

    def _when_available(self, address: str, action: Callable[[Connection], object], limit: float = 30) -> None:
        deadline = time.monotonic() + limit
        while True:
            try:
                with Connection(address, TIMEOUT_SECONDS) as connection:
                    connection.ask("SELECT", self.store)
                    action(connection)
                return
            except (OSError, Refused) as error:
                if time.monotonic() > deadline:
                    raise TimeoutError(f"the accounts are unavailable through {address}: {error}") from error
                time.sleep(0.05)

    def _run(self, address: str) -> None:
        while not self._stop.wait(PAUSE_SECONDS):
            try:
                with Connection(address, TIMEOUT_SECONDS) as connection:
                    connection.ask("SELECT", self.store)
                    while not self._stop.wait(PAUSE_SECONDS):
                        for kind in KINDS:
                            self._transfer(connection, kind)
                            self._audit(connection)
            except (OSError, Refused):
                # Faults cause errors. The transfer may have run or not, and the audit allows for both.
                continue

    def _transfer(self, connection: Connection, kind: str) -> None:
        payer, payee = self._random.sample(ACCOUNTS, 2)
        amount, counter = str(self._random.randint(1, 100)), f"transfers:{kind}"
        with self._lock:
            self.sent[kind] += 1
        if kind == "script":
            connection.ask("EVAL", SCRIPT, "0", payer, payee, amount, counter)
        else:
            # Not pipelined with the rest: if MULTI is rejected, those commands would run on their own.
            connection.ask("MULTI")
            commands = [("DECRBY", payer, amount), ("INCRBY", payee, amount), ("INCR", counter), ("EXEC",)]
            if not connection.ask_all([[word.encode() for word in command] for command in commands])[-1]:
                return
        with self._lock:
            self.acknowledged[kind] += 1

    def _audit(self, connection: Connection) -> None:
        with self._lock:
            acknowledged = self.acknowledged.copy()
        values = [int(value or 0) for value in connection.ask("MGET", *COUNTERS, *ACCOUNTS)]
        with self._lock:
            if (total := sum(values[len(KINDS) :])) != TOTAL:
                self._failures.append(f"the accounts hold {total} in total, not {TOTAL}")
            for kind, count in zip(KINDS, values, strict=False):
                if count < acknowledged[kind]:
                    self._failures.append(f"{kind}: {acknowledged[kind]} transfers were acknowledged, {count} remain")
                if count > self.sent[kind]:
                    self._failures.append(f"{kind}: {self.sent[kind]} transfers were sent, {count} were applied")
