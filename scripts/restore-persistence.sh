#!/usr/bin/env bash
# Restores an archive into running nodes with `hypercache restore`, or into stopped ones with `hypercache archive restore`.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=scripts/lib/run-cli.sh
. "$root/scripts/lib/run-cli.sh"

usage() {
  cat <<'HELP'
Usage: restore-persistence.sh FILE [--running|--url URL] [--user NAME] [--password-file FILE]
                              [--store STORE]... [--merge [--overwrite] [--match PATTERN]...]
                              [--allow-partial] [--local|--docker|--data-dir DIR] [--persistent-only]
                              [--force|--replace] [--dry-run] [--help]

Restores an archive made by backup-persistence.sh or `hypercache backup`, or by `tar -czf FILE data/`
while the nodes were stopped. The whole archive is verified before anything is changed.

Into running nodes, with `hypercache restore`. The cluster can have any size. If it has keys, use
--merge or --replace.

  --running             use the nodes of docker-compose.yml, or else those on localhost ports 9080
                        to 9082 (implied for a .hcb archive, and by --merge and --allow-partial)
  --url URL             use the node at this HTTP address
  --user NAME           user to authenticate as (default: default)
  --password-file FILE  file containing the password (default for the nodes of docker-compose.yml:
                        the password that they were started with)
  --merge               add the keys that the nodes do not have, and keep the others
  --overwrite           with --merge: also replace the keys that they have
  --store STORE         only this store of the archive; the others are not changed
  --match PATTERN       with --merge: only the keys that match this pattern
  --allow-partial       go ahead even though the nodes cannot have some search indexes

Into stopped nodes, from the data files in a tar archive:

  --local               restore into data/<node> (default, unless the backup was taken from Docker)
  --docker              restore into the nodes' Docker volumes
  --data-dir DIR        restore a single node into DIR, which is created if necessary
  --persistent-only     go ahead even though the files lack the keys of stores without persistence

Both:

  --force, --replace    delete the existing data. Without it, running nodes and --data-dir refuse to
                        replace data, and otherwise it is moved to replaced-<time> in each directory
  --dry-run             verify the archive and list what would be replaced

For stopped nodes, run it as the user that runs the nodes, because that user will own the files, and
run it again before starting any node if it is interrupted. It unpacks into TMPDIR, and looks for the
hypercache binary in $BINARY, PATH and target/.
HELP
}

archive='' data_dir='' place='' running=false force='' dry_run='' persistent_only='' forwarded=()
while [ $# -gt 0 ]; do
  words=1
  case $1 in
    --help | -h) usage; exit 0 ;;
    --force | --replace) force=$1 ;;
    --merge | --overwrite | --allow-partial) running=true forwarded+=("$1") ;;
    --store | --match) running=true words=2 forwarded+=("$1=${2:-}") ;;
    --dry-run) dry_run=$1 ;;
    --persistent-only) persistent_only=$1 ;;
    --local | --docker) place=${1#--} ;;
    --running) running=true ;;
    --url) urls=() running=true words=2; add_url "${2:-}" ;;
    --data-dir) data_dir=${2:-} words=2 ;;
    --user) user=${2:-} words=2 ;;
    --password-file) password_file=${2:-} words=2 ;;
    -*) usage_error "unknown argument $1" ;;
    *) [ -z "$archive" ] || usage_error "only one archive can be restored at a time"; archive=$1 ;;
  esac
  shift "$words" || usage_error "$1 requires a value"
done
if [ -z "$archive" ] || { [ -n "$data_dir" ] && [ -n "$place" ]; }; then
  usage >&2
  exit 2
fi
[ -f "$archive" ] || fail "$archive: no such file"
magic=$(head -c 5 -- "$archive" | od -An -tx1 | tr -d ' \n')

# An archive of `hypercache backup` begins with HCBAK.
if $running || [ "$magic" = 484342414b ]; then
  [ -z "$data_dir" ] || fail "--data-dir cannot be used to restore into running nodes; start the node and use --url"
  find_nodes "$place"
  options=(restore --url "${urls[0]}" ${force:+--replace} ${dry_run:+--dry-run} ${forwarded[@]+"${forwarded[@]}"})
elif [ -n "$data_dir" ]; then
  options=(archive restore "--data-dir=$data_dir")
else
  if [ -z "$place" ]; then
    unpack=gzip
    [[ $magic != 28b52ffd* ]] || unpack=zstd
    is_installed "$unpack" || fail "$unpack is not installed; without it, use --local or --docker" 3
    place=$("$unpack" -dc <"$archive" 2>/dev/null | tar -xOf - backup.info ./backup.info 2>/dev/null | sed -n 's/^source=//p') || true
  fi
  options=(archive restore --data-dirs "$root/data/{node}")
  if [ "$place" = docker ]; then
    require_docker
    [ -z "$(cd "$root" && running_docker_nodes)" ] ||
      fail "nodes are running in Docker; use --running, or stop them first: docker compose stop node-1 node-2 node-3"
    services=(node-1 node-2 node-3)
    # This also creates missing volumes, with the right owner.
    compose --progress quiet create --no-recreate --no-build "${services[@]}" >&2
    inspect_services stopped
    options=(archive restore --data-dirs '/nodes/{node}/{node}' "${services[@]/#/--expect=}")
  fi
fi
[ "${options[0]}" = restore ] || options+=(${force:+--force} ${dry_run:+--dry-run} ${persistent_only:+--persistent-only})
[ ${#services[@]} -gt 0 ] || run_locally "${options[@]}" "$archive"
run_in_docker "$archive" "${options[@]}" /tmp/archive
