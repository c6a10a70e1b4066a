"""The networks in which the nodes of a cluster can run."""

import contextlib
import os
import pathlib
import subprocess

from .ports import free_port
from .slow_wire import SlowWire
from .wait import wait_until

# Runs a command in its own network, PID and mount namespaces, which end with it.
APART = ("unshare", "--net", "--pid", "--mount", "--fork", "--kill-child", "--mount-proc")
AS_USER = (*APART, "--user", "--map-root-user")


def apart() -> tuple[str, ...] | None:
    """The prefix of a command that uses `Routed`, or `None` if this machine does not allow namespaces."""
    trial = (
        "echo 1 >/proc/sys/net/ipv4/ip_forward && ip link add left type veth peer name right"
        " && ip rule add from 10.9.9.9 blackhole"
    )
    for command in (APART, AS_USER):
        with contextlib.suppress(FileNotFoundError):
            if subprocess.run([*command, "sh", "-c", trial], capture_output=True, check=False).returncode == 0:
                return command
    return None


def run(*command: str) -> None:
    subprocess.run(command, check=True)


class Loopback:
    """All nodes share this machine's network, each with its own loopback address."""

    def __init__(self, nodes: int) -> None:
        self.nodes = nodes
        self.hosts: list[str] = []
        self.prefixes: list[tuple[str, ...]] = []
        for index in range(nodes):
            self.add(index)

    def add(self, index: int) -> None:
        self.hosts.append(f"127.0.0.{10 + index}")
        self.prefixes.append(())

    def port(self, _: int) -> int:
        return free_port()


class Routed:
    """Each node has a network namespace, and this process's namespace routes between them. See `apart`."""

    def __init__(self, nodes: int) -> None:
        pathlib.Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        run("ip", "link", "set", "lo", "up")
        self.nodes, self.slow = nodes, SlowWire()
        self.hosts: list[str] = []
        self.prefixes: list[tuple[str, ...]] = []
        self.holders: list[subprocess.Popen[bytes]] = []
        for index in range(nodes):
            self.add(index)

    def add(self, index: int) -> None:
        # This process keeps the namespace while the node is down.
        holder = subprocess.Popen(["unshare", "--net", "sleep", "infinity"])
        self.holders.append(holder)
        network = f"/proc/{holder.pid}/ns/net"
        wait_until(lambda: os.readlink(network) != os.readlink("/proc/self/ns/net"), "the namespace exists")
        prefix = ("nsenter", f"--net={network}", "--")
        router, host, wire = f"10.88.{index}.1", f"10.88.{index}.2", f"node{index}"
        run("ip", "link", "add", wire, "type", "veth", "peer", "name", "wire", "netns", str(holder.pid))
        run("ip", "address", "add", f"{router}/24", "dev", wire)
        run("ip", "link", "set", wire, "up")
        for device in ("lo", "wire"):
            run(*prefix, "ip", "link", "set", device, "up")
        run(*prefix, "ip", "address", "add", f"{host}/24", "dev", "wire")
        run(*prefix, "ip", "route", "add", "default", "via", router)
        self.hosts.append(host)
        self.prefixes.append(prefix)

    def port(self, default: int) -> int:
        return default

    def slow_down(self, sender: int, delay: float) -> None:
        """Delays the packets from a node to the other nodes, but not those to clients, by `delay` seconds."""
        self.slow.delay = delay
        run("ip", "rule", "add", "iif", f"node{sender}", "lookup", str(SlowWire.TABLE))


Network = Loopback | Routed
