#!/usr/bin/env bash
# Tests three nodes and Prometheus in Docker Compose.
# Builds the image, runs three nodes and Prometheus in a compose project of its own, uses them over RESP and HTTP, puts load
# on them, and checks that every dashboard panel and rule has data. Removes everything afterwards.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
# shellcheck source=scripts/lib/require-docker.sh
. "$root/scripts/lib/require-docker.sh"

usage() {
  cat <<'HELP'
Usage: test.sh smoke-compose [--keep] [--help]

Builds the image and runs three nodes and Prometheus in a separate compose project. Tests RESP,
HTTP, load, backup, restore and a password, and checks that every dashboard panel and rule
has data.

  --keep   leave the containers running and print how to remove them

Environment:
  SMOKE_DURATION   length of the steady load (default: 60s)
  SMOKE_RATE       requests per second (default: 5000)
  SMOKE_BUILD      set to false to use the existing hypercache:local image

Requires Docker with Compose, redis-cli, redis-benchmark, curl and python3. Uses no fixed host ports
and no other project's volumes. Does not start Tempo, Elasticsearch, Filebeat or Grafana.
HELP
}

keep=false
for argument in "$@"; do
  case $argument in
    --keep) keep=true ;;
    --help | -h) usage; exit 0 ;;
    *) echo "test.sh smoke-compose: unknown argument $argument (see --help)" >&2; exit 2 ;;
  esac
done
require_docker
for tool in redis-cli redis-benchmark curl python3; do
  command -v "$tool" >/dev/null 2>&1 || { echo "error: $tool is not installed" >&2; exit 3; }
done

cd "$root"
project=hypercache-smoke-$$
compose=(docker compose --project-name "$project" --file docker-compose.yml --file scripts/ci/smoke-compose.yml --profile load)
# The backup, restore and clean scripts act on the same project.
export COMPOSE_PROJECT_NAME=$project COMPOSE_FILE=docker-compose.yml:scripts/ci/smoke-compose.yml
# These override .env. With another port for Grafana, Prometheus loads copies of the rules.
export PREBUILT_IMAGE='' HYPERCACHE_REQUIREPASS='' GRAFANA_PORT=3001
passed=0 failed=0
SMOKE_FOLDER=$(mktemp -d "${TMPDIR:-/tmp}/hypercache-smoke.XXXXXX")
export SMOKE_FOLDER

step() { printf '\n== %s\n' "$*"; }
expect() { # what, wanted answer, command ...
  local what=$1 wanted=$2 answer
  shift 2
  if answer=$("$@" 2>&1) && [[ $answer == *"$wanted"* ]]; then
    echo "ok    $what"
    passed=$((passed + 1))
  else
    echo "FAIL  $what: expected '$wanted', got '${answer:0:400}'"
    failed=$((failed + 1))
  fi
}
succeeds() { # what, command ...
  local what=$1
  shift
  if "$@"; then
    echo "ok    $what"
    passed=$((passed + 1))
  else
    echo "FAIL  $what (exit code $?)"
    failed=$((failed + 1))
  fi
}
# shellcheck disable=SC2317 # the trap calls it
finish() {
  local code=$?
  if [ "$code" -ne 0 ] || [ "$failed" -gt 0 ]; then
    step "container logs"
    "${compose[@]}" logs --no-color --tail 30 || true
  fi
  if $keep; then
    echo "The containers are still running. To remove them: ${compose[*]} down --volumes"
  else
    step "removing $project"
    "${compose[@]}" down --volumes --timeout 15 >/dev/null 2>&1 || true
    rm -rf "$SMOKE_FOLDER"
  fi
  exit "$code"
}
trap finish EXIT
trap 'exit 130' INT TERM

# Some callers ignore the status. Without an address, their request must fail on this machine.
host_port() { published_address "$1" "$2" || { echo 127.0.0.1:0; return 1; }; }
# Sends nothing without an address: curl would take the start of the path for a host name.
http_get() { # service, container port, path, curl options ...
  local address
  address=$(published_address "$1" "$2") && curl -fsS "${@:4}" "http://$address$3"
}
healthy() { [ "$("${compose[@]}" ps --format '{{.Health}}' "$1")" = healthy ]; }

eventually() { # command ...
  local deadline=$((SECONDS + 90))
  until "$@"; do
    [ "$SECONDS" -lt "$deadline" ] || return 1
    sleep 0.5
  done
}
# A node can be ready while partitions still move or replicas still sync.
has_settled() { # node
  http_get "$1" 9080 /api/cluster --user "default:$HYPERCACHE_REQUIREPASS" | python3 -c '
import json, sys
cluster = json.load(sys.stdin)
synced = all(one["leader"] and set(one["in_sync"]) == set(one["replicas"]) for one in cluster["partitions"])
alive = sum(node["alive"] for node in cluster["nodes"])
sys.exit(not (cluster["state"] == "ok" and alive == 3 and not cluster["misplaced"] and synced))'
}
await_nodes() {
  local node
  for node in node-1 node-2 node-3; do
    succeeds "$node is healthy" eventually healthy "$node"
    healthy "$node" || exit 1
  done
  for node in node-1 node-2 node-3; do succeeds "$node sees all replicas in sync" eventually has_settled "$node"; done
}
# Prometheus computes an increase only from a series that it scraped before the increase.
scrapes_all_nodes() {
  http_get prometheus 9090 /api/v1/query --get --data-urlencode 'query=count(hypercache_cluster_ok == 1) == 3' | grep -q '"value"'
}

