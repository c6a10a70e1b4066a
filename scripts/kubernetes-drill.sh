#!/usr/bin/env bash
# Runs the nodes of deploy/kubernetes in a Kubernetes, and does with them what operators do, while clients read and write.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

usage() {
  cat <<'HELP'
Usage: kubernetes-drill.sh [--image NAME] [--storage-class NAME] [--rate N] [--keep] [--help]

Starts three nodes in a temporary namespace, performs a rolling restart, evicts and kills pods, and
adds and removes a fourth node. Clients read and write through the service throughout. No request
may fail during a planned operation, and no acknowledged write may be lost.

  --image NAME           image that the Kubernetes nodes can pull (default: hypercache:local)
  --storage-class NAME   storage class of the four 1 GiB volumes (default: the cluster's default)
  --rate N               client requests per second (default: 600)
  --keep                 keep the namespace and print how to delete it

Requires kubectl and a cluster with capacity for four pods of 0.1 CPU and 512 MiB each. Exits with
status 1 if any check fails.
HELP
}

image=hypercache:local storage_class='' rate=600 keep=false
while [ $# -gt 0 ]; do
  case $1 in
    --help | -h) usage; exit 0 ;;
    --keep) keep=true ;;
    --image | --storage-class | --rate)
      [ $# -gt 1 ] || { echo "kubernetes-drill.sh: $1 requires a value (see --help)" >&2; exit 2; }
      case $1 in
        --image) image=$2 ;;
        --storage-class) storage_class=$2 ;;
        --rate) rate=$2 ;;
      esac
      shift
      ;;
    *) echo "kubernetes-drill.sh: unknown argument $1 (see --help)" >&2; exit 2 ;;
  esac
  shift
done
command -v kubectl >/dev/null 2>&1 || { echo "error: kubectl is not installed" >&2; exit 1; }
if ! answer=$(kubectl get --raw /readyz --request-timeout=10s 2>&1); then
  echo "error: kubectl cannot reach a cluster: ${answer##*$'\n'}" >&2
  exit 1
fi

namespace=hypercache-drill-$$
replicas=3 clients=12 passed=0 failed=0 load=''
# Seconds that anything may take: pods start, move their data, and stop.
limit=90
password=(--password-file /run/secrets/hypercache/password)

k() { kubectl --namespace "$namespace" "$@"; }
step() { printf '\n== %s\n' "$*"; }
succeeds() { # what, command ...
  local what=$1 began=$SECONDS told
  shift
  if told=$("$@" 2>&1); then
    echo "ok    $what ($((SECONDS - began)) s)"
    passed=$((passed + 1))
  else
    echo "FAIL  $what: ${told:0:3000}"
    failed=$((failed + 1))
  fi
}
comes_true() { # command ...
  local deadline=$((SECONDS + limit)) told
  until told=$("$@" 2>&1); do
    [ "$SECONDS" -lt "$deadline" ] || { echo "timed out after $limit s: $told"; return 1; }
    sleep 0.3
  done
}

kubectl create namespace "$namespace" >/dev/null
folder=$(mktemp -d "${TMPDIR:-/tmp}/hypercache-drill.XXXXXX")
# shellcheck disable=SC2317 # the trap calls it
finish() {
  local code=$?
  if [ "$code" -ne 0 ]; then
    step "pods, events and node warnings"
    k get pods,persistentvolumeclaims --output wide --request-timeout 10s || true
    k get events --sort-by .lastTimestamp --request-timeout 10s | tail -n 30 || true
    k logs --selector app.kubernetes.io/name=hypercache --prefix --tail -1 |
      sed -nE 's/^\[pod.([^/]*)[^"]*"@timestamp":"([^"]*)","log.level":"(WARN|ERROR)","message":"([^"]*)"(.*"error.message":("[^"]*"))?.*/\2 \1 \3 \4 \6/p' |
      sort | tail -n 60 || true
  fi
  [ -z "$load" ] || kill "$load" 2>/dev/null || true
  if $keep; then
    echo "The namespace was kept. To delete it: kubectl delete namespace $namespace"
  else
    step "removing the namespace $namespace"
    # Else it waits as long as pods may take for an orderly end.
    k delete statefulsets,pods --all --grace-period 1 --timeout "${limit}s" >/dev/null || true
    kubectl delete namespace "$namespace" --timeout "${limit}s" >/dev/null || code=1
  fi
  rm -rf "$folder"
  exit "$code"
}
trap finish EXIT
trap 'exit 130' INT TERM

