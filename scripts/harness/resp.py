"""One RESP2 connection, on redis-py's connection class.

`redis.Redis` would hide faults and change counts: it retries, reconnects, sends HELLO and CLIENT SETINFO, and rewrites
replies and errors. `Connection` does none of that, so the server sees exactly the commands of its caller.
"""

import contextlib
import pathlib
import socket
import ssl
from collections.abc import Iterable, Sequence
from typing import Any, Self

import redis
from redis._parsers import _RESP2Parser

Word = bytes | str | int | float
Command = Sequence[Word]


class Refused(RuntimeError):
    """An error reply. The text is the whole line, such as "-LOADING Redis is loading the dataset in memory"."""


class _Parser(_RESP2Parser):
    """Records errors as sent. redis-py removes their codes, and disconnects on some, such as LOADING and NOAUTH."""

    refusal: Refused | None = None

    def parse_error(self, response: str) -> None:  # type: ignore[override, unused-ignore]
        self.refusal = self.refusal or Refused(f"-{response}")


class _Connection(redis.Connection):
    """Uses an open socket, without a handshake."""

    def __init__(self, opened: socket.socket) -> None:
        # redis-py 8 would read its package metadata for each connection. The suite of RedisVL 0.13 has redis-py 7.
        options: dict[str, Any] = {} if redis.__version__.startswith("7.") else {"driver_info": None}
        super().__init__(protocol=2, parser_class=_Parser, socket_timeout=opened.gettimeout(), **options)
        self._sock: Any = opened
        self._parser.on_connect(self)

    def _host_error(self) -> str:
        return "the server"

    def read(self) -> Any:
        if not self._sock:
            raise ConnectionError("the connection is closed")
        self._parser.refusal = None
        try:
            reply = self.read_response()
        except redis.TimeoutError as error:
            raise TimeoutError(str(error)) from error
        except redis.ConnectionError as error:
            raise ConnectionError(str(error)) from error
        if self._parser.refusal:
            raise self._parser.refusal
        return reply


_PACKER = redis.Connection(protocol=2)


def encoded(*commands: Command) -> bytes:
    return b"".join(_PACKER.pack_commands(commands))


class Connection:
    """Connects to "HOST:PORT" or to a Unix socket. `source` is the local IP address.

    A reply is `bytes`, `int`, `None` or a list. An error, even inside an array, raises `Refused` and leaves the
    connection usable. A lost connection or a timeout raises `OSError`, and is final.
    """

    def __init__(
        self,
        address: str | pathlib.Path,
        timeout: float | None = 60,
        *,
        source: str | None = None,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        if isinstance(address, str):
            host, port = address.rsplit(":", 1)
            opened = socket.create_connection((host, int(port)), timeout, (source, 0) if source else None)
        else:
            with contextlib.ExitStack() as on_error:
                opened = on_error.enter_context(socket.socket(socket.AF_UNIX))
                opened.settimeout(timeout)
                opened.connect(str(address))
                on_error.pop_all()
        # Benchmarks write prepared requests to it.
        self.socket = tls.wrap_socket(opened, server_hostname="localhost") if tls else opened
        self._connection = _Connection(self.socket)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._connection.disconnect()

    def send(self, *commands: Command) -> None:
        """Sends the commands in one write."""
        self.socket.sendall(encoded(*commands))

    def reply(self) -> Any:
        return self._connection.read()

    def ask(self, *words: Word) -> Any:
        return self.ask_all([words])[0]

    def ask_all(self, commands: Iterable[Command]) -> list[Any]:
        """Runs a pipeline. After an error, the remaining replies are still unread."""
        pipeline = list(commands)
        self.send(*pipeline)
        return [self.reply() for _ in pipeline]

    def info(self, section: str) -> dict[str, str]:
        lines = self.ask("INFO", section).decode().splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)
