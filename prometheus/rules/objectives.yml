# Service level objectives (SLOs) and multiwindow burn rate alerts (Site Reliability Workbook, chapter 5).
#   availability: 99.9% of commands do not fail with a server-side error
#   latency:      99% of commands complete within 5 ms, including forwarding, fsync and replica acknowledgement
# The time that a command such as BLPOP spends blocked does not count as latency.
groups:
  - name: hypercache-objectives
    rules:
      - record: slo:hypercache_budget:ratio
        expr: vector(0.001)
        labels: { slo: availability }
      - record: slo:hypercache_budget:ratio
        expr: vector(0.01)
        labels: { slo: latency }

      - record: cluster:hypercache_slo_commands:rate5m
        expr: sum by (cluster) (rate(hypercache_client_latency_seconds_count[5m]))
        labels: { slo: availability }
      - record: cluster:hypercache_slo_commands:rate5m
        expr: sum by (cluster) (rate(hypercache_client_latency_seconds_count[5m]))
        labels: { slo: latency }

      # The node decides whose fault an error is, because one error code can have either cause.
      - record: cluster:hypercache_slo_bad_commands:rate5m
        expr: sum by (cluster) (rate(hypercache_errors_total{fault="server"}[5m]))
        labels: { slo: availability }
      - record: cluster:hypercache_slo_bad_commands:rate5m
        expr: |
          sum by (cluster) (rate(hypercache_client_latency_seconds_count[5m]))
            - sum by (cluster) (rate(hypercache_client_latency_seconds_bucket{le="0.005"}[5m]))
        labels: { slo: latency }

      # Longer windows average both rates before dividing, so a busy hour weighs more than a quiet one.
      - record: cluster:hypercache_slo_bad_commands:ratio_rate5m
        expr: cluster:hypercache_slo_bad_commands:rate5m / (cluster:hypercache_slo_commands:rate5m > 0)
      - record: cluster:hypercache_slo_bad_commands:ratio_rate1h
        expr: |
          avg_over_time(cluster:hypercache_slo_bad_commands:rate5m[1h])
            / (avg_over_time(cluster:hypercache_slo_commands:rate5m[1h]) > 0)
      - record: cluster:hypercache_slo_bad_commands:ratio_rate6h
        expr: |
          avg_over_time(cluster:hypercache_slo_bad_commands:rate5m[6h])
            / (avg_over_time(cluster:hypercache_slo_commands:rate5m[6h]) > 0)
      - record: cluster:hypercache_slo_bad_commands:ratio_rate3d
        expr: |
          avg_over_time(cluster:hypercache_slo_bad_commands:rate5m[3d])
            / (avg_over_time(cluster:hypercache_slo_commands:rate5m[3d]) > 0)

      # Those ratios exaggerate one burst, such as a preload, if the rest of the window has little traffic or
      # predates Prometheus. In the following means, every minute of the whole window weighs the same, and a minute
      # with at most one command per second, or without data, counts as good.
      - record: cluster:hypercache_slo_bad_commands:ratio_rate2m
        expr: |
          sum by (cluster) (rate(hypercache_errors_total{fault="server"}[2m]))
            / (sum by (cluster) (rate(hypercache_client_latency_seconds_count[2m])) > 1)
          or 0 * group by (cluster) (hypercache_client_latency_seconds_count)
        labels: { slo: availability }
      - record: cluster:hypercache_slo_bad_commands:ratio_rate2m
        expr: |
          1 - sum by (cluster) (rate(hypercache_client_latency_seconds_bucket{le="0.005"}[2m]))
            / (sum by (cluster) (rate(hypercache_client_latency_seconds_count[2m])) > 1)
          or 0 * group by (cluster) (hypercache_client_latency_seconds_count)
        labels: { slo: latency }
      # The subquery counts the rule evaluations in an hour.
      - record: cluster:hypercache_slo_bad_commands:ratio_mean1h
        expr: sum_over_time(cluster:hypercache_slo_bad_commands:ratio_rate2m[1h]) / scalar(count_over_time(vector(1)[1h:]))
      - record: cluster:hypercache_slo_bad_commands:ratio_mean6h
        expr: sum_over_time(cluster:hypercache_slo_bad_commands:ratio_rate2m[6h]) / scalar(count_over_time(vector(1)[1h:])) / 6
      - record: cluster:hypercache_slo_bad_commands:ratio_mean3d
        expr: sum_over_time(cluster:hypercache_slo_bad_commands:ratio_rate2m[3d]) / scalar(count_over_time(vector(1)[1h:])) / 72

      # The short windows require the problem to last, and let an alert resolve quickly. A burst of under a minute
      # leaves the 2m ratio before three minutes have passed. The offsets wait until the windows are filled.
      - record: cluster:hypercache_slo_bad_commands:ratio_min3m
        expr: |
          min_over_time(cluster:hypercache_slo_bad_commands:ratio_rate2m[3m])
          and cluster:hypercache_slo_bad_commands:ratio_rate2m offset 3m
      - record: cluster:hypercache_slo_bad_commands:ratio_median30m
        expr: |
          quantile_over_time(0.5, cluster:hypercache_slo_bad_commands:ratio_rate2m[30m])
          and cluster:hypercache_slo_bad_commands:ratio_rate2m offset 30m

      # Fires at 2% of the monthly budget in one hour, or 5% in six.
      - alert: CommandsFail
        expr: |
          (
            cluster:hypercache_slo_bad_commands:ratio_rate1h{slo="availability"} > 0.0144
              and cluster:hypercache_slo_bad_commands:ratio_mean1h{slo="availability"} > 0.0144
              and cluster:hypercache_slo_bad_commands:ratio_min3m{slo="availability"} > 0.0144
            or cluster:hypercache_slo_bad_commands:ratio_rate6h{slo="availability"} > 0.006
              and cluster:hypercache_slo_bad_commands:ratio_mean6h{slo="availability"} > 0.006
              and cluster:hypercache_slo_bad_commands:ratio_median30m{slo="availability"} > 0.006
          )
          and cluster:hypercache_slo_commands:rate5m > 1
        labels: { severity: page }
        annotations:
          summary: "{{ $value | humanizePercentage }} of commands in {{ $labels.cluster }} fail with server-side errors"
          description: "The availability error budget is burning fast. The error code gives the cause: OOM (memory limit), MISCONF (disk), CLUSTERDOWN (no leader or no quorum), BUSY (script or overload), LOADING (startup), ERR (another node did not respond)."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=CommandsFail"
          dashboard: "http://localhost:3000/d/hc-errors"

      - alert: CommandsSlow
        expr: |
          (
            cluster:hypercache_slo_bad_commands:ratio_rate1h{slo="latency"} > 0.144
              and cluster:hypercache_slo_bad_commands:ratio_mean1h{slo="latency"} > 0.144
              and cluster:hypercache_slo_bad_commands:ratio_min3m{slo="latency"} > 0.144
            or cluster:hypercache_slo_bad_commands:ratio_rate6h{slo="latency"} > 0.06
              and cluster:hypercache_slo_bad_commands:ratio_mean6h{slo="latency"} > 0.06
              and cluster:hypercache_slo_bad_commands:ratio_median30m{slo="latency"} > 0.06
          )
          and cluster:hypercache_slo_commands:rate5m > 1
        labels: { severity: page }
        annotations:
          summary: "High latency in {{ $labels.cluster }}: {{ $value | humanizePercentage }} of commands take over 5 ms"
          description: "The latency error budget is burning fast. Run hypercache diagnose to find a slow client, script, disk or replica. Otherwise, the panel Where the time went shows the cause."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=CommandsSlow"
          dashboard: "http://localhost:3000/d/hc-performance"

      # Fires at 10% of the monthly budget in three days. This is a warning, not a page.
      - alert: BudgetShrinks
        expr: |
          (
            cluster:hypercache_slo_bad_commands:ratio_rate3d > on (slo) group_left () slo:hypercache_budget:ratio
              and cluster:hypercache_slo_bad_commands:ratio_mean3d > on (slo) group_left () slo:hypercache_budget:ratio
              and cluster:hypercache_slo_bad_commands:ratio_rate6h > on (slo) group_left () slo:hypercache_budget:ratio
          )
          and cluster:hypercache_slo_commands:rate5m > 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.cluster }} is on course to miss its {{ $labels.slo }} SLO"
          description: "{{ $value | humanizePercentage }} of commands missed the objective over the last three days, which exceeds the error budget. Check whether this coincides with backups, batch jobs or deployments."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=BudgetShrinks"
          dashboard: "http://localhost:3000/d/hc-errors"
