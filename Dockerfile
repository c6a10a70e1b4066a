# Builds an image with the server and the load generator.
#   docker build -t hypercache:local .
#   docker build --build-arg PROFILE=dist -t hypercache:dist .
#   docker build --target redis -t hypercache:redis .
#   docker run --rm -p 127.0.0.1:8080:8080 -p 127.0.0.1:9080:9080 hypercache:local

# The workspace with empty sources. It changes only when a manifest or the Lua build does.
FROM rust:1.95-bookworm AS skeleton
WORKDIR /skeleton
COPY . .
RUN find hypercache/src hypercache/examples hypercache/crates/*/src loadgen/src -mindepth 1 -delete \
 && sed -i '/^\[profile\.dev\]/,$d' Cargo.toml \
 && for source in hypercache/src hypercache/crates/*/src; do touch "$source/lib.rs"; done \
 && echo 'fn main() {}' | tee hypercache/src/main.rs > loadgen/src/main.rs

FROM rust:1.95-bookworm AS build
WORKDIR /build
# The Cargo profile: `release` builds faster, and `dist` adds fat LTO for images that you publish.
ARG PROFILE=release
# Keeps symbol names for backtraces and drops line tables, which are most of the size.
ENV CARGO_PROFILE_DIST_STRIP=debuginfo

# Builds the dependencies in a layer of their own, which stays cached when the sources change.
COPY --from=skeleton /skeleton .
RUN cargo build --profile "$PROFILE" --locked --package hypercache --package loadgen

COPY hypercache hypercache
COPY loadgen loadgen
# Cargo compares modification times, and the checkout may be older than the layer above.
RUN find hypercache/src hypercache/crates loadgen/src -name '*.rs' -exec touch {} + \
 && cargo build --profile "$PROFILE" --locked --package hypercache --package loadgen

# The commit that --version reports. It comes last, so that a new commit alone recompiles no library.
ARG BUILD_COMMIT
RUN cargo build --profile "$PROFILE" --locked --package hypercache --package loadgen \
 && install -D --target-directory=/out "target/$PROFILE/hypercache" "target/$PROFILE/loadgen"

# Replaces the official Redis or Valkey image; see docs/redis-image.md.
FROM debian:bookworm-slim AS redis
LABEL org.opencontainers.image.title="HyperCache" \
      org.opencontainers.image.description="HyperCache with the conventions of the official Redis image" \
      org.opencontainers.image.licenses="MIT AND BSD-3-Clause"
# The users of both official images have ID 999. As in Valkey's, any user can write to a new volume.
RUN groupadd --system --gid 999 redis \
 && useradd --system --uid 999 --gid redis redis \
 && groupadd --system --non-unique --gid 999 valkey \
 && useradd --system --non-unique --uid 999 --gid redis valkey \
 && install -d -o redis -g redis -m 1777 /data /run/valkey \
 && apt-get update \
 && apt-get install --yes --no-install-recommends redis-tools \
 && rm -rf /var/lib/apt/lists/*
# The links in libexec give the process the name that it was started by.
RUN mkdir -p /usr/local/libexec \
 && ln -s ../bin/hypercache /usr/local/libexec/redis-server \
 && ln -s ../bin/hypercache /usr/local/libexec/valkey-server \
 && ln -s redis-server /usr/local/bin/valkey-server \
 && ln -s /usr/bin/redis-cli /usr/bin/redis-benchmark /usr/local/bin/ \
 && ln -s redis-benchmark /usr/local/bin/valkey-benchmark
# The scripts are inline, because another file in the build context would invalidate the cache of the Rust build.
RUN printf '%s\n' \
  '#!/bin/bash' \
   # Runs the command of the container. Flags and a .conf file are arguments of the server.
  'set -u' \
  '[[ ${1:--} == -* || $1 == *.conf ]] && set -- redis-server "$@"' \
  '[ "$(umask)" != 0022 ] || umask 0077' \
  'if [[ ${1##*/} =~ ^(redis|valkey)-server$ ]]; then' \
  '  for name in REDIS_ARGS REDIS_EXTRA_FLAGS; do' \
  '    [ -z "${!name:-}" ] || echo "warning: $name is ignored, as in the official image; put the flags in the command" >&2' \
  '  done' \
  '  set -f' \
  '  exec "$@" ${VALKEY_EXTRA_FLAGS:-}' \
  'fi' \
  'exec /usr/local/libexec/supervise "$@"' \
  | install /dev/stdin /usr/local/bin/docker-entrypoint.sh

