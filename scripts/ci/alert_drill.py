#!/usr/bin/env python3
"""Tests the alert rules and dashboards with a real Prometheus, against nodes that are lightly loaded, busy, and failing.

Durations in the rules are shortened to a tenth, or a sixtieth for hours and days. Needs only Python's standard library.
"""

import argparse
import contextlib
import json
import os
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import check_dashboards
import check_log_fields
import check_log_queries
from cluster_state import Door, faults as cluster_faults
from local_server import Server, free_port
from resp_client import Refused

ROOT = pathlib.Path(__file__).resolve().parents[2]
# In a rule: `for: 15s`, `offset 3m`, `[5m]`.
TIME = re.compile(r"(for: |offset |\[)(\d+)([smhd])")
SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86400}
# Long windows shrink more, because an SLO alert needs a problem that fills a share of its window.
DIVISORS = {"s": 10, "m": 10, "h": 60, "d": 60}
# Within which an alert has to fire once its fault is there.
PATIENCE = 120
# A node that a busy machine stalls for a moment must not fail over: that would be a fault that the drill did not inject.
PATIENT = {"cluster": {"election_timeout": "3s"}}
RULES = {"snapshot_interval": "10s", "fsync_interval": "100ms"}


def shortened(rules):
    """Ranges need two samples at least, and there is one each second."""
    return TIME.sub(lambda match: f"{match[1]}{max(int(match[2]) * SECONDS[match[3]] // DIVISORS[match[3]], 3)}s", rules)


class Node(Server):
    """A node with settings from the environment, which is scraped as part of `cluster`."""

    def __init__(self, binary, folder, name, cluster, before=(), **settings):
        environment = [f"HYPERCACHE_{key.upper()}={value}" for key, value in {"node_id": name, **settings}.items()]
        command = [*before, "env", *environment, binary]
        super().__init__("hypercache", command, folder / name, mode="aof+snapshot", rules=RULES, sections=PATIENT)
        self.node, self.cluster = name, cluster


class Watch:
    """A Prometheus that reads the nodes each second."""

    def __init__(self, folder):
        self.folder, self.port = folder / "prometheus", free_port()
        self.url, self.process = f"http://127.0.0.1:{self.port}", None
        (self.folder / "rules").mkdir(parents=True)
        for path in (ROOT / "prometheus/rules").glob("*.yml"):
            (self.folder / "rules" / path.name).write_text(shortened(path.read_text()))

    def configure(self, nodes):
        own = {"targets": [f"127.0.0.1:{self.port}"]}
        targets = [{"targets": [node.http_address], "labels": {"cluster": node.cluster, "node": node.node}} for node in nodes]
        jobs = [{"job_name": "prometheus", "static_configs": [own]}, {"job_name": "hypercache", "static_configs": targets}]
        intervals = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        config = {"global": intervals, "rule_files": [str(self.folder / "rules/*.yml")], "scrape_configs": jobs}
        (self.folder / "prometheus.yml").write_text(json.dumps(config))

    def start(self, nodes):
        self.configure(nodes)
        options = [
            f"--config.file={self.folder / 'prometheus.yml'}", f"--storage.tsdb.path={self.folder / 'data'}",
            f"--web.listen-address=127.0.0.1:{self.port}", "--enable-feature=exemplar-storage", "--web.enable-lifecycle",
        ]
        with open(self.folder / "output", "ab") as output:
            self.process = subprocess.Popen(["prometheus", *options], stdout=output, stderr=output, stdin=subprocess.DEVNULL)
        wait_for("Prometheus is ready", lambda: self.ask("/-/ready", parse=False))
        self.await_scrapes(nodes)

    def add(self, nodes):
        self.configure(nodes)
        urllib.request.urlopen(urllib.request.Request(f"{self.url}/-/reload", method="POST"), timeout=PATIENCE).close()
        self.await_scrapes(nodes)

    def await_scrapes(self, nodes):
        """Waits until each node has been scraped after this call. Prometheus takes seconds to pick up new targets."""
        query, names = f"timestamp(hypercache_build_info) > {time.time()}", {node.node for node in nodes}
        wait_for("Prometheus has scraped every node", lambda: names <= {labels["node"] for labels in self.series(query) or []})

    def ask(self, path, parse=True):
        try:
            with urllib.request.urlopen(self.url + path, timeout=10) as answer:
                return json.load(answer)["data"] if parse else True
        except OSError:
            return None

    def series(self, query):
        """The labels of each series in the result; `None` if Prometheus did not respond."""
        data = self.ask("/api/v1/query?" + urllib.parse.urlencode({"query": query}))
        return data and [one["metric"] for one in data["result"]]

    def fired(self, since):
        """(alert, node or cluster) for each alert that fired after `since`. Reads the history, because polling can miss a short one."""
        found = self.series(f'max_over_time(ALERTS{{alertstate="firing"}}[{int(time.time() - since) + 1}s])')
        if found is None:
            raise SystemExit("FAIL  Prometheus does not respond")
        return {(labels["alertname"], labels.get("node", labels.get("cluster"))) for labels in found}

    def end(self):
        if self.process:
            self.process.terminate()
            self.process.wait(30)


