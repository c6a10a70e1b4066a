#!/usr/bin/env bash
# Runs client libraries, applications and tools of other projects against real nodes.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

usage() {
  cat <<'HELP'
Usage: test.sh compat [--help] [SUITE ...]

Runs real client libraries, applications and tools against local nodes: one without a password, one
with a password and TLS, and three-node clusters. The suites are in hypercache/tests/clients.
Their libraries are installed in target/compat. The redis crate is covered by cargo test.

Suites (default: all):
  redis-py, ioredis, node-redis
  go             go-redis
  java           Jedis and Lettuce
  redisson       Redisson's locks in Sentinel and cluster mode, on a sharded and an unsharded cluster,
                 and under client rules
  applications   BullMQ, Celery, RQ, rate limiters, locks and web sessions
  sidekiq        Sidekiq
  unsharded      the two suites above on an unsharded cluster, through a node that is not the leader
  failover       BullMQ on such a cluster while its leader is killed; prints the outage
  protected      Celery and BullMQ in a full LRU cache with no-evict-prefixes, across a failover and a restart
  teams          Express, Django and Celery move from three Redis servers into one cluster, which then fails over
  sentinel       the Sentinel clients of redis-py, ioredis, go-redis and Lettuce, with a killed leader
  roles          Nchan, Valkey GLIDE and Redisson's replicated mode through a failover; runs only if named
  django         django-redis on database 1 of a node, a sharded cluster and an unsharded cluster
  cli            redis-cli, redis-benchmark and curl
  cluster        the cluster clients of redis-py, ioredis, node-redis and redis-cli, and curl
  console        the web console in Chromium
  console-drill  a past leak is repaired, and an expensive client limited, in the console; runs only if named
  search         RedisVL, LangChain, LangGraph and redis-om on a node and on clusters; runs only if named
  hooks          the tracing hooks in deploy/hooks with the OpenTelemetry instrumentations, also against Redis

Each suite runs once. A suite whose runtime is missing is reported as skipped. In CI (CI=true) it
fails instead.

Requires cargo and openssl. The suites require Python 3.14 (with venv), Node.js 26+ with npm,
Go 1.27+, JDK 25+ with Maven 3.10+, Ruby with Sidekiq 6.4 or 6.5, redis-cli, redis-benchmark,
redis-server, curl and chromium. The console suites run in a network namespace, which requires unshare
and ip. Outside CI, they also run without one. The suite roles requires nginx and libnginx-mod-nchan.

Environment:
  COMPAT_PICTURES   directory in which the console suites save screenshots
HELP
}

wanted=()
for argument in "$@"; do
  case $argument in
    redis-py | ioredis | node-redis | go | java | applications | django | cli | cluster | console) wanted+=("$argument") ;;
    redisson | sidekiq | unsharded | failover | protected | teams | sentinel | hooks | console-drill | search | roles) wanted+=("$argument") ;;
    --help | -h) usage; exit 0 ;;
    *) echo "test.sh compat: unknown argument $argument (see --help)" >&2; exit 2 ;;
  esac
