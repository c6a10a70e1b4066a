#!/usr/bin/env bash
# Implements --full, --list and --changed of scripts/test.sh, for the suites that suites.sh defines.
# shellcheck disable=SC2317 # each_suite calls these functions
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
source scripts/ci/suites.sh

contains() { [[ " $1 " == *" $2 "* ]]; } # list, word

print_suite() {
  printf '%-14s %s\n' "$suite" "$about"
  printf '%17s%s\n' '' "needs: $needs" | fmt --width=120
  printf '                 $ %s\n' "${commands[@]}"
}

print_if_changed() {
  local files
  [ ${#paths[@]} -gt 0 ] || return 0
  files=$(git diff --name-only --no-renames "$base" -- "${paths[@]}" && git ls-files --others --exclude-standard -- "${paths[@]}")
  [ -n "$files" ] || return 0
  printf '%-14s %s\n' "$suite" "$(awk 'NR == 1 { first = $0 } END { print first (NR > 1 ? " and " NR - 1 " more" : "") }' <<<"$files")"
  selected+=" $suite"
}

list_changed() { # [commit]
  if [ $# = 1 ]; then
    base=$(git merge-base HEAD "$1" 2>/dev/null) || { echo "error: $1 is not a commit of this branch's history" >&2; exit 2; }
  else
    base=$(git merge-base HEAD origin/main 2>/dev/null || git merge-base HEAD main 2>/dev/null || git rev-parse HEAD)
    # With nothing pending, the change is the last commit.
    [[ $base != $(git rev-parse HEAD) || -n $(git status --porcelain) ]] || base=$(git rev-list --max-count=2 --first-parent HEAD | tail -n 1)
  fi
  git --no-pager log -1 --format='Changes since %h (%s):' "$base"
  each_suite print_if_changed
  if [ -n "$selected" ]; then echo "Run .ci/run, and: scripts/test.sh --full$selected"; else echo "Run .ci/run. No other suite is needed."; fi
}

selected=''
case ${1:-} in
  --help | -h) echo "Usage: run-suites.sh [--list | --changed [COMMIT] | SUITE ...]    See scripts/test.sh --help."; exit 0 ;;
  --list) each_suite print_suite; exit 0 ;;
  --changed) list_changed "${@:2}"; exit 0 ;;
esac

wanted=$(needs_of "$@")
missing=$(missing_of "$wanted")
if [ -n "$missing" ]; then
  printf '%s\n' "$missing" "error: nothing was run. As root on Debian, .ci/run --full [SUITE ...] installs the programs first." >&2
  exit 1
fi

source scripts/ci/checks.sh
begin_checks
programs=$target/release
if contains "$wanted" image; then
  programs=$target/image
  check build 70m "scripts/ci/build-image.sh ${programs@Q}"
elif contains "$wanted" release && [[ -z ${BINARY:-} || -z ${LOADGEN:-} ]]; then
  check build 70m 'cargo build --release --locked --bin hypercache --bin loadgen'
fi
[ -z "$failures" ] || end_checks
release_node=$(realpath --canonicalize-missing "${BINARY:-$programs/hypercache}")
release_loadgen=$(realpath --canonicalize-missing "${LOADGEN:-$programs/loadgen}")

# What an earlier run recorded must not count for the catalogue.
emitted=$target/tmp/emitted-telemetry
rm -rf "$emitted"

run_suite() {
  [ -z "$selected" ] || contains "$selected" "$suite" || return 0
  unset BINARY LOADGEN EMITTED_TELEMETRY_DIR
  if contains "$needs" release || contains "$needs" image; then export BINARY=$release_node LOADGEN=$release_loadgen; fi
  if contains 'node cluster' "$suite"; then export EMITTED_TELEMETRY_DIR=$emitted; fi
  check_suite
}
selected=$*
each_suite run_suite
# Only both suites together emit everything.
if [ -z "$selected" ] || { contains "$selected" node && contains "$selected" cluster; }; then
  EMITTED_TELEMETRY_DIR=$emitted check cluster 20m 'cargo test --locked --test catalogue -- --show-output'
fi
end_checks
