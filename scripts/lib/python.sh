#!/usr/bin/env bash
# Runs a Python file that imports scripts/harness.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

case ${1:---help} in
  --help | -h)
    cat <<'HELP'
Usage: python.sh FILE [ARGUMENT ...]

Runs a Python file with redis-py installed, and with scripts/ on the module search path. The file can import
`harness`, and other scripts by their directory, such as `ci.search_node`. Python's -c and -m also work.

The virtual environment is target/harness. Requires Python 3.14 or later (with venv), and flock.
HELP
    exit 0
    ;;
esac
# shellcheck source=scripts/ci/install-libraries.sh
source "$root/scripts/ci/install-libraries.sh"
environment=$(cd "$root" && realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}/harness")
mkdir -p "$(dirname "$environment")"
{
  flock 9
  install_python "$root/scripts/harness/requirements.txt" "$environment" >&2 </dev/null
} 9>"$environment.lock"
export PYTHONPATH=$root/scripts PYTHONDONTWRITEBYTECODE=1
exec "$environment/bin/python" "$@"
