# shellcheck shell=bash disable=SC2034,SC2154 # the drill has the variables
# Sourced by scripts/test/kubernetes-drill.sh: from the last release's manifests to deploy/kubernetes, and on to the chart.

step "the last release's manifests in the namespace $namespace"
create_secret
mkdir "$folder/manifests"
git -C "$root" archive ed2112c:deploy/kubernetes | tar -x -C "$folder/manifests"
image=${released_image:-$image} succeeds "all pods are ready" apply
start_client
stores=(default)
succeeds "the service accepts writes" ask --target=hypercache:8080 "${kept[@]}" --mix=set=1
succeeds "a client in another namespace is ready" start_remote_client
secret=$(password_of hypercache)
succeeds "it reaches the service" comes_true replies +PONG "hypercache.$namespace" 8080 "$secret" PING

serves_everywhere() {
  local node
  for node in hypercache-{0,1,2}; do
    succeeds "$node accepts connections" comes_true accepts_connections "$node.hypercache-nodes"
    succeeds "$node serves all keys" all_are_there "$node"
  done
  succeeds "a Sentinel client in another namespace writes" comes_true writes_through_sentinel hypercache 8080 "$secret"
  succeeds "a cluster client in another namespace reads all keys" comes_true reads_through_cluster_protocol
}

step "deploy/kubernetes is applied over them"
cp "$root"/deploy/kubernetes/* "$folder/manifests"
# The pods must restart even if neither the manifests nor the image have changed.
sed -i 's/max_memory: .*/max_memory: 900MB/' "$folder/manifests/config.yaml"
under_load 3 "all pods restarted" apply
serves_everywhere

step "the chart takes over the volumes"
is_refused() { [[ $(release other 2>&1) == *"would select this release's pods"* ]]; }
succeeds "no release is installed beside the plain manifests" is_refused
take_over() {
  k delete --kustomize "$folder" --cascade=foreground &&
    release hypercache --set auth.existingSecret=hypercache,cluster.existingSecret=hypercache,clusterDomain=
}
succeeds "all pods are ready" take_over
succeeds "the cluster is healthy" becomes_whole
serves_everywhere
