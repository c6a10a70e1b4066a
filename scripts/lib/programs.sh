# shellcheck shell=bash
# To be sourced, in the root of the repository: sets `node` and `loadgen` to BINARY and LOADGEN, or else builds them with the
# Cargo profile in `profile` (default: dev). Unsets the variables that would configure a node.

for variable in $(compgen -e | grep -E '^(HYPERCACHE|OTEL)_' || true); do
  unset "$variable"
done
target=${CARGO_TARGET_DIR:-$PWD/target}
[[ $target == /* ]] || target=$PWD/$target
built=$target/${profile:-dev}
[ "${profile:-dev}" != dev ] || built=$target/debug
if [ -z "${BINARY:-}" ] || [ -z "${LOADGEN:-}" ]; then
  # An example brings in the dev-dependencies, so that a debug build is the one that `cargo test` makes.
  [ "${profile:-dev}" != dev ] || with_example=yes
  cargo build --quiet --locked --profile "${profile:-dev}" --bin hypercache --bin loadgen ${with_example:+--example=span_sink}
fi
# shellcheck disable=SC2034 # who sources this uses them
node=${BINARY:-$built/hypercache} loadgen=${LOADGEN:-$built/loadgen}
