#!/usr/bin/env bash
# Runs the tests. Without --full it must work with bash 3.2 and a POSIX userland.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

usage() {
  cat <<'HELP'
Usage: test.sh [--quick | --repeat N [--busy] [GROUP ...] | --full [SUITE ...] | --list | --help]

Runs the unit, property, simulation and released-data tests, and tests a real node and a real
cluster. That needs only Rust, a C compiler and make. Each test runs once, with fixed seeds (see
rust-tests.sh --help).

  --quick             also run rustfmt, clippy and rustdoc
  --repeat N [--busy] [GROUP ...]
                      build, then run these groups of rust-tests.sh N times (default: basic, the
                      tests above). Lists the failed tests of each round, keeps the output of failed
                      rounds in target/repeat, and fails if any round did. Do not edit the checkout
                      meanwhile. --busy keeps every core busy beside the tests.
  --full [SUITE ...]  run these suites instead (default: all). The name "ci" selects the suites that
                      .ci/run adds. Missing programs are reported before anything runs, and a
                      check that is skipped fails the run. Requires Linux.
  --list              list the suites and what each needs

Environment, with --full:
  BINARY, LOADGEN   the programs to test (default: one release build for all suites)
  SUITE_JOBS        how many suites run concurrently (default: 2)

Environment, with --repeat: that of rust-tests.sh, and
  BUSY_CORES        how many cores --busy keeps busy (default: all)
HELP
}

mode=${1:-}
case $mode in
  --help | -h) usage; exit 0 ;;
  --full | --repeat) shift ;;
  '' | --quick | --list) [ $# -le 1 ] || { echo "test.sh: unknown argument $2 (see --help)" >&2; exit 2; } ;;
  *) echo "test.sh: unknown argument $mode (see --help)" >&2; exit 2 ;;
esac
[ "$mode" != --list ] || exec scripts/ci/run-suites.sh --list

source scripts/lib/toolchain.sh
require_toolchain
case $mode in
  --full) exec scripts/ci/run-suites.sh "$@" ;;
  --repeat) exec scripts/ci/repeat-tests.sh "$@" ;;
  --quick) scripts/ci/rust-lint.sh ;;
esac
scripts/rust-tests.sh basic
echo "PASSED in $SECONDS s. Further suites: scripts/test.sh --list"
