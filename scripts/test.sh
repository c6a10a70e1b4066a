#!/usr/bin/env bash
# Runs every check that needs no Docker daemon.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

usage() {
  cat <<'HELP'
Usage: test.sh [--quick] [--help]

Runs every check that needs no Docker daemon: formatting, lints, Rust tests, dashboards and alert
rules, real client libraries, the examples, and the commands in the documentation. Each check runs
once, with fixed seeds (see rust-tests.sh --help). The output ends with a list of skipped checks.

  --quick   run only the Rust checks: formatting, clippy, tests and rustdoc

Requires the Rust version named in Cargo.toml, curl, openssl and redis-cli. A check that needs
another missing program (cargo-deny, shellcheck, prometheus, promtool, amtool, python3, node, go,
java, chromium, redis-server) is skipped. In CI (CI=true) it fails instead.
HELP
}

quick=false
for argument in "$@"; do
  case $argument in
    --quick) quick=true ;;
    --help | -h) usage; exit 0 ;;
    *) echo "test.sh: unknown argument $argument (see --help)" >&2; exit 2 ;;
  esac
done

# The lints are those of one compiler: a newer one may have more.
pinned=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
if command -v rustup >/dev/null 2>&1 && [ -z "${RUSTUP_TOOLCHAIN:-}" ]; then
  toolchain=$(rustup toolchain list | awk -v pinned="$pinned" 'index($1, pinned) == 1 { print $1; exit }')
  [ -z "$toolchain" ] || export RUSTUP_TOOLCHAIN=$toolchain
fi

source scripts/ci/checks.sh
list_skips_at_exit

if ! $quick && have python3 "paths of the scripts"; then
  step "paths of the scripts"
  python3 scripts/ci/layout_test.py
fi

step "formatting ($(rustc --version))"
cargo fmt --all --check
step "clippy"
cargo clippy --workspace --all-targets --locked --quiet -- --deny warnings
step "Rust tests"
scripts/rust-tests.sh
step "rustdoc"
RUSTDOCFLAGS="--deny warnings" cargo doc --workspace --no-deps --locked --quiet
if $quick; then
  skip "all checks but those of Rust" "--quick"
  exit 0
fi

step "recipes for contributors"
if have python3 "recipes for contributors"; then
  python3 scripts/ci/recipes_test.py
fi

step "dependencies: licences, bans, sources and advisories"
if have cargo-deny "dependencies"; then
  # Duplicate versions are warnings only, and their report is long.
  cargo deny --locked check --allow duplicate licenses bans sources
  if timeout 2m cargo deny fetch db >/dev/null 2>&1; then
    cargo deny --locked check advisories
  else
    skip "security advisories of dependencies" "the RustSec database cannot be fetched"
  fi
fi

step "shell, Python and JavaScript lints"
if have shellcheck "shell lints"; then
  git ls-files '*.sh' '.ci/run' | xargs shellcheck --external-sources
fi
scripts/lint.sh
if have python3 "tests of the linters" && have npm "tests of the linters"; then
  scripts/ci/checks-test.sh
fi

step "dashboards, alert rules and component configuration"
if have python3 "tests of the Python scripts"; then
  python3 scripts/check_dashboards_test.py
  python3 scripts/check_log_fields_test.py
  python3 scripts/redis_suite_report_test.py
fi
if have python3 "dashboard types" && have npm "dashboard types"; then
  within 10m python3 scripts/dashboard_types_test.py
fi
if have promtool "Prometheus rules"; then
  promtool check config --syntax-only prometheus/prometheus.yml
  promtool check rules prometheus/rules/*.yml
  promtool test rules prometheus/tests/*.yml
fi
if have amtool "Alertmanager configuration"; then
  amtool check-config prometheus/alertmanager.yml >/dev/null
fi
if docker compose version >/dev/null 2>&1; then
  docker compose config --quiet
  docker compose --file docker-compose.logging.yml config --quiet
  docker compose --profile load config --quiet
  python3 scripts/ci/compose_test.py
else
  skip "compose files" "docker compose is not installed"
fi

step "client libraries and applications"
within 30m scripts/compat.sh
step "examples"
within 20m scripts/examples.sh

step "commands in the documentation"
if have python3 "documented commands" && have redis-cli "documented commands" && have redis-server "documented commands"; then
  within 20m python3 scripts/ci/documents_test.py
fi

step "operations scripts"
if unshare --net true 2>/dev/null || unshare --net --map-root-user true 2>/dev/null || [ "${CI:-}" = true ]; then
  if have python3 "operations scripts" && have redis-cli "operations scripts" && have ip "operations scripts"; then
    within 15m python3 scripts/ci/operations_test.py
  fi
else
  skip "operations scripts" "this user cannot create a network namespace"
fi

step "Kubernetes manifests and the Debian package"
if [ "$(id -u)" = 0 ] && command -v dpkg-deb >/dev/null 2>&1; then
  within 20m scripts/deploy-test.sh
else
  skip "Kubernetes manifests and the Debian package" "requires root on Debian"
fi

step "dashboards and alerts against running nodes"
if have python3 "alert drill" && have prometheus "alert drill"; then
  within 20m scripts/alert-drill.sh
fi

step "hit ratios"
if have python3 "hit ratios" && have redis-server "hit ratios"; then
  (
    . scripts/lib/debug-build.sh
    BINARY=$node within 20m scripts/hit-ratio.sh --smoke
  )
fi
