#!/usr/bin/env bash
# Makes a Debian package of the node.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

usage() {
  cat <<'HELP'
Usage: debian-package.sh [--output DIR] [--help]

Builds hypercache_<version>_<architecture>.deb with the server, the systemd unit, a configuration
file in /etc/hypercache, bash completions and the configuration reference.

  --output DIR   output directory (default: the repository root)

The script makes a dist build unless $BINARY names a binary. The package installs on the Debian
release that built it and on later ones. Requires dpkg-deb.

  sudo apt install ./hypercache_0.6.0_amd64.deb
HELP
}

output=$PWD
while [ $# -gt 0 ]; do
  case $1 in
    --output) output=$(mkdir -p "${2:?--output requires a directory}" && cd "$2" && pwd); shift 2 ;;
    --help | -h) usage; exit 0 ;;
    *) echo "debian-package.sh: unknown argument $1 (see --help)" >&2; exit 2 ;;
  esac
done
command -v dpkg-deb >/dev/null || { echo "debian-package.sh: dpkg-deb is not installed" >&2; exit 1; }

binary=${BINARY:-}
if [ -z "$binary" ]; then
  cargo build --profile dist --locked --bin hypercache
  binary=${CARGO_TARGET_DIR:-target}/dist/hypercache
fi

# The package's directories and files get these modes.
umask 022
source scripts/lib/own-processes.sh
own_folder package
root=$folder/root
install -D -m 0755 "$binary" "$root/usr/bin/hypercache"
strip --strip-debug "$root/usr/bin/hypercache" 2>/dev/null || true
install -D -m 0644 deploy/systemd/hypercache.service "$root/usr/lib/systemd/system/hypercache.service"
install -D -m 0644 deploy/debian/config.yaml "$root/etc/hypercache/config.yaml"
install -D -m 0644 docs/reference/configuration.md "$root/usr/share/doc/hypercache/configuration.md"
install -D -m 0644 LICENSE "$root/usr/share/doc/hypercache/copyright"
mkdir -p "$root/usr/share/bash-completion/completions"
"$binary" completions bash >"$root/usr/share/bash-completion/completions/hypercache"

version=$("$binary" --version | cut -d ' ' -f 2)
architecture=$(dpkg --print-architecture)
libc=$(dpkg-query --show --showformat '${Version}' libc6 | sed 's/-.*//')
mkdir "$root/DEBIAN"
{
  cat deploy/debian/control
  echo "Version: $version"
  echo "Architecture: $architecture"
  echo "Depends: adduser, libc6 (>= $libc), libgcc-s1"
  echo "Installed-Size: $(du --summarize --apparent-size "$root" | cut -f 1)"
} >"$root/DEBIAN/control"
echo /etc/hypercache/config.yaml >"$root/DEBIAN/conffiles"
install -m 0755 deploy/debian/postinst deploy/debian/prerm deploy/debian/postrm "$root/DEBIAN"

package=$output/hypercache_${version}_$architecture.deb
dpkg-deb --build --root-owner-group "$root" "$package" >/dev/null
echo "$package"