def wait_for(what, condition, limit=PATIENCE):
    deadline = time.monotonic() + limit
    while not (found := condition()):
        if time.monotonic() >= deadline:
            raise SystemExit(f"FAIL  timed out after {limit} seconds waiting until: {what}")
        time.sleep(0.25)
    print(f"ok    {what}", flush=True)
    return found


def load(binary, *options):
    return subprocess.Popen([binary, "--quiet", "--connections=8", *options], stdin=subprocess.DEVNULL)


def quiet(watch, loadgen, nodes):
    """Commands that succeed are no reason for an alert."""
    targets = [f"--target={node.address}" for node in nodes]
    began = time.time()
    # The timeout counts from a request's scheduled start, so the default is too short on a busy machine.
    options = ["--connections=8", "--rate=200", "--duration=15s", "--timeout=20s", "--keys=1000", "--max-errors=0"]
    steady = subprocess.run([loadgen, *targets, *options], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    # Where the machine has something else to do, commands are slow, and that alert is right.
    fired = {(alert, about) for alert, about in watch.fired(began) if alert != "CommandsSlow"}
    if steady.returncode or fired:
        print(steady.stdout, steady.stderr, flush=True)
        raise SystemExit(f"FAIL  healthy cluster: loadgen exited with status {steady.returncode}, alerts fired: {sorted(fired, key=str)}")
    print("ok    no alert fires on a healthy cluster", flush=True)


def certificate(folder, name, days):
    """Settings with a new certificate for a node."""
    made = [ROOT / "scripts/certs.sh", "--folder", folder / "certificates", "--days", str(days), name]
    subprocess.run(made, stdout=subprocess.DEVNULL, check=True)
    return {f"tls_{part}_file": folder / f"certificates/{name}.{end}" for part, end in (("cert", "crt"), ("key", "key"))}


def distrust(node):
    """Connects as a client that does not know who has signed the node's certificate."""
    with socket.create_connection(("127.0.0.1", node.port), 10) as plain, contextlib.suppress(ssl.SSLCertVerificationError):
        ssl.create_default_context().wrap_socket(plain, server_hostname="localhost")
        raise SystemExit("FAIL  the TLS client trusted a certificate from an unknown CA")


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


def tour(watch, loadgen, nodes):
    """Everything that the panels show, and then every query of every panel and rule, and every line of the log."""
    began = time.time()
    distrust(nodes[0])
    targets = [f"--target={node.address}" for node in nodes] + [f"--http-target={node.http_address}" for node in nodes]
    if status := load(loadgen, "--scenario=tour", *targets, "--rate=1500", "--duration=45s", "--timeout=20s").wait():
        raise SystemExit(f"FAIL  the loadgen tour exited with status {status}")
    watch.await_scrapes(nodes)
    prometheus = check_dashboards.Prometheus(watch.url, window_seconds=int(time.time() - began), start=began, step=1)
    check = check_dashboards.run(prometheus, ROOT / "grafana/dashboards", with_rules=True, verbose=False)
    lines = [path for node in nodes for path in (node.folder / "logs").glob("*.ndjson")]
    failures = check.failures + check_log_fields.faults_of_lines(lines)
    for failure in failures:
        print(f"FAIL  {failure}")
    print(f"{'FAIL ' if failures else 'ok   '} after the tour: {check.passed} panel and rule checks passed", flush=True)
    return not failures


def together(*names):
    """Settings for nodes of these names, by which they find each other and form one cluster."""
    gossip = [f"127.0.0.1:{free_port(socket.SOCK_DGRAM)}" for _ in names]
    common = {"cluster_enabled": "true", "cluster_expect": len(names), "cluster_seeds": ",".join(gossip)}
    own = {"cluster_addr": "127.0.0.1:0", "rpc_addr": "127.0.0.1:0", "replication_factor": 2}
    return {name: {**common, **own, "gossip_addr": address} for name, address in zip(names, gossip)}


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
    "healthy": ("SnapshotFailing",),
    "gone": ("NodeDown",),
    "troubled": (
        "HighErrorRatio", "ConnectionsNearLimit", "TelemetryDropping", "WritesRefused", "EvictingYoungKeys", "MissesOfEvictedKeys",
        "HotKey", "LogFailing", "CertificateEndsSoon", "CertificateEnds",
    ),
    "full": ("MemoryCritical",),
    # Alerts about all nodes of a cluster; these two have one of their own each.
    "troubles": ("CommandsFail",),
    "slowness": ("CommandsSlow",),
}


