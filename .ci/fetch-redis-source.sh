#!/usr/bin/env bash
# Fetches the source package of Redis 8.0 from Debian 13, for its test suite, and prints the path of the archive.
# On another distribution it runs in a Debian container. Fails if the mirror has no sources.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

home=${CARGO_TARGET_DIR:-$PWD/target}/redis-suite/debian
rm -rf "$home/source"
mkdir -p "$home/lists/partial" "$home/cache/archives/partial" "$home/source"

if ! grep -qx ID=debian /etc/os-release; then
  archive=$home/source/redis.tar.gz
  # shellcheck disable=SC2016 # the shell in the container expands it
  docker run --rm --interactive debian:trixie-slim bash -euc \
    'mkdir -p /work/.ci; cat >/work/.ci/fetch.sh; archive=$(bash /work/.ci/fetch.sh); cat "$archive"' <.ci/fetch-redis-source.sh >"$archive"
  echo "$archive"
  exit
fi

# A separate list with the machine's first Debian mirror, which leaves apt's configuration unchanged.
if [ -f /etc/apt/sources.list.d/debian.sources ]; then
  list=$home/sources.sources
  sed -e 's/^Types: .*/Types: deb-src/' -e 's/^Suites: .*/Suites: trixie/' -e '/^$/q' /etc/apt/sources.list.d/debian.sources >"$list"
else
  list=$home/sources.list
  awk '$1 == "deb" { print "deb-src", $2, "trixie main"; exit }' /etc/apt/sources.list >"$list"
fi

options=(
  -qq -o "Dir::Etc::sourcelist=$list" -o Dir::Etc::sourceparts=- -o "Dir::State::lists=$home/lists"
  -o "Dir::Cache=$home/cache" -o APT::Sandbox::User=root
)
apt-get "${options[@]}" update >&2
(cd "$home/source" && apt-get "${options[@]}" source --download-only --tar-only redis >&2)
archives=("$home"/source/redis_*.orig.tar.gz)
[ -f "${archives[0]}" ] || { echo "error: the source package contains no redis_*.orig.tar.gz" >&2; exit 1; }
echo "${archives[0]}"
