# promtool test rules prometheus/tests/memory_test.yml
rule_files:
  - ../rules/alerts.yml

evaluation_interval: 15s

tests:
  - name: cluster a lacks memory for five minutes, and b only during a restart
    interval: 15s
    input_series:
      - { series: 'hypercache_cluster_memory_missing_bytes{cluster="a",node="node-1"}', values: "0 100663296x20 0x10" }
      - { series: 'hypercache_cluster_memory_missing_bytes{cluster="a",node="node-2"}', values: "0 100663296x20 0x10" }
      - { series: 'hypercache_cluster_memory_missing_bytes{cluster="b",node="node-1"}', values: "0x8 100663296x4 0x20" }
    alert_rule_test:
      - eval_time: 3m
        alertname: ReplicaMemoryMissing
        exp_alerts:
          - exp_labels: { severity: warning, cluster: a }
            exp_annotations:
              summary: "a needs 96MiB more memory for its replicas"
              description: "Some partitions stay under-replicated because their replicas fit on no node. Start any node that is down, add a node, or raise the memory limits. The cluster then places the replicas automatically."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=ReplicaMemoryMissing"
              dashboard: http://localhost:3000/d/hc-capacity
      - { eval_time: 6m, alertname: ReplicaMemoryMissing, exp_alerts: [] }

  - name: node-1 keeps refusing replies, and node-2 refuses one
    interval: 15s
    input_series:
      - { series: 'hypercache_memory_reservations_refused_total{cluster="a",node="node-1",purpose="reply"}', values: "0+1x20" }
      - { series: 'hypercache_memory_reservations_refused_total{cluster="a",node="node-2",purpose="reply"}', values: "0x9 1x10" }
    alert_rule_test:
      - eval_time: 3m
        alertname: MemoryReservationsRefused
        exp_alerts:
          - exp_labels: { severity: warning, cluster: a, node: node-1, purpose: reply }
            exp_annotations:
              summary: "node-1 keeps refusing commands for lack of reply memory"
              description: "They would exceed the process memory limit. Send or fetch less data per command, or raise the limit."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=MemoryReservationsRefused"
              dashboard: http://localhost:3000/d/hc-errors?var-node=node-1