def faults(watch, loadgen, binary, folder, nodes):
    """A node of the cluster ends, another cannot write snapshots, a new one by itself has everything against it, and one is full and slow.
    Whether each alert was called that should be."""
    # Files have 24 MB at the most; more is refused as by a full disk, instead of ending the process.
    cramped = ["sh", "-c", 'trap "" XFSZ; ulimit -f 49152; exec "$@"', "sh"]
    settings = {"max_connections": 300, "tracing_mode": "all", **certificate(folder, "troubled", 1)}
    began = time.time()
    with contextlib.ExitStack() as stack:
        # Bound but not listening, so every span export is refused.
        collector = stack.enter_context(socket.socket())
        collector.bind(("127.0.0.1", 0))
        settings["otlp_endpoint"] = f"http://127.0.0.1:{collector.getsockname()[1]}"
        troubled = stack.enter_context(Node(binary, folder, "troubled", "troubles", before=cramped, **settings))
        full = stack.enter_context(Node(binary, folder, "full", "slowness", memory_limit="160MB", persistence="disabled", value_compression="no"))
        for node in (troubled, full):
            node.wait_until_ready()
        watch.add([*nodes, troubled, full])
        with troubled.connect() as client:
            for name, rules in STORES.items():
                client.ask("STORE", "CREATE", name, "PERSISTENCE", "disabled", "VALUECOMPRESSION", "no", *rules)
        # Idle connections take over 80% of the limit. The load's cannot, because they close after a timeout or a WAL failure.
        for _ in range(241):
            stack.enter_context(troubled.connect()).ask("PING")
        for options in TROUBLE:
            run(stack, loadgen, troubled, *options)
        fill(full)
        # What writing has left behind goes back to the system, and whoever writes on takes that, too.
        run(stack, loadgen, full, "--rate=14", "--mix=slow=4,set=10", "--keys=100000", "--value-size=64KB", "--preload=false")
        block(nodes[0].folder / "data/snapshots")
        with nodes[0].connect() as client:
            # Some of these keys are its own.
            for number in range(100):
                client.ask("SET", f"changed:{number}", "yes")
        nodes[-1].kill()
        wanted = {(alert, about) for about, alerts in CALLED.items() for alert in alerts}
        deadline = time.monotonic() + PATIENCE
        while wanted and time.monotonic() < deadline:
            for alert in sorted(wanted & watch.fired(began)):
                print(f"ok    {alert[0]} fires for {alert[1]}", flush=True)
                wanted.remove(alert)
            time.sleep(0.5)
    for alert, about in sorted(wanted):
        print(f"FAIL  {alert} did not fire for {about}")
    return has_exemplars(watch, began) and not wanted


