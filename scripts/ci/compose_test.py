#!/usr/bin/env python3
"""Checks the compose files against what their images accept, without pulling or running them.

Requires the Docker Compose plugin, but no daemon. IMAGES records what each pinned version accepts, from
its source and documentation. After changing an image's version, check its entry again.
"""

import dataclasses
import fnmatch
import functools
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import tempfile
import textwrap
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
MIB = 1 << 20


@dataclasses.dataclass
class Image:
    flags: str  # Accepted flags, with their exact dashes.
    programs: str  # Programs in the image that a health check or an entrypoint may run.
    writable: str  # Directories that exist in the image and that its user may write to.
    memory: int = 0  # Documented minimum, in MiB.


IMAGES = {
    # tempo-trim runs it as Tempo's user, on the volume that Tempo's image has initialized.
    "docker.elastic.co/elasticsearch/elasticsearch:9.6.0": Image(
        "", "sh bash curl", "/usr/share/elasticsearch/data /var/tempo"
    ),
    # Beats 9 reads -environment as -e -n -v ...
    "docker.elastic.co/beats/filebeat:9.6.0": Image(
        "--environment --strict.perms", "sh curl", "/usr/share/filebeat/data"
    ),
    "grafana/grafana:13.4.1": Image("", "sh wget", "/var/lib/grafana", memory=512),
    "grafana/tempo:3.1.2": Image("-target -config.file", "/tempo", "/var/tempo"),
    "prom/prometheus:v3.17.0": Image(
        "--config.file --storage.tsdb.path --storage.tsdb.retention.time --storage.tsdb.retention.size "
        "--enable-feature --web.enable-remote-write-receiver",
        "sh wget",
        "/prometheus",
    ),
    "prom/alertmanager:v0.35.1": Image("--config.file --storage.path", "sh wget", "/alertmanager"),
    "hypercache:local": Image(
        "--target --scenario --rate --connections --repeat --wait --metrics-addr --quiet",
        "sh bash hypercache loadgen",
        "/var/lib/hypercache /var/lib/hypercache-secret /var/log/hypercache",
    ),
}
SETTINGS = dict(re.findall(r"(?m)^#(\w+)='?([^'\n]*)", (ROOT / ".env.example").read_text()))
PORTS = [name for name in SETTINGS if name.endswith("_PORT")]


def without_settings():
    prefixes = ("COMPOSE_", "LOADGEN_", "NODE_LOGS", *SETTINGS)
    return {name: value for name, value in os.environ.items() if not name.startswith(prefixes)}


def resolve(file, directory, environment):
    command = ["docker", "compose", "--file", file, "--profile", "*", "config", "--format", "json"]
    # Compose doubles every dollar sign in its output.
    text = subprocess.check_output(command, cwd=directory, env=environment, text=True).replace("$$", "$")
    return json.loads(text)["services"]


def load(file, **variables):
    """An empty variable overrides this checkout's .env, and selects the default."""
    return resolve(file, ROOT, without_settings() | dict.fromkeys([*SETTINGS, "NODE_LOGS"], "") | variables)


def read_yaml(file):
    """Has Compose parse the file, as an extension of an empty project. The standard library cannot."""
    text = "name: yaml\nservices: {}\nx-file:\n" + textwrap.indent((ROOT / file).read_text(), "  ")
    command = ["docker", "compose", "--file", "-", "config", "--format", "json"]
    return json.loads(subprocess.check_output(command, input=text, env=without_settings(), text=True))["x-file"]


def documented(heading, page="docs/reference/resources.md"):
    """The rows of the tables under a heading of a page."""
    section = (ROOT / page).read_text().split(f"# {heading}\n")[1].split("\n#")[0]
    return [line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("| ")][2:]


def programs(service):
    if service.get("entrypoint"):
        yield service["entrypoint"][0]
    kind, *words = service.get("healthcheck", {}).get("test", ["NONE"])
    if kind == "CMD":
        yield words[0]
    elif kind == "CMD-SHELL":
        yield "sh"
        yield from (shlex.split(part)[0] for part in words[0].split("|"))


def problems(service):
    image = IMAGES.get(service["image"])
    if image is None:
        yield f"{service['image']} is not in IMAGES"
        return
    for word in service.get("command") or []:
        if word.split("=")[0] not in image.flags.split():
            yield f"unknown argument {word}"
    for program in programs(service):
        if program not in image.programs.split():
            yield f"the image has no {program}"
    for volume in service.get("volumes", []):
        if volume["type"] == "bind" and not pathlib.Path(volume["source"]).exists():
            yield f"Docker would create {volume['source']} as root"
        if not volume.get("read_only") and volume["target"] not in image.writable.split():
            yield f"the image's user cannot write to {volume['target']}"
    limit, environment = int(service["mem_limit"]) // MIB, service.get("environment", {})
    if limit < image.memory:
        yield f"the memory limit is below {image.memory} MiB"
    # With what a process needs beside its heap, these shares come to two thirds of the limit.
    if (heap := re.search(r"-Xmx(\d+)m", environment.get("ES_JAVA_OPTS", ""))) and int(heap[1]) > 0.3 * limit:
        yield "the heap must be at most 30 % of the memory limit"
    if int(environment.get("GOMEMLIMIT", "0MiB").removesuffix("MiB")) > 0.6 * limit:
        yield "GOMEMLIMIT must be at most 60 % of the memory limit"


