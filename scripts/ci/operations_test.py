"""Runs the operator scripts as the manual shows them, against real nodes on their default ports.

Each test uses a copy of the scripts in a temporary directory, inside private network and PID namespaces.
cargo, docker and Elasticsearch are mocks; scripts/test.sh smoke-compose covers real containers. Uses a debug
build unless BINARY and LOADGEN name binaries. Requires curl, redis-cli, bsdtar, perl, ip and unshare.
"""

import http.server
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import unittest

import macos_like
from harness.api import Api
from harness.health import fault
from harness.network import apart
from harness.wait import wait_until

ROOT = pathlib.Path(__file__).resolve().parents[2]
KEYS = 1000
CARGO = """case $1 in
  build) ;;
  run) shift 5; exec target/release/loadgen "$@" ;;
  *) exit 1 ;;
esac"""
# Records its arguments, and reports that every service is up and every volume exists.
DOCKER = """echo "$*" >>docker.calls
case "$*" in
  'compose ps --all'*elasticsearch-setup) echo 'exited  0' ;;
  'compose ps --all'*) echo 'running healthy 0' ;;
  'volume ls'*) echo "hypercache_${7##*=}" ;;
esac"""
NODES = "node-1 node-2 node-3"
MONITOR = "prometheus tempo tempo-trim elasticsearch elasticsearch-setup elasticsearch-trim filebeat grafana"


def redis(port, *commands):
    text = "".join(f"{command}\n" for command in commands)
    return subprocess.check_output(["redis-cli", "-p", str(port)], input=text, text=True, timeout=60).splitlines()


def wait_until_settled(*ports):
    def is_settled(api):
        return not fault(api) and not api.get("/api/cluster")["misplaced"]

    wait_until(lambda: all(is_settled(Api(f"http://127.0.0.1:{port}")) for port in ports), "the cluster has settled")


class Checkout(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="hypercache-operations-")))
        for directory in ("scripts", "configs"):
            shutil.copytree(ROOT / directory, self.root / directory)
        subprocess.run(["chmod", "-R", "a+rX", self.root / "configs"], check=True)
        macos_like.reject_empty_arrays(self.root / "scripts")
        (self.root / "target/release").mkdir(parents=True)
        (self.root / "target/release/hypercache").symlink_to(os.environ["BINARY"])
        (self.root / "target/release/loadgen").symlink_to(os.environ["LOADGEN"])
        (self.root / "tools").mkdir()
        self.mock("cargo", CARGO)
        self.mock("docker", "exit 1")
        ignored = ("HYPERCACHE_", "OTEL_", "CARGO_", "ELASTICSEARCH_", "PYTHONPATH")
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith(ignored)}
        self.environment["PATH"] = f"{self.root}/tools:{os.environ['PATH']}"
        self.addCleanup(self.sh, "./scripts/build-and-run.sh stop")

    def mock(self, name, script):
        (self.root / "tools" / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.root / "tools" / name).chmod(0o755)

    def shell(self, line):
        options = {"cwd": self.root, "env": self.environment, "stdin": subprocess.DEVNULL, "timeout": 180}
        return subprocess.run(["bash", "-ec", line], capture_output=True, text=True, check=False, **options)

    def sh(self, line):
        result = self.shell(line)
        self.assertEqual(result.returncode, 0, f"{line}\n{result.stdout}{result.stderr}")
        return result.stdout.strip()

    def fails(self, line, message):
        result = self.shell(line)
        self.assertNotEqual(result.returncode, 0, line)
        self.assertIn(message, result.stdout + result.stderr)

    def start_cluster(self):
        self.sh("./scripts/build-and-run.sh cluster")
        wait_until_settled(9080, 9081, 9082)

    def fill(self, port, value):
        # Pipelined: on a busy machine, one round trip per key can exceed the timeout.
        text = "".join(f"SET key:{n} {value}{n}\r\n" for n in range(KEYS))
        report = subprocess.check_output(["redis-cli", "-p", str(port), "--pipe"], input=text, text=True, timeout=60)
        self.assertIn(f"errors: 0, replies: {KEYS}", report)

    def assert_keys(self, port, value):
        found = redis(port, "MGET " + " ".join(f"key:{n}" for n in range(KEYS)))
        self.assertEqual(sum(one == f"{value}{n}" for n, one in enumerate(found)), KEYS)


