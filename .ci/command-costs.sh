#!/usr/bin/env bash
# Fails if a command exceeds its instruction budget. It measures the image's binary, so that CI makes only one optimised build.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

folder=$(mktemp -d "${TMPDIR:-/tmp}/hypercache-command-costs.XXXXXX")
container=$(docker create hypercache:local)
trap 'docker rm "$container" >/dev/null; rm -rf "$folder"' EXIT
docker cp --quiet "$container:/usr/local/bin/hypercache" "$folder/hypercache"
python3 scripts/bench/instruction_counts.py --node "$folder/hypercache" --keys 20000 --requests 20000 --check
