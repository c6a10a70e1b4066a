# Routes alerts. Start it with: docker compose --profile alerts up -d alertmanager
# Until you configure the receivers below, alerts are only listed at http://localhost:9093
# (ALERTMANAGER_PORT in .env).
route:
  receiver: warnings
  group_by: [cluster, alertname]
  group_wait: 10s
  group_interval: 1m
  repeat_interval: 4h
  routes:
    - receiver: pages
      matchers: ['severity="page"']

inhibit_rules:
  # While a node is down, mute its other alerts.
  - source_matchers: ['alertname="NodeDown"']
    target_matchers: ['alertname!="NodeDown"']
    equal: [cluster, node]
  # These findings alert earlier than the alerts for the same problem, and name the culprit.
  - source_matchers: ['kind="queue-stalled"']
    target_matchers: ['alertname="QueueStalled"']
    equal: [cluster, store]
  - source_matchers: ['kind="hot-key"']
    target_matchers: ['alertname="HotKey"']
    equal: [cluster, store]

# Add webhook_configs: [{ url: "http://…" }], email_configs or slack_configs to each receiver.
receivers:
  - name: pages
  - name: warnings