class Backups(Checkout):
    def test_a_cluster_backup_restores_every_key(self):
        self.start_cluster()
        self.fill(8081, "old")
        redis(8080, "STORE CREATE single SHARDED YES REPLICAS 1 PERSISTENCE aof+snapshot")
        wait_until(lambda: all("single" in redis(port, "STORE LIST") for port in (8080, 8081, 8082)), "it exists")
        wait_until_settled(9080, 9081, 9082)
        self.assertEqual(redis(8080, "SELECT single", *(f"SET one:{n} {n}" for n in range(100))), ["OK"] * 101)
        archive = self.sh("./scripts/backup-persistence.sh")
        self.assertEqual(list(self.root.glob("data/*/backups/*")), [])
        self.fill(8082, "new")
        self.fails(f"./scripts/restore-persistence.sh {archive}", "a running node is using")
        self.fails("./scripts/clean-persistence.sh --all", "a running node is using")
        self.sh("./scripts/build-and-run.sh stop")
        self.sh("tar -czf backup.tar.gz data/")
        self.sh("tar -czf partial.tar.gz data/node-1 data/node-2")
        self.fails("./scripts/restore-persistence.sh partial.tar.gz", "only part of a cluster")
        self.fails(f"./scripts/restore-persistence.sh {archive} --data-dir one", "several nodes")

        # Over newer data.
        self.sh(f"./scripts/restore-persistence.sh {archive}")
        self.assertEqual(len(list(self.root.glob("data/*/replaced-*/manifest.json"))), 3)
        self.start_cluster()
        for port in (8080, 8081, 8082):
            self.assert_keys(port, "old")
        found = redis(8082, "SELECT single", *(f"GET one:{n}" for n in range(100)))
        self.assertEqual(found, ["OK", *map(str, range(100))])
        self.sh("./scripts/build-and-run.sh stop")

        # Into nothing, from tar's archive.
        self.sh("./scripts/clean-persistence.sh --all")
        self.assertEqual(list(self.root.glob("data/node-*")), [])
        self.sh("mv backup.tar.gz backup-20250822.tar.gz; ./scripts/restore-persistence.sh backup-20250822.tar.gz")
        self.start_cluster()
        self.assert_keys(8080, "new")
        self.sh("./scripts/backup-persistence.sh --output single.tar.gz --single")
        self.sh("./scripts/restore-persistence.sh single.tar.gz --data-dir one")

        self.sh('kill "$(cat data/run/node-3.pid)"')
        wait_until(lambda: "node-3 is not running" in self.sh("./scripts/build-and-run.sh status"), "node-3 exits")
        self.fails("./scripts/backup-persistence.sh --output short.tar.gz", "the cluster")
        # The store is sharded, so every node has the only replica of some keys.
        self.fails("./scripts/backup-persistence.sh --output short.tar.gz --single", "no backup was made")
        self.assertEqual(list(self.root.glob("short.tar.gz*")), [])

    def test_archives_of_single_cluster_nodes_restore_into_empty_directories(self):
        self.start_cluster()
        self.fill(8080, "old")
        two = "./scripts/backup-persistence.sh --output all.tar.gz --url 127.0.0.1:9080 --url 127.0.0.1:9081"
        self.fails(two, "give each with --url")
        self.assertIn("data/node-3/manifest.json", self.sh(f"{two} --url 127.0.0.1:9082; tar -tzf all.tar.gz"))
        for n in (1, 2, 3):
            self.sh(f"./scripts/backup-persistence.sh --url http://127.0.0.1:{9079 + n} --output {n}.tar.gz")
        self.sh("./scripts/build-and-run.sh stop; rm -r data")
        self.fails("./scripts/restore-persistence.sh 2.tar.gz", "only part of a cluster")
        for n in (1, 2, 3):
            self.sh(f"./scripts/restore-persistence.sh {n}.tar.gz --data-dir data/node-{n}")
        self.start_cluster()
        self.assert_keys(8081, "old")

    def test_a_standalone_backup_restores_every_key(self):
        self.fails("./scripts/backup-persistence.sh", "no node is running")
        self.sh("./scripts/build-and-run.sh run node-1")
        self.fill(8080, "old")
        archive = self.sh("./scripts/backup-persistence.sh")
        self.fill(8080, "new")
        self.sh("./scripts/build-and-run.sh stop; tar -czf backup.tar.gz data/")
        for restore, value in [(archive, "old"), ("backup.tar.gz --data-dir data/node-1 --force", "new")]:
            self.sh(f"./scripts/restore-persistence.sh {restore}; ./scripts/build-and-run.sh run node-1")
            self.assert_keys(8080, value)
            self.sh("./scripts/build-and-run.sh stop")

    def test_a_damaged_node_stops_the_restore_of_all(self):
        self.sh("./scripts/build-and-run.sh run node-1; ./scripts/build-and-run.sh run node-2")
        self.fill(8081, "old")
        self.sh("curl -fsS -X POST http://localhost:9081/api/admin/snapshot")
        self.sh("./scripts/backup-persistence.sh --output good.tar.gz; ./scripts/build-and-run.sh stop")
        self.sh("tar -czf plain.tar.gz data/")
        fingerprint = "find data -type f | sort | xargs sha256sum"
        before = self.sh(fingerprint)
        for source, damage, message in [
            ("good", "rm -r data/node-2", "node-2 is missing"),
            ("good", "rm data/node-2/checksums.sha256", "corrupt or incomplete"),
            ("good", "truncate -s -1 data/node-2/log/*/*", "corrupt or incomplete"),
            ("plain", "rm data/node-2/manifest*", "has no manifest.json"),
            ("plain", "truncate -s 20 data/node-2/snapshots/*; rm data/node-2/log/*/*", "cannot restore node-2"),
            ("plain", "rm -r data/node-*", "no persisted data"),
        ]:
            self.sh(f"rm -rf x; mkdir x; cd x; tar -xzf ../{source}.tar.gz; {damage}; tar -czf ../bad.tar.gz *")
            self.fails("./scripts/restore-persistence.sh bad.tar.gz", message)
        self.sh("head -c 2000 good.tar.gz >cut.tar.gz")
        self.fails("./scripts/restore-persistence.sh cut.tar.gz", "cannot unpack")
        self.sh("./scripts/restore-persistence.sh good.tar.gz --dry-run")
        self.assertEqual(self.sh(fingerprint), before)

    def test_keys_without_persistence_are_not_left_out_silently(self):
        self.sh("./scripts/build-and-run.sh run node-1")
        redis(8080, "STORE CREATE scratch PERSISTENCE disabled")
        redis(8080, "SELECT scratch", "SET a 1", "ACL SETUSER saver on >secret +save")
        self.sh("./scripts/backup-persistence.sh --output all.tar.gz; echo secret >password")
        self.fails("./scripts/backup-persistence.sh --output x.tar.gz --url http://127.0.0.1:9080 "
                   "--user saver --password-file password", "store scratch")
        self.assertEqual(list(self.root.glob("x.tar.gz*")), [])
        self.sh("./scripts/build-and-run.sh stop")
        self.fails("./scripts/restore-persistence.sh all.tar.gz", "store scratch")
        self.sh("./scripts/restore-persistence.sh all.tar.gz --persistent-only; ./scripts/build-and-run.sh run node-1")
        self.sh("./scripts/restore-persistence.sh all.tar.gz --running")
        self.assertEqual(redis(8080, "SELECT scratch", "GET a"), ["OK", "1"])

    def test_the_flags_that_a_refused_restore_suggests_work(self):
        self.sh("./scripts/build-and-run.sh run node-1")
        redis(8080, "MSET a old b old c old")
        self.sh("./scripts/backup-persistence.sh --output all.hcb; ./scripts/backup-persistence.sh --output all.tar.gz")
        redis(8080, "DEL b c", "MSET a new d new")
        self.fails("./scripts/restore-persistence.sh all.hcb", "--merge to add to them, or --replace")
        self.fails("./scripts/restore-persistence.sh all.hcb --overwrite", "--merge")
        self.fails("./scripts/restore-persistence.sh all.hcb --merge --force", "cannot be used with")
        for arguments, expected in [
            ("all.hcb --merge --dry-run", ["new", "", "", "new"]),
            ("all.hcb --merge --store default --match '[ab]*'", ["new", "old", "", "new"]),
            ("all.tar.gz --merge", ["new", "old", "old", "new"]),
            ("all.hcb --merge --overwrite", ["old", "old", "old", "new"]),
            ("all.hcb --replace --allow-partial", ["old", "old", "old", ""]),
        ]:
            self.sh(f"./scripts/restore-persistence.sh {arguments}")
            self.assertEqual(redis(8080, "MGET a b c d"), expected, arguments)

    def test_a_backup_restores_into_running_nodes_of_another_shape(self):
        self.start_cluster()
        self.fill(8081, "old")
        self.sh("./scripts/backup-persistence.sh --output all.hcb; ./scripts/backup-persistence.sh --output all.tar.gz")
        self.fill(8081, "new")
        self.fails("./scripts/restore-persistence.sh all.hcb", "already has")
        self.fails("./scripts/restore-persistence.sh all.hcb --data-dir one", "running nodes")
        self.sh("./scripts/restore-persistence.sh all.hcb --force")
        self.assert_keys(8082, "old")
        self.sh("./scripts/build-and-run.sh stop; rm -r data; ./scripts/build-and-run.sh run node-1")
        self.sh("./scripts/restore-persistence.sh all.tar.gz --url http://127.0.0.1:9080")
        self.assert_keys(8080, "old")
        self.sh("./scripts/build-and-run.sh run node-2")
        self.fails("./scripts/backup-persistence.sh --output two.hcb", "not one cluster")


