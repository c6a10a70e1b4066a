"""The nodes of the reconciliation test, and the stalls that it injects."""

import contextlib
import datetime
import json
import os
import pathlib
import signal
import sys
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

from alert_drill import together
from cluster_state import Door, wait_until_whole
from local_server import Server
from otlp_receiver import receiver
from stalled_disk import build_library, node_command

# Log lines and spans per second. Sampling 10,000 commands at 60% has a standard error of 0.8%.
SAMPLING_BUDGET = 600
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
        library = build_library(directory)
        endpoint = stack.enter_context(receiver(directory / "spans.ndjson"))
        sections = {
            "stores": STORES,
            # A stall must not cause a failover.
            "cluster": {"sharded": False, "election_timeout": "5s"},
            "telemetry": {
                "log": {"stdout": False, "command_budget": SAMPLING_BUDGET},
                "tracing": {"endpoint": endpoint, "span_budget": SAMPLING_BUDGET, "queue": 65536},
            },
        }
        self.servers: dict[str, Server] = {}
        for name, own in (together("node-1", "node-2", "node-3") if clustered else {"node-1": {}}).items():
            settings = {**own, "node_id": name, "replication_factor": 3 if clustered else 1}
            command = node_command(binary, settings, library, directory / name)
            server = Server("hypercache", command, directory / name, "aof+snapshot", "always", sections=sections)
            self.servers[name] = stack.enter_context(server)

    def roles(self) -> tuple[str, str, str]:
        """Waits for the nodes. Returns the leader of the unsharded stores and their two replicas."""
        for server in self.servers.values():
            server.wait_until_ready(120)
        apis = [Door(f"http://{server.http_address}") for server in self.servers.values()]
        wait_until_whole(apis, 120)
        if len(apis) == 1:
            return "node-1", "node-1", "node-1"
        leader = next(one["leader"] for one in apis[0].ask("/api/cluster", 60)["partitions"] if not one["sharded"])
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
