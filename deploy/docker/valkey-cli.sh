#!/bin/bash
# Runs redis-cli with the password variable and the URL schemes of Valkey.
[ -z "${VALKEYCLI_AUTH:-}" ] || export REDISCLI_AUTH=$VALKEYCLI_AUTH
arguments=() previous=
for argument; do
  [ "$previous" != -u ] || argument=${argument/#valkey/redis}
  arguments+=("$argument") previous=$argument
done
exec redis-cli "${arguments[@]}"
