#!/usr/bin/env bash
# Makes an authority for tests and certificates that it has signed, one for each node or client.
set -euo pipefail

usage() {
  cat <<'HELP'
Usage: certs.sh [--folder DIR] [--days DAYS] [--host NAME]... [--renew] [--help] [NAME]...

Creates a test certificate authority (CA) and a certificate for each NAME.

  NAME           certificate subject (default: node-1 node-2 node-3 client)
  --folder DIR   output directory (default: certs)
  --days DAYS    validity of new certificates (default: 90; the CA is valid for ten years)
  --host NAME    additional host name or IP address; may be repeated
  --renew        replace certificates that are still valid
  --help         show this help

Each certificate is valid for server and client authentication. It covers NAME, localhost,
127.0.0.1, ::1 and every --host. An existing certificate is kept if it is valid for another 30 days
(or a third of DAYS, if that is less), so the script is safe to rerun.

  ca.crt, ca.key       the CA; keep ca.key secret
  NAME.crt, NAME.key   a certificate and its private key

Example:
  scripts/certs.sh
  hypercache --tls-cert-file certs/node-1.crt --tls-key-file certs/node-1.key --tls-ca-cert-file certs/ca.crt
  redis-cli -p 8080 --tls --cacert certs/ca.crt PING
  curl --cacert certs/ca.crt https://localhost:9080/health
HELP
}

fail() {
  echo "certs.sh: $1" >&2
  exit "${2:-1}"
}

folder=certs days=90 renew=false names=() hosts=()
while [ $# -gt 0 ]; do
  case $1 in
    --help | -h) usage; exit 0 ;;
    --renew) renew=true; shift ;;
    --folder | --days | --host)
      [ $# -ge 2 ] || fail "$1 requires a value (see --help)" 2
      case $1 in
        --folder) folder=$2 ;;
        --days) days=$2 ;;
        --host) hosts+=("$2") ;;
      esac
      shift 2
      ;;
    -*) fail "unknown argument $1 (see --help)" 2 ;;
    *) names+=("$1"); shift ;;
  esac
done
[[ $days =~ ^[1-9][0-9]{0,4}$ ]] || fail "--days is $days, must be 1 to 99999" 2
[ ${#names[@]} -gt 0 ] || names=(node-1 node-2 node-3 client)
for name in "${names[@]}" ${hosts[@]+"${hosts[@]}"}; do
  # They become names of files and parts of a configuration.
  [[ $name =~ ^[A-Za-z0-9:][A-Za-z0-9._:-]{0,62}$ ]] || fail "$name is neither a host name nor an IP address" 2
done
for name in "${names[@]}"; do
  [ "$name" != ca ] || fail "the name ca is reserved for the certificate authority" 2
done
command -v openssl >/dev/null || fail "openssl is not installed"

# Private keys are for whoever makes them.
umask 077
mkdir -p "$folder"
work=$(mktemp -d "$folder/.new.XXXXXX")
trap 'rm -rf -- "$work"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

quietly() {
  "$@" >"$work/log" 2>&1 || { cat "$work/log" >&2; fail "$1 $2 failed"; }
}

new_key() {
  quietly openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -pkeyopt ec_param_enc:named_curve -out "$1"
}

# Each file is whole when it gets its name; a certificate may be read by everybody.
keep() {
  chmod 644 "$work/$1.crt"
  mv -f -- "$work/$1.key" "$folder/$1.key"
  mv -f -- "$work/$1.crt" "$folder/$1.crt"
}

if [ ! -e "$folder/ca.crt" ] || [ ! -e "$folder/ca.key" ]; then
  new_key "$work/ca.key"
  cat >"$work/ca.cnf" <<'CONFIG'
[req]
distinguished_name = name
x509_extensions = authority
prompt = no
[name]
CN = HyperCache test authority
[authority]
basicConstraints = critical, CA:TRUE
keyUsage = critical, keyCertSign, cRLSign
subjectKeyIdentifier = hash
CONFIG
  quietly openssl req -new -x509 -sha256 -days 3650 -key "$work/ca.key" -config "$work/ca.cnf" -out "$work/ca.crt"
  keep ca
  echo "$folder/ca.crt: new"
fi

san() {
  case $1 in
    *:* | [0-9]*.[0-9]*.[0-9]*.[0-9]*) printf ', IP:%s' "$1" ;;
    *) printf ', DNS:%s' "$1" ;;
  esac
}

least=$((days / 3 < 30 ? days / 3 : 30))
for name in "${names[@]}"; do
  cert=$folder/$name.crt
  alternatives=$(for host in "$name" localhost 127.0.0.1 ::1 ${hosts[@]+"${hosts[@]}"}; do san "$host"; done)
  alternatives=${alternatives#, }
  if [ "$renew" = false ] && [ -e "$cert" ] && [ -e "$folder/$name.key" ] &&
    openssl x509 -in "$cert" -noout -checkend $((least * 86400)) >/dev/null &&
    openssl verify -CAfile "$folder/ca.crt" "$cert" >/dev/null 2>&1 &&
    [ "$(cat "$folder/.$name.names" 2>/dev/null)" = "$alternatives" ]; then
    echo "$cert: still valid"
    continue
  fi
  new_key "$work/$name.key"
  cat >"$work/$name.cnf" <<CONFIG
[req]
distinguished_name = name
prompt = no
[name]
CN = $name
[certificate]
basicConstraints = critical, CA:FALSE
keyUsage = critical, digitalSignature
extendedKeyUsage = serverAuth, clientAuth
subjectAltName = $alternatives
authorityKeyIdentifier = keyid
CONFIG
  quietly openssl req -new -key "$work/$name.key" -config "$work/$name.cnf" -out "$work/$name.csr"
  quietly openssl x509 -req -sha256 -in "$work/$name.csr" -days "$days" -CA "$folder/ca.crt" -CAkey "$folder/ca.key" \
    -set_serial "0x$(openssl rand -hex 15)" -extfile "$work/$name.cnf" -extensions certificate -out "$work/$name.crt"
  keep "$name"
  printf '%s\n' "$alternatives" >"$folder/.$name.names"
  echo "$cert: new, for $alternatives"
done
