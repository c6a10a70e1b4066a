# Ships the nodes' JSON log lines to three data streams:
#   logs-hypercache.node-default, logs-hypercache.command-default, logs-hypercache.audit-default
# The lines already use ECS field names, so only the JSON is parsed.
# /var/log/hypercache holds the logs of containerized nodes, and /var/log/hypercache-local those of
# nodes on the host.
name: filebeat

filebeat.inputs:
  - type: filestream
    id: hypercache-node
    # Includes rotated files (node.ndjson.1 ...). Renaming does not change a file's fingerprint, so
    # no line is shipped twice.
    paths: ["/var/log/hypercache/*/node.ndjson*", "/var/log/hypercache-local/*/node.ndjson*"]
    prospector.scanner: &scanner
      check_interval: 1s
      # Filebeat identifies a file by its first bytes and skips shorter files. The default of 1024
      # would delay a quiet node's first lines. 256 bytes are enough, because the first line has a
      # timestamp in microseconds.
      fingerprint.length: 256
    parsers: &parsers
      - ndjson: { target: "", overwrite_keys: true, expand_keys: true, add_error_key: true }
    # How often an open file is polled. The maximum must not exceed check_interval.
    backoff: &backoff { init: 250ms, max: 1s }
    # Rotation may delete a file that is still being read. Read it to the end and keep its state.
    close.on_state_change.removed: false
    clean_removed: false
    fields_under_root: true
    fields: { data_stream: { type: logs, dataset: hypercache.node, namespace: default } }

  - type: filestream
    id: hypercache-command
    paths: ["/var/log/hypercache/*/command.ndjson*", "/var/log/hypercache-local/*/command.ndjson*"]
    prospector.scanner: *scanner
    parsers: *parsers
    backoff: *backoff
    close.on_state_change.removed: false
    clean_removed: false
    # These files rotate every minute under load. While Elasticsearch is unavailable, each open one
    # would keep its disk space after rotation has deleted it.
    harvester_limit: 12
    close.on_state_change.inactive: 30s
    # Removes old files from the registry. clean_inactive must exceed ignore_older.
    ignore_older: 72h
    clean_inactive: 73h
    fields_under_root: true
    fields: { data_stream: { type: logs, dataset: hypercache.command, namespace: default } }

  - type: filestream
    id: hypercache-audit
    paths: ["/var/log/hypercache/*/audit.ndjson*", "/var/log/hypercache-local/*/audit.ndjson*"]
    prospector.scanner: *scanner
    parsers: *parsers
    backoff: *backoff
    close.on_state_change.removed: false
    clean_removed: false
    fields_under_root: true
    fields: { data_stream: { type: logs, dataset: hypercache.audit, namespace: default } }

processors:
  # A line that is resent after a restart gets the same _id, so each index stores it once. The other
  # fields keep IDs unique if Filebeat does not supply the file's fingerprint.
  - fingerprint:
      fields: [log.file.fingerprint, log.offset, service.node.name, process.pid, event.sequence]
      target_field: "@metadata._id"
      encoding: base64
      ignore_missing: true
  # log.offset and log.file.path are kept: they order lines with the same timestamp.
  - drop_fields:
      fields: [agent.ephemeral_id, agent.id, input, log.file.inode, log.file.device_id, log.file.fingerprint]
      ignore_missing: true

# The nodes write timestamps in microseconds.
timestamp.precision: microsecond

# elasticsearch/apply.sh installs the templates. With these on, Filebeat rejects a custom index
# name.
setup.ilm.enabled: false
setup.template.enabled: false

queue.mem:
  events: 12800
  flush.timeout: 1s

output.elasticsearch:
  hosts: ["http://elasticsearch:9200"]
  index: "%{[data_stream.type]}-%{[data_stream.dataset]}-%{[data_stream.namespace]}"
  worker: 2
  bulk_max_size: 1600

# Used by the container's health check.
http: { enabled: true, host: localhost, port: 5066 }

# At this level, `docker logs hypercache-filebeat` shows the inputs and the connection to Elasticsearch.
logging.level: info
logging.metrics.enabled: false
