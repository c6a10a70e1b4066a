#!/bin/bash
# Installed as redis-server, valkey-server, redis-stack-server and Bitnami's run.sh. Prepares the arguments and the
# files, drops root and runs the node.
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
set -u
libexec=${DROP_IN_TEST_ROOT:-}/usr/local/libexec
server=$libexec/redis-server
[[ $0 != *valkey* ]] || server=$libexec/valkey-server
case ${1:-} in -v | --version | -h | --help) exec "$server" "$@" ;; esac

# A script that uses this flag expects to continue. PID 1 must stay in the foreground.
if [[ $$ != 1 && " $* " == *" --daemonize yes "* && ! -v SERVER_IS_DETACHED && -z ${HYPERCACHE_GO_BACK:-} ]]; then
  SERVER_IS_DETACHED=1 "$0" "$@" <&0 &
  exit 0
fi

[ -z "${HYPERCACHE_REDIS_DIR:-}" ] || cd "$HYPERCACHE_REDIS_DIR" || exit
# shellcheck source=deploy/docker/conventions.sh
source "$libexec/conventions"
apply_conventions "$0" "$@"
set -- "${arguments[@]}"

choose_user() { # directory
  user=$(server_user "$1")
  as_redis=(setpriv --reuid "${user%:*}" --regid "${user#*:}" --clear-groups --no-new-privs)
}
choose_user .

drops_root=false
if [[ $EUID == 0 && -z ${SKIP_DROP_PRIVS:-} ]]; then
  if "${as_redis[@]}" true 2>/dev/null; then
    drops_root=true
  else
    warn "the server runs as root, because the container cannot change users;" \
      "run chown -R $user on its data directory, and then set its user to $user"
  fi
fi

