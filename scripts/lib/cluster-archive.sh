# shellcheck shell=bash
# Sourced by the backup and restore scripts: runs `hypercache backup` and `hypercache restore` against running nodes.
# For the compose system they run in a node's container, so the host needs no binary.
# shellcheck disable=SC2154 # the scripts set root, user and password_file

compose() { (cd "$root" && docker compose "$@"); }

# Sets `urls` to the HTTP addresses of the running nodes, and `services` to their compose services if they run in Docker.
find_nodes() { # 'local', 'docker' or nothing for either
  local service port address
  [ "${1:-}" = local ] || read_lines services < <(cd "$root" && running_docker_nodes)
  for service in ${services[@]+"${services[@]}"}; do
    address=$(cd "$root" && published_address "$service" 9080) || exit
    urls+=("http://$address")
  done
  [ ${#services[@]} -eq 0 ] || return 0
  [ "${1:-}" != docker ] || fail "no node is running in Docker"
  for port in 9080 9081 9082; do
    if (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then urls+=("http://127.0.0.1:$port"); fi
  done
  [ ${#urls[@]} -gt 0 ] || fail "no node is running in Docker or on localhost ports 9080 to 9082; use --url for another address"
}

# Runs a subcommand on an archive, which is a path in the container if the nodes run in Docker.
run_hypercache() { # node index, subcommand, archive, options ...
  local options=("${@:2}")
  if [ ${#services[@]} -eq 0 ]; then
    local binary
    binary=$(find_hypercache "$root") || exit
    [ -z "$password_file" ] || options+=(--user "$user" --password-file "$password_file")
    "$binary" "${options[@]}" --url "${urls[$1]}"
  else
    [ -z "$password_file" ] || options+=(--user "$user" --password-file /dev/stdin)
    compose exec -T "${services[$1]}" hypercache "${options[@]}" <"${password_file:-/dev/null}"
  fi
}

# A temporary file in a container. It is on the data volume, because /tmp is too small there.
in_container=/var/lib/hypercache/transfer-$$.hcb

download_archive() { # node index, file
  if [ ${#services[@]} -eq 0 ]; then
    run_hypercache "$1" backup "$2" >&2
    return
  fi
  local status=0 expected
  run_hypercache "$1" backup "$in_container" >&2 &&
    expected=$(compose exec -T "${services[$1]}" sha256sum "$in_container" </dev/null) &&
    compose exec -T "${services[$1]}" cat "$in_container" </dev/null >"$2" &&
    [ "$("${SHA256[@]}" <"$2" | cut -d ' ' -f 1)" = "${expected%% *}" ] || status=1
  compose exec -T "${services[$1]}" rm -f "$in_container" </dev/null || true
  return "$status"
}

upload_archive() { # file, options ...
  if [ ${#services[@]} -eq 0 ]; then
    run_hypercache 0 restore "$@"
    return
  fi
  local status=0
  # shellcheck disable=SC2016 # the shell in the container expands it
  compose exec -T "${services[0]}" sh -c 'umask 077; cat >"$1"' - "$in_container" <"$1" &&
    run_hypercache 0 restore "$in_container" "${@:2}" || status=1
  compose exec -T "${services[0]}" rm -f "$in_container" </dev/null || true
  return "$status"
}
