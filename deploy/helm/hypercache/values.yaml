# docs/kubernetes.md explains how to install and operate a release.

# `cluster` or `standalone`. An upgrade cannot change it.
mode: cluster

# The number of nodes: at least 3 in a cluster. Drain a node before you lower it.
# replicas: 3

# The chart refuses an upgrade that could lose the quorum or the volumes. To go ahead, set this to the
# revision that the refusal names. It has no effect on later upgrades.
confirmRevision: 0

image:
  # No image is published. Build the Dockerfile, push the image and name it here. The default,
  # hypercache:local, must already be on every Kubernetes node, and is never pulled.
  repository: hypercache
  # Empty means the chart's appVersion, or `local` with the default repository.
  tag: ""
  # Such as sha256:…. It takes precedence over the tag.
  digest: ""
  # Empty means IfNotPresent, or Never with the default repository.
  pullPolicy: ""
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""

# The DNS domain of the Kubernetes cluster, for the names that nodes advertise to clients. If it is
# empty, the names end in `.svc`, and the clients' DNS search path completes them.
clusterDomain: cluster.local

auth:
  # If false, any client that can connect has full access.
  enabled: true
  # The password of the default user. If both this and existingSecret are empty, the chart generates
  # one, and keeps it across upgrades. `helm template` and Argo CD cannot read it back, so they
  # require one of the two, and cluster.existingSecret.
  password: ""
  existingSecret: ""
  existingSecretKey: password

cluster:
  # These two apply when the cluster forms. Change them later with STORE ALTER.
  # 1, 2, 3 or 5, and at most `replicas`.
  replicationFactor: 3
  # If false, applications can treat the cluster as one Redis.
  sharded: false
  # The secret that authenticates nodes to each other, of at least 16 bytes. If empty, the chart
  # generates one, as it does the password. During a rotation, the key previous-cluster-secret of the
  # same Secret has the old one.
  existingSecret: ""
  existingSecretKey: cluster-secret

tls:
  enabled: false
  # A Secret with tls.crt and tls.key. docs/kubernetes.md lists the names that the certificate needs.
  existingSecret: ""
  # The key of the CA certificate in that Secret. Empty if it has none.
  caKey: ca.crt
  # The ports that reject plaintext: all, resp, http or none.
  require: all
  # Whether TLS clients present a certificate: none, optional or required.
  clientCertificates: none
  # Mutual TLS between nodes. Changing it requires deleting all pods at the same time.
  cluster: false

persistence:
  # If false, there is no volume, and a pod's data ends with the pod.
  enabled: true
  # An upgrade cannot change `enabled` or the next three.
  size: 10Gi
  # Empty means the default storage class.
  storageClass: ""
  # A claim to use instead of a new one, for a standalone node.
  existingClaim: ""

resources:
  requests:
    cpu: "1"
  limits:
    # Also the memory request, unless you set one. A node's data may use 75% of it, minus 64 MB.
    memory: 1536Mi

service:
  type: ClusterIP
  annotations: {}
  # For a cluster: also create the ClusterIP Service NAME-leader, which selects only the leader of the
  # default store. Each pod gets a sidecar of zone.lookupImage, which may patch this release's pods.
  leader: false
  # The ports of the Service. The pods always listen on the defaults.
  ports:
    resp: 8080
    http: 9080
    cluster: 8180
    sentinel: 26379

sentinel:
  # The port for Sentinel clients. Some of them can also use the RESP port.
  enabled: true

# For a cluster: one pod at a time may be evicted.
podDisruptionBudget:
  enabled: true

# For a cluster: preferred, required or none. With `required`, a pod that does not fit stays pending.
spread:
  zones: preferred
  nodes: preferred

zone:
  # Where a node gets its zone:
  #   pod    the label topology.kubernetes.io/zone, which Kubernetes 1.35 and later put on each pod
  #   node   that label of the Kubernetes node, read by an init container; creates a ClusterRole
  #   none   nowhere
  source: pod
  # For `node` and for service.leader: an image with sh, sed and curl.
  lookupImage: curlimages/curl:8.16.0

backup:
  # A cron expression in UTC, or an interval such as 6h. Empty disables scheduled backups.
  schedule: ""
  # s3://bucket/prefix, or the directory at which existingClaim is mounted. Give each release its own.
  destination: ""
  # The number of backups to retain.
  keep: 7
  # For a directory. In a cluster the claim must be ReadWriteMany.
  existingClaim: ""
  s3:
    # Empty means Amazon S3.
    endpoint: ""
    region: ""
    existingSecret: ""
    accessKeyIdKey: AWS_ACCESS_KEY_ID
    secretAccessKeyKey: AWS_SECRET_ACCESS_KEY

metrics:
  # The `cluster` label of this release's metrics and alerts. Empty means <namespace>/<name>.
  clusterLabel: ""
  # These two need the Prometheus Operator. Set `labels` to what your Prometheus selects.
  serviceMonitor:
    enabled: false
    labels: {}
    interval: 15s
  # The alert and recording rules, limited to this release.
  prometheusRule:
    enabled: false
    labels: {}
    # Where the alerts link to: your Grafana, and optionally your copy of docs/runbooks.md instead of the Runbooks dashboard.
    grafanaUrl: http://localhost:3000
    runbookUrl: ""
  # A ConfigMap per dashboard, for Grafana's sidecar. They show all releases, so enable them in one.
  dashboards:
    enabled: false
    # Empty means the release's namespace.
    namespace: ""
    labels:
      grafana_dashboard: "1"
    annotations: {}

# More settings for the configuration file; see docs/reference/configuration.md. A change restarts the pods.
# For example: { cache: { eviction_policy: lru }, stores: [{ name: sessions }] }
config: {}

extraEnv: []
extraVolumes: []
extraVolumeMounts: []

podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
# Longer than network.shutdown_timeout, so that a node can transfer leadership and finish requests.
terminationGracePeriodSeconds: 30

# Both meet the `restricted` Pod Security Standard.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
