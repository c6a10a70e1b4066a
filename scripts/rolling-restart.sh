#!/usr/bin/env bash
# Restarts all nodes of a running cluster, one after the other, so that clients can go on.
set -euo pipefail
scripts=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)

usage() {
  cat <<'HELP'
Usage: rolling-restart.sh [--limit SECONDS] [--password-file FILE] [URL=COMMAND ...] [--help]

Restarts the nodes of a cluster one at a time. Before each restart, every node must report a healthy
cluster with all replicas in sync. If the cluster does not recover in time, the script leaves the
remaining nodes running and exits with status 1.

  URL=COMMAND            a node's HTTP address and the command that restarts it. List every node.
                         The default is the three nodes of docker-compose.yml.
  --limit SECONDS        timeout for each node (default: 300)
  --password-file FILE   file that contains the client password. The default for the nodes of
                         docker-compose.yml is the password that they were started with.

Examples of URL=COMMAND:
  'http://10.0.0.1:9080=ssh 10.0.0.1 systemctl restart hypercache'
  'http://127.0.0.1:9080=kill 4711'    (if a supervisor restarts the process)

Requires python3, and Docker Compose for the default nodes.
HELP
}

options=() nodes=()
while [ $# -gt 0 ]; do
  case $1 in
    --help | -h) usage; exit 0 ;;
    --limit | --password-file)
      [ $# -gt 1 ] || { echo "rolling-restart.sh: $1 needs a value (see --help)" >&2; exit 2; }
      options+=("$1" "$2")
      shift
      ;;
    --*) echo "rolling-restart.sh: unknown argument $1 (see --help)" >&2; exit 2 ;;
    *) nodes+=("$1") ;;
  esac
  shift
done
command -v python3 >/dev/null 2>&1 || { echo "error: python3 is not installed" >&2; exit 1; }
if [ ${#nodes[@]} -eq 0 ]; then
  # shellcheck source=scripts/lib/require-docker.sh
  . "$scripts/lib/require-docker.sh"
  require_docker
  cd "$scripts/.."
  for service in node-1 node-2 node-3; do
    address=$(published_address "$service" 9080)
    nodes+=("http://$address=docker compose restart $service")
  done
  if [[ " ${options[*]+${options[*]}} " != *" --password-file "* ]]; then
    password=$(node_password node-1)
    if [ -n "$password" ]; then
      exec 3< <(printf %s "$password")
      options+=(--password-file /dev/fd/3)
    fi
  fi
fi
PYTHONPATH=$scripts exec python3 "$scripts/lib/rolling_restart.py" ${options[@]+"${options[@]}"} "${nodes[@]}"
