#!/usr/bin/env bash
# Checks that DIAGNOSE and the alerts are quiet under healthy load, and name each planted incident.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

usage() {
  cat <<'HELP'
Usage: test.sh diagnosis-drill [--jobs N] [--healthy SECONDS] [--seed N] [--help] [SCENARIO ...]

Runs these scenarios concurrently, each on its own nodes (default: all but incidents-standalone).
Each requires no finding under a healthy load, and then the cause of each incident.

  apps, apps-cluster       Celery, BullMQ, Sidekiq and Django beside the alert rules, on a standalone
                           node or through a non-leader; stopped workers, a flush, a connection leak
  alerts                   the alert rules, panels and log queries against injected faults
  incidents, incidents-standalone
                           loadgen's incidents and stalls, from every node over RESP and HTTP
  shifts, shifts-cluster   nine incidents that follow a minute of normal traffic

SCENARIO/INCIDENT, such as incidents/hot-key or shifts/scan, plants only that incident.

Options:
  --jobs N            how many scenarios run concurrently (default: 3)
  --healthy SECONDS   length of the applications' healthy phase, at least 30 (default: 600)
  --seed N            random seed for the names and requests of loadgen's incidents (default: 1)

Environment:
  BINARY, LOADGEN   the programs to test (default: debug builds; the shifts need a release build)

Requires Linux, python3 and a C compiler, and cargo unless both variables are set. The alerts need
prometheus; without Maven and Java their log queries are skipped, or fail if CI is set. The apps need
prometheus, venv, Node.js 26 or later with npm, and Ruby with Sidekiq 6.4 or 6.5. Their libraries are
installed in target/compat.
HELP
}

case " $* " in *" --help "* | *" -h "*) usage; exit 0 ;; esac
export PYTHONDONTWRITEBYTECODE=1
# This also rejects wrong arguments before anything is built.
tools=$(python3 scripts/ci/diagnosis_drill.py --list-tools "$@")
for tool in $tools; do
  command -v "$tool" >/dev/null 2>&1 || { echo "error: $tool is not installed" >&2; exit 1; }
done
# shellcheck source=scripts/lib/programs.sh
. scripts/lib/programs.sh
clients=hypercache/tests/clients libraries=$target/compat
if [[ $tools == *sidekiq* ]]; then
  # shellcheck source=scripts/ci/install-libraries.sh
  . scripts/ci/install-libraries.sh
  install_node "$clients/applications/node" "$libraries/applications-node"
  install_python "$clients/applications/python/requirements.txt" "$libraries/applications-python"
  install_python "$clients/django/requirements.txt" "$libraries/django"
fi
exec python3 scripts/ci/diagnosis_drill.py --node "$node" --loadgen "$loadgen" --libraries "$libraries" "$@"
