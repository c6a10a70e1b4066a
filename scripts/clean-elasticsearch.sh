#!/usr/bin/env bash
# Deletes HyperCache's log data streams from Elasticsearch. Templates and the lifecycle policy stay.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=scripts/lib/portable.sh
. "$root/scripts/lib/portable.sh"
# shellcheck source=scripts/lib/require-docker.sh
. "$root/scripts/lib/require-docker.sh"

usage() {
  cat <<'HELP'
Usage: clean-elasticsearch.sh [--url URL] [--dry-run] [--yes] [--help]

Deletes HyperCache's log data streams. The templates and the lifecycle policy are kept.

  --url URL   Elasticsearch URL (default: $ELASTICSEARCH_URL, or localhost with ELASTICSEARCH_PORT
              of .env or 9200)
  --dry-run   list the data streams without deleting them
  --yes       do not ask for confirmation

Without a terminal and with empty standard input, as in cron or CI, --yes is implied. New log lines
recreate the data streams. Filebeat does not resend lines that it has already shipped.
HELP
}

url=${ELASTICSEARCH_URL:-} port='' dry_run=false yes=false
while [ $# -gt 0 ]; do
  case $1 in
    --url) url=${2:?--url requires a value}; shift 2 ;;
    --dry-run) dry_run=true; shift ;;
    --yes | -y) yes=true; shift ;;
    --help | -h) usage; exit 0 ;;
    *) echo "clean-elasticsearch.sh: unknown argument $1 (see --help)" >&2; exit 2 ;;
  esac
done
if [ -z "$url" ] && docker compose version >/dev/null 2>&1; then
  port=$(cd "$root" && docker compose config | host_ports | sed -n 's/^elasticsearch 9200 //p')
fi
url=${url:-http://localhost:${port:-9200}}
url=${url%/}
command -v curl >/dev/null 2>&1 || { echo "error: curl is not installed." >&2; exit 3; }

if ! answer=$(curl -fsS --max-time 10 "$url/_data_stream/logs-hypercache.*?filter_path=data_streams.name" 2>&1); then
  echo "error: cannot list the data streams at $url: $answer" >&2
  echo "       To start Elasticsearch: scripts/start-system.sh --monitor" >&2
  exit 1
fi
# Each by its name: a wildcard in a deletion can be switched off in Elasticsearch.
streams=()
read_lines streams < <(grep -oE 'logs-hypercache\.[A-Za-z0-9_.-]+' <<<"$answer" | sort -u)
if [ ${#streams[@]} -eq 0 ]; then
  echo "Nothing to delete."
  exit 0
fi
printf 'data stream  %s\n' "${streams[@]}"
if $dry_run; then
  echo "Dry run: nothing was deleted."
  exit 0
fi
if ! $yes; then
  if ! read -r -p "Delete these data streams? [y/N] " reply && [ -z "$reply" ] && [ ! -t 0 ]; then
    reply=y
  fi
  [ "$reply" = y ] || [ "$reply" = Y ] || { echo "Nothing was deleted."; exit 1; }
fi
for stream in "${streams[@]}"; do
  curl -fsS --max-time 60 -o /dev/null -X DELETE "$url/_data_stream/$stream"
done
echo "Deleted."
