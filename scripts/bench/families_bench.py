"""Measures the CPU time per operation of every feature and interface, relative to the fastest peer.

`family_setups` lists the servers, the data and the cases. A case fails on an error reply or a timeout. The other
cases still run, and the exit status is then 1. The node runs with default telemetry.
"""

import contextlib
import dataclasses
import itertools
import os
import pathlib
import re
import resource
import shlex
import shutil
import signal
import statistics
import sys
import tempfile

import race
from family_clients import drive, measure, open_client, step
from family_setups import REDIS, SETUPS, VALKEY, Launch
from harness.resp import Refused, encoded

NODE, EARLIER = "HyperCache", "earlier build"
SETUP_SECONDS = 180


@dataclasses.dataclass
class Result:
    """`samples` has each side's microseconds per operation, by round. `errors` has the sides that did not finish."""

    group: str
    name: str
    stand_in: bool
    samples: dict = dataclasses.field(default_factory=dict)
    errors: dict = dataclasses.field(default_factory=dict)

    def ratios(self, side=NODE):
        peers = [self.samples[peer] for peer in (VALKEY, REDIS) if peer in self.samples]
        return [ours / theirs for ours, theirs in zip(self.samples.get(side, []), min(peers, key=statistics.median, default=[]))]

    def ratio(self):
        return statistics.median(self.ratios())

    def row(self, sides):
        times = [f"{statistics.median(self.samples[side]):,.2f}" if side in self.samples else "-" for side in sides]
        ratios = [race.spread(self.ratios(side)) for side in sides if side in (NODE, EARLIER)]
        name = self.name.replace("|", "\\|") + (" (stand-in)" if self.stand_in else "")
        return f"| {' | '.join([self.group, name, *ratios, *times])} |"


@contextlib.contextmanager
def time_limit(seconds):
    def expire(*_):
        raise TimeoutError(f"not finished after {seconds:g} s")

    signal.signal(signal.SIGALRM, expire)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


def fill(sides, commands):
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(side.connect()).socket for side in sides]
        for side in sides:
            stack.enter_context(side.without_errors())
        for batch in itertools.batched(commands, 5000):
            drive(dict.fromkeys(sockets, itertools.repeat(encoded(*batch))), 0)


def start(stack, setup, programs, chosen):
    """Starts and fills the sides of a setup, and returns them by name."""
    directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hypercache-families-bench.")))
    sides, keys = {}, setup.keys or chosen.keys
    for number, (name, command) in enumerate(programs.items()):
        if (is_node := name in (NODE, EARLIER)) or name in setup.peers:
            sides[name] = setup.start(Launch(stack, is_node, [*race.pinned(chosen)[0], *command], directory / str(number), chosen))
    fill(sides.values(), setup.data(keys))
    fill([side for name, side in sides.items() if name not in setup.peers], setup.node_data(keys))
    fill([side for name, side in sides.items() if name in setup.peers], setup.peer_data(keys))
    return sides


def run_case(result, case, sides, keys, chosen):
    """Runs the sides in turn. The first round opens the connections and warms up, and is not counted."""
    clients = {}
    with contextlib.ExitStack() as stack:
        for number in range(chosen.rounds + 1):
            for name in race.in_turn(sides, number):
                if name in result.errors:
                    continue
                side, own = sides[name], case if name in (NODE, EARLIER) else case.peer or case
                try:
                    with time_limit(chosen.limit + chosen.window), side.without_errors():
                        if number:
                            result.samples.setdefault(name, []).append(measure(side, clients[name], chosen.window))
                        else:
                            clients[name] = open_client(stack, side, own, keys)
                            step(side, clients[name], 0)
                except Exception as error:
                    result.samples.pop(name, None)
                    # A peer that refuses the case from the start does not have the feature.
                    lacks = isinstance(error, Refused) and not number and name != NODE
                    result.errors[name] = None if lacks else f"{type(error).__name__}: {error}"
                    if not isinstance(error, Refused):
                        # It may still be busy with this case.
                        for process in side.processes:
                            process.kill()


