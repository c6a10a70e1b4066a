#!/usr/bin/env bash
# redis-cli as a cluster client, and curl, against each node of a cluster. Empties the cluster.
set -euo pipefail

usage() {
  cat <<'HELP'
Usage: cli.sh [--help]

Environment (scripts/test.sh compat sets it):
  COMPAT_CLUSTER      where a node listens for clients that know clusters, HOST:PORT
  COMPAT_NODES        where all nodes listen for any client, parted by commas
  COMPAT_NODES_HTTP   where they listen for HTTP

Needs redis-cli and curl.
HELP
}

case ${1:-} in
  '') ;;
  --help | -h) usage; exit 0 ;;
  *) echo "cli.sh: unknown argument $1 (see --help)" >&2; exit 2 ;;
esac

: "${COMPAT_CLUSTER:?}" "${COMPAT_NODES:?}" "${COMPAT_NODES_HTTP:?}"
IFS=, read -r -a nodes <<<"$COMPAT_NODES"
IFS=, read -r -a pages <<<"$COMPAT_NODES_HTTP"
# shellcheck source=hypercache/tests/clients/expect.sh
. "$(dirname "${BASH_SOURCE[0]}")/../expect.sh"

cli() { # HOST:PORT, arguments ...
  local at=$1
  shift
  timeout 30 redis-cli -h "${at%:*}" -p "${at##*:}" "$@"
}

scanned() { cli "$1" --scan --pattern 'cli:*' | sort -u | wc -l; }

cli "${nodes[0]}" FLUSHALL >/dev/null
expect "--cluster check" "*All 16384 slots covered.*" cli "$COMPAT_CLUSTER" --cluster check "$COMPAT_CLUSTER"
expect "--cluster info" "*[[]OK[]]*in 3 masters.*" cli "$COMPAT_CLUSTER" --cluster info "$COMPAT_CLUSTER"
expect "--cluster call" "*PONG*PONG*PONG*" cli "$COMPAT_CLUSTER" --cluster call "$COMPAT_CLUSTER" PING
for ((number = 0; number < 12; number++)); do
  expect "-c SET" OK cli "$COMPAT_CLUSTER" -c SET "cli:$number" "$number"
  expect "-c GET" "$number" cli "$COMPAT_CLUSTER" -c GET "cli:$number"
done
moved=0
# One key from each sixteenth of the slots, so that no placement gives them all to one node.
for key in k2 k41 k12 k23 k3 k40 k13 k22 k0 k43 k10 k21 k1 k42 k11 k20; do
  [[ $(cli "$COMPAT_CLUSTER" GET "$key") != MOVED* ]] || moved=$((moved + 1))
done
expect "without -c some keys are elsewhere" "[1-9]*" echo "$moved"

for index in "${!nodes[@]}"; do
  node=${nodes[index]} url=http://${pages[index]}
  expect "$node: DBSIZE" 12 cli "$node" DBSIZE
  expect "$node: MGET over slots" $'0\n1\n2\n11' cli "$node" MGET cli:0 cli:1 cli:2 cli:11
  expect "$node: WAIT" 0 cli "$node" WAIT 0 1000
  expect "$node: --scan" 12 scanned "$node"
  expect "$node: PUT" 20[01] fetch -o /dev/null -w '%{http_code}' -X PUT --data-binary "from $index" "$url/api/cache/http:$index"
  for page in "${pages[@]}"; do
    expect "$page: GET of what $node has taken" "*\"from $index\"*" fetch "http://$page/api/cache/http:$index"
  done
  expect "$node: DELETE" 204 fetch -o /dev/null -w '%{http_code}' -X DELETE "$url/api/cache/http:$index"
  expect "$node: /health" '*"status":"ok"*' fetch "$url/health"
  expect "$node: /api/cluster" '*"state":"ok"*' fetch "$url/api/cluster"
done

[ "$failed" -eq 0 ] || exit 1
