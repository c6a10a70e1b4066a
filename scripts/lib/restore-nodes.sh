# shellcheck shell=bash
# Sourced by restore-persistence.sh: restores every node in an archive, into local directories or Docker volumes.
#
# The archive is split into one single-node archive per node. Each goes through restore-persistence.sh --data-dir twice: all of them as a
# dry run first, so that a corrupt or running node stops the restore before any node has changed.
# shellcheck disable=SC2154 # restore-persistence.sh sets root, archive, data_dir, place, force, persistent_only and dry_run

# shellcheck source=scripts/lib/require-docker.sh
. "$root/scripts/lib/require-docker.sh"

work='' nodes=()

# Unpacks the archive to $work/data/<node> and sets `nodes`.
unpack_nodes() {
  local directory
  mkdir "$work/unpacked" "$work/data"
  unpack "$archive" | tar_from_pipe --extract --ignore-zeros --directory="$work/unpacked" --no-same-owner ||
    fail "cannot unpack $archive; nothing was changed"
  if [ -d "$work/unpacked/log" ]; then
    mv -- "$work/unpacked" "$work/data/node-1"
  elif [ -d "$work/unpacked/data/log" ] && [ ! -L "$work/unpacked/data" ]; then
    mv -- "$work/unpacked/data" "$work/data/node-1"
  elif [ -d "$work/unpacked/data" ] && [ ! -L "$work/unpacked/data" ]; then
    for directory in "$work"/unpacked/data/*; do
      if [ -d "$directory" ] && [ ! -L "$directory" ]; then mv -- "$directory" "$work/data"; fi
    done
  fi
  for directory in "$work"/data/*; do
    if [ -f "$directory/manifest.json" ]; then
      nodes+=("${directory##*/}")
    elif [ -e "$directory/log" ] || [ -e "$directory/snapshots" ] || [ -e "$directory/cluster" ]; then
      fail "${directory##*/} has no manifest.json in $archive: the archive is incomplete, or persistence was disabled"
    fi
  done
  [ ${#nodes[@]} -gt 0 ] || fail "$archive contains no persisted data; nothing was changed"
}

contents() { # key
  [ ! -f "$work/unpacked/$CONTENTS" ] || sed -n "s/^$1=//p" "$work/unpacked/$CONTENTS"
}

# The IDs of the members in a node's latest Raft configuration.
cluster_members() { # data directory
  { cat "$1/cluster/agreement.json" "$1/cluster/consensus.log" 2>/dev/null || true; } | LC_ALL=C tr -d ' \n\0' |
    { LC_ALL=C grep -ao '"voters":\[[][0-9,]*\],"nodes":\[[0-9,]*' || true; } | tail -n 1 | sed 's/.*\[//; s/,/ /g'
}

require_all_nodes() {
  local node member present
  for node in $(contents nodes); do
    [ -f "$work/data/$node/manifest.json" ] || fail "$node is missing from $archive; nothing was changed"
  done
  present=$(cat "$work"/data/*/cluster/identity.json 2>/dev/null | sed -n 's/^ *"node": *\([0-9]*\).*/\1/p') || true
  for node in "${nodes[@]}"; do
    for member in $(cluster_members "$work/data/$node"); do
      grep -qx "$member" <<<"$present" ||
        fail "$archive contains only part of a cluster (${nodes[*]}); to restore one node, use --data-dir"
    done
  done
}

# Writes $work/<node>.tar.gz. An archive made by tar has no checksum file, and may hold temporary files.
split_off() { # node
  local directory=$work/data/$1 name
  if [ ! -f "$directory/$CHECKSUMS" ]; then
    [ -z "$(contents nodes)" ] || fail "$archive is corrupt or incomplete; nothing was changed"
    while IFS= read -r name; do
      is_data "$name" || rm -- "$directory/$name"
    done < <(cd "$directory" && list_files)
    rm -f -- "$directory/$CHECKSUMS"
    write_checksums "$directory"
  fi
  # Only a restore into running nodes needs this.
  rm -f -- "$directory/$CLUSTER_ARCHIVE"
  sed "/  $CLUSTER_ARCHIVE\$/d" "$directory/$CHECKSUMS" >"$work/$CHECKSUMS"
  mv -f -- "$work/$CHECKSUMS" "$directory/$CHECKSUMS"
  archive_names "$directory" | tar_of "$directory" | gzip --fast >"$work/$1.tar.gz"
  rm -rf -- "$directory"
}

restore_local() { # node, options ...
  "$root/scripts/restore-persistence.sh" "$work/$1.tar.gz" --data-dir "${data_dir:-$root/data/$1}" "${@:2}"
}

# Runs in the node's own image, which has the binary and the right user. /tmp is too small there.
restore_docker() { # node, options ...
  # shellcheck disable=SC2016 # the shell in the container expands it
  (cd "$root" && docker compose --progress quiet run --rm --no-deps -T --entrypoint bash --volume "$root/scripts:/scripts:ro" \
    --env RESTORE_ALL_NODES=1 --env TMPDIR=/var/lib/hypercache "$1" -euc '
      trap "rm -f $TMPDIR/backup.tar.gz" EXIT
      cat >"$TMPDIR/backup.tar.gz"
      bash /scripts/restore-persistence.sh "$TMPDIR/backup.tar.gz" --data-dir "$HYPERCACHE_DATA_DIR" "$@"' - "${@:2}") <"$work/$1.tar.gz"
}

require_stopped_containers() {
  local node
  require_docker
  [ -z "$(cd "$root" && running_docker_nodes)" ] ||
    fail "nodes are running in Docker; use --running, or stop them first: docker compose stop node-1 node-2 node-3"
  for node in "${nodes[@]}"; do
    [[ $node == node-[123] ]] || fail "docker-compose.yml has no service named $node; use --local or --data-dir"
  done
}

restore_nodes() {
  local node report split options=()
  work=$(temporary_directory)
  trap 'rm -rf -- "$work"' EXIT
  trap 'exit 130' INT
  trap 'exit 143' TERM
  unpack_nodes
  if [ -n "$data_dir" ]; then
    [ ${#nodes[@]} -eq 1 ] || fail "$archive contains several nodes (${nodes[*]}); omit --data-dir to restore them all"
    place=local
  else
    require_all_nodes
    export RESTORE_ALL_NODES=1
    options=(--keep-replaced)
    [ -n "$place" ] || place=$(contents source)
  fi
  if $force; then options=(--force); fi
  if $persistent_only; then options+=(--persistent-only); fi
  if [ "$place" = docker ]; then require_stopped_containers; else place=local; fi

  for node in "${nodes[@]}"; do
    split_off "$node"
    if ! report=$("restore_$place" "$node" ${options[@]+"${options[@]}"} --dry-run 2>&1); then
      split=$work/$node.tar.gz
      echo "${report//"$split"/$archive}" >&2
      fail "cannot restore $node; nothing was changed"
    fi
    if $dry_run; then echo "$report"; fi
  done
  if $dry_run; then return 0; fi
  for node in "${nodes[@]}"; do
    "restore_$place" "$node" ${options[@]+"${options[@]}"} || fail "restoring $node failed; run the restore again before starting any node"
  done
}
