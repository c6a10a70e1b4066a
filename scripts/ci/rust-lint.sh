#!/usr/bin/env bash
# Lints the Rust code.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

case ${1:-} in
  "") ;;
  --help | -h) echo "Usage: rust-lint.sh    Runs rustfmt and clippy. A warning is an error."; exit 0 ;;
  *) echo "rust-lint.sh: unknown argument $1 (see --help)" >&2; exit 2 ;;
esac

cargo fmt --all --check
# --all-targets leaves out the test targets that `cargo test` does not run.
cargo clippy --workspace --locked --quiet --all-targets -- --deny warnings
cargo clippy --workspace --locked --quiet --test '*' -- --deny warnings

# What `cargo build --release` compiles: the default members, without dev-dependencies.
shipped=$(cargo tree --locked --edges normal --prefix none --format '{p} {f}')
grep -q '^tokio v' <<<"$shipped"
if grep -E '^hypercache-(fixtures|test-support|workspace-hack) |^tokio v.*test-util' <<<"$shipped"; then
  echo "error: a release build would contain this test code" >&2
  exit 1
fi
