"""Decides when a connection can send a trace context. Does no I/O."""

import logging
from collections.abc import Sequence
from typing import Any

from opentelemetry import trace
from redis import exceptions

Command = Sequence[Any]

_log = logging.getLogger("hypercache_otel")

# After these, requests and replies no longer correspond one to one.
_STREAMING = frozenset({"SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "MONITOR", "SYNC", "PSYNC", "CLIENT REPLY"})
# These apply to the next command, so nothing may be inserted after them.
_MODIFIERS = frozenset({"ASKING", "CLIENT CACHING"})
# Connection set-up runs inside the span of whichever command needed the connection.
_SETUP = frozenset({"AUTH", "HELLO", "SELECT", "READONLY", "CLIENT"})
# These errors do not show whether the server supports the command.
_TRANSIENT = (exceptions.OutOfMemoryError, exceptions.TryAgainError, exceptions.ClusterDownError)

# Servers that refused the command. Shared by all connections, so that a pool does not repeat the error.
_refused: set[tuple[Any, ...]] = set()


def _server(connection: Any) -> tuple[Any, ...]:
    """The address and the user, because an ACL may refuse the command to one user only."""
    return tuple(getattr(connection, field, None) for field in ("host", "port", "path", "username"))


def _word(argument: Any) -> str:
    return (argument.decode("latin-1") if isinstance(argument, bytes) else str(argument)).upper()


def _name(command: Command) -> str:
    """The command's name, with the subcommand of CLIENT. redis-py passes the two as one argument or as two."""
    name, _, rest = _word(command[0]).partition(" ")
    if name != "CLIENT":
        return name
    subcommand = rest or (_word(command[1]) if len(command) > 1 else "")
    return f"CLIENT {subcommand.partition(' ')[0]}"


def _sampled_context() -> list[str] | None:
    """The traceparent and tracestate of the current span, if it is a sampled client span."""
    span = trace.get_current_span()
    context = span.get_span_context()
    # Under other spans, libraries such as Kombu write to a connection and poll its socket for the reply.
    if not context.trace_flags.sampled or getattr(span, "kind", None) is not trace.SpanKind.CLIENT:
        return None
    parent = f"00-{context.trace_id:032x}-{context.span_id:016x}-{context.trace_flags:02x}"
    return [parent, context.trace_state.to_header()] if context.trace_state else [parent]


class State:
    """The protocol state of one socket.

    A context never needs to be cleared: the server drops it at the end of the pipeline, and the
    connection is not reused until the replies have been read.
    """

    def __init__(self) -> None:
        # The next reply belongs to CLIENT TRACECONTEXT.
        self.owes_reply = False
        # The command that the synchronous send_command is writing.
        self.sending: Command | None = None
        self._unread = 0
        self._in_transaction = False
        self._after_modifier = False
        self._streaming = False

    def prefix(self, connection: Any, commands: Sequence[Command] | None) -> bytes | None:
        """The encoded CLIENT TRACECONTEXT to write before `commands`, if any."""
        if not commands or self._unread or self._in_transaction or self._after_modifier or self._streaming:
            return None
        context = _sampled_context()
        if context is None or _server(connection) in _refused:
            return None
        names = {_name(command) for command in commands}
        if names & _STREAMING or all(name in _MODIFIERS or name.partition(" ")[0] in _SETUP for name in names):
            return None
        # Encoded here because the connection's encoding need not be ASCII-compatible.
        words = [word.encode() for word in ("CLIENT", "TRACECONTEXT", *context)]
        return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)

    def sent(self, commands: Sequence[Command] | None, prefixed: bool) -> None:
        """Records a write. `commands` is None if the caller encoded the request itself."""
        self.owes_reply |= prefixed
        if commands is None:
            self._streaming = True
            return
        self._unread += len(commands)
        for command in commands:
            name = _name(command)
            self._after_modifier = name in _MODIFIERS
            if name in _STREAMING:
                self._streaming = True
            elif name == "MULTI":
                self._in_transaction = True
            elif name in ("EXEC", "DISCARD", "RESET") and len(command) == 1:
                self._in_transaction = False

    def received(self) -> None:
        """Records a reply to one of the application's commands."""
        self._unread = max(self._unread - 1, 0)

    def rejected(self, connection: Any, error: Exception) -> None:
        """Records an error reply to CLIENT TRACECONTEXT."""
        self.owes_reply = False
        if not isinstance(error, _TRANSIENT) and not str(error).startswith("BUSY"):
            _refused.add(_server(connection))
            _log.info("%r refused CLIENT TRACECONTEXT, which will not be sent to it again: %s", connection, error)
