#!/usr/bin/env python3
"""Measures the first build of a revision: CPU time, peak memory, and what loadgen adds.

Each revision is built in a temporary directory, with an empty target directory and Cargo's default
number of jobs. Peak memory is the sum over all processes of the build, sampled four times per second.
Requires Linux, git and cargo.
"""

import argparse
import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from dataclasses import asdict, dataclass
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
SAMPLE_INTERVAL_SECONDS = 0.25
PAGE_BYTES = resource.getpagesize()


@dataclass
class Cost:
    """What one `cargo build` used."""

    cpu_seconds: float
    wall_seconds: float
    peak_bytes: int
    workspace_crates_compiled: list[str]


def resident_bytes(session: int) -> int:
    """Returns the sum of the resident memory of all processes in a session."""
    total = 0
    for stat in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = stat.read_text().rpartition(")")[2].split()
        except OSError:
            continue
        if int(fields[3]) == session:
            total += int(fields[21]) * PAGE_BYTES
    return total


def children_cpu_seconds() -> float:
    """Returns the CPU time of all descendants that have exited."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def build(source: Path, package: str, profile: str) -> Cost:
    """Builds one package of the checkout in `source`. Exits if the build fails."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("CARGO_PROFILE_")}
    environment["CARGO_TARGET_DIR"] = str(source / "target")
    command = ["cargo", "build", "--locked", "--profile", profile, "--package", package]
    cpu, started, peak = children_cpu_seconds(), time.monotonic(), 0
    with tempfile.TemporaryFile("w+") as log:
        process = subprocess.Popen(command, cwd=source, env=environment, stderr=log, start_new_session=True)
        while process.poll() is None:
            peak = max(peak, resident_bytes(process.pid))
            time.sleep(SAMPLE_INTERVAL_SECONDS)
        log.seek(0)
        output = log.read()
    if process.returncode != 0:
        sys.exit(f"{' '.join(command)} failed:\n{output}")
    compiled = [line.split()[1] for line in output.splitlines() if "Compiling" in line and str(source) in line]
    return Cost(round(children_cpu_seconds() - cpu), round(time.monotonic() - started), peak, compiled)


def measure(repository: Path, revision: str, profile: str, keep: Path | None) -> dict[str, Cost]:
    """Builds the server and then loadgen, and prints one JSON line for each."""
    with tempfile.TemporaryDirectory() as directory:
        source = Path(directory)
        archive = subprocess.run(["git", "archive", revision], cwd=repository, check=True, capture_output=True)
        subprocess.run(["tar", "--extract", "--directory", source], input=archive.stdout, check=True)
        subprocess.run(["cargo", "fetch", "--locked", "--quiet"], cwd=source, check=True)
        costs = {}
        for package in ("hypercache", "loadgen"):
            costs[package] = build(source, package, profile)
            print(json.dumps({"revision": revision, "package": package, **asdict(costs[package])}), flush=True)
            if keep:
                keep.mkdir(parents=True, exist_ok=True)
                shutil.copy(source / "target" / profile / package, keep / f"{package}-{revision.replace('/', '-')}")
        return costs


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("revisions", nargs="+", help="git revisions; ratios are relative to the first")
    parser.add_argument("--profile", default="release", help="Cargo profile (default: release)")
    parser.add_argument("--keep", type=Path, help="directory that receives the binaries")
    arguments = parser.parse_args()
    costs = [measure(REPOSITORY, revision, arguments.profile, arguments.keep) for revision in arguments.revisions]
    for revision, cost in zip(arguments.revisions, costs, strict=True):
        server = cost["hypercache"]
        ratio = server.cpu_seconds / costs[0]["hypercache"].cpu_seconds
        print(f"{revision}: {server.cpu_seconds} s of CPU time ({ratio:.2f}), {server.peak_bytes / 1e9:.2f} GB")


if __name__ == "__main__":
    main()
