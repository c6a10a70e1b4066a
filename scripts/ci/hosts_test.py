"""Checks that the operator scripts and the monitoring configuration work on hosts other than the CI machine.

Starts no node or container: docker and curl are mocks. Requires git, bsdtar, perl and openssl.
The scripts run in the first bash on the PATH. operations_test.py covers backup and restore.
"""

import fcntl
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest

import macos_like
from check_dashboards import panels_of

ROOT = pathlib.Path(__file__).resolve().parents[2]
OPERATOR_SCRIPTS = """backup-persistence build-and-run certs clean-elasticsearch clean-persistence
    generate-dashboard-load restore-persistence rolling-restart start-system""".split()
ARGUMENTS = r"(?: +[^ |;&()]+)*? +"
# Each pattern, with an example that it must find.
NOT_PORTABLE = {
    r"\b(mapfile|readarray|coproc|globstar|BASHPID|EPOCHSECONDS|EPOCHREALTIME)\b": "mapfile -t a",
    r"\b(declare|local|typeset) -\w*[Anglu]|\bwait -n|\[ -v ": "declare -A a",
    r"\$\{\w+(\^|,|@|\[-)": "${a,,}",
    r" \{\w+\}[<>]|&>>|\|&|;&": "exec {a}<b",
    r"(?<![\w-])(timeout|setsid|realpath|nproc|tac|shuf|stat|truncate|getent|ss|ip) +[-\"$\d]": "timeout 5 a",
    r"\bflock -|\bsha256sum\b|/proc/|/sys/": "a | sha256sum",
    rf"(?<![\w-])(cp|cut|date|du|head|install|ln|mkdir|mktemp|mv|rm|sed|sync|tail|tr|wc|xargs){ARGUMENTS}--\w":
        "mv -f --no-target-directory a b",
    r"\b(sed -[irz]|date( -u)? -d|grep -\w*P|readlink -[efm]|(cp|mv|ln) -\w*[Tt]|head -[nc] -)|-printf": "sed -i s a",
    r"--(hard-dereference|verbatim-files-from|owner|wildcards|transform)\b": "tar --owner=0",
}
DOCKER = """echo "$*" >>docker.calls
case "$*" in
  'compose up'*) echo "$BUILD_COMMIT" >commit ;;
  'compose ps --all'*elasticsearch-setup) echo 'exited  0' ;;
  'compose ps --all'*) echo 'running healthy 0' ;;
  'compose ps --services'*) echo node-1 ;;
  'compose port'*) echo "$ADDRESS"; exit "${PORT_STATUS:-0}" ;;
  'volume ls'*) echo "${7##*=}" ;;
esac"""


def portable_scripts():
    """The operator scripts, the examples, and every file that they source."""
    found = [ROOT / f"scripts/{name}.sh" for name in OPERATOR_SCRIPTS]
    found += [*ROOT.glob("examples/*/*.sh"), ROOT / "elasticsearch/apply.sh"]
    for script in found:
        found += {ROOT / name for name in re.findall(r"shellcheck source=(\S+)", script.read_text())} - set(found)
    return found


class Syntax(unittest.TestCase):
    def test_each_pattern_finds_its_example(self):
        for pattern, example in NOT_PORTABLE.items():
            self.assertRegex(example, pattern)

    def test_no_script_needs_bash_4_or_gnu_utilities(self):
        found = []
        for script in portable_scripts():
            for line in re.sub(r"(?s)<<'HELP'.*?\nHELP", "", script.read_text()).splitlines():
                code = re.sub(r"(^| )#.*|\b(compose (exec|rm)|volume rm) [^|;&]*", "", line)
                if script.name == "portable.sh":
                    # It has a fallback.
                    code = code.replace("flock", "")
                if any(re.search(pattern, code) for pattern in NOT_PORTABLE):
                    found.append(f"{script.name}: {line}")
        self.assertEqual(found, [])


