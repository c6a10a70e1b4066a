//! Validates a configuration from any source, and reports all errors together.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use super::Config;
use super::DEFAULT_STORE;
use super::MemoryLimit;
use super::Network;
use super::OutputLimits;
use super::Persistence;
use super::PersistenceMode;
use super::STORES_MAX;
use super::SizeOrShare;
use super::Store;
use super::address::overlap;
use super::cluster;
use super::cluster::NAME_BYTES_MAX;
use super::cluster::is_name;
use super::notice::Findings;
use super::otlp;
use super::read::join;
use super::resolve::PASSWORD_BYTES_MAX;
use super::tls;
use super::units::HumanDuration;
use super::units::Size;

/// Shortest interval between sweeps for expired keys.
pub(super) const SWEEP_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// The size of `sun_path` on Linux, less the terminating NUL.
const SOCKET_PATH_BYTES_MAX: usize = 107;
const TEXT_BYTES_MAX: usize = 1024;
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// The unit of a number, for error messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Unit {
    Count,
    Bytes,
    Nanoseconds,
}

/// The inclusive range of a numeric setting. If `zero` is set, 0 is also allowed and means "none".
#[derive(Debug, Clone, Copy)]
pub struct Bound {
    unit: Unit,
    zero: bool,
    least: u64,
    most: u64,
}

impl Bound {
    const fn or_zero(self) -> Self {
        Self { zero: true, ..self }
    }

    fn holds(&self, value: u64) -> bool {
        (self.zero && value == 0) || (self.least..=self.most).contains(&value)
    }

    fn show(&self, value: u64) -> String {
        match self.unit {
            Unit::Count => value.to_string(),
            Unit::Bytes => Size(value).to_string(),
            Unit::Nanoseconds => HumanDuration(Duration::from_nanos(value)).to_string(),
        }
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let or_zero = if self.zero { "0 or " } else { "" };
        write!(f, "{or_zero}{} to {}", self.show(self.least), self.show(self.most))
    }
}

const fn count(least: u64, most: u64) -> Bound {
    Bound { unit: Unit::Count, zero: false, least, most }
}

const fn bytes(least: u64, most: u64) -> Bound {
    Bound { unit: Unit::Bytes, zero: false, least, most }
}

const fn time(least: Duration, most: Duration) -> Bound {
    // The bounds are constants, far below `u64::MAX` nanoseconds.
    Bound {
        unit: Unit::Nanoseconds,
        zero: false,
        least: least.as_nanos() as u64,
        most: most.as_nanos() as u64,
    }
}

