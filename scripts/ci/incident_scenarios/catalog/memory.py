"""Incidents in which a store reaches its memory limit."""

import itertools
import uuid
from collections import deque

from harness.resp import Command

from ..background import payload
from ..model import Scenario, Verdict
from ..stage import Stage


async def thumbnail_backfill(stage: Stage) -> Verdict:
    """An image service starts to render its whole archive into the cache, which evicts the logins."""
    client = stage.client("image-resizer", 31)
    numbers = itertools.count()

    async def render() -> None:
        count = 20 if stage.in_event else 1
        size = 16_000 if stage.in_event else 2000
        await client.pipeline([("SET", f"thumb:{next(numbers)}", payload(size), "EX", 86400) for _ in range(count)])

    stage.every(0.25, render)
    await stage.baseline()
    return await stage.incident(lambda: stage.meter.fell("login hit ratio", 0.2))


async def expire_before_set(stage: Stage) -> Verdict:
    """A release sends EXPIRE before SET. Quotes then have no TTL and fill a store that does not evict."""
    client = stage.client("pricing", 32)

    async def quote() -> None:
        commands: list[Command] = []
        for _ in range(15):
            key = f"quote:{uuid.uuid4().hex}"
            pair: list[Command] = [("SET", key, payload(6000)), ("PEXPIRE", key, 5000)]
            commands += reversed(pair) if stage.in_event else pair
        await client.pipeline(commands)

    stage.every(0.2, quote)
    await stage.baseline()
    return await stage.incident(lambda: stage.meter.rose("errors", 0.03))


async def leaking_hash(stage: Stage) -> Verdict:
    """A dispatcher stops removing finished jobs from one hash, which displaces all keys that have a TTL."""
    client = stage.client("dispatcher", 33)
    unfinished: deque[list[str]] = deque()

    async def dispatch() -> None:
        fields = [uuid.uuid4().hex for _ in range(20)]
        commands: list[Command] = [("HSET", "jobdigests", field, payload(4000)) for field in fields]
        unfinished.append(fields)
        if len(unfinished) > 2:
            finished = unfinished.popleft()
            if not stage.in_event:
                commands += [("HDEL", "jobdigests", field) for field in finished]
        await client.pipeline(commands)

    stage.every(0.2, dispatch)
    await stage.baseline()
    return await stage.incident(lambda: stage.meter.fell("login hit ratio", 0.2))


async def limit_typo(stage: Stage) -> Verdict:
    """A configuration agent applies a memory limit of 1 MB where the operator meant 1 GB."""
    agent = stage.client("config-agent", 34)
    stage.every(10, lambda: agent.call("CONFIG", "GET", "maxmemory"))
    await stage.baseline()
    await stage.client("config-agent", 34).load([("CONFIG", "SET", "maxmemory", "1mb")])
    return await stage.incident(lambda: stage.meter.fell("login hit ratio", 0.2))


SCENARIOS = [
    Scenario(
        "thumbnail-backfill",
        thumbnail_backfill,
        culprits=("image-resizer", "127.0.0.31", "thumb:"),
        flags=("--max-memory", "16MB", "--eviction-policy", "lru"),
    ),
    Scenario(
        "expire-before-set",
        expire_before_set,
        culprits=("pricing", "127.0.0.32", "quote:"),
        source="https://github.com/redis/redis/issues/8323",
        flags=("--max-memory", "16MB"),
    ),
    Scenario(
        "leaking-hash",
        leaking_hash,
        culprits=("dispatcher", "127.0.0.33", "jobdigests"),
        source="https://github.com/zoolutions/sidekiq-unique-jobs/issues/169",
        flags=("--max-memory", "16MB", "--eviction-policy", "volatile-lru"),
    ),
    Scenario(
        "limit-typo",
        limit_typo,
        culprits=("config-agent", "127.0.0.34", "maxmemory"),
        flags=("--max-memory", "32MB", "--eviction-policy", "lru"),
    ),
]
