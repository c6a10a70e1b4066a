#!/usr/bin/env bash
# Runs the short memory drill with the image's binary, so that CI makes only one optimised build.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
source scripts/ci/checks.sh

directory=$(mktemp -d "${TMPDIR:-/tmp}/hypercache-memory-drill.XXXXXX")
container=$(docker create hypercache:local)
trap 'docker rm "$container" >/dev/null; rm -rf "$directory"' EXIT
docker cp --quiet "$container:/usr/local/bin/hypercache" "$directory/hypercache"
code=0
BINARY=$directory/hypercache scripts/memory-drill.sh --smoke --seed 1 || code=$?
[ "$code" = 77 ] || exit "$code"
skip "memory drill" "memory cgroups cannot be created"
