"""Sends known workloads to real nodes, and checks that their telemetry agrees with the client."""

import argparse
import contextlib
import pathlib
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from functools import partial

import local_prometheus
from dashboard_panels import panel, query, tiles, word
from reconcile_checks import Workload
from reconcile_client import Call, Client, HttpClient, RespClient, call
from reconcile_nodes import Nodes
from stalled_disk import block

# Seconds. These are long compared with scheduling noise, and put p50 and p99 two buckets apart.
STALLS = (0.13, 0.13, 0.6, 0.13, 0.13)
# Separates the timestamps of one workload from those of the next.
GAP = 0.05
# About half fit in a store. More than 50 evicting commands per second would be sampled, too coarsely for 5%.
LARGE_WRITES = 64
# A background thread adds evictions to the counters every 100 ms.
EVICTION_REPORT_SECONDS = 1
BACKLOG = 'max(hypercache_telemetry_queue_length{signal="command"})'
MIXED_ERRORS = {"ERR": 10, "WRONGTYPE": 10}
SLOW_SCRIPT = "local sum = 0 for i = 1, 5000000 do sum = sum + i % 7 end return redis.call('GET', KEYS[1])"
Stall = Callable[[], contextlib.AbstractContextManager[None]]


def mixed(client: Client) -> list[Call]:
    keys = [f"key:{number}" for number in range(40)]
    calls = [call(client, "SET", key, "text") for key in keys] + [call(client, "GET", key) for key in keys]
    for key in keys[:10]:
        calls += [call(client, "MGET", *keys), call(client, "INCR", key), call(client, "LPUSH", key, "item")]
    return calls


def stalled_writes(clients: Sequence[Client], stall: Stall) -> list[Call]:
    calls = []
    for turn, seconds in enumerate(STALLS):
        with stall():
            for number, client in enumerate(clients):
                client.send("SET", f"stalled:{turn}:{number}", "text")
            time.sleep(seconds)
        calls += [client.receive() for client in clients]
    return calls


def large_writes(client: Client) -> list[Call]:
    return [call(client, "SET", f"large:{number}", "x" * 16384) for number in range(LARGE_WRITES)]


def pipelined_reads(client: RespClient, prometheus: local_prometheus.Prometheus) -> list[Call]:
    """Sends at most 1,000 commands per second, which is above the sampling budget."""
    calls = []
    for number in range(500):
        if number % 25 == 0:
            # The telemetry thread has a low priority, so its queue could overflow on a busy machine.
            prometheus.wait_for(f"{BACKLOG} < 500")
        client.send("GET", f"key:{number}", times=20)
        time.sleep(0.02)
        calls += [client.receive() for _ in range(20)]
    return calls


