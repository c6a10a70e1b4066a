//! Builds the complete configuration from the parsed settings and the defaults.

use std::net::Ipv4Addr;
use std::net::SocketAddr;
use std::path::Path;

use super::Config;
use super::DEFAULT_STORE;
use super::Fsync;
use super::NodePersistence;
use super::OutputLimit;
use super::PersistenceMode;
use super::Secret;
use super::Store;
use super::address::Addresses;
use super::address::Listen;
use super::address::Permissions;
use super::backup;
use super::cluster;
use super::file::CacheSection;
use super::file::CuckooFilter;
use super::file::File;
use super::file::LogSection;
use super::file::NetworkSection;
use super::file::OutputLimitSection;
use super::file::PersistenceMap;
use super::file::PersistenceSection;
use super::file::ReplicationFactor;
use super::file::SecuritySection;
use super::file::StorePersistence;
use super::file::StoreSection;
use super::file::TelemetrySection;
use super::file::TracingSection;
use super::notice::Findings;
use super::otlp;
use super::read::join;
use super::read::set;
use super::read::set_time;
use super::replicaof;
use super::secret::secret;
use super::tls;
use super::units::Size;

pub const PASSWORD_BYTES_MAX: usize = 512;

/// The error message for persistence options on a store without a persistence mode.
pub const MODE_MISSING: &str = "is missing: the other persistence settings need a mode (aof+snapshot, aof_only, snapshot_only or disabled)";

/// Fills in the defaults. Errors are recorded in `findings`; the result is valid only if there are none.
pub fn resolve(file: File, findings: &mut Findings) -> Config {
    let mut config = Config::default();
    let node = file.node.unwrap_or_default();
    set(&mut config.node.id, node.id);
    config.node.data_dir = node.data_dir.unwrap_or_else(|| Path::new("./data").join(&config.node.id));
    set(&mut config.node.memory_limit, node.memory_limit);
    set(&mut config.node.disable_thp, node.disable_thp);
    set(&mut config.node.redis_version, node.redis_version);
    network(&mut config, file.network.unwrap_or_default());
    cache(&mut config, file.cache.unwrap_or_default());
    set_time(&mut config.scripts.busy_after, file.scripts.unwrap_or_default().busy_after);
    let search = file.search.unwrap_or_default();
    set_time(&mut config.search.timeout, search.timeout);
    set(&mut config.search.max_indexes, search.max_indexes);
    node_persistence(&mut config.persistence, file.persistence.unwrap_or_default());
    cluster::resolve(&mut config.cluster, file.cluster.unwrap_or_default(), findings);
    let listed = file.stores.unwrap_or_default().listed;
    let replicated =
        listed.iter().position(|store| store.replication_factor.is_some_and(|ReplicationFactor(n)| n > 1));
    config.stores = stores(listed, &config.new_store(String::new()), findings);
    ignore_replication_when_standalone(&mut config, replicated, findings);
    apply_persistence_switch(&mut config, findings);
    config.replicaof = replicaof::resolve(file.replicaof.unwrap_or_default(), findings);
    config.backup = backup::resolve(file.backup.unwrap_or_default(), findings);
    let mut security = file.security.unwrap_or_default();
    set(&mut config.security.enable_debug_command, security.enable_debug_command);
    set(&mut config.security.protected_mode, security.protected_mode);
    set(&mut config.security.allowed_hosts, security.allowed_hosts.take().map(|hosts| hosts.0));
    set(&mut config.security.max_auth_failures, security.max_auth_failures);
    set_time(&mut config.security.auth_timeout, security.auth_timeout);
    config.security.users_file = security.users_file.clone().filter(|path| !path.as_os_str().is_empty());
    set(&mut config.security.users, security.users.take());
    set(&mut config.security.renamed_commands, security.renamed_commands.take().map(|renames| renames.0));
    tls::resolve(&mut config.security.tls, security.tls.take().unwrap_or_default());
    config.security.requirepass = password(security, findings);
    telemetry(&mut config, file.telemetry.unwrap_or_default(), findings);
    config
}

