# promtool test rules prometheus/tests/backups_test.yml
rule_files:
  - ../rules/backups.yml

evaluation_interval: 1m

tests:
  - name: a cluster that misses two backups alerts until the next one; an isolated node does not
    interval: 1m
    input_series:
      - { series: 'hypercache_backup_age_seconds{cluster="late",node="node-1"}', values: "0+60x40 0+60x10" }
      - { series: 'hypercache_backup_age_limit_seconds{cluster="late",node="node-1"}', values: "1200x51" }
      - { series: 'hypercache_backup_age_seconds{cluster="late",node="node-2"}', values: "0+60x51" }
      - { series: 'hypercache_backup_age_limit_seconds{cluster="late",node="node-2"}', values: "1200x51" }
      - { series: 'hypercache_backup_age_seconds{cluster="split",node="node-1"}', values: "0+60x51" }
      - { series: 'hypercache_backup_age_limit_seconds{cluster="split",node="node-1"}', values: "1200x51" }
      - { series: 'hypercache_backup_age_seconds{cluster="split",node="node-2"}', values: "300x51" }
      - { series: 'hypercache_backup_age_limit_seconds{cluster="split",node="node-2"}', values: "1200x51" }
    alert_rule_test:
      - { eval_time: 24m, alertname: BackupTooOld, exp_alerts: [] }
      - eval_time: 30m
        alertname: BackupTooOld
        exp_alerts:
          - exp_labels: { severity: page, cluster: late }
            exp_annotations:
              summary: "late has had no verified backup for 30m 0s"
              description: "Two scheduled times have passed without a verified backup. Backups are failing, or take longer than their interval. INFO persistence has the last error."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=BackupTooOld"
              dashboard: "http://localhost:3000/d/hc-persistence"
      - { eval_time: 42m, alertname: BackupTooOld, exp_alerts: [] }

  - name: lasting failures of all nodes alert; a short outage and an isolated node do not
    interval: 1m
    input_series:
      - { series: 'hypercache_backup_consecutive_failures{cluster="broken",node="node-1"}', values: "0 4x20 0x5" }
      - { series: 'hypercache_backup_consecutive_failures{cluster="broken",node="node-2"}', values: "0 3x20 0x5" }
      - { series: 'hypercache_backup_consecutive_failures{cluster="brief",node="node-1"}', values: "0x10 5x10 0x5" }
      - { series: 'hypercache_backup_consecutive_failures{cluster="split",node="node-1"}', values: "9x27" }
      - { series: 'hypercache_backup_consecutive_failures{cluster="split",node="node-2"}', values: "0x27" }
    alert_rule_test:
      - { eval_time: 14m, alertname: BackupFailing, exp_alerts: [] }
      - eval_time: 20m
        alertname: BackupFailing
        exp_alerts:
          - exp_labels: { severity: warning, cluster: broken }
            exp_annotations:
              summary: "Scheduled backups of broken have failed 7 times in a row"
              description: "No node can write a backup. The existing archives are kept. The node log has the cause (event.action:scheduled-backup-failed), often wrong credentials or a full destination."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=BackupFailing"
              dashboard: "http://localhost:3000/d/hc-persistence"
      - { eval_time: 24m, alertname: BackupFailing, exp_alerts: [] }

  - name: an archive is missing
    interval: 1m
    input_series:
      - { series: 'hypercache_backup_missing_archives_total{cluster="prod",node="node-1"}', values: "0x70 2x80" }
      - { series: 'hypercache_backup_missing_archives_total{cluster="prod",node="node-2"}', values: "0x150" }
    alert_rule_test:
      - { eval_time: 69m, alertname: BackupMissing, exp_alerts: [] }
      - eval_time: 75m
        alertname: BackupMissing
        exp_alerts:
          - exp_labels: { severity: warning, cluster: prod, node: node-1 }
            exp_annotations:
              summary: "node-1 found 2 backup archives missing"
              description: "Something other than retention has deleted verified archives. The node log names them (event.action:scheduled-backup-missing)."
              runbook: "http://localhost:3000/d/hc-runbooks?var-alert=BackupMissing"
              dashboard: "http://localhost:3000/d/hc-persistence"
      - { eval_time: 140m, alertname: BackupMissing, exp_alerts: [] }
