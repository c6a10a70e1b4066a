"""Tests the alert rules and dashboards with a real Prometheus, against nodes that are lightly loaded, busy, and failing.

Durations in the rules are shortened to a tenth, or a sixtieth for hours and days.
"""

import contextlib
import os
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import time

import check_dashboards
import check_log_fields
import check_log_queries
import local_prometheus
from harness.cluster import Cluster
from harness.network import Loopback
from harness.process import Process
from harness.resp import Refused
from harness.server import Server
from harness.wait import wait_until
from incident_scenarios.model import Scenario, Verdict

ROOT = pathlib.Path(__file__).resolve().parents[2]
# In a rule: `for: 15s`, `offset 3m`, `[5m]`.
TIME = re.compile(r"(for: |offset |\[)(\d+)([smhd])")
SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86400}
# Long windows shrink more, because an SLO alert needs a problem that fills a share of its window.
DIVISORS = {"s": 10, "m": 10, "h": 60, "d": 60}
# Within which an alert has to fire once its fault is there.
PATIENCE = 120
# A node that a busy machine stalls for a moment must not fail over: that would be a fault that the drill did not inject.
CLUSTER = {"election_timeout": "3s", "replication_factor": 2}
RULES = {"mode": "aof+snapshot", "snapshot_interval": "10s", "fsync_interval": "100ms"}


def shortened(rules):
    """Ranges need two samples at least, and there is one each second."""
    return TIME.sub(lambda match: f"{match[1]}{max(int(match[2]) * SECONDS[match[3]] // DIVISORS[match[3]], 3)}s", rules)


def variables(settings):
    return {f"HYPERCACHE_{key.upper()}": value for key, value in settings.items()}


def start(stage, program, name, settings):
    node = Server("hypercache", program, stage.folder / name, rules=RULES, variables=variables({"node_id": name, **settings}))
    stage.stack.enter_context(node).wait_until_ready(PATIENCE)
    return node


class Watch:
    """A Prometheus that reads the nodes each second. Its findings are the alerts that fired after `since`."""

    def __init__(self, stage):
        self.stage, rules = stage, stage.folder / "rules"
        rules.mkdir()
        for path in (ROOT / "prometheus/rules").glob("*.yml"):
            (rules / path.name).write_text(shortened(path.read_text()))
        nodes = {node.name: node.http_address for node in stage.nodes}
        self.prometheus = stage.stack.enter_context(local_prometheus.running(stage.folder, nodes, "1s", "1s", rules))
        self.prometheus.patience = PATIENCE
        self.prometheus.add_target("prometheus", self.prometheus.address)
        self.prometheus.next_scrapes()
        self.since = time.time()

    def read(self):
        """Reads the history, because polling can miss a short alert."""
        found = self.prometheus.vector(f'max_over_time(ALERTS{{alertstate="firing"}}[{int(time.time() - self.since) + 1}s])')
        fired = [(labels["alertname"], labels.get("node", labels.get("cluster"))) for labels, _ in found]
        findings = [
            {"kind": alert, "culprit": about, "headline": f"{alert} fired for {about}", "evidence": "", "symptoms": []}
            for alert, about in fired
            # Where the machine has something else to do, commands are slow, and that alert is right.
            if self.stage.in_event or alert != "CommandsSlow"
        ]
        return {"status": "warning" if findings else "healthy", "findings": findings}


def load(stage, nodes, *options):
    # The timeout counts from a request's scheduled start, so the default is too short on a busy machine.
    command = [stage.options.loadgen, "--connections=8", "--timeout=20s", *options, *(f"--target={node.address}" for node in nodes)]
    return stage.stack.enter_context(Process("loadgen", command, stage.folder / "loadgen"))


def certificate(folder, name, days):
    """Settings with a new certificate for a node."""
    made = [ROOT / "scripts/certs.sh", "--folder", folder / "certificates", "--days", str(days), name]
    subprocess.run(made, stdout=subprocess.DEVNULL, check=True)
    return {f"tls_{part}_file": folder / f"certificates/{name}.{end}" for part, end in (("cert", "crt"), ("key", "key"))}


def distrust(node):
    """Connects as a client that does not know who has signed the node's certificate."""
    with socket.create_connection(node.address.split(":"), 10) as plain, contextlib.suppress(ssl.SSLCertVerificationError):
        ssl.create_default_context().wrap_socket(plain, server_hostname="localhost")
        raise RuntimeError("the TLS client trusted a certificate from an unknown CA")


