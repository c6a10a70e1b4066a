#!/usr/bin/env bash
# Measures what persistence costs the node, and Redis and Valkey beside it: writes, starts, snapshots.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

usage() {
  cat <<'HELP'
Usage: persistence-bench.sh [--smoke] [--help] [OPTION OF persistence_bench.py ...]

Makes a dist build and compares its persistence with that of Redis and Valkey. Sections:

  throughput   SET with each fsync policy, and without a WAL
  recovery     time from start to ready, from a snapshot and from the WAL alone
  snapshots    duration, extra memory, and request latency during a snapshot
  small        one WAL append, recovery of 10 keys and a snapshot of 7 keys (the node only)

Takes about 30 minutes and 5 GB in TMPDIR. A server that is not installed is reported as skipped.

  --smoke          one short round, in under a minute
  --only SECTION   run only this section; repeatable
  --rounds N       number of rounds (default: 3)
  --keys N         number of keys; repeatable (default: 1000000 and 5000000)
  --json FILE      also write all samples to FILE

Environment (each command may include arguments):
  VALKEY_SERVER   command that starts Valkey (default: valkey-server)
  REDIS_SERVER    command that starts Redis (default: redis-server)

Requires cargo, python3 and redis-benchmark.
HELP
}

options=()
for argument in "$@"; do
  case $argument in
    --help | -h) usage; exit 0 ;;
    --smoke) options+=(--rounds 1 --keys 50000 --requests 20000 --window 2) ;;
    *) options+=("$argument") ;;
  esac
done
for tool in python3 redis-benchmark; do
  command -v "$tool" >/dev/null 2>&1 || { echo "error: $tool is not installed" >&2; exit 1; }
done
for variable in $(compgen -e | grep -E '^(HYPERCACHE|OTEL)_' || true); do
  unset "$variable"
done
cargo build --quiet --locked --profile dist -p hypercache -p loadgen --bin hypercache --bin loadgen --example log_append
target=${CARGO_TARGET_DIR:-$PWD/target}
[[ $target == /* ]] || target=$PWD/$target
exec python3 scripts/bench/persistence_bench.py --node "$target/dist/hypercache" --loadgen "$target/dist/loadgen" \
  --log-append "$target/dist/examples/log_append" --redis "${REDIS_SERVER:-redis-server}" \
  --valkey "${VALKEY_SERVER:-valkey-server}" ${options[@]+"${options[@]}"}
