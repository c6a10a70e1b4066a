#!/usr/bin/env bash
# Measures the node, always beside something that it can be compared with, and prints ratios.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

usage() {
  cat <<'HELP'
Usage: bench.sh BENCHMARK [--smoke] [--json FILE] [--help] [OPTION ...]
       bench.sh --list | --help

Builds the programs and runs one benchmark. Other options go to the benchmark's Python script.
PROFILE selects the Cargo profile (default: release). BINARY and LOADGEN name programs to use instead.

  headline      the README's figures: everyday, speed, replicated, the memory part of compression, and
                memory per key. Takes no options. 17 min; requires what those benchmarks do
  everyday      1 KB JSON values with TTLs and the shipped settings, on one node and on three:
                throughput, CPU time, p99 latency and memory relative to Valkey. --rows ROW ... and
                --rounds N select a part, and --earlier PROGRAM compares another build. 5 min;
                requires valkey-server and two CPUs
  speed         SET and GET at pipeline depths 1, 16 and 64: throughput, p99 latency and CPU time
                relative to Valkey. 10 min; requires redis-server and valkey-server (see --redis
                and --valkey)
  families      about 150 cases from all command families, relative to Valkey, with the worst and
                best of each family. 5 min; requires valkey-server. --recent runs the commands that
                Redis 8 and Valkey 9 added instead, each against the peer that has it. 3 min;
                requires Redis 8.8 (--redis) and Valkey 9.1 (--valkey)
  growth        how CPU time grows with ten times the size, for each command family, transactions,
                scripts, subscriptions, WATCH and tracking, beside Redis. Fails if a case grows much
                faster. 2 min; requires Redis 7.4 or later (--redis)
  json          the cost of updating one field of a 1 MB JSON document, relative to a 1 KB one. 1 min
  search        vector search on 50,000 real embeddings: HNSW relative to Redis's VSIM at equal
                recall, FLAT relative to FAISS, and recall after every key has been replaced. 7 min;
                requires Redis 8.8 (--redis). The first run takes 10 min more, and requires pip,
                apt-get and Hugging Face
  sockets       the cost of socket I/O alone: the node and Valkey against a minimal server. 1 min;
                requires valkey-server
  scale         throughput by pipeline depth, value size, and the number of connections, idle
                connections, keys, stores and threads. 15 min; requires valkey-server
  processors    scaling to more cores than this machine has, simulated with a cgroup CPU quota for
                each thread. 5 min; requires valkey-server and root
  latency       latency at fixed request rates, and during expiry, eviction, deletes, snapshots and
                other background work. 10 min; requires valkey-server. --own-work excludes pauses
                caused by the machine, and requires --pin, perf and root
  bulk          other clients' p99 latency while BULK DELETE removes a million keys, relative to the
                same load without it, and the same for a SCAN and UNLINK loop on Valkey. 12 min;
                requires valkey-server
  rules         other clients' p99 latency next to a KEYS loop, with and without a client rule that
                limits it, and next to the same loop on Valkey. 2 min; requires valkey-server
  compression   value compression on public data: memory relative to Valkey, speed relative to
                compression off, and misses on public traces. 9 min; requires valkey-server, and pip
                and apt-get for the first run. --parts sizes compares the memory of strings from 16 B
                to 16 KB without compression instead. 2 min. --parts restart --baseline PROGRAM
                compares the restart of a full compressed store with another build. 3 min
  allocators    throughput, CPU time and memory per key with other allocators (libmimalloc and
                libtcmalloc_minimal, if installed). 10 min; requires valkey-server
  loadgen       loadgen against redis-benchmark, and against memtier_benchmark with --memtier. 1 min
  telemetry     the overhead of spans, logs and sampling on SET and GET, relative to a node with
                telemetry off. 10 min
  scrape        the duration of a scrape with a million keys, relative to a thousand. 1 min
  instructions  instructions, allocations and system calls per command, which do not depend on
                machine load. 5 min; requires valgrind
  flames        a CPU flame graph of one command (default: GET), written to flames.svg. 10 s;
                requires perf and inferno (cargo install inferno)
  cluster       throughput, latency and failover against Redis Cluster. 5 min; requires redis-server
  replicated    an unsharded store at its leader and at a replica, against a Valkey primary with
                as many replicas, and the CPU use of three idle nodes. 6 min; requires
                valkey-server and valkey-benchmark 9
  forwarding    pipelined transactions, scripts and BullMQ with a 2 ms round trip between three
                nodes, at the leader and at another node. --baseline PROGRAM compares another
                build. 3 min; requires node, npm and root
  idle          the CPU use and wake-ups of three idle nodes, and GET's p99 latency in the first
                second of a load, relative to Valkey. 3 min; requires valkey-server
  resync        the time until a restarted replica of 1 GB is in sync again under load, against a
                Valkey replica. 10 min; requires valkey-server
  follower      a full sync of a million keys from a Valkey primary, and its stream under load,
                against a Valkey replica. 2 min; requires valkey-server
  sentinel      the duration of a Valkey Sentinel's failover, with and without a node that follows
                the primary. 3 min; requires valkey-server
  layouts       the cost of replicas, partitions and forwarding on three nodes. --stalls measures
                latency during large deletes. 3 min
  persistence   persistence against Redis and Valkey (REDIS_SERVER and VALKEY_SERVER, which may
                include arguments); a missing one is skipped. 30 min and 5 GB in
                TMPDIR. Takes --rounds N (default: 3), and any number of --keys N (default: 1000000
                and 5000000) and --only SECTION:
                  throughput  SET with each fsync policy, and without a WAL
                  recovery    time from start to ready, from a snapshot and from the WAL alone
                  snapshots   duration, extra memory, and request latency during a snapshot
                  small       one WAL append, recovery of 10 keys and a snapshot of 7 (the node only)

  --json FILE   write all samples, the machine and the settings to FILE (not for flames)
  --smoke       one short round, in under a minute

Requires cargo, python3 and redis-benchmark.

These benchmarks have their own options and requirements; see bench.sh BENCHMARK --help:

  expiry-storm    read latency while a million keys expire, beside Redis
  hit-ratio       hit ratios against Redis and Valkey, for the same traces and memory limit
  memory-per-key  bytes per key for everyday data and real applications, against Redis and Valkey
HELP
}

