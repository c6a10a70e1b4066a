"""Applies docs/recipes.patch to a copy of the repository, compiles it, and compares it with docs/contributing.md.

If the patch no longer applies, run `git apply --reject docs/recipes.patch` in a clean tree and repair the result.
Delete the .rej files, write the patch as below, revert everything else, and update the page.

  git add --intent-to-add .
  git diff --unified=2 --output=docs/recipes.patch -- . ':!docs' ':!grafana/dashboards'
"""

import os
import pathlib
import re
import shutil
import subprocess
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
TARGET = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target")).resolve()
# A fixed path, so that unchanged crates are not compiled again.
COPY = TARGET / "recipes"
PAGE = (ROOT / "docs/contributing.md").read_text()
PROSE = re.sub(r"```.*?```", "", PAGE, flags=re.DOTALL)


def setUpModule():
    shutil.rmtree(COPY, ignore_errors=True)
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    for name in subprocess.check_output(listing, cwd=ROOT, text=True).split("\0"):
        if (ROOT / name).is_file():
            (COPY / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, COPY / name)
    # Inside another repository, such as the one that contains target/, git apply would skip every file.
    subprocess.run(["git", "init", "--quiet"], cwd=COPY, check=True)
    subprocess.run(["git", "apply", "docs/recipes.patch"], cwd=COPY, check=True)


def tearDownModule():
    shutil.rmtree(COPY)


def code_spans(text, pattern):
    return [span for span in re.findall(r"`([^`]+)`", text) if re.fullmatch(pattern, span)]


def paths(text):
    names = code_spans(text, r"[\w.@-]+/[\w.@/-]*")
    return [COPY / "hypercache" / name if re.match("(src|crates|tests)/", name) else COPY / name for name in names]


def read(files):
    return "\n".join(file.read_text() for file in files)


class Recipes(unittest.TestCase):
    def test_every_path_exists(self):
        self.assertTrue(paths(PROSE))
        self.assertEqual([str(path.relative_to(COPY)) for path in paths(PROSE) if not path.exists()], [])

    def test_every_identifier_exists(self):
        everywhere = set(re.findall(r"\w+", read([*COPY.glob("hypercache/**/*.rs"), *COPY.glob("scripts/*.sh")])))
        for line in PROSE.splitlines():
            # A table row that begins with a file names identifiers in that file.
            files = paths(line.split("|")[1]) if line.startswith("| `") else []
            known = set(re.findall(r"\w+", read(files))) if files else everywhere
            names = {name for span in code_spans(line, r"\w+(::\w+)*") for name in span.split("::")}
            with self.subTest(line):
                self.assertEqual(names - known, set())

    def test_every_snippet_is_in_the_patch(self):
        patch = (COPY / "docs/recipes.patch").read_text().splitlines()
        added = "".join("".join(line[1:].split()) for line in patch if line.startswith("+"))
        snippets = re.findall(r"```rust\n(.*?)```", PAGE, flags=re.DOTALL)
        self.assertTrue(snippets)
        self.assertEqual([snippet for snippet in snippets if "".join(snippet.split()) not in added], [])

    def test_the_patched_code_compiles(self):
        # With a wrapper, cargo caches the workspace's crates separately, so the patched ones never replace the real
        # ones. The dependencies are still shared with clippy, because --examples selects the same features.
        # Checking the tests too would double the time.
        environment = {**os.environ, "CARGO_TARGET_DIR": str(TARGET), "RUSTC_WORKSPACE_WRAPPER": shutil.which("env")}
        command = ["cargo", "check", "--workspace", "--lib", "--examples", "--locked", "--quiet"]
        self.assertEqual(subprocess.run(command, cwd=COPY, env=environment).returncode, 0)


if __name__ == "__main__":
    unittest.main()
