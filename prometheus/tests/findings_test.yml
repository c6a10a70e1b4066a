# promtool test rules prometheus/tests/findings_test.yml
rule_files:
  - ../rules/alerts.yml
  - ../rules/findings.yml

evaluation_interval: 5s

tests:
  - name: a lasting finding alerts by severity, with its headline, actor and remedy; a brief one does not
    interval: 5s
    input_series:
      - { series: 'hypercache_console_info{cluster="c",node="a",url="http://a:9080"}', values: "1x72" }
      - { series: 'hypercache_console_info{cluster="other",node="a",url="http://other:9080"}', values: "1x72" }
      - series: 'hypercache_finding_active{cluster="c",node="a",kind="data-evicted",severity="critical",store="default",culprit="job:\"{{*",headline="importer evicts jobs.",actor="importer",remedy="Protect them."}'
        values: "1x36 stale"
      # The remedy changes while the alert fires.
      - series: 'hypercache_finding_active{cluster="c",node="a",kind="expensive-client",severity="warning",culprit="10.0.0.7",headline="10.0.0.7 sorts.",actor="10.0.0.7",remedy="Wait."}'
        values: "1x20 stale"
      - series: 'hypercache_finding_active{cluster="c",node="a",kind="expensive-client",severity="warning",culprit="10.0.0.7",headline="10.0.0.7 sorts.",actor="10.0.0.7",remedy="Limit it."}'
        values: "_x21 1x15 stale"
      # A node of the previous release exports no texts.
      - { series: 'hypercache_finding_active{cluster="old",node="a",kind="hot-key",severity="warning",store="default"}', values: "1x36 stale" }
      - { series: 'hypercache_finding_active{cluster="c",node="a",kind="slow-disk",severity="critical",culprit="b"}', values: "_x16 1x3 stale" }
    alert_rule_test:
      - eval_time: 2m
        alertname: FindingCritical
        exp_alerts:
          - exp_labels: { severity: page, cluster: c, kind: data-evicted, store: default, culprit: 'job:"{{*' }
            exp_annotations:
              summary: importer evicts jobs.
              description: Protect them.
              actor: importer
              console: &console "http://a:9080/#/incidents"
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=FindingCritical"
              dashboard: &overview http://localhost:3000/d/hc-overview
      - eval_time: 2m
        alertname: FindingWarning
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, kind: expensive-client, culprit: 10.0.0.7 }
            exp_annotations:
              summary: 10.0.0.7 sorts.
              description: Limit it.
              actor: 10.0.0.7
              console: *console
              runbook: &runbook "http://localhost:3000/d/hc-runbooks?var-alert=FindingWarning"
              dashboard: *overview
          - exp_labels: { severity: warning, cluster: old, kind: hot-key, store: default }
            exp_annotations:
              summary: hot-key in old
              description: Run hypercache diagnose for the cause and the next step.
              actor: ""
              console: ""
              runbook: *runbook
              dashboard: *overview
      - { eval_time: 4m30s, alertname: FindingCritical, exp_alerts: [] }
      - { eval_time: 4m30s, alertname: FindingWarning, exp_alerts: [] }

  - name: one alert fires throughout while evaluation moves from node a to b, after a gap, and to c, with an overlap
    interval: 5s
    input_series:
      - { series: 'hypercache_finding_active{cluster="c",node="a",instance="a:9080",kind="data-evicted",severity="critical"}', values: "1x24 stale" }
      - { series: 'hypercache_finding_active{cluster="c",node="b",instance="b:9080",kind="data-evicted",severity="critical"}', values: "_x33 1x20 stale" }
      - { series: 'hypercache_finding_active{cluster="c",node="c",instance="c:9080",kind="data-evicted",severity="critical"}', values: "_x50 1x30" }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="FindingCritical",alertstate="firing"}[4m59s])
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="FindingCritical",alertstate="firing",severity="page",cluster="c",kind="data-evicted"}', value: 60 }

  - name: in cluster a, other alerts page and the findings never do; in b, only the findings show the problem
    interval: 5s
    input_series:
      - { series: 'up{job="hypercache",cluster="a",node="a-2"}', values: "1x12 0x36 1x60" }
      - { series: 'hypercache_writes_refused_total{cluster="a",node="a-1",store="s",reason="store_limit"}', values: "0x12 5+5x35 180x60" }
      - { series: 'hypercache_finding_active{cluster="a",node="a-1",kind="node-missing",severity="critical",culprit="a-2"}', values: "_x12 1x48 stale" }
      - { series: 'hypercache_finding_active{cluster="a",node="a-1",kind="store-full",severity="critical",store="s",culprit="s"}', values: "_x12 1x48 stale" }
      - { series: 'hypercache_finding_active{cluster="a",node="a-1",kind="data-evicted",severity="critical"}', values: "_x20 1x20 stale" }
      - { series: 'up{job="hypercache",cluster="b",node="b-2"}', values: "1x108" }
      - { series: 'hypercache_finding_active{cluster="b",node="b-1",kind="node-missing",severity="critical",culprit="b-2"}', values: "_x12 1x48 stale" }
    promql_expr_test:
      - expr: group by (cluster, alertname, kind) (last_over_time(ALERTS{alertstate="firing"}[9m]))
        eval_time: 9m
        exp_samples:
          - { labels: '{cluster="a",alertname="NodeDown"}', value: 1 }
          - { labels: '{cluster="a",alertname="WritesRefused"}', value: 1 }
          - { labels: '{cluster="a",alertname="FindingCritical",kind="data-evicted"}', value: 1 }
          - { labels: '{cluster="b",alertname="FindingCritical",kind="node-missing"}', value: 1 }

  - name: an alert that takes the place of a finding has its headline and remedy
    interval: 5s
    input_series:
      - { series: 'up{job="hypercache",cluster="c",node="b"}', values: "0x24" }
      - series: 'hypercache_finding_active{cluster="c",node="a",kind="node-missing",severity="critical",culprit="b",headline="b is down.",remedy="Start b."}'
        values: "1x24"
    alert_rule_test:
      - eval_time: 1m
        alertname: NodeDown
        exp_alerts:
          - exp_labels: { severity: page, job: hypercache, cluster: c, node: b }
            exp_annotations:
              summary: b is down or unreachable
              description: >-
                Prometheus has failed to scrape its /metrics for 15 seconds. Check that the process is running (docker compose ps)
                and read the end of its log. Restart it with its existing data directory. b is down. Start b.
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=NodeDown"
              dashboard: "http://localhost:3000/d/hc-cluster?var-node=b"
