#!/usr/bin/env bash
# Backs up running nodes into one verified archive, which restore-persistence.sh restores.
#
# An archive of one node has that node's files at its top level. An archive of several has them in data/<node>/, like one made by
# `tar -czf backup.tar.gz data/`. The files serve a restore into stopped nodes. Beside them is the archive of `hypercache backup`, which
# serves a restore into any running cluster.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=scripts/lib/portable.sh
. "$root/scripts/lib/portable.sh"
# shellcheck source=scripts/lib/data-archive.sh
. "$root/scripts/lib/data-archive.sh"
# shellcheck source=scripts/lib/require-docker.sh
. "$root/scripts/lib/require-docker.sh"
# shellcheck source=scripts/lib/cluster-archive.sh
. "$root/scripts/lib/cluster-archive.sh"

usage() {
  cat <<'HELP'
Usage: backup-persistence.sh [--output FILE] [--url URL] [--data-dir DIR] [--user NAME]
                             [--password-file FILE] [--help]

Backs up the running nodes and prints the name of the archive. It finds the nodes of
docker-compose.yml, or else those on localhost ports 9080 to 9082. The nodes keep serving.

  --output FILE         archive name, ending in .hcb, .tar.zst or .tar.gz (default:
                        hypercache-<time>.tar.zst, .tar.gz if zstd is not installed, or .hcb if
                        persistence is disabled)
  --url URL             use only the node at this HTTP address
  --data-dir DIR        that node's data directory as seen from here, if it is in a container
                        (--url then defaults to http://127.0.0.1:9080)
  --user NAME           user to authenticate as (default: default)
  --password-file FILE  file containing the password

A .hcb archive is made by `hypercache backup`. It has every store of the whole cluster, with every
write that was acknowledged before the backup started, and is restored into running nodes.

A tar archive has that archive and also the data files of each node, so it can be restored into
stopped nodes too. For this the script needs read and write access to the nodes' data directories.
If `hypercache backup` cannot be used (an older node, or a user with restrictions), the tar archive
has only the files, and the script fails if a store without persistence has keys.

The script looks for the hypercache binary in $BINARY, PATH and target/. An existing archive is
replaced only after the new one has been verified.
HELP
}

url='' output='' data_dir='' user=default password_file=''
while [ $# -gt 0 ]; do
  case $1 in
    --help | -h) usage; exit 0 ;;
    --url | --output | --data-dir | --user | --password-file)
      [ $# -ge 2 ] || { echo "backup-persistence.sh: $1 requires a value (see --help)" >&2; exit 2; }
      case $1 in
        --url) url=${2%/} ;;
        --output) output=$2 ;;
        --data-dir) data_dir=$2 url=${url:-http://127.0.0.1:9080} ;;
        --user) user=$2 ;;
        --password-file) password_file=$2 ;;
      esac
      shift 2
      ;;
    *) echo "backup-persistence.sh: unknown argument $1 (see --help)" >&2; exit 2 ;;
  esac
done
case $output in
  '' | *.hcb | *.tar.zst | *.tar.gz) ;;
  *) echo "backup-persistence.sh: --output must end in .hcb, .tar.zst or .tar.gz" >&2; exit 2 ;;
esac
require curl tar "${SHA256[0]}"
# The archive is as confidential as the data.
umask 077

# Per node: HTTP address, compose service (Docker only), the copy that the node made, and its name in the archive.
urls=() services=() copies=() names=()
# Per node: its stores that have keys but no persistence, and its cluster's ID or else its own address.
memory_only=() groups=()
stage='' partial='' hypercache=hypercache

