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

  --scenario NAME   traffic pattern (default: tour, which exercises every dashboard in turn)
  --rate N          total requests per second (default: 3000)
  --connections N   total connections (default: 24)
  --duration TIME   length of one round, such as 90s (default: set by the scenario)
  --repeat N        number of rounds, or forever (default: forever)
  --local           build the load generator with cargo and use the nodes on localhost
  --help            show this help

If nodes are running in Docker, the load generator runs in a container on their network.
Otherwise --local is implied.
HELP
}

scenario=tour rate=3000 connections=24 repeat=forever local=false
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
    *) echo "generate-dashboard-load.sh: unknown argument $1 (see --help)" >&2; exit 2 ;;
  esac
done
cd "$root"
load=(--scenario "$scenario" --rate "$rate" --connections "$connections" --repeat "$repeat" ${further[@]+"${further[@]}"})

nodes=()
$local || read_lines nodes < <(running_docker_nodes)

listens() { # port
  (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null
}

if [ ${#nodes[@]} -eq 0 ]; then
  targets=()
  for index in 0 1 2; do
    if listens $((8080 + index)); then
      targets+=(--target "127.0.0.1:$((8080 + index))")
      [ "$scenario" != tour ] || targets+=(--http-target "127.0.0.1:$((9080 + index))")
    fi
  done
  if [ ${#targets[@]} -eq 0 ]; then
    echo "error: no node is listening on localhost:8080, 8081 or 8082." >&2
    echo "       Start nodes with scripts/start-system.sh or scripts/build-and-run.sh cluster" >&2
    exit 1
  fi
  exec cargo run --release --package loadgen -- "${targets[@]}" "${load[@]}" --metrics-addr 127.0.0.1:9100
fi

targets=()
for node in "${nodes[@]}"; do
  targets+=(--target "$node:8080")
  [ "$scenario" != tour ] || targets+=(--http-target "$node:9080")
done
exec docker compose --profile load run --rm --no-deps --use-aliases loadgen "${targets[@]}" "${load[@]}" --metrics-addr 0.0.0.0:9100
