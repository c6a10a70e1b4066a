# shellcheck shell=bash
# Sourced by the scripts that pack a node's data and bring it back: what an archive consists of.
# Requires portable.sh.

# The file that has the checksums of all others.
# shellcheck disable=SC2034  # read by those who source this
CHECKSUMS=checksums.sha256
# Only in archives of several nodes, beside data/<node>/: whether the nodes ran in Docker, and their names.
# shellcheck disable=SC2034
CONTENTS=backup.info
# Beside a node's files: the archive that `hypercache backup` made of the node or its whole cluster.
# shellcheck disable=SC2034
CLUSTER_ARCHIVE=backup.hcb
# Beside a node's files: the names of the stores that had keys but no persistence, so that only that archive has them.
# shellcheck disable=SC2034
MEMORY_ONLY=memory-only.txt

fail() {
  echo "error: $*" >&2
  exit 1
}

require() {
  local tool
  for tool in "$@"; do
    command -v "$tool" >/dev/null 2>&1 || { echo "error: $tool is not installed" >&2; exit 3; }
  done
}

# The program: $BINARY, else that in PATH, else the one that was built in the repository whose path is given.
find_hypercache() {
  local target=${CARGO_TARGET_DIR:-$1/target} candidate
  for candidate in "${BINARY:-$(command -v hypercache || true)}" "$target"/{release,dist,debug}/hypercache; do
    if [ -x "$candidate" ]; then
      echo "$candidate"
      return 0
    fi
  done
  echo "error: cannot find the hypercache binary; build it or set BINARY to its path" >&2
  exit 3
}

# The files of the data folder that is the present one, in order.
list_files() {
  local part parts=()
  for part in manifest.json manifest.copy.json snapshots log functions cluster "$CLUSTER_ARCHIVE" "$MEMORY_ONLY"; do
    [ ! -e "$part" ] || parts+=("$part")
  done
  [ ${#parts[@]} -eq 0 ] || find "${parts[@]}" -type f | LC_ALL=C sort
}

# Prints the checksums of a data directory's files.
checksums_of() { # directory
  (cd "$1" && list_files | tr '\n' '\0' | xargs -0 "${SHA256[@]}")
}

write_checksums() { # directory
  checksums_of "$1" >"$1/$CHECKSUMS"
}

# Prints the names of a data directory's files as they go into an archive, each behind a prefix.
archive_names() { # directory, prefix
  (cd "$1" && { echo "$CHECKSUMS"; list_files; }) | sed "s|^|${2:-}|"
}

# Whether a path may be in an archive.
is_data() {
  [[ $1 =~ ^(checksums\.sha256|backup\.hcb|memory-only\.txt|functions|cluster/(identity\.json|agreement\.json|consensus\.log)|manifest(\.copy)?\.json|snapshots/[0-9a-f-]+\.hcs|log/[0-9a-f]{16}/[0-9]{20}\.hcl)$ ]]
}

# Whether a file is an archive of `hypercache backup`.
is_cluster_archive() {
  [ "$(head -c 5 -- "$1" | LC_ALL=C tr -d '\0')" = HCBAK ]
}

# Compresses as the name says.
pack() {
  case $1 in
    *.zst) require zstd; zstd --quiet --threads=0 ;;
    *) gzip ;;
  esac
}

# The content of a compressed file, told by its first bytes.
unpack() {
  case $(head -c 4 -- "$1" | od -An -tx1 | tr -d ' \n') in
    28b52ffd) require zstd; zstd --quiet --decompress --stdout -- "$1" ;;
    1f8b*) gzip --decompress --stdout <"$1" ;;
    *) echo "error: $1 is not a gzip or zstd archive" >&2; return 1 ;;
  esac
}