class Reconciliation:
    def __init__(self, nodes: Nodes, prometheus: local_prometheus.Prometheus) -> None:
        self.nodes, self.prometheus = nodes, prometheus
        self.clustered = len(nodes.servers) > 1
        prometheus.next_scrapes()
        self.leader, self.entry, self.replica = nodes.roles()
        self.server = nodes.servers[self.entry]
        self.workloads: list[Workload] = []
        self.scrapes: dict[str, float] = {}
        self.failed = False

    def report(self, name: str, failures: list[str]) -> None:
        self.failed |= bool(failures)
        title = f"{'FAIL' if failures else 'ok  '}  {'cluster' if self.clustered else 'standalone'}: {name}"
        print("\n        ".join([title, *failures]), flush=True)

    def checkpoint(self) -> None:
        """Excludes all commands so far from the next workload."""
        time.sleep(GAP)
        self.scrapes = self.prometheus.next_scrapes()

    def measure(self, name: str, send: Callable[[], list[Call]], delayed_in: tuple[str, ...] = ()) -> Workload:
        started, before = time.time(), self.scrapes
        time.sleep(GAP)
        calls = send()
        self.checkpoint()
        ended = time.time()
        workload = Workload(name, self.prometheus, self.entry, calls, started, ended, before, self.scrapes, delayed_in)
        workload.check_latency()
        self.workloads.append(workload)
        time.sleep(GAP)
        return workload

    def first_bursts(self) -> None:
        """Runs first: rate() misses the first increase of a counter that does not start at zero."""
        full, evicting = (RespClient(self.server.address, store) for store in ("full", "evicting"))

        def send() -> list[Call]:
            calls = large_writes(full) + large_writes(evicting)
            time.sleep(EVICTION_REPORT_SECONDS)
            return calls

        self.checkpoint()
        burst = self.measure("first OOM errors and evictions", send)
        refused, evicted = (LARGE_WRITES - client.connection.ask("DBSIZE") for client in (full, evicting))
        burst.check_counts({"OOM": refused}, refused)
        burst.equal(
            "rejected writes", burst.panel_counts("errors", "Rejected writes (OOM)", "store"), {"full": refused}
        )
        burst.equal("evictions", burst.panel_counts("cache-effectiveness", "Evictions", "store"), {"evicting": evicted})

    def store(self, store: str) -> None:
        protocols: dict[str, list[Client]] = {
            "RESP": [RespClient(self.server.address, store) for _ in range(4)],
            "HTTP": [HttpClient(str(self.server.http_address), store) for _ in range(4)],
        }
        stalls: list[tuple[str, Stall, tuple[str, ...]]] = [("disk", self.nodes.stalled_disks, ("wal",))]
        if self.clustered:
            # The stalled node also leads a third of the sharded store.
            waits = ("replication", "forward") if store == "sharded" else ("replication",)
            stalls.append(("replica", partial(self.nodes.stalled, self.replica), waits))
        # The histograms by command appear at each command's first use.
        mixed(protocols["RESP"][0])
        self.checkpoint()
        for protocol, clients in protocols.items():
            name = f"{store} store, {protocol}"
            healthy = self.measure(name, partial(mixed, clients[0]))
            healthy.check_counts(MIXED_ERRORS, 0)
            sent = len(healthy.calls)
            healthy.equal("stores", healthy.panel_counts("performance", "Throughput by store", "store"), {store: sent})
            if store == "default":
                for_peers = healthy.panel_counts("cluster", "Commands executed for other nodes")
                forwarded = sent - healthy.increase("hypercache_cluster_replica_reads_total")
                healthy.equal("work for other nodes", for_peers, {self.leader: forwarded} if self.clustered else {})
            for cause, stall, phases in stalls:
                stalled = self.measure(f"{name}, stalled {cause}", partial(stalled_writes, clients, stall), phases)
                stalled.check_counts({}, 0)
                stalled.check_latency_panel("performance", "Latency percentiles")

    def scripts_and_sampling(self) -> None:
        client = RespClient(self.server.address, "sharded")
        self.checkpoint()
        script = partial(call, client, "EVAL", SLOW_SCRIPT, "1")
        self.measure("slow scripts", lambda: [script(key) for key in "abc"], ("execution",)).check_counts({}, 0)
        self.measure("sampled pipelines", partial(pipelined_reads, client, self.prometheus)).check_counts({}, 0)

    def failed_snapshot(self) -> None:
        tile = panel("persistence", "Disk status")

        def shown() -> str | None:
            # Asks at the time of a successful scrape, because the next one may time out on a busy machine.
            at = self.prometheus.next_scrapes()[self.entry]
            return word(tile, self.prometheus.value(query(tile, node=self.entry), at))

        before = shown()
        block(self.server.folder / "data/snapshots")
        call(RespClient(self.server.address, "default"), "BGSAVE")
        self.prometheus.wait_for("sum(hypercache_snapshot_failures_total) > 0")
        states = before, shown()
        self.report("the disk tile", [] if states == ("HEALTHY", "SNAPSHOTS FAILING") else [f"it showed {states}"])

    def lost_leader(self) -> None:
        clients: list[Client] = [RespClient(self.server.address, store) for store in ("default", "sharded")]
        clients.append(HttpClient(str(self.server.http_address), "default"))
        # Enough keys to reach every leader of the sharded store.
        write = ["DEL", *(f"key:{number}" for number in range(40))]
        for client in clients:
            call(client, *write)
        self.prometheus.nodes.remove(self.leader)
        self.checkpoint()

        def send() -> list[Call]:
            with self.nodes.stalled(self.leader):
                for client in clients:
                    client.send(*write)
                time.sleep(1.5)
                self.nodes.servers[self.leader].kill()
            return [client.receive() for client in clients]

        self.measure("the leader dies before it responds", send, ("forward",)).check_counts({"ERR": 3}, 3)

    def all_down(self) -> None:
        self.prometheus.wait_for(f"{BACKLOG} == 0")
        # A clean shutdown flushes the logs and the spans.
        for server in self.nodes.servers.values():
            server.process.terminate()
        for server in self.nodes.servers.values():
            server.process.wait(60)
        self.prometheus.wait_for("max(up) == 0")
        values = {tile["title"]: self.prometheus.value(query(tile)) for tile in tiles()}
        status = word(panel("system-overview", "Status"), values.pop("Status"))
        wrong = [title for title, value in values.items() if value is not None] + ["Status"] * (status != "NODE DOWN")
        self.report("no tile has a value while all nodes are down", wrong)

    def run(self) -> None:
        self.first_bursts()
        self.store("default")
        if self.clustered:
            self.store("sharded")
        self.scripts_and_sampling()
        if self.clustered:
            self.lost_leader()
        self.failed_snapshot()
        self.all_down()
        lines, spans = self.nodes.command_log(), self.nodes.spans()
        for workload in self.workloads:
            summary = workload.check_records(lines, spans)
            self.report(f"{workload.name} ({summary})", workload.failures)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("deployment", choices=["standalone", "cluster"])
    parser.add_argument("--node", required=True, help="path of the hypercache binary")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hypercache-reconcile.")))
        nodes = Nodes(stack, options.node, directory, options.deployment == "cluster")
        addresses = {name: str(server.http_address) for name, server in nodes.servers.items()}
        test = Reconciliation(nodes, stack.enter_context(local_prometheus.running(directory, addresses, "1s")))
        test.run()
    return int(test.failed)


if __name__ == "__main__":
    sys.exit(main())
