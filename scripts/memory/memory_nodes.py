"""Runs nodes with the compose file's memory settings, and watches their memory and their replies to PING."""

import contextlib
import dataclasses
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

from cluster_state import faults
from local_cluster import Loopback, Node
from memory_cgroups import Cgroup
from resp_client import Connection, Refused

MIB = 1 << 20
MEMORY_LIMIT = 512 * MIB
MAX_MEMORY = 320 * MIB
TIMEOUT = 300


class Violation(RuntimeError):
    """A node has broken a guarantee."""


def require(holds: object, message: str) -> None:
    if not holds:
        raise Violation(message)


@dataclasses.dataclass(frozen=True)
class Environment:
    binary: str
    directory: pathlib.Path
    cgroup: Cgroup
    ping_timeout: float


@dataclasses.dataclass(frozen=True)
class Layout:
    nodes: int = 1
    factor: int = 1
    sharded: bool = True
    policy: str = "none"
    sets_max_memory: bool = True


class LimitedNode(Node):
    """A node in its own cgroup. A thread sends it PING from when it listens until it is killed."""

    def __init__(self, environment: Environment, directory: pathlib.Path, cgroup: Cgroup, layout: Layout) -> None:
        settings = {
            "CLUSTER_ENABLED": str(layout.nodes > 1).lower(),
            "EVICTION_POLICY": layout.policy,
            "PERSISTENCE": "aof+snapshot",
            "SNAPSHOT_INTERVAL": "1m",
        } | ({"MAX_MEMORY": str(MAX_MEMORY)} if layout.sets_max_memory else {})
        prefix = (*cgroup.command_prefix(), "env", "-i", *(f"HYPERCACHE_{k}={v}" for k, v in settings.items()))
        super().__init__(environment.binary, directory, directory.name, "127.0.0.1", Loopback(0), prefix)
        self.cgroup, self.ping_timeout = cgroup, environment.ping_timeout
        self.peak, self.slowest_ping = 0, 0.0
        self.ping_failure: OSError | None = None
        self.stopping = threading.Event()
        self.watcher: threading.Thread | None = None

    def start(self) -> None:
        super().start()
        self.stopping.clear()
        self.watcher = threading.Thread(target=self.watch, daemon=True)
        self.watcher.start()

    def kill(self) -> None:
        if self.watcher:
            self.stopping.set()
            self.watcher.join()
            self.watcher = None
            self.peak = max(self.peak, self.memory("VmHWM"))
        super().kill()

    def watch(self) -> None:
        has_listened = False
        while not self.stopping.wait(0.1):
            self.peak, began = max(self.peak, self.memory("VmHWM")), time.monotonic()
            try:
                with Connection(self.resp, self.ping_timeout) as connection:
                    has_listened = True
                    connection.ask("PING")
            except Refused as error:
                if not str(error).startswith("-LOADING"):
                    self.ping_failure = OSError(str(error))
            except OSError as error:
                if has_listened:
                    self.ping_failure = error
            self.slowest_ping = max(self.slowest_ping, time.monotonic() - began)

    def proc(self, file: str) -> pathlib.Path:
        assert self.process is not None
        return pathlib.Path(f"/proc/{self.process.pid}/{file}")

    def memory(self, field: str) -> int:
        """A field of /proc/PID/status in bytes; 0 if the process has ended."""
        with contextlib.suppress(OSError):
            if found := re.search(rf"{field}:\s+(\d+)", self.proc("status").read_text()):
                return int(found[1]) * 1024
        return 0

    def check(self) -> None:
        require(self.cgroup.oom_kills() == 0, f"{self.name} was OOM-killed")
        require(not self.watcher or self.process and self.process.poll() is None, f"{self.name} has exited")
        require(not self.ping_failure, f"{self.name} did not answer PING: {self.ping_failure}")

    def connect(self) -> Connection:
        return Connection(self.resp, TIMEOUT)

    def metric(self, series: str) -> int:
        with urllib.request.urlopen(f"{self.door.url}/metrics", timeout=TIMEOUT) as response:
            found = re.search(rf"^{re.escape(series)} (\S+)", response.read().decode(), re.MULTILINE)
        if not found:
            raise Violation(f"{self.name} has no metric {series}")
        return int(float(found[1]))

    def evicted_keys(self) -> int:
        with self.connect() as connection:
            return int(connection.info("stats")["evicted_keys"])


class Deployment:
    def __init__(self, layout: Layout, nodes: list[LimitedNode]) -> None:
        self.layout, self.all, self.nodes = layout, nodes, list(nodes)
        self.evicted_before_restarts = 0

    def check(self) -> None:
        for node in self.all:
            node.check()

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + TIMEOUT
        while not condition():
            self.check()
            require(time.monotonic() < deadline, f"timed out waiting until {what}")
            time.sleep(0.05)

    def wait_until_settled(self) -> None:
        def is_settled() -> bool:
            doors = [node.door for node in self.nodes]
            return not faults(doors) and not any((door.ask("/api/cluster") or {}).get("misplaced") for door in doors)

        self.wait("all placed replicas are in sync", is_settled)

    def crash(self, node: LimitedNode) -> None:
        """Kills a node, and waits until the others have taken over."""
        self.evicted_before_restarts += node.evicted_keys()
        node.kill()
        self.nodes.remove(node)

        def has_noticed(other: LimitedNode) -> bool:
            status = other.door.ask("/api/cluster") or {"nodes": []}
            is_down = any(it["name"] == node.name and it["standing"] == "down" for it in status["nodes"])
            return is_down and status["state"] == "ok"

        self.wait(f"{node.name} is down", lambda: all(map(has_noticed, self.nodes)))

    def revive(self, node: LimitedNode) -> None:
        node.start()
        self.nodes.append(node)
        self.wait_until_settled()

    def restart(self, node: LimitedNode) -> None:
        self.crash(node)
        self.revive(node)

    def remove(self, node: LimitedNode) -> None:
        self.crash(node)
        command = [node.binary, "cluster", "remove", node.name, "--url", self.nodes[0].door.url]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        require(result.returncode == 0, f"cannot remove {node.name}: {result.stderr}")
        self.wait_until_settled()

    def evicted_keys(self) -> int:
        return self.evicted_before_restarts + sum(node.evicted_keys() for node in self.nodes)


@contextlib.contextmanager
def deploy(environment: Environment, layout: Layout) -> Iterator[Deployment]:
    directory = pathlib.Path(tempfile.mkdtemp(dir=environment.directory))
    with contextlib.ExitStack() as stack:
        nodes = []
        for name in (f"node-{number + 1}" for number in range(layout.nodes)):
            cgroup = stack.enter_context(environment.cgroup.child(name))
            cgroup.limit(MEMORY_LIMIT)
            nodes.append(LimitedNode(environment, directory / name, cgroup, layout))
            stack.callback(shutil.rmtree, directory / name / "data", ignore_errors=True)
            stack.callback(nodes[-1].kill)
        # The nodes share a machine, and a stall that PING may have should not cause a failover.
        election = f"{round(environment.ping_timeout * 400)}ms"
        placement = {"replication_factor": layout.factor, "sharded": layout.sharded, "election_timeout": election}
        for node in nodes:
            node.configure([other.at["gossip"] for other in nodes], len(nodes), {}, {}, placement)
            node.start()
        deployment = Deployment(layout, nodes)
        try:
            deployment.wait_until_settled()
            yield deployment
            deployment.check()
            # Waits for the last PING.
            for node in nodes:
                node.kill()
        finally:
            # An OOM kill is the cause of whatever else has failed.
            deployment.check()
    shutil.rmtree(directory)
