# shellcheck shell=bash
# To be sourced: time limits for checks, and one list of the checks that were skipped.
#
# A program reports a skipped check by printing a line that starts with "skipped: ". The outermost script that has called
# list_skips_at_exit repeats those lines when it exits.

step() { printf '\n== %s (at %s s)\n' "$*" "$SECONDS"; }

skip() { # check, reason
  echo "skipped: $1: $2"
}

# Succeeds if a program is installed. Otherwise the check is skipped; in CI (CI=true) the script fails.
have() { # program, check
  command -v "$1" >/dev/null 2>&1 && return 0
  if [ "${CI:-}" = true ]; then
    echo "error: $1 is not installed; CI needs it for: $2" >&2
    exit 1
  fi
  skip "$2" "$1 is not installed"
  return 1
}

# Runs a command once, and fails if it hangs.
within() { # time limit, command ...
  local limit=$1 code=0
  shift
  timeout --kill-after=30s "$limit" "$@" || code=$?
  [ "$code" != 124 ] || echo "error: $* did not finish within $limit" >&2
  return "$code"
}

list_skips_at_exit() {
  [ -z "${CHECKS_LOG:-}" ] || return 0
  CHECKS_LOG=$(mktemp "${TMPDIR:-/tmp}/hypercache-checks.XXXXXX")
  export CHECKS_LOG
  exec > >(trap '' INT; exec tee "$CHECKS_LOG") 2>&1
  trap list_skips EXIT
}

# Prints a line and waits until tee has copied it. Waiting for tee to exit could hang: a daemon may have inherited the pipe.
print_and_flush() { # line
  local deadline=$((SECONDS + 10))
  printf '\n%s\n' "$1"
  until grep --quiet --text --line-regexp --fixed-strings -- "$1" "$CHECKS_LOG" || [ "$SECONDS" -ge "$deadline" ]; do
    sleep 0.05
  done
}

# shellcheck disable=SC2317 # the trap calls it
list_skips() {
  local code=$? skipped
  print_and_flush "== skipped checks"
  skipped=$(sed -n 's/^skipped: /- /p' "$CHECKS_LOG" | awk '!seen[$0]++')
  echo "${skipped:-none}"
  if [ "$code" = 0 ]; then
    print_and_flush "PASSED in $SECONDS s"
  else
    print_and_flush "FAILED with status $code after $SECONDS s; later checks did not run"
  fi
  rm -f "$CHECKS_LOG"
  exit "$code"
}