const KB: u64 = 1 << 10;
const MB: u64 = 1 << 20;
const GB: u64 = 1 << 30;
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(86_400);
const MILLISECOND: Duration = Duration::from_millis(1);
/// The number of entries in an in-memory command log.
const ENTRIES: Bound = count(0, 1_000_000);
/// The memory of all clients combined.
const CLIENT_MEMORY: Bound = bytes(0, 1 << 50);
/// The minimum is more than an idle node uses.
const PROCESS_MEMORY: Bound = bytes(32 * MB, 1 << 50).or_zero();
/// Wrong passwords per address per minute.
const AUTH_FAILURES: Bound = count(0, 1_000_000);
/// Letters of `notify-keyspace-events`.
const EVENT_LETTERS: &str = "KEAg$lshzxetdmnocaSTIV";
/// At least a cache line for each of 1024 shards.
const MISS_HISTORY: Bound = bytes(64 * KB, 64 * GB).or_zero();
/// Bounded because a lookup scans all journal entries of the key's shard.
const KEY_JOURNAL: Bound = count(0, 262_144);
/// The time limit of a script or a search.
const RUN_TIME: Bound = time(MILLISECOND, Duration::from_secs(365 * 86_400)).or_zero();
const TTL: Bound = time(MILLISECOND, Duration::from_secs(3650 * 86_400)).or_zero();
const MEMORY: Bound = bytes(64 * KB, 1 << 50).or_zero();

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// The key, value and allowed range of each bounded setting outside `stores`.
pub fn bounded(config: &Config) -> Vec<(&'static str, u64, Bound)> {
    let network = &config.network;
    let log = &config.telemetry.log;
    let tracing = &config.telemetry.tracing;
    let logs = &config.telemetry.command_logs;
    let mut all = output_limits(config);
    all.extend(node_persistence(config));
    all.extend(of_cluster(config));
    all.extend(of_cache(config));
    all.extend(of_backup(config));
    all.extend(client_timeouts(config));
    all.extend([
        ("network.max_connections", network.max_connections as u64, count(1, 1_000_000)),
        ("network.tcp_backlog", network.tcp_backlog.into(), count(1, 65_535)),
        ("replicaof.priority", config.replicaof.priority.into(), count(0, i32::MAX as u64)),
        ("network.io_threads", network.io_threads as u64, count(1, 1024)),
        ("network.max_bulk_bytes", network.max_bulk_bytes as u64, bytes(KB, 3 * GB)),
        ("network.max_query_buffer", network.max_query_buffer as u64, bytes(64 * KB, 3 * GB)),
        ("network.max_inline_bytes", network.max_inline_bytes as u64, bytes(KB, 16 * MB)),
        ("network.max_arguments", network.max_arguments as u64, count(16, 16_777_216)),
        ("network.http_max_body", network.http_max_body as u64, bytes(KB, 4 * GB)),
        ("network.tracking_max_keys", network.tracking_max_keys as u64, count(0, u32::MAX as u64)),
        ("network.max_subscriptions", network.max_subscriptions as u64, count(0, u32::MAX as u64)),
        ("scripts.busy_after", nanoseconds(config.scripts.busy_after), RUN_TIME),
        ("search.max_indexes", config.search.max_indexes as u64, count(1, 16_384)),
        ("search.timeout", nanoseconds(config.search.timeout), RUN_TIME),
        ("telemetry.command_logs.slow_entries", logs.slow_entries as u64, ENTRIES),
        ("telemetry.command_logs.large_request", logs.large_request, bytes(0, 1 << 50)),
        ("telemetry.command_logs.large_request_entries", logs.large_request_entries as u64, ENTRIES),
        ("telemetry.command_logs.large_reply", logs.large_reply, bytes(0, 1 << 50)),
        ("telemetry.command_logs.large_reply_entries", logs.large_reply_entries as u64, ENTRIES),
        ("telemetry.log.max_file_size", log.max_file_size, bytes(4 * KB, 64 * GB)),
        ("telemetry.log.max_files", log.max_files as u64, count(1, 1000)),
        ("telemetry.log.command_budget", log.command_budget.into(), count(0, 1_000_000)),
        ("telemetry.tracing.span_budget", tracing.span_budget.into(), count(0, 1_000_000)),
        ("telemetry.tracing.timeout", nanoseconds(tracing.timeout), time(100 * MILLISECOND, 5 * MINUTE)),
        (
            "telemetry.otlp.metrics_interval",
            nanoseconds(config.telemetry.otlp.metrics_interval),
            time(100 * MILLISECOND, 1440 * MINUTE),
        ),
        ("telemetry.tracing.queue", tracing.queue as u64, count(1, 1_048_576)),
        ("telemetry.tracing.batch", tracing.batch as u64, count(1, 65_536)),
        (
            "telemetry.tracing.flush_interval",
            nanoseconds(tracing.flush_interval),
            time(10 * MILLISECOND, MINUTE),
        ),
        (
            "security.tls.handshake_timeout",
            nanoseconds(config.security.tls.handshake_timeout),
            time(100 * MILLISECOND, 5 * MINUTE),
        ),
        (
            "telemetry.slow_command",
            nanoseconds(config.telemetry.slow_command),
            time(Duration::from_micros(1), MINUTE),
        ),
        ("telemetry.history", nanoseconds(config.telemetry.history), time(MINUTE, 7 * DAY).or_zero()),
    ]);
    all
}

fn output_limits(config: &Config) -> Vec<(&'static str, u64, Bound)> {
    const HELD: Bound = bytes(0, 1 << 50);
    let OutputLimits { normal, pubsub } = &config.network.output_limits;
    let time = time(SECOND, DAY).or_zero();
    vec![
        ("network.output_limits.normal.hard", normal.hard, HELD),
        ("network.output_limits.normal.soft", normal.soft, HELD),
        ("network.output_limits.normal.soft_time", nanoseconds(normal.soft_time), time),
        ("network.output_limits.pubsub.hard", pubsub.hard, HELD),
        ("network.output_limits.pubsub.soft", pubsub.soft, HELD),
        ("network.output_limits.pubsub.soft_time", nanoseconds(pubsub.soft_time), time),
    ]
}

