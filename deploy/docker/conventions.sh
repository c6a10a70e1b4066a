# shellcheck shell=bash
# Sourced by redis-server.sh. Translates the conventions of the Redis Stack and Bitnami images into the arguments of
# redis-server; see docs/reference/redis-image.md.
#
# The command does not always show which image a service was written for, so mounts, files and variables decide.

# Tests put the files of the image below this directory.
root=${DROP_IN_TEST_ROOT:-}

# Bitnami's variables, without REDIS_ or VALKEY_. Its Valkey image has PRIMARY in place of MASTER.
BITNAMI_SETTINGS=(
  PASSWORD ACLFILE DISABLE_COMMANDS ALLOW_REMOTE_CONNECTIONS PORT_NUMBER
  AOF_ENABLED RDB_POLICY RDB_POLICY_DISABLED DATA_DIR OVERRIDES_FILE EXTRA_FLAGS IO_THREADS
  REPLICATION_MODE MASTER_HOST MASTER_PORT_NUMBER MASTER_PASSWORD REPLICA_IP REPLICA_PORT
  SENTINEL_HOST SENTINEL_PORT_NUMBER SENTINEL_MASTER_NAME SENTINEL_PASSWORD
  TLS_ENABLED TLS_PORT TLS_PORT_NUMBER TLS_CERT_FILE TLS_KEY_FILE TLS_KEY_FILE_PASS TLS_CA_FILE TLS_CA_DIR
  TLS_AUTH_CLIENTS
)
# The value of each of those settings that is given, and the variable that gives it.
declare -A given=() origin=()
# The lines of the generated configuration file, and the variable that each comes from.
lines=() line_origins=()
# The passwords that the default user accepts. The first is the value of requirepass.
passwords=()
# The product in Bitnami's paths. is_bitnami says that more than a variable points to that image.
product=redis is_bitnami=false needs_password=false

warn() { echo "warning: $*" >&2; }
refuse() { echo "hypercache: $*" >&2; exit 1; }
is_yes() { [[ ${1,,} =~ ^(1|yes|true)$ ]]; }

