#!/usr/bin/env bash
# Checks that metrics, logs and spans agree with what clients observe.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

usage() {
  cat <<'HELP'
Usage: test.sh telemetry-test [--demo [--rate N] [--repeat N] [--standalone]] [--help]

Sends known workloads to a standalone node and to a cluster, with a real Prometheus and an OTLP
receiver. Compares the client's counts and latencies with the dashboards' queries, the SLO rules,
the command log and the spans, also while a disk or a replica stalls. Takes about two minutes.

  --demo         instead, run the default dashboard load against three nodes. Fails if an SLO is
                 missed, if a deliberate incident is not found, or on any other finding or alert.
                 Takes 25 minutes, and needs an otherwise idle machine.

Environment:
  BINARY    path of the hypercache binary (default: a debug build, or a release build with --demo)
  LOADGEN   path of the loadgen binary (default: likewise)

Requires prometheus, cc, Python 3.14+ (with venv), and cargo unless both variables are set.
HELP
}

demo=false
case ${1:-} in
  "") ;;
  --demo) demo=true; shift ;;
  --help | -h) usage; exit 0 ;;
  *) echo "test.sh telemetry-test: unknown argument $1 (see --help)" >&2; exit 2 ;;
esac
for tool in prometheus python3 cc; do
  command -v "$tool" >/dev/null 2>&1 || { echo "error: $tool is not installed" >&2; exit 1; }
done
if $demo; then profile=release; fi
# shellcheck source=scripts/lib/programs.sh
. scripts/lib/programs.sh
python=(scripts/lib/python.sh --with scripts/ci/telemetry/requirements.txt)

if $demo; then
  exec "${python[@]}" scripts/ci/demo_check.py --node "$node" --loadgen "$loadgen" "$@"
fi
status=0
"${python[@]}" scripts/ci/reconcile.py standalone --node "$node" &
"${python[@]}" scripts/ci/reconcile.py cluster --node "$node" || status=1
wait $! || status=1
exit $status
