"""Polls for a condition."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")
Errors = tuple[type[Exception], ...]


def wait_until(
    condition: Callable[[], T | None],
    description: str | Callable[[], str],
    limit: float = 60,
    *,
    interval: float = 0.05,
    ignoring: Errors = (),
    meanwhile: Callable[[], object] = lambda: None,
) -> T:
    """Returns the first true value of `condition`, or raises `TimeoutError` after `limit` seconds.

    `description` completes "waiting until". An error in `ignoring` counts as a false value. `meanwhile` runs after
    each failed attempt, and can end the wait by raising an error.
    """
    deadline = time.monotonic() + limit
    while True:
        cause = None
        try:
            if value := condition():
                return value
        except ignoring as error:
            cause = error
        meanwhile()
        if time.monotonic() >= deadline:
            text = description if isinstance(description, str) else description()
            raise TimeoutError(f"timed out after {limit:g} s waiting until {text}") from cause
        time.sleep(interval)


def eventually(attempt: Callable[[], T], description: str, limit: float = 60, ignoring: Errors = (OSError,)) -> T:
    """Returns the result of the first attempt that raises no error, even if that result is false."""
    return wait_until(lambda: [attempt()], description, limit, ignoring=ignoring)[0]
