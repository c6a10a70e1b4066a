# Alerts on node and cluster health. The SLO alerts are in objectives.yml.
# The `for` durations are short so that a local setup shows a failure within about a minute.
# An alert that takes the place of a finding (see findings.yml) ends its description with the headline and the remedy.
groups:
  - name: hypercache-alerts
    rules:
      - alert: NodeDown
        expr: up{job="hypercache"} == 0
        for: 15s
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} is down or unreachable"
          description: "Prometheus has failed to scrape its /metrics for 15 seconds. Check that the process is running (docker compose ps) and read the end of its log. Restart it with its existing data directory.{{ with printf `hypercache_finding_active{cluster=%q,kind='node-missing',culprit=%q,headline!=''}` $labels.cluster $labels.node | query }} {{ (first .).Labels.headline }} {{ (first .).Labels.remedy }}{{ end }}"
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=NodeDown"
          dashboard: "http://localhost:3000/d/hc-cluster?var-node={{ $labels.node }}"

      - alert: NoLeader
        # Every node reports on the whole cluster, and an isolated node reports stale values, so use the median.
        expr: quantile by (cluster) (0.5, hypercache_cluster_partitions{holder="nobody"}) > 0
        for: 15s
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} partitions in {{ $labels.cluster }} have no leader"
          description: "Commands for their keys fail with CLUSTERDOWN because no running node can prove that it has every acknowledged write. Run hypercache cluster status for the reason, and start the nodes that are down with their existing data directories. If their data is gone, follow the runbook.{{ with printf `hypercache_finding_active{cluster=%q,kind='cluster-fault',headline!=''}` $labels.cluster | query }} {{ (first .).Labels.headline }} {{ (first .).Labels.remedy }}{{ end }}"
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=NoLeader"
          dashboard: "http://localhost:3000/d/hc-cluster"

      - alert: ReplicaLags
        expr: max by (cluster, node, peer) (hypercache_replication_lag_seconds) > 5
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "Replication lag from {{ $labels.node }} to {{ $labels.peer }} is {{ $value | humanizeDuration }}"
          description: "The replica is not acknowledging writes from {{ $labels.node }}. Writes continue with one in-sync replica fewer. Check the replica's CPU, memory and network, and look for failed full syncs in both logs (event.action:replication-*)."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=ReplicaLags"
          dashboard: "http://localhost:3000/d/hc-cluster?var-node={{ $labels.node }}"

      - alert: PrimaryLinkDown
        expr: max by (cluster) (hypercache_primary_link_state{state=~"connect|connecting|stopped|held"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.cluster }} has lost the link to its Redis primary"
          description: "Reads return stale data, and writes fail with READONLY. The field master_link_error of INFO replication gives the reason."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=PrimaryLinkDown"
          dashboard: "http://localhost:3000/d/hc-cluster"

      - alert: ReplicaMissing
        expr: quantile by (cluster) (0.5, hypercache_cluster_replicas{state="missing"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partition replicas in {{ $labels.cluster }} are down or out of sync"
          description: "Some partitions are under-replicated, so another failure could lose data. Run hypercache cluster status to find the node, then check its log."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=ReplicaMissing"
          dashboard: "http://localhost:3000/d/hc-cluster"

      - alert: ReplicaMemoryMissing
        # Every node reports the figure of the whole cluster.
        expr: max by (cluster) (hypercache_cluster_memory_missing_bytes) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.cluster }} needs {{ $value | humanize1024 }}B more memory for its replicas"
          description: "Some partitions stay under-replicated because their replicas fit on no node. Start any node that is down, add a node, or raise the memory limits. The cluster then places the replicas automatically."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=ReplicaMemoryMissing"
          dashboard: "http://localhost:3000/d/hc-capacity"

      - alert: ClockSkewed
        expr: max by (cluster, node) (abs(hypercache_cluster_clock_offset_seconds) and hypercache_cluster_clock_skewed == 1)
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.node }} is {{ $value | humanizeDuration }} off the cluster time"
          description: "The node uses the cluster time, and leads only partitions that no other node can. Repair the time synchronization (NTP) of its host. No restart is needed."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=ClockSkewed"
          dashboard: "http://localhost:3000/d/hc-cluster?var-node={{ $labels.node }}"

      - alert: ReplicaDiffers
        expr: increase(hypercache_replication_compared_keys_total{result="different"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A replica on {{ $labels.node }} diverged from its leader"
          description: "A consistency check found keys that differ. The replica is marked out of sync and repaired by a full sync. The log names the partition (event.action:replication-differs). If this recurs, test the memory of both machines and report a bug."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=ReplicaDiffers"
          dashboard: "http://localhost:3000/d/hc-cluster?var-node={{ $labels.node }}"

      - alert: PossibleDataLoss
        # Recovery usually ends before the first scrape, so a node's first hour counts as an increase from 0.
        expr: |
          sum by (cluster, outcome) (
            hypercache_cluster_partition_recoveries_total{outcome!~"complete|rewound"} > 0
            and on (cluster, node) time() - process_start_time_seconds{job="hypercache"} < 3600
            or round(increase(hypercache_cluster_partition_recoveries_total{outcome!~"complete|rewound"}[1h])) > 0
          )
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions in {{ $labels.cluster }} may have lost writes ({{ $labels.outcome }})"
          description: "No replica could prove that it has every acknowledged write, so the one with the most data became the leader. The log names the partitions (event.action:replication-possible-data-loss)."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=PossibleDataLoss"
          dashboard: "http://localhost:3000/d/hc-cluster"

      - alert: DataSetAside
        expr: |
          hypercache_replication_set_aside_total > 0
          and on (cluster, node) time() - process_start_time_seconds{job="hypercache"} < 3600
          or round(increase(hypercache_replication_set_aside_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} set aside its data of {{ $value }} partitions"
          description: "These replicas may have acknowledged writes that their leaders lack. The node kept a copy of its files before the full sync; the log names the directory (event.action:replication-replica-set-aside)."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=DataSetAside"
          dashboard: "http://localhost:3000/d/hc-cluster?var-node={{ $labels.node }}"

      - alert: HighErrorRatio
        # The traffic condition keeps one mistyped command on an idle node from counting as 100%.
        expr: node:hypercache_command_error_ratio:rate1m > 0.05 and node:hypercache_commands:rate1m > 1
        # Longer than the rate window, so that the handshakes of a starting application do not fire it.
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Command error ratio on {{ $labels.node }} is {{ $value | humanizePercentage }}"
          description: "More than 5% of commands have failed for two minutes. The Errors dashboard breaks them down by error code, command and client."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=HighErrorRatio"
          dashboard: "http://localhost:3000/d/hc-errors?var-node={{ $labels.node }}"

      - alert: MemoryNearLimit
        # A cache that evicts to stay within the node's limit is full by design.
        expr: |
          node:hypercache_memory_used:ratio > 0.9
          unless on (cluster, node) (
            increase(hypercache_evicted_keys_total[1h]) > 0 and on (cluster, node, store) hypercache_store_limit_bytes == 0
          )
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Memory usage on {{ $labels.node }} is {{ $value | humanizePercentage }} of maxmemory"
          description: "At the limit, stores with an eviction policy evict keys and the others reject writes. Run hypercache diagnose to see what uses the memory, or raise the limit (cache.max_memory, CONFIG SET maxmemory)."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=MemoryNearLimit"
          dashboard: "http://localhost:3000/d/hc-capacity?var-node={{ $labels.node }}"

      - alert: MemoryPressure
        # Level 1 (elevated) is normal for a full cache. From level 2 (high), the node sheds clients and keys.
        expr: hypercache_memory_pressure_level == 2
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Memory pressure on {{ $labels.node }} is high"
          description: "The process is close to its memory limit. It is disconnecting clients that use much memory and evicting keys where the policy allows. Run hypercache diagnose to see what uses the memory, or raise the process limit.{{ with printf `hypercache_finding_active{cluster=%q,kind='memory-pressure',culprit=%q,headline!=''}` $labels.cluster $labels.node | query }} {{ (first .).Labels.headline }} {{ (first .).Labels.remedy }}{{ end }}"
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=MemoryPressure"
          dashboard: "http://localhost:3000/d/hc-capacity?var-node={{ $labels.node }}"

      - alert: MemoryCritical
        expr: hypercache_memory_pressure_level == 3
        for: 10s
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} is out of memory and rejecting writes"
          description: "The process has reached its memory limit. Run hypercache diagnose to see what uses the memory, or raise the container's limit and node.memory_limit.{{ with printf `hypercache_finding_active{cluster=%q,kind='memory-pressure',culprit=%q,headline!=''}` $labels.cluster $labels.node | query }} {{ (first .).Labels.headline }} {{ (first .).Labels.remedy }}{{ end }}"
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=MemoryCritical"
          dashboard: "http://localhost:3000/d/hc-capacity?var-node={{ $labels.node }}"

      - alert: ConnectionsNearLimit
        expr: node:hypercache_connections:ratio > 0.8
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Connections on {{ $labels.node }} are at {{ $value | humanizePercentage }} of maxclients"
          description: "At the limit, new connections are rejected. Run hypercache diagnose to find the source, or raise network.max_connections."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=ConnectionsNearLimit"
          dashboard: "http://localhost:3000/d/hc-capacity?var-node={{ $labels.node }}"

      - alert: CertificateEndsSoon
        expr: hypercache_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "TLS certificate of {{ $labels.node }} expires in {{ $value | humanizeDuration }}"
          description: "After it expires, clients that verify it cannot connect, nor can other nodes if cluster TLS is on. Install a new certificate and send the node SIGHUP."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=CertificateEndsSoon"
          dashboard: "http://localhost:3000/d/hc-errors?var-node={{ $labels.node }}"

      - alert: CertificateEnds
        expr: hypercache_tls_certificate_expiry_timestamp_seconds - time() < 86400
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "TLS certificate of {{ $labels.node }} has expired or expires within a day"
          description: "After it expires, clients that verify it cannot connect, nor can other nodes if cluster TLS is on. Install a new certificate and send the node SIGHUP."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=CertificateEnds"
          dashboard: "http://localhost:3000/d/hc-errors?var-node={{ $labels.node }}"

      - alert: TelemetryDropping
        expr: node:hypercache_telemetry_dropped:rate1m > 0
        # Allows for a trace backend that starts after the node.
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} is dropping {{ printf \"%.1f\" $value }} spans and log lines per second"
          description: "Its traces and logs have gaps; metrics are not affected. The trace backend or the log disk is slow or unavailable."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=TelemetryDropping"
          dashboard: "http://localhost:3000/d/hc-telemetry?var-node={{ $labels.node }}"

      - alert: OtlpExportFailing
        # TelemetryDropping covers spans. The window spans several metric export intervals.
        expr: sum by (cluster, node, signal) (rate(hypercache_telemetry_otlp_items_total{signal!="traces",result!="exported"}[3m])) > 0
        for: 4m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} cannot export {{ $labels.signal }} over OTLP"
          description: "The OTLP receiver is down, slow or rejecting them. The node log has the cause (event.action:telemetry-export-*)."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=OtlpExportFailing"
          dashboard: "http://localhost:3000/d/hc-telemetry?var-node={{ $labels.node }}"

      - alert: WritesRefused
        expr: sum by (cluster, node, store, reason) (rate(hypercache_writes_refused_total[1m])) > 0
        for: 15s
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} is rejecting writes to store {{ $labels.store }} with OOM ({{ $labels.reason }})"
          description: "{{ printf \"%.1f\" $value }} writes per second are rejected because a memory limit is reached. Run hypercache diagnose to see what fills the store, or raise the limit (STORE ALTER, CONFIG SET maxmemory).{{ with printf `hypercache_finding_active{cluster=%q,kind='store-full',store=%q,headline!=''}` $labels.cluster $labels.store | query }} {{ (first .).Labels.headline }} {{ (first .).Labels.remedy }}{{ end }}"
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=WritesRefused"
          dashboard: "http://localhost:3000/d/hc-capacity?var-node={{ $labels.node }}"

      - alert: MemoryReservationsRefused
        expr: sum by (cluster, node, purpose) (rate(hypercache_memory_reservations_refused_total[1m])) > 0
        # Longer than the rate window, so that one oversized request does not fire it.
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} keeps refusing commands for lack of {{ $labels.purpose }} memory"
          description: "They would exceed the process memory limit. Send or fetch less data per command, or raise the limit."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=MemoryReservationsRefused"
          dashboard: "http://localhost:3000/d/hc-errors?var-node={{ $labels.node }}"

      - alert: EvictingYoungKeys
        # 63 s is the bucket bound closest to a minute. Prometheus 3 stores it as 63.0.
        expr: |
          sum by (cluster, node, store) (rate(hypercache_evicted_age_seconds_bucket{le=~"63(\\.0)?"}[1m]))
            / (sum by (cluster, node, store) (rate(hypercache_evicted_age_seconds_count[1m])) > 0) > 0.5
          and sum by (cluster, node, store) (rate(hypercache_evicted_keys_total[1m])) > 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of keys evicted from store {{ $labels.store }} on {{ $labels.node }} are about a minute old or less"
          description: "Keys are evicted before they can be reused. Raise the store's memory limit (STORE ALTER) or write less to it. The MRC command predicts the hit ratio at other sizes."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=EvictingYoungKeys"
          dashboard: "http://localhost:3000/d/hc-effectiveness?var-node={{ $labels.node }}&var-store={{ $labels.store }}"

      - alert: MissesOfEvictedKeys
        expr: |
          sum by (cluster, node, store) (rate(hypercache_store_misses_total{reason="evicted"}[1m]))
            / (sum by (cluster, node, store) (rate(hypercache_store_lookups_total[1m])) > 10) > 0.2
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of lookups in store {{ $labels.store }} on {{ $labels.node }} miss because of eviction"
          description: "More memory would have made these lookups hits. The MRC command predicts the hit ratio at other sizes. If more memory does not help, try another eviction policy."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=MissesOfEvictedKeys"
          dashboard: "http://localhost:3000/d/hc-effectiveness?var-node={{ $labels.node }}&var-store={{ $labels.store }}"

      - alert: FilterLetsThrough
        # Computed from recent counts, because the node's own gauge covers its whole uptime.
        expr: |
          sum by (cluster, node, store) (rate(hypercache_filter_lookups_total{result="false_positive"}[5m]))
            / (sum by (cluster, node, store) (rate(hypercache_filter_lookups_total{result=~"negative|false_positive"}[5m])) > 0)
            > 3 * max by (cluster, node, store) (hypercache_filter_false_positive_ratio{kind="wanted"})
          and sum by (cluster, node, store) (rate(hypercache_filter_lookups_total{result="false_positive"}[5m])) > 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Cuckoo filter false positive rate of store {{ $labels.store }} on {{ $labels.node }} is {{ $value | humanizePercentage }}"
          description: "This is over three times the configured rate. Repeated lookups of a few absent keys can cause it harmlessly. Otherwise, rebuild the filter by turning it off and on (STORE ALTER)."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=FilterLetsThrough"
          dashboard: "http://localhost:3000/d/hc-effectiveness?var-node={{ $labels.node }}&var-store={{ $labels.store }}"

      - alert: QueueStalled
        # The node decides what a stall is, and a muted finding is not active. The delay allows for a slow restart of
        # the workers.
        expr: |
          max by (cluster, store, queue) (hypercache_queue_stalled_seconds) > 0
          and on (cluster, store) hypercache_finding_active{kind="queue-stalled"}
        for: 70s
        labels: { severity: warning }
        annotations:
          summary: "Queue {{ $labels.queue }} in store {{ $labels.store }} has had no consumer for {{ $value | humanizeDuration }}"
          description: "Jobs are waiting, and its consumer has died, hangs or was never started. Run hypercache diagnose for the key and its last consumer.{{ with printf `hypercache_finding_active{cluster=%q,kind='queue-stalled',culprit=%q,headline!=''}` $labels.cluster $labels.queue | query }} {{ (first .).Labels.headline }} {{ (first .).Labels.remedy }}{{ end }}"
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=QueueStalled"
          dashboard: "http://localhost:3000/d/hc-keyspace?var-store={{ $labels.store }}"

      - alert: HotKey
        # The traffic condition ignores quiet stores with few keys. The commands may arrive through any node.
        expr: |
          max by (cluster, node, store) (hypercache_store_hot_keys_ratio{keys="1"}) > 0.5
          and on (cluster, store) sum by (cluster, store) (rate(hypercache_client_latency_seconds_count[1m])) > 1000
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "One hot key gets {{ $value | humanizePercentage }} of the accesses to store {{ $labels.store }} on {{ $labels.node }}"
          description: "These accesses contend for one lock. Find the key with HOTKEYS TOP, then cache it in the clients (CLIENT TRACKING) or split it into several keys."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=HotKey"
          dashboard: "http://localhost:3000/d/hc-effectiveness?var-node={{ $labels.node }}&var-store={{ $labels.store }}"

      - alert: LogFailing
        expr: hypercache_wal_consecutive_failures > 0
        for: 10s
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} cannot write its WAL ({{ $value }} consecutive failures)"
          description: "Stores that use the WAL reject writes with MISCONF. Check whether the data disk is full or unavailable. The node retries automatically and logs the I/O error (event.action:log-failed).{{ with printf `hypercache_finding_active{cluster=%q,kind='wal-failing',culprit=%q,headline!=''}` $labels.cluster $labels.node | query }} {{ (first .).Labels.headline }} {{ (first .).Labels.remedy }}{{ end }}"
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=LogFailing"
          dashboard: "http://localhost:3000/d/hc-persistence?var-node={{ $labels.node }}"

      - alert: LogBroken
        # Writes are still rejected in the mending (recovering) state.
        expr: max by (cluster, node) (hypercache_wal_state{state=~"broken|mending"}) == 1
        for: 5s
        labels: { severity: page }
        annotations:
          summary: "WAL on {{ $labels.node }} is broken; unsynced writes may not be on disk"
          description: "The node rejects writes with MISCONF until it has written new snapshots. If that takes more than a few minutes, snapshots are failing too. Do not restart the node: its memory may hold the only copy of recent writes.{{ with printf `hypercache_finding_active{cluster=%q,kind='wal-failing',culprit=%q,headline!=''}` $labels.cluster $labels.node | query }} {{ (first .).Labels.headline }} {{ (first .).Labels.remedy }}{{ end }}"
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=LogBroken"
          dashboard: "http://localhost:3000/d/hc-persistence?var-node={{ $labels.node }}"

      - alert: LogUnsynced
        # The extra 15 s allow for the age of the last scrape.
        expr: time() - hypercache_wal_unsynced_timestamp_seconds > 5 * hypercache_wal_fsync_interval_seconds + 15
        for: 15s
        labels: { severity: page }
        annotations:
          summary: "WAL fsync on {{ $labels.node }} is {{ $value | humanizeDuration }} behind"
          description: "A machine crash would lose the unsynced writes. The disk is overloaded or not responding; see the WAL fsync latency panel.{{ with printf `hypercache_finding_active{cluster=%q,kind='slow-disk',culprit=%q,headline!=''}` $labels.cluster $labels.node | query }} {{ (first .).Labels.headline }} {{ (first .).Labels.remedy }}{{ end }}"
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=LogUnsynced"
          dashboard: "http://localhost:3000/d/hc-persistence?var-node={{ $labels.node }}"

      - alert: LogNotShortened
        expr: sum by (cluster, node, operation) (increase(hypercache_wal_failures_total{operation=~"rotate|remove"}[5m])) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} cannot {{ $labels.operation }} WAL segments"
          description: "Writes still succeed, but the WAL keeps growing. Check that the node may create and delete files in its data directory."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=LogNotShortened"
          dashboard: "http://localhost:3000/d/hc-persistence?var-node={{ $labels.node }}"

      - alert: SnapshotFailing
        expr: sum by (cluster, node, store) (increase(hypercache_snapshot_failures_total[5m])) > 0
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "Snapshots of store {{ $labels.store }} on {{ $labels.node }} are failing"
          description: "The previous snapshot is kept. Meanwhile the WAL grows, and a snapshot_only store rejects writes. The node log has the cause (event.action:snapshot-failed), often too little disk space."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=SnapshotFailing"
          dashboard: "http://localhost:3000/d/hc-persistence?var-node={{ $labels.node }}"

      - alert: SnapshotTooOld
        # An unchanged store needs no new snapshot.
        expr: |
          time() - hypercache_snapshot_last_success_timestamp_seconds > 3 * hypercache_snapshot_interval_seconds
          and hypercache_snapshot_changes > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Last snapshot of store {{ $labels.store }} on {{ $labels.node }} is {{ $value | humanizeDuration }} old"
          description: "The store has changed, and its snapshot is older than three snapshot intervals. Snapshots are failing or take longer than the interval."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=SnapshotTooOld"
          dashboard: "http://localhost:3000/d/hc-persistence?var-node={{ $labels.node }}"

      - alert: DiskNearlyFull
        # Only for nodes that persist data. A tenth of a large disk can be plenty: a node needs five times its data.
        expr: |
          hypercache_disk_free_bytes / hypercache_disk_size_bytes < 0.1
          and on (cluster, node) (hypercache_wal_size_bytes or hypercache_snapshot_size_bytes)
          and (hypercache_disk_free_bytes < 10 * 2^30 or hypercache_disk_free_bytes < on (cluster, node) group_left () 5 * hypercache_memory_used_bytes)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Data disk on {{ $labels.node }} has only {{ $value | humanizePercentage }} free space"
          description: "When the disk is full, the node rejects writes. Free some space, or move the data directory (node.data_dir) to a larger disk."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=DiskNearlyFull"
          dashboard: "http://localhost:3000/d/hc-persistence?var-node={{ $labels.node }}"

      - alert: DataDamaged
        # The gauge stays set until the next restart, so the alert is limited to the first hour.
        expr: |
          hypercache_recovery_corrupt_regions > 0
          and on (cluster, node) time() - process_start_time_seconds{job="hypercache"} < 3600
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} skipped {{ $value }} corrupt regions of its data files at startup"
          description: "The node runs with recovery: repair and loaded only the intact data. Its log names the files (event.action:recovery-damage-found). Check the disk for faults."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=DataDamaged"
          dashboard: "http://localhost:3000/d/hc-persistence?var-node={{ $labels.node }}"

      - alert: ValueDamaged
        expr: increase(hypercache_store_compression_damaged_total[10m]) > 0
        labels: { severity: page }
        annotations:
          summary: "A value in the store {{ $labels.store }} is damaged in the memory of {{ $labels.node }}"
          description: "A compressed value failed its checksum. Reads of its key fail, and so do snapshots and full syncs from this node, until the key is written again or deleted. The log identifies it (event.action:compression-value-damaged). Test the host's memory.{{ with printf `hypercache_finding_active{cluster=%q,kind='value-damaged',culprit=%q,headline!=''}` $labels.cluster $labels.node | query }} {{ (first .).Labels.headline }} {{ (first .).Labels.remedy }}{{ end }}"
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=ValueDamaged"
          dashboard: "http://localhost:3000/d/hc-capacity?var-node={{ $labels.node }}"

      - alert: FaultInside
        expr: increase(hypercache_panics_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A thread panicked on {{ $labels.node }}"
          description: "A bug ended one connection or task; the node is still running. The log has the source location (event.action:panic-caught). Please report it with that line."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=FaultInside"
          dashboard: "http://localhost:3000/d/hc-errors?var-node={{ $labels.node }}"