def administer(node):
    """What the tour does not do: changes a setting, refuses a user something, and reads a hash that takes long."""
    with node.connect() as client:
        client.ask("CONFIG", "SET", "slowlog-max-len", "256")
        client.ask("ACL", "SETUSER", "reader", "on", ">reader", "~*", "+@read")
        with node.connect() as reader, contextlib.suppress(Refused):
            reader.ask("AUTH", "reader", "reader")
            reader.ask("SET", "large", "")
        for start in range(0, 200_000, 20_000):
            client.ask("HSET", "large", *(part for number in range(start, start + 20_000) for part in (f"field:{number}", "value")))
        client.ask("HGETALL", "large")
        client.ask("DEL", "large")


def tour(watch, stage):
    """Everything that the panels show, and then every query of every panel and rule, and every line of the log."""
    began = time.time()
    distrust(stage.nodes[0])
    targets = [f"--http-target={node.http_address}" for node in stage.nodes]
    status = load(stage, stage.nodes, "--scenario=tour", *targets, "--rate=1500", "--duration=45s").process.wait(2 * PATIENCE)
    watch.prometheus.next_scrapes()
    prometheus = check_dashboards.Prometheus(f"http://{watch.prometheus.address}", window_seconds=int(time.time() - began), start=began, step=1)
    panels = check_dashboards.run(prometheus, ROOT / "grafana/dashboards", with_rules=True, verbose=False)
    failures = panels.failures + check_log_fields.faults_of_lines(sorted(stage.folder.glob("*/logs/*.ndjson")))
    return Verdict(status == 0 and not failures, f"the tour exited with {status}; {panels.passed} panel and rule checks passed; failed: {failures}")


# Stores of a node that has trouble; what is kept on disk would be refused as soon as the log fails.
STORES = {"small": ("MAXMEMORY", "2mb", "EVICTION", "lru"), "full": ("MAXMEMORY", "1mb"), "hot": ()}
TROUBLE = (
    ("--scenario=page-cache", "--store=small", "--rate=300", "--keys=1000", "--key-dist=uniform"),
    ("--scenario=write-heavy", "--store=full", "--rate=150", "--mix=set=1", "--value-size=16KB", "--preload=false"),
    ("--scenario=hot-key", "--store=hot", "--rate=3000", "--pipeline=16", "--mix=get=90,wrongtype=10"),
    # Writes more into the log than it has room for.
    ("--scenario=big-values", "--rate=100", "--mix=set=1", "--value-size=64KB", "--preload=false"),
)
CALLED = {
    "node-1": ("SnapshotFailing",),
    "node-3": ("NodeDown",),
    "troubled": (
        "HighErrorRatio", "ConnectionsNearLimit", "TelemetryDropping", "WritesRefused", "EvictingYoungKeys", "MissesOfEvictedKeys",
        "HotKey", "LogFailing", "CertificateEndsSoon", "CertificateEnds",
    ),
    "full": ("MemoryCritical",),
    # Alerts about all nodes of a cluster; these two have one of their own each.
    "troubles": ("CommandsFail",),
    "slowness": ("CommandsSlow",),
}