done
[ ${#wanted[@]} -gt 0 ] || wanted=(redis-py ioredis node-redis go java redisson applications sidekiq unsharded failover protected teams sentinel django cli cluster console hooks)

source scripts/ci/client-libraries.sh
clients=$root/hypercache/tests/clients
own_folder compat

# Starts a cluster with the layout of docker-compose.yml, for the calling suite only. Sets `leader_pid` to the process that leads
# the numbered databases, and `follower` to the client address of another node.
start_unsharded_cluster() {
  local leader nodes first=${#processes[@]}
  echo 'cluster: {sharded: false, replication_factor: 3}' >"$folder/unsharded.yaml"
  start_cluster unsharded "$folder/unsharded.yaml"
  leader=$(await_settled_cluster)
  leader=${leader#unsharded-}
  IFS=, read -r -a nodes <<<"$COMPAT_NODES"
  leader_pid=${processes[first + leader - 1]} follower=${nodes[leader % 3]}
}

prepare_redis_py() { install_python "$clients/python/requirements.txt" "$home/venv"; }
run_redis_py() { (cd "$clients/python" && "$home/venv/bin/python" -m pytest); }

run_node() { # folder of libraries, file
  NODE_PATH=$1/node_modules node --test --test-reporter=spec "$2"
}
prepare_ioredis() { install_node "$clients/node" "$home/node"; }
run_ioredis() { run_node "$home/node" "$clients/node/ioredis.test.js"; }
prepare_node_redis() { prepare_ioredis; }
run_node_redis() {
  local name
  for name in node-redis json probabilistic; do
    run_node "$home/node" "$clients/node/$name.test.js" || return
  done
}

prepare_go() { :; }
run_go() { (cd "$clients/go" && go_here test -mod=readonly -count=1 -timeout 120s .); }

prepare_java() { install_java "$clients/java" "$home/java"; }
run_java() { java_here "$home/java" compat.Main jedis lettuce; }

prepare_redisson() { install_java "$clients/redisson" "$home/redisson"; }
# With a WAL, Redisson sends WAITAOF after each lock command.
run_redisson() {
  local layout name sharded factor
  processes=()
  own_folder redisson
  for layout in 'unsharded false 3' 'sharded true 2'; do
    read -r name sharded factor <<<"$layout"
    echo "{persistence: {mode: aof_only}, cluster: {sharded: $sharded, replication_factor: $factor}}" >"$folder/$name.yaml"
    start_cluster "$name" "$folder/$name.yaml"
    await_settled_cluster >/dev/null
    java_here "$home/redisson" -XX:TieredStopAtLevel=1 compat.Locks
  done
  java_here "$home/redisson" -XX:TieredStopAtLevel=1 compat.LimitedLocks
}

prepare_applications() {
  install_node "$clients/applications/node" "$home/applications-node"
  install_python "$clients/applications/python/requirements.txt" "$home/applications-python"
}
run_applications() {
  run_node "$home/applications-node" "$clients/applications/node/applications.test.js"
  (cd "$clients/applications/python" && "$home/applications-python/bin/python" -m pytest)
}

prepare_sidekiq() { :; }
run_sidekiq() { ruby "$clients/applications/ruby/sidekiq_test.rb"; }

prepare_unsharded() { prepare_applications; }
run_unsharded() {
  processes=()
  own_folder unsharded
  start_unsharded_cluster
  export COMPAT_RESP=$follower
  run_sidekiq
  run_applications
}

prepare_failover() { install_node "$clients/applications/node" "$home/applications-node"; }
run_failover() {
  processes=()
  own_folder failover
  start_unsharded_cluster
  COMPAT_RESP=$follower COMPAT_LEADER_PID=$leader_pid run_node "$home/applications-node" "$clients/applications/node/failover.test.js"
}

prepare_protected() { prepare_applications; }
run_protected() { scripts/lib/python.sh "$clients/applications/protected_jobs.py" "$node" "$home"; }

prepare_teams() {
  prepare_applications
  prepare_django
}
run_teams() { scripts/lib/python.sh "$clients/applications/teams.py" "$node" "$home"; }

prepare_sentinel() {
  prepare_redis_py
  prepare_ioredis
  prepare_java
  (cd "$clients/go" && go_here build -mod=readonly -o "$home/sentinel-go" ./sentinel)
}
run_sentinel() { scripts/lib/python.sh "$clients/sentinel/run.py" "$node" "$home"; }

prepare_roles() { prepare_redisson; }
run_roles() { scripts/lib/python.sh --with "$clients/roles/requirements.txt" "$clients/roles/run.py" "$node" "$home/redisson"; }

prepare_django() { install_python "$clients/django/requirements.txt" "$home/django"; }
# It has its own nodes, with no configured stores. They stop with the suite's subshell.
run_django() {
  processes=()
  own_folder django
  echo '{}' >"$folder/node.yaml"
  start_node default
  export COMPAT_RESP=$resp
  start_unsharded_cluster
  export COMPAT_UNSHARDED=$follower
  start_cluster default-cluster "$folder/node.yaml"
  (cd "$clients/django" && "$home/django/bin/python" -m pytest -c ../applications/python/pytest.ini --rootdir .)
}

prepare_search() {
  # langchain-redis 0.2 and RedisVL 0.13 declare Python below 3.14, but are pure Python and run on it.
  local -x PIP_IGNORE_REQUIRES_PYTHON=1
  install_python "$clients/search/requirements.txt" "$home/search"
  install_python "$clients/search/requirements-redisvl-0.13.txt" "$home/search-redisvl-0.13"
}
# The tests start their own nodes, because they kill some.
run_search() {
  local pytest=(-m pytest -c ../applications/python/pytest.ini --rootdir . --confcutdir . --basetemp "$folder/search")
  export COMPAT_BINARY=$node
  cd "$clients/search"
  "$home/search/bin/python" "${pytest[@]}"
  "$home/search-redisvl-0.13/bin/python" "${pytest[@]}" test_redisvl.py
}

prepare_cli() { :; }
run_cli() { "$clients/cli.sh"; }

prepare_cluster() {
  prepare_redis_py
  prepare_ioredis
}
run_cluster() {
  (cd "$clients/cluster" && "$home/venv/bin/python" -m pytest -c ../python/pytest.ini --rootdir .)
  run_node "$home/node" "$clients/cluster/clients.test.js"
  "$clients/cluster/cli.sh"
}

# Chromium aborts its requests with ERR_NETWORK_CHANGED whenever the machine gains or loses an address, for example when a
# container starts. A browser suite therefore runs this script again in a network namespace, with nodes of its own.
enter_own_network() { # suite
  local user
  [ -z "${COMPAT_HAS_OWN_NETWORK:-}" ] || return 0
  for user in '' --map-root-user; do
    if unshare --net ${user:+"$user"} ip link set lo up 2>/dev/null; then
      COMPAT_HAS_OWN_NETWORK=1 BINARY=$node LOADGEN=$loadgen \
        exec unshare --net ${user:+"$user"} sh -c 'ip link set lo up && exec "$@"' sh scripts/test/compat.sh "$1"
    fi
  done
  echo "cannot create a network namespace, so a change of this machine's addresses can fail the suite"
  [ "${CI:-}" != true ]
}

prepare_console() { install_node "$clients/console" "$home/console"; }
run_console() {
  enter_own_network console
  local config=$folder/node.yaml
  processes=()
  own_folder console
  start_cluster cluster "$config"
  await_settled_cluster >/dev/null
  COMPAT_CHROMIUM=$(command -v chromium) run_node "$home/console" "$clients/console/console.test.js"
}

prepare_console_drill() { prepare_console; }
run_console_drill() {
  enter_own_network console-drill
  COMPAT_CHROMIUM=$(command -v chromium) COMPAT_BINARY=$node COMPAT_DIRECTORY=$folder \
    COMPAT_PICTURES=${COMPAT_PICTURES:-$target/console-drill} run_node "$home/console" "$clients/console/drill.test.js"
}

# The hooks are installed as a user would install them, and again whenever one of their files changes.
prepare_hooks() {
  local list=$folder/hooks.sums python=$home/hooks-python javascript=$home/hooks-node
  install_python "$clients/hooks/requirements.txt" "$python"
  install_node "$clients/hooks" "$javascript"
  find deploy/hooks -type f -exec cksum {} + | sort >"$list"
  if ! cmp -s "$list" "$python/hooks.sums"; then
    "$python/bin/python" -m pip install --quiet --disable-pip-version-check --no-index --no-build-isolation \
      ./deploy/hooks/python
    cp "$list" "$python/hooks.sums"
  fi
  if ! cmp -s "$list" "$javascript/hooks.sums"; then
    rm -rf "$javascript/node_modules/hypercache-otel"
    npm install --prefix "$javascript" --install-links --no-save --prefer-offline --no-audit --no-fund --loglevel error \
      "$root/deploy/hooks/node"
    cp "$list" "$javascript/hooks.sums"
  fi
}
hooks_tests() { # what is enabled first, pytest's selection, node's selection
  export COMPAT_ENABLED_FIRST=$1
  (cd "$clients/hooks" && "$home/hooks-python/bin/python" -m pytest -q --tb=short -p no:cacheprovider -k "$2")
  NODE_PATH=$home/hooks-node/node_modules node --test-reporter=spec --test-name-pattern="$3" "$clients/hooks/ioredis.test.js"
}
run_hooks() {
  local python=$home/hooks-python/bin/python port
  processes=()
  own_folder hooks
  export COMPAT_SPANS=$folder/spans.ndjson
  : >"$COMPAT_SPANS"
  coproc receiver { exec "$python" scripts/ci/otlp_receiver.py "$COMPAT_SPANS"; }
  processes+=($!)
  read -r -t 120 port <&"${receiver[0]}"
  echo "telemetry: {log: {keys: plain}, tracing: {endpoint: 'http://127.0.0.1:$port', mode: parent, flush_interval: 10ms}}" \
    >"$folder/node.yaml"
  start_node traced
  export COMPAT_RESP=$resp
  start_cluster traced "$folder/node.yaml"
  port=$(python3 -c 'from harness.ports import free_port; print(free_port())')
  redis-server --bind 127.0.0.1 --port "$port" --dir "$folder" --save '' >"$folder/redis.stdout" &
  processes+=($!)
  export COMPAT_REDIS=127.0.0.1:$port
  "$python" "$clients/hooks/wait_for_servers.py"
  hooks_tests instrumentation '' .
  hooks_tests hook 'test_standalone or test_cluster_client' 'standalone|cluster client|queued|disabled'
}

# shellcheck disable=SC2317 # run_suites calls it
needs() { # suite
  local python='python3 venv' node='node npm' java='javac mvn'
  case $1 in
    redis-py | django | search) echo "$python" ;;
    ioredis | node-redis) echo "$node" ;;
    go) echo go python3 ;;
    java) echo "$java" ;;
    redisson) echo "$java python3" ;;
    roles) echo "$python $java nginx nchan" ;;
    sidekiq) echo sidekiq ;;
    unsharded) echo "$python $node sidekiq" ;;
    applications | failover | protected) echo "$python $node" ;;
    sentinel) echo "$python $node go $java" ;;
    hooks | teams) echo "$python $node redis-server" ;;
    cli) echo redis-cli redis-benchmark curl ;;
    cluster) echo "$python $node redis-cli curl" ;;
    console | console-drill) echo "$node chromium python3" ;;
  esac
}

printf 'stores: [{name: default}, {name: sessions}]\n' >"$folder/node.yaml"
start_node open
export COMPAT_RESP=$resp COMPAT_HTTP=$http
export COMPAT_PASSWORD=open-sesame COMPAT_CA=$folder/certs/ca.crt
scripts/certs.sh --folder "$folder/certs" guarded >/dev/null
start_node guarded HYPERCACHE_REQUIREPASS="$COMPAT_PASSWORD" \
  HYPERCACHE_TLS_CERT_FILE="$folder/certs/guarded.crt" HYPERCACHE_TLS_KEY_FILE="$folder/certs/guarded.key"
export COMPAT_GUARDED_RESP=$resp COMPAT_GUARDED_HTTP=$http
# The Go suite uses it too.
if [[ " ${wanted[*]} " =~ \ (cluster|go)\  ]] && is_available python3; then
  start_cluster cluster "$folder/node.yaml"
fi

run_suites compat "${wanted[@]}"
