"""The setups of the benchmark `families`: the servers' settings, their data, and the groups of cases that they run."""

import argparse
import contextlib
import dataclasses
import itertools
import json
import pathlib
import shlex
import ssl
import subprocess
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any

import family_loads
import feature_loads as loads
import recent_loads
from family_cases import Cases, cases, operations
from family_clients import Side
from harness.cluster import Cluster
from harness.network import Loopback
from harness.ports import free_port
from harness.process import Process
from harness.resp import Command
from harness.server import Server
from harness.wait import wait_until
from replicated_bench import PERSISTENCE, valkey_servers

VALKEY, REDIS = "Valkey", "Redis"
Data = Callable[[int], Iterable[Command]]


@dataclasses.dataclass
class Launch:
    """How to start one side. Its processes end with `stack`."""

    stack: contextlib.ExitStack
    is_node: bool
    command: list[str]
    directory: pathlib.Path
    chosen: argparse.Namespace


def standalone(launch: Launch, node: str = "", peer: str = "--rdbcompression yes", **persistence: Any) -> Side:
    """`node` and `peer` are flags. By default a peer compresses the reply to DUMP, as a node does."""
    kind, flags = ("hypercache", node) if launch.is_node else ("peer", peer)
    server = Server(kind, launch.command, launch.directory, flags=shlex.split(flags), **persistence)
    launch.stack.enter_context(server).wait_until_ready()
    return Side(server, [server])


def with_5000_connections(launch: Launch) -> Side:
    side = standalone(launch)
    for _ in range(5000):
        launch.stack.enter_context(side.connect()).ask("PING")
    return side


def with_tls(launch: Launch) -> Side:
    certs, port = launch.directory / "certs", free_port()
    script = pathlib.Path(__file__).parents[1] / "certs.sh"
    subprocess.run([script, "--folder", certs, "node"], check=True, capture_output=True)
    flags = f"--tls-cert-file {certs}/node.crt --tls-key-file {certs}/node.key"
    side = standalone(launch, flags, f"{flags} --tls-port {port} --tls-auth-clients no")
    side.tls_address = side.server.address if launch.is_node else f"127.0.0.1:{port}"
    side.tls = ssl.create_default_context(cafile=certs / "ca.crt")
    return side


def with_webdis(launch: Launch) -> Side:
    side = standalone(launch)
    if not launch.is_node:
        port, file = free_port(), launch.directory / "webdis.json"
        backend = {"redis_host": "127.0.0.1", "redis_port": int(side.server.address.split(":")[1])}
        file.write_text(json.dumps({**backend, "http_host": "127.0.0.1", "http_port": port, "logfile": "/dev/null"}))
        webdis = launch.stack.enter_context(Process("webdis", [launch.chosen.webdis, file], launch.directory))
        side.server.http_address, side.processes = f"127.0.0.1:{port}", [side.server, webdis]
        wait_until(lambda: side.server.api.ask("/PING"), "webdis is ready", 10, meanwhile=webdis.check_running)
    return side


def with_redisearch(launch: Launch) -> Side:
    return standalone(launch, peer=f"--loadmodule {launch.chosen.redisearch}")


def three_nodes(launch: Launch, at_leader: bool = True, sharded: bool = False) -> Side:
    """The peer is a primary with two replicas. All servers write a WAL or an AOF."""
    if not launch.is_node:
        servers = launch.stack.enter_context(valkey_servers(shlex.join(launch.command), launch.directory))
        return Side(servers[0], servers)
    store = {"replication_factor": 3, "sharded": sharded}
    cluster = launch.stack.enter_context(Cluster(launch.command, launch.directory, Loopback(3), PERSISTENCE, store))
    cluster.wait_until_whole()
    leader = cluster.wait_until_placed()
    leader = leader if sharded else wait_until(cluster.unsharded_leader, "the store has a leader")
    return Side(next(node for node in cluster.nodes if (node is leader) == at_leader), cluster.nodes)


