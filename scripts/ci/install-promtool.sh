#!/usr/bin/env bash
# Installs the promtool of the major version that docker-compose.yml runs. Debian 12 has version 2.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

usage() {
  cat <<'HELP'
Usage: install-promtool.sh FILE

Writes promtool to FILE, unless FILE already has the major version that docker-compose.yml runs.
On Debian it is unpacked from the package in unstable, without changing the system's packages or
sources. Elsewhere it is copied from the Prometheus image, which requires Docker.
HELP
}

case ${1:-} in
  --help | -h) usage; exit 0 ;;
  '' | -*) usage >&2; exit 2 ;;
esac
file=$1
image=$(sed -n 's|^ *image: \(prom/prometheus:.*\)$|\1|p' "$root/docker-compose.yml")
version=${image##*:v}
is_suitable() { [[ $("$1" --version 2>&1) == *"version ${version%%.*}."* ]]; }
if is_suitable "$file"; then exit 0; fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# shellcheck disable=SC2016 # apt expands it
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' 2>/dev/null | sed -n 1p) || mirror=''
mkdir -p "$work/lists/partial" "$work/usr/bin"
if [ -n "$mirror" ]; then
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg target=Packages] $mirror sid main" >"$work/sources.list"
  apt=(apt-get -qq -o "Dir::Etc::sourcelist=$work/sources.list" -o Dir::Etc::sourceparts=-
    -o "Dir::State::lists=$work/lists" -o "Dir::Cache=$work")
  "${apt[@]}" update
  (cd "$work" && "${apt[@]}" download promtool/sid)
  dpkg-deb --extract "$work"/promtool_*.deb "$work"
else
  docker run --rm --entrypoint cat "$image" /bin/promtool >"$work/usr/bin/promtool"
  chmod +x "$work/usr/bin/promtool"
fi
if ! is_suitable "$work/usr/bin/promtool"; then
  echo "error: expected promtool ${version%%.*}, got: $("$work/usr/bin/promtool" --version 2>&1)" >&2
  exit 1
fi
install -D "$work/usr/bin/promtool" "$file"
