#!/usr/bin/env bash
# Tests the Kubernetes manifests, the Helm chart, and the Debian package with its systemd unit.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

usage() {
  cat <<'HELP'
Usage: test.sh deploy-test [--help]

Validates the Kubernetes manifests and the rendered Helm chart against their schemas, checks the
chart's configuration file, and starts nodes as the manifests specify.
Then builds the Debian package and installs, checks and purges it in a private overlay of this
machine's file system, and follows docs/multi-host.md on three such overlays.
Uses a debug build unless $BINARY names a binary.

Requires root, cargo, python3 (with venv), helm, openssl, ip, unshare, dpkg-deb and systemd-analyze.
HELP
}

for argument in "$@"; do
  case $argument in
    --help | -h) usage; exit 0 ;;
    *) echo "test.sh deploy-test: unknown argument $argument (see --help)" >&2; exit 2 ;;
  esac
done
[ "$(id -u)" = 0 ] || { echo "error: this script must run as root" >&2; exit 1; }

source scripts/ci/client-libraries.sh
own_folder deploy

install_python deploy/kubernetes/requirements.txt "$home/kubernetes"
"$home/kubernetes/bin/kubernetes-validate" --strict deploy/kubernetes/{services,nodes,disruption}.yaml
helm template cache deploy/helm/hypercache --values deploy/helm/test-values.yaml \
  --set auth.existingSecret=,auth.password=password,cluster.existingSecret=mine --output-dir "$folder" >"$folder/helm" 2>&1 ||
  { cat "$folder/helm"; exit 1; }
chart=$folder/hypercache/templates
"$home/kubernetes/bin/kubernetes-validate" --strict "$chart"/{secret,configmap,services,nodes,disruption,zone-access}.yaml
# The server must accept the chart's configuration, which names files in /run/secrets.
sed '1,/^  config.yaml: |$/d' "$chart/configmap.yaml" >"$folder/config.yaml"
scripts/certs.sh --folder "$folder/certs" tls >/dev/null
# shellcheck disable=SC2016 # the inner shell expands it
unshare --mount sh -euc '
  mount -t tmpfs tmpfs /run
  mkdir -p /run/secrets/hypercache
  cp -r "$1/certs" /run/secrets/hypercache-tls
  echo a-secret-for-this-test | tee /run/secrets/hypercache/password >/run/secrets/hypercache/cluster-secret
  sed -i "s/^    cluster:$/&\n      announce: { host: pod }/" "$1/config.yaml"
  "$2" check-config "$1/config.yaml"
' - "$folder" "$node"
scripts/lib/python.sh --with scripts/ci/helm-requirements.txt scripts/ci/kubernetes_test.py "$node" >"$folder/pods" ||
  { cat "$folder/pods"; exit 1; }
grep ' formed a cluster in ' "$folder/pods"

package=$(BINARY=$node scripts/debian-package.sh --output "$folder")
# What the package changes lies in the memory over the machine's own files, and goes with the last process.
mkdir "$folder/root"
# shellcheck disable=SC2016 # the inner shell expands it
unshare --mount sh -euc '
  mount -t tmpfs tmpfs "$1"
  mkdir "$1/changes" "$1/work" "$1/root"
  mount -t overlay overlay -o "lowerdir=/,upperdir=$1/changes,workdir=$1/work" "$1/root"
  cp "$2" "$1/root/hypercache.deb"
  mount -t tmpfs tmpfs "$1/root/run"
  exec chroot "$1/root" sh -euc "$3"
' - "$folder/root" "$package" '
  dpkg --install /hypercache.deb >/dev/null
  systemd-analyze verify /usr/lib/systemd/system/hypercache.service
  setpriv --reuid=hypercache --regid=hypercache --clear-groups /usr/bin/hypercache check-config /etc/hypercache/config.yaml
  [ "$(stat --format %U:%a /var/lib/hypercache)" = hypercache:750 ]
  dpkg --purge hypercache >/dev/null
  [ ! -e /var/lib/hypercache ]
  [ ! -e /etc/hypercache ]
'
echo "the Debian package installs and purges cleanly"
unshare --net --pid --mount --fork --kill-child --mount-proc python3 scripts/ci/multi_host_test.py "$package" "$folder/root"
