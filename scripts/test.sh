#!/usr/bin/env bash
# Runs every check that needs no Docker daemon.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

usage() {
  cat <<'HELP'
Usage: test.sh [--quick] [--help]

Runs every check that needs no Docker daemon: formatting, lints, Rust tests, dashboards and alert
rules, real client libraries, the examples, and the commands in the documentation. Each check runs
once, with fixed seeds (see rust-tests.sh --help), and prints its duration. Some run in the
background, and print their output later. The output ends with a list of skipped checks.

  --quick   run only the Rust checks: formatting, clippy, tests and rustdoc

Requires the Rust version named in Cargo.toml, curl, openssl and redis-cli. A check that needs
another missing program (cargo-deny, shellcheck, prometheus, promtool, amtool, python3, node, go,
java, ruby, chromium, redis-server) is skipped. In CI (CI=true) it fails instead.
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
if $quick; then
  step "rustdoc"
  RUSTDOCFLAGS="--deny warnings" cargo doc --workspace --no-deps --locked --quiet
  skip "all checks but those of Rust" "--quick"
  exit 0
fi

# Built once, because a cargo command in the background would hold the lock that each check's build waits for.
# shellcheck source=scripts/lib/debug-build.sh
. scripts/lib/debug-build.sh
export BINARY=$node LOADGEN=$loadgen
# With the lowest priority, these use the CPU time that the following steps leave while they wait.
in_background "static checks" 40m nice -n 19 scripts/ci/static-checks.sh

step "client libraries and applications"
within 30m scripts/compat.sh
step "examples"
within 20m scripts/examples.sh

# Without other load, because it compares latencies with a client's.
step "telemetry against a client's measurements"
if have python3 "telemetry reconciliation" && have prometheus "telemetry reconciliation"; then
  within 15m scripts/telemetry-test.sh
fi

# The documented commands, the operations scripts and the deployment run their nodes in network namespaces of their own, so no
# port can collide with a drill's.
if have python3 "documented commands" && have redis-cli "documented commands" && have redis-server "documented commands"; then
  in_background "commands in the documentation" 20m python3 scripts/ci/documents_test.py
fi
# Its scrapes time out after a second, so little may run beside it.
step "dashboards and alerts against running nodes"
if have python3 "alert drill" && have prometheus "alert drill"; then
  within 20m scripts/alert-drill.sh
fi

if have python3 "diagnosis drill"; then
  in_background "DIAGNOSE against planted incidents" 15m scripts/diagnose-drill.sh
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

await_background

# Alone, because the LRU clock of Redis makes its hit ratio depend on the request rate.
step "hit ratios"
if have python3 "hit ratios" && have redis-server "hit ratios"; then
  within 20m scripts/hit-ratio.sh --smoke
fi