what=${1:-}
tools=(python3 redis-benchmark)
example=
smoke=(--rounds 1 --requests 20000)
case $what in
  expiry-storm | hit-ratio | memory-per-key) exec "scripts/bench/$what.sh" "${@:2}" ;;
  headline)
    tools+=(redis-cli valkey-server)
    example=span_sink
    ;;
  everyday)
    example=span_sink
    smoke=(--rounds 1 --window 0.2 --keys 5000)
    ;;
  layouts | loadgen) ;;
  sockets) example=bare_server ;;
  telemetry) example=span_sink ;;
  persistence)
    example=log_append
    smoke=(--rounds 1 --keys 50000 --requests 20000 --window 2)
    ;;
  scrape) smoke=(--rounds 1 --keys 20000) ;;
  speed) smoke=(--rounds 1 --requests 20000 --keys 5000) ;;
  families) smoke=(--rounds 1 --window 0.02 --keys 2000) ;;
  growth) smoke=(--rounds 1 --size 500) ;;
  json) smoke=(--rounds 1 --window 0.02) ;;
  search) smoke=(--rounds 1 --window 0.1 --keys 2000 --queries 100) ;;
  scale) smoke=(--rounds 1 --requests 20000 --keys 1000 --idle 1000) ;;
  processors) smoke=(--rounds 1 --window 0.2 --pipelines 16) ;;
  latency) smoke=(--rounds 1 --rate-rounds 1 --window 2 --rates 1000 --many 20000) ;;
  bulk) smoke=(--rounds 1 --keys 20000 --rate 1000 --rest 0) ;;
  rules) smoke=(--rounds 1 --keys 5000 --rate 1000 --window 1) ;;
  compression) smoke=(--parts memory misses --sets places --policies allkeys-lru --fraction 0.1 --rest 0) ;;
  allocators) smoke=(--rounds 1 --requests 20000 --keys 20000 --rest 1) ;;
  instructions)
    tools+=(valgrind)
    smoke=(--keys 5000 --requests 5000)
    ;;
  flames)
    tools+=(perf inferno-flamegraph)
    smoke=(--seconds 1)
    ;;
  cluster) smoke=(--rounds 1 --requests 20000 --seconds 1 --node-timeout 3000) ;;
  replicated) smoke=(--rounds 1 --requests 20000 --idle 2) ;;
  forwarding)
    tools+=(node npm ip)
    smoke=(--rounds 1 --pipelines 5)
    ;;
  idle) smoke=(--rounds 1 --rest 0 --idle 2) ;;
  resync) smoke=(--rounds 1 --keys 50000) ;;
  follower) smoke=(--rounds 1 --requests 20000 --keys 20000) ;;
  sentinel) smoke=(--rounds 1) ;;
  --list | --help | -h) usage; exit 0 ;;
  *) echo "bench.sh: name a benchmark (see --help)" >&2; exit 2 ;;
