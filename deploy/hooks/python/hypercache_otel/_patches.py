"""Wraps redis-py's connection classes to write the trace context and to discard its reply."""

import functools
from collections.abc import Iterable, Sequence
from typing import Any

from redis.exceptions import ResponseError

from ._state import Command, State

# Larger requests are written in redis-py's own chunks, to avoid copying them.
_JOINED_BYTES_MAX = 1 << 20
_ATTRIBUTE = "_hypercache_otel"


class _Request(list[Any]):
    """Encoded chunks, with the commands that they contain."""

    commands: Sequence[Command]


def _request(chunks: Iterable[Any], commands: Sequence[Command]) -> _Request:
    request = _Request(chunks)
    request.commands = commands
    return request


def _state(connection: Any) -> State:
    state = connection.__dict__.get(_ATTRIBUTE)
    if state is None:
        state = connection.__dict__[_ATTRIBUTE] = State()
    return state


def _prepare(connection: Any, chunks: Any, check_health: bool) -> tuple[Any, Sequence[Command] | None, bool]:
    """Returns the chunks to write, their commands, and whether a context precedes them."""
    state = _state(connection)
    sending, state.sending = state.sending, None
    commands = getattr(chunks, "commands", [sending] if sending else None)
    is_health_check = not check_health and commands is not None and len(commands) == 1 and commands[0][0] == "PING"
    prefix = None if is_health_check else state.prefix(connection, commands)
    if prefix is None:
        return chunks, commands, False
    chunks = [prefix, *chunks]
    # A context lasts for what the server reads together, so use a single write.
    return [b"".join(chunks)] if sum(map(len, chunks)) <= _JOINED_BYTES_MAX else chunks, commands, True


def _patch_packing(cls: Any) -> None:
    pack_one, pack_many = cls.pack_command, cls.pack_commands

    @functools.wraps(pack_one)
    def pack_command(self: Any, *args: Any) -> _Request:
        return _request(pack_one(self, *args), [args])

    @functools.wraps(pack_many)
    def pack_commands(self: Any, commands: Iterable[Command]) -> _Request:
        listed = [tuple(command) for command in commands]
        return _request(pack_many(self, listed), listed)

    cls.pack_command, cls.pack_commands = pack_command, pack_commands


def patch_sync(cls: Any) -> None:
    """Patches the base class of the synchronous connections."""
    _patch_packing(cls)
    send, write, read, close = cls.send_command, cls.send_packed_command, cls.read_response, cls.disconnect

    # Unlike its asyncio counterpart, this method does not call pack_command.
    @functools.wraps(send)
    def send_command(self: Any, *args: Any, **kwargs: Any) -> None:
        state = _state(self)
        state.sending = args
        try:
            send(self, *args, **kwargs)
        finally:
            state.sending = None

    @functools.wraps(write)
    def send_packed_command(self: Any, command: Any, check_health: bool = True) -> None:
        chunks, commands, prefixed = _prepare(self, command, check_health)
        write(self, chunks, check_health)
        # Not earlier: the write may first reconnect or run a health check, which read their own replies.
        _state(self).sent(commands, prefixed)

    @functools.wraps(read)
    def read_response(self: Any, *args: Any, **kwargs: Any) -> Any:
        state = _state(self)
        if kwargs.get("push_request"):
            return read(self, *args, **kwargs)
        if state.owes_reply:
            try:
                read(self, *args, **kwargs)
                state.owes_reply = False
            except ResponseError as error:
                state.rejected(self, error)
        try:
            reply = read(self, *args, **kwargs)
        except ResponseError:
            state.received()
            raise
        state.received()
        return reply

    @functools.wraps(close)
    def disconnect(self: Any, *args: Any, **kwargs: Any) -> None:
        self.__dict__.pop(_ATTRIBUTE, None)
        close(self, *args, **kwargs)

    cls.send_command, cls.send_packed_command = send_command, send_packed_command
    cls.read_response, cls.disconnect = read_response, disconnect


def patch_async(cls: Any) -> None:
    """Patches the base class of the asyncio connections."""
    _patch_packing(cls)
    write, read, close = cls.send_packed_command, cls.read_response, cls.disconnect

    @functools.wraps(write)
    async def send_packed_command(self: Any, command: Any, check_health: bool = True) -> None:
        chunks, commands, prefixed = _prepare(self, command, check_health)
        await write(self, chunks, check_health)
        _state(self).sent(commands, prefixed)

    @functools.wraps(read)
    async def read_response(self: Any, *args: Any, **kwargs: Any) -> Any:
        state = _state(self)
        if kwargs.get("push_request"):
            return await read(self, *args, **kwargs)
        if state.owes_reply:
            try:
                if await read(self, *args, **kwargs) is None:
                    # The caller's timeout expired.
                    return None
                state.owes_reply = False
            except ResponseError as error:
                state.rejected(self, error)
        try:
            reply = await read(self, *args, **kwargs)
        except ResponseError:
            state.received()
            raise
        state.received()
        return reply

    @functools.wraps(close)
    async def disconnect(self: Any, *args: Any, **kwargs: Any) -> None:
        self.__dict__.pop(_ATTRIBUTE, None)
        await close(self, *args, **kwargs)

    cls.send_packed_command, cls.read_response, cls.disconnect = send_packed_command, read_response, disconnect
