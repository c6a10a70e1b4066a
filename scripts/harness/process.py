"""Starts, stops and measures a program."""

import os
import pathlib
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from typing import Any, Self

TICKS = os.sysconf("SC_CLK_TCK")
Path = str | pathlib.Path


def processor_seconds(pid: int) -> float:
    """The CPU time of a process, and of its children that have exited."""
    children = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[13:15]
    # That file counts in ticks, which are too coarse for a short run. This is the clock of `clock_getcpuclockid`.
    return time.clock_gettime(~pid << 3 | 2) + sum(map(int, children)) / TICKS


def status_bytes(pid: int, field: str) -> int:
    """A size in /proc/PID/status, such as `RssAnon`."""
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    return int(status.split(f"{field}:")[1].split()[0]) * 1024


class Process:
    """A program that can be started any number of times. A `with` block starts it if necessary, and then kills it.

    Its output is appended to the file `output` in the directory `folder`. `variables` are added to its environment.
    `options` are those of `subprocess.Popen`.
    """

    process: subprocess.Popen[bytes]

    def __init__(
        self,
        name: str,
        command: Sequence[object],
        folder: Path,
        variables: Mapping[str, object] | None = None,
        **options: Any,
    ) -> None:
        self.name, self.command, self.folder = name, list(map(str, command)), pathlib.Path(folder)
        self.variables, self.options = dict(variables or {}), options
        self.output = self.folder / "output"
        self.folder.mkdir(parents=True, exist_ok=True)

    def __enter__(self) -> Self:
        if not hasattr(self, "process"):
            self.start()
        return self

    def __exit__(self, *_: object) -> None:
        if self.is_running():
            self.kill()

    @property
    def pid(self) -> int:
        return self.process.pid

    def start(self) -> None:
        environment = os.environ | {name: str(value) for name, value in self.variables.items()}
        with self.output.open("ab") as output:
            options: Any = {"env": environment, "stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
            self.process = subprocess.Popen(self.command, **options | self.options)

    def is_running(self) -> bool:
        return hasattr(self, "process") and self.process.poll() is None

    def check_running(self) -> None:
        if not self.is_running():
            raise RuntimeError(f"{self.name} exited with status {self.process.returncode}\n{self.last_output()}")

    def last_output(self) -> str:
        return self.output.read_text(errors="replace")[-2000:]

    def signal(self, number: int) -> None:
        self.process.send_signal(number)

    def kill(self) -> int:
        self.process.kill()
        return self.process.wait()

    def stop(self, limit: float = 30) -> int:
        """Sends SIGTERM, and returns the exit status."""
        self.signal(signal.SIGTERM)
        return self.process.wait(limit)

    def processor_seconds(self) -> float:
        return processor_seconds(self.pid)

    def memory(self, field: str = "VmRSS") -> int:
        """Resident bytes. `VmHWM` is the peak since `forget_peak`."""
        return status_bytes(self.pid, field)

    def forget_peak(self) -> None:
        pathlib.Path(f"/proc/{self.pid}/clear_refs").write_text("5")