# Whether a mount contains a path or lies below it.
is_mounted() {
  local point
  while read -r _ _ _ _ point _; do
    printf -v point %b "${point//\\/\\0}"
    [[ $point != / && (${1%/}/ == "$point"/* || $point == "${1%/}"/*) ]] && return
  done <"$root/proc/self/mountinfo"
  return 1
}

holds_data() {
  compgen -G "$1/*.[ra][do][bf]" >/dev/null || compgen -G "$1/*/*.manifest" >/dev/null ||
    [ -e "$1/hypercache-data/manifest.json" ]
}

detect_bitnami() {
  local name
  for name in valkey redis; do
    if is_mounted "$root/bitnami/$name" || is_mounted "$root/opt/bitnami/$name" ||
      compgen -G "$root/opt/bitnami/$name/*etc/*.conf" >/dev/null; then
      is_bitnami=true product=$name
    fi
  done
  # A mount of /bitnami contains both.
  if is_mounted "$root/bitnami/valkey" && [[ -n ${!VALKEY_*} && -z ${!REDIS_*} ]]; then product=valkey; fi
}

# Removes the quotes around "value". Bitnami writes a value to a configuration file, where they are syntax.
unquote() { [[ ! $value =~ ^\"(.*)\"$|^\'(.*)\'$ ]] || value=${BASH_REMATCH[1]}${BASH_REMATCH[2]}; }

# Sets "value" to the non-blank lines of a file, decoded as the server does it, and "literal" to what Bitnami reads.
read_file() {
  local LC_ALL=C content
  # The file may be a pipe, and a variable cannot hold the zero bytes of UTF-16.
  content=$(base64 <"$1")
  if [[ $content == @(//[4-7]|/v[89+/])* ]]; then
    literal=$(base64 -d <<<"$content" | iconv -f UTF-16 -t UTF-8) || refuse "$1 is not valid UTF-16; save it as UTF-8"
  else
    literal=$(base64 -d <<<"$content")
  fi
  value=$(tr '\r' '\n' <<<"${literal#$'\xef\xbb\xbf'}" | sed '/^[[:space:]]*$/d')
}

# Bitnami 8.10 keeps the quotes around a password, and its earlier versions remove them. Clients may send either.
read_passwords() {
  local decoded=$value
  value=$literal
  unquote
  passwords=("$literal" "$value" "$decoded")
  value=$decoded
  unquote
  passwords+=("$value")
  [ -z "${passwords[1]}" ] || value=$literal
}

# Fills "given" with these settings. NAME_FILE names a file that has the value of NAME, and takes precedence.
read_settings() {
  local setting name file value literal prefix=${product^^}
  for setting; do
    for name in {"$prefix",REDIS,VALKEY}_{"$setting","${setting/MASTER/PRIMARY}"}; do
      file=${name}_FILE
      if [ -n "${!file:-}" ]; then
        [[ -r ${!file} && ! -d ${!file} ]] || refuse "$file: cannot read ${!file}"
        read_file "${!file}"
        name=$file
      else
        value=${!name:-} literal=${!name:-}
      fi
      [ "$setting" = EXTRA_FLAGS ] || value=${value//[[:cntrl:]]/} literal=${literal//[[:cntrl:]]/}
      case $setting in
        PASSWORD) read_passwords ;;
        # The other server may be Bitnami's, which does not decode its file.
        *_PASSWORD) value=$literal; unquote ;;
        *) unquote ;;
      esac
      [[ $setting != PASSWORD || $name != "$file" || -n $value ]] || is_yes "${ALLOW_EMPTY_PASSWORD:-}" ||
        refuse "$file: ${!file} is empty"
      # Kubernetes sets REDIS_REPLICA_PORT to such a URL for a Service named redis-replica.
      [[ -n $value && ($setting != *PORT* || $value != tcp://*) ]] || continue
      given[$setting]=$value origin[$setting]=$name
      break
    done
  done
}

# Passes the server all forms of the password, and its variable if the service may be from an official image.
export_passwords() {
  local variable=${origin[PASSWORD]:-}
  [ -n "$variable" ] || return 0
  if "$is_bitnami" || [ -n "${ALLOW_EMPTY_PASSWORD:-}" ]; then variable=; fi
  printf -v HYPERCACHE_IMAGE_PASSWORD '%s\n' "$variable" "${passwords[@]}"
  export HYPERCACHE_IMAGE_PASSWORD
}

# Adds a directive to the generated file.
directive() { # setting, name, values
  local line=$2 value
  for value in "${@:3}"; do
    value=${value//\\/\\\\}
    line+=" \"${value//\"/\\\"}\""
  done
  lines+=("$line") line_origins+=("${origin[$1]:-}")
}
copy_setting() { [ ! -v "given[$1]" ] || directive "$1" "$2" "${given[$1]}"; }

# Appends the words of a variable to "arguments".
append_words() {
  local value=$1 words
  unquote
  read -r -d '' -a words <<<"$value"
  arguments+=("${words[@]}")
}

# Changes to the directory that has the service's data. Without any data, that is the first of the arguments that is on
# a volume, or else the working directory.
enter_data_directory() {
  local candidate mounted=() filled=()
  [ -z "${HYPERCACHE_REDIS_DIR:-}" ] || return 0
  for candidate; do
    if [[ $candidate == /* ]] && is_mounted "$candidate"; then mounted+=("$candidate"); fi
  done
  for candidate in "${mounted[@]}" "$PWD"; do
    if holds_data "$candidate" && ! [ "$candidate" -ef "${filled[0]:-}" ]; then filled+=("$candidate"); fi
  done
  [ ${#filled[@]} -le 1 ] ||
    refuse "both ${filled[0]} and ${filled[1]} hold data; set HYPERCACHE_REDIS_DIR to the directory to use"
  candidate=${filled[0]:-${mounted[0]:-$PWD}}
  { mkdir -p "$candidate" && cd "$candidate"; } || refuse "cannot use the data directory $candidate"
}
enter_bitnami_directory() { enter_data_directory "$@" "$root"/bitnami/{"$product",redis,valkey}/data; }

# The password applies unless a directive or a variable of HyperCache sets another.
default_password() {
  [[ ! -v given[PASSWORD] || -n ${HYPERCACHE_REQUIREPASS:-}${HYPERCACHE_REQUIREPASS_FILE:-} ]] ||
    export HYPERCACHE_REQUIREPASS=${given[PASSWORD]}
}

bitnami_defaults() {
  directive - bind 127.0.0.1 -::1
  directive - protected-mode yes
  directive - save ""
}

bitnami_access() {
  local command commands port=${given[PORT_NUMBER]:-6379} tls_port=${given[TLS_PORT_NUMBER]:-${given[TLS_PORT]:-6379}}
  if is_yes "${given[ALLOW_REMOTE_CONNECTIONS]:-yes}"; then
    ! "$is_bitnami" || directive - bind "* -::*"
  elif [ ! -f "$own_file" ]; then
    directive ALLOW_REMOTE_CONNECTIONS bind 127.0.0.1 -::1
  fi
  ! is_yes "${ALLOW_EMPTY_PASSWORD:-}" || directive - protected-mode no
  copy_setting PASSWORD requirepass
  [ -e "${given[ACLFILE]:-.}" ] || refuse "${origin[ACLFILE]}: ${given[ACLFILE]} does not exist"
  copy_setting ACLFILE aclfile
  IFS=', ' read -r -a commands <<<"${given[DISABLE_COMMANDS]:-}"
  for command in "${commands[@]}"; do
    { printf '%s\n' "${lines[@]}"; cat "$own_file" 2>/dev/null; } |
      grep -qiE "^\s*rename-command\s+\"?$command\"?\s+\"\"" || directive DISABLE_COMMANDS rename-command "$command" ""
  done
  if is_yes "${given[TLS_ENABLED]:-}"; then
    [[ $port != 6379 || $tls_port != 6379 ]] || port=0
    directive TLS_ENABLED tls-port "$tls_port"
    directive TLS_AUTH_CLIENTS tls-auth-clients "${given[TLS_AUTH_CLIENTS]:-yes}"
    copy_setting TLS_CERT_FILE tls-cert-file
    copy_setting TLS_KEY_FILE tls-key-file
    copy_setting TLS_KEY_FILE_PASS tls-key-file-pass
    copy_setting TLS_CA_FILE tls-ca-cert-file
    [ -v "given[TLS_CA_FILE]" ] || copy_setting TLS_CA_DIR tls-ca-cert-dir
  fi
  directive PORT_NUMBER port "$port"
}

# Bitnami's image writes only an AOF by default. The other images ignore its variables, and write dump.rdb. The node
# writes that file in either case, so the choice of an earlier start stays.
bitnami_persistence() {
  local rule rules
  if "$is_bitnami" || [[ ${given[EXTRA_FLAGS]:-} == *--dir* ]] ||
    grep -qs "appendonly yes" hypercache-data/redis-files ||
    [[ ! -e dump.rdb || ($PWD != "$root/data" && (-e appendonlydir || -e appendonly.aof)) ]]; then
    directive AOF_ENABLED appendonly "${given[AOF_ENABLED]:-yes}"
  else
    copy_setting AOF_ENABLED appendonly
  fi
  if "$is_bitnami" && { is_yes "${given[RDB_POLICY_DISABLED]:-}" || [[ ! -e dump.rdb && ! -f $own_file ]]; }; then
    directive - save ""
  fi
  read -r -a rules <<<"${given[RDB_POLICY]:-}"
  for rule in "${rules[@]}"; do directive RDB_POLICY save "${rule//#/ }"; done
}

# Sets "primary" to the host and the port that a Sentinel reports.
ask_sentinel() {
  local options=(-h "${given[SENTINEL_HOST]}" -p "${given[SENTINEL_PORT_NUMBER]:-26379}") reply
  ! is_yes "${given[TLS_ENABLED]:-}" || options+=(--tls --cert "${given[TLS_CERT_FILE]:-}"
    --key "${given[TLS_KEY_FILE]:-}" --cacert "${given[TLS_CA_FILE]:-}")
  reply=$(
    unset REDISCLI_AUTH
    [ ! -v "given[SENTINEL_PASSWORD]" ] || export REDISCLI_AUTH=${given[SENTINEL_PASSWORD]}
    timeout 30 redis-cli "${options[@]}" SENTINEL GET-MASTER-ADDR-BY-NAME "${given[SENTINEL_MASTER_NAME]:-}"
  )
  mapfile -t primary <<<"$reply"
  [[ ${primary[1]:-} =~ ^[0-9]+$ ]] || refuse "${origin[SENTINEL_HOST]}: the Sentinel has not named a primary: $reply"
}

bitnami_replication() {
  local primary=("${given[MASTER_HOST]:-}" "${given[MASTER_PORT_NUMBER]:-6379}")
  case ${given[REPLICATION_MODE]:-} in
    "") return ;;
    master | primary) [ ! -v "given[PASSWORD]" ] || directive PASSWORD masterauth "${passwords[1]:-${given[PASSWORD]}}" ;;
    slave | replica)
      if [ -v "given[SENTINEL_HOST]" ]; then
        [ -z "${HYPERCACHE_GO_BACK:-}" ] || return 0
        ask_sentinel
      fi
      [ -n "${primary[0]}" ] || refuse "${origin[REPLICATION_MODE]}: a replica needs the host of its primary"
      directive MASTER_HOST replicaof "${primary[@]}"
      copy_setting MASTER_PASSWORD masterauth
      ;;
    *) refuse "${origin[REPLICATION_MODE]}: expected master, primary, slave or replica" ;;
  esac
  copy_setting REPLICA_IP replica-announce-ip
  copy_setting REPLICA_PORT replica-announce-port
  ! is_yes "${given[TLS_ENABLED]:-}" || directive TLS_ENABLED tls-replication yes
}

# Generates what Bitnami's setup script would leave in its configuration file.
bitnami_configuration() {
  local base=$root/opt/bitnami/$product
  local own_file=$base/etc/$product.conf mounted_file=$base/mounted-etc/$product.conf
  local overrides=${given[OVERRIDES_FILE]:-$base/mounted-etc/overrides.conf}
  if { "$is_bitnami" || [ -n "${ALLOW_EMPTY_PASSWORD:-}" ]; } && ! is_yes "${ALLOW_EMPTY_PASSWORD:-}"; then
    needs_password=true
  fi
  if [ -e "$mounted_file" ]; then
    warn "$mounted_file replaces Bitnami's variables, except the password and the extra flags"
    unset HYPERCACHE_PROTECTED_MODE
    default_password
    arguments=("$mounted_file")
    return
  fi
  [ ! -f "$own_file" ] || directive - include "$own_file"
  bitnami_access
  if "$is_bitnami" || ! "$is_stack"; then bitnami_persistence; fi
  bitnami_replication
  copy_setting IO_THREADS io-threads
  [[ ! -v given[OVERRIDES_FILE] && ! -f $overrides ]] || directive OVERRIDES_FILE include "$overrides"
}

# Bitnami's Cluster and Sentinel images have the same default command. A mounted script could change any setting.
refuse_other_bitnami_services() {
  local name
  for name in {REDIS,VALKEY}_{NODES,CLUSTER_CREATOR,SENTINEL_QUORUM,MASTER_SET,PRIMARY_SET}; do
    [[ -z ${!name:-} || ($name == *_SET && -v given[REPLICATION_MODE]) ]] ||
      refuse "$name: not supported: this image replaces no Cluster node or Sentinel; see docs/cluster.md"
  done
  for name in /bitnami/{redis,valkey}-sentinel /opt/bitnami/scripts/lib{redis,valkey}.sh \
    /opt/bitnami/scripts/{redis,valkey}{-env,/setup,/run}.sh; do
    if grep -q " $root${name}[ /]" "$root/proc/self/mountinfo"; then
      refuse "$name: not supported: this image cannot apply that mount; put its settings in the command"
    fi
  done
}

# The default command of each of the images, and Bitnami's run.sh with its arguments.
default_command() {
  local is_stack=false stack_file=$root/redis-stack.conf
  read_settings "${BITNAMI_SETTINGS[@]}"
  refuse_other_bitnami_services
  [ ! -d "$stack_file" ] || warn "$stack_file is a directory, and is ignored; does the mounted file exist on the host?"
  if [[ -f $stack_file || -n ${REDIS_ARGS:-} ]]; then
    is_stack=true
    [ -n "${HYPERCACHE_REDIS_DIR:-}" ] || holds_data . || cd "$root/data" || exit
  fi
  enter_bitnami_directory "${given[DATA_DIR]:-}"
  # The official Valkey image has the extra flags too, and Redis Stack has the data directory.
  local others=" ${origin[*]} "
  others=${others/ VALKEY_EXTRA_FLAGS / } others=${others/ REDIS_DATA_DIR / }
  if "$is_bitnami" || [ -n "${others// /}${ALLOW_EMPTY_PASSWORD:-}" ]; then bitnami_configuration; fi
  if [ -f "$stack_file" ]; then
    if [[ -v lines || -v arguments ]]; then arguments+=(--include "$stack_file"); else arguments=("$stack_file"); fi
    arguments+=(--dir "$PWD" --protected-mode no)
  fi
  append_words "${REDIS_ARGS:-}"
  append_words "${given[EXTRA_FLAGS]:-}"
  [[ ${origin[EXTRA_FLAGS]:-} != REDIS_* ]] || append_words "${VALKEY_EXTRA_FLAGS:-}"
  local effect=${origin[PASSWORD]:+; ${origin[PASSWORD]} sets the password that clients must send}
  [ -z "${origin[*]}${REDIS_ARGS:-}" ] || echo "using the variables ${origin[*]}${REDIS_ARGS:+ REDIS_ARGS}$effect" >&2
  [ ! -f "$stack_file" ] || echo "using $stack_file" >&2
  arguments+=("$@")
}

# redis-stack-server [FILE] FLAGS
stack_command() {
  local file=$root/opt/redis-stack/etc/redis-stack.conf
  if [[ $# -gt 0 && $1 != -* ]]; then
    arguments=("$(realpath -s -- "$1")"); shift
  elif [ -f "$file" ]; then
    arguments=("$file")
  fi
  enter_data_directory "$root/var/lib/redis-stack"
  arguments+=(--dir "$PWD" --protected-mode no "$@")
  check_unused_variables
}

# redis-server ARGUMENTS, which all images run without reading their variables.
explicit_command() {
  arguments=("$@")
  if [[ $1 == "$root"/opt/bitnami/*/etc/@(redis|valkey)?(-default).conf && ! -e $1 ]]; then
    bitnami_defaults
    arguments=("${@:2}")
  fi
  if "$is_bitnami" && ! holds_data . && [[ " $*" != *" --dir"* && $1 == [-/]* ]]; then enter_bitnami_directory; fi
  # Only the official images turn protected mode off.
  if "$is_bitnami" || [[ -f $root/redis-stack.conf || ${ALLOW_EMPTY_PASSWORD:-} == no ]]; then
    read_settings PASSWORD
    default_password
    is_yes "${ALLOW_EMPTY_PASSWORD:-}" || unset HYPERCACHE_PROTECTED_MODE
  fi
  check_unused_variables
}

# Reports the variables that the command does not use. One that restricts access stops the start, unless a file
# could have the same directive.
check_unused_variables() {
  local name flag line=" ${arguments[*]} "
  for name in REDIS_ARGS REDIS_EXTRA_FLAGS; do
    [[ -n ${!name:-} && $line != *"${!name}"* ]] || continue
    for flag in --requirepass --aclfile --user --tls-port; do
      [[ " ${!name} " != *" $flag "* || $line == *" $flag"* || $line != " -"* ]] ||
        refuse "$name has $flag, but does not apply to this command; put its flags in the command"
    done
    warn "$name does not apply to this command; put its flags in the command"
  done
  for name in {REDIS,VALKEY}_PASSWORD{,_FILE}; do
    [[ -z ${!name:-} || $line == *" --requirepass"* || $line != " -"* || -n ${HYPERCACHE_REQUIREPASS:-} ]] ||
      warn "$name does not apply to this command; add --requirepass to it"
  done
}

# Sets "arguments" and "lines" from the name and the arguments of the command, and enters the data directory.
apply_conventions() {
  local program=$1
  shift
  arguments=()
  detect_bitnami
  case $program in
    */valkey/run.sh) is_bitnami=true product=valkey; default_command "$@" ;;
    *run.sh) is_bitnami=true; default_command "$@" ;;
    *redis-stack-server) stack_command "$@" ;;
    *) if [ $# = 0 ]; then default_command; else explicit_command "$@"; fi ;;
  esac
  export_passwords
}

# Prints the user and the group for the data in a directory. Bitnami's image must be able to use the volume again.
server_user() {
  local owner paths=("$1"/*/*.manifest "$1"/*.aof "$1"/*.rdb)
  [ "$1" -ef /data ] || paths+=("$1")
  owner=$(stat -c %u:%g "${paths[@]}" 2>/dev/null | grep -v -m 1 ^0:)
  if "$is_bitnami" || [[ -v lines && $owner == 1001:* ]]; then echo "${owner:-1001:0}"; else echo 999:999; fi
}

# Takes the output of check-config and the path of the generated file. Names the variables that its errors are about,
# and refuses a start without a password where Bitnami's image does.
check_conventions() {
  local index
  for index in "${!lines[@]}"; do
    [[ -z ${line_origins[index]} || $1 != *"$2:$((index + 1)):"* ]] ||
      echo "$2:$((index + 1)) is generated from ${line_origins[index]}" >&2
  done
  "$needs_password" || return 0
  [[ $1 != *'  requirepass: ""'*'  users_file: ""'*'  users: []'* ||
    -n ${HYPERCACHE_REQUIREPASS:-}${HYPERCACHE_REQUIREPASS_FILE:-}${HYPERCACHE_USERS_FILE:-} ]] ||
    refuse "${product^^}_PASSWORD is empty or not set; set it, or set ALLOW_EMPTY_PASSWORD=yes"
}
