#!/usr/bin/env bash
# Measures the node, always beside something that it can be compared with, and prints ratios.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

usage() {
  cat <<'HELP'
Usage: bench.sh BENCHMARK [--smoke] [--json FILE] [--help] [OPTION ...]
       bench.sh --list | --help

Builds the programs and runs one benchmark. Other options go to the benchmark's Python script.
PROFILE selects the Cargo profile (default: release). BINARY, LOADGEN and SPAN_SINK (the span_sink
example) name programs to use instead.

  headline      the README's figures: everyday, speed, replicated, the memory part of compression, and
                memory per key. Takes no options. 17 min; requires what those benchmarks do
  everyday      1 KB JSON values with TTLs and the shipped settings, on one node and on three:
                throughput, CPU time, p99 latency and memory relative to Valkey. 5 min; requires
                valkey-server and two CPUs
  speed         SET and GET at pipeline depths 1, 16 and 64: throughput, p99 latency and CPU time
                relative to Valkey. 10 min; requires redis-server and valkey-server (see --redis
                and --valkey)
  families      over 600 cases of every feature and interface: CPU time per operation relative to the
                fastest peer. --only PATTERN selects cases by GROUP/NAME, and --earlier PROGRAM adds
                another build. 7 min; requires Valkey 9.1 (--valkey), Redis 8.8 (--redis), openssl,
                and Debian's webdis (--webdis) and redis-redisearch (--redisearch)
  search        vector search on 50,000 real embeddings: HNSW relative to Redis's VSIM at equal
                recall, FLAT relative to FAISS, and recall after every key has been replaced. 7 min;
                requires Redis 8.8 (--redis). The first run takes 10 min more, and requires pip,
                apt-get and Hugging Face
  latency       latency at fixed request rates, and during expiry, eviction, deletes, snapshots and
                other background work. 10 min; requires valkey-server. --own-work excludes pauses
                caused by the machine, and requires --pin, perf and root
  bulk          other clients' p99 latency while BULK DELETE removes a million keys, relative to the
                same load without it, and the same for a SCAN and UNLINK loop on Valkey. 12 min;
                requires valkey-server
  slow          other clients' p99 latency while one client repeats KEYS, SORT or another slow
                command, relative to Valkey. 6 min; requires valkey-server
  compression   value compression on public data: memory relative to Valkey, speed relative to
                compression off, and misses on public traces. 9 min; requires valkey-server, and pip
                and apt-get for the first run. --parts sizes compares the memory of strings from 16 B
                to 16 KB without compression instead. 2 min.
  hit-ratio     hit ratios for the same traces and memory limit. Fails if the node's is below that
                of Redis; Valkey is shown for reference
  memory-per-key
                bytes per key for everyday data and real applications, against Redis and Valkey.
                Takes the names of shapes (default: all; see --list). 3 min and 5 GB of memory. The
                applications are skipped until scripts/test.sh diagnosis-drill apps has run
  telemetry     the overhead of spans, logs and sampling on SET and GET, relative to a node with
                telemetry off. 10 min
  save-point    the CPU time and disk use of one save point with 300 MB of JSON values, relative to
                Redis. 3 min; requires Redis 8.8 (--redis)
  replicated    an unsharded store at its leader and at a replica, against a Valkey primary with
                as many replicas, and the CPU use of three idle nodes. 6 min; requires
                valkey-server and valkey-benchmark 9
  forwarding    pipelined transactions, scripts and BullMQ with a 2 ms round trip between three
                nodes, at the leader and at another node. 3 min; requires node, npm and root
  idle          the CPU use and wake-ups of three idle nodes, and GET's p99 latency in the first
                second of a load, relative to Valkey. 3 min; requires valkey-server
  resync        the time until a restarted replica of 1 GB is in sync again under load, against a
                Valkey replica. 10 min; requires valkey-server
  follower      a full sync of a million keys from a Valkey primary, and its stream under load,
                against a Valkey replica. 2 min; requires valkey-server
  sentinel      the duration of a Valkey Sentinel's failover, with and without a node that follows
                the primary. 3 min; requires valkey-server

With --check, these two fail if a count exceeds its budget:

  instructions  instructions, allocations and system calls per command. 5 min; requires valgrind
  replication-counts
                the wake-ups and system calls of three nodes per replicated SET. Requires perf and root

  --json FILE   write all samples, the machine and the settings to FILE (not for hit-ratio)
  --smoke       one short round, in under a minute

Requires cargo and python3; most also require redis-benchmark. hit-ratio and memory-per-key run
REDIS_SERVER and VALKEY_SERVER if those are set, and skip a server that is not installed.
HELP
}