RUN printf '%s\n' \
  '#!/bin/bash' \
   # Installed as redis-server and valkey-server. Prepares the files, drops root and runs the node.
  'set -u' \
  'server=/usr/local/libexec/${0##*/}' \
  'case ${1:-} in -v | --version | -h | --help) exec "$server" "$@" ;; esac' \
  'as_redis=(setpriv --reuid redis --regid redis --clear-groups --no-new-privs)' \
  'warn() { echo "warning: $*" >&2; }' \
   # A script that uses this flag expects to continue. PID 1 must stay in the foreground.
  'if [[ $$ != 1 && " $* " == *" --daemonize yes "* && ! -v SERVER_IS_DETACHED ]]; then' \
  '  SERVER_IS_DETACHED=1 "$0" "$@" <&0 &' \
  '  exit 0' \
  'fi' \
  'drops_root=false' \
  'if [[ $EUID == 0 && -z ${SKIP_DROP_PRIVS:-} ]]; then' \
  '  if "${as_redis[@]}" true 2>/dev/null; then' \
  '    drops_root=true' \
  '  else' \
  '    warn "the server runs as root, because the container cannot change users; set its user to 999:999"' \
  '  fi' \
  'fi' \
  '[ -z "${HYPERCACHE_REDIS_DIR:-}" ] || cd "$HYPERCACHE_REDIS_DIR" || exit' \
  'config=() input=()' \
  'if [[ $# -gt 0 && $1 != -* ]]; then config=("$1"); shift; fi' \
  'if [ "${1:-}" = - ]; then' \
  '  input=(--include /dev/stdin); shift' \
  'elif [[ $# -gt 0 && ${!#} == - ]]; then' \
  '  input=(--include /dev/stdin); set -- "${@:1:$#-1}"' \
  'fi' \
   # Sets "copy" to a nameless copy of standard input, which the server can read more than once.
  'copy_input() {' \
  '  local file descriptor' \
  '  file=$(mktemp --tmpdir=/dev/shm) || exit' \
  '  exec {descriptor}<"$file"' \
  '  copy=/dev/fd/$descriptor' \
  '  { rm "$file" && cat >"$copy" && chmod 0444 "$copy"; } || exit' \
  '}' \
  'if [[ -v config && -r $config && ! -d $config ]]; then' \
  '  if [ ! -f "$config" ] || { "$drops_root" && ! "${as_redis[@]}" test -r "$config"; }; then' \
  '    copy_input <"$config"' \
  '    config=("$copy")' \
  '  fi' \
  'fi' \
  'if [ -v input ]; then' \
  '  copy_input' \
  '  input=(--include "$copy")' \
  'fi' \
  'set -- "${input[@]}" "$@"' \
   # The settings come from the parser of the server, which also reports any error when it starts.
  'check=(hypercache check-config redis-server "${config[@]}" "${@:---protected-mode no}")' \
  'settings=$("${check[@]}" 2>/dev/null)' \
  'setting() { sed -n "s/^  $1: //p" <<<"$settings" | tr -d \"; }' \
   # Containers that share a network cannot all use port 9080. They also share this directory of sysfs,
   # so its lock decides between servers that start concurrently.
  'default_http_port_is_taken() {' \
  '  grep -qsE ":$(printf %X 9080) 0+:0000 0A" /proc/net/tcp{,6} && return' \
  '  { exec {lock}</sys/class/net/lo; } 2>/dev/null || return' \
  '  flock --nonblock --conflict-exit-code 100 "$lock" 2>/dev/null' \
  '  [ $? = 100 ]' \
  '}' \
  'if [[ " $*" != *" --http-addr"* ]]; then' \
  '  if [ -n "${HYPERCACHE_HTTP_ADDR:-}" ]; then' \
  '    set -- --http-addr "$HYPERCACHE_HTTP_ADDR" "$@"' \
  '  elif [ "$(setting http_addr)" = 127.0.0.1:9080 ] && default_http_port_is_taken; then' \
  '    warn "port 9080 is in use, so HTTP gets a free port; set HYPERCACHE_HTTP_ADDR to choose one"' \
  '    set -- --http-addr 127.0.0.1:0 "$@"' \
  '  fi' \
  'fi' \
  'unset HYPERCACHE_HTTP_ADDR' \
  'set -- "${config[@]}" "$@"' \
  '"$drops_root" || exec "$server" "$@"' \
  'data=$(setting data_dir) import=$(setting import_from) socket=$(setting unix_socket)' \
  'directory=$(dirname -- "$data") backups=${HYPERCACHE_BACKUP_DESTINATION:-}' \
  'imported=(${import:+"$import"})' \
  '[[ $import != *.manifest ]] || imported=("$(dirname -- "$import")" "${import%.manifest}".*)' \
  'has_only_redis_files() {' \
  '  [ -z "$(find -H "$directory" -mindepth 1 -maxdepth 1 ! -name "*.rdb" ! -name "*.aof" ! -name "*.conf" \' \
  '    ! -name "*.acl" ! -name appendonlydir ! -name hypercache-data ! -name lost+found -print -quit)" ]' \
  '}' \
   # Changes the owner of as little as possible. It follows no symbolic link, and changes no mode.
  'fix_owners() {' \
  '  local file' \
  '  if ! "${as_redis[@]}" test -w "$directory" -a -x "$directory"; then' \
  '    if has_only_redis_files; then chown redis: "$directory"; fi' \
  '    "${as_redis[@]}" test -w "$directory" -a -x "$directory" || mkdir -p "$data"' \
  '  fi' \
  '  find "$data" ! -user redis -execdir chown --no-dereference redis: {} +' \
  '  for file in "${imported[@]}"; do' \
  '    "${as_redis[@]}" test -r "$file" || chown --no-dereference redis: "$file"' \
  '  done' \
  '  [ ! -S "$socket" ] || chown --no-dereference redis: "$socket"' \
  '  [ ! -d "$backups" ] || find "$backups" -maxdepth 0 -empty -exec chown redis: {} +' \
  '}' \
  'if [[ -z ${SKIP_FIX_PERMS:-} && /$data == */hypercache-data ]]; then fix_owners 2>/dev/null; fi' \
   # Prints the first thing that the server could not use, if it ran under the command in the arguments.
  'obstacle() {' \
  '  local file name written=("$directory") read=("${imported[@]}")' \
  '  [ ! -e "$data" ] || written=("$data")' \
  '  [ -z "$socket" ] || written+=("$(dirname -- "$socket")")' \
  '  [ ! -d "$backups" ] || written+=("$backups")' \
  '  for name in "${!HYPERCACHE_@}"; do' \
  '    if [[ $name == *_FILE && -n ${!name} ]]; then read+=("${!name}"); fi' \
  '  done' \
  '  for file in "${written[@]}"; do "$@" test -w "$file" -a -x "$file" || { echo "write to $file"; return; }; done' \
  '  for file in "${read[@]}"; do "$@" test -r "$file" || { echo "read $file"; return; }; done' \
  '  "$@" "${check[@]}" &>/dev/null || echo "read a file that the configuration names"' \
  '}' \
   # Redis runs as root under "sh -c", so such a service may depend on files that only root can use.
  'problem=$(obstacle "${as_redis[@]}")' \
  'if [[ -n $problem && -z $(obstacle env) ]]; then' \
  '  as_redis+=(--inh-caps +dac_override --ambient-caps +dac_override)' \
  '  if "${as_redis[@]}" true 2>/dev/null; then' \
  '    warn "the user redis (999) cannot $problem, so the server keeps the capability DAC_OVERRIDE"' \
  '  else' \
  '    warn "the user redis (999) cannot $problem, so the server runs as root"' \
  '    as_redis=()' \
  '  fi' \
  'fi' \
  'exec "${as_redis[@]}" "$server" "$@"' \
  | install /dev/stdin /usr/local/bin/redis-server