# The manifests as they are, but for what a small cluster cannot give.
cp -r "$root/deploy/kubernetes" "$folder/manifests"
apply() {
  cat >"$folder/kustomization.yaml" <<OVERLAY
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [manifests]
replicas: [{ name: hypercache, count: $replicas }]
patches:
  - target: { kind: StatefulSet, name: hypercache }
    patch: |-
      - { op: replace, path: /spec/template/spec/containers/0/image, value: "$image" }
      - { op: replace, path: /spec/template/spec/containers/0/resources/requests, value: { cpu: 100m, memory: 512Mi } }
      - { op: replace, path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage, value: 1Gi }
      # Else a node is the first process, which nobody in the pod can kill.
      - { op: add, path: /spec/template/spec/shareProcessNamespace, value: true }
      ${storage_class:+- { op: add, path: /spec/volumeClaimTemplates/0/spec/storageClassName, value: "$storage_class" \}}
OVERLAY
  k apply --kustomize "$folder" && k rollout status statefulset/hypercache --timeout "${limit}s"
}

# Whether all nodes that there should be are up, and each partition has all its copies, where they belong.
is_whole() {
  local state
  state=$(k exec hypercache-0 -- hypercache cluster status --json "${password[@]}") || { echo "$state"; return 1; }
  awk -v wanted="$replicas" '
    /^  "state": / && !/"ok"/ || /^  "misplaced": / && !/ 0,$/ { faults = faults $0 }
    /"alive": / { nodes++ }
    /"alive": false/ { faults = faults " a node is down," }
    /"leader": null/ { faults = faults " a partition has no leader," }
    /"(in_sync|replicas)": \[$/ { list = $1; next }
    /\]/ { list = "" }
    list { copies[list]++ }
    END {
      if (nodes != wanted) faults = faults " it has " nodes + 0 " nodes,"
      if (copies["\"in_sync\":"] != copies["\"replicas\":"]) faults = faults " a replica is not in sync,"
      if (faults) { print "not healthy:" faults; exit 1 }
    }' <<<"$state"
}
# Ready pods matter too: a pod that is not ready has no endpoint in the service yet.
is_whole_and_ready() { is_whole && k wait --for condition=Ready pod --selector app.kubernetes.io/name=hypercache --timeout 5s; }
becomes_whole() { comes_true is_whole_and_ready; }

ask() { k exec client -- loadgen "$@"; }
# Keys that nobody writes again.
kept=(--scenario=steady --key-pattern='kept:#' --keys=3000 --key-dist=sequential --miss-ratio=0 --ttl=none --preload=false
  --requests=3000 --rate=max --connections=1 --pipeline=10 --max-errors=0)
