#!/usr/bin/env bash
# Builds the server with cargo and runs nodes of it in the background, without Docker.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

usage() {
  cat <<'HELP'
Usage: build-and-run.sh run node-1|node-2|node-3
       build-and-run.sh [run] cluster
       build-and-run.sh stop | status | --help

Builds the server with cargo and runs nodes in the background, without Docker.

  run NODE   run one standalone node (node-1 uses configs/node1-config.yaml, and so on)
  cluster    run all three nodes as a cluster, unsharded and with a replication factor of 3
  stop       stop the nodes that this script started
  status     show which nodes are running

Nodes that are already running are not restarted. Data survives a restart; set
HYPERCACHE_PERSISTENCE=disabled to hold it in memory only. HYPERCACHE_CLUSTER_SHARDED=true and
HYPERCACHE_REPLICATION_FACTOR give the cluster another layout.

  Ports   RESP 8080, 8081, 8082; HTTP 9080, 9081, 9082; in a cluster also Sentinel 8280, 8281, 8282
  Data    data/<node>/; process IDs in data/run/
  Logs    logs/<node>.log (console output) and logs/<node>/ (the files that Filebeat ships)
HELP
}

run_dir=data/run binary=${CARGO_TARGET_DIR:-target}/release/hypercache
cd "$root"

number() { echo "${1#node-}"; }

# Whether a process runs. In a container whose first process takes no care of others, one that has ended stays as a zombie.
runs() {
  local state
  state=$(ps -o stat= -p "$1") && [[ $state != Z* ]]
}

# The process of a node, if the recorded id still is one of this program's: an id can be somebody else's by now.
running_pid() {
  local pid_file=$run_dir/$1.pid pid
  [ -f "$pid_file" ] || return 1
  pid=$(cat "$pid_file")
  if [ -n "$pid" ] && runs "$pid" && [[ $(ps -o comm= -p "$pid") == *hypercache* ]]; then
    echo "$pid"
    return 0
  fi
  rm -f "$pid_file"
  return 1
}

build() {
  command -v cargo >/dev/null 2>&1 || { echo "error: cargo is not installed (https://rustup.rs)." >&2; exit 3; }
  cargo build --release --bin hypercache
}

# Starts the process of a node, unless it runs.
launch() { # node, standalone or clustered, variables ...
  local node=$1 mode=$2 config pid
  shift 2
  config=configs/node$(number "$node")-config.yaml
  if pid=$(running_pid "$node"); then
    if [ "$mode" = clustered ] && [ "$(cat "$run_dir/$node.mode" 2>/dev/null)" = standalone ]; then
      echo "error: $node is running standalone. Stop it first: scripts/build-and-run.sh stop" >&2
      return 1
    fi
    echo "$node is already running (PID $pid)"
    return 0
  fi
  [ -f "$config" ] || { echo "error: $config is missing" >&2; return 1; }
  mkdir -p "$run_dir" logs
  echo "$mode" >"$run_dir/$node.mode"
  # The earlier location of the output.
  ln -sf "../../logs/$node.log" "$run_dir/$node.out"
  # The addresses are stated so that the files can serve containers, too, where every node has the same ports.
  env HYPERCACHE_RESP_ADDR=127.0.0.1:$((8079 + $(number "$node"))) HYPERCACHE_HTTP_ADDR=127.0.0.1:$((9079 + $(number "$node"))) \
    HYPERCACHE_DATA_DIR=data/"$node" HYPERCACHE_LOG_DIR=logs/"$node" HYPERCACHE_NODE_ID="$node" \
    HYPERCACHE_PERSISTENCE="${HYPERCACHE_PERSISTENCE:-aof+snapshot}" "$@" \
    nohup "$binary" --config "$config" </dev/null >>"logs/$node.log" 2>&1 &
  echo $! >"$run_dir/$node.pid"
}

# Waits until a node is ready; in a cluster it is so once the others are there.
await_ready() { # node
  local node=$1 pid http tries
  http=http://127.0.0.1:$((9079 + $(number "$node")))
  # Not running_pid: the process may not be the program yet.
  pid=$(cat "$run_dir/$node.pid")
  for ((tries = 0; tries < 300; tries++)); do
    if ! runs "$pid"; then
      rm -f "$run_dir/$node.pid"
      echo "error: $node exited during startup. Last lines of logs/$node.log:" >&2
      tail -n 5 "logs/$node.log" >&2
      return 1
    fi
    if "$binary" healthcheck --url "$http/health/ready" >/dev/null 2>&1; then
      echo "$node is ready (PID $pid): redis-cli -p $((8079 + $(number "$node"))), $http/health"
      return 0
    fi
    sleep 0.1
  done
  echo "error: $node (PID $pid) is not ready after 30 seconds; see logs/$node.log" >&2
  return 1
}

stop_all() {
  local node pid tries stopped=0
  for node in node-1 node-2 node-3; do
    pid=$(running_pid "$node") || continue
    kill -TERM "$pid"
    # Longer than network.shutdown_timeout.
    for ((tries = 0; tries < 150; tries++)); do
      runs "$pid" || break
      sleep 0.1
    done
    if runs "$pid"; then
      echo "$node (PID $pid) did not stop within 15 seconds and was killed"
      kill -KILL "$pid"
    else
      echo "$node (PID $pid) stopped"
    fi
    rm -f "$run_dir/$node.pid"
    stopped=$((stopped + 1))
  done
  [ "$stopped" -gt 0 ] || echo "No nodes started by this script are running."
}

status() {
  local node pid
  for node in node-1 node-2 node-3; do
    if pid=$(running_pid "$node"); then echo "$node is running (PID $pid)"; else echo "$node is not running"; fi
  done
}

run_cluster() {
  local node secret=$run_dir/cluster-secret
  build
  if [ -z "${HYPERCACHE_CLUSTER_SECRET:-}${HYPERCACHE_CLUSTER_SECRET_FILE:-}" ]; then
    mkdir -p "$run_dir"
    [ -s "$secret" ] || (umask 077; head -c 32 /dev/urandom | base64 >"$secret")
    export HYPERCACHE_CLUSTER_SECRET_FILE=$secret
  fi
  for node in node-1 node-2 node-3; do
    launch "$node" clustered HYPERCACHE_CLUSTER_ENABLED=true \
      HYPERCACHE_SENTINEL_ADDR=127.0.0.1:$((8279 + $(number "$node"))) \
      HYPERCACHE_CLUSTER_SEEDS=127.0.0.1:7946,127.0.0.1:7947,127.0.0.1:7948
  done
  for node in node-1 node-2 node-3; do await_ready "$node"; done
  echo "To stop the nodes: scripts/build-and-run.sh stop"
}

case ${1:-} in
  run)
    case ${2:-} in
      node-[123]) build; launch "$2" standalone; await_ready "$2" ;;
      cluster) run_cluster ;;
      *) echo "build-and-run.sh: run requires node-1, node-2, node-3 or cluster (see --help)" >&2; exit 2 ;;
    esac
    ;;
  cluster) run_cluster ;;
  stop) stop_all ;;
  status) status ;;
  --help | -h) usage ;;
  *) usage >&2; exit 2 ;;
esac
