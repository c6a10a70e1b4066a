"""Celery and BullMQ lose no job in an LRU cache with no-evict-prefixes, across a failover and a restart.

The jobs are the oldest keys, so LRU would evict them first. Each stage writes three times the memory limit.
"""

import argparse
import contextlib
import os
import pathlib
import tempfile

from application_processes import JobSystem, Process
from harness.cluster import Cluster, Node
from harness.network import Loopback
from harness.resp import Refused
from harness.wait import wait_until

PREFIXES = "bull: celery unacked _kombu."
LIMIT_BYTES = 4 << 20
PAGE_BYTES = 32 << 10
JOBS = 200
TIMEOUT = 180


def is_writable(node: Node) -> bool:
    with contextlib.suppress(OSError, Refused), node.connect() as connection:
        return bool(connection.ask("SET", "probe", "1"))
    return False


def overflow(node: Node, stage: str) -> None:
    """Writes three times the limit. As a control, most of these unprotected keys must be evicted."""
    wait_until(lambda: is_writable(node), "the store accepts writes", TIMEOUT)
    keys = [f"page:{stage}:{number}" for number in range(3 * LIMIT_BYTES // PAGE_BYTES)]
    with node.connect() as connection:
        for key in keys:
            connection.ask("SET", key, os.urandom(PAGE_BYTES // 2).hex())
        evicted = len(keys) - int(connection.ask("EXISTS", *keys))
    assert evicted > len(keys) // 2, f"only {evicted} of {len(keys)} unprotected keys were evicted"
    print(f"{stage}: {evicted} of {len(keys)} unprotected keys were evicted", flush=True)


def job_systems(stack: contextlib.ExitStack, libraries: pathlib.Path, node: Node) -> list[JobSystem]:
    modules, python = libraries / "applications-node/node_modules", str(libraries / "applications-python/bin/python")
    variables = {"COMPAT_RESP": node.resp, "DRILL_RATE": "200", "NODE_PATH": str(modules)}

    def process(name: str, *command: str) -> Process:
        added = Process(name, "127.0.0.1", list(command), variables, node.folder)
        stack.callback(added.kill)
        return added

    celery_worker = process("celery-worker", python, "-m", "celery", "--app", "celery_app", "worker", "--pool=solo")
    bullmq_worker = process("bullmq-worker", "node", "bullmq_app.js", "worker")
    return [
        JobSystem("Celery", process("celery-producer", python, "celery_app.py"), celery_worker),
        JobSystem("BullMQ", process("bullmq-producer", "node", "bullmq_app.js", "producer"), bullmq_worker),
    ]


def enqueue(system: JobSystem) -> None:
    system.producer.start()
    wait_until(lambda: len(system.producer.reported()) >= JOBS, f"{system.name} has enqueued its jobs", TIMEOUT)
    system.producer.kill()


def require_all_jobs(system: JobSystem) -> None:
    enqueued = set(system.producer.reported())
    wait_until(lambda: enqueued <= set(system.worker.reported()), f"{system.name} has run every job", TIMEOUT)
    print(f"{system.name}: {len(enqueued)} jobs enqueued, none lost", flush=True)


def run(stack: contextlib.ExitStack, cluster: Cluster, libraries: pathlib.Path) -> None:
    leader = cluster.wait_until_placed()
    other = next(node for node in cluster.nodes if node is not leader)
    with other.connect() as connection:
        connection.ask("CONFIG", "SET", "no-evict-prefixes", PREFIXES, "maxmemory-policy", "allkeys-lru")
    systems = job_systems(stack, libraries, other)
    for system in systems:
        enqueue(system)
    overflow(other, "before-failures")

    leader.kill()
    overflow(other, "after-failover")

    leader.start()
    cluster.wait_until_placed()
    for node in cluster.nodes:
        node.stop()
    for node in cluster.nodes:
        node.start()
    cluster.wait_until_placed()
    overflow(other, "after-restart")

    for system in systems:
        system.worker.start()
    overflow(other, "beside-workers")
    for system in systems:
        require_all_jobs(system)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the hypercache program")
    parser.add_argument("libraries", type=pathlib.Path, help="where test.sh compat installs the libraries")
    arguments = parser.parse_args()
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="hypercache-protected-jobs."))
        store = {"max_memory": LIMIT_BYTES, "value_compression": "no"}
        # A busy machine must not cost a node its lease, because the node then closes its connections.
        settings = {"sharded": False, "replication_factor": 3, "election_timeout": "10s"}
        cluster = Cluster(arguments.binary, directory, Loopback(3), {"mode": "aof+snapshot"}, store, settings)
        run(stack, stack.enter_context(cluster), arguments.libraries)


if __name__ == "__main__":
    main()
