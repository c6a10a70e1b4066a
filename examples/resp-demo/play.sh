#!/usr/bin/env bash
# A tour of the cache with redis-cli: runs the commands of tour.txt, which has the replies as well, and prints what comes back.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

pipes=$(mktemp -d)
trap 'rm -rf "$pipes"' EXIT
mkfifo "$pipes/commands" "$pipes/replies"
redis-cli -u "${REDIS_URL:-redis://127.0.0.1:8080}" --no-raw <"$pipes/commands" >"$pipes/replies" 2>&1 &
exec 3>"$pipes/commands" 4<"$pipes/replies"
commands=3 replies=4

# A reply ends where that to an ECHO begins, but in a transaction, which would queue that: there each is one line.
queueing=false
show_reply() { # command
  local line end='"end of the reply"'
  if ! $queueing || [ "$1" = EXEC ]; then
    echo "ECHO $end" >&"$commands"
    while IFS= read -r -u "$replies" line && [ "$line" != "$end" ]; do echo "$line"; done
    queueing=false
  else
    IFS= read -r -u "$replies" line && echo "$line"
  fi
}

while IFS= read -r line; do
  case $line in
    '> '*)
      echo "$line"
      echo "${line#> }" >&"$commands"
      [ "$line" != '> MULTI' ] || queueing=true
      show_reply "${line#> }"
      ;;
    '' | '#'*) echo "$line" ;;
  esac
done <tour.txt
