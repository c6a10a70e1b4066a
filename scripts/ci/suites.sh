# shellcheck shell=bash disable=SC2016,SC2034 # a command's own shell expands it, and the callers read the variables
# To be sourced: the suites of `scripts/test.sh --full`, in the order in which they run.

# shellcheck source=scripts/ci/requirements.sh
source "$(dirname "${BASH_SOURCE[0]}")/requirements.sh"

# Calls a function for each suite, with these variables:
#   suite, about   its name and its content
#   needs          programs, as in requirements.sh. With "release" or "image", BINARY and LOADGEN are release builds.
#   paths          Git pathspecs of the files whose change needs it
#   limit          the time after which one of its commands counts as hung
#   commands       they run in turn, also after a failure
each_suite() {
  local suite about needs paths limit commands
  local crates=hypercache/crates tests=hypercache/tests python=scripts/lib/python.sh
  local peers='redis-7.0 redis-8.8 valkey-9.1' runtimes='python3 venv node npm go javac mvn'
  local rust_tests=("$tests/support" hypercache/test-support Cargo.lock) python_tests=(scripts/{harness,lib})

  suite=lint about='Formatting, linters, types and licences. .ci/run includes it.' limit=30m
  needs='git python3 venv node npm shellcheck cargo-deny actionlint'
  paths=()
  commands=(
    scripts/ci/rust-lint.sh
    'scripts/test.sh lint'
    'git ls-files "*.sh" .ci/run | xargs -P 2 -n 30 shellcheck --external-sources'
    actionlint
    'cargo deny --locked check --allow duplicate licenses bans sources'
    'python3 scripts/generate/build_manual.py --check'
    "$python scripts/ci/layout_test.py"
  )
  $1

  suite=node about='One node: slow tests, tests with root or other programs, replication with Redis, backups to S3' limit=40m
  needs="release root $peers redis-cli curl openssl python3 prometheus promtool weed"
  paths=(
    hypercache/{src,lua} "$crates" ":!$crates/cluster" "${rust_tests[@]}"
    "$tests"/{'allocator*',catalogue,fuzz,peers_slow,privileged,s3,slow,tools} deploy/docker
    scripts/{'*-persistence.sh',rolling-restart.sh}
  )
  commands=(
    'FUZZ_FACTOR=5 cargo test --locked --no-fail-fast --test allocator --test fuzz -- --include-ignored'
    'PROPTEST_CASES=300 cargo test --locked --no-fail-fast --workspace --exclude=hypercache-{cluster,node} --lib -- --include-ignored'
    'cargo test --locked --no-fail-fast --test node --test peers'
    'cargo test --locked --no-fail-fast --test slow --test tools --test privileged'
    'cargo test --locked --test peers_slow'
    'cargo test --locked --test s3'
  )
  $1

  suite=cluster about='Real clusters, and the rolling upgrade from the last release' limit=60m
  needs='release git'
  paths=(
    "$crates"/{admin,backup,'cluster*',command-engine,command-script,node,'persistence*',redis-link}
    "$crates"/{search,security,store,telemetry} hypercache/lru
    "${rust_tests[@]}" "$tests"/{catalogue,cluster,released,upgrade} scripts/test/rolling-upgrade.sh
  )
  commands=(
    'PROPTEST_CASES=300 cargo test --locked -p hypercache-node -- --include-ignored'
    # On a release build, these tests mostly wait.
    'CONCURRENT_CLUSTERS=$(nproc) cargo test --locked --no-fail-fast --test cluster_smoke --test cluster'
    'scripts/test.sh rolling-upgrade'
  )
  $1

  suite=faults about='Overlapping faults on full nodes, and the cluster simulation' limit=40m
  needs='release root git mkfs.ext4 redis-7.0'
  paths=(
    "$crates"/{'cluster*',command-engine,'persistence*',store}
    hypercache/test-support scripts/test/{fault-generator,planted-faults}.sh
  )
  commands=(
    'cargo test --locked -p hypercache-cluster -- --ignored simulation:: tests:: no_order_of_events'
    'cargo test --locked -p hypercache-test-support'
    'scripts/test.sh fault-generator --cases all'
    'scripts/test.sh fault-generator --seeds 1-20,2000-2003'
    'scripts/test.sh fault-generator --size large --cases full-of-records,replayed-transaction,many-databases'
    'scripts/test.sh planted-faults'
  )
  $1

  suite=clients about='Client libraries, applications, the examples and the console' limit=40m
  needs="release $runtimes sidekiq chromium nginx nchan ip redis-7.0 redis-cli curl openssl"
  paths=(
    "$crates"/{'admin/src/api*',cluster-routing,command-dispatch,resp,search,security,'server-*',session,tls} "$tests/clients" deploy/hooks examples
    "${python_tests[@]}" scripts/ci/client-libraries.sh scripts/test/{compat,examples}.sh
  )
  commands=(
    'scripts/test.sh compat'
    'scripts/test.sh compat console-drill search roles'
    'scripts/test.sh examples'
  )
  $1

  suite=redis about="The fast files of Redis 8.0's test suite, and the command tests with every value compressed" limit=45m
  needs="release $peers python3 tclsh redis-cli apt-get"
  paths=("$crates"/{'command*',data} 'docs/dev/redis-suite*' 'scripts/*/redis[-_]suite*' .ci/fetch-redis-source.sh)
  local redis_suite='REDIS_SOURCE=${REDIS_SOURCE:-$(.ci/fetch-redis-source.sh)} scripts/test.sh redis-suite'
  local compressed='HYPERCACHE_DEBUG_FORCE_COMPRESSION=1'
  commands=(
    'python3 scripts/ci/redis_suite_report_test.py'
    "$redis_suite unit/{bitfield,bitops,geo,keyspace,pubsub,scan,sort} unit/type/{hash,incr,list,list-2,set,stream,string,zset}"
    "$redis_suite --cluster unit/{keyspace,multi,pubsub,tracking}"
    "$compressed $redis_suite --compressed unit/{bitfield,bitops,keyspace,scan,sort} unit/type/{hash,incr,string}"
    # The skipped tests measure uncompressed sizes.
    "$compressed cargo test --locked --lib -- context:: families:: properties:: --skip memory_usage:: --skip top_keys:: --skip compression_has_no"
    "$compressed cargo test --locked --no-fail-fast --test peers --test peers_slow"
  )
  $1

  suite=observability about='Dashboards, alert rules, telemetry against what clients measure, and planted incidents' limit=40m
  needs='release python3 venv node npm sidekiq prometheus promtool-3 amtool javac mvn'
  paths=(
    "$crates"/{'diagnosis*',telemetry} elasticsearch grafana loadgen/src prometheus "$tests/clients/applications"
    "${python_tests[@]}" scripts/ci/{alert,application,check_,dashboard,grafana,incident,local_prom,otlp,reconcile,search_node}'*'
    scripts/ci/{stalled_disk.py,telemetry} scripts/check_log_queries.py scripts/test/{diagnosis-drill,telemetry-test}.sh
  )
  commands=(
    "$python scripts/ci/check_dashboards_test.py"
    "$python scripts/ci/check_log_fields_test.py"
    "$python scripts/ci/dashboard_types_test.py"
    "$python scripts/ci/dashboard_tiles_test.py"
    'promtool check config --syntax-only prometheus/prometheus.yml'
    'promtool check rules prometheus/rules/*.yml'
    'promtool test rules prometheus/tests/*.yml'
    'amtool check-config prometheus/alertmanager.yml'
    'scripts/test.sh telemetry-test'
    'scripts/test.sh diagnosis-drill'
  )
  $1

  suite=dashboards about='Every dashboard in a browser. Starts the Compose stack, unless GRAFANA_URL names a running one.' limit=60m
  needs='node npm chromium'
  paths=(grafana scripts/ci/grafana scripts/test/dashboards.sh 'loadgen/src/incident*')
  local stack='[ -n "${GRAFANA_URL:-}" ] || docker compose --project-name hypercache-dashboards --profile load'
  commands=(
    "$stack up --detach"
    "$stack up --detach --wait grafana"
    'scripts/test.sh dashboards "${GRAFANA_URL:-http://localhost:${GRAFANA_PORT:-3000}}"'
    "$stack down --volumes"
  )
  $1

  suite=deployment about="The scripts, the manual's commands, the compose files, the Helm chart and the Debian package" limit=30m
  needs='release root git python3 venv node npm compose helm promtool-3 ip jq curl openssl bsdtar perl redis-cli redis-7.0 dpkg-deb systemd-analyze'
  paths=(
    "$crates"/{cli,config} README.md ':(glob)docs/*.md' docs/reference configs deploy 'docker-compose*' .env.example filebeat.yml
    elasticsearch prometheus/rules tempo scripts/generate/kubernetes-manifests.sh
    ':(glob)scripts/*.sh' ':(glob)scripts/ci/*.sh' "${python_tests[@]}" scripts/test/{deploy-test,lint}.sh
    scripts/ci/{advice,compose,documents,helm,hosts,kubernetes_test,macos,multi_host,operations,start_system,storage}'*'
  )
  commands=(
    scripts/ci/checks-test.sh
    "$python scripts/ci/hosts_test.py"
    "$python scripts/ci/advice_test.py"
    'docker compose --profile load config --quiet && docker compose --file docker-compose.logging.yml config --quiet'
    "$python scripts/ci/compose_test.py"
    "$python scripts/ci/start_system_test.py"
    "$python scripts/ci/storage_test.py"
    scripts/ci/helm-test.sh
    'scripts/test.sh deploy-test'
    "$python scripts/ci/operations_test.py"
    "$python scripts/ci/documents_test.py"
  )
  $1

  suite=containers about='The compose stack, the image that replaces Redis, and a real Kubernetes' limit=40m
  needs="image compose root git python3 venv $peers redis-cli curl openssl ip micromamba apt-get"
  paths=(
    Dockerfile .dockerignore docker-compose.yml deploy/{docker,helm,kubernetes} "$crates/node/src/offline*" scripts/harness
    .ci/{kubernetes,prepare-images}.sh scripts/ci/{build-image,drop,kubernetes/,rebuild,smoke}'*' scripts/test/{kubernetes-drill,smoke-compose}.sh
  )
  commands=(
    'SMOKE_BUILD=false SMOKE_RATE=${SMOKE_RATE:-1000} SMOKE_DURATION=${SMOKE_DURATION:-20s} scripts/test.sh smoke-compose'
    "$python scripts/ci/drop_in_test.py"
    "$python scripts/ci/drop_in_data_test.py --image hypercache:redis"
    "$python scripts/ci/rebuild_test.py"
    .ci/kubernetes.sh
  )
  $1

  suite=budgets about='Instructions and system calls per command, hit ratios, memory in cgroups, and one shared test build' limit=40m
  needs='release root python3 venv valgrind perf redis-benchmark redis-7.0 valkey-9.1 cargo-hakari'
  paths=(
    "$crates"/{base,cluster-replication,cluster-routing,command,command-dispatch,command-engine,data,diagnosis-workload}
    "$crates"/{persistence/src/durability.rs,resp,server-resp,session,store,system,telemetry}
    '*Cargo.toml' Cargo.lock .config "$tests/full_size" 'scripts/bench*' scripts/harness
  )
  commands=(
    'cargo hakari generate --diff'
    'scripts/bench.sh instructions --keys 20000 --requests 20000 --check'
    'scripts/bench.sh replication-counts --check'
    'scripts/bench.sh hit-ratio --smoke'
    'cargo test --locked --test full_size -- --test-threads 1'
  )
  $1

  suite=endurance about='Hours of further seeds, sizes and model checks, for a release; downloads traces and Redis' limit=120m
  needs="release root git $peers python3 venv pip node npm prometheus sidekiq tclsh redis-cli curl"
  paths=("$tests/public_traces" scripts/ci/{demo_check,worker_drill}.py scripts/test/{public-traces,worker-drill}.sh)
  commands=(
    'RUSTDOCFLAGS="--deny warnings" cargo doc --workspace --no-deps --locked --quiet'
    'env -u BINARY CARGO_BUILD_BUILD_DIR=${CARGO_TARGET_DIR:-target} CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-target}/portable cargo test --locked --features hypercache/portable --test node -- cluster:: released:: persistence:: eviction:: pubsub::'
    'PROPTEST_CASES=3000 cargo test --locked -p hypercache-cluster -- --include-ignored'
    'cargo test --locked --no-fail-fast --test cluster --test peers_slow -- --ignored'
    'scripts/test.sh public-traces'
    'scripts/test.sh redis-suite'
    'scripts/test.sh worker-drill'
    'scripts/test.sh telemetry-test --demo'
    'scripts/test.sh fault-generator --cases soak'
    'scripts/test.sh fault-generator --seeds 21-320,1000-1049,2004-2049'
    'scripts/test.sh fault-generator --size large --cases all'
    'scripts/test.sh fault-generator --size large --seeds 1-40'
    'scripts/test.sh fault-generator --size compose --cases frozen-replica,restart-when-full,restore-during-snapshot'
    'scripts/test.sh fault-generator --size compose --seeds 1-8'
  )
  $1

  suite=advisories about='Security advisories of dependencies; downloads the RustSec database' limit=10m
  needs='cargo-deny git'
  paths=(Cargo.lock deny.toml)
  commands=('cargo deny --locked check advisories')
  $1
}

# Prints the needs of these suites, or of all, on one line. Fails if there is no such suite.
needs_of() { # suite ...
  local table name
  table=$(each_suite print_needs)
  for name in "${@:-[a-z]*}"; do
    [[ $# = 0 || $name =~ ^[a-z]+$ ]] && grep "^$name " <<<"$table" && continue
    echo "error: there is no suite $name (see scripts/test.sh --list)" >&2
    return 2
  done | cut -d ' ' -f 2- | tr ' ' '\n' | sort --unique | paste --serial --delimiters ' '
}
print_needs() { echo "$suite $needs"; }
