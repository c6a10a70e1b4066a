#!/usr/bin/env bash
# Lints Python and JavaScript.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

usage() {
  cat <<'HELP'
Usage: test.sh lint [--help]

Runs ruff on Python files, mypy on Python files that are not tests, and eslint on JavaScript files.
Files listed in scripts/lint/exempt.txt are not checked. The linters are installed in target/lint.

Requires Python 3.14 or later (with venv), and Node.js 26 or later with npm.
HELP
}

case ${1:-} in
  "") ;;
  --help | -h) usage; exit 0 ;;
  *) echo "test.sh lint: unknown argument $1 (see --help)" >&2; exit 2 ;;
esac
source scripts/ci/install-libraries.sh
tools=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}/lint")

python=() javascript=() failed=()
# Untracked files count, so that a new file is checked before it is committed.
listed=$(git -c core.quotePath=false ls-files --cached --others --exclude-standard '*.py' '*.js' '*.mjs' '*.cjs')
while read -r file; do
  if [ ! -f "$file" ] || grep --quiet --line-regexp --fixed-strings -- "$file" scripts/lint/exempt.txt; then
    continue
  fi
  case $file in
    *.py) python+=("$file") ;;
    *) javascript+=("$file") ;;
  esac
done <<<"$listed"
echo "linting ${#python[@]} Python and ${#javascript[@]} JavaScript files"

if [ ${#python[@]} -gt 0 ]; then
  install_python scripts/lint/requirements.txt "$tools/python"
  "$tools/python/bin/ruff" check --quiet --no-cache --output-format concise "${python[@]}" || failed+=(ruff)
  declare -A sources
  for file in "${python[@]}"; do
    case /$file in */tests/* | *_test.py | */test_*.py | */conftest.py) ;; *) sources[$(dirname "$file")]+=$file$'\n' ;; esac
  done
  # One directory at a time: scripts in different directories may have the same module name.
  for directory in "${!sources[@]}"; do
    mapfile -t files < <(printf %s "${sources[$directory]}")
    "$tools/python/bin/mypy" --no-error-summary --cache-dir "$tools/mypy-cache" "${files[@]}" || failed+=("mypy ($directory)")
  done
fi
if [ ${#javascript[@]} -gt 0 ]; then
  install_node scripts/lint "$tools/node"
  NODE_PATH=$tools/node/node_modules "$tools/node/node_modules/.bin/eslint" \
    --config scripts/lint/eslint.config.js --max-warnings 0 "${javascript[@]}" || failed+=(eslint)
fi
if [ ${#failed[@]} -gt 0 ]; then
  echo "failed: ${failed[*]}" >&2
  exit 1
fi
