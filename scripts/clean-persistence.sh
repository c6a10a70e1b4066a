#!/usr/bin/env bash
# Deletes what the nodes have stored: the data folders below ./data and the data volumes of the compose project.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=scripts/lib/portable.sh
. "$root/scripts/lib/portable.sh"
# shellcheck source=scripts/lib/require-docker.sh
. "$root/scripts/lib/require-docker.sh"

usage() {
  cat <<'HELP'
Usage: clean-persistence.sh [--all|--local|--docker] [--logs] [--dry-run] [--yes] [--help]

Deletes the nodes' persisted data. The nodes must be stopped.

  --all       both the local directories and the Docker volumes (default)
  --local     only the directories data/node-*
  --docker    only the nodes' Docker volumes
  --logs      also delete the nodes' logs
  --dry-run   list what would be deleted
  --yes       do not ask for confirmation

Without a terminal and with empty standard input, as in cron or CI, an explicit --all implies --yes.
HELP
}

all=false local=true docker=true logs=false dry_run=false yes=false
for argument in "$@"; do
  case $argument in
    --all) all=true ;;
    --local) docker=false ;;
    --docker) local=false ;;
    --logs) logs=true ;;
    --dry-run) dry_run=true ;;
    --yes | -y) yes=true ;;
    --help | -h) usage; exit 0 ;;
    *) echo "clean-persistence.sh: unknown argument $argument (see --help)" >&2; exit 2 ;;
  esac
done
if { ! $local && ! $docker; } || { $all && ! { $local && $docker; }; }; then
  echo "clean-persistence.sh: use only one of --all, --local and --docker" >&2
  exit 2
fi
cd "$root"

# The lock also reveals nodes that were started by hand. Without flock or perl, fall back to the PID in the lock file.
is_in_use() { # data directory
  [ -e "$1/node.lock" ] || return 1
  if can_lock; then
    if try_lock 9 9<"$1/node.lock"; then return 1; fi
  else
    kill -0 "$(cat "$1/node.lock")" 2>/dev/null
  fi
}

folders=() volumes=()
if $local; then
  for folder in data/node-*; do
    if is_in_use "$folder"; then
      echo "error: a running node is using $folder. Stop it first: scripts/build-and-run.sh stop" >&2
      exit 1
    fi
    if [ -d "$folder" ]; then folders+=("$folder"); fi
  done
  if $logs; then
    for folder in logs/node-*; do
      if [ -e "$folder" ]; then folders+=("$folder"); fi
    done
  fi
fi
# Nobody has to have Docker to clean up a node that ran without it.
if $docker && $local && ! docker_is_usable; then
  echo "Docker is not available; skipping its volumes." >&2
elif $docker; then
  require_docker
  if [ -n "$(docker compose ps --quiet --status running node-1 node-2 node-3)" ]; then
    echo "error: nodes are running in Docker. Stop them first: docker compose stop node-1 node-2 node-3" >&2
    exit 1
  fi
  names=(node-1-data node-2-data node-3-data)
  if $logs; then names+=(node-logs); fi
  read_lines volumes < <(project_volumes "${names[@]}")
fi

if [ ${#folders[@]} -eq 0 ] && [ ${#volumes[@]} -eq 0 ]; then
  echo "Nothing to delete."
  exit 0
fi
[ ${#folders[@]} -eq 0 ] || printf 'path    %s\n' "${folders[@]}"
[ ${#volumes[@]} -eq 0 ] || printf 'volume  %s\n' "${volumes[@]}"
if $dry_run; then
  echo "Dry run: nothing was deleted."
  exit 0
fi
if ! $yes; then
  if ! read -r -p "Delete all of this? [y/N] " answer && [ -z "$answer" ] && [ ! -t 0 ] && $all; then
    answer=y
  fi
  [ "$answer" = y ] || [ "$answer" = Y ] || { echo "Nothing was deleted."; exit 1; }
fi
[ ${#folders[@]} -eq 0 ] || rm -rf -- "${folders[@]}"
if [ ${#volumes[@]} -gt 0 ]; then
  services=(node-1 node-2 node-3)
  # Filebeat's container, running or not, holds the log volume.
  if $logs; then services+=(filebeat); fi
  docker compose rm --stop --force "${services[@]}" >/dev/null
  docker volume rm "${volumes[@]}" >/dev/null
fi
echo "Deleted."