def run_setup(setup, programs, chosen):
    """Generates the results of the selected cases. Starts the servers again after one has been killed."""
    named = [(group, name, case) for group, cases in setup.groups.items() for name, case in cases.items()]
    sides, failure = {}, None
    with contextlib.ExitStack() as stack:
        for group, name, case in (one for one in named if re.search(chosen.only, f"{one[0]}/{one[1]}")):
            if not failure and not (sides and all(one.is_running() for side in sides.values() for one in side.processes)):
                stack.close()
                try:
                    with time_limit(SETUP_SECONDS):
                        sides = start(stack, setup, programs, chosen)
                except Exception as error:
                    failure = f"{type(error).__name__}: {error}"
            result = Result(group, name, case.stand_in, errors={"the setup": failure} if failure else {})
            if not failure:
                run_case(result, case, sides, setup.keys or chosen.keys, chosen)
            if not result.ratios() and not any(result.errors.values()):
                result.errors["the peers"] = "no installed peer accepts the case"
            print(result.row(programs), file=sys.stderr, flush=True)
            yield result


def report(results, sides):
    measured = sorted((result for result in results if result.ratios()), key=Result.ratio, reverse=True)
    if ratios := [result.ratio() for result in measured if not result.stand_in]:
        print(f"\nMedian of {len(ratios)} cases: {statistics.median(ratios):.2f}. Above 2: {sum(ratio > 2 for ratio in ratios)}.")
    print("A stand-in has no peer with its feature. It is compared with the nearest plain command, and is not in that median.")
    groups = {}
    for result in measured:
        groups.setdefault(result.group + (" (stand-in)" if result.stand_in else ""), []).append(result)
    print("\n| Group | Cases | Median | Worst | Worst case |\n" + "| --- " * 5 + "|")
    for group, members in groups.items():
        print(f"| {group} | {len(members)} | {statistics.median(map(Result.ratio, members)):.2f} | {members[0].ratio():.2f} | {members[0].name} |")
    columns = ["Group", "Case", *(side for side in sides if side in (NODE, EARLIER)), *(f"{side}, µs" for side in sides)]
    print(f"\n| {' | '.join(columns)} |\n" + "| --- " * len(columns) + "|", *(result.row(sides) for result in measured), "", sep="\n")
    failures = ((side, error, f"{one.group}/{one.name}") for one in results for side, error in one.errors.items() if error)
    for (side, error), same in itertools.groupby(failures, key=lambda failure: failure[:2]):
        print(f"FAILED on {side}: {error}", *(name for *_, name in same), sep="\n  ")


def main():
    options = race.options(__doc__, valkey=True, pins=True)
    options.add_argument("--earlier", metavar="COMMAND", help="another build of the node to compare; its failures do not fail the run")
    options.add_argument("--rounds", type=int, default=3)
    options.add_argument("--window", type=float, default=0.03, help="least duration of each run, in seconds")
    options.add_argument("--limit", type=float, default=10, help="seconds after which a run fails")
    options.add_argument("--only", default="", metavar="PATTERN", help="regular expression that selects cases by GROUP/NAME")
    options.add_argument("--keys", type=int, default=30_000, help="number of keys of each type in the groups values and recent")
    options.add_argument("--redis", default="redis-server-8.8", metavar="COMMAND", help="Redis 8.8 or later")
    options.add_argument("--webdis", default="webdis", metavar="PROGRAM", help="the peer for HTTP")
    options.add_argument("--redisearch", default="/usr/lib/redis/modules/redisearch.so", metavar="FILE", help="the peer for search")
    chosen = options.parse_args()
    programs = {NODE: chosen.node, EARLIER: chosen.earlier, VALKEY: chosen.valkey, REDIS: chosen.redis}
    programs = {name: shlex.split(command) for name, command in programs.items() if command}
    if not shutil.which(programs[REDIS][0]):
        print(f"{programs.pop(REDIS)[0]} is not installed, so Valkey is the only peer (see --redis).")
    resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)
    if chosen.pin:
        os.sched_setaffinity(0, map(int, chosen.pin.split("/")[1].split(",")))
    results = [result for setup in SETUPS for result in run_setup(setup, programs, chosen)]
    if not results:
        options.error("--only selects no case")
    print(f"{race.machine()}; {chosen.rounds} rounds; CPU time per operation relative to the fastest peer: {race.SPREAD}")
    report(results, programs)
    race.write(chosen, list(map(dataclasses.asdict, results)))
    sys.exit(any(error for result in results for side, error in result.errors.items() if side != EARLIER))


if __name__ == "__main__":
    main()
