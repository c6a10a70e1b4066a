"""The `restart` part of the compression benchmark: two builds load the same files of a full compressed store."""

import argparse
import pathlib
import shlex
import shutil
import sys
import tempfile
from collections.abc import Iterable, Iterator, Sequence

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import race
from local_server import Server
from resp_client import Refused

MODES = ("snapshot_only", "aof_only")
# The data limit is the one that a node derives in a container of this size.
LIMITS = {"node": {"memory_limit": "171MB"}, "cache": {"max_memory": "64MB", "eviction_policy": "none"}}

Batches = Iterable[Sequence[tuple[bytes, bytes]]]
Sample = dict[str, float]


def start(program: str, folder: pathlib.Path, mode: str) -> Server:
    return Server("hypercache", shlex.split(program), folder, mode, sections=LIMITS)


def write_full_store(program: str, folder: pathlib.Path, mode: str, batches: Batches) -> int:
    """Writes until the store refuses a value, and returns the number of keys."""
    with start(program, folder, mode) as server:
        server.wait_until_ready()
        try:
            with server.connect() as client:
                for batch in batches:
                    client.ask_all([[b"SET", key, value] for key, value in batch])
        except Refused as error:
            if not str(error).startswith("-OOM"):
                raise
        else:
            raise RuntimeError("the values do not fill the store")
        if mode == "snapshot_only":
            server.take_snapshot()
        keys = int(server.wait_until_ready())
        server.stop_unsaved()
    return keys


def restart(program: str, original: pathlib.Path, mode: str, keys: int) -> Sample:
    with tempfile.TemporaryDirectory(prefix="hypercache-restart.") as directory:
        folder = pathlib.Path(directory)
        shutil.copytree(original / "data", folder / "data")
        with start(program, folder, mode) as server:
            found = int(server.wait_until_ready())
            if found != keys:
                raise RuntimeError(f"{program} has {found} of {keys} keys after a restart")
            return {"seconds": server.processor_seconds(), "peak": server.memory("VmHWM") / 2**20}


def measure(mode: str, batches: Batches, chosen: argparse.Namespace) -> Iterator[dict[str, Sample]]:
    """Yields a sample of each build per round. The baseline writes the files."""
    programs = {"baseline": chosen.baseline, "node": chosen.node}
    with tempfile.TemporaryDirectory(prefix="hypercache-restart.") as directory:
        original = pathlib.Path(directory)
        keys = write_full_store(chosen.baseline, original, mode, batches)
        for number in range(chosen.rounds):
            yield {name: restart(programs[name], original, mode, keys) for name in race.in_turn(programs, number)}
