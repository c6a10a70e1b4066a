#!/usr/bin/env bash
# Opens every dashboard of a running Grafana in a browser, during the load generator's tour.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

usage() {
  cat <<'HELP'
Usage: test.sh dashboards URL [--minutes N] [--help]

Watches the overview at 1440 by 900 pixels for a round of the tour, and then opens every dashboard. Fails on
a panel error, on a panel that is empty although the tour has data for it, on text that is cut off, and if the
overview does not name each culprit. Start the stack with `docker compose --profile load up -d`, and pass
http://localhost:3000. The screenshots stay in target/dashboards.

  --minutes N   how long to watch (default: 13); 0 if the tour has already run for a round

GRAFANA_ADMIN_PASSWORD is the password of admin (default: admin123). Requires chromium, and Node.js 26 with npm.
HELP
}

case ${1:-} in
  --help | -h) usage; exit 0 ;;
  http://* | https://*) ;;
  *) echo "test.sh dashboards: the first argument is the URL of Grafana (see --help)" >&2; exit 2 ;;
esac
CHROMIUM=${CHROMIUM:-$(command -v chromium)} || { echo "error: chromium is not installed" >&2; exit 1; }
target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
source scripts/ci/install-libraries.sh
install_node scripts/ci/grafana "$target/grafana"
rm -rf "$target/dashboards"
CHROMIUM=$CHROMIUM NODE_PATH=$target/grafana/node_modules exec node scripts/ci/grafana/dashboards.js --screenshots "$target/dashboards" "$@"
