# Scrapes the nodes and the monitoring stack. Works with Prometheus 2 and 3.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

storage:
  exemplars:
    max_exemplars: 200000

# start.sh provides /tmp/rules and /tmp/password.
rule_files: ["/tmp/rules/*.yml"]

# Alertmanager is found only while the `alerts` compose profile is running.
alerting:
  alertmanagers:
    - dns_sd_configs:
        - { names: [alertmanager], type: A, port: 9093, refresh_interval: 30s }

scrape_configs:
  - job_name: hypercache
    # Without a user name, this is the default user. A node that has no password ignores it.
    basic_auth: { password_file: /tmp/password }
    static_configs:
      - { targets: ["node-1:9080"], labels: { cluster: hypercache, node: node-1 } }
      - { targets: ["node-2:9080"], labels: { cluster: hypercache, node: node-2 } }
      - { targets: ["node-3:9080"], labels: { cluster: hypercache, node: node-3 } }

  # DNS discovery finds every running load generator; there may be none.
  - job_name: loadgen
    dns_sd_configs:
      - { names: [loadgen], type: A, port: 9100, refresh_interval: 5s }

  - job_name: prometheus
    static_configs:
      - targets: ["localhost:9090"]

  - job_name: tempo
    static_configs:
      - targets: ["tempo:3200"]

  - job_name: grafana
    static_configs:
      - targets: ["grafana:3000"]
