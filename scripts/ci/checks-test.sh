#!/usr/bin/env bash
# Tests test/lint.sh, checks.sh and test.sh in a scratch repository: each linter can fail, nothing is
# retried, and a change gets its suites.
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
unset CI
source scripts/lib/own-processes.sh
own_folder checks-test
cp --parents --recursive .python-version Cargo.toml ruff.toml mypy.ini scripts/{lint,test.sh,test/lint.sh,lib/{own-processes,toolchain}.sh} \
  scripts/ci/{checks,install-libraries,repeat-tests,requirements,run-suites,suites,time-tests}.sh "$folder"
cd "$folder"
git init --quiet --initial-branch=main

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

untyped='def double(number):\n    return 2 * number'
expect "clean Python passes" 0 '*1 Python*' lint_with new.py 'def double(number: int) -> int:\n    return 2 * number'
expect "ruff rejects an unused import" 1 '*F401*failed: ruff' lint_with new_test.py 'import os'
expect "mypy rejects a wrong type" 1 '*assignment*failed: mypy*' lint_with new.py 'number: int = "one"'
expect "mypy rejects missing annotations" 1 '*no-untyped-def*failed: mypy*' lint_with new.py "$untyped"
expect "tests need no annotations" 0 '*1 Python*' lint_with new_test.py "$untyped"
expect "an exempt file is not checked" 0 '*0 Python*' lint_with scripts/lib/rolling_restart.py 'import os'
expect "eslint rejects an undefined name" 1 '*no-undef*failed: eslint' lint_with new.js 'missing();'
expect "eslint rejects Node.js names in the console" 1 "*'process' is not defined*" \
  lint_with hypercache/crates/admin/src/api/console/new.js 'document.title = process.title;'

# From here on, the records of this test must not replace those of the run that has started it.
CARGO_TARGET_DIR=$PWD/target
echo target >.gitignore
# shellcheck disable=SC2317 # expect calls it
checks() { env --default-signal bash -euc "source scripts/ci/checks.sh; begin_checks; $1; end_checks"; }
expect "a filter that selects no test fails" 1 '*no test ran*' checks 'check a 1m "echo test result: ok. 0 passed"'
expect "a check that hangs fails" 1 '*did not finish*FAILED after*' checks 'check a 0.1s "sleep 60"'
# shellcheck disable=SC2016 # the inner shell expands it
expect "a signal fails the run" 130 '*' checks 'check a 1m "flock held sh -c \"sleep 0.5; kill -TERM $$; sleep 600\""'
expect "it ends the check too" 0 '' flock --wait 30 held true

cat >>scripts/ci/suites.sh <<'SUITES'
each_suite() {
  local suite about='' needs='' paths=() limit=1m commands
  suite=passes paths=(a ':!a/b') commands=('echo first ran'); $1
  suite=fails paths=(c) commands=('echo once; false; true' 'echo next ran'); $1
  suite=skips paths=() commands=('echo skipped: a: b'); $1
  suite=lacks needs=no-such-program; $1
}
SUITES
expect "only the named suites run" 0 $'\n== passes: echo first ran\nfirst ran\n*passes *echo first ran\nPASSED*' scripts/test.sh --full passes
expect "its duration is recorded" 0 $'[0-9]*\tpasses\techo first ran\tpassed' cat target/tmp/times/checks.tsv
expect "a failed command runs once, and the next still runs" 1 $'*true\nonce\n\n== fails: echo next ran\nnext ran*FAILED after*' \
  scripts/test.sh --full fails
expect "a suite that skips a check fails the run" 1 '*skipped a check*' scripts/test.sh --full skips
expect "a missing program is named before any suite runs" 1 'missing: no-such-program*nothing was run*' scripts/test.sh --full
expect "an unknown suite is an error" 2 '*no suite other*' scripts/test.sh --full passes other

commit() { git add --all && git -c user.name=test -c user.email=test@example.com commit --quiet --message change; }
commit
mkdir a && touch a/b
expect "an excluded file needs no suite" 0 '*No other suite*' scripts/test.sh --changed
touch a/new
expect "an untracked file counts" 0 $'*a/new\n*--full passes' scripts/test.sh --changed
commit
expect "without pending changes, the last commit counts" 0 '*--full passes' scripts/test.sh --changed
git switch --quiet --create topic
git mv a/new c && commit && touch d && commit
expect "every commit of a branch counts, with both names of a moved file" 0 '*--full passes fails' scripts/test.sh --changed
git branch --quiet pushed && git branch --quiet --set-upstream-to pushed
expect "a pushed commit still counts" 0 '*--full passes fails' scripts/test.sh --changed
expect "a commit can be named" 0 '*No other suite*' scripts/test.sh --changed HEAD~
expect "an unknown commit is an error" 2 '*not a commit*' scripts/test.sh --changed other

printf '#!/bin/sh\necho "test a ... ok <0.5s>"; echo "test b ... FAILED <2.0s>"; exit 101\n' >unit-0123456789abcdef
chmod +x unit-*
expect "a test program's failure is passed on" 101 'test b ... FAILED*' env TEST_TIMES=times scripts/ci/time-tests.sh ./unit-*
expect "each test's duration is recorded" 0 $'0.5\t*unit\ta\tok\n2.0\t*unit\tb\tFAILED' cat times

mkdir bin
for program in bash dirname sed cut awk; do ln --symbolic "$(type -P "$program")" bin; done
expect "each missing prerequisite is named" 1 '*Rust is not installed*rustup*C compiler*make is not installed*apt install*' \
  env -u CC PATH="$PWD/bin" scripts/test.sh

# Stands in for Cargo: a test fails in the second round, and no test runs in the fourth.
cat >bin/cargo <<'CARGO'
#!/bin/sh
echo "$*" >>calls
case $(wc -l <calls) in
  3) printf 'failures:\n---- a::b stdout ----\n    cause\nfailures:\n    a::b\n    c\ntest result: FAILED\n'; exit 1 ;;
  5) echo 'test result: ok. 0 passed' ;;
  *) echo 'test result: ok. 1 passed' ;;
esac
CARGO
chmod +x bin/cargo
PATH=$PWD/bin:$PATH
expect "a repeated run lists each round's failures" 1 \
  $'*\n\nround 2: a::b\nround 2: c\nround 4: *no test ran\nFAILED: 3 of 5 rounds passed*' scripts/test.sh --repeat 5
expect "it builds once and retries nothing" 0 '6 calls' wc -l calls
expect "it keeps the output of the failed rounds" 0 $'round-2.log\nround-4.log' ls target/repeat/*
# The busy loops inherit the lock.
expect "a repeated run passes if every round does" 0 '*PASSED: 2 of 2 rounds*' flock busy scripts/test.sh --repeat 2 --busy --test cluster
expect "it leaves no busy loop" 0 '' flock --wait 60 busy true
expect "it needs a number of rounds" 2 '*needs a number of rounds*' scripts/test.sh --repeat 0
