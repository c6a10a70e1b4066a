#!/usr/bin/env python3
"""Runs the commands in the documentation, in order, in a fresh checkout.

One shell per page runs the code blocks marked `sh`. Every command must succeed. A `text` block that
follows must match the output, apart from white space; an ellipsis (…) matches anything. HTML comments
before an `sh` block change how it is run:

  <!-- test: runs on -->            the last line starts a server, which runs until the next server or the end of the page
  <!-- test: in the background -->  the block is one command, which runs until the server stops
  <!-- test: with COMMAND -->       first start this server, which the page assumes
  <!-- test: before, COMMAND -->    first run this command, which the page assumes
  <!-- test: stopped -->            first stop the server
  <!-- test: left out, REASON -->   do not run the block, and print the reason

Comments before a `text` block change how it is compared:

  <!-- test: figures vary -->       any number, size or duration matches any other
  <!-- test: eventually -->         repeat the commands until their output matches, as the page tells the reader to

A `console` block is a transcript: each line that starts with `$ ` is a command, and the lines up to the
next command are its output. The comments before the block apply to all outputs. A command that ends
with `# in another terminal` runs in the background.

A command for redis-cli in running text, such as `redis-cli -p 8080 CONFIG SET timeout 300`, is run like a block.

The pages run in their own network and PID namespaces, so their ports are free and no process
outlives them. BINARY and LOADGEN name the programs; the default is the debug build. The pages with
the quick start's incident need a release build, because a rule cannot slow a client enough to end
the incident on a debug build.
"""

import argparse
import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time

from harness.api import Api
from harness.network import apart
from harness.wait import eventually

ROOT = pathlib.Path(__file__).resolve().parents[2]
COMMANDS = re.compile(r"```(sh|console)")
MANUAL = sorted((ROOT / "docs").glob("**/*.md"))
PAGES = ["README.md", *(str(page.relative_to(ROOT)) for page in MANUAL if COMMANDS.search(page.read_text()))]
MARK = re.compile(r"<!-- test: (.*) -->")
INLINE = re.compile(r"`(redis-cli (?:-\w \d+ )*[A-Z]+\b[^`]*)`")
FIGURE = re.compile(r"just now|<?\d+(?:[.,]\d+)*(?: (?:[µm]?s|min|h|[KMG]?B)\b)?(?: ago)?")
LIMIT = 120
# In a terminal redis-cli shows types, and here errors end it; the same for curl.
STAND_INS = {
    "redis-cli": f'exec {shutil.which("redis-cli")} -e --no-raw "$@"',
    "curl": f'exec {shutil.which("curl")} --fail-with-body --silent --show-error "$@"',
    "cargo": """case "$1 $2 $3" in
'build --release --bin') ;;
'run --release --bin') program=$4; shift 4; [ $# -eq 0 ] || shift; exec "target/release/$program" "$@" ;;
*) echo "documents_test.py does not support: cargo $*" >&2; exit 1 ;;
esac""",
    # These tell of the machine, which is not to be what the pages are tried on.
    **dict.fromkeys(("dmesg", "iostat", "systemctl"), ":"),
}


class Block:
    """Code in a page, with what was said of it."""

    def __init__(self, kind, marks, line):
        self.kind, self.marks, self.line, self.lines = kind, marks, line, []

    @property
    def text(self):
        return "\n".join(self.lines)


def split_transcript(transcript: Block) -> list[Block]:
    """Converts a `console` block to an `sh` block for each command and a `text` block for each output."""
    parts: list[Block] = []
    for number, line in enumerate(transcript.lines, transcript.line + 1):
        if line.startswith("$ "):
            line, in_background, _ = line.removeprefix("$ ").partition("# in another terminal")
            parts.append(Block("sh", ["in the background"] if in_background else [], number))
        elif not parts or "in the background" in parts[-1].marks:
            raise ValueError(f"line {number}: this output cannot be checked")
        elif parts[-1].kind == "sh":
            parts.append(Block("text", transcript.marks, number))
        parts[-1].lines.append(line)
    return parts


