#!/usr/bin/env bash
# Backs up the running nodes with `hypercache archive create`.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=scripts/lib/run-cli.sh
. "$root/scripts/lib/run-cli.sh"

usage() {
  cat <<'HELP'
Usage: backup-persistence.sh [--output FILE] [--url URL]... [--data-dir DIR]... [--single]
                             [--user NAME] [--password-file FILE] [--help]

Backs up the running nodes and prints the name of the archive. It finds the nodes of
docker-compose.yml, or else those on localhost ports 9080 to 9082. The nodes keep serving.

  --output FILE         archive name, ending in .hcb, .tar.zst or .tar.gz (default:
                        hypercache-<time>.tar.zst, .tar.gz if zstd is not installed, or .hcb if
                        persistence is disabled)
  --url URL             use only the node at this HTTP address; repeat it for all nodes of a cluster
  --data-dir DIR        that node's data directory as seen from here, if it is in a container
                        (--url then defaults to http://127.0.0.1:9080)
  --single              back up only the first node that is found, even if its cluster has more
  --user NAME           user to authenticate as (default: default)
  --password-file FILE  file containing the password (default for the nodes of docker-compose.yml:
                        the password that they were started with)

A .hcb archive is made by `hypercache backup`. It has every store of the whole cluster, with every
write that was acknowledged before the backup started, and is restored into running nodes.

A tar archive has that archive and also the data files of each node, so it can be restored into
stopped nodes too. For this the script needs read and write access to the nodes' data directories.
If `hypercache backup` cannot be used (by a user with restrictions), the tar archive
has only the files, and the script fails if a store without persistence has keys.

The script looks for the hypercache binary in $BINARY, PATH and target/. An existing archive is
replaced only after the new one has been verified.
HELP
}

output='' single='' data_dirs=()
while [ $# -gt 0 ]; do
  words=2
  case $1 in
    --help | -h) usage; exit 0 ;;
    --single) single=$1 words=1 ;;
    --url) add_url "${2:-}" ;;
    --output) output=${2:-} ;;
    --data-dir) data_dirs+=("--data-dir=${2:-}") ;;
    --user) user=${2:-} ;;
    --password-file) password_file=${2:-} ;;
    *) usage_error "unknown argument $1" ;;
  esac
  shift "$words" || usage_error "$1 requires a value"
done
case $output in
  '' | *.hcb | *.tar.zst | *.tar.gz) ;;
  *) usage_error "--output must end in .hcb, .tar.zst or .tar.gz" ;;
esac

[ ${#data_dirs[@]} -eq 0 ] || [ ${#urls[@]} -gt 0 ] || urls=(http://127.0.0.1:9080)
[ -z "$single" ] || [ ${#urls[@]} -le 1 ] || usage_error "--single takes only one --url"
[ ${#urls[@]} -ne 1 ] || single=--single

find_nodes ''
if [ -n "$single" ]; then
  urls=("${urls[0]}") services=(${services[0]:+"${services[0]}"})
fi
options=(archive create "${urls[@]/#/--url=}" ${single:+--single})
is_installed zstd || options+=(--gzip)
[ ${#services[@]} -gt 0 ] || run_locally "${options[@]}" ${output:+"--output=$output"} ${data_dirs[@]+"${data_dirs[@]}"}

for service in "${services[@]}"; do options+=(--data-dir "/nodes/$service/$service"); done
stage=$(mktemp -d "$(absolute_path "${output:-hypercache}").XXXXXX")
trap 'rm -rf -- "$stage"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
run_in_docker /dev/null "${options[@]}" --source docker ${output:+"--output=new-${output##*/}"} >"$stage/wrapped"
tar -xof "$stage/wrapped" -C "$stage" || fail "cannot copy the archive from the container; no backup was made"
rm -- "$stage/wrapped"
for file in "$stage"/*; do output=${output:-${file##*/}}; done
mv -f -- "$file" "$output"
echo "$output"
