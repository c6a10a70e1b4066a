# promtool test rules prometheus/tests/clock_test.yml
rule_files:
  - ../rules/alerts.yml

evaluation_interval: 15s

tests:
  - name: the clock of node-1 is wrong for five minutes, that of node-2 briefly, and node-3 is within its bound
    interval: 15s
    input_series:
      - { series: 'hypercache_cluster_clock_skewed{cluster="c",node="node-1"}', values: "1x20 0x10" }
      - { series: 'hypercache_cluster_clock_offset_seconds{cluster="c",node="node-1"}', values: "-7200x20 0x10" }
      - { series: 'hypercache_cluster_clock_skewed{cluster="c",node="node-2"}', values: "0x6 1 1 0x20" }
      - { series: 'hypercache_cluster_clock_offset_seconds{cluster="c",node="node-2"}', values: "0x6 30 30 0x20" }
      - { series: 'hypercache_cluster_clock_skewed{cluster="c",node="node-3"}', values: "0x30" }
      - { series: 'hypercache_cluster_clock_offset_seconds{cluster="c",node="node-3"}', values: "5x30" }
    alert_rule_test:
      - eval_time: 2m
        alertname: ClockSkewed
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node: node-1 }
            exp_annotations:
              summary: "The clock of node-1 is 2h 0m 0s off the cluster time"
              description: "The node uses the cluster time, and leads only partitions that no other node can. Repair the time synchronization (NTP) of its host. No restart is needed."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=ClockSkewed"
              dashboard: "http://localhost:3000/d/hc-cluster?var-node=node-1"
      - { eval_time: 6m, alertname: ClockSkewed, exp_alerts: [] }
