"""Counts the wake-ups and system calls of three nodes per replicated SET.

The store is unsharded, with replication factor 3 and a WAL. redis-benchmark sends unpipelined
commands. A count is the sum over all threads of all nodes, including their background work, and the
median of the rounds. A wake-up is a voluntary context switch. perf counts the system calls, because
strace would change how the nodes batch their work. That requires root.
"""

import argparse
import dataclasses
import os
import pathlib
import statistics
import sys
import tempfile

import race
from harness.cluster import Cluster
from harness.network import Loopback
from replicated_bench import COMMANDS, KEYS, LEADER, OTHER_NODE, PERSISTENCE, STORE, cluster_endpoints

SYSTEM_CALL_EVENT = "raw_syscalls:sys_enter"


@dataclasses.dataclass(frozen=True)
class Counts:
    wake_ups: float
    system_calls: float


# By endpoint and number of connections, for two idle cores. With one connection, the machine decides how often the
# leader wakes for each acknowledgement separately. Those budgets allow that for every write, and 0.4 wake-ups of
# background work.
BUDGETS = {
    (LEADER, 1): Counts(5.4, 20),
    (LEADER, 50): Counts(0.4, 4.3),
    (OTHER_NODE, 1): Counts(7.4, 27),
    (OTHER_NODE, 50): Counts(0.55, 4.8),
}


def wake_ups_by_thread(pids: list[int]) -> dict[str, int]:
    found = {}
    for pid in pids:
        for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
            try:
                words = (thread / "status").read_text().split()
            except (FileNotFoundError, ProcessLookupError):
                # The thread has exited.
                continue
            found[thread.name] = int(words[words.index("voluntary_ctxt_switches:") + 1])
    return found


def count(pids: list[int], address: str, connections: int, requests: int) -> Counts:
    host, port = address.rsplit(":", 1)
    load = ["-h", host, "-p", port, "-c", connections, "-r", KEYS]
    race.benchmark(*load, "-n", requests // 10, *COMMANDS["SET"])
    with tempfile.NamedTemporaryFile("r") as report:
        perf = ["perf", "stat", "-x,", "-e", SYSTEM_CALL_EVENT, "-o", report.name, "-p", ",".join(map(str, pids)), "--"]
        before = wake_ups_by_thread(pids)
        race.benchmark(*load, "-n", requests, *COMMANDS["SET"], before=perf)
        wake_ups = sum(total - before.get(thread, 0) for thread, total in wake_ups_by_thread(pids).items())
        (system_calls,) = (int(line.split(",")[0]) for line in report if SYSTEM_CALL_EVENT in line)
    return Counts(wake_ups / requests, system_calls / requests)


def measure(chosen: argparse.Namespace, cluster: Cluster) -> dict[tuple[str, int], Counts]:
    endpoints = cluster_endpoints(cluster)
    addresses = {endpoint.name: endpoint.address for endpoint in endpoints}
    pids = [node.pid for node in cluster.nodes]
    medians = {}
    for name, connections in BUDGETS:
        requests = chosen.requests if connections > 1 else chosen.requests // 5
        runs = [dataclasses.astuple(count(pids, addresses[name], connections, requests)) for _ in range(chosen.rounds)]
        medians[name, connections] = Counts(*map(statistics.median, zip(*runs, strict=True)))
    if cluster_endpoints(cluster) != endpoints:
        raise RuntimeError("the leader changed during the run, so the counts are not valid")
    return medians


def main() -> None:
    options = race.options(__doc__)
    options.add_argument("--rounds", type=int, default=3)
    options.add_argument("--requests", type=int, default=100_000, help="per run; one fifth of this with one connection")
    options.add_argument("--check", action="store_true", help="fail if a count exceeds its budget")
    chosen = options.parse_args()
    if chosen.rounds < 1 or chosen.requests < 1000:
        options.error("--rounds must be at least 1, and --requests at least 1000")
    # The core count decides how many threads a node has, and how often one finds its next message without sleeping.
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:2])
    with (
        tempfile.TemporaryDirectory(prefix="hypercache-bench.") as directory,
        Cluster(chosen.node, directory, Loopback(3), PERSISTENCE, STORE) as cluster,
    ):
        cluster.wait_until_whole()
        measured = measure(chosen, cluster)
    print(f"{race.machine()}\n\n| At | Connections | Wake-ups | Budget | System calls | Budget |\n{'| --- ' * 6}|")
    rows, exceeded = [], []
    for (name, connections), counts in measured.items():
        pairs = list(zip(dataclasses.astuple(counts), dataclasses.astuple(BUDGETS[name, connections]), strict=True))
        print(f"| {name} | {connections} | {' | '.join(f'{found:.2f} | {budget}' for found, budget in pairs)} |")
        rows.append({"endpoint": name, "connections": connections, **dataclasses.asdict(counts)})
        if any(found > budget for found, budget in pairs):
            exceeded.append(f"{name} with -c {connections}")
    race.write(chosen, rows)
    if chosen.check and exceeded:
        sys.exit(f"over budget: {'; '.join(exceeded)}")


if __name__ == "__main__":
    main()
