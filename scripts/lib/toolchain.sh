# shellcheck shell=bash
# To be sourced, in the root of the repository: checks what a build needs.

# Exits with a list of what is missing and how to install it. Otherwise selects the Rust version named in Cargo.toml if
# rustup has it, because a newer one may have more lints.
require_toolchain() {
  local wanted found toolchain missing=''
  local build_tools='Debian, Ubuntu: apt install build-essential. Fedora: dnf install gcc make. macOS: xcode-select --install.'
  wanted=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
  if command -v rustup >/dev/null 2>&1 && [ -z "${RUSTUP_TOOLCHAIN:-}" ]; then
    toolchain=$(rustup toolchain list | awk -v wanted="$wanted" 'index($1, wanted) == 1 && !seen++ { print $1 }')
    [ -z "$toolchain" ] || export RUSTUP_TOOLCHAIN=$toolchain
  fi

  if ! command -v cargo >/dev/null 2>&1 || ! found=$(rustc --version 2>/dev/null); then
    missing+="error: Rust is not installed. Install $wanted or later from https://rustup.rs."$'\n'
  elif [ "$(cut -d . -f 2 <<<"$found")" -lt "$(cut -d . -f 2 <<<"$wanted")" ]; then
    missing+="error: $found is too old. Run: rustup toolchain install $wanted"$'\n'
  fi
  # CC may have arguments. A compiler without the C library's headers is of no use.
  if ! ${CC:-cc} -E - <<<'#include <stdlib.h>' >/dev/null 2>&1; then
    missing+="error: there is no working C compiler (${CC:-cc}). $build_tools"$'\n'
  fi
  command -v make >/dev/null 2>&1 || missing+="error: make is not installed. $build_tools"$'\n'
  [ -z "$missing" ] || { printf '%s' "$missing" >&2; exit 1; }
}