fn set_bytes(slot: &mut usize, given: Option<Size>) {
    set(slot, given.map(|Size(bytes)| usize::try_from(bytes).unwrap_or(usize::MAX)));
}

fn network(config: &mut Config, section: NetworkSection) {
    let network = &mut config.network;
    let listener = |Listen(addresses)| match addresses {
        Some(Addresses { first, extra }) => (first, extra, false),
        None => (SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), Vec::new(), true),
    };
    if let Some(given) = section.resp_addr {
        (network.resp_addr, network.extra_resp_addrs, network.is_resp_off) = listener(given);
    }
    if let Some(given) = section.http_addr {
        (network.http_addr, network.extra_http_addrs, network.is_http_off) = listener(given);
    }
    network.sentinel_addrs = section.sentinel_addr.and_then(|Listen(addresses)| addresses);
    set(&mut network.ipv6_loopback, section.ipv6_loopback);
    network.unix_socket = section.unix_socket.filter(|path| !path.as_os_str().is_empty());
    set(&mut network.unix_socket_permissions, section.unix_socket_permissions.map(|Permissions(mode)| mode));
    set(&mut network.max_connections, section.max_connections);
    set_time(&mut network.idle_timeout, section.idle_timeout);
    set_time(&mut network.tcp_keepalive, section.tcp_keepalive);
    set(&mut network.tcp_backlog, section.tcp_backlog);
    // The default is one thread for each core already.
    set(&mut network.io_threads, section.io_threads.filter(|threads| *threads > 0));
    set(&mut network.adaptive_io_threads, section.adaptive_io_threads);
    set_bytes(&mut network.max_bulk_bytes, section.max_bulk_bytes);
    set_bytes(&mut network.max_query_buffer, section.max_query_buffer);
    set_bytes(&mut network.max_inline_bytes, section.max_inline_bytes);
    set(&mut network.max_arguments, section.max_arguments);
    set_bytes(&mut network.http_max_body, section.http_max_body);
    set_time(&mut network.shutdown_timeout, section.shutdown_timeout);
    set(&mut network.max_client_memory, section.max_client_memory);
    set(&mut network.tracking_max_keys, section.tracking_max_keys);
    set(&mut network.max_subscriptions, section.max_subscriptions);
    set_time(&mut network.max_queue_delay, section.max_queue_delay);
    let limits = section.output_limits.unwrap_or_default();
    output_limit(&mut network.output_limits.normal, limits.normal.unwrap_or_default());
    output_limit(&mut network.output_limits.pubsub, limits.pubsub.unwrap_or_default());
}

fn output_limit(limit: &mut OutputLimit, section: OutputLimitSection) {
    set(&mut limit.hard, section.hard.map(|Size(bytes)| bytes));
    set(&mut limit.soft, section.soft.map(|Size(bytes)| bytes));
    set_time(&mut limit.soft_time, section.soft_time);
}

fn cache(config: &mut Config, section: CacheSection) {
    set(&mut config.cache.databases, section.databases);
    set(&mut config.cache.shards, section.shards);
    set_time(&mut config.cache.expiry_interval, section.expiry_interval);
    if let Some(super::MemoryLimit::Bytes(bytes)) = section.max_memory {
        (config.cache.max_memory, config.cache.derives_max_memory) = (bytes, false);
    }
    set(&mut config.cache.eviction_policy, section.eviction_policy);
    set(&mut config.cache.value_compression, section.value_compression);
    set_time(&mut config.cache.default_ttl, section.default_ttl);
    set(&mut config.cache.keyspace_events, section.keyspace_events);
    set(&mut config.cache.miss_ratio_curves, section.miss_ratio_curves);
    set(&mut config.cache.parameters, section.parameters.map(|parameters| parameters.0));
}