esac
shift
options=() beside_client=() previous=
for argument in "$@"; do
  # The span receiver runs on the client's CPU.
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
profile=${PROFILE:-release}
source scripts/lib/programs.sh
[ -z "$example" ] || cargo build --quiet --locked --profile "$profile" --example "$example"
BINARY=$(realpath "$node") LOADGEN=$(realpath "$loadgen")
export BINARY LOADGEN
[ "$example" != span_sink ] || export SPAN_SINK=$built/examples/span_sink
[ "$what" != headline ] || exec scripts/bench/headline.sh "$@"
if [ "$what" = forwarding ]; then
  source scripts/ci/install-libraries.sh
  install_node hypercache/tests/clients/applications/node "$target/compat/applications-node"
  export NODE_PATH=$target/compat/applications-node/node_modules
fi
if [ "$what" = allocators ]; then
  # Both have the same name.
  cargo build --quiet --locked --profile "$profile" -p hypercache --bin hypercache --features system-allocator
  cp "$built/hypercache" "$built/hypercache-system-allocator"
  cargo build --quiet --locked --profile "$profile" -p hypercache --bin hypercache
fi
case $what in
  everyday | speed | scale | processors | latency | bulk | rules | compression | loadgen | layouts | cluster | replicated) program=${what}_bench.py options=(--loadgen "$LOADGEN" ${options[@]+"${options[@]}"}) ;;
  allocators) program=allocator_bench.py options=(--system "$built/hypercache-system-allocator" ${options[@]+"${options[@]}"}) ;;
  sockets) program=sockets_bench.py options=(--loadgen "$LOADGEN" --bare "$built/examples/bare_server" ${options[@]+"${options[@]}"}) ;;
  families | follower | forwarding | growth | idle | json | resync | scrape | search | sentinel | telemetry) program=${what}_bench.py ;;
  persistence)
    program=persistence_bench.py
    options=(--loadgen "$LOADGEN" --log-append "$built/examples/log_append"
      --redis "${REDIS_SERVER:-redis-server}" --valkey "${VALKEY_SERVER:-valkey-server}" ${options[@]+"${options[@]}"})
    ;;
  instructions) program=instruction_counts.py ;;
  flames) program=flame_graph.py ;;
esac
if [ "$what" = telemetry ]; then
  coproc sink { exec ${beside_client[@]+"${beside_client[@]}"} "$SPAN_SINK"; }
  # shellcheck disable=SC2064 # the process is the one that was started just now
  trap "kill $!" EXIT
  read -r OTEL_EXPORTER_OTLP_ENDPOINT <&"${sink[0]}"
  export OTEL_EXPORTER_OTLP_ENDPOINT
fi
python3 "scripts/bench/$program" --node "$BINARY" ${options[@]+"${options[@]}"}
