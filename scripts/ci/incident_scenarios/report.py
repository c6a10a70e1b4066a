"""Formats the result table and the totals. Invalid scenarios are not scored."""

from . import scoring
from .model import Outcome
from .stage import REFUSAL


def render(outcomes: list[Outcome], harm_only: bool) -> str:
    valid = [outcome for outcome in outcomes if outcome.verdict.valid]
    lines = [f"{'SCENARIO':<24} {'RESULT':<12} {'EVIDENCE' if harm_only else 'FIRST HEADLINE'}"]
    for outcome in outcomes:
        result, detail = _row(outcome, harm_only)
        lines.append(f"{outcome.scenario.name:<24} {result:<12} {detail}")
    lines += ["", f"Valid scenarios: {len(valid)} of {len(outcomes)}"]
    return "\n".join(lines if harm_only else lines + _totals(valid))


def render_remedies(outcomes: list[Outcome]) -> str:
    lines = [f"{'SCENARIO':<24} {'RESULT':<12} EVIDENCE"]
    for outcome in outcomes:
        result, details = _remedy_row(outcome)
        lines.append(f"{outcome.scenario.name:<24} {result:<12} {details[0]}")
        lines += [f"{'':<37} {detail}" for detail in details[1:]]
    recoveries = [outcome.recovery for outcome in outcomes if outcome.verdict.valid and outcome.recovery]
    refusing = sum(any(REFUSAL in text for text in recovery.errors.values()) for recovery in recoveries)
    totals = [
        f"Valid scenarios: {sum(outcome.verdict.valid for outcome in outcomes)} of {len(outcomes)}",
        f"With a remedy: {len(recoveries)}",
        f"Ended: {sum(recovery.has_ended for recovery in recoveries)} of {len(outcomes)} incidents",
        f"Remedies that refused another client: {refusing}",
    ]
    return "\n".join([*lines, "", *totals])


def _remedy_row(outcome: Outcome) -> tuple[str, list[str]]:
    recovery = outcome.recovery
    if not outcome.verdict.valid or not recovery:
        return "no remedy" if outcome.verdict.valid else "INVALID", [outcome.verdict.evidence]
    errors = [f"{client} got {text}" for client, text in recovery.errors.items()]
    details = [outcome.verdict.evidence, *recovery.remedies, f"afterwards, {recovery.harm.evidence}", *errors]
    return "ended" if recovery.has_ended else "CONTINUED", details


def _row(outcome: Outcome, harm_only: bool) -> tuple[str, str]:
    if not outcome.verdict.valid:
        return "INVALID", outcome.verdict.evidence
    if harm_only:
        return "harm" if outcome.scenario.culprits else "no harm", outcome.verdict.evidence
    last = outcome.polls[-1]
    headline = scoring.first_headline(last) or last.error or "(no finding)"
    if outcome.scenario.culprits:
        return "hit" if scoring.is_hit(outcome) else "MISS", headline
    return ("FALSE ALARM", _first_alarm(outcome)) if scoring.false_alarms(outcome) else ("quiet", headline)


def _first_alarm(outcome: Outcome) -> str:
    poll = scoring.false_alarms(outcome)[0]
    return f"at {poll.second:.0f} s: {scoring.first_headline(poll) or poll.reply['status']}"


def _totals(outcomes: list[Outcome]) -> list[str]:
    incidents = [outcome for outcome in outcomes if outcome.scenario.culprits]
    healthy = [outcome for outcome in outcomes if not outcome.scenario.culprits]
    early = [outcome for outcome in incidents if scoring.false_alarms(outcome)]
    alarmed = [outcome for outcome in healthy if scoring.false_alarms(outcome)]
    last = [headline for outcome in outcomes if (headline := scoring.first_headline(outcome.polls[-1]))]
    distinct = scoring.all_headlines(outcomes)
    return [
        f"Hits: {sum(map(scoring.is_hit, incidents))} of {len(incidents)} incidents (model-labelled)",
        f"False alarms: {len(alarmed)} of {len(healthy)} healthy workloads",
        f"False alarms in baselines: {len(early)} of {len(incidents)} incidents",
        *(f"  {outcome.scenario.name} {_first_alarm(outcome)}" for outcome in early),
        f"Headlines over {scoring.HEADLINE_WORDS_MAX} words: {sum(map(scoring.is_long, last))} of {len(last)} first "
        f"headlines at the last poll; {sum(map(scoring.is_long, distinct))} of {len(distinct)} distinct headlines",
        f"Failed polls: {sum(bool(poll.error) for outcome in outcomes for poll in outcome.polls)}",
    ]