def blocks(page):
    found, current, marks = [], None, []
    for number, line in enumerate(page.splitlines(), 1):
        if current and line != "```":
            current.lines.append(line)
        elif current:
            found.extend(split_transcript(current) if current.kind == "console" else [current])
            current, marks = None, []
        elif line.startswith("```"):
            current = Block(line[3:], marks, number)
        elif line:
            # Marks stand right before their block.
            said = MARK.fullmatch(line)
            marks = [*marks, said[1]] if said else []
            for command in INLINE.findall(line):
                found.append(Block("sh", [], number))
                found[-1].lines.append(command)
    return found


class Shell:
    """What a reader types into, and the server in the other terminal."""

    def __init__(self, folder, environment):
        self.folder, self.server, self.background = folder, None, []
        options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        self.process = subprocess.Popen(["bash"], cwd=folder, env=environment, **options)
        self.run("set -e -o pipefail")
        # Who looks for what went wrong may find nothing. Scripts are not to know.
        self.run('grep() { command grep "$@" || [ $? -eq 1 ]; }')

    def run(self, commands):
        """What they print; `None` after it if one has failed, which has ended the shell."""
        end = "-- end of the block --"
        self.process.stdin.write(f"{commands}\necho '{end}'\n")
        self.process.stdin.flush()
        printed = []
        for line in self.process.stdout:
            if line.endswith(f"{end}\n"):
                return "".join(printed) + line[: -len(end) - 1], True
            printed.append(line)
        return "".join(printed), False

    def serve(self, command):
        """Runs a server until `stop`."""
        self.stop()
        told, _ = self.run(f"(exec {command}) >server.out 2>&1 & echo $!")
        self.server = int(told)
        with contextlib.suppress(TimeoutError):
            eventually(lambda: Api("http://127.0.0.1:9080").text("/health/ready", timeout=1), "the node is ready", LIMIT)
            return None, True
        return (self.folder / "server.out").read_text(), False

    def stop(self):
        """As Ctrl-C does."""
        while self.background:
            client = self.background.pop()
            os.kill(client, signal.SIGTERM)
            self.run(f"wait {client} || true")
        if self.server:
            os.kill(self.server, signal.SIGINT)
            told, ended = self.run(f"wait {self.server}")
            self.server = None
            if not ended:
                raise RuntimeError(f"the server did not exit cleanly: {told}")

    def do(self, block):
        for mark in block.marks:
            told, succeeded = "", True
            if mark == "runs on":
                *first, server = block.lines
                # The data may be another server's until here.
                self.stop()
                told, succeeded = self.run("\n".join(first))
                if succeeded:
                    return self.serve(server)
            elif mark == "in the background":
                told, _ = self.run(f"(exec {block.text}) >background.out 2>&1 & echo $!")
                self.background.append(int(told))
                return None, True
            elif mark == "stopped":
                self.stop()
            elif mark.startswith("with "):
                told, succeeded = self.serve(mark.removeprefix("with "))
            elif mark.startswith("before, "):
                told, succeeded = self.run(mark.removeprefix("before, "))
            else:
                raise ValueError(f"line {block.line}: unknown test comment {mark!r}")
            if not succeeded:
                return f"{mark}: {told}", False
        return self.run(block.text)


def differs(expected: Block, printed: str) -> bool:
    """Whether the output contradicts a `text` block."""
    if unknown := set(expected.marks) - {"figures vary", "eventually"}:
        raise ValueError(f"line {expected.line}: unknown test comment {unknown.pop()!r}")

    def normalize(text: str) -> str:
        text = " ".join(text.split())
        return (FIGURE.sub("0", text) if "figures vary" in expected.marks else text).replace(" ", "")

    pattern = ".*".join(re.escape(part) for part in normalize(expected.text).split("…"))
    return re.fullmatch(pattern, normalize(printed)) is None


