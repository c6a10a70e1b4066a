# Tempo in monolithic mode. It receives spans over OTLP, stores them on local disk for one day
# or until trim.sh finds them too large, and writes span metrics and the service graph to Prometheus.
# Tempo's defaults assume 4 GB or more, and its container has 1 GB. docs/design/telemetry.md lists the
# settings that bound its memory.
stream_over_http_enabled: true

server:
  http_listen_port: 3200
  log_level: warn

distributor:
  receivers:
    otlp:
      protocols:
        # By default the receivers listen on the container's loopback interface only.
        grpc: { endpoint: "0.0.0.0:4317" }
        http: { endpoint: "0.0.0.0:4318" }

# By default, searches exclude the last 30 seconds. Removing that cutoff also requires disabling the
# lag check.
query_frontend:
  query_end_cutoff: 0s
live_store:
  fail_on_high_lag: false
  # Spans that are not yet on disk, by their encoded size. Above this, senders wait.
  max_live_traces_bytes: 50000000
  query_block_concurrency: 2

# Each of these runs a batch of up to seven jobs, and a job buffers up to 1 MB of each column that it reads.
querier:
  max_concurrent_queries: 4

storage:
  trace:
    backend: local
    wal: { path: /var/tempo/wal }
    local: { path: /var/tempo/blocks }
    blocklist_poll: 30s
    # Writing or compacting a block buffers one row group.
    block: { parquet_row_group_size_bytes: 16000000 }

# By default, a block that was compacted or marked for deletion stays on disk for up to two hours.
# Small blocks let trim.sh delete little at a time.
backend_scheduler:
  provider:
    retention: { interval: 1m }
    compaction:
      compaction: &compaction { max_block_bytes: 67108864, compacted_block_retention: 2m }
backend_worker:
  compaction: *compaction

metrics_generator:
  registry:
    collection_interval: 5s
    external_labels: { source: tempo }
  storage:
    path: /var/tempo/generator/wal
    remote_write:
      - { url: "http://prometheus:9090/api/v1/write", send_exemplars: true }
  processor:
    span_metrics:
      # Commands take microseconds; the default buckets start at 2 ms.
      histogram_buckets: [0.00005, 0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5]
      dimensions: [db.operation.name, http.route, error.type, hypercache.store]
      # Spans are sampled. This attribute scales the counts back up.
      span_multiplier_key: hypercache.sampling.ratio
    service_graphs:
      histogram_buckets: [0.0001, 0.0005, 0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1]
      span_multiplier_key: hypercache.sampling.ratio
      # All nodes share one service name; this dimension shows which node calls which.
      dimensions: [service.node.name]
      enable_client_server_prefix: true
      # With the default, db.system.name on a server span adds a nonexistent client named "redis".
      peer_attributes: [peer.service]
      # With the default, a client span with db.* attributes counts as a call to an uninstrumented
      # database and is never paired with the server span. No span has this attribute.
      database_name_attributes: [hypercache.none]

overrides:
  defaults:
    compaction:
      block_retention: 24h
    metrics_generator:
      processors: [span-metrics, service-graphs]
      # Unlimited by default. Each combination of the dimensions above takes about 20 series.
      max_active_series: 50000
      # Matches the label of the nodes' own exemplars.
      trace_id_label_name: trace_id

usage_report:
  reporting_enabled: false