class BackupsWithBsdPrograms(Checkout):
    def setUp(self):
        super().setUp()
        macos_like.install_programs(self.root / "tools")
        self.environment["PATH"] = str(self.root / "tools")

    test_cluster = Backups.test_a_cluster_backup_restores_every_key
    test_standalone = Backups.test_a_standalone_backup_restores_every_key
    test_running_node = Backups.test_keys_without_persistence_are_not_left_out_silently


class LocalNodes(Checkout):
    def test_logs_load_and_cleanup(self):
        self.fails("./scripts/generate-dashboard-load.sh", "no node is listening")
        self.sh("./scripts/build-and-run.sh run node-1")
        self.fails("./scripts/build-and-run.sh cluster", "running standalone")
        wait_until(lambda: '"service.node.name":"node-1"' in self.sh("cat logs/*.log"), "the node has logged")
        self.sh("test data/run/node-1.out -ef logs/node-1.log; test -s logs/node-1/node.ndjson")

        options = {"cwd": self.root, "env": self.environment, "stdout": subprocess.DEVNULL}
        with subprocess.Popen(["./scripts/generate-dashboard-load.sh"], **options) as load:
            try:
                wait_until(lambda: load.poll() is not None or int(redis(8080, "DBSIZE")[0]) > 0, "the load begins")
                self.assertIsNone(load.poll())
            finally:
                load.send_signal(signal.SIGINT)

        self.sh("./scripts/build-and-run.sh stop")
        self.fails("./scripts/clean-persistence.sh", "Nothing was deleted")
        self.fails("echo n | ./scripts/clean-persistence.sh --all", "Nothing was deleted")
        self.sh("test -d data/node-1; ./scripts/clean-persistence.sh --all --logs")
        self.assertEqual([*self.root.glob("data/node-*"), *self.root.glob("logs/*")], [])


