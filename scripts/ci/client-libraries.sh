# shellcheck shell=bash
# To be sourced, in the root of the repository: builds the node, starts some that client libraries talk to, and installs the libraries. Whoever sources it
# calls own_folder, and puts the nodes' configuration there: node.yaml.

root=$PWD
source "$root/scripts/lib/programs.sh"
source "$root/scripts/lib/own-processes.sh"
source "$root/scripts/ci/install-libraries.sh"
source "$root/scripts/ci/requirements.sh"
home=$target/compat
# The suites that have their own virtual environment also import scripts/harness.
export PYTHONPATH=$root/scripts PYTHONDONTWRITEBYTECODE=1

# Waits until a node is ready; where it listens is in `resp` and `http` then. Ends the script where it does not start.
resp='' http=''
await_node() { # binary, process, file of its standard error, what to call it
  local line='' deadline=$((SECONDS + 60))
  while [ -z "$line" ] || ! "$1" healthcheck --url "http://$http/health/ready" >/dev/null 2>&1; do
    if ! kill -0 "$2" 2>/dev/null || [ "$SECONDS" -ge "$deadline" ]; then
      echo "error: $4 did not start:" >&2
      cat "$3" >&2
      exit 1
    fi
    sleep 0.05
    line=$(grep -m 1 'RESP on .*, HTTP on ' "$3" || true)
    http=${line##*HTTP on }
    resp=${line##*RESP on }
    resp=${resp%%,*}
  done
}

# Prints the variables for what a configuration file leaves open: no persistence, and sharded stores without replicas.
baseline() { # configuration file, "clustered" or nothing
  grep -q 'persistence:' "$1" || echo HYPERCACHE_PERSISTENCE=disabled
  [ "${2:-}" = clustered ] || return 0
  grep -q 'sharded:' "$1" || echo HYPERCACHE_CLUSTER_SHARDED=true
  grep -q 'replication_factor:' "$1" || echo HYPERCACHE_REPLICATION_FACTOR=1
}

# Starts a node; where it listens is in `resp` and `http` then.
start_node() { # name, variables ...
  local name=$1 told=$folder/$1.stderr pid variables
  shift
  mapfile -t variables < <(baseline "$folder/node.yaml")
  env "${variables[@]}" "$@" "$node" --config "$folder/node.yaml" --node-id "$name" \
    --resp-addr 127.0.0.1:0 --http-addr 127.0.0.1:0 \
    --data-dir "$folder/$name/data" --log-dir "$folder/$name/logs" >"$folder/$name.stdout" 2>"$told" &
  pid=$!
  processes+=("$pid")
  await_node "$node" "$pid" "$told" "$name"
}

# Where a node of the cluster listens, once it has told.
bound() { # node, protocol
  python3 - "$folder/$1/logs/node.ndjson" "$2" <<'READ'
import json, sys
from harness.wait import wait_until

def address():
    for event in map(json.loads, open(sys.argv[1])):
        if event.get("event.action") == "listener-bound" and event["network.protocol"] == sys.argv[2]:
            return f"{event['server.address']}:{event['server.port']}"

print(wait_until(address, f"{sys.argv[1]} has a listener-bound event", 30, ignoring=(OSError, ValueError)))
READ
}

# Starts three nodes that find each other; where they listen is in variables for the tests then.
start_cluster() { # prefix of the nodes' names, configuration file
  local prefix=$1 config=$2 name seed='' doors=(--cluster-addr 127.0.0.1:0 --gossip-addr 127.0.0.1:0 --rpc-addr 127.0.0.1:0)
  local told pids=() nodes=() pages=() variables
  mapfile -t variables < <(baseline "$config" clustered)
  for name in "$prefix"-{1,2,3}; do
    env "${variables[@]}" "$node" --config "$config" --node-id "$name" --resp-addr 127.0.0.1:0 --http-addr 127.0.0.1:0 \
      --cluster-enabled true --cluster-seeds "$seed" "${doors[@]}" --data-dir "$folder/$name/data" \
      --log-dir "$folder/$name/logs" >"$folder/$name.stdout" 2>"$folder/$name.stderr" &
    pids+=($!)
    processes+=($!)
    [ -n "$seed" ] || seed=$(bound "$name" gossip)
  done
  for name in 1 2 3; do
    told=$folder/$prefix-$name.stderr
    await_node "$node" "${pids[name - 1]}" "$told" "$prefix-$name"
    nodes+=("$resp")
    pages+=("$http")
  done
  COMPAT_CLUSTER=$(bound "$prefix-1" cluster)
  COMPAT_NODES=$(IFS=,; echo "${nodes[*]}")
  COMPAT_NODES_HTTP=$(IFS=,; echo "${pages[*]}")
  export COMPAT_CLUSTER COMPAT_NODES COMPAT_NODES_HTTP
}

# Waits until the last cluster that was started has all partitions in place, and prints the leader of the first partition.
await_settled_cluster() {
  python3 - <<'READ'
import os
from harness.api import Api
from harness.health import wait_until_placed

print(wait_until_placed([Api(f"http://{address}") for address in os.environ["COMPAT_NODES_HTTP"].split(",")], 60))
READ
}

go_here() { GOPATH=$home/gopath GOCACHE=$home/gocache GOFLAGS='-modcacherw -buildvcs=false' GOWORK=off go "$@"; }

install_java() { # folder with pom.xml and src, folder: it is built there
  local known=()
  if installed "$1/pom.xml" "$2"; then
    known=(--offline)
  else
    rm -rf "$2"
  fi
  rm -rf "$2/src"
  mkdir -p "$2"
  cp -r "$1/pom.xml" "$1/src" "$2"
  (cd "$2" && mvn --quiet --batch-mode "-Dmaven.repo.local=$home/maven" ${known[@]+"${known[@]}"} compile)
  note_installed "$1/pom.xml" "$2"
}
java_here() { # folder that was built, class and its arguments
  java -cp "$1/target/classes:$1/target/libraries/*" "${@:2}"
}

# Runs suites: for each there are `prepare_…` and `run_…`, and `needs` lists its programs. Each suite runs once.
# The script fails if any suite fails. Failures are printed last, because a long log is cut to its last lines.
title='' closing=() failures=()
suite() { # name
  local name=$1 lack code log=$folder/$1.log began=$SECONDS
  lack=$(missing_of "$(needs "$name")")
  if [ -n "$lack" ]; then
    if [ "${CI:-}" = true ]; then
      failures+=("FAIL  $title: $name: $lack")
    else
      closing+=("skipped: $title: $name: $lack")
    fi
    return
  fi
  # In a shell of its own, so that the first command that fails ends it although its outcome is looked at.
  set +e
  (set -e; "prepare_${name//-/_}"; "run_${name//-/_}") >"$log" 2>&1
  code=$?
  set -e
  if [ "$code" -eq 0 ]; then
    closing+=("$title: $name: passed in $((SECONDS - began)) s")
    # A suite reports a figure in a line that starts with "measured: ".
    mapfile -t -O "${#closing[@]}" closing < <(sed -n "s/^measured: /$title: $name: /p" "$log")
    return
  fi
  cat "$log"
  failures+=("FAIL  $title: $name, after $((SECONDS - began)) s" "$(tail -n 30 "$log")")
}
run_suites() { # title, suites ...
  local name pid
  title=$1
  shift
  for name in "$@"; do
    suite "$name"
  done
  for pid in "${processes[@]}"; do
    if ! kill -0 "$pid" 2>/dev/null; then
      failures+=("FAIL  $title: a node exited unexpectedly" "$(tail -n 20 "$folder"/*.stderr)")
    fi
  done
  printf '%s\n' "${closing[@]}" "${failures[@]}"
  [ ${#failures[@]} -eq 0 ] || exit 1
}
