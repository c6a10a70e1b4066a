#!/usr/bin/env bash
# Fails where commands take more instructions than they may, counted of the program in the image: it is optimised as a whole, which would take long to
# do a second time.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

folder=$(mktemp -d "${TMPDIR:-/tmp}/hypercache-command-costs.XXXXXX")
container=$(docker create hypercache:local)
trap 'docker rm "$container" >/dev/null; rm -rf "$folder"' EXIT
docker cp --quiet "$container:/usr/local/bin/hypercache" "$folder/hypercache"
python3 scripts/bench/instruction_counts.py --node "$folder/hypercache" --keys 20000 --requests 20000 --check
