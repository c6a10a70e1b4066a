"""Starts the nodes of a cluster on this machine."""

import pathlib
from collections.abc import Sequence
from typing import Self

from .health import wait_until_placed, wait_until_whole
from .network import Network
from .process import Path
from .server import RespServer, Settings

SECRET = "the secret of this cluster"
DEFAULT_PORTS = {"resp": 8080, "http": 9080, "cluster": 8180, "gossip": 7946, "rpc": 7966}


class Node(RespServer):
    """A clustered node. `at` has the address of each listener."""

    def __init__(self, command: Sequence[object], folder: Path, name: str, host: str, network: Network) -> None:
        super().__init__(name, command, folder)
        self.at = {listener: f"{host}:{network.port(port)}" for listener, port in DEFAULT_PORTS.items()}
        self.address = self.resp = self.at["resp"]
        self.http_address = self.at["http"]
        self.command += self.write_node_config({})

    def configure(
        self,
        seeds: list[str],
        expect: int,
        persistence: Settings,
        store: Settings,
        cluster: Settings,
        sections: Settings | None = None,
    ) -> None:
        listeners = {f"{listener}_addr": self.at[listener] for listener in ("cluster", "gossip", "rpc")}
        cluster = {"sharded": True, "replication_factor": 1, **cluster}
        config = {
            "node": {"id": self.name},
            "network": {"resp_addr": self.address, "http_addr": self.http_address},
            "persistence": {"mode": "disabled", **persistence},
            "stores": [{"name": "default", **store}],
            # In a routed network, clients connect from another namespace.
            "security": {"protected_mode": False},
            "cluster": {"enabled": True, "seeds": seeds, "expect": expect, "secret": SECRET, **cluster, **listeners},
            "telemetry": {"log": {"stdout": False, "keys": "plain"}},
        }
        self.write_node_config({**config, **(sections or {})})


class Cluster:
    """Nodes that run during a `with` block, each with a subdirectory of `folder`.

    `binary` is a program or a whole command. `persistence`, `store` and `cluster` are settings, and `sections` adds or
    replaces whole sections. Unless they say otherwise, stores are sharded, and have neither replicas nor persistence.
    Before the block, a caller can extend each node's `command` and `variables`.
    """

    def __init__(
        self,
        binary: Path | Sequence[object],
        folder: Path,
        network: Network,
        persistence: Settings,
        store: Settings | None = None,
        cluster: Settings | None = None,
        sections: Settings | None = None,
    ) -> None:
        self.command = [binary] if isinstance(binary, str | pathlib.Path) else list(binary)
        self.network, self.folder = network, pathlib.Path(folder)
        self.nodes = [self.node(index) for index in range(network.nodes)]
        seeds = [node.at["gossip"] for node in self.nodes]
        self.rules = (seeds, len(self.nodes), persistence, store or {}, cluster or {}, sections)
        for node in self.nodes:
            node.configure(*self.rules)

    def node(self, index: int) -> Node:
        """A new node, which is neither configured nor started."""
        name, command = f"node-{index + 1}", [*self.network.prefixes[index], *self.command]
        return Node(command, self.folder / name, name, self.network.hosts[index], self.network)

    def __enter__(self) -> Self:
        try:
            for node in self.nodes:
                node.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes:
            node.__exit__()

    def named(self, name: str) -> Node:
        return next(node for node in self.nodes if node.name == name)

    def wait_until_whole(self, limit: float = 60) -> float:
        """Waits until all nodes report a healthy cluster. Returns the seconds that it took."""
        return wait_until_whole([node.api for node in self.nodes], limit, self.check_running)

    def wait_until_placed(self, limit: float = 60) -> Node:
        """Waits until no partition has to move. Returns the leader of the first partition."""
        return self.named(wait_until_placed([node.api for node in self.nodes], limit, self.check_running))

    def processor_seconds(self) -> float:
        return sum(node.processor_seconds() for node in self.nodes)

    def check_running(self) -> None:
        for node in self.nodes:
            node.check_running()

    def unsharded_leader(self) -> Node | None:
        """The leader of the first unsharded partition, if there is one."""
        for partition in (self.nodes[0].api.ask("/api/cluster") or {"partitions": []})["partitions"]:
            if not partition["name"].split("/")[1].isdigit():
                return next((node for node in self.nodes if node.name == partition["leader"]), None)
        return None
