#!/usr/bin/env bash
# Runs the Rust tests of the workspace once, with fixed seeds.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

usage() {
  cat <<'HELP'
Usage: rust-tests.sh [--help]

Runs all Rust tests, then checks that the nodes they started emitted the events, metrics and
operations of the telemetry catalogue. A failed test is not retried.

Environment:
  PROPTEST_RNG_SEED   seed of the property tests (default: 1)
  FUZZ_SEED           first seed of the fuzz tests (default: 0)
  TEST_SEED           seed of the differential tests against Redis (default: 1)
  SIMULATION_SEEDS    seeds of the cluster simulation (default: 1-4)
  REDIS_SERVER        Redis 7.0, for the differential tests (default: redis-server)
  REDIS8_SERVER       Redis 8.8, for the differential and import tests (default: redis-server-8.8)
  VALKEY_SERVER       Valkey 9.1, for the differential and import tests (default: valkey-server)

Tests whose server is missing are reported as skipped. In CI (CI=true) they fail.
HELP
}

case ${1:-} in
  "") ;;
  --help | -h) usage; exit 0 ;;
  *) echo "rust-tests.sh: unknown argument $1 (see --help)" >&2; exit 2 ;;
esac
source scripts/ci/checks.sh

export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1} FUZZ_SEED=${FUZZ_SEED:-0} TEST_SEED=${TEST_SEED:-1}
export SIMULATION_SEEDS=${SIMULATION_SEEDS:-1-4}
echo "seeds: PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED FUZZ_SEED=$FUZZ_SEED TEST_SEED=$TEST_SEED SIMULATION_SEEDS=$SIMULATION_SEEDS"

filters=()
if [ "${CI:-}" != true ] && [[ $("${REDIS_SERVER:-redis-server}" --version 2>&1) != *" v=7.0."* ]]; then
  skip "tests against Redis 7.0" "Redis 7.0 is not installed (set REDIS_SERVER)"
  filters+=(--skip against_redis::)
fi
if [ "${CI:-}" != true ] && [[ $("${REDIS8_SERVER:-redis-server-8.8}" --version 2>&1) != *" v=8.8."* ]]; then
  skip "tests against Redis 8.8" "Redis 8.8 is not installed (set REDIS8_SERVER)"
  filters+=(--skip against_redis_8::)
fi
if [ "${CI:-}" != true ] && [[ $("${VALKEY_SERVER:-valkey-server}" --version 2>&1) != *" v=9.1."* ]]; then
  skip "tests against Valkey 9.1" "Valkey 9.1 is not installed (set VALKEY_SERVER)"
  filters+=(--skip against_valkey::)
fi
have redis-server "loadgen against Redis" || filters+=(--skip redis::)
have prometheus "scrape by Prometheus" || filters+=(--skip a_real_prometheus_scrapes_the_node)

# Telemetry recorded by an earlier run must not count.
rm -rf "${CARGO_TARGET_DIR:-target}/tmp/told"
# Compilation has no time limit.
cargo test --workspace --locked --quiet --no-run
within 25m cargo test --workspace --locked --quiet --no-fail-fast -- ${filters[@]+"${filters[@]}"}
if [ ${#filters[@]} = 0 ]; then
  within 10m cargo test --workspace --locked --quiet --test told -- --ignored --show-output
else
  skip "coverage of the telemetry catalogue" "needs all tests to have run"
fi

skip "miss-ratio curves on public traces" "downloads 80 MB and is slow in a debug build (scripts/public-traces.sh)"
skip "restart model for factor 5 with lagging replicas" "needs minutes (cargo test --lib factor_5_and_lagging -- --ignored)"
skip "model check with two failures" "needs minutes and several GB (cargo test --lib nor_does_any_with_two_failures -- --ignored)"
