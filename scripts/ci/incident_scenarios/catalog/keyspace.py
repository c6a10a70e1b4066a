"""Incidents in which clients stop finding their data."""

import asyncio
import itertools
import random
import time
from functools import partial

from harness.resp import Command

from ..background import look_up, payload, request
from ..client import Client
from ..model import Scenario, Verdict
from ..stage import Stage


async def shared_flush(stage: Stage) -> Verdict:
    """An update job clears its cache with FLUSHDB after each tenant, in the database that also holds the logins."""
    await stage.baseline()

    async def update_tenants() -> None:
        for tenant in range(2):
            client = stage.client("tenant-updater", 41)
            await client.load([("FLUSHDB",), ("SET", f"schema:{tenant}", 42)])
            client.close()
            await asyncio.sleep(25)

    stage.spawn(update_tenants())
    return await stage.incident(lambda: stage.meter.fell("login hit ratio", 0.2))


async def ttl_unit(stage: Stage) -> Verdict:
    """After a library upgrade, a loader sends its TTL of 300 seconds as 300 milliseconds."""
    loader, reader = stage.client("fare-loader", 42), stage.client("booking", 21)
    keys = [f"fares:{index}" for index in range(1000)]
    rotation = itertools.cycle(keys)
    await loader.load([("SET", key, payload(200), "EX", 300) for key in keys])

    async def refresh() -> None:
        unit = "PX" if stage.in_event else "EX"
        await loader.pipeline([("SET", next(rotation), payload(200), unit, 300) for _ in range(12)])

    stage.every(0.25, refresh)
    stage.every(0.1, lambda: look_up(stage, reader, "fare", random.sample(keys, 15)))
    await stage.baseline()
    return await stage.incident(lambda: stage.meter.fell("fare hit ratio", 0.5))


async def lost_select(stage: Stage) -> Verdict:
    """One of three instances reconnects without SELECT, and reads database 0 instead of database 2."""
    select = [("SELECT", 2)]
    keys = [f"entitlement:{index}" for index in range(1500)]
    await stage.client("licensing", 22, select).load([("SET", key, payload(120)) for key in keys])
    clients = [stage.client(f"portal-{index}", 42 + index, select) for index in (1, 2, 3)]

    async def authorize(client: Client) -> None:
        if stage.in_event and client.name == "portal-3" and client.setup:
            client.close()
            client.setup = ()
        await look_up(stage, client, "entitlement", random.sample(keys, 8))

    for client in clients:
        stage.every(0.1, partial(authorize, client))
    await stage.baseline()
    return await stage.incident(lambda: stage.meter.fell("entitlement hit ratio", 0.2))


async def timestamp_in_key(stage: Stage) -> Verdict:
    """A release adds the request time to its cache keys, so every lookup misses and queries the database."""
    client = stage.client("finder-api", 46)
    await client.load([("SET", f"results:{index}", payload(300), "EX", 900) for index in range(600)])

    async def search() -> None:
        suffix = f":{time.time_ns() // 1_000_000}" if stage.in_event else ""
        keys = [f"results:{random.randrange(600)}{suffix}" for _ in range(14)]
        missing = await look_up(stage, client, "result", keys)
        await request(stage, client, [("SET", key, payload(300), "EX", 900) for key in missing])

    stage.every(0.1, search)
    await stage.baseline()
    return await stage.incident(lambda: stage.meter.fell("result hit ratio", 0.5))


async def type_change(stage: Stage) -> Verdict:
    """A canary rewrites baskets as hashes, and the instances that read them as strings get WRONGTYPE."""
    readers = [stage.client("checkout-1", 23), stage.client("checkout-2", 24)]
    keys = [f"basket:{index}" for index in range(1200)]
    await readers[0].load([("SET", key, payload(200), "EX", 3600) for key in keys])

    async def read(client: Client) -> None:
        await look_up(stage, client, "basket", random.sample(keys, 6))

    for client in readers:
        stage.every(0.1, partial(read, client))
    await stage.baseline()
    canary = stage.client("shop-canary", 47)

    async def convert() -> None:
        commands: list[Command] = []
        for key in random.sample(keys, 3):
            commands += [("DEL", key), ("HSET", key, "items", payload(180), "format", 2), ("EXPIRE", key, 3600)]
        await canary.pipeline([("MULTI",), *commands, ("EXEC",)])

    stage.every(0.2, convert)
    return await stage.incident(lambda: stage.meter.fell("basket hit ratio", 0.2) & stage.meter.rose("errors", 0.05))


SCENARIOS = [
    Scenario(
        "shared-flush",
        shared_flush,
        culprits=("tenant-updater", "127.0.0.41"),
        source="https://github.com/Leantime/leantime/pull/3604",
    ),
    Scenario("ttl-unit", ttl_unit, culprits=("fare-loader", "127.0.0.42", "fares:")),
    Scenario(
        "lost-select",
        lost_select,
        culprits=("portal-3", "127.0.0.45"),
        source="https://github.com/PerlRedis/perl-redis/issues/38",
    ),
    Scenario("timestamp-in-key", timestamp_in_key, culprits=("finder-api", "127.0.0.46", "results:")),
    Scenario("type-change", type_change, culprits=("shop-canary", "127.0.0.47")),
]