config=() input=()
if [[ $# -gt 0 && $1 != -* ]]; then config=("$1"); shift; fi
if [ "${1:-}" = - ]; then
  input=(--include /dev/stdin); shift
elif [[ $# -gt 0 && ${!#} == - ]]; then
  input=(--include /dev/stdin); set -- "${@:1:$#-1}"
fi

# Sets "copy" to a nameless copy of standard input, which the server can read more than once.
copy_input() {
  local file descriptor
  file=$(mktemp --tmpdir=/dev/shm) || exit
  exec {descriptor}<"$file"
  copy=/dev/fd/$descriptor
  { rm "$file" && cat >"$copy" && chmod 0444 "$copy"; } || exit
}
if [ -v lines ]; then
  # Unlike a flag, a file keeps the password out of the process list.
  [ ! -v config ] || set -- --include "${config[0]}" "$@"
  copy_input < <(printf '%s\n' "${lines[@]}")
  config=("$copy")
elif [[ -v config && -r $config && ! -d $config ]]; then
  if [ ! -f "$config" ] || { "$drops_root" && ! "${as_redis[@]}" test -r "$config"; }; then
    copy_input <"$config"
    config=("$copy")
  fi
fi
if [ -v input ]; then
  copy_input
  input=(--include "$copy")
fi
set -- "${input[@]}" "$@"

# The settings come from the parser of the server, which also reports any error when it starts.
check=(hypercache check-config redis-server "${config[@]}" "${@:---protected-mode no}")
settings=$("${check[@]}" 2>&1)
check_conventions "$settings" "${config:-}"
setting() { sed -n "s/^  $1: //p" <<<"$settings" | tr -d \"; }

# Containers that share a network cannot all use port 9080. They also share this directory of sysfs,
# so its lock decides between servers that start concurrently.
default_http_port_is_taken() {
  grep -qsE ":$(printf %X 9080) 0+:0000 0A" /proc/net/tcp{,6} && return
  { exec {lock}</sys/class/net/lo; } 2>/dev/null || return
  flock --nonblock --conflict-exit-code 100 "$lock" 2>/dev/null
  [ $? = 100 ]
}
if [[ " $*" != *" --http-addr"* && -z ${HYPERCACHE_HTTP_ADDR:-} && $(setting http_addr) == 127.0.0.1:9080 ]] &&
  default_http_port_is_taken; then
  warn "port 9080 is in use, so HTTP gets a free port; set HYPERCACHE_HTTP_ADDR to choose one"
  set -- --http-addr 127.0.0.1:0 "$@"
fi

set -- "${config[@]}" "$@"
"$drops_root" || exec "$server" "$@"

data=${HYPERCACHE_DATA_DIR:-$(setting data_dir)} import=$(setting import_from) socket=$(setting unix_socket)
directory=$(dirname -- "$data") backups=${HYPERCACHE_BACKUP_DESTINATION:-}
choose_user "$directory"
imported=(${import:+"$import"})
[[ $import != *.manifest ]] || imported=("$(dirname -- "$import")" "${import%.manifest}".*)

has_only_redis_files() {
  [ -z "$(find -H "$directory" -mindepth 1 -maxdepth 1 ! -name "*.rdb" ! -name "*.aof" ! -name "*.conf" \
    ! -name "*.acl" ! -name "*.previous" ! -name appendonlydir ! -name hypercache-data ! -name lost+found \
    ! -name redisinsight -print -quit)" ]
}

# Changes the owner of as little as possible. It follows no symbolic link, and changes no mode.
fix_owners() {
  local file
  if ! "${as_redis[@]}" test -w "$directory" -a -x "$directory"; then
    if has_only_redis_files; then chown "$user" "$directory"; fi
    "${as_redis[@]}" test -w "$directory" -a -x "$directory" || mkdir -p "$data"
  fi
  find "$data" ! -uid "${user%:*}" -execdir chown --no-dereference "$user" {} +
  for file in "${imported[@]}"; do
    "${as_redis[@]}" test -r "$file" || chown --no-dereference "$user" "$file"
  done
  [ ! -S "$socket" ] || chown --no-dereference "$user" "$socket"
  [ ! -d "$backups" ] || find "$backups" -maxdepth 0 -empty -exec chown "$user" {} +
}
if [[ -z ${SKIP_FIX_PERMS:-} && /$data == */hypercache-data ]]; then fix_owners 2>/dev/null; fi

# Prints the first thing that the server could not use, if it ran under the command in the arguments.
obstacle() {
  local file name written=("$directory") read=("${imported[@]}")
  [ ! -e "$data" ] || written+=("$data")
  # An AOF directory that is a mount keeps its name, so its files are renamed, or written when going back.
  for file in "$directory"/*/*.manifest{,.previous}; do
    if [ -e "$file" ] && mountpoint -q "${file%/*}"; then written+=("${file%/*}"); fi
  done
  [ -z "$socket" ] || written+=("$(dirname -- "$socket")")
  [ ! -d "$backups" ] || written+=("$backups")
  for name in "${!HYPERCACHE_@}"; do
    if [[ $name == *_FILE && -n ${!name} ]]; then read+=("${!name}"); fi
  done
  for file in "${written[@]}"; do "$@" test -w "$file" -a -x "$file" || { echo "write to $file"; return; }; done
  for file in "${read[@]}"; do "$@" test -r "$file" || { echo "read $file"; return; }; done
  "$@" "${check[@]}" &>/dev/null || echo "read a file that the configuration names"
}

# Redis runs as root under "sh -c", so such a service may depend on files that only root can use.
problem=$(obstacle "${as_redis[@]}")
if [[ -n $problem && -z $(obstacle env) ]]; then
  as_redis+=(--inh-caps +dac_override --ambient-caps +dac_override)
  if "${as_redis[@]}" true 2>/dev/null; then
    warn "user ${user%:*} cannot $problem, so the server keeps the capability DAC_OVERRIDE"
  else
    warn "user ${user%:*} cannot $problem, so the server runs as root"
    as_redis=()
  fi
fi
exec "${as_redis[@]}" "$server" "$@"
