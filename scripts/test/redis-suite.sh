#!/usr/bin/env bash
# Runs Redis's test suite and compares the results with docs/dev/redis-suite.md.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

usage() {
  cat <<'HELP'
Usage: test.sh redis-suite [--help] [--cluster] [--compressed] [FILE ...]

Runs files of the Redis project's test suite, such as unit/type/hash, in external-server mode, each
against a new node. The default is every file that applies to a single node.

Results go to target/redis-suite/report.json and the suite's output to target/redis-suite/logs. They
are compared with docs/dev/redis-suite.md. The script fails if a test fails that the page does not
list, or if a listed test passes.

Options:
  --cluster       run each file against a new cluster of three nodes with unsharded databases, through
                  a node that is not their leader. docs/dev/redis-suite-cluster.md lists the further failures.
                  The default is the files that the page names.
  --compressed    make the nodes compress every value as soon as it is written

Environment:
  BINARY          the node to test (default: a debug build, which is too slow for a few tests)
  REDIS_SOURCE    the suite: a directory, a tarball or REPOSITORY@TAG (default: download the release)
  REDIS_VERSION   release to download (default: 8.6.3)
  TEST_SEED       seed of the suite's random numbers (default: 1)
  FILE_TIMEOUT    timeout per file, in seconds (default: 600)
  TEST_TIMEOUT    timeout per test, in seconds (default: 240)
  UPDATE_DOCS=1   update the counts in docs/dev/redis-suite.md (but not the reasons)

Requires cargo, tclsh, python3, timeout, redis-cli and redis-benchmark; git or curl to fetch the suite.
HELP
}

