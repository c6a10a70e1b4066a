#!/usr/bin/env python3
"""Measures how a server's CPU time grows when each case is ten times as large, beside Redis.

Linear work grows by about 10, and quadratic work by about 100. The run fails if a case grows more than three times as
fast as both linear work and Redis. Any error reply fails it too.
"""

import dataclasses
import pathlib
import shlex
import sys
import tempfile
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import race
from local_server import Server

FACTOR = 10
TOLERANCE = 3
BATCH = 500
NODE, REDIS = "HyperCache", "Redis"

Command = list[bytes]
Commands = Callable[[int], list[Command]]


def each(template: str) -> Commands:
    """One command for each number, which replaces `#`."""
    return lambda size: [template.replace("#", str(number)).encode().split() for number in range(size)]


def one(head: str, element: str = "", tail: str = "") -> Commands:
    """One command with `element` for each number. In `head`, `#` is their count."""

    def commands(size: int) -> list[Command]:
        elements = " ".join(element.replace("#", str(number)) for number in range(size)) if element else ""
        return [f"{head.replace('#', str(size))} {elements} {tail}".encode().split()]

    return commands


def script(source: str, declares_keys: bool = False) -> Commands:
    """A script whose first argument is the size."""

    def commands(size: int) -> list[Command]:
        keys = [f"k{number}".encode() for number in range(size if declares_keys else 0)]
        return [[b"EVAL", source.encode(), str(len(keys)).encode(), *keys, str(size).encode()]]

    return commands


def loop(body: str) -> Commands:
    return script(f"for i = 0, ARGV[1] - 1 do {body} end")


def both(*parts: Commands) -> Commands:
    return lambda size: [command for part in parts for command in part(size)]


@dataclasses.dataclass
class Case:
    name: str
    measured: Commands
    prepared: Commands = dataclasses.field(default_factory=both)
    # Each of these commands has one reply for each argument.
    subscribes: bool = False


KEYS, HASH, LIST, SET = one("MSET", "k# v"), one("HSET h", "f# v"), one("RPUSH l", "e#"), one("SADD s", "m#")
ZSET, STREAM = one("ZADD z", "# m#"), each("XADD x 1-# f v")
GROUP = both(STREAM, one("XGROUP CREATE x g 0"))
PLACES = one("GEOADD g", "10.# 50.# m#")
DELETE_ALL = script("for _, k in ipairs(redis.call('KEYS', '*')) do redis.call('DEL', k) end")
MULTI, EXEC = one("MULTI"), one("EXEC")
CASES = [
    Case("MSET", KEYS),
    Case("MSETNX", one("MSETNX", "k# v")),
    Case("MGET", one("MGET", "k#"), KEYS),
    Case("APPEND", each("APPEND a 0123456789")),
    Case("DEL", one("DEL", "k#"), KEYS),
    Case("EXPIRE, RENAME", both(each("EXPIRE k# 1000"), each("RENAME k# r#")), KEYS),
    Case("KEYS, SCAN", both(one("KEYS *"), one("SCAN 0 COUNT #")), KEYS),
    Case("HSET, HGETALL", both(HASH, one("HGETALL h"))),
    Case("HMGET, HDEL", both(one("HMGET h", "f#"), one("HDEL h", "f#")), HASH),
    Case("HEXPIRE", one("HEXPIRE h 1000 FIELDS #", "f#"), HASH),
    Case("RPUSH, LRANGE, LPOP", both(LIST, one("LRANGE l 0 -1"), each("LPOP l"))),
    Case("LREM", one("LREM l 0 e"), one("RPUSH l", "e f")),
    Case("SORT", one("SORT l ALPHA STORE sorted"), LIST),
    Case("SADD, SMISMEMBER, SREM", both(SET, one("SMISMEMBER s", "m#"), one("SREM s", "m#"))),
    Case("SRANDMEMBER, SPOP", both(one("SRANDMEMBER s #"), each("SPOP s")), SET),
    Case("SUNIONSTORE of many sets", one("SUNIONSTORE u", "s#"), each("SADD s# m#")),
    Case("SINTER, SDIFF of many sets", both(one("SINTER", "s#"), one("SDIFF", "s#")), each("SADD s# m")),
    Case("ZADD, ZRANGE, ZREM", both(ZSET, one("ZRANGE z 0 -1"), one("ZREM z", "m#"))),
    Case("ZRANK, ZPOPMIN", both(each("ZRANK z m#"), one("ZPOPMIN z #")), ZSET),
    Case("ZUNIONSTORE of many sets", one("ZUNIONSTORE u #", "z#"), each("ZADD z# 1 m#")),
    Case("XADD, XRANGE, XDEL", both(each("XADD x 2-# f v"), one("XRANGE x - +"), one("XDEL x", "2-#"))),
    Case("XREADGROUP, XACK", both(each("XREADGROUP GROUP g c# COUNT 1 STREAMS x >"), one("XACK x g", "1-#")), GROUP),
    Case("XCLAIM", one("XCLAIM x g d 0", "1-#"), both(GROUP, one("XREADGROUP GROUP g c STREAMS x >"))),
    Case("BITFIELD", one("BITFIELD b", "INCRBY u8 # 1")),
    Case("PFADD", one("PFADD p", "e#")),
    Case("GEOADD, GEOSEARCH", both(PLACES, one("GEOSEARCH g FROMLONLAT 10 50 BYRADIUS 999 km ASC"))),
    Case("BLPOP on many keys", one("BLPOP", "k#", "0.001")),
    Case("Transaction", both(MULTI, each("SET k# v"), EXEC)),
    Case("Transaction on one list", both(MULTI, each("RPUSH l e#"), EXEC)),
    Case("WATCH", both(one("WATCH", "k#"), MULTI, EXEC), KEYS),
    Case("WATCH, one key at a time", both(each("WATCH k#"), each("SET k# v"), one("UNWATCH"))),
    Case("Script that writes keys", loop("redis.call('SET', 'k' .. i, 'v')")),
    Case("Script that deletes keys", DELETE_ALL, KEYS),
    Case("Script with declared keys", script("for _, k in ipairs(KEYS) do redis.call('INCR', k) end", True)),
    Case("Script on one hash", loop("redis.call('HSET', 'h', i, 'v')")),
    Case("Subscriptions", both(one("SUBSCRIBE", "c#"), one("UNSUBSCRIBE", "c#")), subscribes=True),
    Case("Pattern subscriptions", both(one("PSUBSCRIBE", "c#*"), one("PUNSUBSCRIBE", "c#*")), subscribes=True),
    Case("Tracking", both(one("MGET", "k#"), KEYS), one("CLIENT TRACKING ON")),
    Case("Tracking by prefix", KEYS, one("CLIENT TRACKING ON BCAST PREFIX k")),
]


