#!/usr/bin/env bash
# Pages that take long to make: each is made once a minute, however many ask for it at the same time.
set -euo pipefail
# shellcheck source=examples/shell/cache.sh
source "$(dirname "${BASH_SOURCE[0]}")/cache.sh"
keep_seconds=60
longest_rendering_seconds=10

# The page from the cache. If it is not there, one caller makes it and the others wait for it.
page() { # path
  local found
  while found=$(cache GET "page:$1") && [ -z "$found" ]; do
    if [ "$(cache SET "page-lock:$1" rendering NX EX "$longest_rendering_seconds")" = OK ]; then
      found=$(cache GET "page:$1") # perhaps another caller has made it since we looked
      [ -n "$found" ] || found=$(render "$1")
      cache SET "page:$1" "$found" EX "$keep_seconds" >/dev/null
      cache DEL "page-lock:$1" >/dev/null
      break
    fi
    sleep 0.02
  done
  echo "$found"
}

render() { # path
  echo "$1" >>"$rendered"
  sleep 0.1
  echo "<h1>$1</h1>"
}

rendered=$(mktemp)
trap 'rm -f "$rendered"' EXIT
cache DEL page:/shell >/dev/null
for _ in $(seq 20); do
  page /shell >/dev/null &
done
wait
echo "20 requests, rendered $(grep -c . "$rendered") time"
