//! The naming rules for metrics.

use std::collections::HashSet;

use super::*;
use crate::definition::Kind;

const UNITS: &[&str] = &["seconds", "bytes", "ratio", "total", "info"];
/// Gauges and histograms that count things have no unit.
const COUNTED: &[&str] = &[
    "hypercache_store_keys",
    "hypercache_store_compression_active",
    "hypercache_store_compression_keys",
    "hypercache_store_compression_dictionaries",
    "hypercache_prefix_keys",
    "hypercache_prefix_keys_without_ttl",
    "hypercache_queue_depth",
    "hypercache_queue_backlog",
    "hypercache_queue_consumers",
    "hypercache_queue_pending",
    "hypercache_filter_keys",
    "hypercache_finding_active",
    "hypercache_findings_muted",
    "hypercache_filter_slots",
    "hypercache_search_index_documents",
    "hypercache_search_index_failed_documents",
    "hypercache_search_nearest_distance",
    "hypercache_bulk_jobs_running",
    "hypercache_pipeline_commands",
    "hypercache_wal_state",
    "hypercache_wal_fsync_records",
    "hypercache_wal_segments",
    "hypercache_wal_consecutive_failures",
    "hypercache_snapshot_running",
    "hypercache_snapshot_changes",
    "hypercache_snapshot_keys",
    "hypercache_backup_keys",
    "hypercache_backup_consecutive_failures",
    "hypercache_backup_running",
    "hypercache_recovery_keys",
    "hypercache_recovery_records",
    "hypercache_recovery_corrupt_regions",
    "hypercache_store_sessions",
    "hypercache_cluster_ok",
    "hypercache_cluster_nodes",
    "hypercache_gossip_live_nodes",
    "hypercache_gossip_phi",
    "hypercache_cluster_partitions",
    "hypercache_cluster_map_version",
    "hypercache_cluster_migration_keys",
    "hypercache_cluster_is_raft_leader",
    "hypercache_cluster_term",
    "hypercache_cluster_clock_skewed",
    "hypercache_cluster_replicas",
    "hypercache_replication_lag_entries",
    "hypercache_replication_replicas",
    "hypercache_replication_throttled_partitions",
    "hypercache_primary_link_state",
    "hypercache_redis_replicas",
    "hypercache_evicted_hits",
    "hypercache_connections",
    "hypercache_io_threads_active",
    "hypercache_blocked_clients",
    "hypercache_pubsub_channels",
    "hypercache_connections_limit",
    "hypercache_telemetry_queue_length",
    "hypercache_telemetry_queue_capacity",
    "hypercache_memory_pressure_level",
    "hypercache_telemetry_series",
    "process_open_fds",
    "process_max_fds",
    "process_threads",
];

#[test]
fn names_are_unique_and_well_formed() {
    let mut seen = HashSet::new();
    for metric in CATALOGUE {
        let name = metric.name;
        assert!(seen.insert(name), "{name} is declared twice");
        assert!(name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_'), "{name}");
        let unit = name.rsplit('_').next().unwrap();
        assert!(UNITS.contains(&unit) || COUNTED.contains(&name), "{name} has no unit");
        assert_eq!(metric.kind == Kind::Counter, name.ends_with("_total"), "{name}: _total is for counters");
        assert!(metric.help.ends_with('.'), "{name}: help is a sentence");
        assert_eq!(metric.kind == Kind::Histogram, !metric.buckets.is_empty(), "{name}: buckets");
        assert!(metric.buckets.is_sorted(), "{name}: buckets ascend");
        let labels: HashSet<_> = metric.labels.iter().collect();
        assert_eq!(labels.len(), metric.labels.len(), "{name}: duplicate label");
        assert!(!metric.labels.contains(&"le"), "{name}: le is reserved");
    }
}
