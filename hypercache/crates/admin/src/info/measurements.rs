//! The `Memory`, `Stats` and `CPU` sections of `INFO`.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hypercache_config::memory_limit;
use hypercache_data::value::number::fixed;
use hypercache_diagnosis::accounting::{Area, Areas};
use hypercache_diagnosis::compression::Figures;
use hypercache_security::acl::log::Reason;
use hypercache_session::CloseReason;
use hypercache_session::topics::Topic;
use hypercache_system::allocator;
use hypercache_telemetry::meters::MISS_REASONS;
use hypercache_telemetry::process;

use crate::NodeState;
use crate::config::eviction::policy;
use crate::info::{Facts, Page};

/// The memory that the connections of Redis replicas hold, and the memory that all other clients hold.
pub fn client_bytes(node: &NodeState) -> (u64, u64) {
    let replicas =
        node.redis_replication.primary.client_ids().into_iter().filter_map(|id| node.clients.get(id));
    let of_replicas: usize = replicas.map(|client| client.memory().total).sum();
    (of_replicas as u64, node.clients.pool.held_bytes().saturating_sub(of_replicas) as u64)
}

/// Allocator and process memory statistics. Resident memory replaces any value that the allocator does not report.
pub struct Memory {
    pub used: u64,
    /// Bytes in allocator pages that hold at least one allocation.
    pub active: u64,
    /// Bytes that the allocator keeps resident.
    pub resident_in_allocator: u64,
    pub resident: u64,
}

impl Memory {
    /// The statistics, and the areas that they were read with.
    pub fn read(node: &NodeState) -> (Self, Areas) {
        let (areas, reading) = node.accounting.read_recent();
        let resident = reading.resident.unwrap_or(0);
        let [used, active, resident_in_allocator] =
            ["allocated", "active", "resident"].map(|state| reading.states.of(state).unwrap_or(resident));
        (Self { used, active, resident_in_allocator, resident }, areas)
    }

    /// Builds the statistics from four sizes in bytes.
    #[cfg(test)]
    pub fn of([used, active, resident_in_allocator, resident]: [u64; 4]) -> Self {
        Self { used, active, resident_in_allocator, resident }
    }
}

pub fn memory(facts: &Facts<'_>, page: &mut Page) {
    let node = facts.node;
    let (memory, areas) = Memory::read(node);
    let peak = node.statistics.memory_peak(memory.used);
    let dataset = node.registry.used_bytes().min(memory.used);
    let limit = node.registry.limit_bytes();
    let system = memory_limit::machine_memory().unwrap_or(0);
    size(page, "used_memory", memory.used);
    size(page, "used_memory_rss", memory.resident);
    size(page, "used_memory_peak", peak);
    page.line("used_memory_peak_time", node.statistics.memory_peak_time());
    page.line("used_memory_peak_perc", percent(memory.used, peak));
    // `maxmemory` applies only to the data, so everything else is overhead.
    page.line("used_memory_overhead", memory.used - dataset);
    page.line("used_memory_startup", node.statistics.startup_bytes());
    page.line("used_memory_dataset", dataset);
    page.line("used_memory_dataset_perc", percent(dataset, memory.used));
    page.line("allocator_allocated", memory.used);
    page.line("allocator_active", memory.active);
    page.line("allocator_resident", memory.resident_in_allocator);
    size(page, "total_system_memory", system);
    let backlog = areas.of(Area::Replication);
    script_memory(facts, page);
    size(page, "maxmemory", limit);
    page.line("maxmemory_policy", policy(node));
    page.line("allocator_frag_ratio", ratio(memory.active, memory.used));
    page.line("allocator_frag_bytes", difference(memory.active, memory.used));
    page.line("allocator_rss_ratio", ratio(memory.resident_in_allocator, memory.active));
    page.line("allocator_rss_bytes", difference(memory.resident_in_allocator, memory.active));
    page.line("rss_overhead_ratio", ratio(memory.resident, memory.resident_in_allocator));
    page.line("rss_overhead_bytes", difference(memory.resident, memory.resident_in_allocator));
    page.line("mem_fragmentation_ratio", ratio(memory.resident, memory.used));
    page.line("mem_fragmentation_bytes", difference(memory.resident, memory.used));
    page.line("mem_not_counted_for_evict", memory.used - dataset);
    page.line("mem_replication_backlog", backlog);
    page.line("mem_total_replication_buffers", backlog + areas.of(Area::SyncBuffers));
    let (of_replicas, of_others) = client_bytes(node);
    page.line("mem_clients_slaves", of_replicas);
    page.line("mem_clients_normal", of_others);
    page.line("mem_cluster_links", 0);
    page.line("mem_aof_buffer", areas.of(Area::WalBuffers));
    page.line("mem_allocator", if allocator::is_jemalloc() { "jemalloc" } else { "system" });
    own_memory(facts, &areas, page);
    value_compression(node, page);
    page.line("active_defrag_running", u8::from(node.registry.defragmentation.is_running()));
    page.line("lazyfree_pending_objects", node.disposal.pending_objects());
    page.line("lazyfreed_objects", facts.counts.lazily_freed);
}