def mismatch(shell: Shell, commands: Block, expected: Block, printed: str) -> str | None:
    """Returns the last output of the commands if it contradicts the `text` block."""
    deadline = time.monotonic() + (LIMIT if "eventually" in expected.marks else 0)
    succeeded = True
    while succeeded and differs(expected, printed):
        if time.monotonic() >= deadline:
            return printed
        time.sleep(1)
        printed, succeeded = shell.run(commands.text)
    return None if succeeded else printed


def follow(page, folder, environment):
    """Does what a page says; how many blocks passed, and what was wrong."""
    shell = Shell(folder, environment)
    done, fault = run_blocks(page, folder, shell)
    # The server of a page that has failed would keep its ports.
    for process in filter(None, [shell.server, *shell.background]):
        with contextlib.suppress(ProcessLookupError):
            os.kill(process, signal.SIGKILL)
    return done, fault


def run_blocks(page, folder, shell):
    commands, printed, done = None, None, 0
    for block in blocks((folder / page).read_text()):
        if block.kind == "text" and printed is not None:
            if (actual := mismatch(shell, commands, block, printed)) is not None:
                return done, f"{page}:{block.line}: expected output:\n{block.text}\nactual output:\n{actual}"
        if block.kind != "sh":
            printed = None
        elif any(mark.startswith("left out, ") for mark in block.marks):
            print(f"left out: commands at {page}:{block.line}: {block.marks[0].removeprefix('left out, ')}")
            printed = None
        else:
            commands = block
            printed, succeeded = shell.do(block)
            if not succeeded:
                return done, f"{page}:{block.line}: a command failed\n{block.text}\n{printed}"
            done += 1
    shell.stop()
    # A cluster that the page has left running would keep its ports.
    shell.run("scripts/build-and-run.sh stop")
    return done, None


def check_out(folder, programs):
    """What a clone would have, changes that are not committed among it, and what a build would add."""
    listed = ["git", "-C", str(ROOT), "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    for name in subprocess.run(listed, check=True, capture_output=True, text=True).stdout.split("\0"):
        if name and (ROOT / name).is_file():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, folder / name)
    built = folder / "target/release"
    built.mkdir(parents=True)
    for name, program in zip(("hypercache", "loadgen"), programs):
        (built / name).symlink_to(program)


def inside(pages, programs):
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    failed = 0
    with tempfile.TemporaryDirectory(prefix="hypercache-documents-") as folder:
        tools = pathlib.Path(folder) / "tools"
        tools.mkdir()
        for name, script in STAND_INS.items():
            (tools / name).write_text(f"#!/bin/sh\n{script}\n")
            (tools / name).chmod(0o755)
        kept = {name: value for name, value in os.environ.items() if not name.startswith(("HYPERCACHE_", "OTEL_", "CARGO_", "PYTHONPATH"))}
        for page in pages:
            checkout = pathlib.Path(folder) / page.replace("/", "-")
            check_out(checkout, programs)
            environment = {**kept, "PATH": f"{tools}:{checkout}/target/release:{os.environ['PATH']}"}
            done, fault = follow(page, checkout, environment)
            print(f"{page}: {done} blocks passed" if fault is None else fault, flush=True)
            failed += fault is not None
    return 1 if failed else 0


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--inside", nargs=2, help=argparse.SUPPRESS)
    parser.add_argument("pages", nargs="*", default=PAGES, metavar="PAGE")
    chosen = parser.parse_args()
    if chosen.inside:
        return inside(chosen.pages, chosen.inside)
    prefix = apart()
    if prefix is None:
        print("skipped: documented commands: this user cannot create a network namespace")
        return 0 if os.environ.get("CI") != "true" else 1
    build = '. scripts/lib/programs.sh; printf "%s\\n" "$node" "$loadgen"'
    built = subprocess.run(["bash", "-euc", build], cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True)
    command = [*prefix, sys.executable, __file__, "--inside", *built.stdout.splitlines(), *chosen.pages]
    return subprocess.run(command, timeout=15 * 60, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
