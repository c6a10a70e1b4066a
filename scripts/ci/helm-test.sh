#!/usr/bin/env bash
# Checks the Helm chart without a Kubernetes cluster.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

case ${1:-} in
  "") ;;
  --help | -h) echo "Usage: helm-test.sh    Lints and renders the chart, and compares deploy/kubernetes with it."; exit 0 ;;
  *) echo "helm-test.sh: unknown argument $1 (see --help)" >&2; exit 2 ;;
esac
source scripts/ci/install-libraries.sh
python=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}/lint/helm")

scripts/generate/kubernetes-manifests.sh --check
install_python scripts/ci/helm-requirements.txt "$python"
"$python/bin/python" scripts/ci/helm_test.py
"$python/bin/python" scripts/ci/helm_upgrade_test.py
"$python/bin/python" scripts/ci/helm_leader_test.py
