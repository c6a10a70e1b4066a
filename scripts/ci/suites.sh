# shellcheck shell=bash
# To be sourced: the suites of `scripts/test.sh --full`, in the order in which they start.
#
# Tier 1 is scripts/test.sh, tier 2 is what .ci/run adds, and tier 3 runs only with --full. A "shared" suite runs beside
# others. One that is "alone" compares times or rates, or needs the whole machine. requirements.sh defines the needs.

# shellcheck source=scripts/ci/requirements.sh
source "$(dirname "${BASH_SOURCE[0]}")/requirements.sh"

# The suites whose nodes record telemetry for the "catalogue" suite.
# shellcheck disable=SC2034 # the callers use it
RUST_SUITES='basic cluster differential tools privileged slow'

# Calls a function for each suite, with: name, tier, mode, time limit, needs, description, command.
each_suite() {
  local runtimes='python3 venv node npm go javac mvn'
  $1 basic 1 shared 45m '' \
    'Unit, property, simulation and released-data tests; a node and a cluster' \
    'env -u BINARY scripts/test.sh rust-tests basic'
  $1 cluster 2 shared 30m 'release' \
    'Failover, recovery, migration and routing' \
    'scripts/test.sh rust-tests cluster'
  $1 differential 2 shared 30m 'release redis-7.0 redis-8.8 valkey-9.1 redis-cli python3' \
    'Replies, files and replication against Redis and Valkey' \
    'scripts/test.sh rust-tests differential'
  $1 tools 2 shared 30m 'release redis-7.0 redis-cli curl openssl python3 prometheus promtool' \
    'Rust tests that use other programs' \
    'scripts/test.sh rust-tests tools'
  $1 privileged 2 shared 30m 'release root' \
    'Rust tests that need root' \
    'scripts/test.sh rust-tests privileged'
  $1 slow 2 shared 30m 'release' \
    'Integration tests that are too slow for tier 1' \
    'scripts/test.sh rust-tests slow'
  $1 rust-lint 2 shared 30m '' \
    'rustfmt and clippy' \
    'nice scripts/ci/rust-lint.sh'
  $1 clients 2 shared 30m "release $runtimes sidekiq chromium ip redis-7.0 redis-cli curl openssl" \
    'Client libraries, applications and the console' \
    'scripts/test.sh compat'
  $1 lint 2 shared 20m 'git python3 venv node npm shellcheck cargo-deny bsdtar perl promtool-3 amtool helm compose actionlint redis-7.0' \
    'Licences; scripts, workflows, dashboards, alert rules, the Helm chart and compose files' \
    'nice scripts/ci/static-checks.sh'
  $1 upgrade 2 shared 30m 'release git' \
    'A rolling upgrade from the last release' \
    'scripts/test.sh rolling-upgrade'
  $1 drop-in 2 shared 20m 'image compose root python3 openssl redis-7.0 redis-8.8 valkey-9.1' \
    'The most common Redis services in the image that replaces Redis' \
    'python3 scripts/ci/drop_in_test.py --quick
     python3 scripts/ci/drop_in_data_test.py --quick --image hypercache:redis'
  $1 drop-in-all 3 shared 30m 'image compose root git python3 openssl redis-7.0 redis-8.8 valkey-9.1' \
    'The same with more shells, volume owners, capabilities and shared networks; what rebuilds the image' \
    'python3 scripts/ci/drop_in_test.py
     python3 scripts/ci/drop_in_data_test.py --image hypercache:redis
     python3 scripts/ci/rebuild_test.py'
  $1 documents 3 shared 20m 'release root git python3 ip jq curl redis-cli redis-7.0' \
    'The commands in the documentation, and rustdoc' \
    'RUSTDOCFLAGS="--deny warnings" cargo doc --workspace --no-deps --locked --quiet
     python3 scripts/ci/documents_test.py'
  # shellcheck disable=SC2016 # the suite's shell expands it
  $1 instructions 3 alone 20m 'release python3 valgrind' \
    'Instruction budgets per command' \
    'python3 scripts/bench/instruction_counts.py --node "$BINARY" --keys 20000 --requests 20000 --check'
  # shellcheck disable=SC2016 # the suite's shell expands it
  $1 replication-counts 3 alone 10m 'release root python3 perf redis-benchmark' \
    'Budgets for the wake-ups and system calls of a replicated write' \
    'python3 scripts/bench/replication_counts.py --node "$BINARY" --check'
  $1 slow-unit 3 shared 60m '' \
    'Unit tests and simulations that are too slow for tier 1' \
    'scripts/test.sh rust-tests slow-unit'
  $1 full-size 3 alone 30m 'release root' \
    'Full nodes in memory cgroups, at the sizes of the compose file' \
    'RUST_TEST_THREADS=1 scripts/test.sh rust-tests full-size'
  $1 operations 3 shared 15m 'release root python3 ip curl redis-cli bsdtar perl' \
    'The start, backup, restore and clean scripts' \
    'python3 scripts/ci/operations_test.py'
  $1 examples 3 shared 20m "release $runtimes curl" \
    'The example programs' \
    'scripts/test.sh examples'
  $1 console 3 shared 20m 'release python3 node npm chromium ip openssl' \
    'A past leak is repaired in the console after a rolling restart, and an expensive client is limited' \
    'scripts/test.sh compat console-drill'
  $1 search-clients 3 shared 20m 'release python3 venv openssl' \
    'RedisVL, LangChain, LangGraph and redis-om on a node, through a non-leader, after a failover and sharded' \
    'scripts/test.sh compat search'
  $1 roles 3 shared 20m 'release python3 venv javac mvn nginx nchan openssl' \
    "Nchan, Valkey GLIDE and Redisson's replicated mode find the leader after a stop and a kill" \
    'scripts/test.sh compat roles'
  $1 deploy 3 shared 20m 'release root python3 venv helm openssl ip dpkg-deb systemd-analyze' \
    'The Kubernetes manifests, the Helm chart and the Debian package' \
    'scripts/test.sh deploy-test'
  # shellcheck disable=SC2016 # the suite's shell expands it
  $1 redis-suite 3 shared 30m 'release python3 tclsh redis-cli apt-get' \
    "The fast files of Redis 8.0's test suite, on a node and a cluster" \
    'REDIS_SOURCE=${REDIS_SOURCE:-$(.ci/fetch-redis-source.sh)}; export REDIS_SOURCE
     scripts/test.sh redis-suite unit/{bitfield,bitops,geo,keyspace,pubsub,scan,sort} unit/type/{hash,incr,list,list-2,set,stream,string,zset}
     scripts/test.sh redis-suite --cluster unit/{keyspace,multi,pubsub,tracking}'
  # shellcheck disable=SC2016 # the suite's shell expands it
  $1 compressed 3 shared 45m 'release redis-7.0 redis-8.8 valkey-9.1 python3 tclsh redis-cli apt-get' \
    "The command tests, the differential tests and part of Redis's suite, with every value compressed" \
    'REDIS_SOURCE=${REDIS_SOURCE:-$(.ci/fetch-redis-source.sh)}; export REDIS_SOURCE HYPERCACHE_DEBUG_FORCE_COMPRESSION=1
     cargo test --workspace --locked --quiet --lib -- context:: families:: properties:: \
       --skip memory_usage:: --skip top_keys:: --skip compression_has_no
     env -u EMITTED_TELEMETRY_DIR scripts/test.sh rust-tests differential
     scripts/test.sh redis-suite --compressed unit/{bitfield,bitops,keyspace,scan,sort} unit/type/{hash,incr,string}'
  $1 migrate-failover 3 shared 30m 'release redis-8.8 valkey-9.1' \
    'A failover of the source at each stage of a migration, into a node and both kinds of cluster' \
    'cargo test --workspace --locked --quiet --test node -- migrate_failover:: --ignored --test-threads 2'
  $1 restarts 3 shared 45m 'release' \
    'Thirty random restarts of a whole cluster with damaged data directories' \
    'cargo test --workspace --locked --quiet --test node -- restarts::random_sequences --ignored'
  $1 s3 3 shared 30m 'release weed' \
    'Backups to SeaweedFS: the loss of all nodes, failovers and failing uploads' \
    'cargo test --workspace --locked --quiet --test node -- transfer::s3:: --ignored --test-threads 2'
  $1 upgrade-first 3 shared 30m 'release git' \
    'A rolling upgrade from the first release' \
    'scripts/test.sh rolling-upgrade --from a467455'
  # shellcheck disable=SC2016 # the suite's shell expands it
  $1 portable 3 shared 60m '' \
    'A node and a cluster with the fallbacks for other Unix systems' \
    'target=${CARGO_TARGET_DIR:-target}
     env -u BINARY CARGO_BUILD_BUILD_DIR="$target" CARGO_TARGET_DIR="$target/portable" cargo test --workspace --locked --quiet \
       --features hypercache/portable --test node -- three_nodes:: released:: persistence:: eviction:: pubsub::'
  $1 models 3 shared 120m '' \
    'The large model checks of the leadership rules' \
    'cargo test --workspace --locked --quiet --lib -- --ignored metadata::model:: metadata::restarts::'
  $1 public-traces 3 shared 60m 'pip' \
    'Miss-ratio curves on public traces; downloads 80 MB' \
    'scripts/test.sh public-traces'
  $1 advisories 3 shared 10m 'cargo-deny git' \
    'Security advisories of dependencies; downloads the RustSec database' \
    'cargo deny --locked check advisories'
  $1 catalogue 2 alone 10m '' \
    'The nodes of the Rust tests emit every event, metric and operation' \
    'scripts/test.sh rust-tests catalogue'
  $1 telemetry 2 alone 15m 'release python3 venv node npm prometheus' \
    "Metrics, logs and spans against a client's own measurements; the text of the dashboards" \
    'scripts/test.sh telemetry-test'
  # shellcheck disable=SC2016 # the suite's shell expands it
  $1 compose 2 alone 20m 'image compose python3 redis-cli curl openssl' \
    'Three nodes and Prometheus in Docker, with load, backup and restore' \
    'SMOKE_BUILD=false SMOKE_RATE=${SMOKE_RATE:-1000} SMOKE_DURATION=${SMOKE_DURATION:-20s} scripts/test.sh smoke-compose'
  $1 generator 2 alone 20m 'release root git mkfs.ext4 redis-7.0' \
    'Overlapping faults on a full cluster: the pinned cases and fixed seeds' \
    'scripts/test.sh fault-generator --cases all --jobs 5
     scripts/test.sh fault-generator --seeds 1-20 --jobs 5
     scripts/test.sh fault-generator --size large --cases full-of-records,replayed-transaction,many-databases --jobs 3'
  $1 generator-large 3 alone 120m 'release root git redis-7.0' \
    'The fault generator where data outweighs overhead, in cgroups of 128 to 512 MB' \
    'scripts/test.sh fault-generator --size large --cases all
     scripts/test.sh fault-generator --size large --seeds 1-40'
  $1 generator-long 3 alone 60m 'release root git redis-7.0' \
    'The fault generator with 300 more seeds, and 50 with mistakes' \
    'scripts/test.sh fault-generator --seeds 21-320,1000-1049'
  $1 planted-faults 3 alone 30m 'root' \
    'Two checks of the fault generator find planted bugs in replica reads' \
    'scripts/test.sh planted-faults'
  $1 generator-compose 3 alone 120m 'release root git redis-7.0' \
    'The fault generator at the sizes of the compose file' \
    'scripts/test.sh fault-generator --size compose --cases frozen-replica,restart-when-full,restore-during-snapshot
     scripts/test.sh fault-generator --size compose --seeds 1-8'
  $1 workers 3 alone 30m 'release python3 venv sidekiq' \
    'The jobs of RQ, Celery and Sidekiq through 20 rolling restarts' \
    'scripts/test.sh worker-drill'
  $1 diagnosis 3 alone 30m 'release python3 venv node npm sidekiq prometheus javac mvn' \
    'DIAGNOSE, the alerts and the dashboards against real applications and planted incidents' \
    'scripts/test.sh diagnosis-drill'
  $1 hit-ratio 3 alone 20m 'release python3 redis-7.0 valkey-9.1' \
    'Hit ratios against Redis' \
    'scripts/bench.sh hit-ratio --smoke'
  $1 kubernetes 3 alone 30m 'image root git micromamba apt-get ip' \
    'Restarts, evictions, scaling, upgrades and the Helm chart in a real Kubernetes' \
    '.ci/kubernetes.sh'
  $1 demo 3 alone 30m 'release python3 venv node npm prometheus' \
    'Twenty minutes of the demo: healthy except during its marked incidents' \
    'scripts/test.sh telemetry-test --demo'
  $1 soak 3 alone 30m 'release root' \
    'Ten minutes of load and faults, checked for leaks' \
    'scripts/test.sh fault-generator --cases soak'
  $1 redis-suite-all 3 alone 120m 'release python3 tclsh redis-cli curl' \
    "All applicable files of Redis 8.6's test suite; downloads it unless REDIS_SOURCE is set" \
    'scripts/test.sh redis-suite'
}

# Prints a line for each unmet need of a suite.
missing_for() { # suite
  local wanted=$1
  each_suite print_missing
}
print_missing() {
  local need
  [ "$1" = "$wanted" ] || return 0
  for need in $5; do
    is_available "$need" || echo "$1 needs $(how_to_get "$need")"
  done
}

# Makes the Rust tests record their nodes' telemetry. What an earlier run recorded must not count.
record_emitted_telemetry() {
  local directory=${CARGO_TARGET_DIR:-target}/tmp/emitted-telemetry
  rm -rf "$directory"
  mkdir -p "$directory"
  EMITTED_TELEMETRY_DIR=$(cd "$directory" && pwd)
  export EMITTED_TELEMETRY_DIR
}
