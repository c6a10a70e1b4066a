"""Runs the Sentinel clients of four libraries concurrently against one unsharded cluster, and kills its nodes.

Each writer gets a key and the nodes' addresses, and uses its library's default settings. It adds 0, 1, 2 and so on to a
set. After each acknowledged write, it prints the number and the name of the node that it is connected to.
"""

import argparse
import contextlib
import os
import pathlib
import subprocess
import tempfile

from harness.cluster import Cluster
from harness.network import Loopback
from harness.wait import wait_until

HERE = pathlib.Path(__file__).resolve().parent
WRITES_PER_PHASE = 20


def commands(libraries):
    class_path = f"{libraries}/java/target/classes:{libraries}/java/target/libraries/*"
    return {
        "redis-py": [libraries / "venv" / "bin" / "python", HERE / "writer.py"],
        "ioredis": ["node", HERE / "writer.js"],
        "go-redis": [libraries / "sentinel-go"],
        "lettuce": ["java", "-XX:TieredStopAtLevel=1", "-cp", class_path, "compat.SentinelWriter"],
    }


class Writer:
    """One library's client process. Its name is also its key."""

    def __init__(self, name, command, addresses, directory, environment):
        self.name, self.output = name, directory / f"{name}.out"
        with self.output.open("w") as output:
            self.process = subprocess.Popen([*command, name, *addresses], stdout=output, env=environment)

    def acknowledged(self):
        """The pairs of number and node name so far, without a line that is still incomplete."""
        return [line.split() for line in self.output.read_text().split("\n")[:-1]]

    def stop(self):
        self.process.kill()
        self.process.wait()


def leader_among(nodes):
    """The leader according to the cluster status, which is independent of the replies under test."""
    status = nodes[0].api.ask("/api/cluster")
    return status and next((node for node in nodes if node.name == status["partitions"][0]["leader"]), None)


def wait_for_writes(writers, is_expected, description):
    """Waits until each writer has made new writes through a node whose name passes `is_expected`."""
    starts = [len(writer.acknowledged()) for writer in writers]
    for writer, start in zip(writers, starts, strict=True):

        def has_written(writer=writer, start=start):
            assert writer.process.poll() is None, f"{writer.name} has exited"
            return sum(is_expected(node) for _, node in writer.acknowledged()[start:]) >= WRITES_PER_PHASE

        wait_until(has_written, f"{writer.name} writes {description}")
    print(f"all clients write {description}", flush=True)


def kill_and_follow(cluster, victim, writers):
    """Kills a node, and returns the leader once all writers are connected straight to it."""
    victim.kill()
    survivors = [node for node in cluster.nodes if node is not victim]
    leader = wait_until(lambda: leader_among(survivors), "a survivor leads")
    wait_for_writes(writers, leader.name.__eq__, f"at the leader {leader.name} after the loss of {victim.name}")
    return leader


def run(cluster, start_writers):
    first = cluster.wait_until_placed()
    # The leader is also the first Sentinel in the list, so the clients lose both together.
    writers = start_writers([first, *(node for node in cluster.nodes if node is not first)])
    wait_for_writes(writers, first.name.__eq__, f"at the leader {first.name}")
    second = kill_and_follow(cluster, first, writers)

    # The first node takes the leadership back. Clients that stay on the second are served by forwarding.
    first.start()
    wait_until(lambda: leader_among([second, first]) is first, "the preferred node leads again")
    cluster.wait_until_whole()
    wait_for_writes(writers, lambda _: True, "after a leadership transfer")
    leader = kill_and_follow(cluster, second, writers)

    for writer in writers:
        writer.stop()
        acknowledged = {number for number, _ in writer.acknowledged()}
        with leader.connect() as connection:
            stored = {member.decode() for member in connection.ask("SMEMBERS", writer.name)}
        assert acknowledged <= stored, f"{writer.name} lost the writes {sorted(acknowledged - stored, key=int)}"
        failed = max(map(int, acknowledged)) + 1 - len(acknowledged)
        print(f"{writer.name}: {len(acknowledged)} writes acknowledged, none lost, {failed} returned an error")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the hypercache program")
    parser.add_argument("libraries", type=pathlib.Path, help="where test.sh compat installs the libraries")
    arguments = parser.parse_args()
    environment = {**os.environ, "NODE_PATH": str(arguments.libraries / "node" / "node_modules")}
    with contextlib.ExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hypercache-sentinel.")))

        def start_writers(nodes):
            writers = []
            for name, command in commands(arguments.libraries).items():
                addresses = [node.at["sentinel" if name == "redis-py" else "resp"] for node in nodes]
                writers.append(Writer(name, command, addresses, directory, environment))
                stack.callback(writers[-1].stop)
            return writers

        persistence, settings = {"mode": "aof+snapshot"}, {"sharded": False, "replication_factor": 3}
        cluster = Cluster(arguments.binary, directory, Loopback(3), persistence, cluster=settings)
        for node in cluster.nodes:
            node.at["sentinel"] = f"{node.resp.partition(':')[0]}:{cluster.network.port(26379)}"
            node.command += ["--sentinel-addr", node.at["sentinel"]]
        run(stack.enter_context(cluster), start_writers)


if __name__ == "__main__":
    main()
