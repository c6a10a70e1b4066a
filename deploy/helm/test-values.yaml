# Turns on every feature of the chart, for its tests.
replicas: 5
image: { repository: example.test/cache/hypercache }
imagePullSecrets: [{ name: registry }]
clusterDomain: example.test
auth: { existingSecret: mine, existingSecretKey: redis-password }
cluster: { replicationFactor: 2, sharded: true }
tls: { enabled: true, existingSecret: certificate, clientCertificates: required, cluster: true }
persistence: { size: 20Gi, storageClass: fast }
resources:
  limits: { memory: 4Gi }
service:
  annotations: { example.test/internal: true }
  leader: true
  ports: { resp: 6379 }
sentinel: { enabled: true }
spread: { zones: required, nodes: required }
zone: { source: node }
backup:
  schedule: "*/30 * * * *"
  destination: s3://backups/cache
  s3: { endpoint: "https://s3.example.test", region: eu-west-1, existingSecret: bucket }
metrics:
  serviceMonitor: { enabled: true, labels: { release: prometheus } }
  prometheusRule: { enabled: true, grafanaUrl: "https://grafana.example.test/" }
  dashboards: { enabled: true }
config:
  cache: { max_memory: 2GB, eviction_policy: lru, value_compression: no }
  network: { max_arguments: 2000000 }
  stores: [{ name: sessions }, { name: pages }]
  telemetry: { log: { command_log: off } }
extraEnv: [{ name: HYPERCACHE_LOG_LEVEL, value: warn }]
extraVolumes: [{ name: users, secret: { secretName: users } }]
extraVolumeMounts: [{ name: users, mountPath: /run/users }]
podLabels: { team: 7 }
podAnnotations: { example.test/owner: cache }
nodeSelector: { kubernetes.io/os: linux }
tolerations: [{ key: cache, operator: Exists }]
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: batch } } }
priorityClassName: high
