#!/usr/bin/env bash
# Operates the manifests or the Helm chart under load, in the current kubectl context.
# shellcheck disable=SC2034,SC2317 # the parts use these variables and functions
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

usage() {
  cat <<'HELP'
Usage: test.sh kubernetes-drill [--part NAME] [--image NAME] [--storage-class NAME] [--rate N] [--keep]

Runs one part in temporary namespaces. Clients read and write through the service meanwhile. No
request may fail during a planned operation, and no acknowledged write may be lost.

  operations   starts deploy/kubernetes, performs a rolling restart, evicts and kills pods, and adds
               and removes a fourth node
  upgrade      applies deploy/kubernetes over the last release's manifests, then moves to the chart
  chart        installs and upgrades the Helm chart: a cluster, and a standalone node with backups
  tls          installs and upgrades the Helm chart with mutual TLS, existing Secrets and no volumes

  --part NAME            the part to run (default: operations)
  --image NAME           image that the Kubernetes nodes can pull (default: hypercache:local)
  --released-image NAME  image from which `upgrade` starts (default: that of --image)
  --curl-image NAME      the zone.lookupImage of `chart` (default: the chart's)
  --storage-class NAME   storage class of up to five 1 GiB volumes (default: the cluster's default)
  --rate N               client requests per second (default: 600)
  --keep                 keep the namespaces and print how to delete them
  --help                 print this text

Requires kubectl and a cluster with capacity for four pods of 0.1 CPU and 512 MiB each. All parts but
`operations` require helm, `upgrade` requires git, and `tls` requires OpenSSL 3. `chart` creates a
ClusterRole, and requires nodes with a zone, and Kubernetes 1.35 or the feature gate
PodTopologyLabelsAdmission. Exits with status 1 if any check fails.
HELP
}

part=operations image=hypercache:local released_image='' curl_image='' storage_class='' rate=600 keep=false
while [ $# -gt 0 ]; do
  case $1 in
    --help | -h) usage; exit 0 ;;
    --keep) keep=true ;;
    --part | --image | --released-image | --curl-image | --storage-class | --rate)
      [ $# -gt 1 ] || { echo "test.sh kubernetes-drill: $1 requires a value (see --help)" >&2; exit 2; }
      case $1 in
        --part) part=$2 ;;
        --image) image=$2 ;;
        --released-image) released_image=$2 ;;
        --curl-image) curl_image=$2 ;;
        --storage-class) storage_class=$2 ;;
        --rate) rate=$2 ;;
      esac
      shift
      ;;
    *) echo "test.sh kubernetes-drill: unknown argument $1 (see --help)" >&2; exit 2 ;;
  esac
  shift
done
case $part in
  operations) programs=(kubectl) ;;
  upgrade) programs=(kubectl helm git) ;;
  chart) programs=(kubectl helm) ;;
  tls) programs=(kubectl helm openssl) ;;
  *) echo "test.sh kubernetes-drill: unknown part $part (see --help)" >&2; exit 2 ;;
esac
for program in "${programs[@]}"; do
  command -v "$program" >/dev/null 2>&1 || { echo "error: $program is not installed" >&2; exit 1; }
done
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
kubectl label namespace "$namespace" pod-security.kubernetes.io/enforce=restricted >/dev/null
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
    # A node that rejects its configuration has no log yet, and neither has an init container.
    k logs --selector app.kubernetes.io/name=hypercache --all-containers --ignore-errors --prefix --tail 10 | grep -v '"@timestamp"' || true
  fi
  [ -z "$load" ] || kill "$load" 2>/dev/null || true
  if $keep; then
    echo "The namespaces were kept. To delete them: kubectl delete --ignore-not-found namespace $namespace $namespace-client"
  else
    step "removing the namespace $namespace"
    # Else it waits as long as pods may take for an orderly end.
    k delete statefulsets,pods --all --grace-period 1 --timeout "${limit}s" >/dev/null || true
    [ "$part" != chart ] || kubectl delete --ignore-not-found clusterrole,clusterrolebinding "hypercache:$namespace:hypercache" >/dev/null || code=1
    kubectl delete --ignore-not-found namespace "$namespace" "$namespace-client" --timeout "${limit}s" >/dev/null || code=1
  fi
  rm -rf "$folder"
  exit "$code"
}
trap finish EXIT
trap 'exit 130' INT TERM

