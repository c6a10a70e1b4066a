# Settings shared by all nodes (see docs/configuration.md). Per-node settings are in the
# StatefulSet.
network:
  resp_addr: 0.0.0.0:8080
  http_addr: 0.0.0.0:9080

cache:
  # Keep this below the container's memory limit; see docs/sizing.md. With three nodes, each holds
  # all data, so this is also the capacity of the cluster.
  max_memory: 1GB

persistence:
  mode: aof+snapshot

cluster:
  enabled: true
  seeds: [hypercache-0.hypercache-nodes:7946, hypercache-1.hypercache-nodes:7946, hypercache-2.hypercache-nodes:7946]
  expect: 3
  # The numbered databases have one leader, so applications can treat the cluster as one Redis.
  sharded: false
  replication_factor: 3
  cluster_addr: 0.0.0.0:8180
  gossip_addr: 0.0.0.0:7946
  rpc_addr: 0.0.0.0:7966
  secret_file: /run/secrets/hypercache/cluster-secret

security:
  requirepass_file: /run/secrets/hypercache/password

telemetry:
  log:
    # Kubernetes collects standard output.
    files: false
