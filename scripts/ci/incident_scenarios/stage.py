"""The clock, clients and tasks of one running scenario."""

import asyncio
import math
import random
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any

from .meter import Meter
from .model import FULL_SECONDS, Recovery, Verdict
from .nodes import Node
from .observer import POLL_SECONDS, Observer
from .remedies import Operator
from .resp import Client, Command, Failure

BASELINE_SECONDS = 80.0
EVENT_SECONDS = 70.0
# After a remedy, the clients get this long to refill their caches. The harm is then measured for as long as an event.
SETTLING_SECONDS = 70.0
REFUSAL = "NOPERM"


class Stage:
    """A scenario starts its clients, awaits `baseline`, triggers its event, and awaits `event` or `incident`."""

    def __init__(self, nodes: list[Node], seconds: float, observer: Observer | None, operator: Operator | None) -> None:
        self.nodes = nodes
        self.meter = Meter()
        self.scale = seconds / FULL_SECONDS
        self._observer = observer
        self._operator = operator
        self._harm_after_remedy: Verdict | None = None
        self._clients: list[Client] = []
        self._tasks: list[asyncio.Task[None]] = []

    @property
    def in_event(self) -> bool:
        return time.monotonic() >= self.meter.event_start

    def client(self, name: str, host: int, setup: Sequence[Command] = ()) -> Client:
        self._clients.append(Client(name, host, self.nodes[0].port, setup))
        return self._clients[-1]

    def milliseconds(self, seconds: float) -> int:
        """Scales a duration of the full-length scenario."""
        return max(1, round(seconds * self.scale * 1000))

    def volume(self, count: int) -> int:
        """Scales a batch size, so that a shorter scenario writes the same total."""
        return math.ceil(count / self.scale)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds * self.scale)

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        self._tasks.append(asyncio.create_task(work))

    def every(self, seconds: float, step: Callable[[], Awaitable[object]]) -> None:
        """Repeats a step with jitter. The period is not scaled, and missed steps are not made up."""

        async def repeat() -> None:
            while True:
                due = time.monotonic() + seconds * random.uniform(0.7, 1.3)
                await step()
                await asyncio.sleep(max(0.0, due - time.monotonic()))

        self.spawn(repeat())

    async def baseline(self) -> None:
        self.meter.start = time.monotonic()
        await self._watch(BASELINE_SECONDS, baseline=True)
        self.meter.event_start = self.meter.judged_from = time.monotonic()

    async def event(self) -> None:
        await self._watch(EVENT_SECONDS, baseline=False, operates=bool(self._operator and self._operator.is_early))
        self.meter.end = time.monotonic()
        if self._observer:
            await self._observer.save_texts()

    async def incident(self, judge: Callable[[], Verdict]) -> Verdict:
        """Returns the harm of the event. If remedies are to be applied, also measures the harm after them."""
        await self.event()
        verdict = judge()
        if not self._operator or not self._observer:
            return verdict
        if self._operator.applied:
            verdict = Verdict(True, f"the harm is not verified, because a remedy came early; {verdict.evidence}")
        await self._operator.follow(self._observer.polls[-1])
        if self._operator.applied:
            await self._watch(SETTLING_SECONDS, baseline=False, operates=True)
            self.meter.judged_from = time.monotonic()
            await self._watch(EVENT_SECONDS, baseline=False)
            self.meter.end = time.monotonic()
            self._harm_after_remedy = judge()
        return verdict

    def recovery(self, culprits: Sequence[str]) -> Recovery | None:
        """Counts every refusal of another client, and its other errors while the harm was measured again."""
        if not self._operator or not self._harm_after_remedy:
            return None
        errors: dict[str, str] = {}
        for client in self._clients:
            if client.name not in culprits and client.address not in culprits:
                for at, text in client.errors:
                    if REFUSAL in text or self.meter.judged_from <= at < self.meter.end:
                        errors.setdefault(client.name, text)
        return Recovery(self._operator.applied, self._harm_after_remedy, errors)

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for client in self._clients:
            client.close()

    async def _watch(self, seconds: float, baseline: bool, operates: bool = False) -> None:
        due = time.monotonic()
        end = due + seconds * self.scale
        while due < end - 0.001:
            due = min(end, due + POLL_SECONDS)
            await asyncio.sleep(max(0.0, due - time.monotonic()))
            for task in self._tasks:
                if task.done() and not self._was_refused(task):
                    task.result()
            if self._observer:
                await self._observer.poll(time.monotonic() - self.meter.start, baseline)
                if self._operator and operates:
                    await self._operator.follow(self._observer.polls[-1])

    def _was_refused(self, task: asyncio.Task[None]) -> bool:
        """A job may give up when a remedy refuses its command."""
        error = task.exception()
        return bool(self._operator and self._operator.applied) and isinstance(error, Failure) and REFUSAL in str(error)
