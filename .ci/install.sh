#!/usr/bin/env bash
# Installs the missing programs among these needs, from Debian or conda-forge as scripts/ci/requirements.sh says.
# Programs from conda-forge are linked into DIRECTORY/bin, which the caller puts first on the PATH.
set -euo pipefail
tools=$(realpath --canonicalize-missing "${1:?Usage: install.sh DIRECTORY "NEED ..."}")
mkdir -p "$tools/bin"
cd "$(dirname "${BASH_SOURCE[0]}")/.."
source scripts/ci/requirements.sh

# Each package has its own prefix, and only the named programs are linked: Valkey must not shadow redis-server.
from_conda() { # package=version, program[:link] ...
  local package=$1 prefix=$tools/${1/=/-} program
  shift
  command -v micromamba >/dev/null 2>&1 || { echo "error: installing $package needs micromamba" >&2; return 1; }
  echo "installing from conda-forge: $package"
  rm -rf "$prefix"
  micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "$package" >"$prefix.log" 2>&1 ||
    { tail -n 5 "$prefix.log" >&2; return 1; }
  for program in "$@"; do
    ln --symbolic --force "$prefix/bin/${program%:*}" "$tools/bin/${program#*:}"
  done
  hash -r
}

packages=()
for need in $2; do
  ! is_available "$need" || continue
  read -r -a package <<<"$(package_of "$need")"
  case ${package[0]:-} in
    debian) packages+=("${package[1]}") ;;
    conda-forge) from_conda "${package[@]:1}" ;;
    crates.io) cargo install --quiet --locked --debug --root "$tools" --target-dir "$tools/build" "${package[1]}" ;;
  esac
done
if [ ${#packages[@]} -gt 0 ]; then
  echo "installing from Debian: ${packages[*]}"
  apt-get update -qq
  # RUNLEVEL keeps the packages' services from starting and taking ports that tests use.
  DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -y -qq --no-install-recommends "${packages[@]}" >/dev/null
fi
# Debian 13 has a later version.
[[ $2 != *redis-7.0* ]] || is_available redis-7.0 || from_conda redis-server=7.0 redis-server
[[ $2 != *promtool-3* ]] || is_available promtool-3 || scripts/ci/install-promtool.sh "$tools/bin/promtool"
