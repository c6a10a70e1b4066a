"""Checks that the scripts find each other, and that every script named in the repository exists.

Most scripts need minutes, root or Docker, so a wrong path in one would otherwise be found late.
"""

import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
SCRIPT_PATH = re.compile(r"(?<!/opt/bitnami/)\bscripts/[\w/.-]*\.(?:sh|py|yml|txt|js|json)\b")
# PyYAML is installed only in the virtual environment of deploy-test.sh.
IMPORT = """
import runpy, sys, types
sys.modules["yaml"] = types.ModuleType("yaml")
sys.path[0] = sys.argv[1]
runpy.run_path(sys.argv[2])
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
            if not (ROOT / path).is_file()
        ]
        self.assertEqual(missing, [])

    def test_every_python_file_imports(self):
        for file in files("scripts/*.py"):
            with self.subTest(file.name):
                self.run_elsewhere(sys.executable, "-c", IMPORT, file.parent, file)

    def test_every_executable_shell_script_prints_its_usage(self):
        for file in files("scripts/*.sh"):
            if os.access(file, os.X_OK):
                with self.subTest(file.name):
                    self.assertIn(f"Usage: {file.name}", self.run_elsewhere(file, "--help"))

    def test_every_file_exempt_from_linting_exists(self):
        lines = (ROOT / "scripts/lint/exempt.txt").read_text().splitlines()
        self.assertEqual([line for line in lines if not line.startswith("#") and not (ROOT / line).is_file()], [])


if __name__ == "__main__":
    unittest.main()
