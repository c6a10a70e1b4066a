# shellcheck shell=bash disable=SC2034,SC2154 # the drill has the variables
# Sourced by scripts/test/kubernetes-drill.sh: a cluster of the Helm chart with mutual TLS, existing Secrets, no volumes
# and the leader Service.

step "a cluster with TLS and no volumes in the namespace $namespace"
hosts=("hypercache.$namespace.svc" "*.hypercache-nodes.$namespace.svc" hypercache-{0,1,2})
certify() { # name, arguments of openssl
  openssl req -x509 -config /dev/null -newkey rsa:2048 -nodes -days 1 -subj "/CN=$1" -keyout "$folder/$1.key" -out "$folder/$1.crt" "${@:2}" 2>/dev/null
}
certify ca -addext basicConstraints=critical,CA:TRUE
certify tls -CA "$folder/ca.crt" -CAkey "$folder/ca.key" -addext "subjectAltName=$(IFS=,; echo "${hosts[*]/#/DNS:}")"
k create secret generic certificate --from-file="$folder"/{ca.crt,tls.crt,tls.key} >/dev/null
create_secret
# loadgen sends plaintext to the RESP port.
options=(--set "clusterDomain=,persistence.enabled=false,auth.existingSecret=hypercache,cluster.existingSecret=hypercache"
  --set "tls.enabled=true,tls.existingSecret=certificate,tls.cluster=true,tls.require=http"
  --set "service.leader=true${curl_image:+,zone.lookupImage=$curl_image}")
succeeds "all pods are ready" release hypercache "${options[@]}"
start_client
stores=(default)
succeeds "the service accepts writes" ask --target=hypercache:8080 "${kept[@]}" --mix=set=1
verifies() { k exec hypercache-0 -- hypercache healthcheck --url "https://$1:9080/health/ready" --cacert /run/secrets/hypercache-tls/ca.crt; }
for host in "${hosts[0]}" "hypercache-1${hosts[1]#\*}"; do
  succeeds "the certificate is valid for $host" comes_true verifies "$host"
done

step "an upgrade that requires client certificates, in which each pod returns empty"
under_load 3 "all pods restarted" release hypercache "${options[@]}" --set tls.clientCertificates=required
is_rejected() { ! verifies "${hosts[0]}"; }
succeeds "a client without a certificate is rejected" is_rejected
succeeds "hypercache-2 accepts connections" comes_true accepts_connections hypercache-2.hypercache-nodes
succeeds "hypercache-2 serves all keys" all_are_there hypercache-2

step "the leader Service"
selected_pods() {
  k get endpointslices --selector kubernetes.io/service-name=hypercache-leader --output 'jsonpath={.items[*].endpoints[*].targetRef.name}'
}
selects_the_leader() {
  local pod
  pod=$(selected_pods)
  [[ $pod == hypercache-? ]] || { echo "it selects: $pod"; return 1; }
  k exec "$pod" --container leader -- curl --fail --silent --insecure --cert /run/tls/tls.crt --key /run/tls/tls.key \
    https://127.0.0.1:9080/health/leader
}
succeeds "it selects only the leader" comes_true selects_the_leader
succeeds "the leader's pod is deleted" k delete pod "$(selected_pods)" --timeout "${limit}s"
succeeds "it selects the next leader" comes_true selects_the_leader
succeeds "it accepts writes" comes_true ask --target=hypercache-leader:8080 "${kept[@]}" --mix=set=1
