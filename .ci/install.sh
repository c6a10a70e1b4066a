#!/usr/bin/env bash
# Installs the programs that the checks need and that are missing: from Debian if it has a suitable version, else from conda-forge.
# Programs from conda-forge are linked into DIRECTORY/bin, which the caller puts first on the PATH.
set -euo pipefail
tools=${1:?Usage: install.sh DIRECTORY}
mkdir -p "$tools/bin"

packages=()
need() { # command, Debian package
  command -v "$1" >/dev/null 2>&1 || packages+=("$2")
}
need redis-cli redis-tools
need redis-server redis-server
need promtool prometheus
need amtool prometheus-alertmanager
need shellcheck shellcheck
need curl curl
need jq jq
need openssl openssl
need tclsh tcl
need ip iproute2
need valgrind valgrind
need chromium chromium
need javac default-jdk-headless
need mvn maven
need sidekiq ruby-sidekiq
need systemd-analyze systemd
need mkfs.ext4 e2fsprogs
python3 -c 'import ensurepip' 2>/dev/null || packages+=(python3-venv)
if [ ${#packages[@]} -gt 0 ]; then
  echo "installing from Debian: ${packages[*]}"
  apt-get update -qq
  # Where there is an init system the packages' services start at once, and would take the ports that tests use.
  DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -y -qq --no-install-recommends "${packages[@]}" >/dev/null
fi

# Each package has its own prefix, and only the named programs are linked: Valkey must not shadow redis-server.
from_conda() { # package=version, program ...; with `suffix` set, it is appended to the prefix and to the links
  local package=$1 prefix=$tools/${1%%=*}${suffix:-} program
  shift
  command -v micromamba >/dev/null 2>&1 || { echo "error: installing $package needs micromamba" >&2; return 1; }
  echo "installing from conda-forge: $package"
  rm -rf "$prefix"
  micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "$package" >"$prefix.log" 2>&1 ||
    { tail -n 5 "$prefix.log" >&2; return 1; }
  for program in "$@"; do
    ln --symbolic --force "$prefix/bin/$program" "$tools/bin/$program${suffix:-}"
  done
}
at_least() { # version, command that prints its version
  local found
  found=$("${@:2}" 2>/dev/null | grep --only-matching --extended-regexp '[0-9]+\.[0-9]+' | sed -n 1p) || return 1
  printf '%s\n' "$1" "$found" | sort --version-sort --check=quiet
}

at_least 0.19 cargo-deny --version || from_conda cargo-deny=0.19 cargo-deny
[[ $(redis-server --version) == *" v=7.0."* ]] || from_conda redis-server=7.0 redis-server
{ at_least 20.19 node --version && at_least 10.0 npm --version; } || from_conda nodejs=22 node npm npx
at_least 1.26 go version || from_conda go-nocgo=1.26 go
# The differential and import tests run against these two.
[[ $(redis-server-8.8 --version 2>&1) == *" v=8.8."* ]] || suffix=-8.8 from_conda redis-server=8.8 redis-server
[[ $(valkey-server --version 2>&1) == *" v=9.1."* ]] || from_conda valkey-server=9.1 valkey-server
