"""Runs a node whose disk stalls while the file `stall` exists in its directory."""

import pathlib
import subprocess
from collections.abc import Mapping


def build_library(directory: pathlib.Path) -> pathlib.Path:
    """Compiles the preloaded library into a directory, which must not be mounted noexec."""
    source, library = pathlib.Path(__file__).parent / "telemetry/stalled_disk.c", directory / "stalled_disk.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    return library


def node_command(
    binary: str, settings: Mapping[str, object], library: pathlib.Path, directory: pathlib.Path
) -> list[str]:
    """The command that starts a node with the library, and with `settings` as environment variables."""
    variables = [f"HYPERCACHE_{key.upper()}={value}" for key, value in settings.items()]
    return ["env", *variables, f"LD_PRELOAD={library}", f"DISK_STALL_FILE={directory}/stall", binary]
