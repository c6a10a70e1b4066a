#!/usr/bin/env bash
# Cargo's runner for the suites. Appends each test's duration to $TEST_TIMES, and prints only what has not passed.
set -euo pipefail
case ${1:---help} in
  --help | -h) echo "Usage: time-tests.sh PROGRAM [ARGUMENT ...]"; exit 0 ;;
esac
# `cargo run` uses the runner too. Only the name of a test program ends in a hash.
[[ ${1##*/} =~ ^(.*)-[0-9a-f]{16}$ ]] || exec "$@"

# libtest has --report-time only as an unstable option. In Cargo's own environment, the variable would cause a rebuild.
RUSTC_BOOTSTRAP=1 "$@" -Zunstable-options --report-time | awk -v program="${CARGO_PKG_NAME:-}/${BASH_REMATCH[1]}" '
  /^test .* <[0-9.]+s>$/ {
    printf "%s\t%s\t%s\t%s\n", substr($NF, 2, length($NF) - 3), program, $2, $(NF - 1) >>ENVIRON["TEST_TIMES"]
    if ($(NF - 1) == "ok") next
  }
  /^$|^running [0-9]+ tests?$|^test [^ ]+ \.\.\. ignored/ { next }
  { print; fflush() }'
