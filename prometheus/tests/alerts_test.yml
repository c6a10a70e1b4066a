# promtool test rules prometheus/tests/alerts_test.yml
rule_files:
  - ../rules/recording.yml
  - ../rules/alerts.yml

evaluation_interval: 5s

tests:
  - name: only the HyperCache node that is down alerts
    interval: 5s
    input_series:
      - { series: 'up{job="hypercache",cluster="hypercache",node="node-1"}', values: "1x12 0x24" }
      - { series: 'up{job="hypercache",cluster="hypercache",node="node-2"}', values: "1x36" }
      - { series: 'up{job="tempo",instance="tempo:3200"}', values: "0x36" }
    alert_rule_test:
      - { eval_time: 55s, alertname: NodeDown, exp_alerts: [] }
      - eval_time: 2m
        alertname: NodeDown
        exp_alerts:
          - exp_labels: { severity: page, job: hypercache, cluster: hypercache, node: node-1 }
            exp_annotations:
              summary: "node-1 is down or unreachable"
              description: "Prometheus has failed to scrape its /metrics for 15 seconds. Check that the process is running (docker compose ps) and read the end of its log. Restart it with its existing data directory."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=NodeDown"
              dashboard: "http://localhost:3000/d/hc-cluster?var-node=node-1"

  - name: two of three nodes report leaderless partitions and missing replicas
    interval: 5s
    input_series:
      - { series: 'hypercache_cluster_partitions{cluster="c",node="node-1",holder="nobody"}', values: "0x12 5x48" }
      - { series: 'hypercache_cluster_partitions{cluster="c",node="node-2",holder="nobody"}', values: "0x12 5x48" }
      - { series: 'hypercache_cluster_partitions{cluster="c",node="node-3",holder="nobody"}', values: "0x60" }
      - { series: 'hypercache_cluster_partitions{cluster="d",node="node-4",holder="nobody"}', values: "0x60" }
      - { series: 'hypercache_cluster_replicas{cluster="c",node="node-1",state="missing"}', values: "0x12 16x48" }
      - { series: 'hypercache_cluster_replicas{cluster="c",node="node-2",state="missing"}', values: "0x12 16x48" }
      - { series: 'hypercache_cluster_replicas{cluster="c",node="node-3",state="missing"}', values: "0x60" }
    alert_rule_test:
      - { eval_time: 55s, alertname: NoLeader, exp_alerts: [] }
      - { eval_time: 2m, alertname: ReplicaMissing, exp_alerts: [] }
      - eval_time: 2m
        alertname: NoLeader
        exp_alerts:
          - exp_labels: { severity: page, cluster: c }
            exp_annotations:
              summary: "5 partitions in c have no leader"
              description: "Commands for their keys fail with CLUSTERDOWN because no running node can prove that it has every acknowledged write. Run hypercache cluster status for the reason, and start the nodes that are down with their existing data directories. If their data is gone, follow the runbook."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=NoLeader"
              dashboard: "http://localhost:3000/d/hc-cluster"
      - eval_time: 4m
        alertname: ReplicaMissing
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c }
            exp_annotations:
              summary: "16 partition replicas in c are down or out of sync"
              description: "Some partitions are under-replicated, so another failure could lose data. Run hypercache cluster status to find the node, then check its log."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=ReplicaMissing"
              dashboard: "http://localhost:3000/d/hc-cluster"

  - name: 10% errors on node-1 alert; node-2 has none, and a single error on idle node-3 does not alert
    interval: 5s
    input_series:
      - { series: 'hypercache_client_latency_seconds_count{cluster="c",node="node-1",store="default",outcome="ok"}', values: "0+450x60" }
      - { series: 'hypercache_client_latency_seconds_count{cluster="c",node="node-1",store="default",outcome="error"}', values: "0+50x60" }
      - { series: 'hypercache_client_latency_seconds_count{cluster="c",node="node-2",store="default",outcome="ok"}', values: "0+500x60" }
      - { series: 'hypercache_client_latency_seconds_count{cluster="c",node="node-3",store="default",outcome="error"}', values: "0x40 1x20" }
      - { series: 'hypercache_errors_total{cluster="c",node="node-1",error_type="WRONGTYPE",fault="client"}', values: "0+50x60" }
      - { series: 'hypercache_errors_total{cluster="c",node="node-3",error_type="ERR",fault="client"}', values: "0x40 1x20" }
    promql_expr_test:
      - expr: node:hypercache_command_error_ratio:rate1m
        eval_time: 3m
        exp_samples:
          - { labels: 'node:hypercache_command_error_ratio:rate1m{cluster="c",node="node-1"}', value: 0.1 }
          - { labels: 'node:hypercache_command_error_ratio:rate1m{cluster="c",node="node-2"}', value: 0 }
          - { labels: 'node:hypercache_command_error_ratio:rate1m{cluster="c",node="node-3"}', value: 0 }
    alert_rule_test:
      - { eval_time: 50s, alertname: HighErrorRatio, exp_alerts: [] }
      - eval_time: 4m
        alertname: HighErrorRatio
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1 }
            exp_annotations:
              summary: "Command error ratio on node-1 is 10%"
              description: "More than 5% of commands have failed for two minutes. The Errors dashboard breaks them down by error code, command and client."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=HighErrorRatio"
              dashboard: "http://localhost:3000/d/hc-errors?var-node=node-1"

  - name: memory at 95% of the limit, at 50%, and without a limit
    interval: 5s
    input_series:
      - { series: 'hypercache_memory_used_bytes{cluster="c",node="node-1"}', values: "95x60" }
      - { series: 'hypercache_memory_limit_bytes{cluster="c",node="node-1"}', values: "100x60" }
      - { series: 'hypercache_memory_used_bytes{cluster="c",node="node-2"}', values: "50x60" }
      - { series: 'hypercache_memory_limit_bytes{cluster="c",node="node-2"}', values: "100x60" }
      - { series: 'hypercache_memory_used_bytes{cluster="c",node="node-3"}', values: "1000000x60" }
      - { series: 'hypercache_memory_limit_bytes{cluster="c",node="node-3"}', values: "0x60" }
    alert_rule_test:
      - { eval_time: 1m50s, alertname: MemoryNearLimit, exp_alerts: [] }
      - eval_time: 3m
        alertname: MemoryNearLimit
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1 }
            exp_annotations:
              summary: "Memory usage on node-1 is 95% of maxmemory"
              description: "At the limit, stores with an eviction policy evict keys and the others reject writes. Run hypercache diagnose to see what uses the memory, or raise the limit (cache.max_memory, CONFIG SET maxmemory)."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=MemoryNearLimit"
              dashboard: "http://localhost:3000/d/hc-capacity?var-node=node-1"

  - name: RESP and HTTP connections count against one limit
    interval: 5s
    input_series:
      - { series: 'hypercache_connections{cluster="c",node="node-1",proto="resp"}', values: "85x60" }
      - { series: 'hypercache_connections{cluster="c",node="node-1",proto="http"}', values: "5x60" }
      - { series: 'hypercache_connections_limit{cluster="c",node="node-1"}', values: "100x60" }
      - { series: 'hypercache_connections{cluster="c",node="node-2",proto="resp"}', values: "80x60" }
      - { series: 'hypercache_connections_limit{cluster="c",node="node-2"}', values: "100x60" }
    alert_rule_test:
      - { eval_time: 50s, alertname: ConnectionsNearLimit, exp_alerts: [] }
      - eval_time: 2m
        alertname: ConnectionsNearLimit
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1 }
            exp_annotations:
              summary: "Connections on node-1 are at 90% of maxclients"
              description: "At the limit, new connections are rejected. Run hypercache diagnose to find the source, or raise network.max_connections."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=ConnectionsNearLimit"
              dashboard: "http://localhost:3000/d/hc-capacity?var-node=node-1"

  - name: certificates expire in ten days (node-1), an hour (node-2) and a month (node-3)
    interval: 5s
    input_series:
      - { series: 'hypercache_tls_certificate_expiry_timestamp_seconds{cluster="c",node="node-1"}', values: "864120x60" }
      - { series: 'hypercache_tls_certificate_expiry_timestamp_seconds{cluster="c",node="node-2"}', values: "3720x60" }
      - { series: 'hypercache_tls_certificate_expiry_timestamp_seconds{cluster="c",node="node-3"}', values: "2592000x60" }
    alert_rule_test:
      - { eval_time: 50s, alertname: CertificateEnds, exp_alerts: [] }
      - eval_time: 2m
        alertname: CertificateEndsSoon
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1 }
            exp_annotations:
              summary: "TLS certificate of node-1 expires in 10d 0h 0m 0s"
              description: "After it expires, clients that verify it cannot connect, nor can other nodes if cluster TLS is on. Install a new certificate and send the node SIGHUP."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=CertificateEndsSoon"
              dashboard: "http://localhost:3000/d/hc-errors?var-node=node-1"
          - exp_labels: { severity: warning, cluster: c, node: node-2 }
            exp_annotations:
              summary: "TLS certificate of node-2 expires in 1h 0m 0s"
              description: "After it expires, clients that verify it cannot connect, nor can other nodes if cluster TLS is on. Install a new certificate and send the node SIGHUP."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=CertificateEndsSoon"
              dashboard: "http://localhost:3000/d/hc-errors?var-node=node-2"
      - eval_time: 2m
        alertname: CertificateEnds
        exp_alerts:
          - exp_labels: { severity: page, cluster: c, node: node-2 }
            exp_annotations:
              summary: "TLS certificate of node-2 has expired or expires within a day"
              description: "After it expires, clients that verify it cannot connect, nor can other nodes if cluster TLS is on. Install a new certificate and send the node SIGHUP."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=CertificateEnds"
              dashboard: "http://localhost:3000/d/hc-errors?var-node=node-2"

  - name: memory pressure is critical on node-1, high on node-2 and elevated on node-3
    interval: 5s
    input_series:
      - { series: 'hypercache_memory_pressure_level{cluster="c",node="node-1"}', values: "0x6 3x30" }
      - { series: 'hypercache_memory_pressure_level{cluster="c",node="node-2"}', values: "0x6 2x30" }
      - { series: 'hypercache_memory_pressure_level{cluster="c",node="node-3"}', values: "1x10 2x3 1x30" }
    alert_rule_test:
      - { eval_time: 35s, alertname: MemoryCritical, exp_alerts: [] }
      - { eval_time: 55s, alertname: MemoryPressure, exp_alerts: [] }
      - eval_time: 2m
        alertname: MemoryCritical
        exp_alerts:
          - exp_labels: { severity: page, cluster: c, node: node-1 }
            exp_annotations:
              summary: "node-1 is out of memory and rejecting writes"
              description: "The process has reached its memory limit. Run hypercache diagnose to see what uses the memory, or raise the container's limit and node.memory_limit."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=MemoryCritical"
              dashboard: "http://localhost:3000/d/hc-capacity?var-node=node-1"
      - eval_time: 2m
        alertname: MemoryPressure
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-2 }
            exp_annotations:
              summary: "Memory pressure on node-2 is high"
              description: "The process is close to its memory limit. It is disconnecting clients that use much memory and evicting keys where the policy allows. Run hypercache diagnose to see what uses the memory, or raise the process limit."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=MemoryPressure"
              dashboard: "http://localhost:3000/d/hc-capacity?var-node=node-2"

  - name: node-1 drops spans and log lines, and node-2 has stopped dropping them
    interval: 5s
    input_series:
      - { series: 'hypercache_telemetry_spans_dropped_total{cluster="c",node="node-1",stage="queue_full"}', values: "0+10x60" }
      - { series: 'hypercache_telemetry_log_lines_dropped_total{cluster="c",node="node-1",stream="command",reason="queue_full"}', values: "0+5x60" }
      - { series: 'hypercache_telemetry_spans_dropped_total{cluster="c",node="node-2",stage="queue_full"}', values: "10x60" }
    alert_rule_test:
      - { eval_time: 50s, alertname: TelemetryDropping, exp_alerts: [] }
      - eval_time: 4m
        alertname: TelemetryDropping
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1 }
            exp_annotations:
              summary: "node-1 is dropping 3.0 spans and log lines per second"
              description: "Its traces and logs have gaps; metrics are not affected. The trace backend or the log disk is slow or unavailable."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=TelemetryDropping"
              dashboard: "http://localhost:3000/d/hc-telemetry?var-node=node-1"

  - name: a full store rejects writes, and the alert resolves when that stops
    interval: 5s
    input_series:
      - { series: 'hypercache_writes_refused_total{cluster="c",node="node-1",store="sessions",reason="memory"}', values: "0+10x24 240x36" }
      - { series: 'hypercache_writes_refused_total{cluster="c",node="node-1",store="default",reason="memory"}', values: "0x60" }
    alert_rule_test:
      - eval_time: 1m55s
        alertname: WritesRefused
        exp_alerts:
          - exp_labels: { severity: page, cluster: c, node: node-1, store: sessions, reason: memory }
            exp_annotations:
              summary: "node-1 is rejecting writes to store sessions with OOM (memory)"
              description: "2.0 writes per second are rejected because a memory limit is reached. Run hypercache diagnose to see what fills the store, or raise the limit (STORE ALTER, CONFIG SET maxmemory)."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=WritesRefused"
              dashboard: "http://localhost:3000/d/hc-capacity?var-node=node-1"
      - { eval_time: 4m, alertname: WritesRefused, exp_alerts: [] }

  - name: only a store that steadily evicts young keys alerts
    interval: 5s
    input_series:
      - { series: 'hypercache_evicted_age_seconds_bucket{cluster="c",node="node-1",store="pages",le="63.0"}', values: "0+75x60" }
      - { series: 'hypercache_evicted_age_seconds_count{cluster="c",node="node-1",store="pages"}', values: "0+100x60" }
      - { series: 'hypercache_evicted_keys_total{cluster="c",node="node-1",store="pages",policy="allkeys-lru"}', values: "0+100x60" }
      - { series: 'hypercache_evicted_age_seconds_bucket{cluster="c",node="node-1",store="popular",le="63"}', values: "0+5x60" }
      - { series: 'hypercache_evicted_age_seconds_count{cluster="c",node="node-1",store="popular"}', values: "0+100x60" }
      - { series: 'hypercache_evicted_keys_total{cluster="c",node="node-1",store="popular",policy="allkeys-lfu"}', values: "0+100x60" }
      - { series: 'hypercache_evicted_age_seconds_bucket{cluster="c",node="node-1",store="quiet",le="63"}', values: "0+1x60" }
      - { series: 'hypercache_evicted_age_seconds_count{cluster="c",node="node-1",store="quiet"}', values: "0+1x60" }
      - { series: 'hypercache_evicted_keys_total{cluster="c",node="node-1",store="quiet",policy="allkeys-lru"}', values: "0+1x60" }
    alert_rule_test:
      - { eval_time: 1m50s, alertname: EvictingYoungKeys, exp_alerts: [] }
      - eval_time: 4m
        alertname: EvictingYoungKeys
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1, store: pages }
            exp_annotations:
              summary: "75% of keys evicted from store pages on node-1 are about a minute old or less"
              description: "Keys are evicted before they can be reused. Raise the store's memory limit (STORE ALTER) or write less to it. The MRC command predicts the hit ratio at other sizes."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=EvictingYoungKeys"
              dashboard: "http://localhost:3000/d/hc-effectiveness?var-node=node-1&var-store=pages"

  - name: only a busy store with many misses of evicted keys alerts
    interval: 5s
    input_series:
      - { series: 'hypercache_store_misses_total{cluster="c",node="node-1",store="pages",reason="evicted"}', values: "0+150x60" }
      - { series: 'hypercache_store_misses_total{cluster="c",node="node-1",store="pages",reason="never_seen"}', values: "0+100x60" }
      - { series: 'hypercache_store_lookups_total{cluster="c",node="node-1",store="pages",result="miss"}', values: "0+250x60" }
      - { series: 'hypercache_store_lookups_total{cluster="c",node="node-1",store="pages",result="hit"}', values: "0+250x60" }
      - { series: 'hypercache_store_misses_total{cluster="c",node="node-1",store="popular",reason="evicted"}', values: "0+50x60" }
      - { series: 'hypercache_store_lookups_total{cluster="c",node="node-1",store="popular",result="miss"}', values: "0+400x60" }
      - { series: 'hypercache_store_lookups_total{cluster="c",node="node-1",store="popular",result="hit"}', values: "0+100x60" }
      - { series: 'hypercache_store_misses_total{cluster="c",node="node-1",store="quiet",reason="evicted"}', values: "0+1x60" }
      - { series: 'hypercache_store_lookups_total{cluster="c",node="node-1",store="quiet",result="miss"}', values: "0+1x60" }
    alert_rule_test:
      - { eval_time: 1m50s, alertname: MissesOfEvictedKeys, exp_alerts: [] }
      - eval_time: 4m
        alertname: MissesOfEvictedKeys
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1, store: pages }
            exp_annotations:
              summary: "30% of lookups in store pages on node-1 miss because of eviction"
              description: "More memory would have made these lookups hits. The MRC command predicts the hit ratio at other sizes. If more memory does not help, try another eviction policy."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=MissesOfEvictedKeys"
              dashboard: "http://localhost:3000/d/hc-effectiveness?var-node=node-1&var-store=pages"

  - name: only a filter far above its configured false positive rate alerts
    interval: 5s
    input_series:
      - { series: 'hypercache_filter_lookups_total{cluster="c",node="node-1",store="pages",result="negative"}', values: "0+95x120" }
      - { series: 'hypercache_filter_lookups_total{cluster="c",node="node-1",store="pages",result="false_positive"}', values: "0+10x120" }
      - { series: 'hypercache_filter_lookups_total{cluster="c",node="node-1",store="pages",result="true_positive"}', values: "0+500x120" }
      - { series: 'hypercache_filter_false_positive_ratio{cluster="c",node="node-1",store="pages",kind="wanted"}', values: "0.01x120" }
      - { series: 'hypercache_filter_lookups_total{cluster="c",node="node-1",store="popular",result="negative"}', values: "0+990x120" }
      - { series: 'hypercache_filter_lookups_total{cluster="c",node="node-1",store="popular",result="false_positive"}', values: "0+10x120" }
      - { series: 'hypercache_filter_false_positive_ratio{cluster="c",node="node-1",store="popular",kind="wanted"}', values: "0.01x120" }
    alert_rule_test:
      - { eval_time: 1m50s, alertname: FilterLetsThrough, exp_alerts: [] }
      - eval_time: 8m
        alertname: FilterLetsThrough
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1, store: pages }
            exp_annotations:
              summary: "Cuckoo filter false positive rate of store pages on node-1 is 9.524%"
              description: "This is over three times the configured rate. Repeated lookups of a few absent keys can cause it harmlessly. Otherwise, rebuild the filter by turning it off and on (STORE ALTER)."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=FilterLetsThrough"
              dashboard: "http://localhost:3000/d/hc-effectiveness?var-node=node-1&var-store=pages"

  - name: only a busy store with a hot key alerts
    interval: 5s
    input_series:
      - { series: 'hypercache_store_hot_keys_ratio{cluster="c",node="node-1",store="default",keys="1"}', values: "0.9x60" }
      - { series: 'hypercache_store_hot_keys_ratio{cluster="c",node="node-1",store="pages",keys="1"}', values: "0.1x60" }
      - { series: 'hypercache_store_hot_keys_ratio{cluster="c",node="node-1",store="pages",keys="10"}', values: "0.8x60" }
      - { series: 'hypercache_store_hot_keys_ratio{cluster="c",node="node-1",store="quiet",keys="1"}', values: "1x60" }
      - { series: 'hypercache_client_latency_seconds_count{cluster="c",node="node-2",store="default",outcome="ok"}', values: "0+10000x60" }
      - { series: 'hypercache_client_latency_seconds_count{cluster="c",node="node-2",store="pages",outcome="ok"}', values: "0+10000x60" }
      - { series: 'hypercache_client_latency_seconds_count{cluster="c",node="node-1",store="quiet",outcome="ok"}', values: "0+10x60" }
    alert_rule_test:
      - { eval_time: 1m50s, alertname: HotKey, exp_alerts: [] }
      - eval_time: 4m
        alertname: HotKey
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1, store: default }
            exp_annotations:
              summary: "One hot key gets 90% of the accesses to store default on node-1"
              description: "These accesses contend for one lock. Find the key with HOTKEYS TOP, then cache it in the clients (CLIENT TRACKING) or split it into several keys."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=HotKey"
              dashboard: "http://localhost:3000/d/hc-effectiveness?var-node=node-1&var-store=default"

  - name: persistent WAL errors on node-1, and a single failure on node-2
    interval: 5s
    input_series:
      - { series: 'hypercache_wal_consecutive_failures{cluster="c",node="node-1"}', values: "0x6 1+25x30" }
      - { series: 'hypercache_wal_consecutive_failures{cluster="c",node="node-2"}', values: "0x6 1 0x30" }
      - { series: 'hypercache_wal_state{cluster="c",node="node-1",state="whole"}', values: "1x6 0x30" }
      - { series: 'hypercache_wal_state{cluster="c",node="node-1",state="broken"}', values: "0x12 1x6 0x18" }
      - { series: 'hypercache_wal_state{cluster="c",node="node-1",state="mending"}', values: "0x18 1x6 0x12" }
      - { series: 'hypercache_wal_state{cluster="c",node="node-2",state="broken"}', values: "0x37" }
    alert_rule_test:
      - { eval_time: 40s, alertname: LogFailing, exp_alerts: [] }
      - eval_time: 1m
        alertname: LogFailing
        exp_alerts:
          - exp_labels: { severity: page, cluster: c, node: node-1 }
            exp_annotations:
              summary: "node-1 cannot write its WAL (126 consecutive failures)"
              description: "Stores that use the WAL reject writes with MISCONF. Check whether the data disk is full or unavailable. The node retries automatically and logs the I/O error (event.action:log-failed)."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=LogFailing"
              dashboard: "http://localhost:3000/d/hc-persistence?var-node=node-1"
      - { eval_time: 1m, alertname: LogBroken, exp_alerts: [] }
      - eval_time: 1m50s
        alertname: LogBroken
        exp_alerts:
          - exp_labels: { severity: page, cluster: c, node: node-1 }
            exp_annotations:
              summary: "WAL on node-1 is broken; unsynced writes may not be on disk"
              description: "The node rejects writes with MISCONF until it has written new snapshots. If that takes more than a few minutes, snapshots are failing too. Do not restart the node: its memory may hold the only copy of recent writes."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=LogBroken"
              dashboard: "http://localhost:3000/d/hc-persistence?var-node=node-1"
      - { eval_time: 2m20s, alertname: LogBroken, exp_alerts: [] }

  - name: a hung disk on node-1 alerts; short, long and disabled fsync intervals do not
    interval: 5s
    input_series:
      - { series: 'hypercache_wal_unsynced_timestamp_seconds{cluster="c",node="node-1"}', values: "30x60" }
      - { series: 'hypercache_wal_fsync_interval_seconds{cluster="c",node="node-1"}', values: "1x60" }
      - { series: 'hypercache_wal_unsynced_timestamp_seconds{cluster="c",node="node-2"}', values: "0+5x60" }
      - { series: 'hypercache_wal_fsync_interval_seconds{cluster="c",node="node-2"}', values: "1x60" }
      - { series: 'hypercache_wal_unsynced_timestamp_seconds{cluster="c",node="node-3"}', values: "60x60" }
      - { series: 'hypercache_wal_fsync_interval_seconds{cluster="c",node="node-3"}', values: "60x60" }
      - { series: 'hypercache_wal_pending_bytes{cluster="c",node="node-4"}', values: "0+100x60" }
    alert_rule_test:
      - { eval_time: 50s, alertname: LogUnsynced, exp_alerts: [] }
      - eval_time: 2m
        alertname: LogUnsynced
        exp_alerts:
          - exp_labels: { severity: page, cluster: c, node: node-1 }
            exp_annotations:
              summary: "WAL fsync on node-1 is 1m 30s behind"
              description: "A machine crash would lose the unsynced writes. The disk is overloaded or not responding; see the WAL fsync latency panel."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=LogUnsynced"
              dashboard: "http://localhost:3000/d/hc-persistence?var-node=node-1"

  - name: WAL segment removal and snapshots fail on node-1, then recover
    interval: 5s
    input_series:
      - { series: 'hypercache_wal_failures_total{cluster="c",node="node-1",operation="remove"}', values: "0x6 1x120" }
      - { series: 'hypercache_wal_failures_total{cluster="c",node="node-1",operation="write"}', values: "0x6 9x120" }
      - { series: 'hypercache_wal_failures_total{cluster="c",node="node-2",operation="remove"}', values: "0x126" }
      - { series: 'hypercache_snapshot_failures_total{cluster="c",node="node-1",store="sessions"}', values: "0x6 1x120" }
      - { series: 'hypercache_snapshot_failures_total{cluster="c",node="node-1",store="default"}', values: "0x126" }
    alert_rule_test:
      - eval_time: 2m
        alertname: LogNotShortened
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1, operation: remove }
            exp_annotations:
              summary: "node-1 cannot remove WAL segments"
              description: "Writes still succeed, but the WAL keeps growing. Check that the node may create and delete files in its data directory."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=LogNotShortened"
              dashboard: "http://localhost:3000/d/hc-persistence?var-node=node-1"
      - eval_time: 2m
        alertname: SnapshotFailing
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1, store: sessions }
            exp_annotations:
              summary: "Snapshots of store sessions on node-1 are failing"
              description: "The previous snapshot is kept. Meanwhile the WAL grows, and a snapshot_only store rejects writes. The node log has the cause (event.action:snapshot-failed), often too little disk space."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=SnapshotFailing"
              dashboard: "http://localhost:3000/d/hc-persistence?var-node=node-1"
      - { eval_time: 8m, alertname: LogNotShortened, exp_alerts: [] }
      - { eval_time: 8m, alertname: SnapshotFailing, exp_alerts: [] }

  - name: only a changed store with an overdue snapshot alerts
    interval: 5s
    input_series:
      - { series: 'hypercache_snapshot_last_success_timestamp_seconds{cluster="c",node="node-1",store="pages"}', values: "0x240" }
      - { series: 'hypercache_snapshot_interval_seconds{cluster="c",node="node-1",store="pages"}', values: "60x240" }
      - { series: 'hypercache_snapshot_changes{cluster="c",node="node-1",store="pages"}', values: "0+1x240" }
      - { series: 'hypercache_snapshot_last_success_timestamp_seconds{cluster="c",node="node-1",store="quiet"}', values: "0x240" }
      - { series: 'hypercache_snapshot_interval_seconds{cluster="c",node="node-1",store="quiet"}', values: "60x240" }
      - { series: 'hypercache_snapshot_changes{cluster="c",node="node-1",store="quiet"}', values: "0x240" }
      - { series: 'hypercache_snapshot_last_success_timestamp_seconds{cluster="c",node="node-1",store="sessions"}', values: "0+5x240" }
      - { series: 'hypercache_snapshot_interval_seconds{cluster="c",node="node-1",store="sessions"}', values: "60x240" }
      - { series: 'hypercache_snapshot_changes{cluster="c",node="node-1",store="sessions"}', values: "9x240" }
    alert_rule_test:
      - { eval_time: 7m, alertname: SnapshotTooOld, exp_alerts: [] }
      - eval_time: 10m
        alertname: SnapshotTooOld
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1, store: pages }
            exp_annotations:
              summary: "Last snapshot of store pages on node-1 is 10m 0s old"
              description: "The store has changed, and its snapshot is older than three snapshot intervals. Snapshots are failing or take longer than the interval."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=SnapshotTooOld"
              dashboard: "http://localhost:3000/d/hc-persistence?var-node=node-1"

  - name: only a nearly full disk that holds persisted data alerts
    interval: 5s
    input_series:
      - { series: 'hypercache_disk_free_bytes{cluster="c",node="node-1"}', values: "5x60" }
      - { series: 'hypercache_disk_size_bytes{cluster="c",node="node-1"}', values: "100x60" }
      - { series: 'hypercache_wal_size_bytes{cluster="c",node="node-1"}', values: "50x60" }
      - { series: 'hypercache_disk_free_bytes{cluster="c",node="node-2"}', values: "50x60" }
      - { series: 'hypercache_disk_size_bytes{cluster="c",node="node-2"}', values: "100x60" }
      - { series: 'hypercache_snapshot_size_bytes{cluster="c",node="node-2",store="default"}', values: "50x60" }
      - { series: 'hypercache_disk_free_bytes{cluster="c",node="node-3"}', values: "1x60" }
      - { series: 'hypercache_disk_size_bytes{cluster="c",node="node-3"}', values: "100x60" }
    alert_rule_test:
      - { eval_time: 50s, alertname: DiskNearlyFull, exp_alerts: [] }
      - eval_time: 2m
        alertname: DiskNearlyFull
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1 }
            exp_annotations:
              summary: "Data disk on node-1 has only 5% free space"
              description: "When the disk is full, the node rejects writes. Free some space, or move the data directory (node.data_dir) to a larger disk."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=DiskNearlyFull"
              dashboard: "http://localhost:3000/d/hc-persistence?var-node=node-1"

  - name: corruption found at startup alerts for an hour
    interval: 1m
    input_series:
      - { series: 'hypercache_recovery_corrupt_regions{cluster="c",node="node-1"}', values: "2x90" }
      - { series: 'process_start_time_seconds{job="hypercache",cluster="c",node="node-1"}', values: "0x90" }
      - { series: 'hypercache_recovery_corrupt_regions{cluster="c",node="node-2"}', values: "0x90" }
      - { series: 'process_start_time_seconds{job="hypercache",cluster="c",node="node-2"}', values: "0x90" }
    alert_rule_test:
      - eval_time: 1m
        alertname: DataDamaged
        exp_alerts:
          - exp_labels: { severity: page, cluster: c, node: node-1 }
            exp_annotations:
              summary: "node-1 skipped 2 corrupt regions of its data files at startup"
              description: "The node runs with recovery: repair and loaded only the intact data. Its log names the files (event.action:recovery-damage-found). Check the disk for faults."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=DataDamaged"
              dashboard: "http://localhost:3000/d/hc-persistence?var-node=node-1"
      - { eval_time: 61m, alertname: DataDamaged, exp_alerts: [] }

  - name: sustained replication lag alerts and brief lag does not
    interval: 5s
    input_series:
      - { series: 'hypercache_replication_lag_seconds{cluster="c",node="node-1",peer="7"}', values: "0 10 0x60" }
      - { series: 'hypercache_replication_lag_seconds{cluster="c",node="node-2",peer="7"}', values: "10x60" }
    alert_rule_test:
      - { eval_time: 10s, alertname: ReplicaLags, exp_alerts: [] }
      - eval_time: 1m
        alertname: ReplicaLags
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-2, peer: "7" }
            exp_annotations:
              summary: "Replication lag from node-2 to 7 is 10s"
              description: "The replica is not acknowledging writes from node-2. Writes continue with one in-sync replica fewer. Check the replica's CPU, memory and network, and look for failed full syncs in both logs (event.action:replication-*)."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=ReplicaLags"
              dashboard: "http://localhost:3000/d/hc-cluster?var-node=node-2"

  - name: a stopped link to a Redis primary alerts and a long full sync does not
    interval: 5s
    input_series:
      - { series: 'hypercache_primary_link_state{cluster="c",node="node-1",state="stopped"}', values: "1x30" }
      - { series: 'hypercache_primary_link_state{cluster="e",node="node-1",state="held"}', values: "1x30" }
      - { series: 'hypercache_primary_link_state{cluster="d",node="node-1",state="sync"}', values: "1x30" }
    alert_rule_test:
      - { eval_time: 30s, alertname: PrimaryLinkDown, exp_alerts: [] }
      - eval_time: 2m
        alertname: PrimaryLinkDown
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c }
            exp_annotations:
              summary: "c has lost the link to its Redis primary"
              description: "Reads return stale data, and writes fail with READONLY. The field master_link_error of INFO replication gives the reason."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=PrimaryLinkDown"
              dashboard: "http://localhost:3000/d/hc-cluster"
          - exp_labels: { severity: warning, cluster: e }
            exp_annotations:
              summary: "e has lost the link to its Redis primary"
              description: "Reads return stale data, and writes fail with READONLY. The field master_link_error of INFO replication gives the reason."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=PrimaryLinkDown"
              dashboard: "http://localhost:3000/d/hc-cluster"

  - name: only a diverged replica alerts
    interval: 1m
    input_series:
      - { series: 'hypercache_replication_compared_keys_total{cluster="c",node="node-1",result="different"}', values: "0x5 2x30" }
      - { series: 'hypercache_replication_compared_keys_total{cluster="c",node="node-2",result="different"}', values: "0x35" }
      - { series: 'hypercache_replication_compared_keys_total{cluster="c",node="node-2",result="same"}', values: "0+64x35" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ReplicaDiffers, exp_alerts: [] }
      - eval_time: 8m
        alertname: ReplicaDiffers
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1, result: different }
            exp_annotations:
              summary: "A replica on node-1 diverged from its leader"
              description: "A consistency check found keys that differ. The replica is marked out of sync and repaired by a full sync. The log names the partition (event.action:replication-differs). If this recurs, test the memory of both machines and report a bug."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=ReplicaDiffers"
              dashboard: "http://localhost:3000/d/hc-cluster?var-node=node-1"
      - { eval_time: 20m, alertname: ReplicaDiffers, exp_alerts: [] }

  - name: a damaged value alerts until ten minutes after its last read
    interval: 1m
    input_series:
      - { series: 'hypercache_store_compression_damaged_total{cluster="c",node="node-1",store="s"}', values: "0x5 1x15" }
      - { series: 'hypercache_store_compression_damaged_total{cluster="c",node="node-2",store="s"}', values: "0x20" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ValueDamaged, exp_alerts: [] }
      - eval_time: 7m
        alertname: ValueDamaged
        exp_alerts:
          - exp_labels: { severity: page, cluster: c, node: node-1, store: s }
            exp_annotations:
              summary: "A value in the store s is damaged in the memory of node-1"
              description: "A compressed value failed its checksum. Reads of its key fail, and so do snapshots and full syncs from this node, until the key is written again or deleted. The log identifies it (event.action:compression-value-damaged). Test the host's memory."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=ValueDamaged"
              dashboard: "http://localhost:3000/d/hc-capacity?var-node=node-1"
      - { eval_time: 17m, alertname: ValueDamaged, exp_alerts: [] }

  - name: a loss alerts for an hour, also if it happened before the first scrape
    interval: 1m
    input_series:
      - { series: 'process_start_time_seconds{job="hypercache",cluster="c",node="node-1"}', values: "0x200" }
      - { series: 'hypercache_cluster_partition_recoveries_total{cluster="c",node="node-1",outcome="complete"}', values: "9x200" }
      - { series: 'hypercache_cluster_partition_recoveries_total{cluster="c",node="node-1",outcome="unsynced"}', values: "5x200" }
      - { series: 'hypercache_replication_set_aside_total{cluster="c",node="node-1"}', values: "0x99 2x100" }
    alert_rule_test:
      - eval_time: 5m
        alertname: PossibleDataLoss
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, outcome: unsynced }
            exp_annotations:
              summary: "5 partitions in c may have lost writes (unsynced)"
              description: "No replica could prove that it has every acknowledged write, so the one with the most data became the leader. The log names the partitions (event.action:replication-possible-data-loss)."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=PossibleDataLoss"
              dashboard: "http://localhost:3000/d/hc-cluster"
      - { eval_time: 70m, alertname: PossibleDataLoss, exp_alerts: [] }
      - { eval_time: 90m, alertname: DataSetAside, exp_alerts: [] }
      - eval_time: 110m
        alertname: DataSetAside
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1 }
            exp_annotations:
              summary: "node-1 set aside its data of 2 partitions"
              description: "These replicas may have acknowledged writes that their leaders lack. The node kept a copy of its files before the full sync; the log names the directory (event.action:replication-replica-set-aside)."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=DataSetAside"
              dashboard: "http://localhost:3000/d/hc-cluster?var-node=node-1"
      - { eval_time: 170m, alertname: DataSetAside, exp_alerts: [] }

  - name: a queue alerts while it is stalled for long, and a short or muted stall does not
    interval: 1m
    input_series:
      - { series: 'hypercache_queue_stalled_seconds{cluster="c",node="node-1",store="s",queue="mail"}', values: "0 60 120 180 0" }
      - { series: 'hypercache_queue_stalled_seconds{cluster="c",node="node-2",store="s",queue="deploy"}', values: "0 0 0 60 0" }
      - { series: 'hypercache_queue_stalled_seconds{cluster="c",node="node-2",store="muted",queue="log"}', values: "0 60 120 180 0" }
      - { series: 'hypercache_finding_active{cluster="c",node="node-3",kind="queue-stalled",severity="warning",store="s",culprit="mail"}', values: "_ 1 1 1 1" }
    alert_rule_test:
      - { eval_time: 2m, alertname: QueueStalled, exp_alerts: [] }
      - eval_time: 3m
        alertname: QueueStalled
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, store: s, queue: mail }
            exp_annotations:
              summary: "Queue mail in store s has had no consumer for 3m 0s"
              description: "Jobs are waiting, and its consumer has died, hangs or was never started. Run hypercache diagnose for the key and its last consumer."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=QueueStalled"
              dashboard: "http://localhost:3000/d/hc-keyspace?var-store=s"
      - { eval_time: 3m, alertname: FindingWarning, exp_alerts: [] }
      - { eval_time: 4m, alertname: QueueStalled, exp_alerts: [] }

  - name: a panic alerts, and the alert resolves later
    interval: 1m
    input_series:
      - { series: 'hypercache_panics_total{cluster="c",node="node-1"}', values: "0x5 1x30" }
      - { series: 'hypercache_panics_total{cluster="c",node="node-2"}', values: "3x35" }
    alert_rule_test:
      - { eval_time: 5m, alertname: FaultInside, exp_alerts: [] }
      - eval_time: 8m
        alertname: FaultInside
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1 }
            exp_annotations:
              summary: "A thread panicked on node-1"
              description: "A bug ended one connection or task; the node is still running. The log has the source location (event.action:panic-caught). Please report it with that line."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=FaultInside"
              dashboard: "http://localhost:3000/d/hc-errors?var-node=node-1"
      - { eval_time: 20m, alertname: FaultInside, exp_alerts: [] }

  - name: the OTLP receiver keeps rejecting metrics, and one log export fails
    interval: 1m
    input_series:
      - { series: 'hypercache_telemetry_otlp_items_total{cluster="c",node="node-1",signal="metrics",result="rejected"}', values: "0+10x6" }
      - { series: 'hypercache_telemetry_otlp_items_total{cluster="c",node="node-1",signal="logs",result="exported"}', values: "0+10x6" }
      - { series: 'hypercache_telemetry_otlp_items_total{cluster="c",node="node-1",signal="logs",result="dropped"}', values: "0x4 5x2" }
    alert_rule_test:
      - eval_time: 6m
        alertname: OtlpExportFailing
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1, signal: metrics }
            exp_annotations:
              summary: "node-1 cannot export metrics over OTLP"
              description: "The OTLP receiver is down, slow or rejecting them. The node log has the cause (event.action:telemetry-export-*)."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=OtlpExportFailing"
              dashboard: http://localhost:3000/d/hc-telemetry?var-node=node-1
