# shellcheck shell=bash
# To be sourced: time limits for checks, and one list of the checks that were skipped.
#
# A program reports a skipped check by printing a line that starts with "skipped: ". The outermost script that has called
# list_skips_at_exit repeats those lines when it exits. In CI (CI=true) it then fails.

# Prints the duration of the previous step, and starts the next.
step_name='' step_start=0
step() { # name
  end_step
  step_name=$* step_start=$SECONDS
  printf '\n== %s (at %s s)\n' "$*" "$SECONDS"
}
end_step() {
  [ -z "$step_name" ] || echo "took $((SECONDS - step_start)) s: $step_name"
  step_name=''
}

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

# Starts a check that runs beside the following steps. It must share no port or file with them, and must not rebuild their
# binaries. await_background prints its output. If the script exits before that, the check is stopped.
background_pids=() background_names=() background_logs=()
in_background() { # name, time limit, command ...
  local log
  log=$(mktemp "${TMPDIR:-/tmp}/hypercache-background.XXXXXX")
  # timeout gives the check its own process group, and forwards signals to all of it.
  # shellcheck disable=SC2016 # the inner shell expands it
  timeout --kill-after=30s "$2" bash -c '"${@:2}"; code=$?; echo "took $SECONDS s: $1 (in the background)"; exit "$code"' \
    - "$1" "${@:3}" </dev/null >"$log" 2>&1 &
  background_pids[${#background_names[@]}]=$!
  background_names+=("$1") background_logs+=("$log")
}

# Prints the output of a background check that has ended, and records its result.
background_status=0 background_results='' background_failures=''
finish_background() { # index
  local name=${background_names[$1]} log=${background_logs[$1]} code=0 result
  wait "${background_pids[$1]}" || code=$?
  unset "background_pids[$1]"
  printf '\n== %s (ended at %s s)\n' "$name" "$SECONDS"
  cat "$log"
  case $code in
    0) result="passed in $(sed -n '$s/.*took \([0-9]* s\).*/\1/p' "$log")" ;;
    124) result="did not finish within its time limit" ;;
    *) result="failed with status $code" ;;
  esac
  background_results+=$'\n'"$name $result"
  if [ "$code" != 0 ]; then
    background_status=$code
    background_failures+=$'\n'"== $name failed; its failures and its last lines"$'\n'
    background_failures+=$({ grep -a -m 10 -A 1 -E '^FAIL|panicked at' "$log" || true; tail -n 35 "$log"; } | cut -c 1-300)
  fi
  rm -f "$log"
}

# Waits until no more than this many background checks are running.
await_at_most() { # count
  local index
  while [ ${#background_pids[@]} -gt "$1" ]; do
    sleep 0.2
    for index in "${!background_pids[@]}"; do
      kill -0 "${background_pids[index]}" 2>/dev/null || finish_background "$index"
    done
  done
}

# Waits for all background checks, and fails if any has failed.
await_background() {
  await_at_most 0
  # Repeat the failures at the end, so that they survive the truncation of a long log.
  printf '%s\n' "$background_failures" "$background_results"
  return "$background_status"
}

# shellcheck disable=SC2317 # the trap calls it
end_checks() {
  local index
  for index in "${!background_pids[@]}"; do
    kill "${background_pids[index]}" 2>/dev/null || true
    wait "${background_pids[index]}" || true
    rm -f "${background_logs[index]}"
  done
  end_step
}

list_skips_at_exit() {
  trap end_checks EXIT
  [ -z "${CHECKS_LOG:-}" ] || return 0
  CHECKS_LOG=$(mktemp "${TMPDIR:-/tmp}/hypercache-checks.XXXXXX")
  export CHECKS_LOG
  exec > >(trap '' INT; exec tee "$CHECKS_LOG") 2>&1
  trap list_skips EXIT
  # Without these, the EXIT trap would see the status of the last command, and report a pass.
  trap 'exit 129' HUP
  trap 'exit 130' INT
  trap 'exit 143' TERM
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
  end_checks
  print_and_flush "== skipped checks"
  skipped=$(sed -n 's/^skipped: /- /p' "$CHECKS_LOG" | awk '!seen[$0]++')
  # After a failure the list is incomplete, and would push the cause out of sight.
  if [ "$code" = 0 ] || [ -z "$skipped" ]; then echo "${skipped:-none}"; else echo "$(wc --lines <<<"$skipped"), listed above"; fi
  if [ "$code" = 0 ] && [ -n "$skipped" ] && [ "${CI:-}" = true ]; then
    code=1
    print_and_flush "FAILED after $SECONDS s, because these checks did not run"
  elif [ "$code" = 0 ]; then
    print_and_flush "PASSED in $SECONDS s"
  else
    print_and_flush "FAILED with status $code after $SECONDS s"
  fi
  rm -f "$CHECKS_LOG"
  exit "$code"
}