what=${1:-}
program=${what}_bench.py
tools=(python3 redis-benchmark)
smoke=(--rounds 1 --requests 20000)
case $what in
  headline) tools+=(valkey-server) ;;
  telemetry) ;;
  everyday) smoke=(--rounds 1 --window 0.2 --keys 5000) ;;
  speed) smoke=(--rounds 1 --requests 20000 --keys 5000) ;;
  families) smoke=(--rounds 1 --window 0.02 --keys 2000 --only ^values/) ;;
  search) smoke=(--rounds 1 --window 0.1 --keys 2000 --queries 100) ;;
  latency) smoke=(--rounds 1 --rate-rounds 1 --window 2 --rates 1000 --many 20000) ;;
  bulk) smoke=(--rounds 1 --keys 20000 --rate 1000 --rest 0) ;;
  slow) smoke=(--rounds 1 --keys 5000 --rate 1000 --window 0.5) ;;
  compression) smoke=(--parts memory misses --sets places --policies allkeys-lru --fraction 0.1 --rest 0) ;;
  hit-ratio)
    program=hit_ratio.py
    tools=(python3)
    smoke=(--budget 1000000 --keys 25000 --requests 60000 --tolerance 0.02)
    ;;
  memory-per-key)
    program=memory_bench.py
    tools=(python3)
    smoke=(--rest 0 plain)
    ;;
  save-point)
    program=save_point_bench.py
    smoke=(--rounds 1 --keys 5000 --rest 0)
    ;;
  instructions)
    program=instruction_counts.py
    tools+=(valgrind)
    smoke=(--keys 5000 --requests 5000)
    ;;
  replication-counts)
    program=replication_counts.py
    tools+=(perf)
    ;;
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
options=()
for argument in "$@"; do
  case $what/$argument in
    */--help | */-h) usage; exit 0 ;;
    headline/*) echo "bench.sh: headline takes no options (see --help)" >&2; exit 2 ;;
    memory-per-key/--list) BINARY=unused options+=(--list) ;;
    */--smoke) options=("${smoke[@]}" ${options[@]+"${options[@]}"}) ;;
    *) options+=("$argument") ;;
  esac
done
for tool in "${tools[@]}"; do
  command -v "$tool" >/dev/null 2>&1 || { echo "error: $tool is not installed" >&2; exit 1; }
done

uses_loadgen=false
case $what in
  headline | everyday | speed | latency | bulk | slow | compression | replicated) uses_loadgen=true ;;
  *) LOADGEN=unused ;;
esac
profile=${PROFILE:-release}
source scripts/lib/programs.sh
BINARY=$(realpath "$node") LOADGEN=$(realpath "$loadgen")
export BINARY LOADGEN
[ "$uses_loadgen" = false ] || options=(--loadgen "$LOADGEN" ${options[@]+"${options[@]}"})

case $what in
  headline)
    "$BINARY" --version
    scripts/bench.sh everyday
    scripts/bench.sh speed --pin 0/1 --rounds 7 --requests 200000 --redis
    scripts/bench.sh replicated --rounds 7 --requests 200000
    scripts/bench.sh compression --pin 0/1 --parts memory
    exec scripts/bench.sh memory-per-key
    ;;
  everyday | telemetry)
    [ -n "${SPAN_SINK:-}" ] || cargo build --quiet --locked --profile "$profile" --example span_sink
    options=(--span-sink "${SPAN_SINK:-$built/examples/span_sink}" ${options[@]+"${options[@]}"})
    ;;
  forwarding)
    source scripts/ci/install-libraries.sh
    install_node hypercache/tests/clients/applications/node "$target/compat/applications-node"
    export NODE_PATH=$target/compat/applications-node/node_modules
    ;;
esac
exec scripts/lib/python.sh "scripts/bench/$program" --node "$BINARY" ${options[@]+"${options[@]}"}