def cpu_seconds(server: Server) -> float:
    threads = pathlib.Path(f"/proc/{server.pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9


def measure(server: Server, case: Case, size: int) -> float:
    with server.connect(timeout=600) as connection:

        def run(commands: list[Command]) -> None:
            for start in range(0, len(commands), BATCH):
                batch = commands[start : start + BATCH]
                connection.send(*batch)
                for _ in range(sum(len(command) - 1 if case.subscribes else 1 for command in batch)):
                    connection.reply()

        connection.ask("FLUSHALL", "SYNC")
        run(case.prepared(size))
        commands = case.measured(size)
        before = cpu_seconds(server)
        run(commands)
        return cpu_seconds(server) - before


def main() -> None:
    options = race.options(__doc__)
    options.add_argument("--redis", default="redis-server", metavar="COMMAND", help="Redis 7.4 or later")
    options.add_argument("--rounds", type=int, default=3, help="the least CPU time of this many rounds counts")
    options.add_argument("--size", type=int, default=5000, help="elements of the smaller case")
    options.add_argument("--only", default="", metavar="TEXT", help="run the cases whose name contains TEXT")
    chosen = options.parse_args()
    sizes, rows = (chosen.size, FACTOR * chosen.size), []
    print(f"{race.machine()}; CPU time at {sizes[1]:,} elements, and its ratio to that at {sizes[0]:,}\n")
    print(f"| Case | {NODE}, ms | Growth | {REDIS}, ms | Growth |\n| --- | --- | --- | --- | --- |")
    with tempfile.TemporaryDirectory(prefix="hypercache-growth-bench.") as directory:
        unlimited = {"network": {"max_subscriptions": 0}}
        servers = {
            NODE: Server("hypercache", shlex.split(chosen.node), pathlib.Path(directory) / NODE, sections=unlimited),
            REDIS: Server("redis", shlex.split(chosen.redis), pathlib.Path(directory) / REDIS),
        }
        with race.ready(servers):
            for case in (case for case in CASES if chosen.only in case.name):
                seconds = {
                    name: [min(measure(server, case, size) for _ in range(chosen.rounds)) for size in sizes]
                    for name, server in servers.items()
                }
                growth = {name: large / max(small, 1e-6) for name, (small, large) in seconds.items()}
                cells = " | ".join(f"{1000 * seconds[name][1]:.1f} | {growth[name]:.1f}" for name in servers)
                print(f"| {case.name} | {cells} |", flush=True)
                is_faster = growth[NODE] > TOLERANCE * max(FACTOR, growth[REDIS])
                rows.append({"case": case.name, "seconds": seconds, "grows_faster": is_faster})
    race.write(chosen, rows)
    if faster := [str(row["case"]) for row in rows if row["grows_faster"]]:
        sys.exit(f"These cases grow faster than in Redis: {'; '.join(faster)}")


if __name__ == "__main__":
    main()
