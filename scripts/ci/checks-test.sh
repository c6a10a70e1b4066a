#!/usr/bin/env bash
# Tests test/lint.sh, checks.sh and test.sh in a scratch repository: each linter can fail, nothing is retried, and skipped checks are listed.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

case ${1:-} in
  "") ;;
  --help | -h) echo "Usage: checks-test.sh    Tests test/lint.sh and checks.sh. Requires python3 and npm."; exit 0 ;;
  *) echo "checks-test.sh: unknown argument $1 (see --help)" >&2; exit 2 ;;
esac

# The scratch repository reuses the installed linters.
CARGO_TARGET_DIR=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR
unset CHECKS_LOG CI CI_SKIP_SMOKE SUITE_JOBS
source scripts/lib/own-processes.sh
own_folder checks-test
cp --parents --recursive .python-version Cargo.toml ruff.toml mypy.ini scripts/{lint,test.sh,test/lint.sh,test/rust-tests.sh,lib/toolchain.sh} \
  scripts/lib/{await-node,programs,own-processes}.sh \
  scripts/ci/{checks,client-libraries,install-libraries,repeat-tests,requirements,run-suites,suites}.sh scripts/ci/slow-tests.txt "$folder"
cd "$folder"
git init --quiet

expect() { # what, exit status, pattern of the output, command ...
  local what=$1 status=$2 pattern=$3 output code=0
  shift 3
  output=$("$@" 2>&1) || code=$?
  # shellcheck disable=SC2053 # it is a pattern
  if [ "$code" != "$status" ] || [[ $output != $pattern ]]; then
    printf 'FAIL  %s: exit status %s, output:\n%s\n' "$what" "$code" "$output"
    exit 1
  fi
  echo "ok    $what"
}
# shellcheck disable=SC2317 # expect calls it
lint_with() { # file, content
  local code=0
  mkdir -p "$(dirname "$1")"
  printf '%b\n' "$2" >"$1"
  scripts/test.sh lint || code=$?
  rm "$1"
  return "$code"
}
# shellcheck disable=SC2317 # expect calls it
checks() { env --default-signal bash -euc "source scripts/ci/checks.sh; list_skips_at_exit; $1"; }

untyped='def double(number):\n    return 2 * number'
expect "clean Python passes" 0 '*1 Python*' lint_with new.py 'def double(number: int) -> int:\n    return 2 * number'
expect "ruff rejects an unused import" 1 '*F401*failed: ruff' lint_with new_test.py 'import os'
expect "mypy rejects a wrong type" 1 '*assignment*failed: mypy*' lint_with new.py 'number: int = "one"'
expect "mypy rejects missing annotations" 1 '*no-untyped-def*failed: mypy*' lint_with new.py "$untyped"
expect "tests need no annotations" 0 '*1 Python*' lint_with new_test.py "$untyped"
expect "an exempt file is not checked" 0 '*0 Python*' lint_with scripts/lib/slow_wire.py 'import os'
expect "eslint rejects an undefined name" 1 '*no-undef*failed: eslint' lint_with new.js 'missing();'
expect "eslint rejects Node.js names in the console" 1 "*'process' is not defined*" \
  lint_with hypercache/crates/api/src/console/new.js 'document.title = process.title;'

expect "a nested skip is listed once" 0 $'*== skipped checks\n- a: b\n\nPASSED*' checks 'bash -c "echo skipped: a: b"; skip a b'
expect "a failed check runs once" 3 $'ran\n\n== skipped checks\nnone\n\nFAILED*' checks 'within 1m sh -c "echo ran; exit 3"'
expect "a check that hangs fails" 124 '*did not finish*FAILED*' checks 'within 0.1s sleep 60'
expect "a step reports its duration" 0 $'*== a (at *\ntook * s: a\n*== b (at *\ntook * s: b\n*' checks 'step a; step b'
expect "a background check runs concurrently" 0 $'*\n- a: b\n\nPASSED*' \
  checks 'in_background a 1m sh -c "until [ -e go ]; do sleep 0.05; done; echo skipped: a: b"; touch go; await_background'
expect "a failed background check fails the run" 3 '*ran*a failed with status 3*FAILED*' \
  checks 'in_background a 1m sh -c "echo ran; exit 3"; in_background b 1m true; await_background'
