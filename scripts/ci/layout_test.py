"""Checks that the scripts find each other, and that every script named in the repository exists.

Most scripts need minutes, root or Docker, so a wrong path in one would otherwise be found late.
"""

import os
import pathlib
import re
import subprocess
import sys
import tempfile
import tomllib
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
SCRIPT_PATH = re.compile(r"(?<!/opt/bitnami/)\bscripts/[\w/.-]*\.(?:sh|py|yml|txt|js|json)\b")
TEST_NAME = re.compile(r"\bscripts/test\.sh ([a-z][a-z-]*)")
EXEMPT = [ROOT / line for line in re.findall(r"(?m)^[^#\n].*", (ROOT / "scripts/lint/exempt.txt").read_text())]
# Exempt files are never edited, so their comments and messages name these tests as if they were directly in scripts/.
# One of them also writes the markers in docs/dev/redis-suite.md.
FORMER_PATHS = {f"scripts/{name}.sh" for name in ("compat", "redis-suite")}
FROZEN = {*EXEMPT, ROOT / "docs/dev/redis-suite.md"}
# PyYAML is installed only in the virtual environment of test.sh deploy-test.
IMPORT = """
import importlib, sys, types
sys.modules["yaml"] = types.ModuleType("yaml")
sys.path[0] = sys.argv[1]
for name in sys.argv[2:]:
    importlib.import_module(name)
"""


def files(*patterns):
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *patterns]
    names = subprocess.check_output(command, cwd=ROOT, text=True).split("\0")
    found = [ROOT / name for name in names if (ROOT / name).is_file()]
    assert found, f"no file matches {patterns}"
    return found


class Layout(unittest.TestCase):
    def run_elsewhere(self, *command):
        with tempfile.TemporaryDirectory() as directory:
            result = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=60)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout

    def test_every_named_script_exists(self):
        missing = [
            f"{file.relative_to(ROOT)}: {path}"
            for file in files(".", ":!hypercache/tests/released")
            for path in SCRIPT_PATH.findall(file.read_text(errors="replace"))
            if not (ROOT / path).is_file() and not (file in FROZEN and path in FORMER_PATHS)
        ]
        self.assertEqual(missing, [])

    def test_the_suites_and_the_manual_name_tests_that_exist(self):
        named = {name for file in files("scripts/ci/suites.sh", "*.md") for name in TEST_NAME.findall(file.read_text())}
        self.assertEqual(named, {file.stem for file in files("scripts/test/*.sh")})

    def test_every_test_target_and_python_test_is_run(self):
        runners = files(".ci/run", "scripts/ci/suites.sh", "scripts/ci/helm-test.sh", "scripts/test/*.sh")
        commands = "".join(file.read_text() for file in runners)
        manifests = [tomllib.loads(file.read_text()) for file in files("hypercache/Cargo.toml", "loadgen/Cargo.toml")]
        targets = {target["name"] for manifest in manifests for target in manifest["test"]}
        # run-suites.sh adds the catalogue.
        self.assertEqual(targets - set(re.findall(r"--test (\w+)", commands)), {"catalogue"})
        self.assertEqual([file.name for file in files("scripts/ci/*_test.py") if file.name not in commands], [])

    def test_every_path_of_a_suite_matches_a_file(self):
        script = 'source scripts/ci/suites.sh; show() { printf "%s\\n" "${paths[@]#:!}"; }; each_suite show'
        paths = subprocess.check_output(["bash", "-c", script], cwd=ROOT, text=True).split()
        self.assertIn("Cargo.lock", paths)
        for path in set(paths):
            files(path)

    def test_every_test_is_listed_and_receives_its_arguments(self):
        listed = self.run_elsewhere(ROOT / "scripts/test.sh", "--list").split("\nTEST ")[1]
        for file in files("scripts/test/*.sh"):
            with self.subTest(file.name):
                self.assertRegex(listed, rf"(?m)^{file.stem} +[A-Z].*\.$")
                usage = self.run_elsewhere(ROOT / "scripts/test.sh", file.stem, "--help")
                self.assertIn(f"Usage: test.sh {file.stem}", usage)

    def test_every_shell_script_finds_the_root(self):
        for file in files("scripts/*.sh"):
            for parents in re.findall(r'BASH_SOURCE\[0\]\}"\)/([./]+)"', file.read_text()):
                self.assertEqual((file.parent / parents).resolve(), ROOT, file)

    def test_every_python_file_imports(self):
        modules = {}
        for file in files("scripts/*.py"):
            home = next(it for it in file.parents if not (it / "__init__.py").is_file())
            modules.setdefault(home, []).append(".".join(file.relative_to(home).with_suffix("").parts))
        for home, names in modules.items():
            self.run_elsewhere(sys.executable, "-B", "-c", IMPORT, home, *names)

    def test_every_executable_shell_script_prints_its_usage(self):
        for file in files("scripts/*.sh"):
            if os.access(file, os.X_OK):
                with self.subTest(file.name):
                    usage = self.run_elsewhere(file, "--help")
                    self.assertRegex(usage, rf"Usage: ({file.name}|{file.parent.name}\.sh {file.stem})")

    def test_every_file_exempt_from_linting_exists(self):
        self.assertEqual([file for file in EXEMPT if not file.is_file()], [])


if __name__ == "__main__":
    unittest.main()