class Scripts(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="hypercache hosts ")))
        for script in portable_scripts():
            copy = self.root / script.relative_to(ROOT)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(script, copy)
        subprocess.run(["chmod", "-R", "a+rX", self.root], check=True)
        macos_like.reject_empty_arrays(self.root)
        self.tools = self.root / "tools"
        self.tools.mkdir()
        macos_like.install_programs(self.tools)
        self.mock("docker", DOCKER)
        for name in ("curl", "python3"):
            self.mock(name, 'echo "$*" >>requests; echo logs-hypercache.node-default')

    def mock(self, name, script):
        (self.tools / name).unlink(missing_ok=True)
        (self.tools / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.tools / name).chmod(0o755)

    def sh(self, line, status=0, **variables):
        result = subprocess.run(
            ["bash", "-ec", line], cwd=self.root, env={"PATH": str(self.tools), **variables},
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120,
        )
        self.assertEqual(result.returncode, status, f"{line}\n{result.stderr}")
        if status == 0:
            self.assertEqual(result.stderr, "", line)
        return (result.stdout + result.stderr).strip()

    def test_the_scripts_run_without_optional_arguments(self):
        for line, log, expected in [
            ("start-system.sh", "docker.calls", "up --detach --build node-1"),
            ("start-system.sh --monitor", "docker.calls", "up --detach prometheus"),
            ("start-system.sh --clean", "docker.calls", "volume rm node-1-data node-2-data"),
            ("generate-dashboard-load.sh", "docker.calls", "--repeat forever --metrics-addr"),
            ("clean-persistence.sh --all", "docker.calls", "volume rm node-1-data node-2-data"),
            ("clean-elasticsearch.sh", "requests", "_data_stream/logs-hypercache.node-default"),
            ("rolling-restart.sh", "requests", "http://127.0.0.1:1234=docker compose restart node-3"),
            ("certs.sh", "certs/client.crt", "BEGIN CERTIFICATE"),
        ]:
            with self.subTest(line):
                self.sh(f"rm -f {log}; scripts/{line}", ADDRESS="127.0.0.1:1234\n[::1]:1234")
                self.assertIn(expected, (self.root / log).read_text())

    def test_a_locked_data_directory_is_not_deleted_without_flock(self):
        data = self.root / "data/node-1"
        data.mkdir(parents=True)
        with open(data / "node.lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            self.assertIn("a running node", self.sh("scripts/clean-persistence.sh --local --yes", status=1))
        self.sh("scripts/clean-persistence.sh --local --yes")
        self.assertFalse(data.exists())

    def test_a_lock_is_held_until_its_descriptor_is_closed(self):
        other = "{ try_lock 8 && echo free || echo held; } 8<lock"
        line = f". scripts/lib/portable.sh; exec 9>>lock; try_lock 9; {other}; exec 9>&-; {other}"
        self.assertEqual(self.sh(line), "held\nfree")

    def test_a_missing_docker_address_is_an_error_before_any_request(self):
        (self.root / "a.hcb").write_text("HCBAK")
        for line in ("backup-persistence.sh", "restore-persistence.sh a.hcb", "rolling-restart.sh"):
            for address, status in [("", "0"), ("", "1"), (":0", "0"), ("0.0.0.0:0", "0"), ("invalid IP:0", "0")]:
                with self.subTest(line, address=address, status=status):
                    output = self.sh(f"scripts/{line}", status=1, ADDRESS=address, PORT_STATUS=status)
                    self.assertIn("no address for port 9080 of node-1", output)
                    self.assertFalse((self.root / "requests").exists())
                    self.assertNotIn("compose exec", (self.root / "docker.calls").read_text())

    def test_the_image_build_gets_the_commit(self):
        line = "scripts/start-system.sh --cluster >/dev/null; cat commit"
        self.mock("git", "echo 1234567")
        self.assertEqual(self.sh(line), "")
        (self.root / ".git").mkdir()
        self.assertEqual(self.sh(line), "1234567")
        self.assertEqual(self.sh(line, BUILD_COMMIT="abcdef0"), "abcdef0")

    def test_a_release_tag_must_match_the_version_and_the_changelog(self):
        (self.root / "scripts/ci").mkdir()
        shutil.copy(ROOT / "scripts/ci/release-notes.sh", self.root / "scripts/ci")
        (self.root / "Cargo.toml").write_text('[workspace.package]\nversion = "1.2.3"\n[other]\nversion = "9"\n')
        (self.root / "CHANGELOG.md").write_text("## 1.2.30\nnewer\n## 1.2.3\nnotes\n## 1.2.2\nolder\n")
        self.assertEqual(self.sh("scripts/ci/release-notes.sh v1.2.3"), "notes")
        self.assertIn("requires v1.2.3", self.sh("scripts/ci/release-notes.sh v1.2.2", status=1))
        self.assertIn("no section", self.sh(": >CHANGELOG.md; scripts/ci/release-notes.sh v1.2.3", status=1))


class LineEndings(unittest.TestCase):
    def test_autocrlf_changes_no_file(self):
        def checkout(autocrlf):
            directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
            command = ["git", "-c", f"core.autocrlf={autocrlf}", "checkout-index", "--all", f"--prefix={directory}/"]
            subprocess.run(command, cwd=ROOT, check=True)
            files = filter(os.path.isfile, directory.rglob("*"))
            return {str(path.relative_to(directory)): path.read_bytes() for path in files}

        plain, converted = checkout("false"), checkout("true")
        self.assertNotIn(b"\r", converted["elasticsearch/apply.sh"])
        self.assertEqual([name for name in plain if plain[name] != converted[name]], [])


class Monitoring(unittest.TestCase):
    def queries(self, source):
        found = []
        for path in ROOT.glob("grafana/dashboards/*.json"):
            board = json.loads(path.read_text())
            all_values = {one["name"]: one.get("allValue") for one in board["templating"]["list"]}
            targets = [target for panel in panels_of(board["panels"]) for target in panel.get("targets", [])]
            found += [(target, all_values) for target in targets if target["datasource"]["type"] == source]
        self.assertTrue(found)
        return found

    def test_log_queries_match_everything_without_prometheus(self):
        for target, all_values in self.queries("elasticsearch"):
            # Grafana inserts allValue verbatim, and Lucene takes it as a regular expression only between slashes.
            names = re.findall(r":/\$\{(\w+):regex\}/", target["query"])
            self.assertEqual(len(names), target["query"].count("$"), target["query"])
            for name in names:
                self.assertEqual(all_values[name], ".+", name)

    def test_all_nodes_does_not_select_the_metrics_of_other_jobs(self):
        for target, _ in self.queries("prometheus"):
            for selector in re.findall(r"[\w:]*\{[^{}]*\$node[^{}]*\}", target["expr"]):
                self.assertIn("hypercache", selector)

    def test_the_service_graph_has_room_for_the_tour(self):
        # The highest rate of all spans that was seen during the load generator's tour, at its start.
        peak_per_second = 400
        section = re.search(r"service_graphs:\n((?: {6}.*\n)+)", (ROOT / "tempo/tempo.yaml").read_text())[1]
        settings = {"wait": "10", "max_items": "10000", **dict(re.findall(r"(?m)^ +(\w+): (\d+)s?$", section))}
        # Tempo removes expired spans every 2 seconds.
        needed = peak_per_second * (int(settings["wait"]) + 2)
        self.assertGreaterEqual(int(settings["max_items"]), 2 * needed)


if __name__ == "__main__":
    unittest.main()
