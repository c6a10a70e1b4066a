#!/usr/bin/env python3
"""Plays 20 incidents and 10 healthy workloads against fresh nodes, and scores the diagnosis.

The ground truth of the scenarios is model-labelled.
The exit status is 1 if a scenario is invalid, and does not depend on the score.
"""

import argparse
import shutil
import signal
import sys
from pathlib import Path

from incident_scenarios import report, scheduler
from incident_scenarios.catalog import SCENARIOS
from incident_scenarios.model import FULL_SECONDS, Options


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--node", type=Path, required=True, metavar="BIN", help="the hypercache binary")
    parser.add_argument("--jobs", type=int, default=8, metavar="N", help="concurrent scenarios (default: 8)")
    parser.add_argument("--port", type=int, default=21000, metavar="BASE", help="first of 200 ports (default: 21000)")
    parser.add_argument("--output", type=Path, default=Path("incident-trial"), metavar="DIR", help="result directory")
    parser.add_argument("--only", metavar="NAME,...", help="play only these scenarios")
    parser.add_argument(
        "--seconds",
        type=float,
        default=FULL_SECONDS,
        metavar="N",
        help="length of each scenario, of which 8/15 is the baseline (default: 150)",
    )
    modes = parser.add_mutually_exclusive_group()
    modes.add_argument("--harm-only", action="store_true", help="verify the harm, and never call the diagnosis")
    modes.add_argument(
        "--remedy",
        choices=("late", "early"),
        help="apply the offered remedies with redis-cli, and count the incidents that end: "
        "after the harm has been measured (late), or as soon as they are offered (early)",
    )
    arguments = parser.parse_args()
    names = [scenario.name for scenario in SCENARIOS if scenario.culprits or not arguments.remedy]
    arguments.only = arguments.only.split(",") if arguments.only else names
    if unknown := sorted(set(arguments.only) - set(names)):
        parser.error(f"unknown scenario {', '.join(unknown)}; choose from {', '.join(names)}")
    if arguments.jobs < 1 or arguments.seconds < 10:
        parser.error("--jobs must be at least 1, and --seconds at least 10")
    if not arguments.node.is_file():
        parser.error(f"{arguments.node} is not a file")
    if arguments.remedy and not shutil.which("redis-cli"):
        parser.error("--remedy needs redis-cli")
    return arguments


def main() -> int:
    arguments = parse_arguments()
    paths = arguments.node.resolve(), arguments.output.resolve()
    options = Options(*paths, arguments.seconds, arguments.harm_only, arguments.remedy)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        outcomes = scheduler.play_all(arguments.only, options, arguments.jobs, arguments.port)
    except KeyboardInterrupt:
        return 130
    text = report.render_remedies(outcomes) if options.remedy else report.render(outcomes, options.harm_only)
    (options.output / "report.txt").write_text(text + "\n")
    print(text)
    return 0 if all(outcome.verdict.valid for outcome in outcomes) else 1


if __name__ == "__main__":
    sys.exit(main())