fn script_memory(facts: &Facts<'_>, page: &mut Page) {
    let scripts = facts.node.scripting.census();
    page.line("used_memory_vm_eval", scripts.script_state_bytes);
    page.line("used_memory_lua", scripts.script_state_bytes);
    page.line("used_memory_scripts_eval", scripts.script_bytes);
    page.line("number_of_cached_scripts", scripts.scripts);
    page.line("number_of_functions", scripts.functions);
    page.line("number_of_libraries", scripts.libraries);
    page.line("used_memory_vm_functions", scripts.function_state_bytes);
    page.line("used_memory_vm_total", scripts.script_state_bytes + scripts.function_state_bytes);
    page.line("used_memory_functions", scripts.function_bytes);
    page.line("used_memory_scripts", scripts.script_bytes + scripts.function_bytes);
    page.line("used_memory_lua_human", human(scripts.script_state_bytes as u64));
    page.line(
        "used_memory_vm_total_human",
        human((scripts.script_state_bytes + scripts.function_state_bytes) as u64),
    );
    page.line("used_memory_scripts_human", human((scripts.script_bytes + scripts.function_bytes) as u64));
}

/// HyperCache's own fields: a breakdown of the overhead, and the process's memory limit and pressure.
fn own_memory(facts: &Facts<'_>, areas: &Areas, page: &mut Page) {
    page.line("mem_tables", areas.of(Area::Tables));
    page.line("mem_replica_dataset", facts.node.registry.replica_bytes());
    page.line("mem_captures", areas.of(Area::Captures));
    page.line("mem_tracking", areas.of(Area::Tracking));
    page.line("mem_pubsub", areas.of(Area::Pubsub));
    page.line("mem_telemetry", areas.of(Area::Telemetry));
    page.line("mem_thread_caches", areas.of(Area::ThreadCaches));
    page.line("mem_program", areas.of(Area::Program));
    page.line("mem_unexplained", areas.unexplained());
    let pressure = &facts.node.registry.pressure;
    size(page, "process_memory_limit", pressure.limit().bytes);
    page.line("process_memory_limit_source", pressure.limit().source.word());
    page.line("memory_pressure", pressure.level().word());
}

