#!/usr/bin/env bash
# Runs a Python file that imports scripts/harness.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

case ${1:---help} in
  --help | -h)
    cat <<'HELP'
Usage: python.sh [--with REQUIREMENTS] FILE [ARGUMENT ...]

Runs a Python file with redis-py installed, and with scripts/ and scripts/ci on the module search path, so that it
can import `harness`. Python's -c and -m also work.

  --with REQUIREMENTS   also install the libraries of this requirements file

The virtual environments are in target/python. Requires Python 3.14 or later (with venv), and flock.
HELP
    exit 0
    ;;
esac
# shellcheck source=scripts/ci/install-libraries.sh
source "$root/scripts/ci/install-libraries.sh"
lists=("$root/scripts/harness/requirements.txt") name=default
if [ "$1" = --with ]; then
  lists+=("$2") name=$(realpath --relative-to "$root" "$2" | tr / -)
  shift 2
fi
environment=$(cd "$root" && realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}/python/${name%.txt}")
mkdir -p "${environment%/*}"
{
  flock 9
  cat "${lists[@]}" >"$environment.txt"
  install_python "$environment.txt" "$environment" >&2 </dev/null
} 9>"$environment.lock"
export PYTHONPATH=$root/scripts:$root/scripts/ci PYTHONDONTWRITEBYTECODE=1
exec "$environment/bin/python" "$@"
