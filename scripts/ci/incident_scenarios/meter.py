"""Client-side measurements, and the comparisons that validate a scenario."""

import math
import statistics
import time
from collections import defaultdict

from .model import Verdict


class Meter:
    """Compares the baseline with the last half of the event. A series without samples fails every comparison."""

    def __init__(self) -> None:
        self.start = math.inf
        self.event_start = math.inf
        # The start of the event, or of the period after a remedy.
        self.judged_from = math.inf
        self.end = math.inf
        self._samples: defaultdict[str, list[tuple[float, float]]] = defaultdict(list)

    def record(self, series: str, *values: float) -> None:
        now = time.monotonic()
        self._samples[series].extend((now, value) for value in values)

    def before(self, series: str) -> list[float]:
        return self._between(series, self.start, self.event_start)

    def during(self, series: str) -> list[float]:
        return self._between(series, self.judged_from, self.end)

    def late(self, series: str) -> list[float]:
        return self._between(series, (self.judged_from + self.end) / 2, self.end)

    def fell(self, series: str, by: float) -> Verdict:
        before, late, evidence = self._means(series)
        return Verdict(late <= before - by, evidence, absent=late > before - by)

    def rose(self, series: str, by: float) -> Verdict:
        before, late, evidence = self._means(series)
        return Verdict(late >= before + by, evidence, absent=late < before + by)

    def held(self, series: str, within: float) -> Verdict:
        before, late, evidence = self._means(series)
        return Verdict(abs(late - before) <= within, evidence, absent=abs(late - before) <= within)

    def never(self, series: str) -> Verdict:
        values = self.before(series) + self.during(series)
        return Verdict(bool(values) and not any(values), f"{series}: {sum(values):.0f} of {len(values)}")

    def slowed(self, series: str) -> Verdict:
        before, during, evidence = self._quantiles(series, 95)
        limit = max(2 * before, before + 2)
        return Verdict(during >= limit, evidence, absent=during < limit)

    def not_slowed(self, series: str) -> Verdict:
        before, during, evidence = self._quantiles(series, 90)
        return Verdict(during <= max(3 * before, before + 40), evidence)

    def _between(self, series: str, start: float, end: float) -> list[float]:
        return [value for at, value in self._samples[series] if start <= at < end]

    def _means(self, series: str) -> tuple[float, float, str]:
        before, late = (statistics.fmean(values or [math.nan]) for values in (self.before(series), self.late(series)))
        return before, late, f"{series}: {before:.2f} -> {late:.2f}"

    def _quantiles(self, series: str, percent: int) -> tuple[float, float, str]:
        before, during = (
            sorted(values)[len(values) * percent // 100] if values else math.nan
            for values in (self.before(series), self.during(series))
        )
        return before, during, f"p{percent} {series}: {before:.0f} -> {during:.0f}"
