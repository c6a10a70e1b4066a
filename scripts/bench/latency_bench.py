"""Compares the latency of a node and of Valkey, at fixed request rates and during background work.

The rates are far below saturation, so any waiting is caused by the server's other work. Values are
medians over the rounds, in milliseconds. Latency is measured from each request's scheduled send
time. --own-work excludes pauses caused by the machine from the events' figures.
"""

import itertools
import math
import pathlib
import re
import statistics
import sys
import tempfile
import time

import own_stalls
import race
from harness.server import Server
from harness.wait import wait_until
from steady_load import fill, latencies, pipelines, send

KEYS = 100_000
QUANTILES = {"p50": "p50", "p99": "p99", "p99_9": "p99.9", "max": "max"}
OWN_WORK = {"own": "longest stall caused by the server"}
# How many keys, or fields of one key, the events are about.
MANY = 1_000_000
OTHER = b"other:%08d"


class Events:
    """What a server may have to do beside its requests. Each is made ready first, and then happens while the load goes on."""

    def __init__(self, server, many):
        self.server, self.many = server, many

    def ask(self, *words):
        with self.server.connect() as connection:
            return connection.ask(*words)

    def ask_each(self, requests):
        with self.server.connect() as connection:
            for request in requests:
                connection.socket.sendall(request)
                connection.reply()

    def nothing_else(self):
        return lambda running: None

    def many_keys_come(self):
        """The requests are made before: that takes a processor, which would be the server's or the load's."""
        prepared = list(pipelines(self.many, OTHER))
        return lambda running: send(self.server, prepared)

    def many_keys_expire(self):
        """They are written first, and expire two seconds after the load has begun."""
        took = time.monotonic()
        fill(self.server, self.many // 10, OTHER)
        moment = int(1000 * (time.time() + 15 * (time.monotonic() - took) + 2))
        fill(self.server, self.many, OTHER, end=moment)
        time.sleep(max(0, moment / 1000 - time.time() - 2))
        return lambda running: None

    def a_big_hash_is_deleted(self):
        with self.server.connect() as connection:
            for first in range(0, self.many, 1000):
                fields = [word for number in range(first, first + 1000) for word in (b"field:%d" % number, b"some value")]
                connection.send([b"HSET", b"big", *fields])
                connection.reply()
        return lambda running: self.ask("DEL", "big")

    def a_big_sorted_set_grows_and_is_deleted(self):
        members = lambda first: (word for number in range(first, first + 100) for word in (b"%d" % (number * 7919 % self.many), b"member:%d" % number))
        prepared = [b"ZADD big %b\r\n" % b" ".join(members(first)) for first in range(0, self.many, 100)]
        return lambda running: self.ask_each([*prepared, b"DEL big\r\n"])

    def a_big_hash_a_set_and_a_list_grow(self):
        some = lambda first, form: b" ".join(form % number for number in range(first, first + 100))
        forms = ((b"HSET hash", b"field:%d value"), (b"SADD set", b"member:%d"), (b"RPUSH list", b"element:%d"))
        prepared = [b"%b %b\r\n" % (begin, some(first, form)) for first in range(0, self.many, 100) for begin, form in forms]
        return lambda running: self.ask_each(prepared)

    def a_long_string_grows(self):
        def grow(running):
            with self.server.connect() as connection:
                for _ in range(self.many // 100):
                    connection.ask("APPEND", "long", "x" * 3200)

        return grow

    def all_keys_are_deleted(self):
        fill(self.server, self.many, OTHER)
        return lambda running: self.ask("FLUSHALL")

    def a_tenth_is_evicted(self):
        self.ask("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        if self.server.name == "hypercache":
            self.ask("CONFIG", "SET", "value-compression", "no")
        fill(self.server, self.many, OTHER)
        with self.server.connect() as connection:
            used = int(connection.info("memory")["used_memory"])
        return lambda running: self.ask("CONFIG", "SET", "maxmemory", str(used * 9 // 10))

    def keys_are_moved_in_memory(self):
        """A node does that by itself once three of four are gone, and Valkey does not unless it is told to."""
        fill(self.server, self.many, OTHER)
        with self.server.connect() as connection:
            for first in range(0, self.many, 1000):
                connection.send([b"DEL", *(OTHER % number for number in range(first, first + 1000) if number % 4)])
                connection.reply()
        return lambda running: None

    def a_snapshot_is_taken(self):
        fill(self.server, self.many, OTHER)
        return lambda running: self.server.take_snapshot()

    def the_log_is_compacted(self):
        fill(self.server, self.many, OTHER)

        def compact(running):
            with self.server.connect() as connection:
                connection.ask("BGREWRITEAOF")
                wait_until(lambda: connection.info("persistence")["aof_rewrite_in_progress"] != "1", "the rewrite has ended", math.inf, interval=0.1)

        return compact

    def log_files_are_rotated(self):
        """A node tells of every command, in files of a megabyte; Valkey has nothing of the kind."""
        return lambda running: None

    def metrics_are_asked_for(self):
        """Ten times a second; Valkey has none, so its `INFO` is."""

        def scrape(running):
            while running():
                if self.server.http_address:
                    self.server.api.request("GET", "/metrics")
                else:
                    self.ask("INFO", "all")
                time.sleep(0.1)

        return scrape


EVENTS = [name for name in vars(Events) if not name.startswith(("_", "ask"))]
EVERY_COMMAND_LOGGED = {"sections": {"telemetry": {"log": {"stdout": False, "command_log": "all", "max_file_size": "1MB"}}}}
# How servers are started for some events; for all others with snapshots alone.
STARTS = {
    "the_log_is_compacted": {"mode": "aof_only"},
    "log_files_are_rotated": EVERY_COMMAND_LOGGED,
}


def under_load(chosen, server, rate, seconds, meanwhile=None):
    """Milliseconds by quantile."""
    before = stolen_ms()
    found = latencies(chosen.loadgen, server, KEYS, rate, seconds, meanwhile, race.pinned(chosen)[1])
    return {quantile: found[quantile] / 1000 for quantile in QUANTILES} | {"stolen": stolen_ms() - before}


def processors(chosen):
    return [int(number) for number in chosen.pin.split("/")]


def at_rates(chosen, commands, rates, folder, note):
    """The servers take turns by the second, so that both have the same machine as nearly as can be."""
    servers = {name: Server(name.lower(), command, folder / name, mode="snapshot_only") for name, command in commands.items()}
    with race.ready(servers), race.awake():
        for server in servers.values():
            fill(server, KEYS)
        for number, (case, rate) in itertools.product(range(chosen.rate_rounds), rates.items()):
            for name in race.in_turn(servers, number):
                with race.alone(servers[name], servers):
                    note(case, name, under_load(chosen, servers[name], rate, 1))


def during(chosen, name, command, event):
    """Milliseconds by quantile, of a server that is alone on the machine and has nothing left to do from before."""
    start = {"mode": "snapshot_only", **STARTS.get(event, {})}
    with tempfile.TemporaryDirectory(prefix="hypercache-latency-bench.") as folder, Server(name.lower(), command, folder, **start) as server:
        server.wait_until_ready()
        fill(server, KEYS)
        meanwhile = getattr(Events(server, chosen.many), event)()
        if not chosen.own_work:
            with race.awake():
                return under_load(chosen, server, chosen.rate, chosen.window, meanwhile)
        before = stolen_ms()
        own, doing = own_stalls.longest(server, KEYS, chosen.window, meanwhile, processors(chosen))
        print(f"the longest stall was in {', '.join(doing)}", file=sys.stderr)
        return {"own": own, "stolen": stolen_ms() - before}


def stolen_ms():
    """For how long the host of a virtual machine has kept its processors from it; in steps of ten."""
    return 10 * int(pathlib.Path("/proc/stat").read_text().split()[8])


def table(samples, cases, what, columns):
    if not cases:
        return
    print(f"\n| {what} | | {' | '.join(columns.values())} |\n{'| --- ' * (2 + len(columns))}|")
    for case in cases:
        own, other = samples[case, "HyperCache"], samples[case, "Valkey"]
        ratios = [{column: one[column] / (base[column] or math.nan) for column in columns} for one, base in zip(own, other)]
        for name, rounds in (("Valkey", other), ("HyperCache", own), ("ratio", ratios)):
            print(f"| {race.label(case)} | {name} | {' | '.join(race.spread([found[column] for found in rounds]) for column in columns)} |")
    stolen = [found["stolen"] for case in cases for name in ("HyperCache", "Valkey") for found in samples[case, name]]
    print(f"\nCPU steal time per run, ms: {race.spread(stolen)}")


def first_answers(commands, rounds, folder):
    """Milliseconds from a server's start to its first answer, without data."""
    took = {name: [] for name in commands}
    for number in range(rounds):
        for name, command in commands.items():
            began = time.monotonic()
            with Server(name.lower(), command, folder / f"{name}-{number}") as server:
                server.wait_until_ready()
                took[name].append(1000 * (time.monotonic() - began))
    return {name: statistics.median(times) for name, times in took.items()}


def main():
    options = race.options(__doc__, loadgen=True, valkey=True, pins=True)
    options.add_argument("--rounds", type=int, default=3, help="rounds per background event")
    options.add_argument("--rates", type=int, nargs="*", default=[1_000, 10_000, 30_000], help="fixed rates, in requests per second")
    options.add_argument("--rate-rounds", type=int, default=31, help="rounds per rate; each lasts 1 s")
    options.add_argument("--rate", type=int, default=5_000, help="requests per second during background events")
    options.add_argument("--only", nargs="*", choices=EVENTS, default=EVENTS, help="background events to measure")
    options.add_argument("--window", type=int, default=6, help="measurement time per event, in seconds")
    options.add_argument("--many", type=int, default=MANY, help="number of keys or fields that an event affects")
    options.add_argument("--own-work", action="store_true", help="during events, count only stalls caused by the server; they then run without a fixed request rate; requires --pin, perf and root")
    chosen = options.parse_args()
    if chosen.own_work and not re.fullmatch(r"\d+/\d+", chosen.pin or ""):
        options.error("--own-work needs --pin with one CPU each, such as 0/1")
    commands = race.node_and_valkey(chosen)
    rates = {f"{rate:,} a second": rate for rate in chosen.rates}
    events, samples = {event.replace("_", " "): event for event in chosen.only}, {}

    def note(case, name, found):
        samples.setdefault((case, name), []).append(found)
        print(f"{case} {name}: {', '.join(f'{quantile} {took:.2f}' for quantile, took in found.items())}", file=sys.stderr, flush=True)

    with tempfile.TemporaryDirectory(prefix="hypercache-latency-bench.") as folder:
        started = first_answers(commands, 5 * chosen.rounds, pathlib.Path(folder))
        at_rates(chosen, commands, rates, pathlib.Path(folder), note)
    for number, (case, event) in itertools.product(range(chosen.rounds), events.items()):
        for name in race.in_turn(commands, number):
            note(case, name, during(chosen, name, commands[name], event))
    print(f"{race.machine()}; {chosen.rate_rounds} rounds per rate, {chosen.rounds} rounds of {chosen.window} s per event; milliseconds: {race.SPREAD}")
    print("time from start to first reply with no data, ms:", ", ".join(f"{name} {took:.0f}" for name, took in started.items()))
    table(samples, rates, "requests", QUANTILES)
    table(samples, events, *(("event", OWN_WORK) if chosen.own_work else (f"event, at {chosen.rate:,} ops/s", QUANTILES)))
    race.write(chosen, [{"case": case, "server": name, "milliseconds": found} for (case, name), found in samples.items()])


if __name__ == "__main__":
    main()
