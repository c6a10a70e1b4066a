# A three-node cluster with Prometheus, Tempo, Elasticsearch, Filebeat and Grafana.
#   docker compose up -d                                Grafana: http://localhost:3000 (admin / admin123)
#   docker compose --profile load up -d                 the same, with traffic for the dashboards
#   docker compose --profile alerts up -d alertmanager  notifications (prometheus/alertmanager.yml)
#   docker compose --profile '*' down                   remove all containers, and keep the data
# `up` first rebuilds the nodes' image if the sources have changed. Without a network, add --no-build.
# To move a port or set a password, copy .env.example to .env. Every port is published on localhost only.
# scripts/start-system.sh checks the host, starts all or some of the services, and waits until they are
# healthy. docs/reference/resources.md lists the limits on disk space.
#
# The option z lets containers read a bind mount under SELinux. Compose ignores it in a mount that has
# create_host_path: false.
name: hypercache

include:
  - docker-compose.logging.yml

x-hardened: &hardened
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: ["/tmp:size=16m,mode=1777"]
  logging: { driver: json-file, options: { max-size: 5m, max-file: "2" } }

x-node: &node
  <<: *hardened
  image: &image ${PREBUILT_IMAGE:-hypercache:local}
  entrypoint:
    - sh
    - -ec
    # /tmp/password is for: docker compose exec node-1 hypercache diagnose --password-file /tmp/password
    # The first node to start generates the cluster secret. ln does not replace that of a faster node.
    - |
      printenv HYPERCACHE_REQUIREPASS >/tmp/password
      if [ -z "$$HYPERCACHE_CLUSTER_SECRET" ]; then
        secret=/var/lib/hypercache-secret/cluster-secret
        if [ ! -e "$$secret" ]; then
          new=$$(mktemp "$$secret.XXXXXX")
          head -c 32 /dev/urandom | base64 >"$$new"
          sync "$$new"
          ln "$$new" "$$secret" 2>/dev/null || test -e "$$secret"
          rm "$$new"
        fi
        export HYPERCACHE_CLUSTER_SECRET_FILE="$$secret"
      fi
      exec hypercache "$$@"
    - hypercache
  mem_limit: 512m
  # Covers network.max_connections plus open files. Rootless Docker may not allow more.
  ulimits:
    nofile: { soft: 16384, hard: 16384 }
  # Longer than network.shutdown_timeout, so that in-flight requests can finish.
  stop_grace_period: 15s
  healthcheck:
    test: ["CMD", "hypercache", "healthcheck", "--url", "http://127.0.0.1:9080/health/ready"]
    interval: 5s
    timeout: 3s
    start_period: 10s
    retries: 12

x-node-environment: &node-environment
  HYPERCACHE_CONFIG: /etc/hypercache/config.yaml
  # There is no password by default, because the ports are published on localhost only. Set
  # HYPERCACHE_REQUIREPASS in .env before you publish the nodes' ports on another address.
  HYPERCACHE_REQUIREPASS: ${HYPERCACHE_REQUIREPASS:-}
  HYPERCACHE_PROTECTED_MODE: "no"
  HYPERCACHE_RESP_ADDR: 0.0.0.0:8080
  HYPERCACHE_HTTP_ADDR: 0.0.0.0:9080
  # Below mem_limit, to leave room for buffers and other overhead (docs/sizing.md). Every node holds
  # all data, so this is also the capacity of the cluster.
  HYPERCACHE_MAX_MEMORY: 320MB
  # The WAL protects each write. The short interval makes snapshots visible on the dashboard.
  HYPERCACHE_PERSISTENCE: aof+snapshot
  HYPERCACHE_SNAPSHOT_INTERVAL: 1m
  # Compressed values are written to disk in full. This keeps the files near their size in memory.
  HYPERCACHE_PERSISTENCE_COMPRESSION: zstd
  # The three nodes form a cluster automatically.
  HYPERCACHE_CLUSTER_ENABLED: "true"
  HYPERCACHE_CLUSTER_SEEDS: node-1:7946,node-2:7946,node-3:7946
  # A replica that has missed more writes than this gets a full sync.
  HYPERCACHE_CLUSTER_SPOOL_MAX_SIZE: 64MB
  # If it is empty, the nodes share a random secret in the volume cluster-secret.
  HYPERCACHE_CLUSTER_SECRET: ${HYPERCACHE_CLUSTER_SECRET:-}
  HYPERCACHE_CLUSTER_ADDR: 0.0.0.0:8180
  HYPERCACHE_SENTINEL_ADDR: 0.0.0.0:8280
  HYPERCACHE_GOSSIP_ADDR: 0.0.0.0:7946
  HYPERCACHE_RPC_ADDR: 0.0.0.0:7966
  # Clients run on the Docker host.
  HYPERCACHE_ANNOUNCE_CLIENT_HOST: 127.0.0.1
  # Each node logs a sample of about this many commands per second. The default of 300 keeps Elasticsearch busy.
  HYPERCACHE_COMMAND_BUDGET: "50"
  # The files only buffer lines for Filebeat.
  HYPERCACHE_LOG_MAX_FILE_SIZE: 16MB
  OTEL_EXPORTER_OTLP_ENDPOINT: http://tempo:4317