# Runs a command where a node's files are.
on_node() { # index, command ...
  if [ ${#services[@]} -gt 0 ]; then compose exec -T "${services[$1]}" "${@:2}" </dev/null; else "${@:2}"; fi
}

remove_copies() {
  local index
  for index in "${!copies[@]}"; do on_node "$index" rm -rf -- "${copies[index]}" || true; done
  copies=()
}
clean_up() {
  remove_copies
  [ -z "$partial" ] || rm -f -- "$partial"
  [ -z "$stage" ] || rm -rf -- "$stage"
}
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# Passed to curl on standard input, because other users can read a process's arguments.
credentials() {
  [ -n "$password_file" ] || return 0
  local password
  IFS= read -r password <"$password_file" || [ -n "$password" ] || fail "$password_file is empty"
  password=${password//\\/\\\\}
  printf 'user = "%s:%s"\n' "$user" "${password//\"/\\\"}"
}
curl_config=$(credentials)

# Sets `status` and `body`.
request() { # method, URL
  body=$(curl --silent --show-error --config - --request "$1" --write-out '\n%{http_code}' "$2" <<<"$curl_config") ||
    fail "cannot connect to $2"
  status=${body##*$'\n'} body=${body%$'\n'*}
}
require_ok() { # method, URL
  request "$@"
  [ "$status" = 200 ] || fail "$2 returned HTTP $status: $body"
}
member() { sed -n "s/.*\"$1\":\"\([^\"\\\\]*\)\".*/\1/p" <<<"$body"; }

# Whether the node is clustered. For the files of a whole cluster, it must be healthy and entirely among the nodes found.
clustered=()
check_clusters() {
  local index ids=() sizes=() found
  for index in "${!urls[@]}"; do
    # A user who may run SAVE but not INFO can still back up one node.
    if [ -n "$url" ]; then request GET "$url/api/cluster"; else require_ok GET "${urls[index]}/api/cluster"; fi
    groups[index]=${urls[index]}
    [[ $body == *'"enabled":true'* ]] || continue
    clustered[index]=true groups[index]=$(member cluster)
    # `hypercache backup` needs only a leader for each partition.
    if [ -n "$url" ] || [[ $output == *.hcb ]]; then continue; fi
    [ "$(member state)" = ok ] || fail "the cluster is not healthy (see hypercache cluster status); no backup was made"
    ids[index]=$(member cluster) sizes[index]=$(grep -o '"standing":' <<<"$body" | grep -c .)
  done
  for index in "${!ids[@]}"; do
    found=$(printf '%s\n' "${ids[@]}" | grep -cxF "${ids[index]}")
    [ "$found" -eq "${sizes[index]}" ] ||
      fail "only $found of the cluster's ${sizes[index]} nodes are running here; start the others, or back up each node with --url"
  done
}

# Prints the stores that have keys but no persistence, for a node too old to list them itself.
find_memory_only_stores() { # URL
  local store stores keys
  request GET "$1/api/admin/persistence-stats"
  [ "$status" = 200 ] || { echo "warning: cannot check $1 for stores with persistence disabled (HTTP $status)" >&2; return 0; }
  stores=$(grep -o '"mode":"disabled","name":"[^"]*' <<<"$body" | sed 's/.*"//') || return 0
  require_ok GET "$1/metrics"
  for store in $stores; do
    keys=$(awk -v store="store=\"$store\"" '/^hypercache_store_keys\{/ && /kind="all"/ && index($0, store) { print $NF }' <<<"$body")
    [ "${keys:-0}" = 0 ] || echo "$store"
  done
}

# Has a node make a copy of its data, and adds the cluster metadata to it.
copy_node() { # index
  local name copy
  request POST "${urls[$1]}/api/admin/backup"
  [ "$(member code)" != NOTHING_KEPT ] || fail "${urls[$1]} has persistence disabled, so it has no files; use an --output that ends in .hcb"
  [ "$status" = 200 ] || fail "${urls[$1]}/api/admin/backup returned HTTP $status: $body"
  name=$(member name) copy=$(member folder)
  [[ $name =~ ^[0-9TZ]+-[0-9a-f]+$ ]] || fail "unexpected response from ${urls[$1]}: $body"
  [ -z "$data_dir" ] || copy=$data_dir/backups/$name
  if [ "${copy##*/}" != "$name" ] || ! on_node "$1" test -d "$copy"; then
    fail "cannot access $copy; use --data-dir to give the node's data directory as seen from here, or an --output that ends in .hcb"
  fi
  copies[$1]=$copy names[$1]=$(basename "${copy%/backups/*}") started=${name%%-*}
  if [[ $body == *'"omitted_stores":'* ]]; then
    memory_only[$1]=$(sed 's/.*"omitted_stores":\[\([^]]*\)\].*/\1/; s/"//g' <<<"$body" | tr , '\n')
  else
    memory_only[$1]=$(find_memory_only_stores "${urls[$1]}")
  fi
  [ -n "${clustered[$1]:-}" ] || return 0
  # The Raft log before its snapshot: a snapshot may be ahead of the log, but not behind its start.
  # shellcheck disable=SC2016 # the inner shell expands it
  on_node "$1" sh -euc 'mkdir "$2/cluster"; cd "$2/cluster"
    for file in identity.json consensus.log; do cp "$1/cluster/$file" .; done
    [ ! -e "$1/cluster/agreement.json" ] || cp "$1/cluster/agreement.json" .' - "$(absolute_path "${copy%/backups/*}")" "$(absolute_path "$copy")"
}

map_versions() {
  local index
  for index in "${!clustered[@]}"; do
    require_ok GET "${urls[index]}/api/cluster"
    grep -o '"map_version":[0-9]*' <<<"$body"
  done
}

# The nodes are copied one after another. A partition that moved meanwhile could be in none of the copies, so the map must not change.
copy_nodes() {
  local attempt index before after
  for attempt in 1 2 3 4 5; do
    before=$(map_versions)
    for index in "${!urls[@]}"; do copy_node "$index"; done
    after=$(map_versions)
    if [ "$before" = "$after" ] && [ "$(sort -u <<<"$after" | wc -l)" -eq 1 ]; then return 0; fi
    remove_copies
    sleep "$attempt"
  done
  fail "the cluster's partition map keeps changing; try again after hypercache cluster rebalance has finished"
}

# Verifies a node's copy and makes it available as $stage/data/<name>.
stage_node() { # index
  local directory=$stage/data/${names[$1]}
  [ ! -e "$directory" ] || fail "two nodes have data directories named ${names[$1]}; back up each node with --url"
  on_node "$1" "$hypercache" log verify --data-dir "${copies[$1]}" >&2 || fail "the data of ${urls[$1]} is corrupt; no backup was made"
  if [ ${#services[@]} -gt 0 ]; then
    mkdir "$directory"
    on_node "$1" tar --create --file=- --directory="${copies[$1]}" . | tar_from_pipe --extract --directory="$directory" --no-same-owner
  else
    ln -s "$(absolute_path "${copies[$1]}")" "$directory"
  fi
  add_cluster_archive "$1" "$directory"
  [ -z "${memory_only[$1]}" ] || echo "${memory_only[$1]}" >"$directory/$MEMORY_ONLY"
  write_checksums "$directory"
}

# Runs `hypercache backup` once for each cluster and each standalone node.
archived=' '
add_cluster_archive() { # index, directory
  [[ $archived != *" ${groups[$1]} "* ]] || return 0
  request GET "${urls[$1]}/api/admin/inventory"
  # 403: a user with restrictions. 404 and 409: an older node.
  if [[ $status != 40[349] ]]; then
    download_archive "$1" "$2/$CLUSTER_ARCHIVE" || fail "hypercache backup failed; no backup was made"
    archived+="${groups[$1]} "
    return 0
  fi
  [ -z "${memory_only[$1]}" ] ||
    fail "store ${memory_only[$1]//$'\n'/, } on ${urls[$1]} has keys but no persistence, and hypercache backup cannot be used (HTTP $status); enable persistence, upgrade the node or use an unrestricted user"
  echo "warning: hypercache backup cannot be used on ${urls[$1]} (HTTP $status), so the archive has only the data files" >&2
  [ -z "$url" ] || [ -z "${clustered[$1]:-}" ] ||
    echo "warning: $url is one node of a cluster; back up the other nodes too" >&2
}

is_one_group() { [ "$(printf '%s\n' "${groups[@]}" | sort -u | wc -l)" -eq 1 ]; }

if [ -n "$url" ]; then urls=("$url"); else find_nodes ''; fi
source=docker
[ ${#services[@]} -gt 0 ] || source=local hypercache=$(find_hypercache "$root")
if [ -z "$output" ]; then
  request GET "${urls[0]}/api/admin/persistence-stats"
  [[ $body != *'"kept":false'* ]] || output=hypercache-$(date -u +%Y%m%dT%H%M%SZ).hcb
fi
check_clusters
if [[ $output == *.hcb ]]; then
  is_one_group || fail "the running nodes are not one cluster; back up each with --url"
  partial=$output.partial
  download_archive 0 "$partial" || fail "hypercache backup failed; no backup was made"
  mv -f -- "$partial" "$output"
  echo "$output"
  exit 0
fi
copy_nodes

if [ -z "$output" ]; then
  output=hypercache-$started.tar.gz
  ! command -v zstd >/dev/null 2>&1 || output=${output%.gz}.zst
fi
stage=$(mktemp -d "$output.XXXXXX")
mkdir "$stage/data"
for index in "${!urls[@]}"; do stage_node "$index"; done

if [ -n "$url" ] || [ "$source ${urls[*]}" = "local http://127.0.0.1:9080" ]; then
  top=$stage/data/${names[0]}
  archive_names "$top" >"$stage/names"
else
  top=$stage
  printf 'source=%s\nnodes=%s\n' "$source" "${names[*]}" >"$stage/$CONTENTS"
  echo "$CONTENTS" >"$stage/names"
  for one in "${names[@]}"; do archive_names "$stage/data/$one" "data/$one/" >>"$stage/names"; done
fi
partial=$output.partial
tar_of "$top" <"$stage/names" | pack "$output" >"$partial"
# Compares contents only. tar --compare would also compare owners, which the archive does not record.
expected=$(tr '\n' '\0' <"$stage/names" | (cd "$top" && xargs -0 cat) | "${SHA256[@]}")
actual=$(unpack "$partial" | tar_from_pipe --extract --to-stdout | "${SHA256[@]}") || actual=unreadable
[ "$actual" = "$expected" ] || fail "the archive failed verification; no backup was made"
mv -f -- "$partial" "$output"
partial=''
echo "$output"
