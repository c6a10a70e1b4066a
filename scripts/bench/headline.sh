#!/usr/bin/env bash
# Implements `scripts/bench.sh headline`: the README's figures, in one run of BINARY and LOADGEN.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

case ${1:-} in
  '') ;;
  --help | -h) echo "Usage: headline.sh    See scripts/bench.sh --help."; exit 0 ;;
  *) echo "bench.sh: headline takes no options (see --help)" >&2; exit 2 ;;
esac

measure() { # benchmark, option ...
  python3 "scripts/bench/$1_bench.py" --node "$BINARY" --loadgen "$LOADGEN" "${@:2}"
}
"$BINARY" --version
measure everyday
measure speed --pin 0/1 --rounds 7 --requests 200000 --redis
measure replicated --rounds 7 --requests 200000
measure compression --pin 0/1 --parts memory
scripts/bench/memory-per-key.sh
