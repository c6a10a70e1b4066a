"""Incidents on three nodes. The clients and the diagnosis use the first node."""

from ..model import Scenario, Verdict
from ..stage import Stage


async def node_loss(stage: Stage) -> Verdict:
    """A node of a sharded cluster without replicas is killed, and its keys are no longer served."""
    await stage.baseline()
    stage.nodes[2].kill()

    def judge() -> Verdict:
        # Requests may block instead of failing, so the measure is the rate of successful reads.
        before = sum(stage.meter.before("login hit ratio")) / (stage.meter.event_start - stage.meter.start)
        during = sum(stage.meter.during("login hit ratio")) / (stage.meter.end - stage.meter.judged_from)
        evidence = f"login hits per second: {before:.0f} -> {during:.0f}"
        return Verdict(during < 0.85 * before, evidence, absent=during >= 0.85 * before)

    return await stage.incident(judge)


SCENARIOS = [Scenario("node-loss", node_loss, culprits=("node-3",), nodes=3)]
