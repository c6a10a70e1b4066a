#!/usr/bin/env bash
# Restores an archive of backup-persistence.sh into running nodes, or into the data directories of stopped ones.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=scripts/lib/portable.sh
. "$root/scripts/lib/portable.sh"
# shellcheck source=scripts/lib/data-archive.sh
. "$root/scripts/lib/data-archive.sh"

usage() {
  cat <<'HELP'
Usage: restore-persistence.sh FILE [--running|--url URL] [--user NAME] [--password-file FILE]
                              [--local|--docker|--data-dir DIR] [--persistent-only] [--force]
                              [--dry-run] [--help]

Restores an archive made by backup-persistence.sh or `hypercache backup`, or by `tar -czf FILE data/`
while the nodes were stopped. The whole archive is verified before anything is changed.

Into running nodes, with `hypercache restore`. The cluster can have any size, and must have no keys.

  --running             use the nodes of docker-compose.yml, or else those on localhost ports 9080
                        to 9082 (implied for a .hcb archive)
  --url URL             use the node at this HTTP address
  --user NAME           user to authenticate as (default: default)
  --password-file FILE  file containing the password

Into stopped nodes, from the data files in a tar archive:

  --local               restore into data/<node> (default, unless the backup was taken from Docker)
  --docker              restore into the nodes' Docker volumes
  --data-dir DIR        restore a single node into DIR, which is created if necessary
  --persistent-only     go ahead even though the files lack the keys of stores without persistence

Both:

  --force               delete the existing data. Without it, running nodes and --data-dir refuse to
                        replace data, and otherwise it is moved to replaced-<time> in each directory
  --dry-run             verify the archive and list what would be replaced

For stopped nodes, run it as the user that runs the nodes, because that user will own the files, and
run it again before starting any node if it is interrupted. It unpacks into TMPDIR, and looks for the
hypercache binary in $BINARY, PATH and target/.
HELP
}

archive='' data_dir='' place='' force=false keep=false dry_run=false
running=false url='' user=default password_file='' persistent_only=false
while [ $# -gt 0 ]; do
  case $1 in
    --help | -h) usage; exit 0 ;;
    --force) force=true ;;
    --local | --docker) place=${1#--} ;;
    # Used by restore-nodes.sh.
    --keep-replaced) force=true keep=true ;;
    --dry-run) dry_run=true ;;
    --running) running=true ;;
    --persistent-only) persistent_only=true ;;
    --data-dir | --url | --user | --password-file)
      [ $# -ge 2 ] || { echo "restore-persistence.sh: $1 requires a value (see --help)" >&2; exit 2; }
      case $1 in
        --data-dir) data_dir=$2 ;;
        --url) url=${2%/} running=true ;;
        --user) user=$2 ;;
        --password-file) password_file=$2 ;;
      esac
      shift
      ;;
    -*) echo "restore-persistence.sh: unknown argument $1 (see --help)" >&2; exit 2 ;;
    *)
      [ -z "$archive" ] || { echo "restore-persistence.sh: only one archive can be restored at a time (see --help)" >&2; exit 2; }
      archive=$1
      ;;
  esac
  shift
done
if [ -z "$archive" ] || { [ -n "$data_dir" ] && [ -n "$place" ]; }; then
  usage >&2
  exit 2
fi
[ -f "$archive" ] || fail "$archive: no such file"
if $running || is_cluster_archive "$archive"; then
  # shellcheck source=scripts/lib/restore-running.sh
  . "$root/scripts/lib/restore-running.sh"
  restore_running
  exit 0
