# promtool test rules prometheus/tests/discovery_test.yml
rule_files:
  - ../rules/discovery.yml
  - ../rules/findings.yml

evaluation_interval: 1m

tests:
  - name: the only cluster vanishes, and the alert outlasts the day for which it is remembered
    interval: 1m
    input_series:
      - { series: 'up{job="hypercache",cluster="c",node="a"}', values: "1x4 stale" }
      - { series: 'up{job="hypercache",cluster="c",node="b"}', values: "1x4 stale" }
      - { series: 'up{job="tempo"}', values: "1x20" }
    alert_rule_test:
      - { eval_time: 6m, alertname: AllNodesMissing, exp_alerts: [] }
      - { eval_time: 10m, alertname: NodeMissing, exp_alerts: [] }
      - eval_time: 7m
        alertname: AllNodesMissing
        exp_alerts:
          - exp_labels: { severity: page, cluster: c }
            exp_annotations:
              summary: "Prometheus has no target for c"
              <<: &all
                description: "The nodes were deleted or cannot be scheduled, or the scrape configuration no longer finds them. No other alert can fire for them meanwhile."
                runbook: "http://localhost:3000/d/hc-runbooks?var-alert=AllNodesMissing"
                dashboard: "http://localhost:3000/d/hc-overview"
      - eval_time: 24h10m
        alertname: AllNodesMissing
        exp_alerts: &any
          - exp_labels: { severity: page }
            exp_annotations: { <<: *all, summary: "Prometheus has no target for any HyperCache node" }

  - name: no node was ever found
    interval: 1m
    input_series:
      - { series: 'up{job="tempo"}', values: "1x20" }
    alert_rule_test:
      - { eval_time: 2m, alertname: AllNodesMissing, exp_alerts: *any }

  - name: of several installations, only those that vanish alert, and only until they return
    interval: 1m
    input_series:
      - { series: 'up{job="hypercache",cluster="c",namespace="stays",node="a"}', values: "1x20" }
      - { series: 'up{job="hypercache",cluster="c",namespace="goes",node="a"}', values: "1x4 stale" }
      - { series: 'up{job="hypercache",cluster="d",namespace="stays",node="a"}', values: "1x4 stale _x6 1x8" }
      - { series: 'up{job="hypercache",cluster="down",node="a"}', values: "1x4 0x15" }
    promql_expr_test:
      - expr: &firing group by (alertname, cluster, namespace, node) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="AllNodesMissing",cluster="c",namespace="goes"}', value: 1 }
          - { labels: '{alertname="AllNodesMissing",cluster="d",namespace="stays"}', value: 1 }
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="AllNodesMissing",cluster="c",namespace="goes"}', value: 1 }

  - name: one member vanishes, and alerts once, until it is removed from the cluster
    interval: 1m
    input_series:
      - { series: 'up{job="hypercache",cluster="c",node="a"}', values: "1x20" }
      - { series: 'up{job="hypercache",cluster="c",node="b"}', values: "1x4 stale" }
      - { series: 'hypercache_cluster_nodes{cluster="c",node="a",standing="up"}', values: "2x4 1x15" }
      - { series: 'hypercache_cluster_nodes{cluster="c",node="a",standing="down"}', values: "0x4 1x9 0x5" }
      - { series: 'hypercache_finding_active{cluster="c",node="a",kind="node-missing",severity="critical",culprit="b"}', values: "_x5 1x9 stale" }
    alert_rule_test:
      - eval_time: 7m
        alertname: NodeMissing
        exp_alerts:
          - exp_labels: { severity: page, cluster: c, node: b }
            exp_annotations:
              summary: "Prometheus has no target for b of c"
              <<: &one
                description: "The node was deleted or cannot be scheduled, or the scrape configuration does not find it. Run hypercache cluster status to see whether it is down. If it is gone for good, run hypercache cluster remove."
                runbook: "http://localhost:3000/d/hc-runbooks?var-alert=NodeMissing"
                dashboard: "http://localhost:3000/d/hc-cluster"
      - { eval_time: 15m, alertname: NodeMissing, exp_alerts: [] }
    promql_expr_test:
      - expr: &fired group by (alertname, cluster, node) (last_over_time(ALERTS{alertstate="firing"}[1d]))
        eval_time: 20m
        exp_samples: [{ labels: '{alertname="NodeMissing",cluster="c",node="b"}', value: 1 }]

  - name: a member was never found; one of two standalone nodes vanishes
    interval: 1m
    input_series:
      - { series: 'up{job="hypercache",cluster="c",node="a"}', values: "1x10" }
      - { series: 'hypercache_cluster_nodes{cluster="c",node="a",standing="up"}', values: "2x10" }
      - { series: 'up{job="hypercache",cluster="c2",node="a"}', values: "1x10" }
      - { series: 'up{job="hypercache",cluster="c2",node="b"}', values: "1x4 stale" }
    alert_rule_test:
      - eval_time: 10m
        alertname: NodeMissing
        exp_alerts:
          - exp_labels: { severity: page, cluster: c }
            exp_annotations: { <<: *one, summary: "Prometheus has no target for a member of c" }
          - exp_labels: { severity: page, cluster: c2, node: b }
            exp_annotations: { <<: *one, summary: "Prometheus has no target for b of c2" }

  - name: pods that return with new addresses, a new member and a planned removal do not alert
    interval: 1m
    input_series:
      - { series: 'up{job="hypercache",cluster="c",node="a",instance="old"}', values: "1x4 stale" }
      - { series: 'up{job="hypercache",cluster="c",node="a",instance="new"}', values: "_x6 1x24" }
      - { series: 'up{job="hypercache",cluster="c",node="b"}', values: "1x30" }
      - { series: 'up{job="hypercache",cluster="c",node="c"}', values: "_x11 1x8 stale" }
      - { series: 'hypercache_cluster_nodes{cluster="c",node="b",standing="up"}', values: "2x9 3x10 2x9" }
      - { series: 'up{job="hypercache",cluster="standalone",node="a",instance="old"}', values: "1x4 stale" }
      - { series: 'up{job="hypercache",cluster="standalone",node="a",instance="new"}', values: "_x6 1x24" }
    promql_expr_test:
      - { expr: *fired, eval_time: 30m, exp_samples: [] }
