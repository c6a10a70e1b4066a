"""Checks that DIAGNOSE is quiet under healthy load, and names the culprit of each incident that loadgen plants."""

import argparse
import contextlib
import itertools
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass, field

from diagnose_nodes import PROTOCOLS, STORES, TIMEOUT, Diagnosis, Finding, Nodes

QUIET_SECONDS = 40
DETECTION_SECONDS = 60
POLL_SECONDS = 0.3
# Requests per second: of the healthy load in each store, and of the background traffic that each incident adds.
HEALTHY_RATE, BACKGROUND_RATE = 60, 4
# The healthy scenario preloads 135 keys at that rate, and a few of them may expire.
HEALTHY_KEYS = 110
# The store of each incident. Deep pipelines go to the unsharded store, where they take much less CPU time.
DATA_INCIDENTS = {
    "memory-growth": "default",
    "missing-ttl": "unsharded",
    "poor-hit-ratio": "unsharded",
    "unread-keys": "unsharded",
    "big-value": "default",
    "stampede": "default",
    "needs-memory": "default",
}
# These must sustain a high rate, so they do not share the CPU with the others. They are found quickly.
RATE_INCIDENTS = {"expensive-client": "default", "hot-key": "unsharded", "connection-churn": "unsharded"}
# These come last, because a paused node throttles every client.
NODE_INCIDENTS = {"slow-disk": "unsharded", "slow-replica": "unsharded"}
STAGES = (DATA_INCIDENTS, RATE_INCIDENTS, NODE_INCIDENTS)
INCIDENTS = {kind: store for stage in STAGES for kind, store in stage.items()}
LARGE_PRELOADS = ("unread-keys", "big-value", "needs-memory")
ANNOUNCEMENT = re.compile(r"planted (\S+): the culprit is (.+) \(store (\S+), client (\S+), pattern (\S+)\)\n")

View = tuple[str, str]
"""A node and a protocol."""


class Failure(Exception):
    """A check of the drill has failed."""


@dataclass
class Incident:
    kind: str
    culprit: str
    store: str
    client: str
    pattern: str
    planted_at: float = field(default_factory=time.monotonic)
    # Seconds until each view first reported it.
    found: dict[View, float] = field(default_factory=dict)

    def is_reported_by(self, finding: Finding) -> bool:
        about_store = self.kind not in NODE_INCIDENTS and self.culprit != self.client
        stores = [self.store] if about_store else [self.store, None]
        return (finding.kind, finding.culprit) == (self.kind, self.culprit) and finding.store in stores

    def explains(self, finding: Finding) -> bool:
        """Whether the finding blames this incident's node or service, possibly for another symptom."""
        if self.kind in NODE_INCIDENTS:
            return finding.culprit == self.culprit and finding.kind in NODE_INCIDENTS
        # The service's other keys are innocent. So is its store, unless that is the culprit.
        return finding.culprit in (self.culprit, self.client, self.pattern)


class Load:
    """A loadgen process that runs until the end of the `with` block."""

    def __init__(self, command: list[str], output: pathlib.Path) -> None:
        self.output = output
        with output.open("wb") as file:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file)

    def __enter__(self) -> "Load":
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        self.process.terminate()
        try:
            self.process.wait(5)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        if error_type is Failure:
            # The achieved rate and the errors show whether the incident took place.
            print(self.output.read_text(), flush=True)

    def check_running(self) -> None:
        if self.process.poll() is not None:
            raise Failure(f"loadgen for {self.output.name} exited with status {self.process.returncode}")

    def incident(self) -> Incident | None:
        """The incident, once loadgen has planted it."""
        if not (match := ANNOUNCEMENT.search(self.output.read_text())):
            return None
        kind, culprit, store, client, pattern = match.groups()
        return Incident(kind, culprit, store, client, pattern)


