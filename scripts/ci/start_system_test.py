"""Checks that start-system.sh names what would make the stack fail, before it builds or deletes anything.

Compose resolves the real files and .env. The Docker daemon is a mock, and all ports are moved to free ones.
"""

import os
import pathlib
import shutil
import socket
import subprocess
import tempfile
import unittest

import macos_like
from compose_test import PORTS, ROOT, resolve, without_settings
from hosts_test import portable_scripts

DOCKER = f"""#!/bin/sh
case "$*" in
  'compose config') exec {shutil.which("docker")} compose config ;;
  'info --format'*) echo "${{MEMORY:-8000000000}}" ;;
  'image inspect'*) exit "${{IMAGE_STATUS:-1}}" ;;
  'compose ps --format'*) echo "${{RUNNING:-}}" ;;
  'compose ps --all'*elasticsearch-setup) echo 'exited  0' ;;
  'compose ps --all'*) echo "${{STATE:-running healthy 0}}" ;;
  'compose logs'*) echo 'the last log line' ;;
  'volume ls'*) echo "$5" ;;
  'compose up'* | 'compose rm'* | 'volume rm'*) echo "$*" >>changes ;;
esac"""


class StartSystem(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="hypercache start ")))
        for directory in ("configs", "elasticsearch", "grafana", "prometheus", "tempo"):
            shutil.copytree(ROOT / directory, self.root / directory)
        for file in [*portable_scripts(), *ROOT.glob("docker-compose*.yml"), ROOT / "filebeat.yml"]:
            (self.root / file.relative_to(ROOT)).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, self.root / file.relative_to(ROOT))
        self.chmod("a+rX")
        macos_like.reject_empty_arrays(self.root / "scripts")
        tools = self.root / "tools"
        tools.mkdir()
        macos_like.install_programs(tools)
        for name, script in {"docker": DOCKER, "sleep": "#!/bin/sh", "curl": '#!/bin/sh\necho "$*" >requests'}.items():
            (tools / name).unlink(missing_ok=True)
            (tools / name).write_text(script + "\n")
            (tools / name).chmod(0o755)
        # A socket that is bound but does not listen keeps its port from other tests.
        self.sockets = {name: self.enterContext(socket.socket()) for name in PORTS}
        for one in self.sockets.values():
            one.bind(("127.0.0.1", 0))
        self.ports = {name: one.getsockname()[1] for name, one in self.sockets.items()}

    def chmod(self, mode):
        subprocess.run(["chmod", "-R", mode, self.root], check=True)

    def run_script(self, line, settings="", **variables):
        (self.root / ".env").write_text("".join(f"{name}={port}\n" for name, port in self.ports.items()) + settings)
        (self.root / "changes").unlink(missing_ok=True)
        environment = without_settings() | {"PATH": str(self.root / "tools")} | variables
        options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        return subprocess.run(["bash", "-c", f"scripts/{line}"], cwd=self.root, env=environment, timeout=120, **options)

    def starts(self, flags="--cluster", settings="", **variables):
        result = self.run_script(f"start-system.sh {flags}", settings, **variables)
        self.assertEqual(result.returncode, 0, result.stdout)
        self.assertIn("compose up", (self.root / "changes").read_text())
        return result.stdout

    def refuses(self, message, settings="", **variables):
        result = self.run_script("start-system.sh --clean", settings, **variables)
        self.assertEqual(result.returncode, 1, result.stdout)
        self.assertIn(message, result.stdout)
        self.assertFalse((self.root / "changes").exists())
        return result.stdout

    def test_the_printed_addresses_follow_the_ports(self):
        output = self.starts("--all")
        for name, port in self.ports.items():
            if "CLUSTER" not in name and "SENTINEL" not in name and name != "ALERTMANAGER_PORT":
                self.assertIn(str(port), output, name)

    def test_each_taken_port_is_named_with_its_variable(self):
        for one in self.sockets.values():
            one.listen()
        output = self.refuses("is in use")
        del self.ports["ALERTMANAGER_PORT"]
        self.assertEqual(output.count("error:"), len(self.ports))
        for name, port in self.ports.items():
            self.assertRegex(output, rf"port {port}, .*\n.* set {name} ")

    def test_only_the_ports_of_the_selected_services_matter(self):
        self.sockets["GRAFANA_PORT"].listen()
        self.starts("--cluster")

    def test_a_service_may_keep_its_own_port(self):
        self.sockets["NODE1_RESP_PORT"].listen()
        port = self.ports["NODE1_RESP_PORT"]
        self.starts(RUNNING=f"node-2 0 1\nnode-1 0 {port}")
        self.refuses("docker compose stop node-2", RUNNING=f"node-2 0 {port}")
        self.refuses("is in use", RUNNING=f"node-1 1{port}")

    def test_unusable_ports(self):
        self.refuses("NODE1_RESP_PORT and NODE2_RESP_PORT are both", f"NODE1_RESP_PORT={self.ports['NODE2_RESP_PORT']}")
        self.refuses("GRAFANA_PORT", "GRAFANA_PORT=0")
        self.refuses("compare .env with .env.example", "GRAFANA_PORT=abc")

    def test_a_file_that_compose_would_misread_is_refused(self):
        self.refuses("they end in CR", "# Password\rHYPERCACHE_REQUIREPASS=a\r")
        self.refuses("Save it as UTF-8", "A\0=\0")

    def test_too_little_memory_for_the_build(self):
        self.refuses("Docker has 1024 MB", MEMORY=str(1 << 30))
        self.assertIn("warning: Docker has 1024 MB", self.starts(MEMORY=str(1 << 30), IMAGE_STATUS="0"))
        self.starts("--monitor", MEMORY=str(1 << 30))
        self.assertNotIn("Docker has", self.starts(settings="PREBUILT_IMAGE=my:1", MEMORY=str(1 << 30)))

    def test_the_suggested_chmod_makes_every_mounted_file_readable(self):
        self.chmod("go-rwx")
        command = self.refuses("umask 077").split("run: ")[1]
        subprocess.run(["bash", "-ec", command], cwd=self.root, check=True)
        self.starts("--all")
        services = resolve("docker-compose.yml", self.root, without_settings()).values()
        sources = {one["source"] for service in services for one in service.get("volumes", []) if one["type"] == "bind"}
        for source in map(pathlib.Path, sources):
            # Only nodes on the host write there.
            if source.name != "logs":
                private = [path for path in [source, *source.rglob("*")] if not os.stat(path).st_mode & 0o004]
                self.assertEqual(private, [])

    def test_a_password_is_used_as_written_or_refused_and_never_printed(self):
        for value in ["s3cr#et!", '"s3 cr#et\'"', r"'s3 $cr \'et\x' # comment", "'s3cr'\r"]:
            output = self.starts(settings=f"HYPERCACHE_REQUIREPASS={value}\n")
            self.assertIn("--askpass", output)
            self.assertNotIn("s3", output)
        self.assertNotIn("--askpass", self.starts(settings="HYPERCACHE_REQUIREPASS=''"))
        for value in ["$s3cr", "a$s3cr", '"a$s3cr"', "a #s3cr", "'s3cr", "'s3'cr'", "'s3\ncr'", "' s3cr'", "s3" * 257]:
            self.assertNotIn("s3", self.refuses("HYPERCACHE_REQUIREPASS", f"HYPERCACHE_REQUIREPASS={value}\n"))
        self.refuses("white space", HYPERCACHE_REQUIREPASS="s3cr ")
        self.refuses("Set HYPERCACHE_REQUIREPASS instead", "HYPERCACHE_REQUIREPASS_FILE=password")

    def test_a_restart_loop_ends_the_wait(self):
        result = self.run_script("start-system.sh --cluster", STATE="restarting  1")
        self.assertEqual(result.returncode, 1)
        self.assertIn("node-1 keeps restarting. Its log ends with:\nthe last log line", result.stdout)

    def test_the_cleaning_scripts_follow_the_settings(self):
        self.starts("--cluster --clean", "COMPOSE_PROJECT_NAME=other")
        self.assertIn("volume rm label=com.docker.compose.project=other ", (self.root / "changes").read_text())
        self.run_script("clean-elasticsearch.sh")
        self.assertIn(f"localhost:{self.ports['ELASTICSEARCH_PORT']}/", (self.root / "requests").read_text())


if __name__ == "__main__":
    unittest.main()
