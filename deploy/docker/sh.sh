#!/bin/dash
# Installed as /bin/sh, for a shell that replaces the entry point, as "command" does in Kubernetes.
[ $$ != 1 ] || exec /usr/local/libexec/supervise dash "$@"
exec /bin/dash "$@"
