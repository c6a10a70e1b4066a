#!/usr/bin/env bash
# Sends traffic to the nodes, so that every panel of the dashboards moves.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=scripts/lib/portable.sh
. "$root/scripts/lib/portable.sh"
# shellcheck source=scripts/lib/require-docker.sh
. "$root/scripts/lib/require-docker.sh"

usage() {
  cat <<'HELP'
Usage: generate-dashboard-load.sh [options] [-- loadgen options]

Sends traffic to the running nodes until you press Ctrl-C, then prints a report.

  --scenario NAME   traffic pattern (default: tour, a shop with five incidents)
  --rate N          total requests per second (default: 1000)
  --connections N   total connections (default: 24)
  --duration TIME   length of one round, such as 90s (default: set by the scenario)
  --repeat N        number of rounds, or forever (default: forever)
  --local           build the load generator with cargo and run it on this host
  --help            show this help

If nodes are running in Docker, the load generator runs in a container on their network.
Otherwise --local is implied. It uses the password that the nodes in Docker were started with, or
LOADGEN_PASSWORD.
HELP
}

scenario=tour rate=1000 connections=24 repeat=forever local=false
further=()
while [ $# -gt 0 ]; do
  case $1 in
    --scenario) scenario=${2:?--scenario requires a value}; shift 2 ;;
    --rate) rate=${2:?--rate requires a value}; shift 2 ;;
    --connections) connections=${2:?--connections requires a value}; shift 2 ;;
    --duration) further+=(--duration "${2:?--duration requires a value}"); shift 2 ;;
    --repeat) repeat=${2:?--repeat requires a value}; shift 2 ;;
    --local) local=true; shift ;;
    --help | -h) usage; exit 0 ;;
    --) shift; further+=("$@"); break ;;
    *) echo "generate-dashboard-load.sh: unknown argument $1; put loadgen's own options after -- (see --help)" >&2; exit 2 ;;
  esac
done
cd "$root"
load=(--scenario "$scenario" --rate "$rate" --connections "$connections" --repeat "$repeat" ${further[@]+"${further[@]}"})

nodes=() targets=() password=''
read_lines nodes < <(running_docker_nodes)
[ ${#nodes[@]} -eq 0 ] || password=$(node_password "${nodes[0]}")
password=${password:-${LOADGEN_PASSWORD:-}}

add_target() { # RESP address, HTTP address
  targets+=(--target "$1")
  # Only the tour has HTTP traffic, and HTTP requests cannot name a user.
  if [ "$scenario" = tour ] && [[ " ${load[*]}" != *" --user"* ]]; then
    targets+=(--http-target "$2")
  fi
}

if [ ${#nodes[@]} -gt 0 ] && ! $local; then
  for node in "${nodes[@]}"; do add_target "$node:8080" "$node:9080"; done
  exec docker compose --profile load run --rm --no-deps --use-aliases loadgen "${targets[@]}" "${load[@]}" --metrics-addr 0.0.0.0:9100
fi

if [ ${#nodes[@]} -gt 0 ]; then
  for node in "${nodes[@]}"; do
    resp=$(published_address "$node" 8080)
    http=$(published_address "$node" 9080)
    add_target "$resp" "$http"
  done
else
  for index in 0 1 2; do
    if is_listening $((8080 + index)); then add_target "127.0.0.1:$((8080 + index))" "127.0.0.1:$((9080 + index))"; fi
  done
fi
if [ ${#targets[@]} -eq 0 ]; then
  echo "error: no node is listening on localhost:8080, 8081 or 8082." >&2
  echo "       Start nodes with scripts/start-system.sh or scripts/build-and-run.sh cluster" >&2
  exit 1
fi
[ -z "$password" ] || export LOADGEN_PASSWORD=$password
exec cargo run --release --bin loadgen -- "${targets[@]}" "${load[@]}" --metrics-addr 127.0.0.1:9100