fn telemetry(config: &mut Config, section: TelemetrySection, findings: &Findings) {
    set(&mut config.telemetry.service_name, section.service_name);
    set_time(&mut config.telemetry.slow_command, section.slow_command);
    set_time(&mut config.telemetry.history, section.history);
    let logs = &mut config.telemetry.command_logs;
    let kept = section.command_logs.unwrap_or_default();
    set(&mut logs.slow_entries, kept.slow_entries);
    set(&mut logs.large_request, kept.large_request.map(|Size(bytes)| bytes));
    set(&mut logs.large_request_entries, kept.large_request_entries);
    set(&mut logs.large_reply, kept.large_reply.map(|Size(bytes)| bytes));
    set(&mut logs.large_reply_entries, kept.large_reply_entries);
    log(config, section.log.unwrap_or_default());
    tracing(config, section.tracing.unwrap_or_default());
    otlp::resolve(&mut config.telemetry, section.otlp.unwrap_or_default(), findings);
}

fn log(config: &mut Config, section: LogSection) {
    let log = &mut config.telemetry.log;
    set(&mut log.level, section.level.as_deref().map(log_filter));
    log.dir = section.dir.unwrap_or_else(|| Path::new("./logs").join(&config.node.id));
    set(&mut log.stdout, section.stdout);
    set(&mut log.format, section.format);
    set(&mut log.files, section.files);
    set(&mut log.max_file_size, section.max_file_size.map(|Size(bytes)| bytes));
    set(&mut log.max_files, section.max_files);
    set(&mut log.command_log, section.command_log);
    set(&mut log.command_budget, section.command_budget);
    set(&mut log.keys, section.keys);
}

/// A log filter with its levels in lower case, and with Redis's level names translated.
fn log_filter(filter: &str) -> String {
    let level = |word: &str| match word.trim().to_ascii_lowercase().as_str() {
        "verbose" => "debug".to_owned(),
        "notice" => "info".to_owned(),
        "warning" => "warn".to_owned(),
        "nothing" => "off".to_owned(),
        other => other.to_owned(),
    };
    let terms = filter.split(',').map(|term| match term.split_once('=') {
        Some((target, word)) => format!("{}={}", target.trim(), level(word)),
        None => level(term),
    });
    terms.collect::<Vec<_>>().join(",")
}

fn tracing(config: &mut Config, section: TracingSection) {
    let tracing = &mut config.telemetry.tracing;
    tracing.endpoint = section.endpoint.filter(|endpoint| !endpoint.is_empty());
    tracing.ca_cert_file = section.ca_cert_file.filter(|path| !path.as_os_str().is_empty());
    set(&mut tracing.mode, section.mode);
    set(&mut tracing.span_budget, section.span_budget);
    set(&mut tracing.max_ratio, section.max_ratio);
    set_time(&mut tracing.timeout, section.timeout);
    set(&mut tracing.queue, section.queue);
    set(&mut tracing.batch, section.batch);
    set_time(&mut tracing.flush_interval, section.flush_interval);
}

fn node_persistence(directory: &mut NodePersistence, section: PersistenceSection) {
    set(&mut directory.enabled, section.enabled);
    set(&mut directory.recovery, section.recovery);
    directory.recover_to = section.recover_to;
    directory.import_from = section.import_from.filter(|path| !path.as_os_str().is_empty());
    set(&mut directory.segment_size, section.segment_size.map(|Size(bytes)| bytes));
    set(&mut directory.rewrite_percentage, section.rewrite_percentage);
    set(&mut directory.rewrite_min_size, section.rewrite_min_size.map(|Size(bytes)| bytes));
    let of_stores = PersistenceMap {
        mode: section.mode,
        fsync: section.fsync,
        fsync_interval: section.fsync_interval,
        batch_size: section.batch_size,
        snapshot_interval: section.snapshot_interval,
        compression: section.compression,
    };
    of_stores.change().apply(&mut directory.stores);
}

