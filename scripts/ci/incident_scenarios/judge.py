"""Decides whether the diagnosis was right, and whether its remedies worked."""

import re

from .model import Options, Outcome, Poll

HEADLINE_WORDS_MAX = 25
REFUSAL = "NOPERM"


def first_headline(poll: Poll) -> str:
    return poll.reply["findings"][0]["headline"] if poll.reply["findings"] else f"{poll.reply['status']}, no finding"


def unreported(outcome: Outcome) -> list[str]:
    """The expected findings that no poll of the event has, not even as a symptom."""
    findings = [finding for poll in outcome.polls if not poll.baseline for finding in poll.reply["findings"]]
    findings += [symptom for finding in findings for symptom in finding["symptoms"]]
    texts = [f"{finding['kind']} {finding['culprit']}: {finding['evidence']}" for finding in findings]
    return [pattern for pattern in outcome.expected if not any(re.search(pattern, text) for text in texts)]


def diagnosis(outcome: Outcome) -> tuple[str, str]:
    culprits = outcome.scenario.culprits
    is_healthy = not culprits and not outcome.expected
    known = ""
    for poll in outcome.polls:
        kinds = {finding["kind"] for finding in poll.reply["findings"]}
        if kinds and kinds <= set(outcome.scenario.known_alarms):
            known = first_headline(poll)
        elif (poll.baseline or is_healthy) and (kinds or poll.reply["status"] != "healthy"):
            return "FALSE ALARM", f"at {poll.second:.0f} s: {first_headline(poll)}"
        for finding in poll.reply["findings"]:
            if outcome.suspects and finding["culprit"] not in outcome.suspects:
                return "FALSE ALARM", f"at {poll.second:.0f} s: {finding['headline']}"
            if len(finding["headline"].split()) > HEADLINE_WORDS_MAX:
                return "TOO LONG", finding["headline"]
    headline = first_headline(outcome.polls[-1])
    if missing := unreported(outcome):
        return "MISS", f"nothing matches {', '.join(missing)}; {headline}"
    if culprits and not any(culprit in headline for culprit in culprits):
        return "MISS", headline
    return ("known alarm", known) if known else ("quiet" if is_healthy else "named", headline)


def remedy(outcome: Outcome) -> tuple[str, str]:
    if not outcome.later_harm:
        return "no remedy", outcome.verdict.evidence
    errors = [f"{client} got {text}" for client, text in outcome.errors.items()]
    details = "; ".join([outcome.verdict.evidence, *outcome.remedies, f"then {outcome.later_harm.evidence}", *errors])
    if any(REFUSAL in error for error in errors):
        return "HURT OTHERS", details
    return "ended" if outcome.later_harm.absent and not errors else "continued", details


def result(outcome: Outcome, options: Options) -> tuple[str, str]:
    """The result and its evidence. A result in capitals is a failure."""
    if not outcome.verdict.valid or options.harm_only:
        return "valid" if outcome.verdict.valid else "INVALID", outcome.verdict.evidence
    return remedy(outcome) if options.remedy else diagnosis(outcome)
