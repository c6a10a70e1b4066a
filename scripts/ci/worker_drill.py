"""Counts the jobs of RQ, Celery and Sidekiq through rolling restarts. See scripts/test.sh worker-drill --help."""

import argparse
import collections
import contextlib
import pathlib
import re
import signal
import sys
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from application_processes import Process
from harness.cluster import Cluster
from harness.network import Loopback
from harness.resp import Connection
from harness.server import Server
from harness.wait import wait_until

NODES = 3
# In seconds.
WAIT_LIMIT = 180
RESPAWN_DELAY = 1
REDIS_DOWNTIME = 1
DRAIN_SILENCE = 30
# Each start of a producer has its own range of job numbers.
NUMBERS_PER_START = 1_000_000
# Where a framework has the jobs that a worker took and did not finish.
HELD_JOBS = {
    "RQ": [
        "LRANGE rq:queue:default:intermediate 0 -1",
        "ZRANGE rq:wip:default 0 -1",
        "ZRANGE rq:failed:default 0 -1",
    ],
    "Celery": ["HVALS unacked"],
}
JOB_NUMBER = re.compile(r'job-(\d+)|"argsrepr": "\((\d+),\)"')


class Nodes:
    """Three nodes with the layout and the persistence of docker-compose.yml."""

    def __init__(self, stack: contextlib.ExitStack, program: str, directory: pathlib.Path) -> None:
        persistence = {"mode": "aof+snapshot", "snapshot_interval": "1m", "compression": "zstd"}
        layout = {"sharded": False, "replication_factor": NODES}
        self.cluster = stack.enter_context(Cluster(program, directory, Loopback(NODES), persistence, cluster=layout))
        self.cluster.wait_until_placed(WAIT_LIMIT)
        self.addresses: list[str] = [node.resp for node in self.cluster.nodes]

    def restart(self, index: int) -> None:
        node = self.cluster.nodes[index]
        if status := node.stop(WAIT_LIMIT):
            raise RuntimeError(f"{node.name} stopped with status {status}")
        node.start()
        self.cluster.wait_until_whole(WAIT_LIMIT)


class Redis:
    """The control: one server with an AOF takes the place of every node."""

    def __init__(self, stack: contextlib.ExitStack, program: str, directory: pathlib.Path) -> None:
        self.server = stack.enter_context(Server("redis", [program], directory / "redis", "aof_only"))
        self.server.wait_until_ready()
        self.addresses: list[str] = [self.server.address] * NODES

    def restart(self, _: int) -> None:
        self.server.stop(WAIT_LIMIT)
        time.sleep(REDIS_DOWNTIME)
        self.server.start()
        self.server.wait_until_ready()


class Supervised(Process):
    """A process that is started again when it exits."""

    def __init__(self, name: str, command: list[str], address: str, rate: float, directory: pathlib.Path) -> None:
        self.pops = directory / f"{name}.pops"
        self.pops.touch()
        variables = {
            "COMPAT_RESP": address,
            "REDIS_URL": f"redis://{address}/0",
            "DRILL_RATE": str(rate),
            "DRILL_POPS": str(self.pops),
        }
        super().__init__(name, "", command, variables, directory)
        self.exits, self.last_alive = 0, time.monotonic()

    def supervise(self) -> None:
        if self.is_running() or not self.should_run:
            self.last_alive = time.monotonic()
        elif time.monotonic() > self.last_alive + RESPAWN_DELAY:
            self.exits += 1
            self.variables["DRILL_FIRST"] = str(self.exits * NUMBERS_PER_START)
            self.start()


@dataclass(frozen=True)
class Framework:
    name: str
    producer: Supervised
    # One for each node.
    workers: list[Supervised]

    def runs(self) -> collections.Counter[str]:
        return collections.Counter(job for worker in self.workers for job in worker.reported())

    def missing(self) -> set[str]:
        """The acknowledged jobs that have not run."""
        return set(self.producer.reported()) - self.runs().keys()

    def report(self, connection: Connection) -> bool:
        """Prints the counts, and returns whether the server has lost or duplicated no job."""
        received = {job for worker in self.workers for job in worker.pops.read_text().split()}
        replies = repr([connection.ask(*command.split()) for command in HELD_JOBS.get(self.name, [])])
        held = {rq or celery for rq, celery in JOB_NUMBER.findall(replies)}
        missing, duplicated = self.missing(), [job for job, count in self.runs().items() if count > 1]
        lost, unrun = missing - received, missing & received
        # Celery queues a job again if its acknowledgement has failed.
        has_passed = not lost and (not duplicated or self.name == "Celery")
        print(
            f"{'ok  ' if has_passed else 'FAIL'}  {self.name}: {len(self.producer.reported())} jobs, "
            f"{sum(worker.exits for worker in self.workers)} worker exits\n"
            f"      reached no worker: {listed(lost)}\n"
            f"      received, not run, and held in the framework's keys: {listed(unrun & held)}\n"
            f"      received, not run, and dropped by the framework: {listed(unrun - held)}\n"
            f"      ran twice: {listed(duplicated)}"
        )
        return has_passed