/// Forces replication factor 1 on a standalone node, with one warning. `replicated` is the index of the first
/// listed store with a higher factor.
fn ignore_replication_when_standalone(
    config: &mut Config,
    replicated: Option<usize>,
    findings: &mut Findings,
) {
    if config.cluster.enabled {
        return;
    }
    let of_cluster = (config.cluster.replication_factor > 1).then(|| "cluster.replication_factor".to_owned());
    if let Some(key) = replicated.map(|index| format!("stores[{index}].replication_factor")).or(of_cluster) {
        let message = "takes effect only in a cluster; this node is standalone (cluster.enabled is false), so no \
                       store is replicated";
        findings.warn(&key, message);
    }
    config.stores.iter_mut().for_each(|store| store.replication_factor = 1);
}

/// Applies `persistence.enabled: false` to all stores, and warns if the settings suggest that data is
/// persisted when it is not.
fn apply_persistence_switch(config: &mut Config, findings: &mut Findings) {
    let keeps = |store: &&mut Store| store.persistence.mode != PersistenceMode::Disabled;
    let keeping: Vec<&mut Store> = config.stores.iter_mut().filter(keeps).collect();
    if config.persistence.enabled {
        if keeping.is_empty() && config.persistence.stores.fsync == Fsync::Always {
            let message =
                "is always, but no store is persistent: set persistence.mode, or persistence of a store";
            findings.warn("persistence.fsync", message);
        }
        return;
    }
    if !keeping.is_empty() {
        let names: Vec<&str> = keeping.iter().map(|store| store.name.as_str()).collect();
        let message = format!(
            "is false, which overrides the persistence settings of these stores: {}",
            names.join(", ")
        );
        findings.warn("persistence.enabled", message);
    }
    keeping.into_iter().for_each(|store| store.persistence.mode = PersistenceMode::Disabled);
    config.persistence.stores.mode = PersistenceMode::Disabled;
}

/// Resolves the stores in order, prepending `default` if it is not listed. `usual` supplies the defaults,
/// such as persistence and the replication factor.
fn stores(listed: Vec<StoreSection>, usual: &Store, findings: &mut Findings) -> Vec<Store> {
    let named = |name: String| Store { name, ..usual.clone() };
    let mut stores = Vec::with_capacity(listed.len() + 1);
    if !listed.iter().any(|store| store.name.as_deref() == Some(DEFAULT_STORE)) {
        stores.push(named(DEFAULT_STORE.to_owned()));
    }
    for (index, section) in listed.into_iter().enumerate() {
        let path = format!("stores[{index}]");
        if section.name.is_none() {
            findings.fault(&format!("{path}.name"), "is missing: every store needs a name");
        }
        let mut store = named(section.name.unwrap_or_default());
        set(&mut store.max_memory, section.max_memory.map(|Size(bytes)| bytes));
        set(&mut store.eviction, section.eviction);
        set_time(&mut store.default_ttl, section.default_ttl);
        set(&mut store.miss_history, section.miss_history.map(|Size(bytes)| bytes));
        set(&mut store.key_journal, section.key_journal);
        set(&mut store.value_compression, section.value_compression);
        set(
            &mut store.replication_factor,
            section.replication_factor.map(|ReplicationFactor(copies)| copies),
        );
        set(&mut store.sharded, section.sharded);
        store.cuckoo_filter = section.cuckoo_filter.and_then(|CuckooFilter(rate)| rate);
        if let Some(StorePersistence(map)) = &section.persistence {
            let change = map.change();
            if change.is_in_vain(&usual.persistence) {
                findings.fault(&join(&path, "persistence.mode"), MODE_MISSING);
            }
            change.apply(&mut store.persistence);
        }
        stores.push(store);
    }
    stores
}

fn password(section: SecuritySection, findings: &mut Findings) -> Option<Secret> {
    secret("security.requirepass", "password", section.requirepass, section.requirepass_file, findings)
}
