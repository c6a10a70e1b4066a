"""A small asynchronous RESP2 client that reconnects on demand."""

import asyncio
import time
from collections.abc import Sequence
from typing import Any

Argument = str | bytes | int | float
Command = Sequence[Argument]
TIMEOUT_SECONDS = 10.0


class Failure(Exception):
    """An error reply or a lost connection. `Client` returns it in place of the reply."""


def encode(command: Command) -> bytes:
    parts = [part if isinstance(part, bytes) else str(part).encode() for part in command]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts)


def failed(replies: Sequence[Any]) -> bool:
    return any(isinstance(reply, Failure) for reply in replies)


class Client:
    """One named connection from 127.0.0.`host`. Only one task may use it at a time."""

    def __init__(self, name: str, host: int, port: int, setup: Sequence[Command] = ()) -> None:
        self.name = name
        self.address = f"127.0.0.{host}"
        self.port = port
        self.setup = setup
        self.errors: list[tuple[float, str]] = []
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def call(self, *command: Argument) -> Any:
        return (await self.pipeline([command]))[0]

    async def pipeline(self, commands: Sequence[Command]) -> list[Any]:
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                await self._connect()
                return await self._exchange(commands)
        except (OSError, EOFError, Failure) as error:
            self.close()
            return [self._fail(repr(error))] * len(commands)

    async def load(self, commands: Sequence[Command]) -> None:
        """Runs commands that the scenario depends on, and raises the first failure."""
        for start in range(0, len(commands), 100):
            for reply in await self.pipeline(commands[start : start + 100]):
                if isinstance(reply, Failure):
                    raise reply

    async def discard(self, commands: Sequence[Command]) -> None:
        """Runs commands with large replies, which are skipped because parsing them would delay the other clients."""
        marker = b"end-of-batch"
        await self._connect()
        assert self._streams
        reader, writer = self._streams
        writer.write(b"".join(map(encode, [*commands, ("ECHO", marker)])))
        tail = b""
        while not tail.endswith(marker + b"\r\n"):
            chunk = await reader.read(1 << 20)
            if not chunk or (not tail and chunk.startswith(b"-")):
                raise Failure(f"{self.name} received {chunk[:200]!r}")
            tail = (tail + chunk[-32:])[-32:]

    async def receive(self) -> Any:
        """Reads one reply or pub/sub message."""
        assert self._streams
        reader = self._streams[0]
        line = await reader.readuntil(b"\r\n")
        kind, text = line[:1], line[1:-2]
        if kind == b"+":
            return text
        if kind == b"-":
            return self._fail(text.decode(errors="replace"))
        number = int(text)
        if kind == b":":
            return number
        if number < 0:
            return None
        if kind == b"$":
            return (await reader.readexactly(number + 2))[:-2]
        return [await self.receive() for _ in range(number)]

    def close(self) -> None:
        if self._streams:
            self._streams[1].close()
            self._streams = None

    def _fail(self, text: str) -> Failure:
        self.errors.append((time.monotonic(), text))
        return Failure(text)

    async def _connect(self) -> None:
        if self._streams:
            return
        self._streams = await asyncio.open_connection("127.0.0.1", self.port, local_addr=(self.address, 0))
        for command in [*self.setup, ("CLIENT", "SETNAME", self.name)]:
            (reply,) = await self._exchange([command])
            if isinstance(reply, Failure):
                raise reply

    async def _exchange(self, commands: Sequence[Command]) -> list[Any]:
        assert self._streams
        self._streams[1].write(b"".join(map(encode, commands)))
        return [await self.receive() for _ in commands]
