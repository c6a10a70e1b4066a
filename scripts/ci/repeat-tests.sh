#!/usr/bin/env bash
# Implements `scripts/test.sh --repeat`. It must work with bash 3.2 and a POSIX userland.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

usage_error() { echo "test.sh: $1 (see --help)" >&2; exit 2; }
is_count() { [[ $1 =~ ^[1-9][0-9]{0,5}$ ]]; }

case ${1:-} in
  --help | -h) echo "Usage: repeat-tests.sh ROUNDS [--busy] [ARGUMENT ...]    See scripts/test.sh --help."; exit 0 ;;
esac
rounds=${1:-}
is_count "$rounds" || usage_error "--repeat needs a number of rounds from 1 to 999999, not '$rounds'"
shift
busy_cores=0
if [ "${1:-}" = --busy ]; then
  shift
  busy_cores=${BUSY_CORES:-$(getconf _NPROCESSORS_ONLN)}
  is_count "$busy_cores" || usage_error "BUSY_CORES must be a positive number, not '$busy_cores'"
fi

cargo test --locked --no-run "$@"
mkdir -p "${CARGO_TARGET_DIR:-target}/repeat"
logs=$(mktemp -d "${CARGO_TARGET_DIR:-target}/repeat/$(date +%Y%m%d-%H%M%S).XXXXXX")
finished=0 failed=0 failures='' busy_loops=''

# Prints the names in the lists that end the output of a failed test binary.
failed_tests() { # log
  awk '/^failures:$/ { listed = 1; next } listed && /^    [^ ]+$/ { print $1; next } { listed = 0 }' "$1" | sort -u
}

summarize() {
  # shellcheck disable=SC2086 # a list of process IDs
  [ -z "$busy_loops" ] || kill $busy_loops 2>/dev/null || true
  if [ $((finished - failed)) = "$rounds" ]; then
    rmdir "$logs"
    echo "PASSED: $rounds of $rounds rounds in $SECONDS s"
    return
  fi
  printf '\n%s' "$failures"
  [ "$finished" = "$rounds" ] || echo "Interrupted in round $((finished + 1)) of $rounds."
  echo "FAILED: $((finished - failed)) of $rounds rounds passed. The output of the others is in $logs"
  exit 1
}
trap summarize EXIT
trap 'exit 1' INT TERM

for ((core = 0; core < busy_cores; core++)); do
  # The loop also ends if this script is killed.
  sh -c 'while kill -0 "$1"; do :; done' busy $$ >/dev/null 2>&1 &
  busy_loops+=" $!"
done

for ((round = 1; round <= rounds; round++)); do
  log=$logs/round-$round.log began=$SECONDS
  if cargo test --locked --quiet --no-fail-fast "$@" >"$log" 2>&1 && grep -q '^test result: ok\. [1-9]' "$log"; then
    echo "round $round of $rounds passed in $((SECONDS - began)) s"
    rm "$log"
  else
    echo "round $round of $rounds FAILED in $((SECONDS - began)) s: $log"
    names=$(failed_tests "$log")
    while read -r name; do failures+="round $round: $name"$'\n'; done <<<"${names:-a test program crashed, or no test ran}"
    failed=$((failed + 1))
  fi
  finished=$round
done
