#!/usr/bin/env bash
# Runs the examples against a standalone node, and through a non-leader of a cluster.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

usage() {
  cat <<'HELP'
Usage: test.sh examples [--help] [LANGUAGE ...]

Languages: python, node, rust, go, java, shell (default: all).

Builds the server and runs every example against a standalone node, and then through a non-leader of
a cluster. The output must match examples/expected, and the commands of the tracing example must
appear in its caller's trace.
Libraries are cached in target/compat. A language whose runtime is missing is reported as skipped;
in CI (CI=true) that is a failure.

Requires cargo, curl and Python 3.14. The languages require Python's venv, Node.js 26+ with npm, Go 1.27+,
JDK 25+ with Maven 3.10+, and redis-cli.
HELP
}

wanted=()
for argument in "$@"; do
  case $argument in
    python | node | rust | go | java | shell) wanted+=("$argument") ;;
    --help | -h) usage; exit 0 ;;
    *) echo "test.sh examples: unknown argument $argument (see --help)" >&2; exit 2 ;;
  esac
done
[ ${#wanted[@]} -gt 0 ] || wanted=(python node rust go java shell)
topics=(sessions page_cache rate_limiter lock pubsub membership)

source scripts/ci/client-libraries.sh
own_folder examples
examples=$root/examples

unset PORT TRACEPARENT

prepare_python() { install_python "$examples/python/requirements.txt" "$home/examples-python"; }
python_example() { "$home/examples-python/bin/python" "$examples/python/$1.py"; }

# Modules are looked for beside the file that asks for them.
prepare_node() {
  install_node "$examples/node" "$home/examples-node"
  cp "$examples"/node/*.js "$home/examples-node"
}
node_example() { node "$home/examples-node/$1.js"; }

prepare_rust() { CARGO_TARGET_DIR=$home/examples-rust cargo build --quiet --locked --manifest-path "$examples/rust/Cargo.toml"; }
rust_example() { "$home/examples-rust/debug/$1"; }

prepare_go() {
  mkdir -p "$home/examples-go"
  (cd "$examples/go" && go_here build -mod=readonly -o "$home/examples-go/" ./...)
}
go_example() { "$home/examples-go/$1"; }

prepare_java() { install_java "$examples/java" "$home/examples-java"; }
java_example() {
  local class
  class=$(sed -E 's/(^|_)(.)/\u\2/g; s/Pubsub/PubSub/' <<<"$1")
  java_here "$home/examples-java" "examples.$class"
}

prepare_shell() { :; }
shell_example() { "$examples/shell/$1.sh"; }

# Runs all examples of a language; `…_example` runs one.
run_topics() { # language
  local topic
  for topic in "${topics[@]}"; do
    "$1_example" "$topic" >"$folder/$1-$topic"
    diff "$examples/expected/$topic.txt" "$folder/$1-$topic" || { echo "$1: $topic printed unexpected output"; return 1; }
  done
}

# Asks the service of a language as one that has begun a trace, and looks for the command among the lines of this trace.
run_tracing() { # language
  local trace address='' told=$folder/$1-tracing deadline=$((SECONDS + 20))
  trace=$(printf '%s' "$1" | sha256sum | cut -c 1-32)
  # As a job of its own, so that what the function starts ends with it.
  set -m
  PORT=0 "$1_example" tracing >"$told" &
  service=$!
  set +m
  # Each language has a shell of its own, which this ends with.
  trap 'kill -- "-$service"' EXIT
  while [ -z "$address" ]; do
    if ! kill -0 "$service" || [ "$SECONDS" -ge "$deadline" ]; then
      echo "$1: the tracing service did not start"
      return 1
    fi
    sleep 0.05
    address=$(sed -n 's/^listening on //p' "$told")
  done
  diff <(echo "visit 1") <(curl --silent --show-error --fail --header "$(traceparent "$trace")" "$address/$1")
  in_trace "$trace" 1
}
traceparent() { echo "traceparent: 00-$1-00f067aa0ba902b7-01"; } # trace
in_trace() { # trace, how many INCR it has
  local found='' deadline=$((SECONDS + 10))
  while [ "$found" != "$2" ]; do
    [ "$SECONDS" -lt "$deadline" ] || { echo "the trace has ${found:-0} INCR commands, expected $2"; return 1; }
    sleep 0.05
    found=$(cat "$folder/$entry"/logs/*.ndjson | grep -F "\"$1\"" | grep -c '"db.operation.name":"INCR' || true)
  done
}

run_python() {
  local topics=("${topics[@]}" semantic_cache)
  run_topics python
  run_tracing python
}
run_node() { run_topics node; run_tracing node; }
run_rust() { run_topics rust; run_tracing rust; }
run_go() {
  run_topics go
  run_tracing go
  (cd "$examples/resp-demo" && go_here run simple_demo.go) >"$folder/simple-demo"
  diff "$examples/expected/simple_demo.txt" "$folder/simple-demo" || { echo "simple_demo.go printed unexpected output"; return 1; }
}
run_java() { run_topics java; run_tracing java; }
run_shell() {
  local trace
  run_topics shell
  trace=$(printf shell | sha256sum | cut -c 1-32)
  TRACEPARENT=00-$trace-00f067aa0ba902b7-01 shell_example tracing
  in_trace "$trace" 2
  # redis-cli prints the duration of a slow command.
  "$examples/resp-demo/play.sh" | grep -v '^([0-9.]*s)$' >"$folder/resp-demo"
  diff "$examples/resp-demo/tour.txt" "$folder/resp-demo" || { echo "the replies differ from tour.txt"; return 1; }
}

# shellcheck disable=SC2317 # run_suites calls it
needs() { # language
  case $1 in
    shell) echo redis-cli curl ;;
    python) echo python3 venv ;;
    node) echo node npm ;;
    go) echo go ;;
    java) echo javac mvn ;;
  esac
}

printf 'telemetry: {log: {command_log: all}}\n' >"$folder/node.yaml"
entry=open
start_node $entry
export REDIS_URL=redis://$resp HTTP_URL=http://$http
run_suites examples "${wanted[@]}"

{ cat "$folder/node.yaml"; echo 'cluster: {sharded: false, replication_factor: 3}'; } >"$folder/cluster.yaml"
start_cluster member "$folder/cluster.yaml"
leader=$(await_settled_cluster)
number=$((${leader#member-} % 3 + 1))
entry=member-$number closing=()
REDIS_URL=redis://$(cut -d , -f $number <<<"$COMPAT_NODES") HTTP_URL=http://$(cut -d , -f $number <<<"$COMPAT_NODES_HTTP")
run_suites "examples through a non-leader" "${wanted[@]}"