def written(text: str, times: int = 1) -> Data:
    return lambda keys: itertools.chain(*itertools.islice(operations(text, keys), times))


@dataclasses.dataclass(frozen=True)
class Setup:
    groups: Mapping[str, Cases]
    start: Callable[[Launch], Side] = standalone
    # All sides get `data`. Then the nodes get `node_data`, and the peers `peer_data`.
    data: Data = family_loads.data
    node_data: Data = written("")
    peer_data: Data = written("")
    # The range of `{key}`. None stands for the option --keys.
    keys: int | None = 2000
    peers: tuple[str, ...] = (VALKEY, REDIS)


def by_family(*tables: Mapping[str, Mapping[str, str]]) -> Cases:
    families = itertools.chain(*(table.items() for table in tables))
    return cases({f"{family}: {name}": text for family, named in families for name, text in named.items()})


def full_cache(size: int) -> Setup:
    """The data exceeds the limit several times, so the node evicts even though it compresses."""
    node, peer = "--max-memory 24MB --eviction lru", "--maxmemory 24mb --maxmemory-policy allkeys-lru"
    data = written(f"MSET <10 old:{{next}}:# {{text:{size}}}>", 16_000_000 // (size + 350))
    return Setup({"full": loads.full_cache(size)}, partial(standalone, node=node, peer=peer), data)


VALUES = {"values": by_family(family_loads.FAMILIES), "recent": by_family(recent_loads.REDIS, recent_loads.VALKEY)}
FILES = "--repl-diskless-sync-delay 0 --enable-debug-command local"
SETUPS = [
    Setup(VALUES, data=lambda keys: itertools.chain(family_loads.data(keys), recent_loads.data()), keys=None),
    Setup({"big": loads.BIG | loads.PAGES, "wide": loads.WIDE}, data=written(loads.BIG_DATA), keys=100_000),
    Setup({"sizes": loads.SIZES, "scripts": loads.SCRIPTS, "monitoring": loads.MONITORING, "push": loads.PUSH}),
    # With a second peer, the client would need more than 20,000 files.
    Setup({"push": loads.CROWDED_PUSH}, data=written(""), peers=(VALKEY,)),
    Setup({"crowd": loads.CROWD}, with_5000_connections, peers=(VALKEY,)),
    Setup({"access": loads.ACCESS}, data=written(loads.USERS), node_data=written(loads.RULES)),
    Setup({"connect": loads.CONNECT}, data=written(loads.USERS)),
    Setup({"wal": loads.WRITES}, partial(standalone, mode="aof_only")),
    Setup({"fsync": loads.WRITES}, partial(standalone, mode="aof_only", fsync="always")),
    *map(full_cache, (100, 1000, 10_000, 100_000, 1_000_000)),
    Setup({"tls": loads.TLS, "https": loads.HTTPS}, with_tls),
    Setup({"http": loads.HTTP}, with_webdis, peers=(VALKEY,)),
    Setup({"json": loads.JSON, "sketches": loads.SKETCHES}, node_data=written(loads.MODULE_DATA), peers=(VALKEY,)),
    Setup(
        {"search": loads.SEARCH},
        with_redisearch,
        data=written(""),
        node_data=written(loads.SEARCH_DATA),
        peer_data=written(loads.REDISEARCH_DATA),
        keys=10_000,
        peers=(REDIS,),
    ),
    Setup({"files": loads.FILES, "cli": loads.CLI}, partial(standalone, peer=FILES, mode="snapshot_only"), keys=10_000),
    Setup({"leader": loads.CLUSTER}, three_nodes, peers=(VALKEY,)),
    Setup({"other": loads.CLUSTER}, partial(three_nodes, at_leader=False), peers=(VALKEY,)),
    Setup({"sharded": loads.SHARDED}, partial(three_nodes, sharded=True), written(loads.STRINGS), peers=(VALKEY,)),
]
