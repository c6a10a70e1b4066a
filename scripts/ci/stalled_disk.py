"""Disk faults. With the library, a node's disk stalls while the file `stall` exists in its directory."""

import contextlib
import pathlib
import subprocess
import time


def build_library(directory: pathlib.Path) -> pathlib.Path:
    """Compiles the preloaded library into a directory, which must not be mounted noexec."""
    source, library = pathlib.Path(__file__).parent / "telemetry/stalled_disk.c", directory / "stalled_disk.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    return library


def variables(library: pathlib.Path, directory: pathlib.Path) -> dict[str, object]:
    """The environment of the node in `directory`."""
    return {"LD_PRELOAD": library, "DISK_STALL_FILE": directory / "stall"}


def block(directory: pathlib.Path) -> None:
    """Replaces a directory with a file, so that writes into it fail."""
    # The node may create the directory again between the two steps.
    while not directory.is_file():
        with contextlib.suppress(FileNotFoundError):
            directory.rename(directory.with_name(f"{directory.name}.away-{time.monotonic_ns()}"))
        with contextlib.suppress(IsADirectoryError):
            directory.write_text("")