if [ "${SMOKE_BUILD:-true}" != false ]; then
  step "building the image"
  "${compose[@]}" build --quiet node-1
fi

scripts/certs.sh --folder "$SMOKE_FOLDER/certificates" node-1 >/dev/null
# The incidents of a shortened tour take a few seconds.
sed 's/^  scrape_interval: .*/  scrape_interval: 1s/' prometheus/prometheus.yml >"$SMOKE_FOLDER/prometheus.yml"
# Containers run as other users, who are to read all of it.
chmod -R a+rX "$SMOKE_FOLDER"

step "starting three nodes and Prometheus as $project"
"${compose[@]}" up --detach --no-build node-1 node-2 node-3 prometheus
await_nodes
succeeds "prometheus is healthy" eventually healthy prometheus
succeeds "prometheus scrapes all nodes" eventually scrapes_all_nodes
if [ "$failed" -gt 0 ]; then
  exit 1
fi

# The keys are in many hash slots, so this would get CROSSSLOT on a sharded store.
transaction() { # redis-cli command ...
  { echo MULTI; seq 20 | sed 's/.*/SET smoke:multi:& &/'; echo 'ECHO committed'; echo EXEC; } | "$@"
}

step "RESP and HTTP"
for node in node-1 node-2 node-3; do
  resp=$(host_port "$node" 8080) http=$(host_port "$node" 9080)
  cli=(redis-cli -h "${resp%:*}" -p "${resp##*:}")
  expect "$node answers PING" PONG "${cli[@]}" PING
  expect "$node accepts SET" OK "${cli[@]}" SET smoke:resp "from-$node"
  expect "$node answers GET" "from-$node" "${cli[@]}" GET smoke:resp
  expect "$node runs a transaction across hash slots in database 1" committed transaction "${cli[@]}" -n 1
  expect "$node rejects an unknown command" ERR "${cli[@]}" NOSUCHCOMMAND
  expect "$node accepts SET with a TTL" OK "${cli[@]}" SET smoke:short x PX 50
  expect "$node accepts PUT" 20 curl -sS -o /dev/null -w '%{http_code}' -X PUT --data-binary "http-$node" "http://$http/api/cache/smoke:http"
  expect "$node answers GET over HTTP" "http-$node" curl -fsS "http://$http/api/cache/smoke:http"
  expect "$node shares one keyspace between RESP and HTTP" "http-$node" "${cli[@]}" GET smoke:http
  expect "$node returns 404 for a missing key" 404 curl -sS -o /dev/null -w '%{http_code}' "http://$http/api/cache/smoke:nothing"
  expect "$node runs as an unprivileged user" 10001 "${compose[@]}" exec -T "$node" id -u
done
resp=$(host_port node-1 8080) http=$(host_port node-1 9080) authority=$SMOKE_FOLDER/certificates/ca.crt
expect "node-1 answers PING over TLS" PONG redis-cli -h "${resp%:*}" -p "${resp##*:}" --tls --cacert "$authority" PING
expect "node-1 is healthy over TLS" '"status"' curl -fsS --cacert "$authority" "https://$http/health"
benchmark() { redis-benchmark -h "${resp%:*}" -p "${resp##*:}" -t set,get -n 100000 -P 16 -c 20 -q | tr '\r' '\n' | grep 'per second'; }
succeeds "redis-benchmark, pipelined" benchmark

load() {
  local targets=() node
  for node in node-1 node-2 node-3; do
    targets+=(--target "$node:8080")
    [[ " $* " != *" tour "* ]] || targets+=(--http-target "$node:9080")
  done
  "${compose[@]}" run --rm -T --no-deps --use-aliases loadgen "${targets[@]}" --metrics-addr 0.0.0.0:9100 "$@" </dev/null
}
step "load: ${SMOKE_RATE:-5000} requests per second for ${SMOKE_DURATION:-60s}, without errors"
succeeds "steady load" load --scenario steady --rate "${SMOKE_RATE:-5000}" --duration "${SMOKE_DURATION:-60s}" --connections 24 --max-errors 0
# Not before: Prometheus sees an increase only of what it has seen before.
distrusted() { ! curl -fsS -o /dev/null "https://$http/health" 2>/dev/null; }
succeeds "curl does not trust node-1 without the CA certificate" distrusted
step "load: the tour scenario"
succeeds "tour" load --scenario tour --rate 2000 --duration 30s --connections 12
layout() {
  http_get node-1 9080 /api/cluster | python3 -c '
import json, sys
names = {one["name"] for one in json.load(sys.stdin)["partitions"]}
sys.exit(0 if {"3/db", "3/0", "3/15"} <= names else f"partitions: {sorted(names)}")'
}
succeeds "the numbered databases are unsharded, and the tour has added a sharded store" layout

