"""The deployments that each test runs on. scripts/test.sh compat names the server in COMPAT_BINARY."""

import os
import pathlib
import sys
from collections.abc import Iterator
from typing import Any

import pytest
import redis
from harness.cluster import Cluster, Node
from harness.network import Loopback
from harness.server import Server
from harness.wait import wait_until
from support import Deployment

BINARY = os.environ["COMPAT_BINARY"]


def refuse_default_port(event: str, arguments: tuple[Any, ...]) -> None:
    """A library that is given no address uses localhost:6379, which may be a developer's own server."""
    if event == "socket.connect" and arguments[1][1:2] == (6379,):
        raise RuntimeError("a library has fallen back to its default address")


sys.addaudithook(refuse_default_port)


def start_cluster(directory: pathlib.Path, sharded: bool) -> Iterator[Cluster]:
    # A busy machine must not cause a failover.
    settings = {"sharded": sharded, "replication_factor": 3, "election_timeout": "3s"}
    with Cluster(BINARY, directory, Loopback(3), {"mode": "aof+snapshot"}, cluster=settings) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def standalone(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    with Server("hypercache", [BINARY], tmp_path_factory.mktemp("standalone")) as node:
        node.wait_until_ready()
        yield node


@pytest.fixture(scope="session")
def unsharded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    yield from start_cluster(tmp_path_factory.mktemp("unsharded"), sharded=False)


@pytest.fixture(scope="session")
def sharded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    yield from start_cluster(tmp_path_factory.mktemp("sharded"), sharded=True)


@pytest.fixture
def disposable(tmp_path: pathlib.Path) -> Iterator[Cluster]:
    """For one failover. A leader that is killed repeatedly would be held back for minutes."""
    yield from start_cluster(tmp_path, sharded=False)


def fail_over(leader: Node, survivor: Node) -> None:
    def has_new_leader() -> bool:
        status = survivor.api.ask("/api/cluster")
        leaders = {partition["leader"] for partition in status["partitions"]} if status else {None}
        return not leaders & {None, leader.name} and status["state"] == "ok"

    leader.kill()
    wait_until(has_new_leader, "another node leads")


@pytest.fixture(params=["standalone", "non-leader", "failover", "sharded", "cluster-client"])
def server(request: pytest.FixtureRequest) -> Deployment:
    """An empty store. With `failover`, its leader is killed when the test calls `interrupt`."""
    kind = request.param
    if kind == "standalone":
        deployment = Deployment(kind, request.getfixturevalue(kind).address)
    else:
        cluster = request.getfixturevalue({"non-leader": "unsharded", "failover": "disposable"}.get(kind, "sharded"))
        leader = cluster.wait_until_placed()
        other = next(node for node in cluster.nodes if node is not leader)
        deployment = Deployment(kind, other.at["cluster"] if kind == "cluster-client" else other.resp)
        if kind == "failover":
            deployment.interrupt = lambda: fail_over(leader, other)
    with deployment.client() as client:
        client.flushall()
        with pytest.raises(redis.ResponseError, match="no such index"):
            client.ft("llmcache").info()
    return deployment
