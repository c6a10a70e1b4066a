#!/usr/bin/env bash
# Validates a release tag and prints its release notes.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

usage() {
  cat <<'HELP'
Usage: release-notes.sh TAG

Prints the section of CHANGELOG.md for TAG. Fails if there is none, or if TAG is not "v" followed by
the version in Cargo.toml.
HELP
}

case ${1:-} in
  --help | -h) usage; exit 0 ;;
  '' | -*) usage >&2; exit 2 ;;
esac
version=$(sed -n '/^\[workspace.package\]/,/^\[/s/^version = "\(.*\)"$/\1/p' Cargo.toml)
[ "$1" = "v$version" ] || { echo "error: the tag is $1, but the version in Cargo.toml requires v$version" >&2; exit 1; }
notes=$(awk -v heading="## $version" '/^## / { inside = ($0 == heading); next } inside' CHANGELOG.md)
[ -n "$notes" ] || { echo "error: CHANGELOG.md has no section \"## $version\"" >&2; exit 1; }
echo "$notes"
