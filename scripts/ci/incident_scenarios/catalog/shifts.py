"""Incidents that only the comparison with the earlier traffic finds. No client has a name."""

import random
from collections.abc import Sequence
from functools import partial

from harness.resp import Command

from ..client import Client
from ..model import Scenario, Verdict
from ..stage import Stage

KEYS = {"product": 17_000, "session": 3_000}
# What the culprit sends four times per second, and what the finding must mention beside its host.
SHIFTS: dict[str, tuple[Sequence[Command], str]] = {
    "scan": ([("SCAN", 0, "COUNT", 600)] * 34, "SCAN"),
    "empty-queue": ([("RPOP", "mail:queue")] * 110, "mail:queue"),
    "deleted-sessions": ([("DEL", f"session:{number}") for number in range(KEYS["session"])], r"session:\*"),
    "pauses": ([("CLIENT", "PAUSE", 100, "WRITE")], "paused"),
}


async def shift(name: str, stage: Stage) -> Verdict:
    async def read(client: Client) -> None:
        await client.load([("GET", f"{prefix}:{random.randrange(KEYS[prefix])}") for prefix in [*KEYS] * 3])

    clients = [stage.client("", host) for host in (21, 22, 23)]
    for prefix, count in KEYS.items():
        await clients[0].load([("SET", f"{prefix}:{index}", "v" * 100, "EX", 3600 + index) for index in range(count)])
    for client in clients:
        stage.every(0.25, partial(read, client))
    await stage.baseline(60)
    commands, subject = SHIFTS[name]
    # The sessions are deleted once.
    stage.every(3600 if name == "deleted-sessions" else 0.25, partial(stage.client("", 79).load, commands))
    await stage.event(120, [rf"(?=.*127\.0\.0\.79).*{subject}"])
    return Verdict(True, "no command failed")


SCENARIOS = [Scenario(f"shift-{name}", partial(shift, name), has_shop=False) for name in SHIFTS]
