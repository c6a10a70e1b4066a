"""Celery, BullMQ, Sidekiq and Django with their default settings, beside the alert rules. Then the workers stop."""

import re
from typing import Any

import local_prometheus
from application_processes import RATE, Applications

from ..model import PATIENT_CLUSTER, Scenario, Verdict
from ..stage import Stage

# The diagnosis looks for growth over four minutes, and most alerts wait for five at most.
HEALTHY_SECONDS = 360
DISCARDS = re.compile(r"\b(delet|del\b|unlink|purg|discard|[lx]?trim|maxlen|removeOn|p?expir|ttl|evict|allkeys)", re.I)
WARNS = re.compile(r"\b(do not|don't|must not|never|avoid|would lose|loses)\b", re.I)


async def applications(stage: Stage) -> Verdict:
    nodes = {node.name: str(node.http_address) for node in stage.nodes}
    prometheus = stage.stack.enter_context(local_prometheus.running(stage.folder, nodes, "5s"))
    prometheus.next_scrapes()
    apps = Applications(stage.stack, stage.options.libraries, stage.nodes[0].address)
    for process in apps.processes:
        process.start()
    diagnose = stage.diagnose

    def with_alerts() -> dict[str, Any]:
        if firing := [] if stage.in_event else prometheus.vector('ALERTS{alertstate="firing"}'):
            return {"status": f"alerts fire: {firing}", "findings": []}
        return diagnose()

    stage.diagnose = with_alerts
    await stage.baseline(HEALTHY_SECONDS)
    # Silence proves nothing unless the applications did their work, and Prometheus evaluated the rules.
    work = {system.name: len(system.worker.reported()) for system in apps.job_systems}
    work |= {hit: apps.django.reported().count(hit) for hit in ("page-hit", "cache-hit", "session-hit")}
    exited = {process.name: process.last_output() for process in apps.processes if not process.is_running()}
    verdict = Verdict(min(work.values()) > RATE * HEALTHY_SECONDS / 6 and not exited, f"done: {work}; exited: {exited}")
    health = {rule["health"] for group in prometheus.get("rules")["groups"] for rule in group["rules"]}
    verdict &= Verdict(health == {"ok"} and prometheus.value("min(up)") == 1, f"rules: {health}; nodes must be up")
    for system in apps.job_systems:
        system.worker.stop()
    await stage.event(60, [rf"^queue-\S+ {queue}: " for queue in ("celery", "bull:emails(:wait)?", "queue:default")])
    actions = " ".join({finding["action"] for poll in stage.outcome.polls for finding in poll.reply["findings"]})
    harmful = [text for text in re.split(r"(?<=[.;])\s+", actions) if DISCARDS.search(text) and not WARNS.search(text)]
    return verdict & Verdict(not harmful, f"advice that would discard jobs: {harmful}")


REPLICATED = {
    "cluster": PATIENT_CLUSTER | {"sharded": False, "replication_factor": 3},
    "persistence": {"mode": "aof+snapshot"},
}
SCENARIOS = [
    Scenario("apps", applications, has_shop=False),
    Scenario("apps-cluster", applications, config=REPLICATED, nodes=3, has_shop=False),
]