fn client_timeouts(config: &Config) -> [(&'static str, u64, Bound); 4] {
    let network = &config.network;
    let year = Duration::from_secs(365 * 86_400);
    // The range that Linux accepts for `TCP_KEEPIDLE`.
    let keepalive = time(SECOND, Duration::from_secs(32_767)).or_zero();
    let ending = time(MILLISECOND, Duration::from_secs(3600)).or_zero();
    [
        ("network.idle_timeout", nanoseconds(network.idle_timeout), time(100 * MILLISECOND, year).or_zero()),
        ("network.tcp_keepalive", nanoseconds(network.tcp_keepalive), keepalive),
        ("network.shutdown_timeout", nanoseconds(network.shutdown_timeout), ending),
        (
            "network.max_queue_delay",
            nanoseconds(network.max_queue_delay),
            time(MILLISECOND, MINUTE).or_zero(),
        ),
    ]
}

fn of_cache(config: &Config) -> [(&'static str, u64, Bound); 5] {
    let cache = &config.cache;
    [
        ("cache.databases", cache.databases as u64, count(1, STORES_MAX as u64)),
        ("cache.shards", cache.shards as u64, count(1, 1024)),
        ("cache.expiry_interval", nanoseconds(cache.expiry_interval), time(SWEEP_INTERVAL_MIN, MINUTE)),
        ("cache.max_memory", cache.max_memory, MEMORY),
        ("cache.default_ttl", nanoseconds(cache.default_ttl), TTL),
    ]
}

fn of_backup(config: &Config) -> [(&'static str, u64, Bound); 2] {
    [
        ("backup.keep", config.backup.keep as u64, count(1, 1000)),
        ("backup.s3.timeout", nanoseconds(config.backup.s3.timeout), time(100 * MILLISECOND, 60 * MINUTE)),
    ]
}

fn of_cluster(config: &Config) -> [(&'static str, u64, Bound); 5] {
    let cluster = &config.cluster;
    let heartbeat = time(20 * MILLISECOND, Duration::from_secs(10));
    [
        ("cluster.expect", cluster.expect as u64, count(1, 64)),
        ("cluster.heartbeat", nanoseconds(cluster.heartbeat), heartbeat),
        ("cluster.election_timeout", nanoseconds(cluster.election_timeout), time(100 * MILLISECOND, MINUTE)),
        (
            "cluster.max_clock_offset",
            nanoseconds(cluster.max_clock_offset),
            time(100 * MILLISECOND, DAY).or_zero(),
        ),
        ("cluster.spool_max_size", cluster.spool_max_size, bytes(0, 1 << 50)),
    ]
}

fn node_persistence(config: &Config) -> Vec<(&'static str, u64, Bound)> {
    let directory = &config.persistence;
    let mut all = store_persistence(&directory.stores).to_vec();
    all.extend([
        ("persistence.segment_size", directory.segment_size, bytes(64 * KB, 64 * GB)),
        ("persistence.rewrite_percentage", directory.rewrite_percentage.into(), count(0, 1_000_000)),
        ("persistence.rewrite_min_size", directory.rewrite_min_size, bytes(0, 1 << 50)),
    ]);
    all
}

/// The bounded persistence settings. Keys are relative to a store or to the top level of the file.
fn store_persistence(persistence: &Persistence) -> [(&'static str, u64, Bound); 3] {
    [
        (
            "persistence.fsync_interval",
            nanoseconds(persistence.fsync_interval),
            time(MILLISECOND, Duration::from_secs(3600)),
        ),
        ("persistence.batch_size", persistence.batch_size as u64, count(1, 1_000_000_000)),
        ("persistence.snapshot_interval", nanoseconds(persistence.snapshot_interval), time(SECOND, 30 * DAY)),
    ]
}

/// Validates `config`. The first `unlisted` stores are implicit and have no index in the file's list.
pub fn validate(config: &Config, unlisted: usize, findings: &mut Findings) {
    for (key, value, bound) in bounded(config) {
        within(key, value, bound, findings);
    }
    node(config, findings);
    network(config, findings);
    if !config.cache.shards.is_power_of_two() {
        findings.fault("cache.shards", format!("is {}, must be a power of two", config.cache.shards));
    }
    if let Some(letter) = config.cache.keyspace_events.chars().find(|letter| !EVENT_LETTERS.contains(*letter))
    {
        let message = format!("has {letter:?}, must contain only the letters {EVENT_LETTERS}");
        findings.fault("cache.keyspace_events", message);
    }
    stores(config, unlisted, findings);
    first_import(config, findings);
    if config.replicaof.is_unguarded && config.cluster.enabled {
        findings.fault("replicaof.guard", "is false, which only a standalone node supports");
    }
    cluster::validate(config, unlisted, findings);
    security(config, findings);
    tls::validate(config, findings);
    telemetry(config, findings);
}

fn within(key: &str, value: u64, bound: Bound, findings: &mut Findings) {
    if !bound.holds(value) {
        findings.fault(key, format!("is {}, must be {bound}", bound.show(value)));
    }
}

fn node(config: &Config, findings: &mut Findings) {
    let id = &config.node.id;
    if !is_name(id) {
        let message = format!(
            "is {id:?}, must be 1 to {NAME_BYTES_MAX} letters, digits, `-`, `_` or `.`, starting with a letter or digit"
        );
        findings.fault("node.id", message);
    }
    directory("node.data_dir", &config.node.data_dir, findings);
    if let MemoryLimit::Bytes(limit) = config.node.memory_limit {
        within("node.memory_limit", limit, PROCESS_MEMORY, findings);
        let data = config.cache.max_memory;
        if limit != 0 && data >= limit {
            let message = format!(
                "is {}, not less than node.memory_limit ({}), which is reached first",
                Size(data),
                Size(limit)
            );
            findings.warn("cache.max_memory", message);
        }
    }
}

fn directory(key: &str, path: &Path, findings: &mut Findings) {
    if path.as_os_str().is_empty() {
        findings.fault(key, "is empty, must name a directory");
    } else if path.is_file() {
        findings.fault(key, format!("{} is a file, must be a directory", path.display()));
    }
}

fn network(config: &Config, findings: &mut Findings) {
    let network = &config.network;
    listeners(network, findings);
    match network.max_client_memory {
        SizeOrShare::Size(size) => within("network.max_client_memory", size, CLIENT_MEMORY, findings),
        SizeOrShare::Share(percent) if (1..=100).contains(&percent) => {}
        SizeOrShare::Share(percent) => {
            findings.fault("network.max_client_memory", format!("is {percent}%, must be 1% to 100%"));
        }
    }
    if network.max_query_buffer < network.max_bulk_bytes {
        let message = format!(
            "is {}, must be at least network.max_bulk_bytes ({}), so that the longest argument fits",
            Size(network.max_query_buffer as u64),
            Size(network.max_bulk_bytes as u64)
        );
        findings.fault("network.max_query_buffer", message);
    }
}

fn listeners(network: &Network, findings: &mut Findings) {
    let mut taken: Vec<(&str, SocketAddr)> = Vec::new();
    for (key, addresses) in network.open_listeners() {
        for address in addresses.iter() {
            // One listener may have both wildcards, `0.0.0.0` and `::`; each then serves its own family.
            let competes = |(owner, other): &&(&str, SocketAddr)| {
                overlap(address, *other) && (*owner != key || address.is_ipv4() == other.is_ipv4())
            };
            if let Some((owner, other)) = taken.iter().find(competes) {
                let remedy = if *owner == key { "remove one of them" } else { "use another port" };
                findings.fault(key, format!("{address} is taken by {owner} ({other}): {remedy}"));
            }
            taken.push((key, address));
        }
    }
    if network.is_resp_off && network.unix_socket.is_none() {
        findings.fault(
            "network.resp_addr",
            "Configured to not listen anywhere, exiting. Set a port or a Unix socket",
        );
    } else if network.is_resp_off && network.sentinel_addrs.is_some() {
        findings.fault("network.sentinel_addr", "needs a TCP port to report, but network.resp_addr is off");
    }
    let length = network.unix_socket.as_ref().map_or(0, |path| path.as_os_str().len());
    if length > SOCKET_PATH_BYTES_MAX {
        let message =
            format!("has {length} bytes, but a socket path may have at most {SOCKET_PATH_BYTES_MAX}");
        findings.fault("network.unix_socket", message);
    }
}

fn stores(config: &Config, unlisted: usize, findings: &mut Findings) {
    if config.stores.len() > STORES_MAX {
        let message = format!(
            "has {} stores including `{DEFAULT_STORE}`; the limit is {STORES_MAX}",
            config.stores.len()
        );
        findings.fault("stores", message);
    }
    match config.stores.iter().position(|store| store.name == DEFAULT_STORE) {
        Some(0) => {}
        Some(index) => {
            let message =
                format!("is {DEFAULT_STORE:?}, which must be the first store, because it is database 0");
            findings.fault(&format!("stores[{}].name", index - unlisted), message);
        }
        None => findings.fault("stores", format!("has no store named `{DEFAULT_STORE}`")),
    }
    let mut names = BTreeSet::new();
    for (index, store) in config.stores.iter().enumerate() {
        let Some(listed) = index.checked_sub(unlisted) else {
            names.insert(store.name.as_str());
            continue;
        };
        let path = format!("stores[{listed}]");
        store_rules(store, &config.new_store(String::new()), &path, findings);
        if !names.insert(store.name.as_str()) {
            findings
                .fault(&format!("{path}.name"), format!("{:?} is the name of an earlier store", store.name));
        }
        more_than_all(config, store, &path, findings);
    }
}

fn store_name(store: &Store, key: &str, findings: &mut Findings) {
    let name = &store.name;
    let valid = (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
        && !name.chars().all(|c| c.is_ascii_digit());
    if !valid {
        let message = format!(
            "is {name:?}, must be 1 to {NAME_BYTES_MAX} letters, digits, `-` or `_`, and not only digits"
        );
        findings.fault(key, message);
    }
}

/// Validates the store at `path` in isolation. Values inherited from `usual` are validated where they are
/// defined.
fn store_rules(store: &Store, usual: &Store, path: &str, findings: &mut Findings) {
    store_name(store, &join(path, "name"), findings);
    within(&join(path, "max_memory"), store.max_memory, MEMORY, findings);
    if store.default_ttl != usual.default_ttl {
        within(&join(path, "default_ttl"), nanoseconds(store.default_ttl), TTL, findings);
    }
    within(&join(path, "miss_history"), store.miss_history, MISS_HISTORY, findings);
    within(&join(path, "key_journal"), store.key_journal as u64, KEY_JOURNAL, findings);
    for ((key, value, bound), (_, usual, _)) in
        store_persistence(&store.persistence).into_iter().zip(store_persistence(&usual.persistence))
    {
        if value != usual {
            within(&join(path, key), value, bound, findings);
        }
    }
}

/// Validates a store created at runtime, and returns the first error.
pub fn check_store(store: &Store) -> Result<(), String> {
    let mut findings = Findings::default();
    let name = if crate::shadow::owner(&store.name).is_some() { DEFAULT_STORE } else { &store.name };
    store_rules(
        &Store { name: name.to_owned(), ..store.clone() },
        &Store::named(String::new()),
        "",
        &mut findings,
    );
    findings.faults.first().map_or(Ok(()), |fault| Err(fault.to_string()))
}

fn more_than_all(config: &Config, store: &Store, path: &str, findings: &mut Findings) {
    let all = config.cache.max_memory;
    if all != 0 && store.max_memory > all {
        let message = format!(
            "is {}, more than cache.max_memory ({}), which is reached first",
            Size(store.max_memory),
            Size(all)
        );
        findings.warn(&format!("{path}.max_memory"), message);
    }
}

fn first_import(config: &Config, findings: &mut Findings) {
    const KEY: &str = "persistence.import_from";
    let Some(path) = &config.persistence.import_from else { return };
    if config.cluster.enabled {
        findings
            .fault(KEY, "requires a standalone node; import into a cluster with `hypercache import --url`");
    } else if !config.persistence.enabled {
        findings.fault(KEY, "requires persistence.enabled");
    } else if config.stores.iter().any(|store| store.persistence.mode == PersistenceMode::Disabled) {
        let message = format!(
            "{} is imported, but a restart can lose the keys of a store that is not persistent",
            path.display()
        );
        findings.warn(KEY, message);
    }
}

fn security(config: &Config, findings: &mut Findings) {
    let rules = &config.security;
    within("security.max_auth_failures", rules.max_auth_failures.into(), AUTH_FAILURES, findings);
    let timeout = time(SECOND, DAY).or_zero();
    within("security.auth_timeout", nanoseconds(rules.auth_timeout), timeout, findings);
    if rules.users_file.is_some() && !rules.users.is_empty() {
        findings.fault(
            "security.users_file",
            "cannot be combined with users in the configuration; move them there",
        );
    }
    if let Some(password) = &config.security.requirepass {
        if password.0.is_empty() || password.0.len() > PASSWORD_BYTES_MAX {
            let message = format!("has {} bytes, must have 1 to {PASSWORD_BYTES_MAX}", password.0.len());
            findings.fault("security.requirepass", message);
        }
        return;
    }
    // In these cases the ACL rules determine whether the default user has a password.
    if rules.users_file.is_some() || rules.users.iter().any(|user| user.name == "default") {
        return;
    }
    let network = &config.network;
    // The Sentinel port serves no keys.
    for (key, addresses) in network.open_listeners().filter(|(key, _)| *key != "network.sentinel_addr") {
        let Some(address) = addresses.iter().find(|address| !address.ip().is_loopback()) else { continue };
        let message = if config.security.protected_mode {
            format!(
                "{address} can be reached from other machines, but protected mode rejects remote clients until a password \
                 is set (security.protected_mode); set security.requirepass_file to accept them"
            )
        } else {
            format!(
                "{address} can be reached from other machines and no password is set: any client that can connect can read \
                 and write all keys; set security.requirepass_file, or listen on 127.0.0.1"
            )
        };
        findings.warn(key, message);
    }
}

fn telemetry(config: &Config, findings: &mut Findings) {
    let ratio = config.telemetry.tracing.max_ratio;
    if !(0.0..=1.0).contains(&ratio) {
        findings.fault("telemetry.tracing.max_ratio", format!("is {ratio}, must be from 0 to 1"));
    }
    let telemetry = &config.telemetry;
    if telemetry.service_name.is_empty() || telemetry.service_name.len() > TEXT_BYTES_MAX {
        findings.fault("telemetry.service_name", format!("must have 1 to {TEXT_BYTES_MAX} bytes"));
    }
    if let Err(message) = log_filter(&telemetry.log.level) {
        findings.fault("telemetry.log.level", message);
    }
    directory("telemetry.log.dir", &telemetry.log.dir, findings);
    if !telemetry.log.stdout && !telemetry.log.files && !telemetry.otlp.logs {
        findings.warn(
            "telemetry.log.files",
            "is false and so is telemetry.log.stdout, so all log lines are discarded",
        );
    }
    if telemetry.tracing.batch > telemetry.tracing.queue {
        let message = format!(
            "is {}, must be at most telemetry.tracing.queue ({})",
            telemetry.tracing.batch, telemetry.tracing.queue
        );
        findings.fault("telemetry.tracing.batch", message);
    }
    otlp::validate(telemetry, findings);
}

/// Checks that `filter` is a comma-separated list of levels and `target=level` terms.
fn log_filter(filter: &str) -> Result<(), String> {
    if filter.len() > TEXT_BYTES_MAX {
        return Err(format!("must have at most {TEXT_BYTES_MAX} bytes"));
    }
    let is_level = |text: &str| LEVELS.iter().any(|level| text.eq_ignore_ascii_case(level));
    let of_target = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | ':' | '-' | '.');
    for term in filter.split(',').map(str::trim) {
        let valid = match term.split_once('=') {
            None => is_level(term),
            Some((target, level)) => !target.is_empty() && target.chars().all(of_target) && is_level(level),
        };
        if !valid {
            let levels = LEVELS.join(", ");
            return Err(format!("{term:?} is not valid: expected a level ({levels}) or target=level"));
        }
    }
    Ok(())
}
