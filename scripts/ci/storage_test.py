"""Adds up the Compose stack's limits on disk space, and tests the scripts that enforce two of them."""

import fnmatch
import http.server
import json
import os
import pathlib
import re
import subprocess
import tempfile
import threading
import unittest
import urllib.parse

from compose_test import MIB, ROOT, load

BUDGET_GB = 10
HISTORY_MB = 64
# docs/sizing.md: three snapshots, and the WAL since the previous one. With zstd, a snapshot is no larger
# than its data in memory.
DISK_PER_DATA_BYTE = 5
LOG_STREAMS = 3
# What no setting limits: Elasticsearch's merges, Tempo's blocks awaiting deletion, Prometheus's compactions,
# Filebeat's registry and Grafana's database.
ALLOWANCE_MB = 512
VOLUMES = {
    *("node-1-data", "node-2-data", "node-3-data", "node-logs", "cluster-secret"),
    *("elasticsearch-data", "tempo-data", "prometheus-data", "filebeat-data", "grafana-data"),
}


def megabytes(size):
    number, unit = re.fullmatch(r"(\d+)([MG])B?", size.upper()).groups()
    return int(number) * (1024 if unit == "G" else 1)


def setting(file, name):
    (value,) = re.findall(rf"^ *{name}: (\S+)$", (ROOT / file).read_text(), re.M)
    return value


def limits(services):
    """Each part's limit in MB, by its name in docs/reference/resources.md."""
    nodes = [service["environment"] for name, service in services.items() if name.startswith("node-")]
    file_sizes = [megabytes(node["HYPERCACHE_LOG_MAX_FILE_SIZE"]) for node in nodes]
    files = LOG_STREAMS * int(setting("configs/node1-config.yaml", "max_files"))
    streams = services["elasticsearch-trim"]["environment"]
    flags = dict(flag.partition("=")[::2] for flag in services["prometheus"]["command"])
    containers = [service["logging"]["options"] for service in services.values()]
    return {
        "Nodes' data": sum(DISK_PER_DATA_BYTE * megabytes(node["HYPERCACHE_MAX_MEMORY"]) for node in nodes),
        "Replication spools": sum(megabytes(node["HYPERCACHE_CLUSTER_SPOOL_MAX_SIZE"]) for node in nodes),
        "Nodes' history": HISTORY_MB * len(nodes),
        "Nodes' log files": files * sum(file_sizes),
        "Rotated files that Filebeat holds open": int(setting("filebeat.yml", "harvester_limit")) * max(file_sizes),
        "Command log": int(streams["COMMAND_LOG_MB"]),
        "Node log": int(streams["NODE_LOG_MB"]),
        "Audit log": int(streams["AUDIT_LOG_MB"]),
        "Failure stores": LOG_STREAMS * int(streams["FAILURE_STORE_MB"]),
        "Traces": int(services["tempo-trim"]["environment"]["TRACES_MB"]),
        "Metrics": megabytes(flags["--storage.tsdb.retention.size"]),
        "Container logs": sum(megabytes(one["max-size"]) * int(one["max-file"]) for one in containers),
        "Working space": ALLOWANCE_MB,
    }


class Budget(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        unset = dict.fromkeys(("COMMAND_LOG_MB", "NODE_LOG_MB", "AUDIT_LOG_MB", "TRACES_MB"), "")
        cls.services = load("docker-compose.yml", **unset)

    def test_the_limits_add_up_to_about_the_budget(self):
        self.assertLessEqual(sum(limits(self.services).values()) / 1024, BUDGET_GB * 1.05)

    def test_the_documented_limits_are_the_configured_ones(self):
        page = (ROOT / "docs/reference/resources.md").read_text()
        section = page.split("### The Compose stack\n")[1].split("\n## ")[0]
        rows = re.findall(r"^\| ([^|]+) \| ([\d,]+) \|", section, re.M)
        configured = limits(self.services)
        documented = {name: int(size.replace(",", "")) for name, size in rows}
        self.assertEqual(documented, {**configured, "Total": sum(configured.values())})

    def test_the_data_files_are_compressed_like_the_values_in_memory(self):
        nodes = [service["environment"] for name, service in self.services.items() if name.startswith("node-")]
        self.assertEqual({node.get("HYPERCACHE_PERSISTENCE_COMPRESSION") for node in nodes}, {"zstd"})

    def test_every_volume_is_counted(self):
        mounts = [mount for service in self.services.values() for mount in service.get("volumes", [])]
        self.assertEqual({mount["source"] for mount in mounts if not mount.get("read_only")}, VOLUMES)

    def test_the_disk_watermarks_are_on_and_absolute(self):
        prefix = "cluster.routing.allocation.disk."
        settings = self.services["elasticsearch"]["environment"]
        self.assertNotIn(f"{prefix}threshold_enabled", settings)
        sizes = [megabytes(settings[f"{prefix}watermark.{name}"]) for name in ("low", "high", "flood_stage")]
        self.assertEqual(sizes, sorted(sizes, reverse=True))

    def test_a_red_cluster_does_not_keep_the_trim_job_from_starting(self):
        self.assertNotIn("wait_for_status", " ".join(self.services["elasticsearch"]["healthcheck"]["test"]))


def trim(component, **variables):
    command = ["bash", ROOT / component / "trim.sh"]
    return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=60)


