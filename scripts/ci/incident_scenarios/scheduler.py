"""Runs each scenario in its own process, so that one scenario's clients cannot delay another's."""

import asyncio
import contextlib
import multiprocessing
import signal
import sys
from multiprocessing.connection import Connection, wait
from multiprocessing.context import ForkProcess

from . import player
from .catalog import SCENARIOS
from .model import Options, Outcome, Scenario, Verdict
from .nodes import PORTS_PER_NODE


def play_all(names: list[str], options: Options, jobs: int, first_port: int) -> list[Outcome]:
    options.output.mkdir(parents=True, exist_ok=True)
    waiting = []
    for scenario in SCENARIOS:
        if scenario.name in names:
            waiting.append((scenario, first_port))
        first_port += scenario.nodes * PORTS_PER_NODE
    active: dict[Connection, tuple[Scenario, ForkProcess]] = {}
    outcomes = []
    try:
        while waiting or active:
            if waiting and len(active) < jobs:
                scenario, port = waiting.pop(0)
                receiver, sender = multiprocessing.Pipe(duplex=False)
                # The child inherits the signal handlers and the loaded scenarios.
                process = multiprocessing.get_context("fork").Process(
                    target=_work, args=(scenario, options, port, sender)
                )
                process.start()
                active[receiver] = (scenario, process)
                sender.close()
            # The timeout staggers the starts, which load data.
            ready = wait(list(active), timeout=2)
            for receiver in [receiver for receiver in active if receiver in ready]:
                outcomes.append(_collect(receiver, *active.pop(receiver)))
    finally:
        for _, process in active.values():
            process.terminate()
        for _, process in active.values():
            process.join()
    return sorted(outcomes, key=lambda outcome: (not outcome.scenario.culprits, outcome.scenario.name))


def _work(scenario: Scenario, options: Options, port: int, sender: Connection) -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    with contextlib.suppress(asyncio.CancelledError):
        sender.send(asyncio.run(player.play(scenario, options, port)))


def _collect(receiver: Connection, scenario: Scenario, process: ForkProcess) -> Outcome:
    try:
        outcome: Outcome = receiver.recv()
    except EOFError:
        outcome = Outcome(scenario, Verdict(False, "the scenario's process exited without a result"))
    receiver.close()
    process.join()
    state = "valid" if outcome.verdict.valid else "INVALID"
    print(f"{scenario.name}: {state} ({outcome.verdict.evidence})", file=sys.stderr, flush=True)
    return outcome
