"""Compares a client's record of a workload with the dashboards, the SLO rules, the command log and the spans."""

import bisect
import math
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from dashboard_panels import panel, query
from local_prometheus import Prometheus
from reconcile_client import Call

BUCKETS = [digit * 10.0**exponent for exponent in range(-6, 1) for digit in (1, 2, 5)] + [10.0]
QUANTILES = {"p50": 0.5, "p99": 0.99}
LATENCY_OBJECTIVE = 0.005
# Seconds of an injected stall that must show in its phase. A busy machine adds any amount to the other phases.
MINIMUM_STALL = 0.1
SAMPLING_TOLERANCE = 0.05


def quantile(calls: list[Call], fraction: float) -> float | None:
    remaining = fraction * sum(call.weight for call in calls)
    for call in sorted(calls, key=lambda call: call.seconds):
        remaining -= call.weight
        if remaining <= 0:
            return call.seconds
    return None


def totals(items: Iterable[tuple[str, float]]) -> dict[str, int]:
    """Rounded sums by name, without those that are zero."""
    sums: dict[str, float] = {}
    for name, value in items:
        sums[name] = sums.get(name, 0) + value
    return {name: round(value) for name, value in sorted(sums.items()) if round(value)}


@dataclass
class Workload:
    """Commands that were sent to one node between two scrapes."""

    name: str
    prometheus: Prometheus
    node: str
    calls: list[Call]
    started: float
    ended: float
    scrapes_before: dict[str, float]
    scrapes_after: dict[str, float]
    # The phases in which every command was deliberately delayed.
    delayed_in: tuple[str, ...]
    failures: list[str] = field(default_factory=list)

    def expect(self, holds: bool, message: str) -> None:
        if not holds:
            self.failures.append(message)

    def equal(self, what: str, found: object, expected: object) -> None:
        self.expect(found == expected, f"{what}: {found}, expected {expected}")

    def window(self, node: str) -> str:
        """From scrape to scrape, so that rate() does not extrapolate. Prometheus 3 excludes the first millisecond."""
        return f"{round((self.scrapes_after[node] - self.scrapes_before[node]) * 1000) + 1}ms"

    def panel_counts(self, board: str, title: str, by: str = "node") -> dict[str, int]:
        """Converts a panel's rates into counts. Each node has its own scrape times, and therefore its own query."""
        return totals(
            ({"node": node, **labels}[by], rate * (at - self.scrapes_before[node]))
            for node, at in self.scrapes_after.items()
            for labels, rate in self.prometheus.vector(
                query(panel(board, title), window=self.window(node), node=node), at
            )
        )

    def increase(self, counter: str) -> int:
        """How much a counter has grown on all nodes together."""

        def total(times: dict[str, float]) -> float:
            return sum(self.prometheus.value(f'sum({counter}{{node="{node}"}})', at) or 0 for node, at in times.items())

        return round(total(self.scrapes_after) - total(self.scrapes_before))

    def slo_count(self, rule: str, slo: str) -> int | None:
        expression = self.prometheus.rule(f"cluster:hypercache_slo_{rule}:rate5m", slo=slo)
        count = 0.0
        for node, at in self.scrapes_after.items():
            by_node = expression.replace("(cluster)", "(node)").replace("[5m]", f"[{self.window(node)}]")
            rate = self.prometheus.value(f'({by_node}) and on (node) up{{node="{node}"}}', at)
            if rate is None:
                return None
            count += rate * (at - self.scrapes_before[node])
        return round(count)

    def check_counts(self, errors: dict[str, int], server_errors: int) -> None:
        self.equal("the client's errors", totals((call.error, 1) for call in self.calls if call.error), errors)
        throughput = self.panel_counts("system-overview", "Throughput and errors")
        self.equal("Throughput", throughput, {self.node: len(self.calls)})
        commands = totals((call.command, 1) for call in self.calls)
        self.equal("commands", self.panel_counts("performance", "Throughput by command", "command"), commands)
        self.equal("errors", self.panel_counts("errors", "Errors by error code", "error_type"), errors)
        for slo in ("availability", "latency"):
            self.equal(f"commands in the {slo} SLO", self.slo_count("commands", slo), len(self.calls))
        self.equal("failures in the availability SLO", self.slo_count("bad_commands", "availability"), server_errors)

    def check_quantile(self, source: str, name: str, reported: float | None) -> None:
        """Without a deliberate delay, the client's own overhead dominates, so its latency is only an upper bound."""
        observed = quantile(self.calls, QUANTILES[name])
        if reported is None or observed is None:
            return self.expect(False, f"{source}: no {name}")
        distance = bisect.bisect_left(BUCKETS, reported) - bisect.bisect_left(BUCKETS, observed)
        message = f"{source}: {name} is {reported * 1000:.3f} ms, but the client measured {observed * 1000:.3f} ms"
        self.expect((abs(distance) if self.delayed_in else distance) <= 1, message)

    def check_latency_panel(self, board: str, title: str) -> None:
        for name in QUANTILES:
            expression = query(panel(board, title), name, self.window(self.node), node=self.node)
            self.check_quantile(title, name, self.prometheus.value(expression, self.scrapes_after[self.node]))

    def check_latency(self) -> None:
        self.check_latency_panel("system-overview", "Command latency")
        slow = sum(call.seconds > LATENCY_OBJECTIVE for call in self.calls)
        counted = self.slo_count("bad_commands", "latency")
        # A busy machine may not schedule the node until a stall is over.
        least = slow * 3 // 4 if self.delayed_in else 0
        self.expect(counted in range(least, slow + 1), f"slow commands in the SLO: {counted}, the client saw {slow}")
        if self.delayed_in:
            shown = query(panel("performance", "Where the time went"), window=self.window(self.node), node=self.node)
            vector = self.prometheus.vector(shown, self.scrapes_after[self.node])
            phases = {labels["phase"]: seconds for labels, seconds in vector}
            mean = sum(call.seconds for call in self.calls) / len(self.calls)
            explained = sum(phases.get(phase, 0) for phase in self.delayed_in)
            message = f"Where the time went: {phases}, but the client waited {mean:.3f} s for {self.delayed_in}"
            self.expect(explained >= min(mean / 3, MINIMUM_STALL) and sum(phases.values()) <= mean * 1.5, message)

    def check_samples(self, source: str, samples: list[Call]) -> None:
        found, sent = (
            totals((f"{call.command} {call.error or 'ok'}", call.weight) for call in calls)
            for calls in (samples, self.calls)
        )
        close = all(
            math.isclose(found.get(key, 0), sent.get(key, 0), rel_tol=SAMPLING_TOLERANCE) for key in found | sent
        )
        self.expect(close, f"weighted {source}: {found}, expected {sent}")
        if self.delayed_in:
            for name, fraction in QUANTILES.items():
                self.check_quantile(source, name, quantile(samples, fraction))

    def check_records(self, lines: list[dict[str, Any]], spans: list[dict[str, Any]]) -> str:
        """Checks the log lines and spans of this workload, and returns a summary."""
        lines, spans = (
            [one for one in records if self.started <= one["start"] < self.ended] for records in (lines, spans)
        )
        logged = [
            Call(line["db.operation.name"], line.get("error.type"), line["event.duration"] / 1e9, line["sample.weight"])
            for line in lines
        ]
        commands = {span["id"]: span for span in spans if span.get("db.operation.name") not in (None, "PIPELINE")}
        traced = [
            Call(
                span["db.operation.name"],
                span.get("error.type"),
                span["seconds"],
                1 / span["hypercache.sampling.ratio"],
            )
            for span in commands.values()
        ]
        self.check_samples("log lines", logged)
        self.check_samples("spans", traced)
        # Background operations have their own traces, and may fail at any time.
        forwarding = [span for span in spans if span["name"] in ("cluster.letter", "cluster.execute")]
        failed = {span["trace"] for span in [*commands.values(), *forwarding] if "error.type" in span}
        self.equal("failed traces", len(failed), sum(bool(call.error) for call in self.calls))
        waits = [span for span in spans if span["name"].endswith(".wait") and span["parent"] in commands]
        longer = Counter(span["name"] for span in waits if span["seconds"] > commands[span["parent"]]["seconds"])
        self.equal("waits that are longer than their command's span", dict(longer), {})
        latency = ", ".join(
            f"{name} {(quantile(self.calls, part) or 0) * 1000:.1f} ms" for name, part in QUANTILES.items()
        )
        return f"{len(self.calls)} commands, {len(logged)} log lines, {len(traced)} spans, {latency}"