step "dashboards and rules against Prometheus"
succeeds "every panel has data" scripts/ci/check_dashboards.py --wait 30 "http://$(host_port prometheus 9090)"

step "log lines"
lines=$("${compose[@]}" exec -T node-1 head -n 200 /var/log/hypercache/node-1/node.ndjson)
succeeds "the node's log is JSON with ECS field names" python3 -c '
import json, sys
lines = [json.loads(line) for line in sys.stdin if line.strip()]
assert lines, "no lines"
for line in lines:
    missing = {"@timestamp", "log.level", "message", "event.dataset", "service.node.name"} - line.keys()
    assert not missing and "level" not in line, (missing, line)
' <<<"$lines"

step "backup and restore of the Docker volumes"
each_key() { # node, command with & for the key's number
  local address
  address=$(host_port "$1" 8080)
  seq 300 | sed "s/.*/$2/" | redis-cli -h "${address%:*}" -p "${address##*:}"
}
has_all_keys() { [ "$(each_key "$1" 'GET smoke:backup:&')" = "$(seq 300)" ]; }
each_key node-1 'SET smoke:backup:& &' >/dev/null
succeeds "backup" scripts/backup-persistence.sh --output "$SMOKE_FOLDER/backup.tar.gz"
"${compose[@]}" stop node-1 node-2 node-3
succeeds "the volumes are deleted" scripts/clean-persistence.sh --docker --yes
succeeds "restore" scripts/restore-persistence.sh "$SMOKE_FOLDER/backup.tar.gz"
"${compose[@]}" up --detach --no-build node-1 node-2 node-3
await_nodes
for node in node-1 node-2 node-3; do succeeds "$node serves all restored keys" has_all_keys "$node"; done

step "backup and restore of the running cluster"
succeeds "backup" scripts/backup-persistence.sh --output "$SMOKE_FOLDER/backup.hcb"
each_key node-1 'DEL smoke:backup:&' >/dev/null
# The tour fills this store, and a restore refuses data that may not fit.
address=$(host_port node-1 8080)
redis-cli -h "${address%:*}" -p "${address##*:}" STORE ALTER pages MAXMEMORY 32mb >/dev/null
succeeds "restore" scripts/restore-persistence.sh "$SMOKE_FOLDER/backup.hcb" --force
succeeds "the cluster serves all restored keys" has_all_keys node-2

step "one password for the nodes, Prometheus, the load generator and the scripts"
# shellcheck disable=SC2016 # the dollar sign is part of the password
HYPERCACHE_REQUIREPASS='smoke-secret $a #b: "c" \d '\''é'
"${compose[@]}" up --detach --no-build node-1 node-2 node-3 prometheus
await_nodes
address=$(host_port node-2 8080)
expect "a client without the password is refused" NOAUTH redis-cli -h "${address%:*}" -p "${address##*:}" GET smoke:backup:1
REDISCLI_AUTH=$HYPERCACHE_REQUIREPASS succeeds "a client with the password gets all keys" has_all_keys node-2
prometheus_api() { http_get prometheus 9090 "/api/v1/$1"; }
# Unlike a query, the list of targets has no results from before the restart.
targets_are_up() { [ "$(prometheus_api targets | grep -o '9080/metrics","lastError":"","[^}]*"health":"up"' | wc -l)" -eq 3 ]; }
succeeds "prometheus scrapes all nodes" eventually targets_are_up
expect "the alerts link to Grafana's port" //localhost:3001/d/ prometheus_api rules
expect "the CLI works in a container" node-3 "${compose[@]}" exec -T node-1 hypercache cluster status --password-file /tmp/password
succeeds "load" scripts/generate-dashboard-load.sh --scenario steady --rate 100 --duration 1s --repeat 1 -- --keys 100 --max-errors 0 --quiet </dev/null
succeeds "load over HTTP" "${compose[@]}" run --rm -T --no-deps loadgen --protocol http --target node-1:9080 \
  --rate 100 --duration 1s --keys 100 --max-errors 0 --quiet </dev/null
succeeds "backup" scripts/backup-persistence.sh --output "$SMOKE_FOLDER/protected.hcb"
logs_are_clean() { local logs; logs=$("${compose[@]}" logs) && [[ $logs != *smoke-secret* ]]; }
succeeds "no container logs the password" logs_are_clean

printf '\nsmoke: %s passed, %s failed\n' "$passed" "$failed"
[ "$failed" -eq 0 ]