/// The sum over this node's stores, with their replicas. The mode comes from database 0, like `maxmemory_policy`.
fn value_compression(node: &NodeState, page: &mut Page) {
    let mode = node.registry.get(0).map(|store| store.rules().value_compression.word());
    page.line("value_compression", mode.unwrap_or_default());
    let figures = Figures::of(&node.registry.compression_stats());
    macro_rules! lines {
        ($($field:ident)* => $shown:expr) => {
            $(page.line(concat!("value_compression_", stringify!($field)), $shown(figures.$field));)*
        };
    }
    lines!(active keys bytes uncompressed_bytes saved_bytes => u64::from);
    page.line("value_compression_ratio", fixed(figures.ratio.unwrap_or(1.0), 2));
    lines!(estimated_saved_bytes dictionaries dictionary_bytes queued_keys compressions decompressions trainings => u64::from);
    lines!(compress_cpu_seconds decompress_cpu_seconds train_cpu_seconds => |seconds| fixed(seconds, 6));
    lines!(damaged_reads => u64::from);
    page.line("value_compression_saved_human", human(figures.saved_bytes));
}

/// Writes a size, followed by its `*_human` field.
fn size(page: &mut Page, key: &str, bytes: u64) {
    page.line(key, bytes);
    page.text.push_str(key);
    page.line("_human", human(bytes));
}

/// Formats a size like Redis's `*_human` fields.
fn human(bytes: u64) -> String {
    const UNITS: [(&str, u32); 4] = [("T", 40), ("G", 30), ("M", 20), ("K", 10)];
    match UNITS.into_iter().find(|(_, bits)| bytes >> bits > 0) {
        Some((unit, bits)) => fixed(bytes as f64 / (1_u64 << bits) as f64, 2) + unit,
        None => format!("{bytes}B"),
    }
}

fn ratio(part: u64, total: u64) -> String {
    fixed(if total == 0 { 0.0 } else { part as f64 / total as f64 }, 2)
}

fn percent(part: u64, total: u64) -> String {
    fixed(if total == 0 { 0.0 } else { 100.0 * part as f64 / total as f64 }, 2) + "%"
}

fn difference(larger: u64, smaller: u64) -> i64 {
    larger.wrapping_sub(smaller).cast_signed()
}

pub fn stats(facts: &Facts<'_>, page: &mut Page) {
    let counts = &facts.counts;
    let errors: u64 = counts.sums.errors.values().sum();
    let broker = &facts.node.broker;
    let pool = &facts.node.clients.pool;
    let (sweeping_ns, overruns) = facts.node.profiler.sweeps.totals();
    traffic(facts, page);
    let syncs = &facts.node.redis_replication.primary.syncs;
    page.line("sync_full", syncs.full.load(Relaxed));
    page.line("sync_partial_ok", syncs.partial.load(Relaxed));
    page.line("sync_partial_err", syncs.partial_refused.load(Relaxed));
    page.line("expired_keys", counts.sums.expired);
    page.line("expired_keys_active", counts.sums.expired_active);
    page.line("expired_subkeys", counts.sums.expired_fields);
    page.line("expired_subkeys_active", counts.sums.expired_fields_active);
    page.line("expired_time_cap_reached_count", overruns);
    page.line("expire_cycle_cpu_milliseconds", sweeping_ns / 1_000_000);
    page.line("evicted_keys", counts.evicted);
    page.line("evicted_clients", pool.disconnect_count(CloseReason::Evicted));
    page.line("evicted_scripts", facts.node.scripting.census().evicted_scripts);
    let eviction = &facts.node.registry.eviction;
    page.line("total_eviction_exceeded_time", eviction.exceeded().as_millis());
    page.line("current_eviction_exceeded_time", eviction.exceeded_now().as_millis());
    page.line("keyspace_hits", counts.sums.hits);
    page.line("keyspace_misses", counts.sums.misses_by_reason.iter().sum::<u64>());
    for (reason, misses) in MISS_REASONS.into_iter().zip(counts.sums.misses_by_reason) {
        page.line(&["keyspace_misses_", reason].concat(), misses);
    }
    page.line("pubsub_channels", broker.count_active(Topic::Channel));
    page.line("pubsub_patterns", broker.count_active(Topic::Pattern));
    page.line("pubsubshard_channels", broker.count_active(Topic::Shard));
    page.line("latest_fork_usec", 0);
    page.line("total_forks", 0);
    page.line("migrate_cached_sockets", 0);
    page.line("slave_expires_tracked_keys", 0);
    let (moved, skipped) = facts.node.registry.defragmentation.keys();
    // Defragmentation moves whole keys, so the key counts equal the allocation counts.
    page.line("active_defrag_hits", moved);
    page.line("active_defrag_misses", skipped);
    page.line("active_defrag_key_hits", moved);
    page.line("active_defrag_key_misses", skipped);
    let tracked = facts.node.notifier.tracking.totals();
    page.line("tracking_total_keys", tracked.keys);
    page.line("tracking_total_items", tracked.items);
    page.line("tracking_total_prefixes", tracked.prefixes);
    page.line("total_error_replies", errors);
    page.line("unexpected_error_replies", 0);
    page.line("client_query_buffer_limit_disconnections", pool.query_buffer_count());
    page.line("client_output_buffer_limit_disconnections", pool.disconnect_count(CloseReason::OutputLimit));
    let denied = &facts.node.authenticator.log;
    page.line("acl_access_denied_auth", denied.count(Reason::Auth));
    page.line("acl_access_denied_cmd", denied.count(Reason::Command));
    page.line("acl_access_denied_key", denied.count(Reason::Key));
    page.line("acl_access_denied_channel", denied.count(Reason::Channel));
    page.line("acl_access_denied_db", denied.count(Reason::Database));
}

