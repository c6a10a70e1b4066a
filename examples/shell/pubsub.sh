#!/usr/bin/env bash
# Messages to everybody who listens at the moment.
set -euo pipefail
# shellcheck source=examples/shell/cache.sh
source "$(dirname "${BASH_SOURCE[0]}")/cache.sh"

exec 3< <(exec redis-cli -u "${REDIS_URL:-redis://127.0.0.1:8080}" SUBSCRIBE news:shell)
listener=$!
trap 'kill "$listener" 2>/dev/null || true' EXIT

# Each message is three lines: what it is, the channel, and the text. The first one says that from here on nothing is missed.
read -r -u 3 _ && read -r -u 3 _ && read -r -u 3 _
cache PUBLISH news:shell "the shop is open" >/dev/null
cache PUBLISH news:shell "the shop is closed" >/dev/null
while read -r -u 3 _ && read -r -u 3 _ && read -r -u 3 text; do
  echo "news: $text"
  [[ $text != *closed ]] || break
done
