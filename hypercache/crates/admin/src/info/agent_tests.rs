//! The fields that redis_exporter, Datadog, Telegraf, Metricbeat and the OpenTelemetry Collector read from a primary.

use hypercache_config::PersistenceMode;
use hypercache_persistence::Reason;

use crate::fixture::Fixture;
use crate::info::tests::info;

const NUMBERS: &str = "\
    acl_access_denied_auth acl_access_denied_channel acl_access_denied_cmd acl_access_denied_key \
    active_defrag_hits active_defrag_key_hits active_defrag_key_misses active_defrag_misses active_defrag_running \
    allocator_active allocator_allocated allocator_frag_bytes allocator_frag_ratio allocator_resident \
    allocator_rss_bytes allocator_rss_ratio aof_base_size aof_buffer_length aof_current_rewrite_time_sec \
    aof_current_size aof_delayed_fsync aof_enabled aof_last_cow_size aof_last_rewrite_time_sec \
    aof_pending_bio_fsync aof_rewrite_in_progress aof_rewrite_scheduled arch_bits async_loading blocked_clients \
    client_output_buffer_limit_disconnections client_query_buffer_limit_disconnections \
    client_recent_max_input_buffer client_recent_max_output_buffer clients_in_timeout_table cluster_enabled \
    configured_hz connected_clients connected_slaves current_eviction_exceeded_time evicted_clients evicted_keys \
    evicted_scripts expire_cycle_cpu_milliseconds expired_keys expired_subkeys expired_time_cap_reached_count hz \
    instantaneous_input_kbps instantaneous_ops_per_sec instantaneous_output_kbps io_threaded_reads_processed \
    io_threaded_writes_processed io_threads_active keyspace_hits keyspace_misses latest_fork_usec \
    lazyfree_pending_objects lazyfreed_objects loading loading_eta_seconds lru_clock master_repl_offset maxclients \
    maxmemory mem_aof_buffer mem_clients_normal mem_clients_slaves mem_cluster_links mem_fragmentation_bytes \
    mem_fragmentation_ratio mem_not_counted_for_evict mem_replication_backlog mem_total_replication_buffers \
    migrate_cached_sockets module_fork_in_progress module_fork_last_cow_size number_of_cached_scripts \
    number_of_functions number_of_libraries process_id pubsub_channels pubsub_clients pubsub_patterns \
    pubsubshard_channels rdb_bgsave_in_progress rdb_changes_since_last_save rdb_current_bgsave_time_sec \
    rdb_last_bgsave_time_sec rdb_last_cow_size rdb_last_load_keys_expired rdb_last_load_keys_loaded \
    rdb_last_save_time rdb_saves rejected_connections repl_backlog_active repl_backlog_first_byte_offset \
    repl_backlog_histlen repl_backlog_size rss_overhead_bytes rss_overhead_ratio second_repl_offset \
    slave_expires_tracked_keys sync_full sync_partial_err sync_partial_ok tcp_port total_blocking_keys \
    total_blocking_keys_on_nokey total_commands_processed total_connections_received total_error_replies \
    total_eviction_exceeded_time total_net_input_bytes total_net_output_bytes total_net_repl_input_bytes \
    total_net_repl_output_bytes total_reads_processed total_system_memory total_watched_keys \
    total_writes_processed tracking_clients tracking_total_items tracking_total_keys tracking_total_prefixes \
    unexpected_error_replies uptime_in_seconds used_cpu_sys used_cpu_sys_children used_cpu_user \
    used_cpu_user_children used_memory used_memory_dataset used_memory_dataset_perc used_memory_functions \
    used_memory_lua used_memory_overhead used_memory_peak used_memory_peak_perc used_memory_rss \
    used_memory_scripts used_memory_scripts_eval used_memory_startup used_memory_vm_eval used_memory_vm_functions \
    used_memory_vm_total watching_clients";
const TEXTS: &str = "\
    aof_last_bgrewrite_status aof_last_write_status config_file master_replid maxmemory_policy mem_allocator \
    multiplexing_api os rdb_last_bgsave_status redis_mode redis_version role run_id";

#[test]
fn the_default_sections_have_every_field() {
    let info = info(&mut Fixture::new(), "");
    let is_number = |value: &String| value.trim_end_matches('%').parse::<f64>().is_ok_and(f64::is_finite);
    let numbers = NUMBERS.split(' ').filter(|field| !info.get(*field).is_some_and(is_number));
    let missing: Vec<_> =
        numbers.chain(TEXTS.split(' ').filter(|field| !info.contains_key(*field))).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn only_wal_rewrites_count_as_aof_rewrites() {
    let mut fixture =
        Fixture::with(|config| config.stores[0].persistence.mode = PersistenceMode::SnapshotOnly);
    fixture.node.open_storage(None).unwrap();
    for reason in [Reason::Rewrite, Reason::Command] {
        fixture.node.durability.storage().unwrap().take_snapshots(&[0], reason).unwrap();
    }
    let info = info(&mut fixture, "persistence");
    assert_eq!(
        ["rdb_saves", "aof_rewrites", "aof_rewrites_consecutive_failures"].map(|field| &info[field]),
        ["2", "1", "0"]
    );
}