def index(stream, generation, kind="ds"):
    return f".{kind}-logs-hypercache.{stream}-default-2026.01.01-{generation:06}"


class ElasticsearchTrim(unittest.TestCase):
    def run_on(self, sizes, refused=(), **variables):
        """Returns the exit status and the changes that were requested. `sizes` has each index's MB, or None."""
        changes = []

        class Handler(http.server.BaseHTTPRequestHandler):
            def reply(self, body=""):
                self.send_response(500 if self.command in refused else 200)
                self.end_headers()
                self.wfile.write(body.encode())

            def do_GET(self):
                pattern = urllib.parse.urlsplit(self.path).path.removeprefix("/_cat/indices").lstrip("/")
                names = sorted(sizes, reverse=True)
                # Elasticsearch lists a failure store's indices only if the request has no pattern.
                if pattern:
                    names = [name for name in fnmatch.filter(names, pattern) if not name.startswith(".fs-")]
                self.reply("".join(f"{name} {sizes[name] * MIB if sizes[name] else ''}\n" for name in names))

            def do_DELETE(self):
                changes.append(f"{self.command} {self.path[1:].removesuffix('?wait_for_active_shards=0')}")
                self.reply()

            do_POST = do_DELETE

            def log_message(self, *_):
                pass

        with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
            threading.Thread(target=server.serve_forever, args=(0.01,)).start()
            settings = {"COMMAND_LOG_MB": "80", "NODE_LOG_MB": "80", "AUDIT_LOG_MB": "80", "FAILURE_STORE_MB": "8"}
            url = f"http://127.0.0.1:{server.server_port}"
            try:
                return trim("elasticsearch", ELASTICSEARCH_URL=url, **settings | variables).returncode, changes
            finally:
                server.shutdown()

    def test_only_the_oldest_indices_of_the_stream_over_its_limit_are_deleted(self):
        sizes = {index("command", number): size for number, size in enumerate([1, 30, 40, 35, 5], 1)}
        sizes |= {index("node", 1): 70, index("node", 2): None, index("audit", 1): 9}
        self.assertEqual(self.run_on(sizes), (0, [f"DELETE {index('command', 2)}", f"DELETE {index('command', 1)}"]))

    def test_a_large_write_index_is_rolled_over_and_not_deleted(self):
        stream = "POST logs-hypercache.node-default"
        self.assertEqual(
            self.run_on({index("node", 1): 500, index("node", 1, "fs"): 1}),
            (0, [f"{stream}/_rollover", f"{stream}::failures/_rollover"]),
        )

    def test_a_failure_store_is_trimmed_while_its_write_index_is_not_allocated(self):
        sizes = {index("audit", 1, "fs"): 9, index("audit", 2, "fs"): None, ".ds-logs-other-default-000001": 500}
        self.assertEqual(self.run_on(sizes), (0, [f"DELETE {index('audit', 1, 'fs')}"]))

    def test_a_failed_request_is_reported_and_does_not_stop_the_other_streams(self):
        sizes = {index("command", 1): 10, index("node", 1): 90, index("node", 2): 1}
        status, changes = self.run_on(sizes, refused=["POST"])
        self.assertEqual((status, changes[-1]), (1, f"DELETE {index('node', 1)}"))
        self.assertNotEqual(self.run_on(sizes, refused=["GET"])[0], 0)

    def test_an_invalid_limit_deletes_nothing(self):
        for limit in ("", "0", "1GB"):
            self.assertEqual(self.run_on({index("node", 1): 90, index("node", 2): 1}, NODE_LOG_MB=limit), (2, []))


class TempoTrim(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def add(self, path, hour=None, meta="meta.json"):
        """Writes 1 MB, which a compressing file system cannot shrink."""
        (self.directory / path).mkdir(parents=True)
        (self.directory / path / "data.parquet").write_bytes(os.urandom(MIB))
        if hour:
            (self.directory / path / meta).write_text(json.dumps({"endTime": f"2026-01-01T{hour:02}:00:00Z"}))

    def run_with(self, limit):
        """Returns the exit status and the blocks that remain."""
        status = trim("tempo", TEMPO_DIR=str(self.directory), TRACES_MB=limit).returncode
        return status, sorted(meta.parent.name for meta in self.directory.glob("blocks/*/*/meta.json"))

    def test_the_blocks_with_the_oldest_spans_are_marked_once(self):
        self.assertEqual(self.run_with("4"), (0, []))
        for name, hour in {"a": 9, "b": 2, "c": 11, "d": 1}.items():
            self.add(f"blocks/tenant/{name}", hour)
        self.add("blocks/tenant/compacted", 12, "meta.compacted.json")
        self.add("wal")
        self.assertEqual(self.run_with("6"), (0, ["a", "b", "c", "d"]))
        for _ in range(2):
            self.assertEqual(self.run_with("4"), (0, ["a", "c"]))
        self.assertTrue((self.directory / "blocks/tenant/d/meta.compacted.json").exists())

    def test_a_limit_that_is_invalid_or_cannot_be_met_is_reported(self):
        self.add("blocks/tenant/a", 1)
        self.add("wal")
        self.assertEqual(self.run_with("0"), (2, ["a"]))
        self.assertEqual(self.run_with("1"), (1, []))


if __name__ == "__main__":
    unittest.main()
