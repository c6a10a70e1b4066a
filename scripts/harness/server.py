"""Starts a standalone node, Redis or Valkey on this machine."""

import json
import math
from collections.abc import Mapping, Sequence
from typing import Any

from .api import Api
from .ports import free_port
from .process import Path, Process
from .resp import Connection, Refused
from .wait import wait_until

Settings = Mapping[str, Any]
FSYNC_OF_REDIS = {"always": "always", "periodic": "everysec", "never": "no"}


class RespServer(Process):
    """What standalone and clustered servers have in common. Only a node has an `http_address`."""

    address: str
    http_address: str | None = None

    @property
    def api(self) -> Api:
        assert self.http_address, f"{self.name} has no HTTP listener"
        return Api(f"http://{self.http_address}")

    def write_node_config(self, config: Settings) -> list[str]:
        """Returns the flags with which a node uses this configuration, and keeps its files in `folder`."""
        (self.folder / "node.yaml").write_text(json.dumps(config))
        paths = {"config": "node.yaml", "data-dir": "data", "log-dir": "logs"}
        return [f"--{flag}={self.folder / name}" for flag, name in paths.items()]

    def connect(self, timeout: float | None = 60) -> Connection:
        return Connection(self.address, timeout)

    def wait_until_ready(self, limit: float = 300) -> int:
        """Waits until the server has loaded its data. Returns the number of keys."""

        def size() -> list[int]:
            with self.connect() as connection:
                return [connection.ask("DBSIZE")]

        def description() -> str:
            return f"{self.name} is ready\n{self.last_output()}"

        # Benchmarks measure the startup time with this wait, so the interval is short.
        errors = (OSError, Refused)
        return wait_until(size, description, limit, interval=0.002, ignoring=errors, meanwhile=self.check_running)[0]

    def stop_unsaved(self) -> None:
        """Shuts the server down without a final snapshot."""
        with self.connect() as connection:
            connection.send(["SHUTDOWN", "NOSAVE"])
            self.process.wait(60)

    def take_snapshot(self) -> dict[str, str]:
        """Waits until the snapshot is on disk. Returns INFO persistence."""
        with self.connect() as connection:
            before = int(connection.info("persistence")["rdb_saves"])
            connection.ask("BGSAVE")

            def finished() -> dict[str, str] | None:
                now = connection.info("persistence")
                # A node counts a snapshot when it ends, and Redis when it begins.
                return now if int(now["rdb_saves"]) > before and now["rdb_bgsave_in_progress"] == "0" else None

            # More frequent requests would add load.
            info = wait_until(finished, "the snapshot is on disk", math.inf, interval=0.1)
        if info["rdb_last_bgsave_status"] != "ok":
            raise RuntimeError(f"{self.name} failed to take a snapshot")
        return info

    def commands_processed(self) -> int:
        with self.connect() as connection:
            return int(connection.info("stats")["total_commands_processed"])

    def events(self, action: str) -> list[dict[str, Any]]:
        """The lines of a node's log with this `event.action`, oldest first."""
        lines = (self.folder / "logs/node.ndjson").read_text().splitlines()
        return [event for event in map(json.loads, lines) if event.get("event.action") == action]


class Server(RespServer):
    """Starts a node if `name` is "hypercache", and otherwise Redis or Valkey. `options` are those of `Process`.

    `mode` and `fsync` are a node's settings; Redis and Valkey get the nearest ones. Snapshots are taken only on
    request and the WAL is never rewritten, unless `rules` replaces those persistence settings of a node. `sections`
    are further sections of a node's configuration. `flags` end the command line.
    """

    def __init__(
        self,
        name: str,
        command: Sequence[object],
        folder: Path,
        mode: str = "disabled",
        fsync: str = "periodic",
        rules: Settings | None = None,
        sections: Settings | None = None,
        *,
        flags: Sequence[object] = (),
        **options: Any,
    ) -> None:
        super().__init__(name, command, folder, **options)
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        if name == "hypercache":
            self.http_address = f"127.0.0.1:{free_port()}"
            rules = rules or {"rewrite_percentage": 0, "snapshot_interval": "30d"}
            config = {"telemetry": {"log": {"stdout": False}}, "persistence": {"mode": mode, "fsync": fsync, **rules}}
            self.command += self.write_node_config({**config, **(sections or {})})
            self.command += ["--resp-addr", self.address, "--http-addr", self.http_address]
        else:
            self.command += ["--port", str(self.port), "--bind", "127.0.0.1", "--dir", str(self.folder)]
            self.command += ["--appendonly", "yes" if "aof" in mode else "no", "--appendfsync", FSYNC_OF_REDIS[fsync]]
            self.command += ["--save", "", "--auto-aof-rewrite-percentage", "0", "--rdbcompression", "no"]
        self.command += map(str, flags)
        self.start()
