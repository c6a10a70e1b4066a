# shellcheck shell=bash
# To be sourced: what a suite can need, and where it comes from. A need is a program's name unless is_available lists it.

has_version() { # version, server program
  [[ $("$2" --version 2>&1) == *" v=$1."* ]]
}

at_least() { # version, command that prints its version
  local found
  found=$("${@:2}" 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)?' | sed -n 1p) || return 1
  printf '%s\n' "$1" "$found" | sort -V -C
}

is_available() { # need
  case $1 in
    # run-suites.sh makes the release build and the image.
    release) true ;;
    image) docker info ;;
    compose) docker compose version ;;
    root) [ "$(id -u)" = 0 ] ;;
    venv) python3 -c 'import ensurepip, venv' ;;
    nchan) [ -f /usr/lib/nginx/modules/ngx_nchan_module.so ] ;;
    redis-7.0) has_version 7.0 "${REDIS_SERVER:-redis-server}" ;;
    redis-8.8) has_version 8.8 "${REDIS8_SERVER:-redis-server-8.8}" ;;
    valkey-9.1) has_version 9.1 "${VALKEY_SERVER:-valkey-server}" ;;
    cargo-deny) at_least 0.19 cargo-deny --version ;;
    promtool-3) at_least 3.0 promtool --version ;;
    # As in .python-version: orjson, which the search clients need, has no build for 3.15.
    python3) at_least 3.14 python3 --version ;;
    node) at_least 26 node --version ;;
    npm) at_least 11 npm --version ;;
    go) at_least 1.27 go version ;;
    javac) at_least 25 javac --version ;;
    mvn) at_least 3.10 mvn --batch-mode --version ;;
    *) command -v "$1" ;;
  esac >/dev/null 2>&1
}

# Prints "debian PACKAGE", "conda-forge PACKAGE PROGRAM[:LINK] ...", "crates.io CRATE", or nothing if no package provides
# the need.
package_of() { # need
  case $1 in
    release | image | compose | root | micromamba | apt-get | promtool-3 | mvn) ;;
    redis-8.8) echo conda-forge redis-server=8.8 redis-server:redis-server-8.8 ;;
    valkey-9.1) echo conda-forge valkey-server=9.1 valkey-server ;;
    cargo-deny) echo conda-forge cargo-deny=0.19 cargo-deny ;;
    python3 | venv) echo conda-forge python=3.14 python3 ;;
    javac) echo conda-forge openjdk=25 javac java ;;
    node | npm) echo conda-forge nodejs=26 node npm npx ;;
    go) echo conda-forge go-nocgo=1.27 go ;;
    weed) echo conda-forge seaweedfs=4.18 weed ;;
    helm) echo conda-forge kubernetes-helm=4 helm ;;
    actionlint) echo conda-forge actionlint actionlint ;;
    cargo-hakari) echo crates.io cargo-hakari ;;
    redis-7.0) echo debian redis-server ;;
    redis-cli | redis-benchmark) echo debian redis-tools ;;
    perf) echo debian linux-perf ;;
    promtool) echo debian prometheus ;;
    amtool) echo debian prometheus-alertmanager ;;
    bsdtar) echo debian libarchive-tools ;;
    tclsh) echo debian tcl ;;
    ip) echo debian iproute2 ;;
    nchan) echo debian libnginx-mod-nchan ;;
    sidekiq) echo debian ruby-sidekiq ;;
    systemd-analyze) echo debian systemd ;;
    mkfs.ext4) echo debian e2fsprogs ;;
    dpkg-deb) echo debian dpkg ;;
    pip) echo debian python3-pip ;;
    *) echo debian "$1" ;;
  esac
}

how_to_get() { # need
  local origin package
  read -r origin package _ <<<"$(package_of "$1")"
  case $1 in
    image) echo "a running Docker Engine" ;;
    promtool-3) echo "promtool 3 (scripts/ci/install-promtool.sh)" ;;
    mvn) echo "Maven 3.10 or later (https://maven.apache.org/install.html)" ;;
    compose) echo "Docker Compose v2" ;;
    redis-8.8) echo "Redis 8.8 ($origin: $package), as redis-server-8.8 or in REDIS8_SERVER" ;;
    *) echo "$1${origin:+ ($origin: $package)}" ;;
  esac
}

# Prints a line for each of these needs that is not met.
missing_of() { # "need ..."
  local need
  for need in $1; do is_available "$need" || echo "missing: $(how_to_get "$need")"; done
}
