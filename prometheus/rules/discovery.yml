# Alerts for nodes that Prometheus no longer tries to scrape. A target that leaves service discovery, such as a deleted
# or pending pod, has no `up` series, so NodeDown cannot report it.
# `namespace` separates installations in Kubernetes that have the same `cluster` label.
groups:
  - name: hypercache-discovery
    rules:
      - alert: AllNodesMissing
        # A cluster is remembered for a day. The last line needs no history, but cannot tell clusters apart.
        expr: |
          group by (cluster, namespace) (last_over_time(up{job="hypercache"}[1d]))
          unless on (cluster, namespace) up{job="hypercache"}
          or group by (cluster, namespace) (absent_over_time(up{job="hypercache"}[1d]))
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "Prometheus has no target for {{ or $labels.cluster \"any HyperCache node\" }}"
          description: "The nodes were deleted or cannot be scheduled, or the scrape configuration no longer finds them. No other alert can fire for them meanwhile."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=AllNodesMissing"
          dashboard: "http://localhost:3000/d/hc-overview"

      # Members of the cluster that have no target. Removing a node from the cluster makes it 0 again.
      - record: cluster:hypercache_members_without_target:count
        expr: |
          max by (cluster, namespace) (sum without (standing) (hypercache_cluster_nodes) > 0)
          - count by (cluster, namespace) (up{job="hypercache"})

      # The nodes that had a target in the last day, while other nodes of their cluster still have one.
      - record: node:hypercache_target_lost:info
        expr: |
          group by (cluster, namespace, node) (last_over_time(up{job="hypercache"}[1d]))
          unless on (cluster, namespace, node) up{job="hypercache"}
          and on (cluster, namespace) up{job="hypercache"}

      - alert: NodeMissing
        # The second condition covers a member that Prometheus has never seen, or no longer remembers.
        expr: |
          group by (cluster, namespace, node) (
            node:hypercache_target_lost:info
              unless on (cluster, namespace) cluster:hypercache_members_without_target:count <= 0
            or cluster:hypercache_members_without_target:count > 0
              unless on (cluster, namespace) node:hypercache_target_lost:info
          )
        # Longer than the replacement of a pod in a rolling restart.
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "Prometheus has no target for {{ or $labels.node \"a member\" }} of {{ $labels.cluster }}"
          description: "The node was deleted or cannot be scheduled, or the scrape configuration does not find it. Run hypercache cluster status to see whether it is down. If it is gone for good, run hypercache cluster remove."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=NodeMissing"
          dashboard: "http://localhost:3000/d/hc-cluster"
