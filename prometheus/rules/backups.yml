# Alerts on scheduled backups. A node without backup.schedule has none of these series.
groups:
  - name: hypercache-backups
    rules:
      - alert: BackupTooOld
        # Every node reports the last backup of the whole cluster, but an isolated node reports a stale one.
        expr: |
          min by (cluster) (hypercache_backup_age_seconds)
          unless on (cluster) hypercache_backup_age_seconds <= hypercache_backup_age_limit_seconds
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.cluster }} has had no verified backup for {{ $value | humanizeDuration }}"
          description: "Two scheduled times have passed without a verified backup. Backups are failing, or take longer than their interval. INFO persistence has the last error."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=BackupTooOld"
          dashboard: "http://localhost:3000/d/hc-persistence"

      - alert: BackupFailing
        # A success on any node resets the count of every node.
        expr: sum by (cluster) (hypercache_backup_consecutive_failures) > 0 and on (cluster) min by (cluster) (hypercache_backup_consecutive_failures) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Scheduled backups of {{ $labels.cluster }} have failed {{ $value }} times in a row"
          description: "No node can write a backup. The existing archives are kept. The node log has the cause (event.action:scheduled-backup-failed), often wrong credentials or a full destination."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=BackupFailing"
          dashboard: "http://localhost:3000/d/hc-persistence"

      - alert: BackupMissing
        # A node that finds it at startup has counted it before the first scrape.
        expr: |
          hypercache_backup_missing_archives_total > 0
          and on (cluster, node) time() - process_start_time_seconds{job="hypercache"} < 3600
          or round(increase(hypercache_backup_missing_archives_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} found {{ $value }} backup archives missing"
          description: "Something other than retention has deleted verified archives. The node log names them (event.action:scheduled-backup-missing)."
          runbook: "http://localhost:3000/d/hc-runbooks?var-alert=BackupMissing"
          dashboard: "http://localhost:3000/d/hc-persistence"
