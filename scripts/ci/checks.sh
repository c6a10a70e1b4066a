# shellcheck shell=bash
# To be sourced: runs checks one at a time, and records their durations in target/tmp/times.

target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
times=$target/tmp/times
failures=''

# Forgets the figures of the previous run, and makes Cargo start each test program through time-tests.sh.
begin_checks() {
  local host
  rm -rf "$times"
  mkdir -p "$times"
  host=$(rustc --print host-tuple | tr a-z.- A-Z__)
  export "CARGO_TARGET_${host}_RUNNER=$PWD/scripts/ci/time-tests.sh" TEST_TIMES=$times/tests.tsv
  # Makes a script fail if it lacks a program.
  export CI=true
}

# Runs a command once. It fails if it hangs, selects no Rust test, or prints a line that starts with "skipped: ".
check() { # suite, time limit, command
  local began=$SECONDS log=$times/output pid code=0 result=passed
  printf '\n== %s: %s\n' "$1" "$3"
  # A file instead of a pipe, which a daemon could inherit and keep open.
  : >"$log"
  timeout --kill-after=30s "$2" bash -euo pipefail -c "$3" </dev/null >>"$log" 2>&1 &
  pid=$!
  # timeout has its own process group, which the terminal's signals do not reach.
  # shellcheck disable=SC2064 # the process is the one that was started just now
  trap "kill $pid; exit 130" HUP INT TERM
  tail --lines=+1 --follow --sleep-interval=0.1 --pid="$pid" "$log" &
  wait "$pid" || code=$?
  trap - HUP INT TERM
  wait $!
  case $code in
    0)
      ! grep -qa '^skipped: ' "$log" || result='FAILED: skipped a check'
      ! grep -qa '^test result: ' "$log" || grep -qa '^test result: ok\. [1-9]' "$log" || result='FAILED: no test ran'
      ;;
    124) result="FAILED: did not finish within $2" ;;
    *) result="FAILED: status $code" ;;
  esac
  printf '%s\t%s\t%s\t%s\n' $((SECONDS - began)) "$1" "$3" "$result" >>"$times/checks.tsv"
  if [ "$result" != passed ]; then
    failures+=$'\n'"== $1: $3: $result"$'\n'
    failures+=$({ grep -a -m 10 -A 1 -E '^FAIL|^skipped: |panicked at' "$log" || true; tail -n 25 "$log"; } | cut -c 1-300)
  fi
}

# Runs the commands of the suite that each_suite has selected.
# shellcheck disable=SC2154 # each_suite sets them
check_suite() {
  local command
  for command in "${commands[@]}"; do check "$suite" "$limit" "$command"; done
}

# Exits with the verdict. The failures are repeated here, so that they survive the truncation of a long log.
end_checks() {
  printf '%s\n\n' "$failures"
  awk -F '\t' '{ printf "%5d s  %-13s %s%s\n", $1, $2, $3, $4 == "passed" ? "" : "  " $4 }' "$times/checks.tsv"
  [ -z "$failures" ] || { echo "FAILED after $SECONDS s"; exit 1; }
  echo "PASSED in $SECONDS s"
  exit 0
}
