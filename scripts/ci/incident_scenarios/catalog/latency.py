"""Incidents in which one client's slow commands delay the others."""

import asyncio
import random
import time
from collections.abc import Callable

from harness.resp import Command, Connection, Refused

from ..background import request
from ..client import Client
from ..model import Scenario, Verdict
from ..stage import Stage

BURST_SECONDS = 0.3
BURST_COMMANDS_MAX = 200
NEXT_DUE = "return redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', ARGV[1], 'WITHSCORES', 'LIMIT', 0, 1)[1]"
NEXT_DUE_WITHOUT_LIMIT = "return redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', ARGV[1], 'WITHSCORES')[1]"


def _discard(connection: Connection, commands: list[Command]) -> None:
    """Runs commands with large replies, which are skipped because parsing them would delay the other clients."""
    connection.send(*commands, ("ECHO", "end-of-batch"))
    tail = b""
    while not tail.endswith(b"end-of-batch\r\n"):
        chunk = connection.socket.recv(1 << 20)
        if not chunk or (not tail and chunk.startswith(b"-")):
            raise Refused(repr(chunk[:200]))
        tail = (tail + chunk[-32:])[-32:]


async def _send_bursts(client: Client, command: Callable[[], Command]) -> None:
    """Occupies the node for a third of the time. The burst size adapts, so that any build receives the same load."""
    count = 1
    while True:
        started = time.monotonic()
        await asyncio.to_thread(_discard, client.connection(), [command() for _ in range(count)])
        elapsed = time.monotonic() - started
        count = max(1, min(BURST_COMMANDS_MAX, round(count * BURST_SECONDS / elapsed)))
        await asyncio.sleep(2 * elapsed)


async def keys_invalidation(stage: Stage) -> Verdict:
    """A release of the content service finds the pages to invalidate with KEYS, in a large keyspace."""
    geocoder, client = stage.client("geocoder", 25), stage.client("cms-admin", 51)
    for start in range(0, 120_000, 200):
        pairs = [part for index in range(start, start + 200) for part in (f"postcode:{index}", "52.52,13.40")]
        await geocoder.load([("MSET", *pairs)])
    stage.every(0.1, lambda: request(stage, geocoder, [("GET", f"postcode:{random.randrange(120_000)}")]))
    stage.every(1, lambda: client.call("SET", f"page:{random.randrange(50)}:en", "<html></html>", "EX", 600))
    await stage.baseline()
    stage.spawn(_send_bursts(stage.client("cms-admin", 51), lambda: ("KEYS", f"*page:{random.randrange(50)}:*")))
    return await stage.incident(lambda: stage.meter.slowed("latency ms"))


async def script_without_limit(stage: Stage) -> Verdict:
    """A new version of a scheduler's script omits LIMIT, and reads all due jobs to return one."""
    producer, poller = stage.client("reminders", 26), stage.client("job-scheduler", 52)
    for start in range(0, 60_000, 200):
        pairs = [part for index in range(start, start + 200) for part in (str(index), f"job-{index}")]
        await producer.load([("ZADD", "delayedjobs", *pairs)])

    async def poll() -> None:
        while not stage.in_event:
            await poller.load([("EVAL", NEXT_DUE, 1, "delayedjobs", int(time.time()))])
            await asyncio.sleep(0.5)
        await _send_bursts(poller, lambda: ("EVAL", NEXT_DUE_WITHOUT_LIMIT, 1, "delayedjobs", int(time.time())))

    def reschedule() -> list[Command]:
        return [("ZADD", "delayedjobs", int(time.time()) + 600, f"job-{random.randrange(60_000)}")]

    stage.every(0.1, lambda: request(stage, producer, reschedule()))
    stage.spawn(poll())
    await stage.baseline()
    return await stage.incident(lambda: stage.meter.slowed("latency ms"))


async def whole_hash_reads(stage: Stage) -> Verdict:
    """A new dashboard reads all of a large hash on each refresh, while a tracker updates single fields."""
    tracker = stage.client("tracker", 27)
    # Large enough for HGETALL to stand out on a busy machine.
    for start in range(0, 400_000, 200):
        pairs = [part for index in range(start, start + 200) for part in (f"u{index}", "1")]
        await tracker.load([("HSET", "visitcounts", *pairs)])
    stage.every(0.05, lambda: request(stage, tracker, [("HINCRBY", "visitcounts", f"u{random.randrange(400_000)}", 1)]))
    # The load's own traffic makes the hash a finding for some seconds.
    await asyncio.sleep(30)
    await stage.baseline()
    stage.spawn(_send_bursts(stage.client("sales-dashboard", 53), lambda: ("HGETALL", "visitcounts")))
    return await stage.incident(lambda: stage.meter.slowed("latency ms"))


SCENARIOS = [
    Scenario(
        "keys-invalidation",
        keys_invalidation,
        culprits=("cms-admin", "127.0.0.51"),
        source="https://sagarbudhathoki.com/writing/redis-keys-outage/",
    ),
    Scenario(
        "script-without-limit",
        script_without_limit,
        culprits=("job-scheduler", "127.0.0.52", "delayedjobs"),
        source="https://github.com/gresrun/jesque/issues/101",
    ),
    Scenario(
        "whole-hash-reads",
        whole_hash_reads,
        culprits=("sales-dashboard", "127.0.0.53", "visitcounts"),
        source="https://rohit-garg-me.pages.dev/redis-big-key-outage/",
    ),
]
