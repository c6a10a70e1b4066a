#!/bin/sh
# The entrypoint of Prometheus in docker-compose.yml. Prometheus cannot take a password or the text of
# a rule from its environment, so this writes the files that prometheus.yml names.
set -eu

case $HYPERCACHE_REQUIREPASS in
  [[:space:]]* | *[[:space:]])
    echo "error: HYPERCACHE_REQUIREPASS must not begin or end with white space, which Prometheus removes" >&2
    exit 1
    ;;
esac
printf %s "$HYPERCACHE_REQUIREPASS" >/tmp/password

# The alerts link to Grafana. With the copies, a change to a rule takes a restart instead of a reload.
if [ "$GRAFANA_PORT" = 3000 ]; then
  ln -s /etc/prometheus/rules /tmp/rules
else
  mkdir /tmp/rules
  for file in /etc/prometheus/rules/*.yml; do
    sed "s|//localhost:3000/|//localhost:$GRAFANA_PORT/|" "$file" >"/tmp/rules/${file##*/}"
  done
fi
exec prometheus "$@"