expect "a background check that hangs fails" 124 '*did not finish*FAILED*' checks 'in_background a 0.1s sleep 60; await_background'
expect "a failed step fails the run" 3 '*FAILED*' \
  checks 'in_background a 10m flock held sh -c "touch started; sleep 600"; until [ -e started ]; do sleep 0.05; done; exit 3'
expect "a failed step stops the background checks" 0 '' flock --wait 60 held true
for signal in HUP INT TERM; do
  expect "SIG$signal fails the run" $((128 + $(kill -l "$signal"))) '*FAILED*' checks "kill -$signal \$\$; true"
done
expect "a missing program fails CI" 1 '*is not installed*FAILED*' checks 'CI=true; have no-such-program a || true'
expect "a skipped check fails CI" 1 '*- a: b*FAILED*' checks 'CI=true; skip a b'

cat >clients.sh <<'CLIENTS'
BINARY=none LOADGEN=none
source scripts/ci/client-libraries.sh
own_folder clients
absent() { :; }
prepare_bad() { echo the cause; seq 20; false; }
prepare_good() { :; }
run_good() { seq --format 'measured: %g' 100; }
run_suites clients bad good
CLIENTS
expect "the summary names a failed client suite and its cause" 1 '*its last lines*FAIL  clients: bad*the cause*' \
  checks 'in_background a 1m bash -eu clients.sh; await_background'

cat >>scripts/ci/suites.sh <<'SUITES'
each_suite() {
  $1 passes 2 shared 1m '' '' 'echo first ran'
  $1 fails 3 shared 1m '' '' 'false; true'
  $1 skips 3 shared 1m '' '' 'echo skipped: a: b'
  $1 lacks 3 shared 1m 'no-such-program' '' true
  $1 last 2 alone 1m '' '' 'echo last ran'
}
SUITES
expect "ci selects tier 2" 0 '*first ran*started at*: last*last ran*PASSED*' scripts/test.sh --full ci
expect "a failed suite fails the run, and the others still run" 1 '*last ran*fails failed*FAILED*' scripts/test.sh --full fails last
expect "a suite that skips a check fails the run" 1 '*did not run*' scripts/test.sh --full skips
expect "a missing program is named before any suite runs" 1 'lacks needs no-such-program*nothing was run*' scripts/test.sh --full
expect "an unknown suite is an error" 2 '*no suite other*' scripts/test.sh --full passes other

mkdir bin
for program in bash dirname sed cut awk; do ln --symbolic "$(type -P "$program")" bin; done
expect "each missing prerequisite is named" 1 '*Rust is not installed*rustup*C compiler*make is not installed*apt install*' \
  env -u CC PATH="$PWD/bin" scripts/test.sh
printf '#!/bin/sh\necho "test result: ok. 0 passed"\n' >bin/cargo
chmod +x bin/cargo
expect "a group without tests fails" 1 '*no test ran*' env PATH="$PWD/bin" scripts/test.sh rust-tests slow

# Stands in for test/rust-tests.sh: a test fails in the second round, and a test binary crashes in the fourth.
cat >scripts/test/rust-tests.sh <<'TESTS'
#!/bin/sh
echo "$*" >>calls
case $(wc -l <calls) in
  3) printf 'failures:\n---- a::b stdout ----\n    cause\nfailures:\n    a::b\n    c\ntest result: FAILED\n'; exit 1 ;;
  5) exit 1 ;;
esac
TESTS
expect "a repeated run lists each round's failures" 1 \
  $'*\n\nround 2: a::b\nround 2: c\nround 4: failed without naming a test\nFAILED: 3 of 5 rounds passed*' \
  env CARGO_TARGET_DIR=repeated scripts/test.sh --repeat 5
expect "it builds once and retries nothing" 0 $'--no-run basic\nbasic\nbasic\nbasic\nbasic\nbasic' cat calls
expect "it keeps the output of the failed rounds" 0 $'round-2.log\nround-4.log' ls repeated/repeat/*
# The busy loops inherit the lock.
expect "a repeated run passes if every round does" 0 '*PASSED: 2 of 2 rounds*' \
  env CARGO_TARGET_DIR=repeated flock busy scripts/test.sh --repeat 2 --busy cluster
expect "it leaves no busy loop" 0 '' flock --wait 60 busy true
expect "it needs a number of rounds" 2 '*needs a number of rounds*' scripts/test.sh --repeat 0
