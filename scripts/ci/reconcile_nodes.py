"""The nodes of the reconciliation test, and the stalls that it injects."""

import contextlib
import datetime
import json
import os
import pathlib
import signal
from collections.abc import Iterator
from typing import Any

import stalled_disk
from harness.cluster import Cluster
from harness.health import wait_until_whole
from harness.network import Loopback
from harness.server import RespServer, Server
from otlp_receiver import receiver

# Log lines and spans per second. Sampling 10,000 commands at 60% has a standard error of 0.8%.
SAMPLING_BUDGET = 600
PERSISTENCE = {"mode": "aof+snapshot", "fsync": "always", "rewrite_percentage": 0, "snapshot_interval": "30d"}
STORES = [
    {"name": "default"},
    {"name": "sharded", "sharded": True},
    {"name": "full", "max_memory": "512KB", "value_compression": "no"},
    {"name": "evicting", "max_memory": "512KB", "eviction_policy": "lru", "value_compression": "no"},
]


def records(path: pathlib.Path) -> list[dict[str, Any]]:
    """The complete lines of a file that is still being written."""
    return [json.loads(line) for line in path.read_text().split("\n")[:-1]] if path.exists() else []


class Nodes:
    """One standalone node or three clustered ones, with `fsync: always`. They run until `stack` is closed."""

    def __init__(self, stack: contextlib.ExitStack, binary: str, directory: pathlib.Path, clustered: bool) -> None:
        self.directory = directory
        library = stalled_disk.build_library(directory)
        endpoint = stack.enter_context(receiver(directory / "spans.ndjson"))
        sections = {
            "stores": STORES,
            "telemetry": {
                "log": {"stdout": False, "command_budget": SAMPLING_BUDGET},
                # A sampled command has up to five spans.
                "tracing": {"endpoint": endpoint, "span_budget": 5 * SAMPLING_BUDGET, "queue": 65536},
            },
        }
        self.servers: dict[str, RespServer]
        if clustered:
            # A stall must not cause a failover.
            settings = {"sharded": False, "replication_factor": 3, "election_timeout": "5s"}
            cluster = Cluster(binary, directory, Loopback(3), PERSISTENCE, cluster=settings, sections=sections)
            for node in cluster.nodes:
                node.variables = stalled_disk.variables(library, node.folder)
            self.servers = {node.name: node for node in stack.enter_context(cluster).nodes}
        else:
            variables = stalled_disk.variables(library, directory / "node-1") | {"HYPERCACHE_NODE_ID": "node-1"}
            sections |= {"persistence": PERSISTENCE}
            server = Server("hypercache", [binary], directory / "node-1", sections=sections, variables=variables)
            self.servers = {"node-1": stack.enter_context(server)}

    def roles(self) -> tuple[str, str, str]:
        """Waits for the nodes. Returns the leader of the unsharded stores and their two replicas."""
        for server in self.servers.values():
            server.wait_until_ready(120)
        apis = [server.api for server in self.servers.values()]
        wait_until_whole(apis, 120)
        if len(apis) == 1:
            return "node-1", "node-1", "node-1"
        leader = next(one["leader"] for one in apis[0].get("/api/cluster")["partitions"] if not one["sharded"])
        first, second = (name for name in self.servers if name != leader)
        return leader, first, second

    @contextlib.contextmanager
    def stalled_disks(self) -> Iterator[None]:
        for server in self.servers.values():
            (server.folder / "stall").touch()
        yield
        for server in self.servers.values():
            (server.folder / "stall").unlink()

    @contextlib.contextmanager
    def stalled(self, name: str) -> Iterator[None]:
        self.servers[name].signal(signal.SIGSTOP)
        os.waitpid(self.servers[name].pid, os.WUNTRACED)
        yield
        self.servers[name].signal(signal.SIGCONT)

    def spans(self) -> list[dict[str, Any]]:
        return records(self.directory / "spans.ndjson")

    def command_log(self) -> list[dict[str, Any]]:
        return [
            {**line, "start": datetime.datetime.fromisoformat(line["@timestamp"]).timestamp()}
            for server in self.servers.values()
            for line in records(server.folder / "logs/command.ndjson")
            if "db.operation.name" in line
        ]
