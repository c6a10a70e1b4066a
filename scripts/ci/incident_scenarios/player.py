"""Plays one scenario on its own nodes, and saves the outcome."""

import asyncio
import contextlib
import dataclasses
import json
import random
import shutil
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import stalled_disk
from harness.cluster import Cluster
from harness.network import Loopback
from harness.server import RespServer, Server

from . import background
from .model import Options, Outcome, Scenario, Verdict
from .stage import Stage


def play(scenario: Scenario, options: Options) -> Outcome:
    folder = options.output / scenario.name
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    outcome = Outcome(scenario)
    try:
        with contextlib.ExitStack() as stack:
            stage = Stage(outcome, options, stack, _start_nodes(scenario, options.binary, folder, stack))
            random.seed(scenario.name)
            outcome.verdict = asyncio.run(_perform(scenario, stage))
    except Exception as error:
        (folder / "traceback.txt").write_text(traceback.format_exc())
        outcome.verdict = Verdict(False, f"the scenario failed: {error!r}")
    (folder / "outcome.json").write_text(json.dumps(dataclasses.asdict(outcome), indent=2, default=str) + "\n")
    return outcome


def _start_nodes(scenario: Scenario, binary: Path, folder: Path, stack: contextlib.ExitStack) -> list[RespServer]:
    """With persistence, a node's fsync is free, except while the file `stall` exists in `folder`."""
    command: list[object] = [binary, *scenario.flags]
    if "persistence" in scenario.config:
        variables = stalled_disk.variables(stalled_disk.build_library(folder), folder)
        command = ["env", *(f"{name}={value}" for name, value in variables.items()), *command]
    if scenario.nodes == 0:
        return []
    if scenario.nodes == 1:
        server = stack.enter_context(Server("hypercache", command, folder / "node-1", sections=scenario.config))
        server.wait_until_ready()
        return [server]
    network, sections = Loopback(scenario.nodes), dict(scenario.config)
    # The other loopback addresses belong to the clients.
    network.hosts = ["127.0.0.1"] * scenario.nodes
    cluster = Cluster(command, folder, network, {}, cluster=sections.pop("cluster", None), sections=sections)
    leader = stack.enter_context(cluster).wait_until_placed()
    # The clients of an unsharded cluster use the first node, which is then not the leader.
    is_unsharded = cluster.unsharded_leader() is leader
    return sorted(cluster.nodes, key=lambda node: is_unsharded and node is leader)


async def _perform(scenario: Scenario, stage: Stage) -> Verdict:
    # Each client that waits for a reply needs a thread.
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(128))
    try:
        if scenario.has_shop:
            await background.start(stage)
        verdict = await scenario.play(stage)
    finally:
        await stage.close()
    if scenario.has_shop and not scenario.culprits:
        return verdict & background.unharmed(stage)
    if any(stage.meter.before("errors")):
        return verdict & Verdict(False, "requests failed in the baseline")
    return verdict
