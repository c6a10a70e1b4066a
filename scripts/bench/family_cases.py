"""Defines a case of the benchmark `families`, and expands its notation.

A case has one command, or several with `;` between them. `<3 item:#>` stands for `item:0 item:1 item:2`.

| Placeholder | Value |
| --- | --- |
| `{key}`, `{few}`, `{item}` | A random number below the number of keys, below a hundredth of that, or below 100 |
| `{same}` | Like `{key}`, but constant within an operation, and not used by any other connection |
| `{next}` | The number of the operation |
| `{text:N}`, `{noise:N}`, `{vector:N}` | N bytes of JSON orders, N random bytes, or N random `float32` numbers |
| `{reply}` | The last reply to the case's `first` commands |
"""

import array
import dataclasses
import functools
import random
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from everyday_bench import orders

Words = list[bytes]
# shlex would take seconds for a large command.
WORD = re.compile(rb"""'([^']*)'|"([^"]*)"|(\S+)""")
PLACEHOLDER = re.compile(rb"\{(key|few|item|same|next|text|noise|vector|reply)(?::(\d+))?\}")
# Occurs exactly once in each message that a listener receives.
SIGNAL = b"signal"


@dataclasses.dataclass(frozen=True)
class Listeners:
    """Additional connections. An operation ends when they have received `woken` messages in all."""

    count: int
    first: str = ""
    # Sent after `first`, and after each message.
    again: str = ""
    blocking: bool = False
    woken: int = 1


@dataclasses.dataclass(frozen=True)
class Case:
    """One operation. `interface` is a key of `family_clients.INTERFACES`."""

    commands: str
    interface: str = "resp"
    connections: int = 50
    depth: int = 16
    tls: bool = False
    # Not timed: each connection sends `first` once, and `before` for each operation.
    first: str = ""
    before: str = ""
    listeners: Listeners | None = None
    # What the peers run, if that differs. A stand-in is only the nearest plain command.
    peer: Case | None = None
    stand_in: bool = False


Cases = dict[str, Case]
SINGLE: dict[str, Any] = {"connections": 1, "depth": 1}


def cases(table: Mapping[str, str] | Iterable[str], suffix: str = "", **settings: Any) -> Cases:
    """Cases with the same settings. Without a name, the commands are the name."""
    named = table.items() if isinstance(table, Mapping) else ((commands, commands) for commands in table)
    return {name + suffix: Case(commands, **settings) for name, commands in named}


def versus(table: Mapping[str, str], peer: Mapping[str, Any] | None = None, **settings: Any) -> Cases:
    """`table` maps the node's commands to the peers'. `peer` has the settings that differ for those."""
    theirs = {**settings, **(peer or {})}
    return {ours: Case(ours, peer=Case(other, **theirs), **settings) for ours, other in table.items()}


@functools.cache
def corpus() -> bytes:
    return b"".join(orders(4000))


@functools.lru_cache(maxsize=8)
def parsed(text: str) -> list[Words]:
    def repeated(found: re.Match[str]) -> str:
        return " ".join(found[2].replace("#", str(number)) for number in range(int(found[1])))

    commands = filter(str.strip, re.sub(r"<(\d+) ([^<>]*)>", repeated, text).split(";"))
    return [[b"".join(groups) for groups in WORD.findall(command.encode())] for command in commands]


def operations(text: str, keys: int, own: range = range(1), reply: bytes = b"") -> Iterator[list[Words]]:
    """Generates the commands of one operation after another. `own` has the values of `{same}`."""
    rng, number, same = random.Random(own.start), 0, 0
    values: dict[bytes, Callable[[int], bytes]] = {
        b"key": lambda _: b"%d" % (rng.random() * keys),
        b"few": lambda _: b"%d" % (rng.random() * (keys // 100)),
        b"item": lambda _: b"%d" % (rng.random() * 100),
        b"same": lambda _: b"%d" % same,
        b"next": lambda _: b"%d" % (own.start + number * own.step),
        b"text": lambda size: corpus()[(start := rng.randrange(len(corpus()) - size)) : start + size],
        b"noise": rng.randbytes,
        b"vector": lambda size: array.array("f", (rng.gauss() for _ in range(size))).tobytes(),
        b"reply": lambda _: reply,
    }

    def value(found: re.Match[bytes]) -> bytes:
        return values[found[1]](int(found[2] or 0))

    template = parsed(text)
    while True:
        same = rng.choice(own)
        yield [[PLACEHOLDER.sub(value, word) if b"{" in word else word for word in words] for words in template]
        number += 1
