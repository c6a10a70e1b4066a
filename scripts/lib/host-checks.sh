# shellcheck shell=bash
# Sourced by start-system.sh: finds what would make the Compose stack fail, before its image is built.
# Each check prints the cause and the remedy, and then fails. Call them from the repository root.

# What the image's build needs with one job. With more memory, deploy/docker/build.sh runs more.
BUILD_MEMORY_MB=2000

complain() { # cause, remedy
  printf 'error: %s\n       %s\n' "$1" "$2" >&2
  return 1
}

# Sets `has_password`. Never prints any part of the password.
check_password() {
  local name=HYPERCACHE_REQUIREPASS value='' password=${HYPERCACHE_REQUIREPASS:-} form text LC_ALL=C
  # The forms that Compose takes literally: in single quotes, in double quotes, and without quotes.
  local forms=("^'(([^'\\]|\\\\.)*)'[[:space:]]*(#.*)?\$" '^"([^"$\]*)"[[:space:]]*(#.*)?$' "^([^'\"\$[:space:]][^\$[:space:]]*)?[[:space:]]*\$")
  if [ -f .env ]; then
    # `read` succeeds only if it finds a zero byte.
    if IFS= read -r -d '' text <.env; then
      complain "Compose cannot read .env, which is UTF-16 or not a text file." "Save it as UTF-8." || return
    elif [[ $text == *$'\r'[![:space:]]* ]]; then
      complain "Compose would read several lines of .env as one, because they end in CR." "Save it with LF or CRLF line ends." || return
    fi
    text=${text#$'\xef\xbb\xbf'}
    value=$(sed -n -E "s/^[[:space:]]*(export[[:space:]]+)?${name}[[:space:]]*[=:][[:space:]]*//p" <<<"$text" | tail -n 1)
    if grep -q -E "^[[:space:]]*(export[[:space:]]+)?${name}_FILE=." <<<"$text"; then
      complain "Compose does not use ${name}_FILE of .env, so the nodes would have no password." "Set $name instead." || return
    fi
  fi
  for form in "${forms[@]}" ''; do
    if [ -z "$form" ]; then
      complain "Compose would misread $name in .env." "Put it on one line in single quotes, and write a single quote in it as \\'." || return
    elif [[ $value =~ $form ]]; then
      # As in Compose, the environment overrides .env.
      password=${HYPERCACHE_REQUIREPASS-${BASH_REMATCH[1]}}
      break
    fi
  done
  # shellcheck disable=SC2034 # the caller uses it
  has_password=${password:+yes}
  case $password in
    [[:space:]]* | *[[:space:]] | *$'\n'*)
      complain "$name has a line break, or begins or ends with white space." "Prometheus and the scripts cannot use such a password." || return
      ;;
  esac
  [ ${#password} -le 512 ] || complain "$name is too long." "Use a password of at most 512 bytes."
}

port_variable() { # service, container port
  case $1:$2 in
    node-?:8080) echo "NODE${1#node-}_RESP_PORT" ;;
    node-?:8180) echo "NODE${1#node-}_CLUSTER_PORT" ;;
    node-?:8280) echo "NODE${1#node-}_SENTINEL_PORT" ;;
    node-?:9080) echo "NODE${1#node-}_HTTP_PORT" ;;
    *) echo "${1}_PORT" | tr '[:lower:]' '[:upper:]' ;;
  esac
}

check_ports() { # output of host_ports, services to start ...
  local service target port variable other owner running status=0 remedy
  running=$(docker compose ps --format '{{.Service}}{{range .Publishers}} {{.PublishedPort}}{{end}}')
  while read -r service target port; do
    [[ " ${*:2} " == *" $service "* ]] || continue
    variable=$(port_variable "$service" "$target")
    remedy="Set $variable to a free port in .env; see .env.example."
    other=$(awk -v port="$port" -v own="$service $target $port" '$3 == port && $0 != own { print $1, $2; exit }' <<<"$1")
    owner=$(awk -v port=" $port " 'index($0 " ", port) { print $1; exit }' <<<"$running")
    if ! [[ $port =~ ^[1-9][0-9]{0,4}$ ]] || [ "$port" -gt 65535 ]; then
      complain "$port is not a port from 1 to 65535." "$remedy" || status=1
    elif [ -n "$other" ]; then
      complain "$variable and $(port_variable "${other% *}" "${other#* }") are both $port." "$remedy" || status=1
    elif [ -n "$owner" ]; then
      [ "$owner" = "$service" ] ||
        complain "$variable is $port, which $owner still uses." "Stop it first: docker compose stop $owner" || status=1
    elif is_listening "$port"; then
      complain "port $port, which $service needs, is in use." "Stop what uses it, or set $variable to a free port in .env; see .env.example." ||
        status=1
    fi
  done <<<"$1"
  return "$status"
}

check_build_memory() {
  local bytes cause remedy='Give Docker more memory; in Docker Desktop, under Settings > Resources. The whole stack may use 6 GB.'
  bytes=$(docker info --format '{{.MemTotal}}')
  [[ $bytes =~ ^[1-9][0-9]*$ ]] && [ $((bytes >> 20)) -lt "$BUILD_MEMORY_MB" ] || return 0
  cause="Docker has $((bytes >> 20)) MB of memory, and building the image needs $BUILD_MEMORY_MB MB."
  # The build cache may still have everything.
  if docker image inspect hypercache:local >/dev/null 2>&1; then
    printf 'warning: %s\n         %s\n' "$cause" "$remedy" >&2
  else
    complain "$cause" "$remedy"
  fi
}

# The containers run as other users than the owner of the checkout.
check_file_modes() { # all, cluster or monitor
  local path paths=() unreadable=()
  [ "$1" = monitor ] || paths+=(configs/node{1,2,3}-config.yaml)
  [ "$1" = cluster ] ||
    paths+=(elasticsearch filebeat.yml grafana/{dashboards,provisioning} prometheus/{alertmanager.yml,prometheus.yml,rules,start.sh} tempo)
  for path in "${paths[@]}"; do
    if [ -e "$path" ] && [ -n "$(find -L "$path" ! -name '.*' \( ! -perm -004 -o -type d ! -perm -001 \))" ]; then
      unreadable+=("$path")
    fi
  done
  [ ${#unreadable[@]} -eq 0 ] ||
    complain "the containers cannot read their configuration files, as after a checkout with umask 077." \
      "In $PWD, run: chmod -R a+rX ${unreadable[*]}"
}