class Drill:
    def __init__(self, stack: contextlib.ExitStack, nodes: Nodes, loadgen: str, seed: int) -> None:
        self.stack, self.nodes, self.loadgen = stack, nodes, loadgen
        self.directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.seeds = itertools.count(seed * 100)
        self.views: list[View] = [(name, protocol) for protocol in PROTOCOLS for name in nodes.servers]
        self.turns = itertools.cycle(self.views)
        self.healthy: list[Load] = []
        # Findings outlast their incidents, so this includes the ones that have ended.
        self.incidents: list[Incident] = []
        self.symptoms: set[tuple[str, str]] = set()

    def load(self, scenario: str, store: str, rate: int) -> Load:
        command = [self.loadgen, f"--scenario={scenario}", f"--store={store}", f"--rate={rate}"]
        command += [f"--target={server.address}" for server in self.nodes.servers.values()]
        command += [f"--seed={next(self.seeds)}", "--duration=20m", f"--timeout={TIMEOUT}s", "--threads=1"]
        return Load(command, self.directory / f"{scenario} in {store}")

    def poll(self) -> tuple[View, Diagnosis]:
        """Asks through the next node and protocol, and checks that the reply is consistent."""
        time.sleep(POLL_SECONDS)
        for load in self.healthy:
            load.check_running()
        view = next(self.turns)
        diagnosis = self.nodes.diagnose(*view)
        severities = [finding.severity for finding in diagnosis.findings]
        worst_first = sorted(severities, key=["critical", "warning"].index)
        complete = all(finding.evidence and finding.action for finding in diagnosis.findings)
        if severities != worst_first or diagnosis.status != next(iter(severities), "healthy"):
            raise Failure(f"{' over '.join(view)}: the status or the order contradicts the findings: {diagnosis}")
        if not complete or not diagnosis.summary or diagnosis.hidden_findings:
            raise Failure(f"{' over '.join(view)}: the reply is incomplete: {diagnosis}")
        return view, diagnosis

    def judge(self, view: View, diagnosis: Diagnosis) -> None:
        """Records the right findings, and fails on any that no planted incident explains."""
        for finding in diagnosis.findings:
            if incident := next((one for one in self.incidents if one.is_reported_by(finding)), None):
                incident.found.setdefault(view, time.monotonic() - incident.planted_at)
                continue
            if not (cause := next((one for one in self.incidents if one.explains(finding)), None)):
                raise Failure(f"{' over '.join(view)} reports an incident that was not planted: {finding}")
            if (finding.kind, finding.culprit) not in self.symptoms:
                self.symptoms.add((finding.kind, finding.culprit))
                print(f"note  the {cause.kind} incident is also reported as {finding}", flush=True)

    def stay_quiet(self) -> None:
        """Starts the healthy load, which continues to the end of the drill."""
        stores = [store["name"] for store in STORES]
        self.healthy = [self.stack.enter_context(self.load("healthy", store, HEALTHY_RATE)) for store in stores]
        deadline = time.monotonic() + TIMEOUT
        while any(self.nodes.keys(store) < HEALTHY_KEYS for store in stores):
            self.judge(*self.poll())
            if time.monotonic() > deadline:
                raise Failure(f"the healthy load has not written its keys after {TIMEOUT} s")
        replies, deadline = 0, time.monotonic() + QUIET_SECONDS
        while time.monotonic() < deadline or replies < len(self.views):
            self.judge(*self.poll())
            replies += 1
        print(f"ok    no finding in {replies} replies during {QUIET_SECONDS} s of healthy load", flush=True)

    def plant(self, kinds: list[str]) -> None:
        """Runs these incidents concurrently. Each load ends once every view has reported it, to save CPU time."""
        with contextlib.ExitStack() as stack:
            # On a busy machine, the other incidents' traffic would starve a large preload.
            pending = self.start(stack, [kind for kind in kinds if kind in LARGE_PRELOADS])
            pending |= self.start(stack, [kind for kind in kinds if kind not in LARGE_PRELOADS])
            while pending:
                self.judge(*self.poll())
                for load, incident in list(pending.items()):
                    load.check_running()
                    if self.is_found(incident):
                        load.process.terminate()
                        del pending[load]

    def start(self, stack: contextlib.ExitStack, kinds: list[str]) -> dict[Load, Incident]:
        """Starts the loads, waits until each has planted its incident, and injects the stalls."""
        loads = [stack.enter_context(self.load(f"incident-{kind}", INCIDENTS[kind], BACKGROUND_RATE)) for kind in kinds]
        planted = self.await_planting(loads)
        leader, replica = self.nodes.unsharded_roles()
        faults = {"slow-disk": (self.nodes.slow_disk, leader), "slow-replica": (self.nodes.slow_replica, replica)}
        for incident in planted.values():
            if incident.kind in faults:
                stall, incident.culprit = faults[incident.kind]
                stack.enter_context(stall(incident.culprit))
                incident.planted_at = time.monotonic()
        self.incidents += planted.values()
        return planted

    def await_planting(self, loads: list[Load]) -> dict[Load, Incident]:
        planted: dict[Load, Incident] = {}
        deadline = time.monotonic() + TIMEOUT
        while waiting := [load for load in loads if load not in planted]:
            if time.monotonic() > deadline:
                raise Failure(f"not planted after {TIMEOUT} s: {', '.join(load.output.name for load in waiting)}")
            time.sleep(0.1)
            for load in waiting:
                load.check_running()
                if incident := load.incident():
                    planted[load] = incident
        return planted

    def is_found(self, incident: Incident) -> bool:
        """Whether every view has reported the incident in time. Fails once it is too late."""
        name, times = f"{incident.kind} {incident.culprit}", incident.found.values()
        missing = [view for view in self.views if incident.found.get(view, float("inf")) > DETECTION_SECONDS]
        if not missing:
            print(f"ok    {name}: found after {min(times):.0f} s, everywhere after {max(times):.0f} s", flush=True)
        elif time.monotonic() - incident.planted_at > DETECTION_SECONDS:
            views = ", ".join(" over ".join(view) for view in missing)
            raise Failure(f"{name} was not reported within {DETECTION_SECONDS} s by {views}")
        return not missing


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--node", required=True, help="path of the hypercache binary")
    parser.add_argument("--loadgen", required=True, help="path of the loadgen binary")
    parser.add_argument("--standalone", action="store_true", help="use one standalone node")
    parser.add_argument("--one-at-a-time", action="store_true", help="do not plant incidents concurrently")
    parser.add_argument("--only", action="append", choices=list(INCIDENTS), help="plant only this incident")
    parser.add_argument("--seed", type=int, default=1, help="random seed for names and requests")
    options = parser.parse_args()
    if options.standalone and "slow-replica" in (options.only or []):
        parser.error("a standalone node has no replica")
    if not 0 <= options.seed < 1 << 56:
        parser.error("--seed must be at least 0 and less than 2^56")
    return options


def stages(options: argparse.Namespace) -> list[list[str]]:
    """The groups of incidents that are planted together."""
    chosen = set(options.only or INCIDENTS) - ({"slow-replica"} if options.standalone else set())
    groups = [[kind] for kind in INCIDENTS] if options.one_at_a_time else [list(stage) for stage in STAGES]
    return [stage for group in groups if (stage := [kind for kind in group if kind in chosen])]


def main() -> int:
    options = parse_options()
    # Unwinds the stack, which stops the processes and frees the memory that their files use.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    print(f"seed {options.seed}", flush=True)
    try:
        with contextlib.ExitStack() as stack:
            drill = Drill(stack, Nodes(stack, options.node, not options.standalone), options.loadgen, options.seed)
            drill.stay_quiet()
            for kinds in stages(options):
                drill.plant(kinds)
    except Failure as failure:
        print(f"FAIL  {failure}")
        return 1
    print("ok    nothing innocent was blamed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