def container_path(service, host_path):
    for volume in service["volumes"]:
        if volume["type"] == "bind" and host_path.is_relative_to(volume["source"]):
            return str(volume["target"] / host_path.relative_to(volume["source"]))
    return None


class Compose(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.system, cls.logging = load("docker-compose.yml"), load("docker-compose.logging.yml")

    def assert_shipped(self, path):
        lists = re.findall(r"paths: (\[.*\])", (ROOT / "filebeat.yml").read_text())
        matches = [pattern for text in lists for pattern in json.loads(text) if fnmatch.fnmatch(path or "", pattern)]
        self.assertEqual(len(matches), 1, path)

    def test_services_use_only_what_their_images_accept(self):
        for name, service in [*self.system.items(), *self.logging.items()]:
            self.assertEqual(list(problems(service)), [], name)

    def test_known_mistakes_are_reported(self):
        for name, mistake in [
            ("filebeat", {"command": ["-environment", "container"]}),
            ("filebeat", {"image": "docker.elastic.co/beats/filebeat:10.0.0"}),
            ("tempo", {"healthcheck": {"test": ["CMD-SHELL", "curl localhost:3200/ready"]}}),
            ("tempo", {"volumes": [{"type": "volume", "source": "data", "target": "/tmp/tempo"}]}),
            ("grafana", {"mem_limit": 384 * MIB}),
            ("elasticsearch", {"mem_limit": 1536 * MIB}),
            ("tempo", {"environment": {"GOMEMLIMIT": "800MiB"}}),
        ]:
            self.assertTrue(list(problems(self.system[name] | mistake)), mistake)

    def test_container_names(self):
        for services in (self.system, self.logging):
            for name in ("filebeat", "elasticsearch", "grafana"):
                self.assertEqual(services[name]["container_name"], f"hypercache-{name}")

    def test_filebeat_reads_the_logs_of_local_nodes(self):
        elsewhere = load("docker-compose.logging.yml", NODE_LOGS="/srv/logs")
        for services, directory in [(self.logging, ROOT / "logs"), (elsewhere, pathlib.Path("/srv/logs"))]:
            for file in ("node.ndjson", "node.ndjson.1", "command.ndjson", "audit.ndjson"):
                self.assert_shipped(container_path(services["filebeat"], directory / "node-2" / file))

    def test_filebeat_reads_the_logs_of_containerized_nodes(self):
        def mount(service):
            return next(one["target"] for one in self.system[service]["volumes"] if one["source"] == "node-logs")

        for node in ("node-1", "node-2", "node-3"):
            directory = self.system[node]["environment"]["HYPERCACHE_LOG_DIR"]
            self.assertTrue(directory.startswith(mount(node)))
            self.assert_shipped(directory.replace(mount(node), mount("filebeat"), 1) + "/node.ndjson")

    def test_grafana_finds_its_dashboards_and_data_sources(self):
        grafana = self.system["grafana"]
        home = container_path(grafana, ROOT / "grafana/dashboards/system-overview.json")
        self.assertTrue((ROOT / "grafana/dashboards/system-overview.json").is_file())
        self.assertEqual(grafana["environment"]["GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"], home)
        files = sorted((ROOT / "grafana/provisioning").glob("*/*.yaml"))
        for file in files:
            self.assertEqual(container_path(grafana, file), f"/etc/{file.relative_to(ROOT)}")
        text = "".join(file.read_text() for file in files)
        self.assertIn(f"path: {os.path.dirname(home)}\n", text)
        addresses = re.findall(r"url: http://([\w-]+):(\d+)", text)
        self.assertEqual(len(addresses), 3)
        for plugin in grafana["environment"]["GF_PLUGINS_DISABLE_PLUGINS"].replace(",", " ").split():
            self.assertNotIn(f"type: {plugin}\n", text)
        for host, port in addresses:
            self.assertIn(int(port), [one["target"] for one in self.system[host]["ports"]])
        # Grafana would expand a single dollar sign as an environment variable.
        self.assertNotIn("$", text.replace("$$", ""))

    def test_grafana_does_not_stream_from_tempo(self):
        sources = read_yaml("grafana/provisioning/datasources/hypercache.yaml")["datasources"]
        (tempo,) = (source for source in sources if source["type"] == "tempo")
        self.assertEqual(tempo["jsonData"]["streamingEnabled"], {"search": False, "metrics": False})

    def test_tempo_has_the_documented_bounds(self):
        settings, rows = read_yaml("tempo/tempo.yaml"), documented("Tempo", "docs/design/telemetry.md")
        self.assertTrue(rows)
        for path, value, *_ in rows:
            configured = functools.reduce(dict.get, path.strip("`").split("."), settings)
            self.assertEqual(configured, int(value.replace(",", "")), path)

    def test_the_documented_memory_is_the_sum_of_the_limits(self):
        *rows, total = documented("The Compose stack's containers")
        limits = {name: int(size.replace(",", "")) for names, size in rows for name in re.findall("`(.+?)`", names)}
        self.assertEqual(limits, {name: int(service["mem_limit"]) // MIB for name, service in self.system.items()})
        self.assertEqual(total, ["Total", f"{sum(limits.values()):,}"])

    def test_bind_mounts_are_relabelled_for_selinux(self):
        mounts = [one for service in self.system.values() for one in service.get("volumes", [])]
        binds = [one for one in mounts if one["type"] == "bind"]
        self.assertTrue(binds)
        for one in binds:
            self.assertEqual(one["bind"].get("selinux"), "z", one)
        # With this option, Compose uses an API of the engine that cannot relabel.
        for file in ROOT.glob("docker-compose*.yml"):
            self.assertNotRegex(file.read_text(), r"(?m)^[^#\n]*create_host_path")


class Settings(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for file in ROOT.glob("docker-compose*.yml"):
            shutil.copy(file, self.directory)

    def services(self, settings=None):
        if settings is not None:
            (self.directory / ".env").write_text(settings)
        return resolve("docker-compose.yml", self.directory, without_settings())

    def test_the_example_has_the_defaults(self):
        defaults = self.services()
        self.assertEqual(self.services(re.sub(r"(?m)^#(?=\w)", "", (ROOT / ".env.example").read_text())), defaults)

    def test_one_service_always_builds_the_image_unless_it_is_prebuilt(self):
        for settings, image, policy in [("", "hypercache:local", "build"), ("PREBUILT_IMAGE=my:1", "my:1", "missing")]:
            services = self.services(settings)
            policies = {name: one.get("pull_policy") for name, one in services.items() if one["image"] == image}
            self.assertEqual(policies, {"node-1": policy, "node-2": "never", "node-3": "never", "loadgen": "never"})
            self.assertEqual([name for name, one in services.items() if "build" in one], [] if settings else ["node-1"])

    def test_every_port_moves_and_the_announced_ones_follow(self):
        moved = {name: str(20000 + index) for index, name in enumerate(PORTS)}
        services = self.services("".join(f"{name}={port}\n" for name, port in moved.items()))
        ports = {(name, one["target"]): one for name, service in services.items() for one in service.get("ports", [])}
        self.assertCountEqual([one["published"] for one in ports.values()], moved.values())
        self.assertEqual({one["host_ip"] for one in ports.values()}, {"127.0.0.1"})
        for number in (1, 2, 3):
            for kind, target in [("RESP", 8080), ("CLUSTER", 8180), ("SENTINEL", 8280), ("HTTP", 9080)]:
                node, port = f"node-{number}", moved[f"NODE{number}_{kind}_PORT"]
                self.assertEqual(ports[node, target]["published"], port)
                self.assertEqual(services[node]["environment"][f"HYPERCACHE_ANNOUNCE_{kind}_PORT"], port)
        url = services["grafana"]["environment"]["GF_SERVER_ROOT_URL"]
        self.assertEqual(url, f"http://localhost:{moved['GRAFANA_PORT']}/")

    def test_one_password_reaches_the_nodes_and_their_clients_unchanged(self):
        services = self.services(r"""HYPERCACHE_REQUIREPASS='a $b ${c} #d: "e" \'f\g é'""")
        password = r"""a $b ${c} #d: "e" 'f\g é"""
        for name in ("node-1", "node-2", "node-3", "prometheus"):
            self.assertEqual(services[name]["environment"].pop("HYPERCACHE_REQUIREPASS"), password)
        self.assertEqual(services["loadgen"]["environment"].pop("LOADGEN_PASSWORD"), password)
        # On a command line it would be in the host's process list.
        self.assertNotIn("#d", json.dumps(services))

    def test_the_nodes_share_a_random_secret_unless_one_is_set(self) -> None:
        mock = self.directory / "hypercache"
        script = 'printenv HYPERCACHE_CLUSTER_SECRET | grep . || cat "$HYPERCACHE_CLUSTER_SECRET_FILE"'
        mock.write_text(f"#!/bin/sh\n{script}")
        mock.chmod(0o755)

        def secrets(volume: str, settings: str) -> set[str]:
            (self.directory / volume).mkdir(exist_ok=True)
            services, started = self.services(settings), []
            for service in (services[f"node-{number}"] for number in (1, 2, 3)):
                (target,) = (one["target"] for one in service["volumes"] if one["source"] == "cluster-secret")
                words = [word.replace(target, volume).replace("/tmp/", "") for word in service["entrypoint"]]
                environment = service["environment"] | {"PATH": f"{self.directory}:{os.environ['PATH']}"}
                started.append(subprocess.Popen(words, cwd=self.directory, env=environment, stdout=subprocess.PIPE))
            return {process.communicate()[0].decode().strip() for process in started}

        (first,) = secrets("one", "HYPERCACHE_REQUIREPASS=password")
        self.assertGreaterEqual(len(first), 32)
        self.assertEqual(secrets("one", ""), {first})
        self.assertNotIn(first, secrets("another", ""))
        self.assertEqual(secrets("one", "HYPERCACHE_CLUSTER_SECRET=mine"), {"mine"})

    def test_loadgen_gets_only_what_it_accepts(self):
        mock = self.directory / "loadgen"
        mock.write_text('#!/bin/sh\necho "${LOADGEN_PASSWORD-unset}" "$@"\n')
        mock.chmod(0o755)
        for settings, password, http_targets in [
            ("", "unset", 3),
            ("LOADGEN_SCENARIO=steady", "unset", 0),
            ("HYPERCACHE_REQUIREPASS=secret", "secret", 3),
        ]:
            service = self.services(settings)["loadgen"]
            environment = service["environment"] | {"PATH": f"{self.directory}:{os.environ['PATH']}"}
            words = subprocess.check_output(service["entrypoint"] + service["command"], env=environment, text=True)
            self.assertEqual((words.split()[0], words.count("--http-target=")), (password, http_targets), settings)


class BuildJobs(unittest.TestCase):
    """deploy/docker/build.sh, on a mock machine with eight cores."""

    def jobs(self, available_mb, files=(), **variables):
        root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        machine = {"cargo": '#!/bin/sh\necho "$*"', "nproc": "#!/bin/sh\necho 8"}
        if available_mb:
            machine["proc/meminfo"] = f"MemTotal: 999999999 kB\nMemAvailable: {available_mb << 10} kB"
        for name, text in (machine | dict(files)).items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(f"{text}\n")
            (root / name).chmod(0o755)
        environment = {"PATH": f"{root}:{os.environ['PATH']}", "SYSTEM_ROOT": root, "PROFILE": "release"} | variables
        command = ["sh", ROOT / "deploy/docker/build.sh"]
        result = subprocess.run(command, env=environment, capture_output=True, text=True, check=True, timeout=60)
        return int(re.search(r"--jobs (\d+) --bin hypercache --bin loadgen$", result.stdout)[1])

    def test_each_documented_number_of_jobs_starts_at_its_memory(self):
        rows = documented("The image's build")
        self.assertTrue(rows)
        for row in rows:
            jobs, memory = (int(cell.replace(",", "")) for cell in row)
            self.assertEqual((self.jobs(memory - 1), self.jobs(memory)), (max(jobs - 1, 1), jobs))

    def test_the_start_script_requires_the_memory_of_one_job(self):
        required = re.search(r"(?m)^BUILD_MEMORY_MB=(\d+)", (ROOT / "scripts/lib/host-checks.sh").read_text())[1]
        self.assertEqual(documented("The image's build")[0], ["1", f"{int(required):,}"])

    def test_there_is_at_least_one_job_and_at_most_one_per_core(self):
        self.assertEqual([self.jobs(memory) for memory in (None, 100, 500_000)], [1, 1, 8])
        self.assertEqual(self.jobs(100, BUILD_JOBS="5"), 5)

    def test_the_lowest_of_the_cgroup_limits_and_the_available_memory_counts(self):
        def layouts(limit, unlimited):
            nested = {"proc/self/cgroup": "0::/a/b", "sys/fs/cgroup/a/b/memory.max": "max"}
            yield {"sys/fs/cgroup/memory/memory.stat": f"rss 1\nhierarchical_memory_limit {limit or unlimited}"}
            yield {"proc/self/cgroup": "0::/", "sys/fs/cgroup/memory.max": limit or "max"}
            yield nested | {"sys/fs/cgroup/a/memory.max": limit or "max"}

        expected = self.jobs(4096)
        self.assertNotIn(expected, (1, 8))
        for available, limit in [(64_000, 4096 * MIB), (4096, 64_000 * MIB), (4096, None)]:
            for files in layouts(limit, unlimited=9223372036854771712):
                self.assertEqual(self.jobs(available, files), expected, files)


if __name__ == "__main__":
    unittest.main()
