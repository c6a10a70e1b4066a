#!/usr/bin/env bash
# Limits the size of each log data stream, which a lifecycle policy cannot do.
set -euo pipefail

usage() {
  cat <<'HELP'
Usage: trim.sh [--help]

Deletes the oldest indices of each HyperCache log stream until it is within its limit. An index that
has reached an eighth of the limit is rolled over, so that most of the lines remain.

Environment:
  ELASTICSEARCH_URL   default: http://localhost:9200
  COMMAND_LOG_MB, NODE_LOG_MB, AUDIT_LOG_MB   the limit of each stream
  FAILURE_STORE_MB    the limit of each stream's failure store
HELP
}

case ${1:-} in
  "") ;;
  --help | -h) usage; exit 0 ;;
  *) echo "trim.sh: unknown argument $1 (see --help)" >&2; exit 2 ;;
esac
for name in COMMAND_LOG_MB NODE_LOG_MB AUDIT_LOG_MB FAILURE_STORE_MB; do
  [[ ${!name:-} =~ ^[1-9][0-9]{0,8}$ ]] || { echo "trim.sh: $name must be a positive number of MB" >&2; exit 2; }
done
url=${ELASTICSEARCH_URL:-http://localhost:9200}
status=0

request() { curl -fsS --max-time 30 -X "$1" "${url%/}/$2"; }

trim() { # prefix of the index names, rollover target, limit in MB
  local limit=$(($3 << 20)) index bytes total=0 current=''
  while read -r index bytes; do
    [[ $index == "$1"-* ]] || continue
    # An index that is not allocated has no size.
    total=$((total + ${bytes:-0}))
    if [ -z "$current" ]; then
      current=${bytes:-0}
    elif [ "$total" -gt "$limit" ]; then
      request DELETE "$index" >/dev/null && echo "deleted $index" || status=1
    fi
  done < <(echo "$indices")
  if [ "${current:-0}" -ge $((limit / 8)) ]; then
    # On a nearly full disk, the new index is not allocated until there is space.
    request POST "$2/_rollover?wait_for_active_shards=0" >/dev/null && echo "rolled over $2" || status=1
  fi
}

# With a pattern, Elasticsearch would omit the failure stores' indices. The names end in a date and a
# generation, so each stream's newest index comes first.
indices=$(request GET "_cat/indices?h=index,pri.store.size&bytes=b&s=index:desc&expand_wildcards=all")
for entry in "command:$COMMAND_LOG_MB" "node:$NODE_LOG_MB" "audit:$AUDIT_LOG_MB"; do
  stream=logs-hypercache.${entry%:*}-default
  trim ".ds-$stream" "$stream" "${entry#*:}"
  trim ".fs-$stream" "$stream::failures" "$FAILURE_STORE_MB"
done
exit $status
