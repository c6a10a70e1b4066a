"""Disks for nodes: small ones, which forget what was not synced when their power goes."""

import contextlib
import fcntl
import os
import struct
import subprocess

SIZE = 192 << 20
# From the kernel's fs/ext4/ext4.h: ends a file system at once, without a last word to its journal.
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2


class NodeDisk:
    """A file system at `folder`, in a file beside it; one in memory where this user may make no other. It ends with the processes that see it."""

    def __init__(self, folder):
        self.folder, self.image = folder, folder.with_suffix(".disk")
        folder.mkdir(parents=True, exist_ok=True)
        with open(self.image, "wb") as image:
            image.truncate(SIZE)
        self.can_lose_power = succeeds("mkfs.ext4", "-q", "-F", str(self.image)) and self.mount()
        self.is_small = self.can_lose_power or succeeds("mount", "-t", "tmpfs", "-o", f"size={SIZE}", "tmpfs", str(folder))

    def mount(self):
        return succeeds("mount", "-o", "loop", str(self.image), str(self.folder))

    def lose_power(self):
        """Nobody may use it any more. What was not synced is lost."""
        folder = os.open(self.folder, os.O_RDONLY)
        fcntl.ioctl(folder, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        os.close(folder)
        subprocess.run(("umount", str(self.folder)), check=True)

    def start(self):
        if not self.mount():
            raise RuntimeError(f"cannot remount {self.image}")


def succeeds(*command):
    with contextlib.suppress(FileNotFoundError):
        return subprocess.run(command, capture_output=True, check=False).returncode == 0
    return False