services:
  node-1:
    <<: *node
    # Only this service builds or pulls the image. Compose labels an image with the service that built it,
    # so several services would build different images under one name.
    extends: { file: docker-compose.image.yml, service: "${PREBUILT_IMAGE:+pre}built" }
    hostname: node-1
    environment:
      <<: *node-environment
      HYPERCACHE_NODE_ID: node-1
      HYPERCACHE_ANNOUNCE_HOST: node-1
      HYPERCACHE_ANNOUNCE_RESP_PORT: ${NODE1_RESP_PORT:-8080}
      HYPERCACHE_ANNOUNCE_HTTP_PORT: ${NODE1_HTTP_PORT:-9080}
      HYPERCACHE_ANNOUNCE_CLUSTER_PORT: ${NODE1_CLUSTER_PORT:-8180}
      HYPERCACHE_ANNOUNCE_SENTINEL_PORT: ${NODE1_SENTINEL_PORT:-8280}
      HYPERCACHE_DATA_DIR: /var/lib/hypercache/node-1
      HYPERCACHE_LOG_DIR: /var/log/hypercache/node-1
    volumes:
      - "./configs/node1-config.yaml:/etc/hypercache/config.yaml:ro,z"
      - "node-1-data:/var/lib/hypercache"
      - "node-logs:/var/log/hypercache"
      - "cluster-secret:/var/lib/hypercache-secret"
    ports:
      - "127.0.0.1:${NODE1_RESP_PORT:-8080}:8080"
      - "127.0.0.1:${NODE1_CLUSTER_PORT:-8180}:8180"
      - "127.0.0.1:${NODE1_SENTINEL_PORT:-8280}:8280"
      - "127.0.0.1:${NODE1_HTTP_PORT:-9080}:9080"

  node-2:
    <<: *node
    pull_policy: never
    hostname: node-2
    environment:
      <<: *node-environment
      HYPERCACHE_NODE_ID: node-2
      HYPERCACHE_ANNOUNCE_HOST: node-2
      HYPERCACHE_ANNOUNCE_RESP_PORT: ${NODE2_RESP_PORT:-8081}
      HYPERCACHE_ANNOUNCE_HTTP_PORT: ${NODE2_HTTP_PORT:-9081}
      HYPERCACHE_ANNOUNCE_CLUSTER_PORT: ${NODE2_CLUSTER_PORT:-8181}
      HYPERCACHE_ANNOUNCE_SENTINEL_PORT: ${NODE2_SENTINEL_PORT:-8281}
      HYPERCACHE_DATA_DIR: /var/lib/hypercache/node-2
      HYPERCACHE_LOG_DIR: /var/log/hypercache/node-2
    volumes:
      - "./configs/node2-config.yaml:/etc/hypercache/config.yaml:ro,z"
      - "node-2-data:/var/lib/hypercache"
      - "node-logs:/var/log/hypercache"
      - "cluster-secret:/var/lib/hypercache-secret"
    ports:
      - "127.0.0.1:${NODE2_RESP_PORT:-8081}:8080"
      - "127.0.0.1:${NODE2_CLUSTER_PORT:-8181}:8180"
      - "127.0.0.1:${NODE2_SENTINEL_PORT:-8281}:8280"
      - "127.0.0.1:${NODE2_HTTP_PORT:-9081}:9080"

  node-3:
    <<: *node
    pull_policy: never
    hostname: node-3
    environment:
      <<: *node-environment
      HYPERCACHE_NODE_ID: node-3
      HYPERCACHE_ANNOUNCE_HOST: node-3
      HYPERCACHE_ANNOUNCE_RESP_PORT: ${NODE3_RESP_PORT:-8082}
      HYPERCACHE_ANNOUNCE_HTTP_PORT: ${NODE3_HTTP_PORT:-9082}
      HYPERCACHE_ANNOUNCE_CLUSTER_PORT: ${NODE3_CLUSTER_PORT:-8182}
      HYPERCACHE_ANNOUNCE_SENTINEL_PORT: ${NODE3_SENTINEL_PORT:-8282}
      HYPERCACHE_DATA_DIR: /var/lib/hypercache/node-3
      HYPERCACHE_LOG_DIR: /var/log/hypercache/node-3
    volumes:
      - "./configs/node3-config.yaml:/etc/hypercache/config.yaml:ro,z"
      - "node-3-data:/var/lib/hypercache"
      - "node-logs:/var/log/hypercache"
      - "cluster-secret:/var/lib/hypercache-secret"
    ports:
      - "127.0.0.1:${NODE3_RESP_PORT:-8082}:8080"
      - "127.0.0.1:${NODE3_CLUSTER_PORT:-8182}:8180"
      - "127.0.0.1:${NODE3_SENTINEL_PORT:-8282}:8280"
      - "127.0.0.1:${NODE3_HTTP_PORT:-9082}:9080"

  prometheus:
    <<: *hardened
    image: prom/prometheus:v3.17.0
    entrypoint: [sh, /etc/prometheus/start.sh]
    environment:
      HYPERCACHE_REQUIREPASS: ${HYPERCACHE_REQUIREPASS:-}
      GRAFANA_PORT: ${GRAFANA_PORT:-3000}
      # Prometheus would choose 90 % of mem_limit.
      GOMEMLIMIT: 300MiB
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      # The longest alert window is three days.
      - --storage.tsdb.retention.time=4d
      - --storage.tsdb.retention.size=1280MB
      # Exemplars link latency panels to traces.
      - --enable-feature=exemplar-storage
      # Tempo writes span metrics and the service graph to this endpoint.
      - --web.enable-remote-write-receiver
    mem_limit: 512m
    volumes:
      - "./prometheus/prometheus.yml:/etc/prometheus/prometheus.yml:ro,z"
      - "./prometheus/start.sh:/etc/prometheus/start.sh:ro,z"
      - "./prometheus/rules:/etc/prometheus/rules:ro,z"
      - "prometheus-data:/prometheus"
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://localhost:9090/-/ready"]
      interval: 5s
      timeout: 3s
      start_period: 10s
      retries: 24

  alertmanager:
    <<: *hardened
    image: prom/alertmanager:v0.35.1
    profiles: [alerts]
    command: ["--config.file=/etc/alertmanager/alertmanager.yml", "--storage.path=/alertmanager"]
    mem_limit: 64m
    tmpfs: ["/alertmanager:size=16m,mode=1777"]
    volumes: ["./prometheus/alertmanager.yml:/etc/alertmanager/alertmanager.yml:ro,z"]
    ports: ["127.0.0.1:${ALERTMANAGER_PORT:-9093}:9093"]
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://localhost:9093/-/ready"]
      interval: 5s
      timeout: 3s
      start_period: 10s
      retries: 12

  tempo:
    <<: *hardened
    image: grafana/tempo:3.1.2
    command: ["-target=all", "-config.file=/etc/tempo.yaml"]
    environment:
      GOMEMLIMIT: 600MiB
    mem_limit: 1g
    volumes:
      - "./tempo/tempo.yaml:/etc/tempo.yaml:ro,z"
      - "tempo-data:/var/tempo"
    ports: ["127.0.0.1:${TEMPO_PORT:-3200}:3200"]
    healthcheck:
      # The image has no shell; the binary queries its own /ready endpoint.
      test: ["CMD", "/tempo", "-health", "-health.url=http://localhost:3200/ready"]
      interval: 5s
      timeout: 3s
      start_period: 30s
      retries: 24

  tempo-trim:
    <<: *hardened
    # Reuses the Elasticsearch image for its bash, with the user of the Tempo image.
    image: docker.elastic.co/elasticsearch/elasticsearch:9.6.0
    user: "10001:10001"
    working_dir: /
    mem_limit: 32m
    environment:
      TRACES_MB: ${TRACES_MB:-1024}
    volumes: ["./tempo:/setup:ro,z", "tempo-data:/var/tempo"]
    init: true
    entrypoint: ["bash", "-c", "while :; do bash /setup/trim.sh && touch /tmp/ok || rm -f /tmp/ok; sleep 30; done"]
    healthcheck:
      # Whether the last pass succeeded.
      test: ["CMD", "bash", "-c", "test -e /tmp/ok"]
      interval: 5s
      start_period: 60s
    depends_on:
      tempo: { condition: service_started }

  loadgen:
    <<: *hardened
    image: *image
    pull_policy: never
    profiles: [load]
    restart: "no"
    mem_limit: 256m
    entrypoint:
      - bash
      - -c
      # loadgen would send an empty password. Only the tour has an HTTP phase.
      - |
        [ -n "$$LOADGEN_PASSWORD" ] || unset LOADGEN_PASSWORD
        [[ " $$* " != *" --scenario=tour "* ]] || set -- "$$@" --http-target=node-{1,2,3}:9080
        exec loadgen "$$@"
      - loadgen
    command:
      - --target=node-1:8080
      - --target=node-2:8080
      - --target=node-3:8080
      - --scenario=${LOADGEN_SCENARIO:-tour}
      - --rate=${LOADGEN_RATE:-1000}
      - --connections=${LOADGEN_CONNECTIONS:-24}
      - --repeat=${LOADGEN_REPEAT:-forever}
      - --wait=60s
      - --metrics-addr=0.0.0.0:9100
      - --quiet
    environment:
      LOADGEN_PASSWORD: ${HYPERCACHE_REQUIREPASS:-}
      # Exports client spans for a sample of requests, so that traces start at the client.
      OTEL_EXPORTER_OTLP_ENDPOINT: http://tempo:4317
    # The image's health check is for the server.
    healthcheck: { disable: true }
    depends_on:
      node-1: { condition: service_healthy }
      node-2: { condition: service_healthy }
      node-3: { condition: service_healthy }

volumes:
  cluster-secret:
  node-1-data:
  node-2-data:
  node-3-data:
  prometheus-data:
  tempo-data:
