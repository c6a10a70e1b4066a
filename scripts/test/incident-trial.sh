#!/usr/bin/env bash
# Scores the first headline of DIAGNOSE on 20 incidents, and its alarms on 10 healthy workloads.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

usage() {
  cat <<'HELP'
Usage: test.sh incident-trial [--jobs N] [--only NAME,...] [--port BASE] [--harm-only | --remedy WHEN] [--help]

Plays each scenario for 150 seconds on its own nodes, and prints the score. The exit status is 1 if
the clients of a scenario did not measure the harm that it declares; it does not depend on the score.
The replies stay in target/incident-trial.

Options:
  --jobs N          concurrent scenarios (default: 8)
  --only NAME,...   play only these scenarios
  --port BASE       the first of 200 ports (default: 21000)
  --harm-only       verify the harm, and never call the diagnosis
  --remedy WHEN     apply the offered remedies with redis-cli, and count the incidents that end;
                    WHEN is late (after the harm was measured) or early (as soon as offered)

Environment:
  BINARY            the server to test (default: a release build)

Requires Linux and python3.
HELP
}

case " $* " in *" --help "* | *" -h "*) usage; exit 0 ;; esac
LOADGEN=unused profile=release
source scripts/lib/programs.sh
PYTHONDONTWRITEBYTECODE=1 exec python3 scripts/ci/incident_trial.py --node "$node" --output "$target/incident-trial" "$@"
