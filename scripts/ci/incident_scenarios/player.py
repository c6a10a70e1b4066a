"""Plays one scenario and saves its ground truth and verdict."""

import asyncio
import dataclasses
import json
import random
import signal
from pathlib import Path

from . import background, nodes
from .model import Options, Outcome, Scenario, Verdict
from .observer import Observer
from .remedies import Operator
from .stage import Stage


async def play(scenario: Scenario, options: Options, first_port: int) -> Outcome:
    """SIGTERM cancels the scenario, which stops its nodes and removes their directory."""
    task = asyncio.current_task()
    assert task
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    random.seed(scenario.name)
    output = _prepare_output(scenario, options)
    try:
        async with nodes.running(scenario, options.binary, first_port, output) as started:
            observer = None if options.harm_only else Observer(started[0], output)
            operator = Operator(started[0].port, options.remedy == "early") if options.remedy else None
            stage = Stage(started, options.seconds, observer, operator)
            verdict = await _perform(scenario, stage, observer)
            outcome = Outcome(scenario, verdict, observer.polls if observer else [], stage.recovery(scenario.culprits))
    except Exception as error:
        outcome = Outcome(scenario, Verdict(False, f"the scenario failed: {error!r}"))
    (output / "harm.json").write_text(json.dumps(dataclasses.asdict(outcome.verdict), indent=2) + "\n")
    return outcome


async def _perform(scenario: Scenario, stage: Stage, observer: Observer | None) -> Verdict:
    try:
        if observer:
            await observer.connect()
        await background.start(stage)
        verdict = await scenario.play(stage)
    finally:
        await stage.close()
    if not scenario.culprits:
        return verdict & background.unharmed(stage)
    if any(stage.meter.before("errors")):
        return verdict & Verdict(False, "requests failed in the baseline")
    return verdict


def _prepare_output(scenario: Scenario, options: Options) -> Path:
    output = options.output / scenario.name
    output.mkdir(parents=True, exist_ok=True)
    for stale in [*output.glob("poll-*.json"), output / "diagnose.txt", output / "compare.txt"]:
        stale.unlink(missing_ok=True)
    truth = {
        "story": scenario.play.__doc__,
        "source": scenario.source,
        "labels": "model-labelled",
        "culprits": scenario.culprits,
        "victims": scenario.victims,
    }
    (output / "truth.json").write_text(json.dumps(truth, indent=2) + "\n")
    return output
