#!/usr/bin/env python3
"""Restarts nodes one at a time, each only when all nodes report a healthy cluster. See rolling-restart.sh --help."""

import argparse
import pathlib
import subprocess
import sys
import time

from harness.api import Api
from harness.health import wait_until_whole
from password_file import read_password


def ran_shorter(door, since):
    """Whether a node has started after that moment, as far as whole seconds tell."""
    health = door.ask("/health")
    return health is not None and health["uptime_seconds"] <= time.monotonic() - since


def restart(door, command, doors, limit):
    """Runs a node's command, and waits until it has started anew and everybody is content."""
    began = time.monotonic()
    if door.ask("/health")["uptime_seconds"] < 2:
        # Else nobody could tell the new process from the old one.
        time.sleep(2)
        began = time.monotonic()
    subprocess.run(command, shell=True, check=True, timeout=limit)
    while not ran_shorter(door, began):
        if time.monotonic() - began > limit:
            raise TimeoutError(f"{door} did not restart within {limit} s")
        time.sleep(0.05)
    wait_until_whole(doors, limit)
    print(f"{door} restarted; the cluster was healthy after {time.monotonic() - began:.1f} s", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--limit", type=float, default=300)
    parser.add_argument("--password-file", type=pathlib.Path)
    parser.add_argument("nodes", nargs="+", metavar="URL=COMMAND")
    chosen = parser.parse_args()
    password = chosen.password_file and read_password(chosen.password_file)
    pairs = [node.partition("=") for node in chosen.nodes]
    if not all(url.startswith(("http://", "https://")) and command for url, _, command in pairs):
        parser.error("expected URL=COMMAND, such as 'http://10.0.0.1:9080=ssh 10.0.0.1 systemctl restart hypercache'")
    doors = [Api(url, password) for url, _, _ in pairs]
    try:
        wait_until_whole(doors, chosen.limit)
        for door, (_, _, command) in zip(doors, pairs):
            restart(door, command, doors, chosen.limit)
    except (TimeoutError, PermissionError, subprocess.SubprocessError) as error:
        print(f"error: {error}\nThe remaining nodes were not restarted.", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