files=() cluster='' compressed=''
for argument in "$@"; do
  case $argument in
    --help | -h) usage; exit 0 ;;
    --cluster) cluster=1 ;;
    --compressed) compressed=1 ;;
    -*) echo "test.sh redis-suite: unknown argument $argument (see --help)" >&2; exit 2 ;;
    *) argument=${argument#tests/}; files+=("${argument%.tcl}") ;;
  esac
done
if [ ${#files[@]} -eq 0 ] && [ -n "$cluster" ]; then
  files=(unit/{keyspace,multi,pubsub,tracking} unit/type/incr)
elif [ ${#files[@]} -eq 0 ]; then
  files=(
    unit/type/{string,incr,list,list-2,list-3,set,hash,hash-field-expire,zset,stream,stream-cgroups}
    unit/{acl,acl-v2,expire,scan,keyspace,multi,pubsub,pubsubshard,scripting,functions,bitops,bitfield,geo,hyperloglog,sort,dump}
    unit/{introspection,introspection-2,info,info-command,slowlog,latency-monitor,tracking,other,protocol,querybuf,auth,limits}
    unit/{info-keysizes,maxmemory,pause,quit}
  )
fi
for tool in tclsh python3 timeout redis-cli redis-benchmark; do
  command -v "$tool" >/dev/null 2>&1 || { echo "error: $tool is not installed" >&2; exit 1; }
done

version=${REDIS_VERSION:-8.6.3} seed=$((${TEST_SEED:-1}))
source scripts/ci/client-libraries.sh
[ -z "$compressed" ] || export HYPERCACHE_DEBUG_FORCE_COMPRESSION=1
home=$target/redis-suite${compressed:+-compressed}
logs=$home/logs
report=$root/scripts/ci/redis_suite_report.py
page=$root/docs/dev/redis-suite.md
own_folder redis-suite
if [ -n "$cluster" ]; then
  [ "${UPDATE_DOCS:-}" != 1 ] || { echo "test.sh redis-suite: UPDATE_DOCS applies only without --cluster" >&2; exit 2; }
  page=$folder/redis-suite.md+redis-suite-cluster.md
  cat "$root"/docs/dev/{redis-suite,redis-suite-cluster}.md >"$page"
fi

# Puts the suite into $folder/suite: tests write beside themselves, so they get a copy.
take_suite() {
  local source=${REDIS_SOURCE:-}
  mkdir -p "$folder/suite"
  if [ -z "$source" ]; then
    source=$target/redis-suite/redis-$version.tar.gz
    if [ ! -s "$source" ]; then
      mkdir -p "${source%/*}"
      curl --fail --silent --show-error --location --output "$source.part" \
        "https://download.redis.io/releases/redis-$version.tar.gz"
      mv "$source.part" "$source"
    fi
  fi
  if [ -f "$source" ]; then
    tar --extract --file "$source" --directory "$folder/suite" --strip-components 1
  elif [ -d "$source/tests" ]; then
    cp -R "$source/tests" "$source/src" "$folder/suite/"
  elif [[ $source == *@* ]]; then
    git clone --quiet --depth 1 --branch "${source##*@}" "${source%@*}" "$folder/suite"
  else
    echo "error: no Redis test suite found at $source" >&2
    exit 1
  fi
  version=$(sed -n 's/^#define REDIS_VERSION "\(.*\)"/\1/p' "$folder/suite/src/version.h")
  # A block of tests whose settings the node refuses is skipped, and not the rest of the file with it.
  python3 "$report" patch "$folder/suite/tests/support/server.tcl"
  # The users, limits and counts of a node that was started for the file are as good as those of a server that the suite starts.
  sed -i 's/{"\?acl external:skip"\?}/{acl}/' "$folder"/suite/tests/unit/acl*.tcl
  sed -i 's/ "external:skip"}/}/; s/ external:skip"}/"}/' "$folder"/suite/tests/unit/{info,limits,maxmemory,pubsubshard}.tcl
  # The same holds for the first two blocks of the hash field TTL tests. The third needs replicas and AOF files.
  for _ in 1 2; do
    find "$folder/suite/tests/unit" -name hash-field-expire.tcl -exec sed -i '0,/"external:skip needs:debug"/s//needs:debug/' {} +
  done
  # The limit holds for the data alone, so its tests measure that; and they count what went since they began.
  sed -i -e 's/\[s used_memory\]/[s used_memory_dataset]/' -e "/client tracking don't cause eviction/a r config resetstat" \
    "$folder/suite/tests/unit/maxmemory.tcl"
  # Only Redis has this option, and the error would skip the tests after it.
  sed -i '/r debug reply-copy-avoidance/d' "$folder/suite/tests/unit/maxmemory.tcl"
  # This would wait for a replica that a left-out test has not paused.
  sed -i '/resume_process .slave_pid/d' "$folder/suite/tests/unit/maxmemory.tcl"
  # Every process of the suite sources this file.
  echo "expr {srand($seed)}" >>"$folder/suite/tests/support/util.tcl"
  if [ -n "$cluster" ]; then
    # DEBUG applies to the connected node, but it is the leader that expires keys.
    sed -i 's/\br debug set-active-expire\b/debug_on_leader set-active-expire/I' "$folder"/suite/tests/unit/{,type/}*.tcl
    # shellcheck disable=SC2016 # Tcl expands these
    echo 'proc debug_on_leader args {exec redis-cli -p $::env(LEADER_PORT) debug {*}$args}' >>"$folder/suite/tests/support/util.tcl"
  fi
  # Some tests run these programs from the folder of their own build.
  ln -sf "$(command -v redis-cli)" "$(command -v redis-benchmark)" "$folder/suite/src/"
}

write_configuration() {
  # The suite works in the store 9, and uses its neighbours. It sends to one connection and looks at another without
  # waiting for the reply, which shows the order it expects only where one thread serves both.
  {
    echo 'network: {io_threads: 1}'
    echo 'security: {enable_debug_command: "yes"}'
    # A stall of a loaded machine must not cause a failover.
    [ -z "$cluster" ] || echo 'cluster: {election_timeout: 5s, sharded: false, replication_factor: 3}'
    # The tests of maxmemory fill it with repeated bytes.
    echo 'cache: {value_compression: no}'
    echo 'stores:'
    printf '  - name: %s\n' default db{1..15}
    echo 'telemetry: {log: {stdout: false, command_log: "off"}, tracing: {mode: "off"}}'
  } >"$folder/node.yaml"
}

# Starts a node or a cluster. `resp` and `process` are then those of the node, or of one that does not lead the databases.
start_nodes() { # name
  local index=0 addresses leader
  if [ -n "$cluster" ]; then
    start_cluster "$1" "$folder/node.yaml"
    await_settled_cluster >/dev/null
    IFS=, read -r -a addresses <<<"$COMPAT_NODES"
    leader=$(redis-cli -p "${resp##*:}" sentinel get-master-addr-by-name mymaster | paste -sd:)
    [[ ,$COMPAT_NODES, == *,$leader,* ]] || { echo "error: the cluster names no leader of the databases: $leader" >&2; exit 1; }
    [ "$leader" != "${addresses[0]}" ] || index=1
    export LEADER_PORT=${leader##*:}
    resp=${addresses[index]}
  else
    start_node "$1"
  fi
  process=${processes[index]}
}
stop_nodes() {
  # A graceful stop would first transfer the partitions.
  kill -KILL "${processes[@]}" 2>/dev/null || true
  wait "${processes[@]}" 2>/dev/null || true
  processes=()
  mv "$folder"/*.stderr "$logs"
}
alive() { kill -0 "$process" 2>/dev/null && [ "$(timeout 5 redis-cli -p "${resp##*:}" ping)" = PONG ]; }

run_file() { # name
  local name=$1 log=$logs/${1//\//_}.log code=0 outcome options=()
  start_nodes "${name//\//-}"
  # Some test names end with a space, which a table cell cannot hold.
  python3 "$report" left-out --page "$page" --version "$version" --file "$name" | sed 'p; s/$/ /' >"$folder/left-out"
  # Names of encodings are those of 7.2, which has one more for lists and for sets than 7.0.
  [[ $version != 7.0.* ]] || options+=(--ignore-encoding)
  # `CONFIG SET maxmemory-policy` is for the default store, so the files that set it work there.
  case $name in unit/dump | unit/maxmemory | unit/pubsub) options+=(--singledb) ;; esac
  # --durable: a failed test does not end its file. --timeout: how long one test may take. --baseport: the processes of
  # the suite talk at a port below it, which may be another run's. The other tests use ports up to 26000.
  (
    cd "$folder/suite"
    exec timeout --kill-after 5 "${FILE_TIMEOUT:-600}" tclsh "$folder/suite.tcl" \
      --host 127.0.0.1 --port "${resp##*:}" --single "$name" --durable --timeout "${TEST_TIMEOUT:-240}" \
      --baseport "$((27000 + RANDOM % 5000))" --skipfile "$folder/left-out" --tags '-needs:repl -needs:save' "${options[@]}"
  ) >"$log" 2>&1 </dev/null &
  processes+=($!)
  wait $! || code=$?
  unset 'processes[-1]'
  # The report would miss a timeout between two tests, which names no test.
  if grep -q 'TIMEOUT.*clients state report' "$log" && ! grep -q '(IN PROGRESS)' "$log"; then code=124; fi
  alive && outcome=running || outcome=gone
  stop_nodes
  python3 "$report" collect --log "$log" --file "$name" --exit-code "$code" --node "$outcome" >"$folder/results/${name//\//_}.json"
  python3 "$report" line "$folder/results/${name//\//_}.json"
}

take_suite
rm -rf "$logs"
mkdir -p "$logs" "$folder/results"
write_configuration
# What the suite says is not to be lost when it is ended.
printf 'fconfigure stdout -buffering line\nsource tests/test_helper.tcl\n' >"$folder/suite.tcl"
echo "test suite of Redis $version, TEST_SEED=$seed"
for name in "${files[@]}"; do
  run_file "$name"
done
python3 "$report" merge --version "$version" "$folder"/results/*.json >"$home/report.json"
if [ "${UPDATE_DOCS:-}" = 1 ]; then
  python3 "$report" update --report "$home/report.json" --page "$page"
fi
python3 "$report" compare --report "$home/report.json" --page "$page"
