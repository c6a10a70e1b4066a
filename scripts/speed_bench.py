#!/usr/bin/env python3
"""Compares how fast commands are on a node, Redis and Valkey, all on this machine and in one run.

Shown are medians of rounds with the lowest and the highest. The node has its telemetry on, as it comes. SET and GET come from the load generator,
the commands of --families and --only from redis-benchmark. Needs taskset for --pin.
"""

import pathlib
import shlex
import shutil
import subprocess
import tempfile

import race
from local_server import Server
from steady_load import fill

FIELDS = [word for number in range(10) for word in (f"field:{number}", "value")]
# What is there before, and then the command; collections have ten items.
FILL = {
    "string": ("SET", "key:__rand_int__", race.VALUE),
    "hash": ("HSET", "hash:__rand_int__", *FIELDS),
    "list": ("RPUSH", "list:__rand_int__", *FIELDS[::2]),
    "set": ("SADD", "set:__rand_int__", *FIELDS[::2]),
    "zset": ("ZADD", "zset:__rand_int__", *(word for number in range(10) for word in (str(number), f"member:{number}"))),
}
FAMILIES = {
    "SET": FILL["string"],
    "GET": ("GET", "key:__rand_int__"),
    "SET EX": (*FILL["string"], "EX", "1000"),
    "INCR": ("INCR", "counter:__rand_int__"),
    "APPEND": ("APPEND", "text:__rand_int__", "x"),
    "EXISTS": ("EXISTS", "key:__rand_int__"),
    "EXPIRE": ("EXPIRE", "key:__rand_int__", "1000"),
    "TTL": ("TTL", "key:__rand_int__"),
    "MGET 10": ("MGET", *["key:__rand_int__"] * 10),
    "MSET 10": ("MSET", *["key:__rand_int__", race.VALUE] * 10),
    "SETBIT": ("SETBIT", "bits:__rand_int__", "100", "1"),
    "PFADD": ("PFADD", "unique", "__rand_int__"),
    "HSET": ("HSET", "hash:__rand_int__", "field:3", "other"),
    "HGET": ("HGET", "hash:__rand_int__", "field:3"),
    "HGETALL": ("HGETALL", "hash:__rand_int__"),
    "LPUSH": ("LPUSH", "list:__rand_int__", "value"),
    "LRANGE 10": ("LRANGE", "list:__rand_int__", "0", "9"),
    "SADD": ("SADD", "set:__rand_int__", "field:3"),
    "SISMEMBER": ("SISMEMBER", "set:__rand_int__", "field:3"),
    "SMEMBERS": ("SMEMBERS", "set:__rand_int__"),
    "ZADD": ("ZADD", "zset:__rand_int__", "5", "member:3"),
    "ZADD big": ("ZADD", "ranking", "__rand_int__", "member:__rand_int__"),
    "ZRANGE 10": ("ZRANGE", "zset:__rand_int__", "0", "9", "WITHSCORES"),
    "ZSCORE": ("ZSCORE", "zset:__rand_int__", "member:3"),
    "XADD": ("XADD", "stream:__rand_int__", "MAXLEN", "~", "100", "*", "field", "value"),
    "GEOADD": ("GEOADD", "places", "13.4", "52.5", "place:__rand_int__"),
    "PUBLISH": ("PUBLISH", "channel:__rand_int__", "message"),
    "EVAL": ("EVAL", "return redis.call('GET', KEYS[1])", "1", "key:__rand_int__"),
    "DEL": ("DEL", "key:__rand_int__"),
}


def commands_of(chosen):
    """By name, the kind of each server and how it is started."""
    pinned = race.pinned(chosen)[0]
    nodes = {"HyperCache": chosen.node} | ({"earlier build": chosen.earlier} if chosen.earlier else {})
    commands = {name: ("hypercache", [*pinned, *shlex.split(node)]) for name, node in nodes.items()}
    for name, peer in {"Valkey": chosen.valkey, **{f"Redis {version_of(redis)}": redis for redis in chosen.redis}}.items():
        commands[name] = (name, [*pinned, *shlex.split(peer)])
        for threads in [] if chosen.pin else chosen.io_threads:
            commands[f"{name}, {threads} I/O threads"] = (name, [*shlex.split(peer), "--io-threads", str(threads), "--io-threads-do-reads", "yes"])
    return commands


def version_of(redis):
    told = subprocess.run([*shlex.split(redis), "--version"], capture_output=True, text=True, check=True).stdout
    return told.split("v=")[1].split()[0]


def filled(chosen, servers):
    """The race of servers that have their keys, and its loads."""
    among = {"servers": servers, "base": "Valkey", "requests": chosen.requests, "client": race.pinned(chosen)[1]}
    if chosen.families or chosen.only:
        bench, commands = race.Race(**among), {name: FAMILIES[name] for name in chosen.only or FAMILIES}
        pipelines = chosen.pipelines or [16]
        for server in servers.values():
            for command in FILL.values():
                bench.send(server, race.Load("fill", command, 64, chosen.keys), 3 * chosen.keys)
    else:
        bench, commands = race.GeneratedRace(chosen.loadgen, threads=chosen.client_threads, warmup=chosen.warmup, **among), race.GENERATED
        pipelines = chosen.pipelines or [1, 16, 64]
        for server in servers.values():
            fill(server, chosen.keys)
    return bench, [race.Load(name, command, pipeline, chosen.keys) for pipeline in pipelines for name, command in commands.items()]


def main():
    options = race.options(__doc__, loadgen=True, valkey=True, pins=True)
    options.add_argument("--earlier", metavar="COMMAND", help="another build of the node, to be compared as well")
    options.add_argument("--redis", nargs="*", default=["redis-server"], metavar="COMMAND", help="one for each version, or none")
    options.add_argument("--io-threads", type=int, nargs="+", default=[2], help="that Valkey and Redis also run with, unless they are pinned")
    options.add_argument("--client-threads", type=int, default=1, help="of the load generator")
    options.add_argument("--warmup", type=float, default=0, metavar="SECONDS", help="for which its connections send before they are measured")
    options.add_argument("--rounds", type=int, default=5)
    options.add_argument("--requests", type=int, default=400_000, help="of each run, an eighth of them without pipelining")
    options.add_argument("--pipelines", type=int, nargs="+", help="requests at once; 1, 16 and 64, with --families or --only 16")
    options.add_argument("--families", action="store_true", help="commands of all families, not only SET and GET")
    options.add_argument("--only", nargs="+", choices=FAMILIES, metavar="NAME", help="of these commands")
    options.add_argument("--keys", type=int, default=100_000)
    chosen = options.parse_args()
    for program in (shlex.split(peer)[0] for peer in (chosen.valkey, *chosen.redis)):
        if not shutil.which(program):
            options.error(f"{program} is not installed; --redis and --valkey name other programs")
    with tempfile.TemporaryDirectory(prefix="hypercache-speed-bench.") as folder:
        servers = {name: Server(*start, pathlib.Path(folder) / str(number)) for number, (name, start) in enumerate(commands_of(chosen).items())}
        with race.ready(servers):
            bench, loads = filled(chosen, servers)
            bench.run(loads, chosen.rounds)
    print(f"{chosen.keys} keys, 50 connections{f', pinned {chosen.pin}' if chosen.pin else ''}")
    bench.report(loads, chosen)


if __name__ == "__main__":
    main()
