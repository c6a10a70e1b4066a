#!/usr/bin/env bash
# Counts the jobs of RQ, Celery and Sidekiq workers through rolling restarts.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

usage() {
  cat <<'HELP'
Usage: test.sh worker-drill [--restarts N] [--rate N] [--redis PROGRAM] [--help]

Restarts three unsharded nodes with three replicas in turn. Each framework has a producer, and a worker
with default settings on every node. A process that exits is started again. Each job appends its number
to a file. The drill fails if an acknowledged job reaches no worker, or if RQ or Sidekiq runs one twice.
It also counts the jobs that a worker received but did not run, which happens with Redis too. The logs
stay in target/worker-drill.

Options:
  --restarts N      rolling restarts, each of which stops all three nodes (default: 20)
  --rate N          jobs per second in Celery and in Sidekiq; RQ gets a third (default: 10)
  --redis PROGRAM   restart one Redis server with an AOF instead, as a control

Environment:
  BINARY            the server to test (default: a debug build)

Requires Linux, python3 (with venv), and Ruby with Sidekiq 6.4 or 6.5. The Python libraries are
installed in target/compat.
HELP
}

case " $* " in *" --help "* | *" -h "*) usage; exit 0 ;; esac
for tool in python3 ruby sidekiq; do
  command -v "$tool" >/dev/null 2>&1 || { echo "error: $tool is not installed" >&2; exit 1; }
done
LOADGEN=unused
source scripts/lib/programs.sh
source scripts/ci/install-libraries.sh
libraries=$target/compat/applications-python
install_python hypercache/tests/clients/applications/python/requirements.txt "$libraries"
mkdir -p "$target/worker-drill"
directory=$(mktemp -d "$target/worker-drill/run.XXXXXX")
exec scripts/lib/python.sh scripts/ci/worker_drill.py \
  --node "$node" --python "$libraries/bin/python" --directory "$directory" "$@"
