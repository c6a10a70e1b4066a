"""Chooses ports for the servers that a script starts."""

import contextlib
import random
import socket

# Below Linux's ephemeral range, so that a port stays free until its server has started.
PORTS = range(10_000, 22_000)
_given: set[int] = set()


def free_port(kind: socket.SocketKind = socket.SOCK_STREAM) -> int:
    """A port that is not in use, and that this process has not chosen before."""
    while True:
        port = random.choice(PORTS)
        with socket.socket(type=kind) as trial, contextlib.suppress(OSError):
            trial.bind(("", port))
            if port not in _given:
                _given.add(port)
                return port