def listed(jobs: Iterable[str]) -> str:
    numbers = sorted(jobs, key=int)
    return f"{len(numbers)} ({' '.join(numbers[:10])})" if numbers else "0"


class Drill:
    """The frameworks' processes run until `stack` is closed."""

    def __init__(self, stack: contextlib.ExitStack, options: argparse.Namespace) -> None:
        directory, python = options.directory, options.python
        self.servers: Nodes | Redis = (
            Redis(stack, options.redis, directory) if options.redis else Nodes(stack, options.node, directory)
        )
        self.processes: list[Supervised] = []

        def start(name: str, command: list[str], node: int) -> Supervised:
            command = [name if word == "NAME" else word for word in command]
            # RQ forks for each job, and would fall behind on a busy machine.
            rate = options.rate / 3 if name.startswith("rq") else options.rate
            process = Supervised(name, command, self.servers.addresses[node], rate, directory)
            self.processes.append(process)
            stack.callback(process.kill)
            process.start()
            return process

        recorded = [python, "record_pops.py"]
        commands = {
            "RQ": ([python, "rq_app.py"], [*recorded, "rq.cli", "worker", "--config", "rq_app"]),
            "Celery": ([python, "celery_app.py"], [*recorded, "celery", "--app", "celery_app", "worker", "-n", "NAME"]),
            "Sidekiq": (["ruby", "sidekiq_app.rb"], ["sidekiq", "--require", "./sidekiq_app.rb"]),
        }
        self.frameworks = [
            Framework(
                name,
                start(f"{name.lower()}-producer", producer, index),
                [start(f"{name.lower()}-worker-{node + 1}", worker, node) for node in range(NODES)],
            )
            for index, (name, (producer, worker)) in enumerate(commands.items())
        ]

    def supervise(self) -> None:
        for process in self.processes:
            process.supervise()

    def becomes_true(self, condition: Callable[[], bool], limit: float) -> bool:
        with contextlib.suppress(TimeoutError):
            return wait_until(condition, "the workers make progress", limit, interval=0.1, meanwhile=self.supervise)
        return False

    def await_work(self, node: int) -> None:
        """Waits until each worker of a node has run another job, so that the node stops with busy workers."""
        workers = [framework.workers[node] for framework in self.frameworks]
        sizes = {worker: worker.progress.stat().st_size for worker in workers}

        def idle() -> list[str]:
            return [worker.name for worker, size in sizes.items() if worker.progress.stat().st_size == size]

        if not self.becomes_true(lambda: not idle(), WAIT_LIMIT):
            raise TimeoutError(f"no job has run for {WAIT_LIMIT} s in {', '.join(idle())}")

    def drain(self) -> None:
        """Stops the producers, and waits until all jobs have run or the workers find no more."""
        for framework in self.frameworks:
            framework.producer.stop()

        def missing() -> int:
            return sum(len(framework.missing()) for framework in self.frameworks)

        def shrinks(count: int) -> bool:
            return count > 0 and self.becomes_true(lambda: missing() < count, DRAIN_SILENCE)

        self.becomes_true(lambda: not any(each.producer.is_running() for each in self.frameworks), WAIT_LIMIT)
        while shrinks(missing()):
            pass

    def run(self, restarts: int) -> bool:
        began = time.monotonic()
        for number in range(1, restarts + 1):
            for node in range(NODES):
                self.await_work(node)
                self.servers.restart(node)
            print(f"rolling restart {number} of {restarts} ended after {time.monotonic() - began:.0f} s", flush=True)
        for node in range(NODES):
            self.await_work(node)
        self.drain()
        with Connection(self.servers.addresses[0]) as connection:
            return all([framework.report(connection) for framework in self.frameworks])


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def main() -> int:
    parser = argparse.ArgumentParser(prog="test.sh worker-drill", usage="%(prog)s [OPTION ...] (see --help)")
    parser.add_argument("--node", required=True)
    parser.add_argument("--python", required=True)
    parser.add_argument("--directory", type=pathlib.Path, required=True)
    parser.add_argument("--restarts", type=positive, default=20)
    parser.add_argument("--rate", type=positive, default=10)
    parser.add_argument("--redis")
    options = parser.parse_args()
    # The workers have their own sessions, so only this process can end them.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    print(f"the logs are in {options.directory}", flush=True)
    with contextlib.ExitStack() as stack:
        return 0 if Drill(stack, options).run(options.restarts) else 1


if __name__ == "__main__":
    sys.exit(main())
