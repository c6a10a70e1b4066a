"""The data types of a trial."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .stage import Stage

FULL_SECONDS = 150.0
COMMON_PATTERN = "modelled on a common pattern"


@dataclass(frozen=True)
class Options:
    binary: Path
    output: Path
    seconds: float
    harm_only: bool
    # When to apply the offered remedies: "late", "early" or never.
    remedy: str | None = None


@dataclass(frozen=True)
class Verdict:
    """Whether the clients measured what the scenario declares: harm in an incident, and none otherwise.

    `absent` says that they measured no part of an incident's harm. Without samples, both flags are false.
    """

    valid: bool
    evidence: str
    absent: bool = False

    def __and__(self, other: Verdict) -> Verdict:
        return Verdict(self.valid and other.valid, f"{self.evidence}; {other.evidence}", self.absent and other.absent)


@dataclass(frozen=True)
class Scenario:
    """A workload and its model-labelled ground truth. A scenario without culprits is healthy."""

    name: str
    play: Callable[[Stage], Awaitable[Verdict]]
    culprits: tuple[str, ...] = ()
    victims: tuple[str, ...] = ()
    source: str = COMMON_PATTERN
    flags: tuple[str, ...] = ()
    nodes: int = 1

    def __post_init__(self) -> None:
        if any(culprit in victim for culprit in self.culprits for victim in self.victims):
            raise ValueError(f"{self.name}: a headline that names only a victim would count as a hit")


@dataclass(frozen=True)
class Poll:
    """One request for the diagnosis. If it failed, `reply` is empty and `error` has the reason."""

    second: float
    baseline: bool
    reply: dict[str, Any]
    error: str = ""


@dataclass(frozen=True)
class Recovery:
    """The applied remedies, the harm afterwards, and the first error of each client other than the culprit."""

    remedies: list[str]
    harm: Verdict
    errors: dict[str, str]

    @property
    def has_ended(self) -> bool:
        return self.harm.absent and not self.errors


@dataclass(frozen=True)
class Outcome:
    scenario: Scenario
    verdict: Verdict
    polls: list[Poll] = field(default_factory=list)
    recovery: Recovery | None = None
