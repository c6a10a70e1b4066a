#!/bin/bash
# Runs the command of the container. Flags and a .conf file are arguments of the server.
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
set -u
[[ ${1:--} == -* || $1 == *.conf ]] && set -- redis-server "$@"
[ "$(umask)" != 0022 ] || umask 0077

# The default command of Redis Stack is /entrypoint.sh, which a service may replace. A script that calls
# docker-entrypoint.sh was written for the official image.
if [[ $$ == 1 && $* == redis-server && -f /entrypoint.sh && -x /entrypoint.sh ]]; then
  grep -q docker-entrypoint /entrypoint.sh || set -- /entrypoint.sh
fi

if [[ ${1##*/} =~ ^(redis|valkey)-server$ ]]; then
  # Without arguments, the server script reads the variable itself.
  [ $# -gt 1 ] || exec "$1"
  set -f
  # shellcheck disable=SC2086 # the variable holds several words
  exec "$@" ${VALKEY_EXTRA_FLAGS:-}
fi
exec /usr/local/libexec/supervise "$@"