class Containers(Checkout):
    def calls(self, line):
        self.mock("docker", DOCKER)
        self.sh(f"rm -f docker.calls; {line}")
        calls = (self.root / "docker.calls").read_text().replace("hypercache_", "").splitlines()
        return [call for call in calls if call.startswith(("compose up", "volume rm"))]

    def test_start_system_flags(self):
        everything = f"compose up --detach --build {NODES} {MONITOR}"
        data = "volume rm node-1-data node-2-data node-3-data"
        wipe = f"{data} node-logs prometheus-data tempo-data elasticsearch-data filebeat-data grafana-data"
        for flags, expected in {
            "": [everything],
            "--all": [everything],
            "--cluster": [f"compose up --detach --build {NODES}"],
            "--monitor": [f"compose up --detach {MONITOR}"],
            "--clean": [wipe, everything],
            "--clean --all": [wipe, everything],
        }.items():
            self.assertEqual(self.calls(f"./scripts/start-system.sh {flags}"), expected, flags)
        self.assertEqual(self.calls("./scripts/clean-persistence.sh --all"), [data])

    def test_clean_elasticsearch_deletes_each_data_stream(self):
        streams, deleted = ["logs-hypercache.audit-default", "logs-hypercache.node-default"], []

        class Elasticsearch(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.send_response(200)
                self.end_headers()
                self.wfile.write(json.dumps({"data_streams": [{"name": name} for name in streams]}).encode())

            def do_DELETE(self):
                deleted.append(self.path)
                self.do_GET()

            def log_message(self, *_):
                pass

        self.fails("./scripts/clean-elasticsearch.sh", "cannot list the data streams")
        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", 9200), Elasticsearch))
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        self.fails("echo n | ./scripts/clean-elasticsearch.sh", "Nothing was deleted")
        self.assertEqual(deleted, [])
        self.sh("./scripts/clean-elasticsearch.sh")
        self.assertEqual(deleted, [f"/_data_stream/{name}" for name in streams])


def main():
    if sys.argv[1:2] == ["--inside"]:
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
    prefix = apart()
    if prefix is None:
        sys.exit("error: this machine does not allow network namespaces")
    build = '. scripts/lib/programs.sh; realpath "$node" "$loadgen"'
    binary, loadgen = subprocess.check_output(["bash", "-euc", build], cwd=ROOT, text=True).splitlines()
    command = [*prefix, sys.executable, __file__, "--inside", *sys.argv[1:]]
    environment = {**os.environ, "BINARY": binary, "LOADGEN": loadgen}
    sys.exit(subprocess.run(command, env=environment, timeout=15 * 60, check=False).returncode)


if __name__ == "__main__":
    main()