def has_exemplars(watch, since):
    """Whether points of the service time lead to traces, where there are any."""
    query = f"query=hypercache_command_duration_seconds_bucket&start={since}&end={time.time()}"
    series = watch.ask(f"/api/v1/query_exemplars?{query}") or []
    traces = {one["labels"].get("trace_id") for found in series for one in found["exemplars"]}
    print(f"{'ok   ' if traces else 'FAIL '} exemplars link to {len(traces)} traces", flush=True)
    return bool(traces) and None not in traces


def log_queries(folder, node):
    """Whether lines of all nodes are found by those who look for them."""
    if not (shutil.which("mvn") and shutil.which("java")):
        required = bool(os.environ.get("CI"))
        print(f"{'FAIL ' if required else 'skipped:'} log queries: Maven or Java is not installed", flush=True)
        return not required
    wait_for("the cluster has failed over", lambda: (Door(f"http://{node.http_address}").ask("/api/cluster") or {}).get("state") == "ok")
    administer(node)
    # Each stream is written asynchronously.
    for stream, text in (("command", "HGETALL"), ("audit", "command-denied")):
        path = node.folder / f"logs/{stream}.ndjson"
        wait_for(f"{text} is in the {stream} log", lambda path=path, text=text: f'"{text}"'.encode() in path.read_bytes())
    faults = check_log_queries.faults_of(sorted(folder.glob("*/logs/*.ndjson")))
    for fault in faults:
        print(f"FAIL  {fault}")
    print(f"{'FAIL ' if faults else 'ok   '} log lines are indexed and every log query finds results", flush=True)
    return not faults


def run(stack, loadgen, node, *options):
    """Load that ends with `stack`."""
    process = load(loadgen, f"--target={node.address}", "--duration=20m", "--timeout=20s", *options)
    stack.callback(process.wait)
    stack.callback(process.terminate)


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


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("--node", required=True, help="path of the hypercache binary")
    parser.add_argument("--loadgen", required=True, help="path of the loadgen binary")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="hypercache-drill.") as name, contextlib.ExitStack() as stack:
        folder = pathlib.Path(name)
        watch = Watch(folder)
        stack.callback(watch.end)
        cluster = together("healthy", "other", "gone")
        cluster["healthy"] |= certificate(folder, "healthy", 90)
        common = {"max_memory": "320MB", "log_keys": "plain", "backup_schedule": "366d", "backup_destination": folder / "backups"}
        starting = (Node(options.node, folder, name, "hypercache", **common, **own) for name, own in cluster.items())
        nodes = [stack.enter_context(node) for node in starting]
        for node in nodes:
            node.wait_until_ready()
        doors = [Door(f"http://{node.http_address}") for node in nodes]
        wait_for("all replicas are in sync", lambda: not cluster_faults(doors))
        watch.start(nodes)
        quiet(watch, options.loadgen, nodes)
        complete = tour(watch, options.loadgen, nodes)
        called = faults(watch, options.loadgen, options.node, folder, nodes)
        found = log_queries(folder, nodes[0])
    return 0 if complete and called and found else 1


if __name__ == "__main__":
    sys.exit(main())
