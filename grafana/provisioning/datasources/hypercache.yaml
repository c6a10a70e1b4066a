# The three data sources and the links between them. Dashboards, alerts and links refer to the UIDs.
# Dollar signs are doubled because Grafana expands environment variables in this file.
apiVersion: 1
prune: true

datasources:
  - name: Prometheus
    uid: prometheus
    type: prometheus
    access: proxy
    url: http://prometheus:9090
    isDefault: true
    jsonData:
      httpMethod: POST
      timeInterval: 5s
      # Links an exemplar on a latency panel to its trace.
      exemplarTraceIdDestinations:
        - { name: trace_id, datasourceUid: tempo }

  - name: Tempo
    uid: tempo
    type: tempo
    access: proxy
    url: http://tempo:3200
    jsonData:
      # Links a span to the log lines of its trace. The default query would search for the ID as
      # free text.
      tracesToLogsV2:
        datasourceUid: elasticsearch
        spanStartTimeShift: "-1m"
        spanEndTimeShift: "1m"
        customQuery: true
        query: 'trace.id:"$${__trace.traceId}"'
      # Links a span to the metrics of its command and node.
      tracesToMetrics:
        datasourceUid: prometheus
        spanStartTimeShift: "-10m"
        spanEndTimeShift: "10m"
        tags:
          - { key: db.operation.name, value: command }
          - { key: service.node.name, value: node }
        queries:
          - name: p99 latency of this command
            query: histogram_quantile(0.99, sum by (le, node) (rate(hypercache_command_duration_seconds_bucket{$$__tags}[1m])))
          - name: Rate of this command
            query: sum by (node, outcome) (rate(hypercache_command_duration_seconds_count{$$__tags}[1m]))
      serviceMap: { datasourceUid: prometheus }
      nodeGraph: { enabled: true }
      # A streamed search starts with an empty result, so the trace tables would show "No data" at each refresh.
      streamingEnabled: { search: false, metrics: false }

  - name: Elasticsearch
    uid: elasticsearch
    type: elasticsearch
    access: proxy
    url: http://elasticsearch:9200
    jsonData:
      index: logs-hypercache.*
      timeField: "@timestamp"
      logMessageField: message
      logLevelField: log.level
      maxConcurrentShardRequests: 5
      # Links a log line to its trace.
      dataLinks:
        - { field: trace.id, datasourceUid: tempo, url: "$${__value.raw}", urlDisplayLabel: Trace }
