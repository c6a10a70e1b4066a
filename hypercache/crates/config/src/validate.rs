//! Validates a configuration from any source, and reports all errors together.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;

use hypercache_base::human;
use hypercache_base::memory_policy::Commitment;

use super::address::overlap;
use super::cluster::{NAME_BYTES_MAX, check_name};
use super::notice::{Findings, in_quotes};
use super::read::join;
use super::resolve::PASSWORD_BYTES_MAX;
use super::units::Size;
use super::{
    Config, DEFAULT_STORE, MemoryLimit, Network, PersistenceMode, STORES_MAX, SizeOrShare, Store, cluster,
    otlp, tls,
};
use crate::sections::cache::USEFUL_MEMORY_MIN;
use crate::sections::stores::StoreChange;
use crate::setting::Setting;
use crate::setting::form::{Form, Printed};

/// The size of `sun_path` on Linux, less the terminating NUL.
const SOCKET_PATH_BYTES_MAX: usize = 107;
pub(crate) const TEXT_BYTES_MAX: usize = 1024;
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
/// The node's own log targets.
const TARGETS: [&str; 5] =
    ["hypercache", "hypercache::node", "hypercache::command", "hypercache::audit", "hypercache::operation"];
/// The libraries that log. Their targets are the paths of their modules.
const LIBRARIES: [&str; 8] =
    ["openraft", "chitchat", "object_store", "h2", "hyper_util", "tonic", "tower", "opentelemetry"];

/// Letters of `notify-keyspace-events`.
const EVENT_LETTERS: &str = "KEAg$lshzxetdmnocaSTIV";

/// Validates `config`. The first `unlisted` stores are implicit and have no index in the file's list.
pub fn validate(config: &Config, unlisted: usize, findings: &mut Findings) {
    for (key, setting, value) in config.printed().leaves("") {
        within(&key, setting, &value, findings);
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

fn within(key: &str, setting: &Setting, value: &Printed, findings: &mut Findings) {
    if let Some((bound, value)) = setting.bound.zip(value.number()).filter(|(bound, it)| !bound.holds(*it)) {
        findings.fault(key, format!("is {}, must be {bound}", bound.show(value)));
    }
}

fn node(config: &Config, findings: &mut Findings) {
    check_name("node.id", &config.node.id, findings);
    directory("node.data_dir", &config.node.data_dir, findings);
    let data = config.cache.max_memory;
    if (1..USEFUL_MEMORY_MIN).contains(&data) {
        let message = format!("is {data} bytes, too little for almost any key; a larger unit may be missing");
        findings.warn("cache.max_memory", message);
    }
    if let MemoryLimit::Bytes(limit) = config.node.memory_limit
        && limit != 0
        && data >= limit
    {
        let message = format!(
            "is {}, not less than node.memory_limit ({}), which is reached first",
            Size(data),
            Size(limit)
        );
        findings.warn("cache.max_memory", message);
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
    if let SizeOrShare::Share(percent @ (0 | 101..)) = network.max_client_memory {
        findings.fault("network.max_client_memory", format!("is {percent}%, must be 1% to 100%"));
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
            let message = format!(
                "is {}, which must be the first store, because it is database 0",
                in_quotes(DEFAULT_STORE)
            );
            findings.fault(&format!("stores[{}].name", index - unlisted), message);
        }
        None => findings.fault("stores", format!("has no store named `{DEFAULT_STORE}`")),
    }
    let mut names = BTreeSet::new();
    for (index, store) in config.stores.iter().enumerate() {
        let Some(listed) = index.checked_sub(unlisted) else {
            names.insert(store.name.as_str());
            no_evict_prefixes(store, "cache", findings);
            continue;
        };
        let path = format!("stores[{listed}]");
        store_rules(store, &config.new_store(String::new()), &path, findings);
        if !names.insert(store.name.as_str()) {
            findings.fault(
                &format!("{path}.name"),
                format!("{} is the name of an earlier store", in_quotes(&store.name)),
            );
        }
    }
    budgets(config, findings);
}

fn store_name(store: &Store, key: &str, findings: &mut Findings) {
    let name = &store.name;
    let valid = (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
        && !name.chars().all(|c| c.is_ascii_digit());
    if !valid {
        let message = format!(
            "is {}, must be 1 to {NAME_BYTES_MAX} letters, digits, `-` or `_`, and not only digits",
            in_quotes(name)
        );
        findings.fault(key, message);
    }
}

fn no_evict_prefixes(store: &Store, path: &str, findings: &mut Findings) {
    if store.eviction == crate::Eviction::Session && !store.no_evict_prefixes.is_empty() {
        let message = "must be empty in a store with session eviction, which evicts whole sessions";
        findings.fault(&join(path, crate::NO_EVICT_PREFIXES_KEY), message);
    }
}

/// Validates the store at `path` in isolation. Values inherited from `usual` are validated where they are
/// defined.
fn store_rules(store: &Store, usual: &Store, path: &str, findings: &mut Findings) {
    store_name(store, &join(path, "name"), findings);
    no_evict_prefixes(store, path, findings);
    let [own, usual] = [store, usual].map(|store| StoreChange::print(store).leaves(path));
    for ((key, setting, value), (_, _, usual)) in own.into_iter().zip(usual) {
        if value.number() != usual.number() {
            within(&key, setting, &value, findings);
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

fn budgets(config: &Config, findings: &mut Findings) {
    let process = if let MemoryLimit::Bytes(bytes) = config.node.memory_limit { bytes } else { 0 };
    let stores = Vec::from_iter(config.stores.iter().map(|store| (store.max_memory, 0)));
    let budgets = Commitment::new(config.cache.max_memory, process, &stores).budgets;
    if budgets.is_scaled() {
        let message = format!(
            "have budgets (max_memory) of {} in all, but the node's capacity is {}, so the budgets are scaled down",
            human::bytes(budgets.configured_bytes as f64),
            human::bytes(budgets.capacity_bytes as f64)
        );
        findings.warn("stores", message);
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
            return Err(format!(
                "{} is not valid: expected a level ({levels}) or target=level",
                in_quotes(term)
            ));
        }
        let is_known = |it: &str| TARGETS.contains(&it) || LIBRARIES.iter().any(|name| it.starts_with(name));
        if let Some((target, _)) = term.split_once('=').filter(|(target, _)| !is_known(target)) {
            let known = [&TARGETS[..], &LIBRARIES].concat().join(", ");
            return Err(format!("{} is not a log target; expected one of: {known}", in_quotes(target)));
        }
    }
    Ok(())
}
