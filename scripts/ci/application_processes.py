"""The real applications of the diagnosis drill."""

import contextlib
import os
import pathlib
import signal
import subprocess
import tempfile
from dataclasses import dataclass

import harness.process

SOURCES = pathlib.Path(__file__).resolve().parents[2] / "hypercache/tests/clients/applications/drill"
# Jobs or visits per second, in each application.
RATE = 10


class Process(harness.process.Process):
    """A process of an application. It connects from `host`, and reports each unit of work as a line in a file."""

    def __init__(self, name: str, host: str, command: list[str], variables: dict[str, str], directory: pathlib.Path):
        variables = {**variables, "SOURCE_ADDRESS": host, "DRILL_PROGRESS": str(directory / name / "progress")}
        super().__init__(name, command, directory / name, variables, cwd=SOURCES, start_new_session=True)
        self.progress, self.should_run = self.folder / "progress", False
        self.progress.touch()

    def start(self) -> None:
        super().start()
        self.should_run = True

    def stop(self, limit: float = 0) -> int:
        """Begins a graceful shutdown, and does not wait for it."""
        self.should_run = False
        self.process.terminate()
        return 0

    def kill(self) -> int:
        """Also kills its children, such as Celery's pool."""
        if not self.is_running():
            return 0
        os.killpg(self.pid, signal.SIGKILL)
        return self.process.wait()

    def reported(self) -> list[str]:
        return self.progress.read_text().split()


@dataclass(frozen=True)
class JobSystem:
    name: str
    producer: Process
    worker: Process


class Applications:
    """Celery, BullMQ, Sidekiq and Django. Started processes run until `stack` is closed."""

    def __init__(self, stack: contextlib.ExitStack, libraries: pathlib.Path, address: str) -> None:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hypercache-applications.")))
        preload = directory / "source_address.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", preload, SOURCES / "source_address.c"], check=True)
        variables = {
            "COMPAT_RESP": address,
            "REDIS_URL": f"redis://{address}/0",
            "DRILL_RATE": str(RATE),
            "LD_PRELOAD": str(preload),
            "NODE_PATH": str(libraries / "applications-node/node_modules"),
        }
        self.processes: list[Process] = []

        def process(name: str, *command: str) -> Process:
            added = Process(name, f"127.0.0.{11 + len(self.processes)}", list(command), variables, directory)
            self.processes.append(added)
            stack.callback(added.kill)
            return added

        python = str(libraries / "applications-python/bin/python")
        self.job_systems = [
            JobSystem(
                "Celery",
                process("celery-producer", python, "celery_app.py"),
                process("celery-worker", python, "-m", "celery", "--app", "celery_app", "worker"),
            ),
            JobSystem(
                "BullMQ",
                process("bullmq-producer", "node", "bullmq_app.js", "producer"),
                process("bullmq-worker", "node", "bullmq_app.js", "worker"),
            ),
            JobSystem(
                "Sidekiq",
                process("sidekiq-producer", "ruby", "sidekiq_app.rb"),
                process("sidekiq-worker", "sidekiq", "--require", "./sidekiq_app.rb"),
            ),
        ]
        self.django = process("django", str(libraries / "django/bin/python"), "django_site.py")
