"""Compares commands of all families on a node and on Valkey. Prints the worst and best case of each family, then every case.

With --recent it runs the commands that Redis 8 and Valkey 9 added instead, each against the peer that has it.
Any error reply fails the run.

Requests are encoded in advance and replies are not parsed, so the client is rarely the bottleneck.
The node runs with default telemetry.
"""

import itertools
import os
import pathlib
import random
import re
import select
import shlex
import statistics
import tempfile
import time

import family_loads
import race
import recent_loads
from harness.server import Server
from harness.resp import Refused, encoded

# Ends each pipeline: who sees its reply has those of all before it.
LAST, LAST_REPLY = encoded([b"PING"]), b"+PONG\r\n"
# Different pipelines of a case.
PIPELINES = 1000


def commands_of(case, keys, chance, own):
    """Each as its words. `own` has the values of `{same}` that no other connection uses."""
    below = {"key": keys, "few": keys // 100, "item": 100}
    same = chance.choice(own)
    number = lambda found: str(same if found[1] == "same" else chance.randrange(below[found[1]]))
    return [[(re.sub(r"\{(same|key|few|item)\}", number, word) if "{" in word else word).encode() for word in words] for words in case]


class FamilyRace(race.Race):
    """One whose loads have the commands of a case. `requests`: seconds of a run."""

    def prepare(self, load):
        """Makes the pipelines, and makes sure that no server refuses them."""
        chance = random.Random(1)
        own = lambda number: range(number % self.connections, load.keys, self.connections)
        pipelines = [[command for _ in range(load.pipeline) for command in commands_of(load.command, load.keys, chance, own(number))] for number in range(PIPELINES)]
        for server in self.servers.values():
            with server.connect() as connection:
                try:
                    connection.ask_all(pipelines[0])
                except Refused as error:
                    raise Refused(f"{load.name} on {server.name}: {error}") from None
        self.prepared = [encoded(*pipeline) + LAST for pipeline in pipelines]

    def measure(self, server, load):
        with race.alone(server, self.servers):
            connections = [server.connect() for _ in range(self.connections)]
            errors = connections[0].info("errorstats")
            self.drive(connections, self.requests / 5)
            before, began = server.processor_seconds(), time.monotonic()
            cases = load.pipeline * self.drive(connections, self.requests)
            figures = {"throughput": cases / (time.monotonic() - began), "processor": 1e6 * (server.processor_seconds() - before) / cases}
            if (after := connections[0].info("errorstats")) != errors:
                raise Refused(f"{load.name} on {server.name}: errors went from {errors} to {after}")
            for connection in connections:
                connection.close()
        return figures

    def drive(self, connections, seconds):
        """Keeps a pipeline under way on each connection. How many were answered."""
        pipelines = {one.socket.fileno(): itertools.cycle(self.prepared[at :: len(connections)]) for at, one in enumerate(connections)}
        end, answered = time.monotonic() + seconds, 0
        busy = {connection.socket.fileno(): b"" for connection in connections}
        with select.epoll() as poll:
            for connection in connections:
                connection.socket.setblocking(True)
                connection.socket.sendall(next(pipelines[connection.socket.fileno()]))
                poll.register(connection.socket, select.EPOLLIN)
            while busy:
                ready = poll.poll(60)
                if not ready:
                    raise TimeoutError("the server does not respond")
                goes_on = time.monotonic() < end
                for descriptor, _ in ready:
                    got = os.read(descriptor, 1 << 16)
                    if not got:
                        raise ConnectionError("the server closed a connection")
                    busy[descriptor] = (busy[descriptor] + got[-len(LAST_REPLY) :])[-len(LAST_REPLY) :]
                    if busy[descriptor] == LAST_REPLY:
                        answered += 1
                        if goes_on:
                            busy[descriptor] = b""
                            os.write(descriptor, next(pipelines[descriptor]))
                        else:
                            del busy[descriptor]
        return answered


def fill(servers, data):
    commands = ([word.encode() for word in words] for words in data)
    while some := list(itertools.islice(commands, 1000)):
        for server in servers.values():
            with server.connect() as connection:
                connection.ask_all(some)


def report(bench, families):
    """`families`: the loads of each."""
    ratio = lambda load: statistics.median(bench.ratios(load, "HyperCache", "throughput"))
    print("\n| family | cases | worst | | median | best | |\n" + "| --- " * 7 + "|")
    for family, loads in sorted(families.items(), key=lambda item: min(map(ratio, item[1]))):
        worst, best = min(loads, key=ratio), max(loads, key=ratio)
        middle = statistics.median(map(ratio, loads))
        print(f"| {family} | {len(loads)} | {worst.name} | {ratio(worst):.2f} | {middle:.2f} | {best.name} | {ratio(best):.2f} |")
    others = [name for name in bench.servers if name != bench.base]
    columns = [(name, measure) for name in others for measure in ("throughput", "processor")]
    print(f"\n| case | {bench.base}, µs | {' | '.join(f'{name}, {measure}' for name, measure in columns)} |\n" + "| --- " * (2 + len(columns)) + "|")
    for load in sorted(itertools.chain(*families.values()), key=ratio):
        print(f"| {load.name} | {bench.middle(load, bench.base, 'processor'):.2f} | {' | '.join(bench.cell(load, *column) for column in columns)} |")


def compare(peer, all_families, chosen):
    """Runs the selected cases against one peer, prints the report, and returns the samples."""
    words = lambda case: tuple(map(shlex.split, case.split(";")))
    load = lambda name, case: race.Load(name, words(case), chosen.pipeline, chosen.keys)
    wanted = lambda *names: any(re.search(chosen.only, name) for name in names)
    families = {family: [load(*case) for case in cases.items() if wanted(family, case[0])] for family, cases in all_families.items()}
    families = {family: loads for family, loads in families.items() if loads}
    if not families:
        return []
    programs = {peer: chosen.redis if peer == "Redis" else chosen.valkey, "HyperCache": chosen.node, "earlier build": chosen.earlier}
    commands = {name: [*race.pinned(chosen)[0], *shlex.split(program)] for name, program in programs.items() if program}
    with tempfile.TemporaryDirectory(prefix="hypercache-families-bench.") as folder:
        servers = {name: Server(peer.lower() if name == peer else "hypercache", command, pathlib.Path(folder) / name) for name, command in commands.items()}
        with race.ready(servers):
            if chosen.pin:
                os.sched_setaffinity(0, map(int, chosen.pin.split("/")[1].split(",")))
            fill(servers, itertools.chain(family_loads.data(chosen.keys), recent_loads.data() if chosen.recent else ()))
            with servers[peer].connect() as connection:
                # As it comes, and as a node does for DUMP.
                connection.ask("CONFIG", "SET", "rdbcompression", "yes")
            bench = FamilyRace(servers, peer, chosen.window)
            for one in itertools.chain(*families.values()):
                bench.prepare(one)
                bench.run([one], chosen.rounds)
    print(f"{race.machine()}; {chosen.rounds} rounds; pipeline depth {chosen.pipeline}; throughput and CPU time relative to {peer}: {race.SPREAD}")
    report(bench, families)
    print()
    return bench.rows()


def main():
    options = race.options(__doc__, valkey=True, pins=True)
    options.add_argument("--earlier", metavar="COMMAND", help="another build of the node to compare")
    options.add_argument("--rounds", type=int, default=7)
    options.add_argument("--window", type=float, default=0.1, help="duration of each run, in seconds")
    options.add_argument("--pipeline", type=int, default=16, help="pipeline depth, in cases")
    options.add_argument("--only", default="", metavar="PATTERN", help="regular expression that selects families or cases by name")
    options.add_argument("--keys", type=int, default=30_000, help="number of keys of each type")
    options.add_argument("--recent", action="store_true", help="run only the commands and options that Redis 8 and Valkey 9 added")
    options.add_argument("--redis", default="redis-server", metavar="COMMAND", help="Redis 8.8 or later, for --recent")
    chosen = options.parse_args()
    peers = recent_loads.BY_PEER if chosen.recent else {"Valkey": family_loads.FAMILIES}
    rows = [row for peer, families in peers.items() for row in compare(peer, families, chosen)]
    if not rows:
        options.error("--only selects no case")
    race.write(chosen, rows)


if __name__ == "__main__":
    main()
