"""Makes HyperCache's spans children of the spans of opentelemetry-instrumentation-redis.

The instrumentation wraps redis-py's clients, and this package wraps the connections below them, so
either can be enabled first. Every client, pipeline and retry passes through these connections.
"""

import threading

import redis.asyncio.connection
import redis.connection

from ._patches import patch_async, patch_sync

__all__ = ["enable"]

_lock = threading.Lock()
_enabled = False


def enable() -> None:
    """Sends CLIENT TRACECONTEXT with every sampled redis-py request. Further calls have no effect."""
    global _enabled
    with _lock:
        if not _enabled:
            patch_sync(redis.connection.AbstractConnection)
            patch_async(redis.asyncio.connection.AbstractConnection)
            _enabled = True
