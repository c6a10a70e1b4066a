#!/usr/bin/env bash
# Tests a rolling upgrade from the last release to the current build.
set -euo pipefail
release=a467455

usage() {
  cat <<HELP
Usage: rolling-upgrade.sh [--old PROGRAM] [--build-only] [--help]

Starts three local nodes of the last release (commit $release) with replication factor 2, and
upgrades them one at a time under write load. One node is rolled back and upgraded again before the
last one. Then all nodes are killed and restarted.

After each step, the script checks every acknowledged write, a user from an ACL file and a function
library. It also checks that the feature level rises after the last upgrade, and not before, that
the partitions keep their replicas, and that only the upgraded cluster can create an unsharded store.

  --old PROGRAM   a hypercache binary of the release. By default, the script builds one from Git
                  and caches it in target/released. It is skipped if the clone lacks that commit.
  --build-only    build the release if it is not cached, and run no test

Environment:
  BINARY   the hypercache binary to upgrade to (default: a debug build)

Requires python3, and cargo unless both binaries are given. Exits with status 1 if a check fails.
HELP
}

old='' build_only=false
while [ $# -gt 0 ]; do
  case $1 in
    --help | -h) usage; exit 0 ;;
    --build-only) build_only=true ;;
    --old=*) old=$(realpath --canonicalize-existing "${1#*=}") ;;
    --old)
      [ $# -gt 1 ] || { echo "rolling-upgrade.sh: --old needs a value (see --help)" >&2; exit 2; }
      old=$(realpath --canonicalize-existing "$2")
      shift
      ;;
    *) echo "rolling-upgrade.sh: unknown argument $1 (see --help)" >&2; exit 2 ;;
  esac
  shift
done
[ -z "${BINARY:-}" ] || BINARY=$(realpath --canonicalize-existing "$BINARY")
cd "$(dirname "${BASH_SOURCE[0]}")/.."
command -v python3 >/dev/null 2>&1 || { echo "error: python3 is not installed" >&2; exit 1; }
source scripts/ci/checks.sh

# Builds the release in the usual target directory, with the usual arguments, so that it shares the compiled dependencies.
build_release() { # target directory, cache directory
  local target=$1 cache=$2 status=0
  echo "building commit $release; later runs reuse the binary"
  rm -rf "$cache"
  mkdir -p "$cache/source"
  git archive "$release" | tar --extract --directory "$cache/source"
  (cd "$cache/source" && CARGO_TARGET_DIR=$target cargo build --quiet --locked --workspace --bins --examples) &&
    mv "$target/debug/hypercache" "$cache/hypercache" || status=$?
  rm -rf "$cache/source"
  # That has replaced the programs in the target directory. This links the current ones again.
  cargo build --quiet --locked --workspace --bins --examples
  return "$status"
}

if [ -z "$old" ]; then
  target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
  old=$target/released/$release/hypercache
  if [ ! -x "$old" ]; then
    if ! git cat-file -e "$release^{commit}" 2>/dev/null; then
      skip "rolling upgrade" "this clone does not contain commit $release"
      exit 0
    fi
    build_release "$target" "$(dirname "$old")"
  fi
fi
! $build_only || exit 0
# The load generator is not needed, so BINARY alone avoids a build.
LOADGEN=unused
# shellcheck source=scripts/lib/debug-build.sh
. scripts/lib/debug-build.sh
exec python3 scripts/chaos/rolling_upgrade.py --old "$old" --new "$node"
