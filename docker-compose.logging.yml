# The log pipeline: Elasticsearch, jobs that install its templates and limit its size, Filebeat and Grafana.
# docker-compose.yml includes this file. Run it alone for nodes started by scripts/build-and-run.sh:
#   docker compose -f docker-compose.logging.yml up -d
# Filebeat reads ./logs/<node>/. Set NODE_LOGS to read another directory, which Docker relabels under
# SELinux. .env.example lists the other settings.
name: hypercache

x-hardened: &hardened
  restart: unless-stopped
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging: { driver: json-file, options: { max-size: 5m, max-file: "2" } }

services:
  elasticsearch:
    <<: *hardened
    image: docker.elastic.co/elasticsearch/elasticsearch:9.6.0
    container_name: hypercache-elasticsearch
    environment:
      discovery.type: single-node
      # Security is off because the port is published on localhost only.
      xpack.security.enabled: "false"
      xpack.ml.enabled: "false"
      ES_JAVA_OPTS: "-Xms512m -Xmx512m"
      # Indexing pauses while less than 1 GB is free. The defaults are percentages, which would stop
      # it on a laptop disk with tens of GB free.
      cluster.routing.allocation.disk.watermark.low: 1gb
      cluster.routing.allocation.disk.watermark.high: 1gb
      cluster.routing.allocation.disk.watermark.flood_stage: 1gb
    # Up to 256 MB of direct buffers, the metaspace and the launcher come on top of the heap.
    mem_limit: 1792m
    volumes: ["elasticsearch-data:/usr/share/elasticsearch/data"]
    ports: ["127.0.0.1:${ELASTICSEARCH_PORT:-9200}:9200"]
    stop_grace_period: 30s
    healthcheck:
      # Accepts a red cluster: a nearly full disk causes that, and elasticsearch-trim must then start.
      test: ["CMD-SHELL", "curl -fsS http://localhost:9200/_cluster/health >/dev/null"]
      interval: 5s
      timeout: 5s
      start_period: 30s
      retries: 48

  elasticsearch-setup:
    <<: *hardened
    # Reuses the Elasticsearch image for its bash and curl.
    image: docker.elastic.co/elasticsearch/elasticsearch:9.6.0
    restart: on-failure:3
    read_only: true
    mem_limit: 128m
    environment:
      ELASTICSEARCH_URL: http://elasticsearch:9200
    volumes: ["./elasticsearch:/setup:ro,z"]
    entrypoint: ["bash", "/setup/apply.sh"]
    depends_on:
      elasticsearch: { condition: service_healthy }

  elasticsearch-trim:
    <<: *hardened
    image: docker.elastic.co/elasticsearch/elasticsearch:9.6.0
    read_only: true
    tmpfs: ["/tmp:size=1m,mode=1777"]
    mem_limit: 32m
    environment:
      ELASTICSEARCH_URL: http://elasticsearch:9200
      # Each stream has its own limit, so commands never displace node or audit events.
      COMMAND_LOG_MB: ${COMMAND_LOG_MB:-1024}
      NODE_LOG_MB: ${NODE_LOG_MB:-256}
      AUDIT_LOG_MB: ${AUDIT_LOG_MB:-128}
      FAILURE_STORE_MB: 16
    volumes: ["./elasticsearch:/setup:ro,z"]
    init: true
    entrypoint: ["bash", "-c", "while :; do bash /setup/trim.sh && touch /tmp/ok || rm -f /tmp/ok; sleep 30; done"]
    healthcheck:
      # Whether the last pass succeeded.
      test: ["CMD", "bash", "-c", "test -e /tmp/ok"]
      interval: 5s
      start_period: 60s
    depends_on:
      elasticsearch: { condition: service_healthy }

  filebeat:
    <<: *hardened
    image: docker.elastic.co/beats/filebeat:9.6.0
    container_name: hypercache-filebeat
    # Beats 9 requires two dashes on long flags. The mounted file belongs to the owner of the
    # checkout, which Filebeat rejects without --strict.perms=false.
    command: ["--environment=container", "--strict.perms=false"]
    # The group that owns the log files of containerized nodes.
    group_add: ["10001"]
    environment:
      GOMEMLIMIT: 256MiB
    mem_limit: 512m
    volumes:
      - "./filebeat.yml:/usr/share/filebeat/filebeat.yml:ro,z"
      - "node-logs:/var/log/hypercache:ro"
      # ./logs is in the repository, so Docker does not create it with root as its owner.
      - "${NODE_LOGS:-./logs}:/var/log/hypercache-local:ro,z"
      # The registry of read offsets. Without it, every restart would ship all lines again.
      - "filebeat-data:/usr/share/filebeat/data"
    healthcheck:
      test: ["CMD-SHELL", "curl -fsS http://localhost:5066/ >/dev/null"]
      interval: 10s
      timeout: 5s
      start_period: 20s
      retries: 12
    depends_on:
      # A line that arrived before the templates would create its data stream with the wrong
      # mapping.
      elasticsearch-setup: { condition: service_completed_successfully }

  grafana:
    <<: *hardened
    image: grafana/grafana:13.4.1
    container_name: hypercache-grafana
    environment:
      GF_SECURITY_ADMIN_USER: admin
      # Applied on first start only; change it in Grafana afterwards.
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_ADMIN_PASSWORD:-admin123}
      # The base of the links that Grafana generates.
      GF_SERVER_ROOT_URL: http://localhost:${GRAFANA_PORT:-3000}/
      GF_USERS_ALLOW_SIGN_UP: "false"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      # The data sources are plugins that the image bundles (its -slim variant does not), so nothing is
      # downloaded. Each runs a process of its own, which is why the unused ones are disabled.
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
      GF_PLUGINS_DISABLE_PLUGINS: >-
        cloudwatch, grafana-postgresql-datasource, grafana-pyroscope-datasource, influxdb, jaeger, loki,
        mssql, mysql, opentsdb, stackdriver, zipkin
      GF_NEWS_NEWS_FEED_ENABLED: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/system-overview.json
      GF_DASHBOARDS_MIN_REFRESH_INTERVAL: 15s
      GOMEMLIMIT: 320MiB
    # Grafana's documented minimum is 512 MB.
    mem_limit: 768m
    volumes:
      # Mounted separately: Grafana logs errors if the image's other provisioning directories are hidden.
      - "./grafana/provisioning/datasources:/etc/grafana/provisioning/datasources:ro,z"
      - "./grafana/provisioning/dashboards:/etc/grafana/provisioning/dashboards:ro,z"
      - "./grafana/dashboards:/etc/grafana/dashboards:ro,z"
      - "grafana-data:/var/lib/grafana"
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]
    healthcheck:
      # Returns 503 while the database fails.
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:3000/api/health"]
      interval: 5s
      timeout: 5s
      start_period: 20s
      retries: 24
    # Grafana does not wait for its data sources to be healthy; panels retry on refresh.
    depends_on:
      elasticsearch: { condition: service_started }

volumes:
  elasticsearch-data:
  filebeat-data:
  grafana-data:
  node-logs:
