# promtool test rules prometheus/tests/objectives_test.yml
rule_files:
  - ../rules/objectives.yml

evaluation_interval: 1m

tests:
  - name: server-side ERR replies in cluster a alert; client-side ones in b and low traffic in c do not
    interval: 1m
    input_series:
      - { series: 'hypercache_client_latency_seconds_count{cluster="a",node="node-1"}', values: "0+6000x180" }
      - { series: 'hypercache_errors_total{cluster="a",node="node-1",error_type="ERR",fault="server"}', values: "0x60 0+600x70 42000x50" }
      - { series: 'hypercache_client_latency_seconds_count{cluster="b",node="node-1"}', values: "0+6000x180" }
      - { series: 'hypercache_errors_total{cluster="b",node="node-1",error_type="ERR",fault="client"}', values: "0+3000x180" }
      - { series: 'hypercache_errors_total{cluster="b",node="node-1",error_type="ERR",fault="server"}', values: "0x180" }
      - { series: 'hypercache_client_latency_seconds_count{cluster="c",node="node-1"}', values: "0+6x180" }
      - { series: 'hypercache_errors_total{cluster="c",node="node-1",error_type="ERR",fault="server"}', values: "0+6x180" }
    promql_expr_test:
      - expr: cluster:hypercache_slo_bad_commands:ratio_rate5m{slo="availability",cluster!="c"}
        eval_time: 75m
        exp_samples:
          - { labels: 'cluster:hypercache_slo_bad_commands:ratio_rate5m{cluster="a",slo="availability"}', value: 0.1 }
          - { labels: 'cluster:hypercache_slo_bad_commands:ratio_rate5m{cluster="b",slo="availability"}', value: 0 }
      - expr: count by (cluster) (ALERTS{alertname="CommandsFail",alertstate="firing"})
        eval_time: 80m
        exp_samples:
          - { labels: '{cluster="a"}', value: 1 }
    alert_rule_test:
      - { eval_time: 1h, alertname: CommandsFail, exp_alerts: [] }
      # The error rate is constant over the whole 1h window here. Before that, the percentage depends
      # on the version: Prometheus 2 includes the sample at the start of a range, and 3 does not.
      - eval_time: 130m
        alertname: CommandsFail
        exp_alerts:
          - exp_labels: { severity: page, cluster: a, slo: availability }
            exp_annotations:
              summary: "10% of commands in a fail with server-side errors"
              description: "The availability error budget is burning fast. The error code gives the cause: OOM (memory limit), MISCONF (disk), CLUSTERDOWN (no leader or no quorum), BUSY (script or overload), LOADING (startup), ERR (another node did not respond)."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=CommandsFail"
              dashboard: http://localhost:3000/d/hc-errors
      # The 1h window is still over the threshold, but the short windows have recovered.
      - { eval_time: 170m, alertname: CommandsFail, exp_alerts: [] }

  - name: 20% of commands are slow in cluster a, and 1% in b
    interval: 1m
    input_series:
      - { series: 'hypercache_client_latency_seconds_count{cluster="a",node="node-1"}', values: "0+6000x90" }
      - { series: 'hypercache_client_latency_seconds_bucket{cluster="a",node="node-1",le="0.005"}', values: "0+4800x90" }
      - { series: 'hypercache_client_latency_seconds_bucket{cluster="a",node="node-1",le="0.01"}', values: "0+6000x90" }
      - { series: 'hypercache_client_latency_seconds_count{cluster="b",node="node-1"}', values: "0+6000x90" }
      - { series: 'hypercache_client_latency_seconds_bucket{cluster="b",node="node-1",le="0.005"}', values: "0+5940x90" }
    alert_rule_test:
      # At 20%, it takes 43 minutes to use 2% of the monthly budget.
      - { eval_time: 40m, alertname: CommandsSlow, exp_alerts: [] }
      - eval_time: 50m
        alertname: CommandsSlow
        exp_alerts:
          - exp_labels: { severity: page, cluster: a, slo: latency }
            exp_annotations:
              summary: "High latency in a: 20% of commands take over 5 ms"
              description: "The latency error budget is burning fast. Run hypercache diagnose to find a slow client, script, disk or replica. Otherwise, the panel Where the time went shows the cause."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=CommandsSlow"
              dashboard: http://localhost:3000/d/hc-performance
      - { eval_time: 50m, alertname: BudgetShrinks, exp_alerts: [] }

  - name: cluster a stays over its error budget, and b stays under it
    interval: 1m
    input_series:
      - { series: 'hypercache_client_latency_seconds_count{cluster="a",node="node-1"}', values: "0+100000x1000" }
      - { series: 'hypercache_errors_total{cluster="a",node="node-1",error_type="LOADING",fault="server"}', values: "0+500x1000" }
      - { series: 'hypercache_client_latency_seconds_count{cluster="b",node="node-1"}', values: "0+100000x1000" }
      - { series: 'hypercache_errors_total{cluster="b",node="node-1",error_type="LOADING",fault="server"}', values: "0+50x1000" }
    alert_rule_test:
      # At 0.5%, it takes 14.4 hours to use 10% of the monthly budget.
      - { eval_time: 14h, alertname: BudgetShrinks, exp_alerts: [] }
      - eval_time: 16h
        alertname: BudgetShrinks
        exp_alerts:
          - exp_labels: { severity: warning, cluster: a, slo: availability }
            exp_annotations:
              summary: "a is on course to miss its availability SLO"
              description: "0.5% of commands missed the objective over the last three days, which exceeds the error budget. Check whether this coincides with backups, batch jobs or deployments."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=BudgetShrinks"
              dashboard: http://localhost:3000/d/hc-errors
      - { eval_time: 16h, alertname: CommandsFail, exp_alerts: [] }
