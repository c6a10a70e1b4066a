//! The `INFO` sections that describe the node, its clients and its stores. A feature that HyperCache lacks is reported
//! as disabled.

use std::sync::LazyLock;
use std::time::SystemTime;

use hypercache_base::epoch::since_epoch;
use hypercache_command_dispatch::modules::BUILT_IN;
use hypercache_command_engine::version::VERSION;
use hypercache_data::keyspace::filter::stats::FilterStats;
use hypercache_data::keyspace::key_stats::Count;
use hypercache_session::tally::Tally;
use hypercache_store::Store;
use hypercache_system::{build_info, os};

use crate::info::{Facts, Page};
use crate::sentinel::topology::Topology;

static OPERATING_SYSTEM: LazyLock<String> =
    LazyLock::new(|| format!("{} {}", os::kernel(), std::env::consts::ARCH));
static EXECUTABLE: LazyLock<String> = LazyLock::new(|| shown(std::env::current_exe().ok()));

pub fn server(facts: &Facts<'_>, page: &mut Page) {
    let node = facts.node;
    let now = since_epoch(SystemTime::now());
    let up = node.started.elapsed().as_secs();
    let hz = node.registry.sweeps_per_second();
    page.line("redis_version", node.config.node.redis_version.to_string());
    page.line("server_name", "hypercache");
    page.line("hypercache_version", VERSION);
    page.line("hypercache_commit", build_info::commit());
    page.line("node_id", &node.config.node.id);
    page.line("redis_mode", facts.session.mode());
    page.line("os", &*OPERATING_SYSTEM);
    page.line("arch_bits", usize::BITS);
    page.line("multiplexing_api", os::MULTIPLEXING_API);
    page.line("process_id", std::process::id());
    page.line("process_supervised", "no");
    page.line("run_id", &node.run_id);
    let port = if facts.session.on_sentinel_port() {
        facts.session.client.local_address
    } else {
        node.config.network.resp_addr
    };
    page.line("tcp_port", port.port());
    page.line("http_port", node.config.network.http_addr.port());
    page.line("server_time_usec", now.as_micros());
    page.line("uptime_in_seconds", up);
    page.line("uptime_in_days", up / 86_400);
    page.line("hz", hz);
    page.line("configured_hz", hz);
    page.line("lru_clock", now.as_secs() % (1 << 24));
    page.line("io_threads", node.config.network.io_threads);
    page.line("io_threads_active", u8::from(node.io_threads.active() > 1));
    page.line("executable", &*EXECUTABLE);
    page.line("config_file", shown(node.config_file.clone()));
    page.line("availability_zone", node.settings.zone());
}

fn shown(path: Option<std::path::PathBuf>) -> String {
    path.map(|path| path.display().to_string()).unwrap_or_default()
}

pub fn clients(facts: &Facts<'_>, page: &mut Page) {
    let (pool, (input, output)) = (&facts.node.clients.pool, *facts.node.statistics.largest_buffers.lock());
    page.line("connected_clients", pool.tally(Tally::Connected));
    page.line("cluster_connections", 0);
    page.line("maxclients", facts.node.settings.max_connections());
    page.line("client_recent_max_input_buffer", input);
    page.line("client_recent_max_output_buffer", output);
    page.line("blocked_clients", facts.node.blocked_clients());
    page.line("tracking_clients", facts.node.notifier.tracking.totals().clients);
    page.line("pubsub_clients", pool.tally(Tally::Subscribers));
    page.line("watching_clients", pool.tally(Tally::Watchers));
    page.line("total_watched_keys", pool.tally(Tally::WatchedKeys));
    page.line("clients_in_timeout_table", pool.tally(Tally::Timeouts));
    page.line("total_blocking_keys", facts.node.waiters.keys());
    page.line("total_blocking_keys_on_nokey", facts.node.waiters.keys_awaiting_deletion());
}

pub fn modules(_: &Facts<'_>, page: &mut Page) {
    for module in &BUILT_IN {
        let (name, version) = (module.name, module.version);
        page.line(
            "module",
            format!("name={name},ver={version},api=1,filters=0,usedby=[],using=[],options=[]"),
        );
    }
}

pub fn cluster(facts: &Facts<'_>, page: &mut Page) {
    page.line("cluster_enabled", u8::from(facts.in_cluster));
}

pub fn sentinel(facts: &Facts<'_>, page: &mut Page) {
    let topology = Topology::for_client(facts.node, facts.session);
    let masters = topology.masters(facts.node, facts.node.visible_stores(facts.session));
    page.line("sentinel_masters", masters.len());
    page.line("sentinel_tilt", 0);
    page.line("sentinel_tilt_since_seconds", -1);
    page.line("sentinel_running_scripts", 0);
    page.line("sentinel_scripts_queue_length", 0);
    page.line("sentinel_simulate_failure_flags", 0);
    let sentinels = 1 + topology.others().count();
    for (index, master) in masters.iter().enumerate() {
        let (status, address) = master
            .leader
            .as_ref()
            .map_or(("odown", "?:0".to_owned()), |leader| ("ok", leader.address.to_string()));
        let (name, replicas) = (&master.name, master.replicas.len());
        page.line(
            &format!("master{index}"),
            format_args!(
                "name={name},status={status},address={address},slaves={replicas},sentinels={sentinels}"
            ),
        );
    }
}

pub fn store(page: &mut Page, store: &Store, count: &Count) {
    page.line(&format!("store{}", store.index()), described(store, count));
    if let Some(filter) = store.keyspace().filter_stats() {
        page.line(&format!("filter{}", store.index()), described_filter(&filter));
    }
}

fn described_filter(filter: &FilterStats) -> String {
    let tally = filter.tally;
    format!(
        "items={},slots={},bytes={},built={:.4},wanted_rate={},expected_rate={:.6},measured_rate={:.6},\
         negatives={},true_positives={},false_positives={},moves={},splits={},joins={}",
        filter.items,
        filter.slots,
        filter.bytes,
        filter.covered,
        filter.wanted_rate,
        filter.expected_rate,
        filter.measured_rate().unwrap_or(0.0),
        tally.negatives,
        tally.true_positives,
        tally.false_positives,
        tally.kicks,
        tally.splits,
        tally.joins,
    )
}

fn described(store: &Store, count: &Count) -> String {
    let missing = match count.missing_partitions {
        0 => String::new(),
        partitions => format!(",missing_partitions={partitions}"),
    };
    let ttl = store.default_ttl().unwrap_or_default().as_millis();
    format!(
        "name={},keys={},expires={},sessions={},bytes={},limit_bytes={},default_ttl_ms={ttl},eviction={},evicted={},protected_bytes={}{missing}",
        store.name(),
        count.keys,
        count.expiring,
        count.sessions,
        store.census().total_bytes(),
        store.limit_bytes(),
        store.policy_word(),
        store.evictions.evicted_keys(),
        store.protected_bytes(),
    )
}