RUN printf '%s\n' \
  '#!/bin/bash' \
   # Runs redis-cli with the password variable and the URL schemes of Valkey.
  '[ -z "${VALKEYCLI_AUTH:-}" ] || export REDISCLI_AUTH=$VALKEYCLI_AUTH' \
  'arguments=() previous=' \
  'for argument; do' \
  '  [ "$previous" != -u ] || argument=${argument/#valkey/redis}' \
  '  arguments+=("$argument") previous=$argument' \
  'done' \
  'exec redis-cli "${arguments[@]}"' \
  | install /dev/stdin /usr/local/bin/valkey-cli

RUN printf '%s\n' \
  '#!/bin/bash' \
   # Runs a command that may start the server as its child. A shell does not forward SIGTERM, and the
   # container would end with the shell, before the server has saved.
  'set -u' \
   # Prints the PIDs of the running servers in the session of this process.
  'servers() {' \
  '  local file pid name state session own' \
  '  read -r _ _ _ _ _ own _ </proc/self/stat' \
  '  for file in /proc/[0-9]*/stat; do' \
  '    read -r pid name state _ _ session _ 2>/dev/null <"$file" || continue' \
  '    if [[ $name =~ ^.(redis|valkey)-server.$ && $state != Z && $session == "$own" ]]; then echo "$pid"; fi' \
  '  done' \
  '}' \
   # Without CAP_KILL, root can signal the server only as the user of the server.
  'send() { # signal, PID' \
  '  kill "-$1" "$2" || setpriv --reuid redis sh -c "kill -$1 $2"' \
  '} 2>/dev/null' \
   # A background command would ignore SIGINT and SIGQUIT, and read from /dev/null.
  'env --default-signal=INT,QUIT -- "$@" <&0 &' \
  'command=$!' \
  'trap "send TERM \$command" TERM' \
   # A terminal sends SIGINT to every process, and a second signal stops the server without saving.
  'trap "[ -t 0 ] || send TERM \$command" INT' \
  'trap "for pid in \$(servers); do send HUP \$pid; done" HUP' \
   # A signal interrupts the wait, which then leaves the variable unset.
  'until [ -v ended ]; do' \
  '  wait -p ended "$command"' \
  '  status=$?' \
  '  [ -e "/proc/$command" ] || break' \
  'done 2>/dev/null' \
  'for pid in $(servers); do send TERM "$pid"; done' \
  'while [ -n "$(servers)" ]; do sleep 0.05; done' \
  'exit "$status"' \
  | install /dev/stdin /usr/local/libexec/supervise