# The manifests as they are, but for what a small cluster cannot give.
apply() {
  cat >"$folder/kustomization.yaml" <<OVERLAY
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [manifests]
namespace: $namespace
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

# Installs or upgrades a release of the chart, with small pods and volumes.
release() { # name, arguments of helm
  local repository=${image%[:@]*} version=tag=${image##*:}
  [[ $image != *@* ]] || repository=${image%@*} version=digest=${image#*@}
  helm upgrade --install --namespace "$namespace" "$1" "$root/deploy/helm/hypercache" \
    --set-string "image.repository=$repository,image.$version,persistence.storageClass=$storage_class" \
    --set persistence.size=1Gi,resources.requests.cpu=100m,resources.limits.memory=512Mi "${@:2}" >/dev/null &&
    k rollout status "statefulset/$1" --timeout "$((2 * limit))s"
}

# Whether all nodes that there should be are up, and each partition has all its copies, where they belong.
is_whole() {
  local state
  state=$(k exec --container hypercache hypercache-0 -- hypercache cluster status --json "${password[@]}") || { echo "$state"; return 1; }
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
  [[ $replies == *$'\n:16\r'* ]] || { echo "$replies"; return 1; }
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
  succeeds "loadgen finished and found no lost write" [ "$code" -eq 0 ]
  [ "$code" -eq 0 ] || { echo "      loadgen exited with status $code:"; tail -n 8 "$folder/report"; }
  [ "$stops" = any ] || succeeds "no client request failed" only_reconnected "$stops"
  sed -n '/^total \|^errors\|reads verified/s/^/      /p' "$folder/report"
}

random() { od -An -N 24 -t x1 /dev/urandom | tr -d ' \n'; }
create_secret() {
  k create secret generic hypercache --from-literal=password="$(random)" --from-literal=cluster-secret="$(random)" >/dev/null
}
run_client() { # namespace
  # A pod is rejected until the controller has created the namespace's service account.
  comes_true kubectl --namespace "$1" get serviceaccount default || return 1
  kubectl --namespace "$1" create secret generic client --from-literal=password="$(password_of hypercache)" || return 1
  kubectl --namespace "$1" apply --filename - <<CLIENT || return 1
apiVersion: v1
kind: Pod
metadata: { name: client }
spec:
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  securityContext: { runAsNonRoot: true, runAsUser: 10001, seccompProfile: { type: RuntimeDefault } }
  containers:
    - name: client
      image: "$image"
      command: [sleep, infinity]
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
      env:
        - { name: LOADGEN_PASSWORD, valueFrom: { secretKeyRef: { name: client, key: password } } }
CLIENT
  kubectl --namespace "$1" wait --for condition=Ready pod/client --timeout "${limit}s"
}
password_of() { k get secret "$1" --output 'go-template={{ .data.password | base64decode }}'; }
accepts_connections() { k exec client -- timeout 3 bash -c "exec 3<>/dev/tcp/$1/8080"; }
# Starts a client beside the cluster, and ends the drill unless the cluster works.
start_client() {
  local host
  [ "$failed" -eq 0 ] || exit 1
  succeeds "the client pod is ready" run_client "$namespace"
  succeeds "the cluster is healthy" becomes_whole
  [ "$failed" -eq 0 ] || exit 1
  # The service's routes and DNS records appear some time after its pods are ready.
  for host in hypercache hypercache-{0,1,2}.hypercache-nodes; do
    succeeds "$host accepts connections" comes_true accepts_connections "$host"
  done
}

# A client in another namespace.
start_remote_client() { kubectl create namespace "$namespace-client" && run_client "$namespace-client"; }
remote() { kubectl --namespace "$namespace-client" exec client -- "$@"; }
# Prints the replies to inline commands, which it sends after the password, if there is one.
send() { # host, port, password, command ...
  local commands=(${3:+"AUTH $3"} "${@:4}" QUIT)
  # shellcheck disable=SC2016 # the shell in the pod expands it
  remote timeout 10 bash -c 'exec 3<>"/dev/tcp/$1/$2" && printf "%s\r\n" "${@:3}" >&3 && cat <&3' - "$1" "$2" "${commands[@]}" | tr -d '\r'
}
replies() { # a line of the replies, the arguments of send
  local replies
  replies=$(send "${@:2}" 2>&1)
  grep --quiet --line-regexp --fixed-strings -- "$1" <<<"$replies" || { echo "expected $1 in: $replies"; return 1; }
}
writes_through_sentinel() { # release, port, password
  local host port
  # The reply is an array of two bulk strings.
  read -r host port < <(send "$1.$namespace" "$2" "$3" 'SENTINEL GET-MASTER-ADDR-BY-NAME mymaster' |
    awk '/^\*2$/ { at = NR } at && NR == at + 2 { host = $0 } at && NR == at + 4 { print host, $0 }')
  replies "$host" "$host" "$port" "$3" "SET master $host" 'GET master'
}
# loadgen connects to each node that CLUSTER SLOTS names.
reads_through_cluster_protocol() {
  local report
  report=$(remote loadgen --cluster --target="hypercache-0.hypercache-nodes.$namespace:8180" "${kept[@]}" --mix=get=1 2>&1)
  [[ $report == *"hit ratio 100.00 %"* ]] || { echo "$report"; return 1; }
}

# shellcheck disable=SC1090 # each part is checked by itself
source "$root/scripts/ci/kubernetes/$part.sh"

printf '\nKubernetes drill (%s): %s passed, %s failed, %s s\n' "$part" "$passed" "$failed" "$SECONDS"
[ "$failed" -eq 0 ]
