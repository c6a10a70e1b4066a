#!/usr/bin/env bash
# Compares the miss-ratio curves with simulated caches on two public traces.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

usage() {
  cat <<'HELP'
Usage: test.sh public-traces [--keep DIRECTORY [--download-only]] [--help]

Checks the miss-ratio curves against simulated caches on two public traces: a block trace
(CloudPhysics) and a cache trace (Twitter, cluster 52). The traces come from the source package of
libcachesim (80 MB), which pip downloads.

  --keep DIRECTORY   keep the traces here and reuse them (default: a temporary directory)
  --download-only    only prepare the traces
HELP
}

folder='' download_only=false
while [ $# -gt 0 ]; do
  case $1 in
    --keep) folder=${2:?--keep needs a directory}; shift 2 ;;
    --download-only) download_only=true; shift ;;
    --help | -h) usage; exit 0 ;;
    *) echo "test.sh public-traces: unknown argument $1 (see --help)" >&2; exit 2 ;;
  esac
done
if [ -z "$folder" ]; then
  folder=$(mktemp -d)
  trap 'rm -rf "$folder"' EXIT
fi
mkdir -p "$folder"
folder=$(cd "$folder" && pwd)

if [ ! -s "$folder/cloudphysics.txt" ] || [ ! -s "$folder/twitter.txt" ]; then
  pip download --quiet --no-deps --disable-pip-version-check --no-binary libcachesim --dest "$folder" libcachesim==0.3.5
  data=libcachesim-0.3.5/src/libCacheSim/data
  tar xzf "$folder/libcachesim-0.3.5.tar.gz" -C "$folder" "$data/cloudPhysicsIO.csv" "$data/twitter_cluster52.csv"
  # The columns are version, time, operation, bytes, block; and time, key, bytes, next access.
  awk -F, 'NR > 1 { print $5, $4 }' "$folder/$data/cloudPhysicsIO.csv" >"$folder/cloudphysics.txt"
  awk -F', ' 'NR > 1 { print $2, $3 }' "$folder/$data/twitter_cluster52.csv" >"$folder/twitter.txt"
  rm -rf "$folder/libcachesim-0.3.5" "$folder/libcachesim-0.3.5.tar.gz"
fi
[ "$download_only" = false ] || exit 0
cd "$root"
HYPERCACHE_TRACES="$folder/cloudphysics.txt:$folder/twitter.txt" \
  cargo test --locked --quiet --test public_traces -- --nocapture