RUN printf '%s\n' \
  '#!/bin/dash' \
   # Installed as /bin/sh, for a shell that replaces the entry point, as "command" does in Kubernetes.
  '[ $$ != 1 ] || exec /usr/local/libexec/supervise dash "$@"' \
  'exec /bin/dash "$@"' \
  | install /dev/stdin /usr/local/libexec/sh

RUN ln -sf /usr/local/libexec/sh /bin/sh
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/hypercache /usr/local/bin/

# The official images also turn protected mode off, and have no health check.
ENV HYPERCACHE_PROTECTED_MODE=no
VOLUME /data
WORKDIR /data
EXPOSE 6379
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["redis-server"]

# The default target, so it comes last.
FROM debian:bookworm-slim AS runtime
LABEL org.opencontainers.image.title="HyperCache" \
      org.opencontainers.image.description="A Redis-compatible distributed cache that explains itself" \
      org.opencontainers.image.licenses="MIT"
# Named volumes mounted on these directories inherit their owner, so the node need not run as root.
RUN groupadd --gid 10001 hypercache \
 && useradd --uid 10001 --gid hypercache --no-create-home --home-dir /var/lib/hypercache --shell /usr/sbin/nologin hypercache \
 && install -d -o hypercache -g hypercache -m 0750 /var/lib/hypercache /data \
 && install -d -o hypercache -g hypercache -m 0755 /var/log/hypercache
COPY --from=build /out/ /usr/local/bin/
# For charts and scripts that run the server by one of these names; see docs/redis-conf.md.
RUN ln -s hypercache /usr/local/bin/redis-server && ln -s hypercache /usr/local/bin/valkey-server
# CA certificates for exporting traces over HTTPS. For a private CA, set
# telemetry.tracing.ca_cert_file.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/

USER 10001:10001
WORKDIR /var/lib/hypercache
# Protected mode is off because all clients of a container come from other addresses. Publish the
# ports on 127.0.0.1 only, or set a password (HYPERCACHE_REQUIREPASS_FILE).
# Started like redis-server, the node ignores the addresses and the data directory below. It then
# serves RESP on 6379 and HTTP on 127.0.0.1:9080, and its data is in HYPERCACHE_REDIS_DIR.
ENV HYPERCACHE_PROTECTED_MODE=no \
    HYPERCACHE_RESP_ADDR=0.0.0.0:8080 \
    HYPERCACHE_HTTP_ADDR=0.0.0.0:9080 \
    HYPERCACHE_DATA_DIR=/var/lib/hypercache/node-1 \
    HYPERCACHE_LOG_DIR=/var/log/hypercache/node-1 \
    HYPERCACHE_REDIS_DIR=/data
EXPOSE 6379 8080 9080
HEALTHCHECK --interval=5s --timeout=3s --start-period=10s --retries=6 \
    CMD ["hypercache", "healthcheck", "--url", "http://127.0.0.1:9080/health/ready"]
ENTRYPOINT ["hypercache"]
