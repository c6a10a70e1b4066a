//! Declares every metric. No other module contains metric names.
//!
//! The list supplies the exporter's descriptions and buckets, the rendering of the hot-path meters, the table in
//! `docs/reference/telemetry.md`, and the tests of dashboards and alert rules.

pub mod costs;
pub mod search;

use crate::buckets::{COUNTS, LAG_SECONDS, LATENCY_SECONDS, POWERS};
use crate::definition::{CounterDef, GaugeDef, HistogramDef, MetricInfo, catalogue, join};

/// Every metric of the program.
pub static CATALOGUE: &[MetricInfo] =
    &join::<{ DEFINED.len() + costs::DEFINED.len() + search::DEFINED.len() }>(&[
        DEFINED,
        costs::DEFINED,
        search::DEFINED,
    ]);

catalogue! {
    HistogramDef COMMAND_DURATION ["command", "store", "outcome"] Meters
    "hypercache_command_duration_seconds" buckets &LATENCY_SECONDS;
    "Latency by command, at the node that received it, including queueing, forwarding, and WAL and replication waits; a series appears when its command is first used."

    HistogramDef CLIENT_LATENCY ["store", "outcome"] Meters "hypercache_client_latency_seconds" buckets &LATENCY_SECONDS;
    "Latency of all client commands: hypercache_command_duration_seconds summed over commands, and present from the store's creation."

    CounterDef COMMANDS ["command"] Meters "hypercache_commands_total";
    "Client commands, counted once at the node that received them."

    CounterDef COMMAND_PHASES ["phase"] Meters "hypercache_command_phase_seconds_total";
    "Total latency of client commands; phase is queue, hold, execution, forward, wal or replication."

    CounterDef ERRORS ["error_type", "fault"] Meters "hypercache_errors_total";
    "Failed client commands by error code; fault is client, or server for failures that count against availability."

    CounterDef SCRIPT_COMMANDS [] Meters "hypercache_script_commands_total";
    "Commands called by scripts and functions that ran on this node."

    CounterDef PEER_COMMANDS ["store"] Meters "hypercache_peer_commands_total";
    "Forwarded commands, or parts of split commands, that this node executed."

    HistogramDef PEER_EXECUTION ["outcome"] Meters "hypercache_peer_command_execution_seconds" buckets &LATENCY_SECONDS;
    "Execution time of the forwarded commands that this node executed."

    HistogramDef COMMAND_EXECUTION ["command", "store", "outcome"] Meters
    "hypercache_command_execution_seconds" buckets &LATENCY_SECONDS;
    "Command execution time, excluding queueing and waits; for a forwarded command, as reported by the leader."

    CounterDef COMMAND_ERRORS ["command", "error_type"] Meters "hypercache_command_errors_total";
    "Commands that returned an error, by error code."

    CounterDef SLOW_COMMANDS ["command"] Meters "hypercache_slow_commands_total";
    "Commands that took longer than the telemetry.slow_command threshold."

    CounterDef STORE_LOOKUPS ["store", "result"] Meters "hypercache_store_lookups_total";
    "Key lookups by read commands; result is hit or miss."

    CounterDef STORE_MISSES ["store", "reason"] Meters "hypercache_store_misses_total";
    "Cache misses by reason: deleted, expired, evicted, or never_seen when the store has no record of the key."

    GaugeDef STORE_KEYS ["store", "kind"] Facade "hypercache_store_keys";
    "Keys in a store; kind is all (the keys that this node leads), expiring (those with a TTL) or replica (keys that other nodes lead)."

    GaugeDef STORE_MEMORY ["store"] Facade "hypercache_store_memory_bytes";
    "Memory used by a store's keys and values, including replicas."

    GaugeDef STORE_PROTECTED ["store"] Facade "hypercache_store_protected_bytes";
    "Memory used by the keys that a store's no-evict-prefixes protect, including replicas."

    GaugeDef STORE_LIMIT ["store"] Facade "hypercache_store_limit_bytes";
    "Memory limit of a store; 0 means that only the node's limit applies."

    GaugeDef STORE_PREDICTED_HITS ["store", "size"] Facade "hypercache_store_predicted_hit_ratio";
    "Hit ratio predicted by the store's miss-ratio curve; size is a multiple of the store's current size."

    GaugeDef STORE_SAMPLING ["store"] Facade "hypercache_store_sampling_ratio";
    "Fraction of a store's keys sampled for its miss-ratio curve."

    GaugeDef STORE_HOT_KEYS ["store", "keys"] Facade "hypercache_store_hot_keys_ratio";
    "Fraction of a store's accesses that go to its hottest keys; keys is how many (1 or 10)."

    GaugeDef COMPRESSION_ACTIVE ["store"] Collected "hypercache_store_compression_active";
    "1 while a store compresses values, otherwise 0."

    GaugeDef COMPRESSION_KEYS ["store", "state"] Collected "hypercache_store_compression_keys";
    "Keys by state, including replicas: compressed, or queued for compression."

    GaugeDef COMPRESSION_BYTES ["store", "kind"] Collected "hypercache_store_compression_bytes";
    "Memory of the compressed keys; kind is compressed (what they use), uncompressed (what they would use) or dictionaries."

    GaugeDef COMPRESSION_SAVED ["store"] Collected "hypercache_store_compression_saved_bytes";
    "Memory that value compression saves, after subtracting its dictionaries."

    GaugeDef COMPRESSION_ESTIMATE ["store"] Collected "hypercache_store_compression_estimated_saved_bytes";
    "Further memory that value compression would save, from a sample; 0 while it is active."

    GaugeDef COMPRESSION_DICTIONARIES ["store"] Collected "hypercache_store_compression_dictionaries";
    "Compression dictionaries that a store holds."

    CounterDef COMPRESSION_OPERATIONS ["store", "operation"] Collected "hypercache_store_compression_operations_total";
    "Operations of value compression; operation is compress, decompress or train."

    CounterDef COMPRESSION_CPU ["store", "operation"] Collected "hypercache_store_compression_cpu_seconds_total";
    "Execution time of value compression; operation is compress, decompress or train."

    CounterDef COMPRESSION_DAMAGED ["store"] Collected "hypercache_store_compression_damaged_total";
    "Attempts to read a compressed value that is damaged."

    CounterDef FILTER_LOOKUPS ["store", "result"] Facade "hypercache_filter_lookups_total";
    "Cuckoo filter lookups; result is negative (hash table lookup skipped), true_positive or false_positive."

    GaugeDef FILTER_FALSE_POSITIVES ["store", "kind"] Facade "hypercache_filter_false_positive_ratio";
    "False positive rate of a store's cuckoo filter; kind is wanted (configured), expected (from the load factor) or measured."

    GaugeDef FILTER_ITEMS ["store"] Facade "hypercache_filter_keys";
    "Keys in a store's cuckoo filter."

    GaugeDef FILTER_CAPACITY ["store"] Facade "hypercache_filter_slots";
    "Capacity of a store's cuckoo filter, in keys."

    GaugeDef FILTER_MEMORY ["store"] Facade "hypercache_filter_memory_bytes";
    "Memory used by a store's cuckoo filter."

    GaugeDef FILTER_BUILT ["store"] Facade "hypercache_filter_built_ratio";
    "Fraction of a store's keys covered by its cuckoo filter; below 1 while the filter is being built."

    CounterDef FILTER_CHANGES ["store", "kind"] Facade "hypercache_filter_changes_total";
    "Cuckoo filter maintenance; kind is moved (fingerprints relocated), or split, joined or built (segments)."

    CounterDef EXPIRED_KEYS ["store", "mode"] Meters "hypercache_expired_keys_total";
    "Expired keys removed; mode is lazy (on access) or active (by the expiry cycle)."

    CounterDef EXPIRED_FIELDS ["store", "mode"] Meters "hypercache_expired_fields_total";
    "Expired hash fields removed; mode is lazy (on access) or active (by the expiry cycle)."

    HistogramDef EXPIRY_LAG ["store"] Meters "hypercache_expiry_lag_seconds" buckets &LAG_SECONDS;
    "Delay between a key's expiry time and its removal."

    CounterDef EXPIRED_SESSIONS ["store", "mode"] Meters "hypercache_expired_sessions_total";
    "Expired sessions removed; mode is lazy (on access) or active (by the expiry cycle)."

    GaugeDef STORE_SESSIONS ["store"] Facade "hypercache_store_sessions";
    "Sessions in a session store; absent for other stores."

    HistogramDef EXPIRY_CYCLE_DURATION [] Facade "hypercache_expiry_cycle_duration_seconds" buckets &LATENCY_SECONDS;
    "Duration of one active expiry cycle."

    CounterDef EVICTED_KEYS ["store", "policy"] Facade "hypercache_evicted_keys_total";
    "Keys evicted to stay within a memory limit."

    CounterDef EVICTED_BYTES ["store", "policy"] Facade "hypercache_evicted_bytes_total";
    "Bytes freed by eviction."

    HistogramDef EVICTED_AGE ["store"] Facade "hypercache_evicted_age_seconds" buckets &POWERS;
    "Age of evicted keys since they were created or last overwritten; sampled at high eviction rates."

    HistogramDef EVICTED_IDLE ["store"] Facade "hypercache_evicted_idle_seconds" buckets &POWERS;
    "Idle time of evicted keys since their last access; sampled at high eviction rates."

    HistogramDef EVICTED_HITS ["store"] Facade "hypercache_evicted_hits" buckets &POWERS;
    "Reads of each evicted key since it was created or last overwritten; sampled at high eviction rates."

    HistogramDef EVICTION_DURATION [] Facade "hypercache_eviction_duration_seconds" buckets &LATENCY_SECONDS;
    "Duration of one eviction pass, before a write or in the background; sampled at high eviction rates."

    CounterDef WRITES_REFUSED ["store", "reason"] Facade "hypercache_writes_refused_total";
    "Writes rejected with OOM; reason is store_limit, node_limit, replica_limit or memory_pressure."

    CounterDef CLUSTER_FORWARDED_BATCHES ["peer", "outcome"] Facade
    "hypercache_cluster_forwarded_batches_total";
    "Batches of client commands forwarded to other nodes; outcome is answered, refused, unreachable (not sent) or lost (no response)."

    HistogramDef CLUSTER_FORWARD_DURATION ["peer"] Facade
    "hypercache_cluster_forward_duration_seconds" buckets &LATENCY_SECONDS;
    "Round-trip time of a batch of commands forwarded to another node."

    CounterDef CLUSTER_SPLITS [] Facade "hypercache_cluster_split_commands_total";
    "Commands that were split across several nodes."

    CounterDef CLUSTER_REDIRECTIONS ["reason"] Facade "hypercache_cluster_redirections_total";
    "Commands redirected or rejected on the cluster client port; reason is the error code, such as MOVED, CROSSSLOT or CLUSTERDOWN."

    CounterDef CLUSTER_REPLICA_READS [] Facade
    "hypercache_cluster_replica_reads_total";
    "Reads that this node served from its own replica instead of forwarding them."

    CounterDef CLUSTER_FORWARDED_READS ["reason"] Facade "hypercache_cluster_forwarded_reads_total";
    "Reads that this node forwarded to a leader; reason is disabled, no_lease, uncommitted, expiry, removed, order or command."

    CounterDef CLUSTER_MESSAGES_DROPPED [] Facade
    "hypercache_cluster_pubsub_dropped_messages_total";
    "Pub/Sub messages not relayed to other nodes because the relay queue was full."

    CounterDef REPLICATION_ENTRIES ["direction"] Facade "hypercache_replication_entries_total";
    "Replication entries sent to replicas (sent) or applied from leaders (applied)."

    CounterDef REPLICATION_BYTES ["direction"] Facade "hypercache_replication_bytes_total";
    "Replication traffic sent to replicas (sent) or received from leaders (received)."

    CounterDef REPLICATION_FULL_SYNCS ["outcome"] Facade
    "hypercache_replication_full_syncs_total";
    "Full syncs of a partition; outcome is sent, repeated (sent again before the replica was in sync), failed (will be retried) or taken (received by this node)."

    GaugeDef REPLICATION_REPLICAS ["state"] Facade "hypercache_replication_replicas";
    "This node's replicas, leaders included; state is down, loading, syncing, catching_up, in_sync, stalled, skewed or failing."

    CounterDef REPLICATION_CATCH_UPS [] Facade "hypercache_replication_catch_ups_total";
    "Completed transfers of a partition's spooled writes to a replica."

    GaugeDef REPLICATION_SPOOL [] Facade "hypercache_replication_spool_bytes";
    "Disk space used for the writes that out-of-sync replicas still need."

    GaugeDef REPLICATION_THROTTLED [] Facade "hypercache_replication_throttled_partitions";
    "Partitions whose writes this node slows down so that a replica can catch up."

    CounterDef REPLICATION_COMPARED ["result"] Facade "hypercache_replication_compared_keys_total";
    "Replica keys checked against the leader; result is same, or different, which triggers a full sync."

    CounterDef CLUSTER_RECOVERIES ["outcome"] Facade "hypercache_cluster_partition_recoveries_total";
    "Partitions that this node took over after all in-sync replicas had restarted; outcome is complete or rewound, or unsynced, restored, volatile or accepted if writes may be lost."

    CounterDef REPLICATION_SET_ASIDE [] Facade "hypercache_replication_set_aside_total";
    "Replicas whose data was set aside because they may have writes that their leader lacks."

    GaugeDef REPLICATION_LAG_ENTRIES ["peer"] Facade "hypercache_replication_lag_entries";
    "Replication entries that a peer has not yet acknowledged, summed over the partitions this node leads."

    GaugeDef REPLICATION_LAG ["peer"] Facade "hypercache_replication_lag_seconds";
    "Replication lag of a peer: the maximum over the partitions this node leads."

    GaugeDef PRIMARY_LINK ["state"] Facade "hypercache_primary_link_state";
    "1 for the state of the link to a Redis primary, on the node that owns it: connect, connecting, sync, connected, stopped or held."

    CounterDef PRIMARY_SYNCS ["kind"] Facade "hypercache_primary_syncs_total";
    "Completed synchronizations with a Redis primary; kind is full or partial."

    CounterDef PRIMARY_DECLINED [] Facade "hypercache_primary_declined_total";
    "Times that a Redis primary from the configuration or a Sentinel was not followed, to protect the data."

    CounterDef PRIMARY_RECEIVED ["kind"] Facade "hypercache_primary_received_bytes_total";
    "Bytes received from a Redis primary; kind is rdb or stream."

    GaugeDef PRIMARY_SYNC_PROGRESS [] Facade "hypercache_primary_sync_progress_ratio";
    "Loaded share of the RDB file during a full sync from a Redis primary, if its size is known."

    GaugeDef PRIMARY_LAG_BYTES [] Facade "hypercache_primary_lag_bytes";
    "Bytes of the Redis primary's stream that are not applied yet, by its INFO replication."

    GaugeDef PRIMARY_LAG [] Facade "hypercache_primary_lag_seconds";
    "Time since the Redis primary first reported an offset that is not applied yet."

    GaugeDef REDIS_REPLICAS [] Facade "hypercache_redis_replicas";
    "Redis replicas that follow this node."

    GaugeDef REDIS_REPLICA_LAG [] Facade "hypercache_redis_replica_lag_bytes";
    "Bytes of the stream that the slowest Redis replica has not acknowledged."

    CounterDef REDIS_REPLICA_SYNCS ["kind"] Facade "hypercache_redis_replica_syncs_total";
    "Synchronizations served to Redis replicas and backups; kind is full or partial."

    CounterDef REDIS_REPLICA_REFUSALS [] Facade "hypercache_redis_replica_refusals_total";
    "Refused SYNC and PSYNC requests. A refused replica asks again every second; INFO replication has the reason."

    GaugeDef LOG_STATE ["state"] Facade
    "hypercache_wal_state";
    "WAL status, 1 for the current state: whole (healthy), failing (writes fail), broken (unsynced data may be lost) or mending (recovering)."

    CounterDef LOG_RECORDS [] Facade
    "hypercache_wal_records_total";
    "Records appended to the WAL."

    CounterDef LOG_RECORD_BYTES [] Facade
    "hypercache_wal_record_bytes_total";
    "Bytes of records appended to the WAL, before compression."

    CounterDef LOG_WRITTEN [] Facade
    "hypercache_wal_written_bytes_total";
    "Bytes written to WAL files, after compression and including headers."

    CounterDef LOG_FRAMES [] Facade
    "hypercache_wal_frames_total";
    "Frames written to the WAL; a frame is a group of records compressed together under one header."

    CounterDef LOG_WRITES [] Facade
    "hypercache_wal_writes_total";
    "Writes to WAL files; each write carries all pending records."

    HistogramDef LOG_SYNC_DURATION [] Facade
    "hypercache_wal_fsync_duration_seconds" buckets &LATENCY_SECONDS;
    "WAL fsync latency."

    HistogramDef LOG_SYNC_RECORDS [] Facade
    "hypercache_wal_fsync_records" buckets &COUNTS;
    "Records made durable by one WAL fsync (group commit size)."

    CounterDef LOG_SYNCS_DELAYED [] Facade
    "hypercache_wal_fsyncs_delayed_total";
    "WAL fsyncs that started after a record had waited twice its store's fsync interval."

    GaugeDef LOG_SYNC_INTERVAL [] Facade
    "hypercache_wal_fsync_interval_seconds";
    "Longest fsync interval among the stores that use the WAL; absent if one of them never calls fsync."

    CounterDef TLS_HANDSHAKES ["protocol", "result"] Facade "hypercache_tls_handshakes_total";
    "Client TLS handshakes; result is ok or the reason for the failure."

    GaugeDef TLS_CERTIFICATE_EXPIRY [] Facade "hypercache_tls_certificate_expiry_timestamp_seconds";
    "Earliest expiry in the node's certificate chain, in Unix time; absent without a certificate."

    GaugeDef LOG_UNSYNCED [] Facade
    "hypercache_wal_unsynced_timestamp_seconds";
    "Unix time of the oldest WAL record not yet synced to disk; absent if all are synced or a store never calls fsync."

    GaugeDef LOG_PENDING [] Facade
    "hypercache_wal_pending_bytes";
    "Bytes of WAL records not yet on disk."

    CounterDef LOG_ROTATIONS [] Facade
    "hypercache_wal_rotations_total";
    "WAL segments created since the node started."

    CounterDef LOG_SEGMENTS_REMOVED [] Facade
    "hypercache_wal_segments_removed_total";
    "WAL segments deleted because snapshots cover their records."

    GaugeDef LOG_SEGMENTS [] Facade
    "hypercache_wal_segments";
    "WAL segments on disk."

    GaugeDef LOG_SIZE [] Facade
    "hypercache_wal_size_bytes";
    "Size of the WAL on disk."

    CounterDef LOG_FAILURES ["operation"] Facade
    "hypercache_wal_failures_total";
    "WAL I/O errors; operation is write, sync, rotate or remove."

    GaugeDef LOG_CONSECUTIVE_FAILURES [] Facade
    "hypercache_wal_consecutive_failures";
    "WAL operations that have failed since the last successful one."

    GaugeDef LOG_LAST_SUCCESS [] Facade
    "hypercache_wal_last_success_timestamp_seconds";
    "Unix time of the last successful WAL fsync, or the last write if fsync is off; absent before the first."

    HistogramDef SNAPSHOT_DURATION ["store", "outcome"] Facade "hypercache_snapshot_duration_seconds" buckets &LAG_SECONDS;
    "Time taken to write a snapshot of a store."

    CounterDef SNAPSHOT_FAILURES ["store"] Facade "hypercache_snapshot_failures_total";
    "Failed snapshots of a store."

    GaugeDef SNAPSHOT_RUNNING ["store"] Facade "hypercache_snapshot_running";
    "1 while a snapshot of the store is in progress, otherwise 0."

    GaugeDef SNAPSHOT_INTERVAL ["store"] Facade "hypercache_snapshot_interval_seconds";
    "Configured snapshot interval of a store; absent without periodic snapshots."

    GaugeDef SNAPSHOT_LAST_SUCCESS ["store"] Facade "hypercache_snapshot_last_success_timestamp_seconds";
    "Unix time of a store's last successful snapshot, or of the node's start if it has none."

    GaugeDef SNAPSHOT_CHANGES ["store"] Facade "hypercache_snapshot_changes";
    "Changes to a store since its last snapshot."

    GaugeDef SNAPSHOT_KEYS ["store"] Facade "hypercache_snapshot_keys";
    "Keys in a store's last snapshot."

    GaugeDef SNAPSHOT_SIZE ["store"] Facade "hypercache_snapshot_size_bytes";
    "Size of a store's last snapshot on disk."

    CounterDef BACKUPS ["outcome"] Facade "hypercache_backups_total";
    "Scheduled backups that this node has attempted; outcome is ok, error or interrupted."

    CounterDef BACKUPS_MISSING [] Facade "hypercache_backup_missing_archives_total";
    "Verified archives that this node has found deleted by something other than retention."

    GaugeDef BACKUP_AGE [] Facade "hypercache_backup_age_seconds";
    "Time since the last verified backup began on any node, or since backups were scheduled if there is none; absent without a schedule."

    GaugeDef BACKUP_AGE_LIMIT [] Facade "hypercache_backup_age_limit_seconds";
    "The age at which two scheduled times have passed without a verified backup."

    GaugeDef BACKUP_LAST_SUCCESS [] Facade "hypercache_backup_last_success_timestamp_seconds";
    "Unix time at which the last verified backup began, or 0 if there is none."

    GaugeDef BACKUP_KEYS [] Facade "hypercache_backup_keys";
    "Keys in the last verified backup."

    GaugeDef BACKUP_SIZE [] Facade "hypercache_backup_size_bytes";
    "Size of the last verified backup's archive."

    GaugeDef BACKUP_FAILURES [] Facade "hypercache_backup_consecutive_failures";
    "Scheduled backups that have failed on this node since one succeeded on any node."

    GaugeDef BACKUP_RUNNING [] Facade "hypercache_backup_running";
    "1 while this node runs a scheduled backup, otherwise 0."

    GaugeDef LOADED [] Facade "hypercache_loaded_ratio";
    "Progress of loading persisted data at startup; 1 when loading is complete."

    GaugeDef RECOVERY_DURATION [] Facade "hypercache_recovery_duration_seconds";
    "Time taken to load persisted data at startup."

    GaugeDef RECOVERY_KEYS [] Facade "hypercache_recovery_keys";
    "Keys recovered at startup."

    GaugeDef RECOVERY_RECORDS [] Facade "hypercache_recovery_records";
    "WAL records replayed at startup."

    GaugeDef RECOVERY_DAMAGES [] Facade
    "hypercache_recovery_corrupt_regions";
    "Corrupt regions of WAL or snapshot files that were skipped at startup."

    GaugeDef RECOVERY_CUT [] Facade
    "hypercache_recovery_truncated_bytes";
    "Bytes truncated from the end of the WAL at startup because a crash interrupted a write."

    GaugeDef DISK_FREE [] Facade "hypercache_disk_free_bytes";
    "Disk space available to the node on the file system of the data directory."

    GaugeDef DISK_SIZE [] Facade "hypercache_disk_size_bytes";
    "Total size of the file system of the data directory."

    HistogramDef PIPELINE_COMMANDS [] Meters "hypercache_pipeline_commands" buckets &COUNTS;
    "Pipeline depth: commands from one connection processed in one batch."

    HistogramDef LOCK_WAIT [] Meters "hypercache_lock_wait_seconds" buckets &LATENCY_SECONDS;
    "Time commands waited for a contended data lock."

    HistogramDef LOG_WAIT [] Meters
    "hypercache_wal_wait_seconds" buckets &LATENCY_SECONDS;
    "Time a batch's replies waited for the WAL; batches that did not wait are not counted."

    HistogramDef REPLICATION_WAIT [] Meters
    "hypercache_replication_wait_seconds" buckets &LATENCY_SECONDS;
    "Time a batch's replies waited for replica acknowledgements, after any WAL wait; batches that did not wait are not counted."

    HistogramDef REPLY_FLUSH ["proto"] Meters "hypercache_reply_flush_seconds" buckets &LATENCY_SECONDS;
    "Time taken to write a batch's replies to the socket once they were ready."

    CounterDef NETWORK_RECEIVE ["proto"] Meters "hypercache_network_receive_bytes_total";
    "Bytes received from clients."

    CounterDef NETWORK_TRANSMIT ["proto"] Meters "hypercache_network_transmit_bytes_total";
    "Bytes sent to clients."

    GaugeDef CONNECTIONS ["proto"] Facade "hypercache_connections";
    "Open client connections."

    GaugeDef CONNECTIONS_LIMIT [] Facade "hypercache_connections_limit";
    "Maximum number of concurrent RESP connections (maxclients)."

    GaugeDef IO_THREADS_ACTIVE [] Facade "hypercache_io_threads_active";
    "I/O threads serving RESP connections; below the configured number while other processes compete for the CPUs."

    CounterDef CONNECTIONS_MOVED [] Facade "hypercache_connections_moved_total";
    "Migrations of a RESP connection to another I/O thread."

    GaugeDef CLIENTS_BLOCKED [] Facade "hypercache_blocked_clients";
    "Clients waiting in a blocking command such as BLPOP."

    CounterDef CLIENTS_PAUSED [] Collected "hypercache_paused_seconds_total";
    "Time for which CLIENT PAUSE has been in force."

    CounterDef TRANSACTIONS_ABORTED ["store"] Facade "hypercache_transactions_aborted_total";
    "Transactions that did not run because a watched key had changed; counted by the key's leader."

    GaugeDef PUBSUB_CHANNELS ["kind"] Facade "hypercache_pubsub_channels";
    "Pub/Sub channels, patterns and shard channels with at least one subscriber."

    CounterDef PUBSUB_MESSAGES ["direction"] Facade "hypercache_pubsub_messages_total";
    "Pub/Sub messages published, and messages delivered to subscribers."

    CounterDef CONNECTIONS_OPENED ["proto"] Facade "hypercache_connections_opened_total";
    "Client connections accepted."

    CounterDef CONNECTIONS_CLOSED ["proto", "reason"] Facade "hypercache_connections_closed_total";
    "Client connections closed, by reason."

    CounterDef CONNECTIONS_REJECTED ["reason"] Facade "hypercache_connections_rejected_total";
    "Client connections rejected, by reason."

    CounterDef AUTHENTICATIONS ["result"] Facade "hypercache_authentications_total";
    "Authentication attempts; result is success, failure, or throttled after too many failures from one address."

    CounterDef LIMIT_REFUSALS ["limit"] Facade "hypercache_limit_refusals_total";
    "Commands rejected by a limit: queue_delay (overload), subscriptions or transaction."

    CounterDef PANICS [] Facade "hypercache_panics_total";
    "Panics caught; each fails the affected connection or task, and the node keeps running."

    GaugeDef BULK_RUNNING [] Facade "hypercache_bulk_jobs_running";
    "BULK jobs that this node is running."

    CounterDef BULK_JOBS ["action", "state"] Facade "hypercache_bulk_jobs_total";
    "BULK jobs that ended on this node; action is delete or expire, and state is done, cancelled or failed."

    CounterDef BULK_KEYS ["action"] Facade "hypercache_bulk_changed_keys_total";
    "Keys that this node's BULK jobs changed, on any node."

    CounterDef STORE_CHANGES ["change"] Facade "hypercache_store_changes_total";
    "Runtime changes to stores; change is created, altered, dropped or refused."

    CounterDef CONFIG_CHANGES [] Facade "hypercache_config_changes_total";
    "Configuration changes made at runtime."

    HistogramDef HTTP_REQUEST_DURATION ["http_request_method", "http_route", "http_response_status_code"] Facade
    "http_server_request_duration_seconds" buckets &LATENCY_SECONDS;
    "HTTP request latency; status 499 means that the client disconnected first."

    CounterDef HTTP_RESPONSES ["class"] Facade "hypercache_http_responses_total";
    "HTTP responses; class is 2xx, 3xx, 4xx, 5xx, or 499 if the client disconnected first."

    GaugeDef MEMORY_USED [] Facade "hypercache_memory_used_bytes";
    "Memory used by the keys and values of all stores."

    GaugeDef MEMORY_REPLICA [] Facade "hypercache_memory_replica_bytes";
    "Memory used by the keys and values of partitions that other nodes lead."

    GaugeDef MEMORY_LIMIT [] Facade "hypercache_memory_limit_bytes";
    "Memory limit for all stores together (maxmemory); 0 means no limit."

    GaugeDef MEMORY_AREA ["area"] Facade "hypercache_memory_area_bytes";
    "Memory used by each subsystem; unexplained is allocated memory not attributed to any of them."

    GaugeDef PROCESS_LIMIT ["source"] Facade "hypercache_process_memory_limit_bytes";
    "Memory limit of the process; source is configured, cgroup_v2, cgroup_v1, machine or none, and 0 means no limit."

    GaugeDef MEMORY_PRESSURE [] Facade "hypercache_memory_pressure_level";
    "Memory pressure level of the process: 0 normal, 1 elevated, 2 high, 3 critical."

    CounterDef MEMORY_PRESSURE_TIME ["level"] Facade "hypercache_memory_pressure_seconds_total";
    "Time spent at each memory pressure level, in whole seconds."

    CounterDef MEMORY_PRESSURE_CHANGES ["level"] Facade "hypercache_memory_pressure_changes_total";
    "Memory pressure level transitions, by the new level."

    CounterDef RESERVATIONS_REFUSED ["purpose"] Facade "hypercache_memory_reservations_refused_total";
    "Requests refused because they would exceed the memory limit; purpose is request, write, reply, script or table."

    CounterDef MEMORY_PURGED [] Facade "hypercache_memory_purged_bytes_total";
    "Resident memory returned to the operating system under memory pressure."

    CounterDef MEMORY_DEFRAGMENTED [] Facade "hypercache_memory_defragmented_bytes_total";
    "Bytes relocated by active defragmentation."

    GaugeDef CLUSTER_OK [] Facade "hypercache_cluster_ok";
    "1 if this node sees the cluster serving all keys, otherwise 0; absent on a standalone node."

    GaugeDef CLUSTER_NODES ["standing"] Facade "hypercache_cluster_nodes";
    "Cluster members by state; standing is up, draining or down."

    GaugeDef GOSSIP_LIVE_NODES [] Facade
    "hypercache_gossip_live_nodes";
    "Nodes that the gossip failure detector considers alive, including this one."

    GaugeDef CLUSTER_PARTITIONS ["holder"] Facade "hypercache_cluster_partitions";
    "Partitions by leader; holder is this_node, another, or nobody for partitions with no leader."

    GaugeDef CLUSTER_REPLICAS ["state"] Facade "hypercache_cluster_replicas";
    "Partition replicas across the cluster, leaders included; state is in_sync, or missing (out of sync, on a node that is down, or not placed)."

    GaugeDef CLUSTER_MEMORY_CAPACITY [] Facade "hypercache_cluster_memory_capacity_bytes";
    "Data that this node can hold, replicas included; 0 means no limit."

    GaugeDef CLUSTER_MEMORY_MISSING [] Facade "hypercache_cluster_memory_missing_bytes";
    "Memory that the cluster lacks to give every partition its replicas on the nodes that are up."

    GaugeDef CLUSTER_FAILOVER_MEMORY_MISSING [] Facade "hypercache_cluster_failover_memory_missing_bytes";
    "Memory that the cluster would lack if one more node failed, at worst; 0 means that the data would fit."

    GaugeDef CLUSTER_MIGRATION_KEYS ["state"] Facade "hypercache_cluster_migration_keys";
    "Keys of the stores that are migrating to another placement group: copied or remaining. Both are 0 without a migration."

    GaugeDef CLUSTER_MAP_VERSION [] Facade "hypercache_cluster_map_version";
    "Version of the cluster map on this node; it differs between nodes only while a change propagates."

    GaugeDef CLUSTER_LEADS [] Facade
    "hypercache_cluster_is_raft_leader";
    "1 if this node is the Raft leader, otherwise 0."

    GaugeDef CLUSTER_CLOCK_OFFSET [] Facade "hypercache_cluster_clock_offset_seconds";
    "This node's clock minus the cluster time, which is the median of the members' clocks."

    GaugeDef CLUSTER_CLOCK_SKEWED [] Facade "hypercache_cluster_clock_skewed";
    "1 if this node's clock offset exceeds cluster.max_clock_offset, otherwise 0."

    GaugeDef CLUSTER_TERM [] Facade "hypercache_cluster_term";
    "Current Raft term; it increases with each election."

    CounterDef CLUSTER_LEADER_CHANGES [] Facade "hypercache_cluster_leader_changes_total";
    "Raft leader changes seen by this node, including loss of the leader."

    CounterDef RPC_REQUESTS ["lane", "kind", "outcome"] Facade "hypercache_rpc_requests_total";
    "Completed RPCs to other nodes; outcome is ok, refused, lost (result unknown) or unreachable (not sent)."

    HistogramDef RPC_DURATION ["lane", "kind", "outcome"] Facade
    "hypercache_rpc_duration_seconds" buckets &LATENCY_SECONDS;
    "Latency of RPCs to other nodes; high-volume lanes record 1 request in 16, so the count is not a request count."

    GaugeDef GOSSIP_PHI ["peer"] Facade "hypercache_gossip_phi";
    "Failure-detector phi: time since a peer's last heartbeat divided by its mean heartbeat interval; above 8, gossip marks the peer dead."

    CounterDef GOSSIP_DATAGRAMS ["result"] Facade "hypercache_gossip_datagrams_total";
    "Gossip datagrams sent, received, or dropped because the sender is not part of this cluster."

    GaugeDef ALLOCATOR_BYTES ["state"] Process "hypercache_allocator_bytes";
    "Memory allocator statistics, by state."

    CounterDef PROCESS_CPU [] Process "process_cpu_seconds_total";
    "Total user and system CPU time."

    GaugeDef PROCESS_RESIDENT [] Process "process_resident_memory_bytes";
    "Resident memory size (RSS)."

    GaugeDef PROCESS_VIRTUAL [] Process "process_virtual_memory_bytes";
    "Virtual memory size."

    GaugeDef PROCESS_OPEN_FDS [] Process "process_open_fds";
    "Open file descriptors."

    GaugeDef PROCESS_MAX_FDS [] Process "process_max_fds";
    "Maximum number of open file descriptors."

    GaugeDef PROCESS_THREADS [] Process "process_threads";
    "Operating system threads in the process."

    GaugeDef PROCESS_START_TIME [] Process "process_start_time_seconds";
    "Start time of the process, in Unix time."

    GaugeDef BUILD_INFO ["version"] Facade "hypercache_build_info";
    "HyperCache version, in the version label; the value is always 1."

    GaugeDef CONSOLE_INFO ["url"] Facade "hypercache_console_info";
    "Base URL at which a browser reaches this node's console, in the url label; the value is always 1."

    HistogramDef OPERATION_DURATION ["operation", "outcome"] Facade
    "hypercache_operation_duration_seconds" buckets &LATENCY_SECONDS;
    "Duration of background and administrative operations."

    CounterDef SPANS ["reason", "result"] Facade "hypercache_telemetry_spans_total";
    "Spans created, by sampling reason; result is exported or dropped."

    CounterDef SPANS_DROPPED ["stage"] Facade "hypercache_telemetry_spans_dropped_total";
    "Spans dropped; stage is queue_full, export_failed, rejected or shutdown."

    CounterDef OTLP_ITEMS ["signal", "result"] Facade "hypercache_telemetry_otlp_items_total";
    "Spans, metric data points and log records for OTLP export; result is exported, rejected or dropped."

    GaugeDef SAMPLING_RATIO [] Facade "hypercache_telemetry_sampling_ratio";
    "Current trace sampling ratio for commands that are not slow, failed or traced by the client."

    GaugeDef QUEUE_LENGTH ["signal"] Facade "hypercache_telemetry_queue_length";
    "Length of the telemetry queues: records for command and span, bytes for log."

    GaugeDef QUEUE_CAPACITY ["signal"] Facade "hypercache_telemetry_queue_capacity";
    "Capacity of the telemetry queues: records for command and span, bytes for log."

    CounterDef RECORDS_DROPPED ["reason"] Facade "hypercache_telemetry_records_dropped_total";
    "Sampled command records dropped because the queue was full; each loses its log line and span."

    HistogramDef EXPORT_DURATION ["outcome"] Facade
    "hypercache_telemetry_export_duration_seconds" buckets &LATENCY_SECONDS;
    "Duration of one OTLP span export."

    CounterDef LOG_LINES ["stream", "level"] Facade "hypercache_telemetry_log_lines_total";
    "Log lines produced, including any dropped later."

    CounterDef LOG_LINES_DROPPED ["stream", "sink", "reason"] Facade "hypercache_telemetry_log_lines_dropped_total";
    "Log lines dropped, by destination and reason."

    CounterDef LOG_LINES_SUPPRESSED ["stream"] Facade "hypercache_telemetry_log_lines_suppressed_total";
    "Repeated log lines suppressed by rate limiting and replaced by a summary line."

    CounterDef LOG_BYTES ["stream"] Facade "hypercache_telemetry_log_bytes_total";
    "Bytes of log lines produced."

    HistogramDef RENDER_DURATION [] Facade
    "hypercache_telemetry_render_duration_seconds" buckets &LATENCY_SECONDS;
    "Time taken to render the /metrics response."

    GaugeDef FINDING_ACTIVE ["kind", "severity", "store", "culprit", "headline", "actor", "remedy", "incident"] Collected
    "hypercache_finding_active";
    "1 while a finding lasts and is not muted, on the node that evaluates; incident is false once it has become a symptom, and the texts follow telemetry.log.keys."

    GaugeDef FINDINGS_MUTED [] Collected "hypercache_findings_muted";
    "Current findings that are muted, on the node that evaluates."

    CounterDef FINDINGS ["kind", "severity", "transition"] Facade "hypercache_findings_total";
    "Starts and ends of findings that this node has logged; transition is started or ended."

    GaugeDef SERIES [] Facade "hypercache_telemetry_series";
    "Time series in the previous /metrics response."
}

#[cfg(test)]
mod tests;
