#!/bin/bash
# Runs the command of the container. Flags and a .conf file are arguments of the server.
set -u
[[ ${1:--} == -* || $1 == *.conf ]] && set -- redis-server "$@"
[ "$(umask)" != 0022 ] || umask 0077

if [[ ${1##*/} =~ ^(redis|valkey)-server$ ]]; then
  for name in REDIS_ARGS REDIS_EXTRA_FLAGS; do
    [ -z "${!name:-}" ] || echo "warning: $name is ignored, as in the official image; put the flags in the command" >&2
  done
  set -f
  # shellcheck disable=SC2086 # the variable holds several words
  exec "$@" ${VALKEY_EXTRA_FLAGS:-}
fi
exec /usr/local/libexec/supervise "$@"
