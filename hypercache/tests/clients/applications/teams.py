"""Express, Django and Celery move from three Redis servers into one cluster, as docs/teams.md describes.

Another store then fills the nodes, and the leader is killed. No session and no job may be lost. Celery's worker
starts last, because it can drop a job whenever its connection closes, also with Redis.
"""

import argparse
import contextlib
import functools
import operator
import os
import pathlib
import random
import tempfile
import time
import urllib.request
from collections.abc import Callable

from application_processes import JobSystem, Process
from harness.cluster import Cluster, Node
from harness.network import Loopback
from harness.ports import free_port
from harness.resp import Refused
from harness.server import Server
from harness.wait import eventually, wait_until
from protected_jobs import TIMEOUT, require_all_jobs


class Teams:
    def __init__(self, stack: contextlib.ExitStack, folder: pathlib.Path, libraries: pathlib.Path) -> None:
        self.stack, self.folder, self.libraries = stack, folder, libraries
        # The acknowledged visits of each session, by its site's port and its cookie.
        self.visits: dict[tuple[int, str], int] = {}
        self.ports = {"express": free_port(), "django": free_port()}

    def start(self, name: str, address: str, *command: object) -> Process:
        variables = {"COMPAT_RESP": address, "SITE_PORT": str(self.ports.get(name)), "DRILL_RATE": "2"}
        variables["NODE_PATH"] = str(self.libraries / "applications-node/node_modules")
        process = Process(name, "127.0.0.1", list(map(str, command)), variables, self.folder)
        self.stack.callback(process.kill)
        process.start()
        return process

    def browse(self) -> None:
        """A new visitor comes to each site, and an earlier one returns. A site may be restarting."""
        returning = random.sample(list(self.visits), min(1, len(self.visits)))
        for port, cookie in [*((port, "") for port in self.ports.values()), *returning]:
            with contextlib.suppress(OSError):
                count, new_cookie = visit(port, cookie)
                # Django starts another session if it cannot read the cache.
                if not cookie or count > 1:
                    self.visits[port, cookie or new_cookie] = self.visits.get((port, cookie), 0) + 1

    def browse_until(self, condition: Callable[[], bool], description: str) -> None:
        wait_until(condition, description, TIMEOUT, interval=0.3, meanwhile=self.browse)

    def serve(self, producer: Process) -> None:
        """Waits until all three applications have done more work."""

        def counts() -> list[int]:
            # The producer exits on any error, such as CLUSTERDOWN during the failover.
            if not producer.is_running():
                restart(producer)
            ports = [port for port, _ in self.visits]
            return [len(producer.reported()), *map(ports.count, self.ports.values())]

        before = counts()
        self.browse_until(lambda: min(map(operator.sub, counts(), before, strict=True)) >= 10, "all applications work")

    def move(self, application: Process, binary: str, node: Node) -> None:
        name, source = application.name, application.variables["COMPAT_RESP"]
        with node.connect() as connection:
            policy = "none" if name == "celery" else "lru"
            connection.ask("STORE", "CREATE", name, "MAXMEMORY", "4mb", "EVICTION", policy)
            connection.ask(*f"ACL SETUSER {name} on >secret db={name} ~* &* +@all -@admin -function -migrate".split())

        def migrate(*options: str) -> None:
            urls = [f"--from=redis://{source}/0", f"--to=redis://{node.resp}"]
            process = self.start("migrate", "", binary, "migrate", *urls, "--into", name, *options)
            self.browse_until(lambda: not process.is_running(), "migrate has ended")
            assert process.process.returncode == 0, process.last_output()

        migrate()
        application.kill()
        migrate("--cut-over")
        application.variables["COMPAT_RESP"] = f"{name}:secret@{node.resp}"
        restart(application)


def restart(application: Process) -> None:
    """Jobs get new numbers, so that none hides the loss of another."""
    application.variables["DRILL_FIRST"] = time.monotonic_ns()
    application.start()


def visit(port: int, cookie: str) -> tuple[int, str]:
    request = urllib.request.Request(f"http://127.0.0.1:{port}/", headers={"Cookie": cookie})
    with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
        return int(response.read()), response.headers.get("Set-Cookie", "").split(";")[0]


def overfill(node: Node) -> None:
    with node.connect() as connection:
        try:
            for number in range(1000):
                connection.ask("SET", f"image:{number}", os.urandom(32 << 10))
        except Refused as refusal:
            assert str(refusal).startswith("-OOM"), refusal
            return
    raise AssertionError("the store without a budget has taken twice the capacity")


def run(teams: Teams, cluster: Cluster, binary: str) -> None:
    def on_own_redis(name: str, *command: object) -> Process:
        redis = Server("redis", ["redis-server"], teams.folder / f"redis-{name}")
        teams.stack.enter_context(redis).wait_until_ready()
        return teams.start(name, redis.address, *command)

    leader, python = cluster.wait_until_placed(), teams.libraries / "applications-python/bin/python"
    node = next(node for node in cluster.nodes if node is not leader)
    express = on_own_redis("express", "node", "express_visits.js")
    django = on_own_redis("django", teams.libraries / "django/bin/python", "django_visits.py")
    producer = on_own_redis("celery", python, "celery_app.py")
    for application in (express, django, producer):
        teams.serve(producer)
        teams.move(application, binary, node)
    overfill(node)
    teams.serve(producer)
    leader.kill()
    teams.serve(producer)

    producer.kill()
    for (port, cookie), acknowledged in teams.visits.items():
        count, _ = eventually(functools.partial(visit, port, cookie), "the site answers", TIMEOUT)
        assert count > acknowledged, f"a session has {count - 1} of its {acknowledged} visits"
    print(f"{len(teams.visits)} sessions with {sum(teams.visits.values())} visits, none lost", flush=True)
    worker = [python, "-m", "celery", "--app", "celery_app", "worker", "--pool=solo"]
    require_all_jobs(JobSystem("Celery", producer, teams.start("worker", f"celery:secret@{node.resp}", *worker)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the hypercache program")
    parser.add_argument("libraries", type=pathlib.Path, help="where test.sh compat installs the libraries")
    arguments = parser.parse_args()
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hypercache-teams.")))
        # A busy machine must not cost a node its lease, because the node then closes its connections.
        settings = {"sharded": False, "replication_factor": 3, "election_timeout": "10s"}
        sections = {"cache": {"max_memory": "16MB"}}
        cluster = Cluster(arguments.binary, folder, Loopback(3), {"mode": "aof+snapshot"}, {}, settings, sections)
        run(Teams(stack, folder, arguments.libraries), stack.enter_context(cluster), arguments.binary)


if __name__ == "__main__":
    main()
