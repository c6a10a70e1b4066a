#!/usr/bin/env bash
# Measures the node, always beside something that it can be compared with, and prints ratios.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

usage() {
  cat <<'HELP'
Usage: bench.sh speed|families|sockets|scale|processors|latency|allocators|loadgen|telemetry|instructions|flames|cluster|layouts [--smoke] [--help] [OPTION OF THE PROGRAM THAT MEASURES IT ...]

Builds the node for release, and measures:

  speed       SET and GET beside Valkey and Redis, one, 16 and 64 at once: throughput, the 99th percentile of latency and processor time,
              as ratios to Valkey. Takes about ten minutes, and needs redis-server and valkey-server (see --redis and --valkey)

  families    some 150 cases of commands of all families beside Valkey: the worst and the best of each family, and all of them; takes about five
              minutes, and needs valkey-server

  sockets     what sockets alone cost: the node and Valkey beside servers that only answer, with and without io_uring; takes a minute, and needs
              valkey-server and Linux 6.0

  scale       speed with more: requests at once, connections, idle ones, keys, stores, threads, and longer values; takes about a quarter of an hour, and needs
              valkey-server

  processors  how requests a second go on with more processors than this machine has: each thread gets a slower one of its own, by a control
              group; beside Valkey; takes five minutes, and needs valkey-server and root

  latency     how long requests take at constant rates, and while keys expire, are evicted or deleted, a snapshot is taken, and more; beside
              Valkey; takes about ten minutes, and needs valkey-server. With --own-work the same without what the machine adds, which
              needs --pin, perf and root

  allocators  the node on other allocators: throughput, processor time, and, beside Valkey, memory for each key after keys were written, changed
              and deleted; takes about ten minutes, needs valkey-server, and leaves out libmimalloc and libtcmalloc_minimal where they are not
              installed

  loadgen     the load generator beside redis-benchmark, and memtier_benchmark where --memtier names it: whether they measure the same, and which
              is faster; takes a minute

  telemetry   what spans, log lines and their sampling cost: throughput, the 99th percentile of latency and processor time of
              SET and GET, as ratios to the same node with telemetry off; takes about ten minutes

  instructions
              what commands cost in instructions, allocations and system calls, and what parts of that are for; other programs on the machine do
              not change that; takes about five minutes, and needs valgrind

  flames      where the processor time goes for one command, GET where none is given, as a flame graph in flames.svg; takes ten seconds, and
              needs perf and inferno (cargo install inferno)

  cluster     a cluster beside a Redis Cluster: throughput, latency, and what a node that is killed costs; takes about five minutes, and
              needs redis-server

  layouts     what copies, partitions and forwarding cost a cluster of three nodes; with --stalls how long its requests take while much is
              deleted; takes about three minutes

  --json FILE all samples, with the machine and the settings; of all but flames
  --smoke     less than a minute: few requests, one round

What persistence costs is measured by persistence-bench.sh. Needs cargo, python3 and redis-benchmark.
HELP
}

what=${1:-}
tools=(python3 redis-benchmark)
smoke=(--rounds 1 --requests 20000)
case $what in
  telemetry) shift ;;
  speed)
    shift
    smoke=(--rounds 1 --requests 20000 --keys 5000)
    ;;
  families)
    shift
    smoke=(--rounds 1 --window 0.02 --keys 2000)
    ;;
  scale)
    shift
    smoke=(--rounds 1 --requests 20000 --keys 1000 --idle 1000)
    ;;
  processors)
    shift
    smoke=(--rounds 1 --window 0.2 --pipelines 16)
    ;;
  latency)
    shift
    smoke=(--rounds 1 --rate-rounds 1 --window 2 --rates 1000 --many 20000)
    ;;
  allocators)
    shift
    smoke=(--rounds 1 --requests 20000 --keys 20000 --rest 1)
    ;;
  loadgen | layouts | sockets)
    shift
    smoke=(--rounds 1 --requests 20000)
    ;;
  instructions)
    shift
    tools+=(valgrind)
    smoke=(--keys 5000 --requests 5000)
    ;;
  flames)
    shift
    tools+=(perf inferno-flamegraph)
    smoke=(--seconds 1)
    ;;
  cluster)
    shift
    smoke=(--rounds 1 --requests 20000 --seconds 1 --node-timeout 3000)
    ;;
  --help | -h) usage; exit 0 ;;
  *) echo "bench.sh: say what to measure (see --help)" >&2; exit 2 ;;
esac
options=() beside_client=() previous=
for argument in "$@"; do
  # Who takes the spans has no business on the server's processor.
  [ "$previous" != --pin ] || beside_client=(taskset -c "${argument#*/}")
  previous=$argument
  case $argument in
    --help | -h) usage; exit 0 ;;
    --smoke) options+=("${smoke[@]}") ;;
    *) options+=("$argument") ;;
  esac
done
for tool in "${tools[@]}"; do
  command -v "$tool" >/dev/null 2>&1 || { echo "error: $tool is not installed" >&2; exit 1; }
done
for variable in $(compgen -e | grep -E '^(HYPERCACHE|OTEL)_' || true); do
  unset "$variable"
done
cargo build --quiet --locked --release -p hypercache -p loadgen --bin hypercache --bin loadgen --example span_sink --example bare_server
target=${CARGO_TARGET_DIR:-$PWD/target}
[[ $target == /* ]] || target=$PWD/$target
if [ "$what" = allocators ]; then
  # Both have the same name.
  cargo build --quiet --locked --release -p hypercache --bin hypercache --features system-allocator
  cp "$target/release/hypercache" "$target/release/hypercache-system-allocator"
  cargo build --quiet --locked --release -p hypercache --bin hypercache
fi
case $what in
  speed | scale | processors | latency | loadgen | layouts | cluster) program=${what}_bench.py options=(--loadgen "$target/release/loadgen" ${options[@]+"${options[@]}"}) ;;
  allocators) program=allocator_bench.py options=(--system "$target/release/hypercache-system-allocator" ${options[@]+"${options[@]}"}) ;;
  sockets) program=sockets_bench.py options=(--loadgen "$target/release/loadgen" --bare "$target/release/examples/bare_server" ${options[@]+"${options[@]}"}) ;;
  families | telemetry) program=${what}_bench.py ;;
  instructions) program=instruction_counts.py ;;
  flames) program=flame_graph.py ;;
esac
# A node builds spans only where somebody takes them. Instructions are counted of the thread for connections, which builds none.
if [ "$what" != instructions ]; then
  coproc sink { exec ${beside_client[@]+"${beside_client[@]}"} "$target/release/examples/span_sink"; }
  # shellcheck disable=SC2064 # the process is the one that was started just now
  trap "kill $!" EXIT
  read -r OTEL_EXPORTER_OTLP_ENDPOINT <&"${sink[0]}"
  export OTEL_EXPORTER_OTLP_ENDPOINT
fi
python3 "scripts/$program" --node "$target/release/hypercache" ${options[@]+"${options[@]}"}
