"""Starts a node, Redis or Valkey on this machine, and tells what it takes of it."""

import contextlib
import json
import os
import pathlib
import random
import signal
import socket
import subprocess
import time

from resp_client import Connection, Refused

TICKS = os.sysconf("SC_CLK_TCK")
FSYNC_OF_REDIS = {"always": "always", "periodic": "everysec", "never": "no"}


# Below those that Linux gives to who asks for any: a port stays free until the server that it is for has started.
PORTS = range(10_000, 22_000)
given = set()


def free_port(kind=socket.SOCK_STREAM):
    """One that nobody listens on, and that was not given before."""
    while True:
        port = random.choice(PORTS)
        with socket.socket(type=kind) as trial, contextlib.suppress(OSError):
            trial.bind(("", port))
            if port not in given:
                given.add(port)
                return port


def processor_seconds(pid):
    """Of all threads of a process, and of its children that have ended."""
    children = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[13:15]
    # That file counts in hundredths of a second, which is too coarse for a short run. The clock is that of `clock_getcpuclockid`.
    return time.clock_gettime(~pid << 3 | 2) + sum(map(int, children)) / TICKS


def status_bytes(pid: int, field: str) -> int:
    """A size in /proc/PID/status, such as `RssAnon`."""
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    return int(status.split(f"{field}:")[1].split()[0]) * 1024


class Server:
    """A server with its files in `folder`. `mode` is one of a node's, `fsync` too; Redis and Valkey get what is nearest to it.

    Nothing is compressed. Snapshots are taken when a client asks for one, and the log only grows, unless the further `rules` of a
    node's persistence say something else. `sections` are others of a node's configuration.
    """

    def __init__(self, name, command, folder, mode="disabled", fsync="periodic", rules=None, sections=None):
        self.name, self.folder, self.port = name, pathlib.Path(folder), free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.folder.mkdir(parents=True, exist_ok=True)
        is_node = name == "hypercache"
        self.http_address = f"127.0.0.1:{free_port()}" if is_node else None
        options = self.node_options(mode, fsync, rules, sections) if is_node else self.redis_options(mode, fsync)
        self.output = self.folder / "output"
        with open(self.output, "ab") as output:
            self.process = subprocess.Popen([*command, *options], stdout=output, stderr=output, stdin=subprocess.DEVNULL)
        self.pid = self.process.pid

    def node_options(self, mode, fsync, rules, sections):
        persistence = {"mode": mode, "fsync": fsync, **(rules or {"rewrite_percentage": 0, "snapshot_interval": "30d"})}
        file = self.folder / "node.yaml"
        file.write_text(json.dumps({"telemetry": {"log": {"stdout": False}}, "persistence": persistence, **(sections or {})}))
        folders = [f"--data-dir={self.folder / 'data'}", f"--log-dir={self.folder / 'logs'}"]
        return ["--config", str(file), "--resp-addr", self.address, "--http-addr", self.http_address, *folders]

    def redis_options(self, mode, fsync):
        log = ["--appendonly", "yes" if "aof" in mode else "no", "--appendfsync", FSYNC_OF_REDIS[fsync]]
        quiet = ["--save", "", "--auto-aof-rewrite-percentage", "0", "--rdbcompression", "no"]
        return ["--port", str(self.port), "--bind", "127.0.0.1", "--dir", str(self.folder), *log, *quiet]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def connect(self, timeout=60):
        return Connection(self.address, timeout)

    def wait_until_ready(self, limit=300):
        """Until it has all its data and answers commands about it."""
        deadline, reason = time.monotonic() + limit, ""
        while time.monotonic() < deadline and self.process.poll() is None:
            try:
                with self.connect() as connection:
                    return connection.ask("DBSIZE")
            except (OSError, Refused) as error:
                reason = error
            time.sleep(0.002)
        told = self.output.read_text(errors="replace")[-2000:]
        raise RuntimeError(f"{self.name} did not start (status {self.process.poll()}): {reason}\n{told}")

    def signal(self, number):
        self.process.send_signal(number)

    def kill(self):
        if self.process.poll() is None:
            self.signal(signal.SIGKILL)
        return self.process.wait()

    def stop_unsaved(self):
        """An orderly end without a last snapshot."""
        with self.connect() as connection:
            connection.send([b"SHUTDOWN", b"NOSAVE"])
            self.process.wait(60)

    def take_snapshot(self):
        """Until it is on disk."""
        with self.connect() as connection:
            before = int(connection.info("persistence")["rdb_saves"])
            connection.ask("BGSAVE")
            while True:
                now = connection.info("persistence")
                # A node counts a snapshot when it is there, Redis when it is begun.
                if int(now["rdb_saves"]) > before and now["rdb_bgsave_in_progress"] == "0":
                    break
                # To ask more often would be load of its own.
                time.sleep(0.1)
        if now["rdb_last_bgsave_status"] != "ok":
            raise RuntimeError(f"{self.name} failed to take a snapshot")
        return now

    def processor_seconds(self):
        return processor_seconds(self.pid)

    def commands_processed(self):
        with self.connect() as connection:
            return int(connection.info("stats")["total_commands_processed"])

    def memory(self, field="VmRSS"):
        """Resident bytes; `VmHWM`: the most since `forget_peak`."""
        return status_bytes(self.pid, field)

    def forget_peak(self):
        pathlib.Path(f"/proc/{self.pid}/clear_refs").write_text("5")

    def events(self, action):
        """What a node has told of `action`, the newest last."""
        lines = (self.folder / "logs/node.ndjson").read_text().splitlines()
        return [event for event in map(json.loads, lines) if event.get("event.action") == action]
