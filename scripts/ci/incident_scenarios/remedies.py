"""Applies the remedies that the diagnosis offers, exactly as printed."""

import asyncio
import re

from .model import Poll

ACCEPTED = re.compile(r"OK|\(integer\) \d+")


class Operator:
    def __init__(self, port: int, is_early: bool) -> None:
        self.is_early = is_early
        self.applied: list[str] = []
        self._port = port

    async def follow(self, poll: Poll) -> None:
        for finding in poll.reply.get("findings", []):
            line = finding.get("remedy")
            if line and line not in self.applied:
                await self._type(line)
                self.applied.append(line)

    async def _type(self, line: str) -> None:
        pipe = asyncio.subprocess.PIPE
        arguments = ("-h", "127.0.0.1", "-p", str(self._port), "--no-raw")
        process = await asyncio.create_subprocess_exec("redis-cli", *arguments, stdin=pipe, stdout=pipe)
        reply = (await process.communicate(f"{line}\n".encode()))[0].decode().strip()
        if not ACCEPTED.fullmatch(reply):
            raise RuntimeError(f"{line} returned {reply}")
