"""Incidents in which clients cannot connect."""

import asyncio
import random
from functools import partial

from ..client import Client, failed
from ..model import Scenario, Verdict
from ..stage import Stage


async def _serve_request(stage: Stage, client: Client) -> None:
    """Opens a connection for one request, as an application without a pool does."""
    replies = await client.pipeline([("GET", f"product:{random.randrange(1000)}") for _ in range(3)])
    stage.meter.record("failed requests", failed(replies))
    client.close()


async def connection_leak(stage: Stage) -> Verdict:
    """A release opens a connection per webhook and never closes it, until the node rejects new clients."""
    pooled = stage.client("webhook-relay", 61)

    async def deliver() -> None:
        commands = [("INCR", f"deliveries:{random.randrange(40)}") for _ in range(2)]
        if stage.in_event:
            await asyncio.gather(*(stage.client("webhook-relay", 61).call(*command) for command in commands))
        else:
            await pooled.pipeline(commands)

    stage.every(0.2, deliver)
    stage.every(0.25, partial(_serve_request, stage, stage.client("php-blog", 28)))
    await stage.baseline()
    return await stage.incident(lambda: stage.meter.rose("failed requests", 0.3))


async def stale_password(stage: Stage) -> Verdict:
    """A job completes a password rotation, but one of two instances still has the old password."""
    rotator = stage.client("secret-rotator", 62)
    await rotator.load([("ACL", "SETUSER", "svc-ledger", "on", ">old-example", ">new-example", "~*", "+@all")])
    for name, host, password in (("books-1", 29, "new-example"), ("books-2", 63, "old-example")):
        client = stage.client(name, host, [("AUTH", "svc-ledger", password)])
        stage.every(0.25, partial(_serve_request, stage, client))
    await stage.baseline()
    await rotator.load([("ACL", "SETUSER", "svc-ledger", "<old-example")])
    return await stage.incident(lambda: stage.meter.rose("failed requests", 0.3))


SCENARIOS = [
    Scenario(
        "connection-leak",
        connection_leak,
        culprits=("webhook-relay", "127.0.0.61"),
        source="https://github.com/apecloud/ApeRAG/issues/584",
        flags=("--max-connections", "250"),
    ),
    Scenario(
        "stale-password",
        stale_password,
        culprits=("books-2", "127.0.0.63", "svc-ledger", "secret-rotator", "127.0.0.62"),
        source="https://github.com/linode/apl-core/issues/3424",
    ),
]
