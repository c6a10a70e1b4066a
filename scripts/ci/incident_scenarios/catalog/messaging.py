"""Incidents in queues, streams and pub/sub."""

import asyncio
import time
from functools import partial

from ..background import payload, request
from ..client import Client
from ..model import Scenario, Verdict
from ..stage import Stage


async def hung_workers(stage: Stage) -> Verdict:
    """The workers of a queue hang on an external call. They stay connected, and the producer continues."""
    producer = stage.client("orders-api", 30)

    async def produce() -> None:
        (length,) = await request(stage, producer, [("LPUSH", "queue:invoices", *(payload(200) for _ in range(4)))])
        stage.meter.record("queue length", length)

    async def work(client: Client) -> None:
        while not stage.in_event:
            await client.call("BRPOP", "queue:invoices", 2)

    for host in (71, 72):
        stage.spawn(work(stage.client("pdf-worker", host)))
    stage.every(0.1, produce)
    await stage.baseline()
    return await stage.incident(lambda: stage.meter.rose("queue length", 1000))


async def poison_entry(stage: Stage) -> Verdict:
    """One of two consumer groups retries a malformed entry indefinitely, and reads nothing after it."""
    producer = stage.client("fulfilment", 35)
    groups = {"carriers": stage.client("label-printer", 73), "metrics": stage.client("bi-sink", 36)}
    await producer.load([("XGROUP", "CREATE", "shipments", group, "$", "MKSTREAM") for group in groups])
    last_progress = dict.fromkeys(groups, time.monotonic())

    async def consume(group: str) -> None:
        client = groups[group]
        read = ("XREADGROUP", "GROUP", group, client.name, "COUNT", 50, "STREAMS", "shipments")
        entries = (await client.call(*read, 0))[0][1] or (await client.call(*read, ">") or [[b"", []]])[0][1]
        done = []
        for entry, fields in entries:
            if group == "carriers" and fields[1] == b"malformed":
                break
            done.append(entry)
        if done:
            await client.load([("XACK", "shipments", group, *done)])
            last_progress[group] = time.monotonic()
        stage.meter.record(f"{group} idle seconds", time.monotonic() - last_progress[group])

    def add() -> tuple[str | bytes | int, ...]:
        return ("XADD", "shipments", "MAXLEN", "~", 20_000, "*", "body", payload(120))

    stage.every(0.1, lambda: request(stage, producer, [add() for _ in range(4)]))
    for group in groups:
        stage.every(0.2, partial(consume, group))
    await stage.baseline()
    await stage.client("fulfilment", 35).load([("XADD", "shipments", "*", "body", "malformed")])
    return await stage.incident(
        lambda: (
            stage.meter.rose("carriers idle seconds", 30) & stage.meter.held("metrics idle seconds", 1)
        )
    )


async def slow_subscriber(stage: Stage) -> Verdict:
    """One subscriber slows to a tenth of the message rate. Its output buffer grows and its messages become stale."""
    publisher = stage.client("market-feed", 37)

    async def listen(client: Client, degrades: bool) -> None:
        while True:
            await client.load([("SUBSCRIBE", "ticks")])
            try:
                while True:
                    message = await asyncio.to_thread(client.connection().reply)
                    stage.meter.record(f"{client.name} delay seconds", time.monotonic() - float(message[2][:20]))
                    if degrades and stage.in_event:
                        await asyncio.sleep(0.2)
            except OSError:
                client.close()

    async def publish() -> None:
        message = b"%20.6f" % time.monotonic() + payload(8000)
        await request(stage, publisher, [("PUBLISH", "ticks", message)] * 5)

    stage.spawn(listen(stage.client("socket-edge", 74), degrades=True))
    stage.spawn(listen(stage.client("archiver", 38), degrades=False))
    stage.every(0.1, publish)
    await stage.baseline()
    return await stage.incident(lambda: stage.meter.rose("socket-edge delay seconds", 10))


SCENARIOS = [
    Scenario("hung-workers", hung_workers, culprits=("pdf-worker", "127.0.0.71", "127.0.0.72", "queue:invoices")),
    Scenario("poison-entry", poison_entry, culprits=("label-printer", "127.0.0.73", "carriers", "shipments")),
    Scenario(
        "slow-subscriber",
        slow_subscriber,
        culprits=("socket-edge", "127.0.0.74"),
        source="https://github.com/redis/redis-py/issues/1261",
    ),
]
