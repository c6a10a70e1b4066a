#!/usr/bin/env bash
# Runs the tests. Without --full it must work with bash 3.2 and a POSIX userland.
set -euo pipefail
scripts=$(dirname "${BASH_SOURCE[0]}")

usage() {
  cat <<'HELP'
Usage: test.sh [--quick | --changed [COMMIT] | --full [SUITE ...] | --list | --help]
       test.sh --repeat N [--busy] [ARGUMENT ...]
       test.sh TEST [--help] [ARGUMENT ...]

Without arguments, checks the toolchain and runs `cargo test`.

  --quick             also run rustfmt and clippy
  --changed [COMMIT]  list the suites that the changes since this commit need, uncommitted ones included.
                      The default is where this branch left origin/main or main. If nothing has
                      changed since then, the change is the last commit.
  --full [SUITE ...]  run these suites (default: all), one command at a time. Missing programs are
                      reported before anything runs, and a check that is skipped fails the run. The
                      duration of each command and each Rust test is written to target/tmp/times.
                      Requires Linux.
  --list              list the suites with their needs and commands, and the tests
  --repeat N [--busy] [ARGUMENT ...]
                      run `cargo test` with these arguments N times. Lists the failed tests of each round,
                      keeps the output of failed rounds in target/repeat, and fails if any round did. Do
                      not edit the checkout meanwhile. --busy keeps every core busy beside the tests.
  TEST [ARGUMENT ...] run one of the scripts that the suites use, with these arguments

Environment:
  BINARY, LOADGEN     the programs to test (default, with --full: one release build for all suites)
  BUSY_CORES          how many cores --busy keeps busy (default: all)
HELP
}

# The second line of each script in scripts/test describes it.
list_tests() {
  local file
  printf '\n%-19s %s\n' TEST CONTENT
  for file in "$scripts"/test/*.sh; do
    printf '%-19s %s\n' "$(basename "$file" .sh)" "$(sed -n '2s/^# //p' "$file")"
  done
}

reject() { echo "test.sh: unknown argument $1 (see --help; a suite needs --full)" >&2; exit 2; }

mode=${1:-}
[[ $mode != --* || ${2:-} != --help ]] || mode=--help
case $mode in
  --help | -h) usage; list_tests; exit 0 ;;
  --full | --repeat) shift ;;
  --changed) [ $# -le 2 ] || reject "$3"; exec "$scripts/ci/run-suites.sh" "$@" ;;
  '' | --quick | --list) [ $# -le 1 ] || reject "$2" ;;
  *)
    [[ $mode != */* && -f $scripts/test/$mode.sh ]] || reject "$mode"
    shift
    # Some tests resolve paths against the caller's directory.
    exec "$scripts/test/$mode.sh" "$@"
    ;;
esac
if [ "$mode" = --list ]; then
  "$scripts/ci/run-suites.sh" --list
  list_tests
  exit
fi

cd "$scripts/.."
source scripts/lib/toolchain.sh
require_toolchain
case $mode in
  --full) exec scripts/ci/run-suites.sh "$@" ;;
  --repeat) exec scripts/ci/repeat-tests.sh "$@" ;;
  --quick) scripts/ci/rust-lint.sh ;;
esac
cargo test --locked --quiet --no-fail-fast
echo "PASSED in $SECONDS s. The suites that your change also needs: scripts/test.sh --changed"