# The default store is unsharded. The sharded one gives a fourth node partitions to take over and to hand back.
stores=(default sharded)
create_sharded_store() {
  local replies
  # shellcheck disable=SC2016 # the shell in the pod expands it
  replies=$(k exec client -- timeout 30 bash -c 'exec 3<>/dev/tcp/hypercache/8080 &&
    printf "AUTH %s\r\nSTORE CREATE sharded SHARDED YES\r\nQUIT\r\n" "$LOADGEN_PASSWORD" >&3 && cat <&3')
  [[ $replies == *$'\n:1\r'* ]] || { echo "$replies"; return 1; }
}
all_are_there() { # node
  local report store
  for store in "${stores[@]}"; do
    report=$(ask --target="$1.hypercache-nodes:8080" --store="$store" "${kept[@]}" --mix=get=1) || { echo "$report"; return 1; }
    [[ $report == *"hit ratio 100.00 %"* ]] || { echo "$store: $report"; return 1; }
  done
}

# Whether no request was refused, and none had to wait in vain. A connection ends with its pod: where clients send the request again
# that found it closed, loadgen counts it.
only_reconnected() { # pods that have stopped
  awk -v most="$(($1 * clients))" '
    { line = $0; gsub(",", "") }
    /^total / && $(NF - 1) >= 5000 { bad = 1; print line }
    /^errors: / {
      for (word = 2; word < NF; word += 2)
        if ($word != "CONNECT" && !($word == "CONNECTION" && $(word + 1) <= most)) { bad = 1; print line; break }
    }
    END { exit bad }' "$folder/report"
}
is_asking() {
  k exec client -- bash -c 'exec 3<>/dev/tcp/127.0.0.1/9100 && printf "GET /metrics HTTP/1.0\r\n\r\n" >&3 &&
    grep "^loadgen_requests_total.* [1-9]" <&3'
}
# Does something while clients read and write through the service. loadgen fails when a value that was acknowledged is not read again.
under_load() { # pods that stop, or "any" where requests may fail; what, command ...
  local stops=$1 what=$2 code=0
  shift 2
  # shellcheck disable=SC2016 # the shell in the pod expands it
  k exec client -- sh -c 'echo $$ >/tmp/load && exec loadgen "$@"' - --target=hypercache:8080 --scenario=failover --duration=10m \
    --wait=30s --preload=false --rate="$rate" --keys=240 --connections="$clients" --metrics-addr=127.0.0.1:9100 >"$folder/report" 2>&1 &
  load=$!
  comes_true is_asking || { cat "$folder/report"; exit 1; }
  succeeds "$what" "$@"
  succeeds "the cluster is healthy" becomes_whole
  # shellcheck disable=SC2016
  k exec client -- sh -c 'kill -INT "$(cat /tmp/load)"'
  wait "$load" || code=$?
  load=''
  succeeds "no acknowledged write was lost" [ "$code" -eq 0 ]
  [ "$stops" = any ] || succeeds "no client request failed" only_reconnected "$stops"
  sed -n '/^total \|^errors\|reads verified/s/^/      /p' "$folder/report"
}

step "three nodes in the namespace $namespace"
random() { od -An -N 24 -t x1 /dev/urandom | tr -d ' \n'; }
k create secret generic hypercache --from-literal=password="$(random)" --from-literal=cluster-secret="$(random)" >/dev/null
succeeds "all pods are ready" apply
[ "$failed" -eq 0 ] || exit 1
# A pod is rejected until the controller has created the namespace's service account.
comes_true k get serviceaccount default
k apply --filename - >/dev/null <<CLIENT
apiVersion: v1
kind: Pod
metadata: { name: client }
spec:
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  containers:
    - name: client
      image: "$image"
      command: [sleep, infinity]
      env:
        - { name: LOADGEN_PASSWORD, valueFrom: { secretKeyRef: { name: hypercache, key: password } } }
CLIENT
succeeds "the client pod is ready" k wait --for condition=Ready pod/client --timeout "${limit}s"
succeeds "the cluster is healthy" becomes_whole
[ "$failed" -eq 0 ] || exit 1
# The service's routes and DNS records appear some time after its pods are ready.
accepts_connections() { k exec client -- timeout 3 bash -c "exec 3<>/dev/tcp/$1/8080"; }
for host in hypercache hypercache-{0,1,2}.hypercache-nodes; do
  succeeds "$host accepts connections" comes_true accepts_connections "$host"
done
succeeds "a sharded store is created" create_sharded_store
succeeds "the cluster is healthy" becomes_whole
for store in "${stores[@]}"; do
  succeeds "the service accepts writes to the $store store" ask --target=hypercache:8080 --store="$store" "${kept[@]}" --mix=set=1
done
for node in hypercache-{0,1,2}; do
  succeeds "$node serves all keys" all_are_there "$node"
done
stranger() { ! k exec client -- env -u LOADGEN_PASSWORD loadgen --target=hypercache:8080 --requests=1; }
succeeds "a client without the password is rejected" stranger

step "rolling restart after a configuration change"
sed 's/max_memory: .*/max_memory: 900MB/' "$root/deploy/kubernetes/config.yaml" >"$folder/manifests/config.yaml"
under_load 3 "all pods restarted" apply

identity() { k get pod "$1" --output 'jsonpath={.metadata.uid}'; }
# Between the old pod and the new one there is none, and `kubectl wait` fails on a pod that does not exist.
is_another() {
  local now
  now=$(identity "$1") && [ -n "$now" ] && [ "$now" != "$2" ]
}
is_replaced() { # pod, identity of the one before
  comes_true is_another "$@" && k wait --for condition=Ready "pod/$1" --timeout "${limit}s"
}

step "the disruption budget"
evict() { # pod
  k create --filename - --raw "/api/v1/namespaces/$namespace/pods/$1/eviction" <<EVICTION
{ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": "$1", "namespace": "$namespace" } }
EVICTION
}
evict_two() {
  local told before
  before=$(identity hypercache-1)
  k wait --for 'jsonpath={.status.disruptionsAllowed}=1' poddisruptionbudget/hypercache --timeout "${limit}s" || return 1
  evict hypercache-1 || return 1
  if told=$(evict hypercache-2 2>&1) || [[ $told != *"disruption budget"* ]]; then
    echo "the second pod: $told"
    return 1
  fi
  is_replaced hypercache-1 "$before"
}
under_load 1 "only one pod can be evicted at a time" evict_two

step "adding and removing a fourth node"
replicas=4
under_load 0 "the fourth node is ready" apply
fewer() {
  k exec hypercache-0 -- hypercache cluster leave hypercache-3 --wait "${limit}s" "${password[@]}" &&
    apply && k wait --for delete pod/hypercache-3 --timeout "${limit}s" &&
    comes_true k exec hypercache-0 -- hypercache cluster remove hypercache-3 "${password[@]}"
}
replicas=3
under_load 1 "the fourth node is drained, stopped and removed" fewer

step "the leader of the numbered databases is killed"
leader=$(k exec hypercache-0 -- hypercache cluster status --json "${password[@]}" | awk -F '"' '
  $2 == "name" { name = $4 }
  $2 == "leader" { leader = $4 }
  /^    }/ && name == "3/db" { print leader; name = "" }')
[ -n "$leader" ] || { echo "FAIL  the partition 3/db has no leader"; exit 1; }
restarts() { k get pod "$leader" --output 'jsonpath={.status.containerStatuses[0].restartCount}'; }
has_restarted() { [ "$(restarts)" -gt "$1" ]; }
killed() {
  local before
  before=$(restarts)
  # shellcheck disable=SC2016 # the shell in the pod expands it
  k exec "$leader" -- bash -c 'for process in /proc/[0-9]*; do
    [ "$(cat "$process/comm" 2>/dev/null)" != hypercache ] || kill -KILL "${process#/proc/}"
  done'
  comes_true has_restarted "$before" && k wait --for condition=Ready "pod/$leader" --timeout "${limit}s"
}
under_load any "the node restarted" killed

step "a pod is force-deleted"
deleted() {
  local before
  before=$(identity hypercache-2)
  k delete pod hypercache-2 --force --grace-period 0
  is_replaced hypercache-2 "$before"
}
under_load any "the pod was replaced" deleted

step "keys written at the start"
for node in hypercache-{0,1,2}; do
  # DNS may still have the address of a pod that was replaced.
  succeeds "$node accepts connections" comes_true accepts_connections "$node.hypercache-nodes"
  succeeds "$node serves all keys" all_are_there "$node"
done

printf '\nKubernetes drill: %s passed, %s failed, %s s\n' "$passed" "$failed" "$SECONDS"
[ "$failed" -eq 0 ]
