#!/usr/bin/env bash
# Tests a rolling upgrade from the last release to the current build.
set -euo pipefail
release=ed2112c

usage() {
  cat <<HELP
Usage: test.sh rolling-upgrade [--old PROGRAM] [--build-only] [--help]

Starts three local nodes of the last release (commit $release) with replication factor 2, and
upgrades them one at a time under write load. One node is rolled back and upgraded again before the
last one. Then all nodes are killed and restarted.

After each step, the script checks every acknowledged write, a user from an ACL file and a function
library. It also checks that the partitions keep their replicas, and that the feature level does not rise
before the last upgrade. Scans that began on the release must be complete when they end on the new build.

  --old PROGRAM   a hypercache binary of the release. By default, the script builds one from Git
                  and caches it in target/released. The clone must contain the commit.
  --build-only    build the release if it is not cached, print its path, and run no test

Environment:
  BINARY   the hypercache binary to upgrade to (default: a debug build)

Requires cargo. Exits with status 1 if a check fails.
HELP
}

old='' build_only=false
while [ $# -gt 0 ]; do
  case $1 in
    --help | -h) usage; exit 0 ;;
    --build-only) build_only=true ;;
    --old) old=$(realpath --canonicalize-existing "${2:?--old needs a program}"); shift ;;
    *) echo "test.sh rolling-upgrade: unknown argument $1 (see --help)" >&2; exit 2 ;;
  esac
  shift
done
[ -z "${BINARY:-}" ] || BINARY=$(realpath --canonicalize-existing "$BINARY")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# Builds the release with the usual build directory and arguments, so that it shares the compiled dependencies. Its own
# target directory keeps it from replacing the current programs, which other tests may be using.
build_release() { # target directory, cache directory
  local target=$1 cache=$2 status=0
  if [ "$(git show "$release:Cargo.toml" | grep '^version =')" = "$(grep '^version =' Cargo.toml)" ]; then
    echo "error: commit $release has the current version, so Cargo would confuse the two builds; use --old" >&2
    return 1
  fi
  echo "building commit $release; later runs reuse the binary" >&2
  rm -rf "$cache"
  mkdir -p "$cache/source"
  # Cargo compares modification times, and two releases may have the same version.
  git archive "$release" | tar --extract --touch --directory "$cache/source"
  # The profiles end the manifest. Other ones would compile every dependency again.
  sed -i '/^\[profile\./,$d' "$cache/source/Cargo.toml"
  sed -n '/^\[profile\.dev\]/,$p' Cargo.toml >>"$cache/source/Cargo.toml"
  (cd "$cache/source" && CARGO_BUILD_BUILD_DIR=$target CARGO_TARGET_DIR=target nice cargo build --quiet --locked --workspace --bins --examples) &&
    mv "$cache/source/target/debug/hypercache" "$cache/hypercache" || status=$?
  rm -rf "$cache/source"
  return "$status"
}

if [ -z "$old" ]; then
  target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
  old=$target/released/$release/hypercache
  if [ ! -x "$old" ]; then
    if ! git cat-file -e "$release^{commit}" 2>/dev/null; then
      echo "error: this clone does not contain commit $release; run git fetch --unshallow" >&2
      exit 1
    fi
    build_release "$target" "$(dirname "$old")"
  fi
fi
! $build_only || { echo "$old"; exit 0; }
# The telemetry of the release must not count for the current catalogue.
unset EMITTED_TELEMETRY_DIR
RELEASED_BINARY=$old cargo test --locked --quiet --test upgrade -- --nocapture
