# Alerts for the findings of DIAGNOSE. keep_firing_for requires Prometheus 2.42 or later.
groups:
  - name: hypercache-findings
    rules:
      # Kinds of finding that another alert already reports. Prometheus inhibits them, not Alertmanager: a finding
      # can outlast that alert by five minutes, and Alertmanager would page for it when the alert resolved.
      - record: cluster:hypercache_finding_covered:info
        expr: group by (cluster) (last_over_time(ALERTS{alertname=~"NodeDown|NodeMissing"}[6m]))
        labels: { kind: node-missing }
      - record: cluster:hypercache_finding_covered:info
        expr: group by (cluster) (last_over_time(ALERTS{alertname=~"NodeDown|NodeMissing|NoLeader"}[6m]))
        labels: { kind: redundancy-lost }
      - record: cluster:hypercache_finding_covered:info
        expr: group by (cluster) (last_over_time(ALERTS{alertname="NoLeader"}[6m]))
        labels: { kind: cluster-fault }
      - record: cluster:hypercache_finding_covered:info
        expr: group by (cluster) (last_over_time(ALERTS{alertname="WritesRefused"}[6m]))
        labels: { kind: store-full }
      - record: cluster:hypercache_finding_covered:info
        expr: group by (cluster) (last_over_time(ALERTS{alertname=~"MemoryPressure|MemoryCritical"}[6m]))
        labels: { kind: memory-pressure }
      - record: cluster:hypercache_finding_covered:info
        expr: group by (cluster) (last_over_time(ALERTS{alertname=~"LogFailing|LogBroken"}[6m]))
        labels: { kind: wal-failing }
      - record: cluster:hypercache_finding_covered:info
        expr: group by (cluster) (last_over_time(ALERTS{alertname="LogUnsynced"}[6m]))
        labels: { kind: slow-disk }
      - record: cluster:hypercache_finding_covered:info
        expr: group by (cluster) (last_over_time(ALERTS{alertname="QueueStalled"}[6m]))
        labels: { kind: queue-stalled }
      - record: cluster:hypercache_finding_covered:info
        expr: group by (cluster) (last_over_time(ALERTS{alertname="ValueDamaged"}[6m]))
        labels: { kind: value-damaged }

      # One node evaluates the findings. Dropping its labels, and keep_firing_for, carry an alert across a failover.
      - alert: FindingCritical
        expr: |
          group by (cluster, kind, store, culprit) (hypercache_finding_active{severity="critical"} > 0)
          unless on (cluster, kind) cluster:hypercache_finding_covered:info
        for: 30s
        keep_firing_for: 1m
        labels: { severity: page }
        annotations:
          # As labels, these texts would start a new alert whenever they change.
          summary: &headline >-
            {{ $found := printf "hypercache_finding_active{cluster=%q,kind=%q,store=%q,culprit=%q}" $labels.cluster $labels.kind $labels.store $labels.culprit | query | first -}}
            {{ or ($found | label "headline") (printf "%s in %s" $labels.kind $labels.cluster) }}
          description: &remedy >-
            {{ $found := printf "hypercache_finding_active{cluster=%q,kind=%q,store=%q,culprit=%q}" $labels.cluster $labels.kind $labels.store $labels.culprit | query | first -}}
            {{ or ($found | label "remedy") "Run hypercache diagnose for the cause and the next step." }}
          actor: &actor >-
            {{ printf "hypercache_finding_active{cluster=%q,kind=%q,store=%q,culprit=%q}" $labels.cluster $labels.kind $labels.store $labels.culprit | query | first | label "actor" }}
          console: &console >-
            {{ with printf "hypercache_console_info{cluster=%q}" $labels.cluster | query | sortByLabel "node" }}{{ . | first | label "url" }}/#/incidents{{ end }}
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=FindingCritical"
          dashboard: "http://localhost:3000/d/hc-overview"

      - alert: FindingWarning
        expr: |
          group by (cluster, kind, store, culprit) (hypercache_finding_active{severity="warning"} > 0)
          unless on (cluster, kind) cluster:hypercache_finding_covered:info
        for: 1m
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: *headline
          description: *remedy
          actor: *actor
          console: *console
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=FindingWarning"
          dashboard: "http://localhost:3000/d/hc-overview"