def faults(watch, stage):
    """A node of the cluster ends, another cannot write snapshots, a new one by itself has everything against it, and one is full and slow."""
    folder, healthy, stack, binary = stage.folder, stage.nodes[0], stage.stack, stage.options.binary
    # Files have 24 MB at the most; more is refused as by a full disk, instead of ending the process.
    cramped = ["sh", "-c", 'trap "" XFSZ; ulimit -f 49152; exec "$@"', "sh"]
    settings = {"max_connections": 300, "tracing_mode": "all", **certificate(folder, "troubled", 1)}
    watch.since = time.time()
    # Bound but not listening, so every span export is refused.
    collector = stack.enter_context(socket.socket())
    collector.bind(("127.0.0.1", 0))
    settings["otlp_endpoint"] = f"http://127.0.0.1:{collector.getsockname()[1]}"
    troubled = start(stage, [*cramped, binary], "troubled", settings)
    settings = {"memory_limit": "160MB", "persistence": "disabled", "value_compression": "no"}
    full = start(stage, [binary], "full", settings)
    for node, name, cluster in ((troubled, "troubled", "troubles"), (full, "full", "slowness")):
        watch.prometheus.add_target("hypercache", node.http_address, cluster=cluster, node=name)
        watch.prometheus.nodes.append(name)
    watch.prometheus.next_scrapes()
    with troubled.connect() as client:
        for name, rules in STORES.items():
            client.ask("STORE", "CREATE", name, "PERSISTENCE", "disabled", "VALUECOMPRESSION", "no", *rules)
    # Idle connections take over 80% of the limit. The load's cannot, because they close after a timeout or a WAL failure.
    for _ in range(241):
        stack.enter_context(troubled.connect()).ask("PING")
    for options in TROUBLE:
        load(stage, [troubled], *options, "--duration=20m")
    fill(full)
    # What writing has left behind goes back to the system, and whoever writes on takes that, too.
    options = ("--mix=slow=4,set=10", "--rate=14", "--keys=100000", "--value-size=64KB", "--preload=false")
    load(stage, [full], *options, "--duration=20m")
    block(healthy.folder / "data/snapshots")
    with healthy.connect() as client:
        # Some of these keys are its own.
        for number in range(100):
            client.ask("SET", f"changed:{number}", "yes")
    stage.nodes[2].kill()


def exemplars(watch):
    """Whether points of the service time lead to traces, where there are any."""
    series = watch.prometheus.get("query_exemplars", query="hypercache_command_duration_seconds_bucket", start=watch.since, end=time.time())
    traces = {one["labels"].get("trace_id") for found in series or [] for one in found["exemplars"]}
    return Verdict(bool(traces) and None not in traces, f"exemplars link to {len(traces)} traces")


def log_queries(stage):
    """Whether lines of all nodes are found by those who look for them."""
    if not (shutil.which("mvn") and shutil.which("java")):
        print("skipped: log queries: Maven or Java is not installed", flush=True)
        return Verdict(not os.environ.get("CI"), "the log queries need Maven and Java")
    node = stage.nodes[0]
    wait_until(lambda: (node.api.ask("/api/cluster") or {}).get("state") == "ok", "the cluster has failed over", PATIENCE)
    administer(node)
    # Each stream is written asynchronously.
    for stream, text in (("command", "HGETALL"), ("audit", "command-denied")):
        path = node.folder / f"logs/{stream}.ndjson"
        wait_until(lambda path=path, text=text: f'"{text}"'.encode() in path.read_bytes(), f"{text} is in the {stream} log", PATIENCE)
    faults = check_log_queries.faults_of(sorted(stage.folder.glob("*/logs/*.ndjson")))
    return Verdict(not faults, f"log lines that are not indexed, and log queries without results: {faults}")


def fill(node):
    """Writes until the process has no memory left."""
    with node.connect() as client, contextlib.suppress(Refused):
        for number in range(1000):
            client.ask("SET", f"large:{number}", "x" * (1 << 20))


def block(path):
    """Puts a file in the place of a folder."""
    # The node may create the directory again between the two steps.
    while not path.is_file():
        with contextlib.suppress(FileNotFoundError):
            path.rename(path.with_name(f"{path.name}.away-{time.monotonic_ns()}"))
        with contextlib.suppress(IsADirectoryError):
            path.write_text("")


async def run(stage):
    cluster = Cluster(stage.options.binary, stage.folder, Loopback(3), RULES, cluster=CLUSTER)
    stage.nodes = cluster.nodes
    for node in stage.nodes:
        node.variables |= variables({"max_memory": "320MB", "backup_schedule": "366d", "backup_destination": stage.folder / "backups"})
    stage.nodes[0].variables |= variables(certificate(stage.folder, "healthy", 90))
    stage.stack.enter_context(cluster).wait_until_whole(PATIENCE)
    watch = Watch(stage)
    stage.diagnose = watch.read
    steady = load(stage, stage.nodes, "--rate=200", "--duration=15s", "--keys=1000", "--max-errors=0")
    await stage.baseline(20)
    verdict = Verdict(steady.process.wait(PATIENCE) == 0, "the steady load must succeed") & tour(watch, stage)
    faults(watch, stage)
    await stage.event(PATIENCE, [f"^{alert} {about}:" for about, alerts in CALLED.items() for alert in alerts])
    return verdict & exemplars(watch) & log_queries(stage)


SCENARIO = Scenario("alerts", run, nodes=0, has_shop=False)