fn traffic(facts: &Facts<'_>, page: &mut Page) {
    let (counts, rates) = (&facts.counts, facts.node.statistics.rates());
    page.line("total_connections_received", counts.admitted);
    page.line("total_commands_processed", counts.sums.commands);
    page.line("instantaneous_ops_per_sec", rates.commands.round() as u64);
    page.line("total_net_input_bytes", counts.sums.bytes_in);
    page.line("total_net_output_bytes", counts.sums.bytes_out);
    page.line("total_net_repl_input_bytes", counts.sums.replication_in);
    page.line("total_net_repl_output_bytes", counts.sums.replication_out);
    page.line("instantaneous_input_kbps", fixed(rates.bytes_in / 1024.0, 2));
    page.line("instantaneous_output_kbps", fixed(rates.bytes_out / 1024.0, 2));
    page.line("instantaneous_input_repl_kbps", fixed(rates.replication_in / 1024.0, 2));
    page.line("instantaneous_output_repl_kbps", fixed(rates.replication_out / 1024.0, 2));
    page.line("rejected_connections", counts.refused);
    page.line("total_reads_processed", counts.sums.reads);
    page.line("total_writes_processed", counts.sums.writes);
    // Every connection is served by an I/O thread.
    page.line("io_threaded_reads_processed", counts.sums.reads);
    page.line("io_threaded_writes_processed", counts.sums.writes);
    page.line("avg_pipeline_length_sum", counts.sums.batched_commands);
    page.line("avg_pipeline_length_cnt", counts.sums.batches);
    page.line("avg_pipeline_length", ratio(counts.sums.batched_commands, counts.sums.batches));
}

/// Writes the `CPU` section, in seconds. The node has no child processes.
pub fn cpu(_: &Facts<'_>, page: &mut Page) {
    let seconds = |time: Duration| format!("{}.{:06}", time.as_secs(), time.subsec_micros());
    let used = process::CpuTime::read();
    page.line("used_cpu_sys", seconds(used.system));
    page.line("used_cpu_user", seconds(used.user));
    page.line("used_cpu_sys_children", "0.000000");
    page.line("used_cpu_user_children", "0.000000");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_ratios_are_formatted_as_in_redis() {
        for (bytes, text) in
            [(0, "0B"), (1023, "1023B"), (1536, "1.50K"), (100 << 20, "100.00M"), (3 << 40, "3.00T")]
        {
            assert_eq!(human(bytes), text);
        }
        assert_eq!((ratio(3, 2), ratio(1, 0), difference(1, 3)), ("1.50".to_owned(), "0.00".to_owned(), -2));
    }
}
