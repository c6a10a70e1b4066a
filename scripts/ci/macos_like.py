"""Imposes the limits of macOS on shell scripts, so that tests on Linux find what would fail there."""

import pathlib
import re
import shutil

# Programs that macOS has. It lacks flock, setsid, timeout and zstd, and older releases lack realpath and sha256sum.
PROGRAMS = """awk basename bash cat chmod cp curl cut date diff dirname env find git grep gzip head id ln mkdir mkfifo
    mktemp mv nohup od openssl paste perl ps python3 rm rmdir sed sh shasum sleep sort sync tail touch tr wc xargs"""


def install_programs(directory: pathlib.Path) -> None:
    """Fills a directory that then serves as the whole PATH."""
    for name, program in {**{name: name for name in PROGRAMS.split()}, "tar": "bsdtar"}.items():
        path = shutil.which(program)
        if path is None:
            hint = " (Debian package libarchive-tools)" if name == "tar" else ""
            raise FileNotFoundError(f"{program} is not installed{hint}")
        (directory / name).symlink_to(path)


def reject_empty_arrays(directory: pathlib.Path) -> None:
    """Rewrites a copy of the scripts so that expanding an empty array fails, as in bash 3.2 with `set -u`."""
    for script in directory.rglob("*.sh"):
        script.write_text(re.sub(r"\$\{(\w+\[[@*]\])\}", r"${\1?empty array}", script.read_text()))
