#!/usr/bin/env bash
# Runs seeded schedules of overlapping faults on real nodes. The program prints the options with --help.
set -euo pipefail
release=6ba0f74

[ -z "${BINARY:-}" ] || BINARY=$(realpath --canonicalize-existing "$BINARY")
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..")
target=$(cd "$root" && realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")

# The generator does not link the server, so it builds in seconds.
generator=$target/debug/fault-generator
(cd "$root" && cargo build --quiet --locked --package hypercache-test-support --bin fault-generator)
case " $* " in
  *" --help "* | *" -h "* | *" --print "*) exec "$generator" "$@" ;;
esac

options=(--keep "$target/fault-generator")
schedules=$("$generator" --print "$@")
if [[ $schedules == *upgrade:* && " $*" != *" --old"* ]]; then
  "$root/scripts/rolling-upgrade.sh" --from "$release" --build-only
  options+=(--old "$target/released/$release/hypercache")
fi
if [ -z "${BINARY:-}" ]; then
  BINARY=$(cd "$root" && source scripts/lib/debug-build.sh && echo "$target/debug/hypercache")
fi

# A copy, because each run starts the program again and another build may replace it meanwhile.
copy=$(mktemp)
trap 'rm -f "$copy"' EXIT
install -m 0700 "$generator" "$copy"
BINARY=$BINARY "$copy" "${options[@]}" "$@"
