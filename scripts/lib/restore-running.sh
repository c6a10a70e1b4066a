# shellcheck shell=bash
# Sourced by restore-persistence.sh: restores an archive into running nodes with `hypercache restore`.
# shellcheck disable=SC2154 # restore-persistence.sh sets root, archive, data_dir, place, url, force and dry_run

# shellcheck source=scripts/lib/require-docker.sh
. "$root/scripts/lib/require-docker.sh"
# shellcheck source=scripts/lib/cluster-archive.sh
. "$root/scripts/lib/cluster-archive.sh"

urls=() services=() work=''

# Sets `archive` to the archive of `hypercache backup` inside a tar archive. It has its own checksums.
extract_cluster_archive() {
  local listing members
  require tar
  listing=$(unpack "$archive" | tar_from_pipe --list) || fail "cannot unpack $archive; nothing was changed"
  read_lines members < <(grep -E "(^|/)$CLUSTER_ARCHIVE\$" <<<"$listing")
  [ ${#members[@]} -gt 0 ] || fail "$archive has only data files, which are restored into stopped nodes; omit --running and --url"
  [ ${#members[@]} -eq 1 ] || fail "$archive contains independent nodes; unpack it and restore each $CLUSTER_ARCHIVE with --url"
  work=$(temporary_directory)
  trap 'rm -rf -- "$work"' EXIT
  unpack "$archive" | tar_from_pipe --extract --to-stdout -- "${members[0]}" >"$work/$CLUSTER_ARCHIVE" ||
    fail "cannot unpack $archive; nothing was changed"
  archive=$work/$CLUSTER_ARCHIVE
}

restore_running() {
  local options=()
  [ -z "$data_dir" ] || fail "--data-dir cannot be used to restore into running nodes; start the node and use --url"
  trap 'exit 130' INT
  trap 'exit 143' TERM
  # shellcheck disable=SC2034 # upload_archive reads it
  if [ -n "$url" ]; then urls=("$url"); else find_nodes "$place"; fi
  is_cluster_archive "$archive" || extract_cluster_archive
  if $force; then options+=(--replace); fi
  if $dry_run; then options+=(--dry-run); fi
  upload_archive "$archive" ${options[@]+"${options[@]}"}
}