fi
require diff tar "${SHA256[0]}"
# The rest of this file restores one node from an archive of one node. Everything else is reduced to that.
first=$(unpack "$archive" 2>/dev/null | tar --list --file=- 2>/dev/null | head -n 1) || true
if [ -z "$data_dir" ] || [[ ${first#./} == data/* || $first == "$CONTENTS" ]]; then
  # shellcheck source=scripts/lib/restore-nodes.sh
  . "$root/scripts/lib/restore-nodes.sh"
  restore_nodes
  exit 0
fi
can_lock || require flock
hypercache=$(find_hypercache "$root")

# All that makes the data of a node; what else is in the folder stays.
data=(manifest.json manifest.copy.json snapshots log functions)
new=$data_dir/restore.new old=$data_dir/restore.old
# What stands in place of the manifest while the data changes: no node starts with it.
UNDER_WAY="restore-persistence.sh is at work or was interrupted; run it again"

# Puts back what had to give way, if the new data did not become complete.
undo() {
  [ -d "$old" ] || return 0
  local part
  if [ "$(head -n 1 "$data_dir/manifest.json" 2>/dev/null)" = "$UNDER_WAY" ]; then
    for part in cluster functions snapshots log manifest.copy.json manifest.json; do
      if [ -e "$old/$part" ]; then
        [ ! -d "$data_dir/$part" ] || rm -rf -- "${data_dir:?}/$part"
        mv -f -- "$old/$part" "$data_dir/$part"
      elif [ "$part" = cluster ] && [ ! -e "$old/with-cluster" ]; then
        continue
      elif ! grep -qxF "$part" "$old/parts"; then
        rm -rf -- "${data_dir:?}/$part"
      fi
    done
  fi
  rm -rf -- "$old"
}

if $dry_run; then
  new=$(temporary_directory)
  trap 'rm -rf -- "$new"' EXIT
  [ ! -d "$old" ] || echo "An interrupted restore into $data_dir would be rolled back first."
else
  mkdir -p -- "$data_dir"
fi
if ! $dry_run || [ -e "$data_dir/node.lock" ]; then
  # The lock is the one that a node takes.
  exec 9>>"$data_dir/node.lock"
  try_lock 9 || fail "a running node is using $data_dir; stop it first, or use --running"
fi
$dry_run || undo
has_data=false
for part in "${data[@]}"; do
  [ ! -e "$data_dir/$part" ] || has_data=true
done
if $has_data && ! $force; then
  fail "$data_dir already contains data; use --force to replace it"
fi
$dry_run || trap 'undo; rm -rf -- "$new"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

rm -rf -- "$new"
mkdir -- "$new"
unpack "$archive" >"$new/archive.tar" || fail "cannot unpack $archive; nothing was changed"
# The first letter of a line tells what an entry is: files alone have a place in here.
listing=$(tar --list --verbose --file="$new/archive.tar") || fail "$archive is corrupt; nothing was changed"
names=$(tar --list --file="$new/archive.tar")
if grep -qv '^-' <<<"$listing"; then
  fail "$archive contains entries that are not regular files; nothing was changed"
fi
while IFS= read -r name; do
  is_data "$name" || fail "$archive contains $name, which is not a node's data file; nothing was changed"
done <<<"$names"
mkdir -p -- "$new/data/snapshots" "$new/data/log"
tar --extract --file="$new/archive.tar" --directory="$new/data" --no-same-owner --no-same-permissions
rm -- "$new/archive.tar"
checksums_of "$new/data" | diff -- "$new/data/$CHECKSUMS" - >&2 || fail "$archive is corrupt or incomplete; nothing was changed"
rm -- "$new/data/$CHECKSUMS"
"$hypercache" log verify --data-dir "$new/data" >&2 || fail "the data in $archive is corrupt; nothing was changed"
if [ -f "$new/data/$MEMORY_ONLY" ] && ! $persistent_only; then
  fail "the data files lack the keys of store $(paste -sd ' ' "$new/data/$MEMORY_ONLY"), which has no persistence. Start the nodes and use --running or --url to restore everything, or use --persistent-only; nothing was changed"
fi
# The cluster metadata records which node holds which keys, so it must match the data.
if [ -d "$new/data/cluster" ]; then
  data+=(cluster)
  [ -n "${RESTORE_ALL_NODES:-}" ] ||
    echo "note: this is one node of a cluster. Restore every node from the same backup run before starting any." >&2
elif [ -d "$data_dir/cluster" ]; then
  # With the old metadata, a full sync could replace the restored keys.
  $force || fail "$data_dir belongs to a cluster, but the archive has no cluster metadata; use --force to replace it"
  data+=(cluster) has_data=true
  echo "note: the archive has no cluster metadata, so this node leaves its cluster. Restore every node to form a new one." >&2
fi
if $dry_run; then
  for part in "${data[@]}"; do
    [ ! -e "$data_dir/$part" ] || echo "would be replaced: $data_dir/$part"
  done
  echo "The backup is valid and would be restored into $data_dir."
  exit 0
fi
sync_file_system "$new/data"

mkdir -- "$old"
for part in "${data[@]}"; do
  [ ! -e "$data_dir/$part" ] || echo "$part"
done >"$old/parts"
[[ " ${data[*]} " != *" cluster "* ]] || touch "$old/with-cluster"
[ ! -e "$data_dir/manifest.json" ] || cp -p -- "$data_dir/manifest.json" "$old/manifest.json"
echo "$UNDER_WAY" >"$old/under-way"
mv -f -- "$old/under-way" "$data_dir/manifest.json"
for part in "${data[@]:1}"; do
  [ ! -e "$data_dir/$part" ] || mv -- "$data_dir/$part" "$old/$part"
done
# The manifest last: with it the data is complete.
rm -f -- "$data_dir/places.json"
for part in cluster functions snapshots log manifest.json manifest.copy.json; do
  [ ! -e "$new/data/$part" ] || mv -f -- "$new/data/$part" "$data_dir/$part"
done
sync_file_system "$data_dir"
if $keep && $has_data; then
  replaced=$(mktemp -d "$data_dir/replaced-$(date -u +%Y%m%dT%H%M%SZ).XXX")
  rm -f -- "$old/parts" "$old/with-cluster"
  rmdir -- "$replaced"
  mv -- "$old" "$replaced"
  echo "Moved the previous data to $replaced; delete it when you no longer need it."
fi
rm -rf -- "$old"
echo "Restored $data_dir."
