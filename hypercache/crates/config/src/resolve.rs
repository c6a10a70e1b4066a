//! Builds the complete configuration from the parsed settings and the defaults.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use super::address::{Addresses, Listen};
use super::file::{ReplicationFactor, StorePersistence};
use super::notice::Findings;
use super::read::join;
use super::secret::secret;
use super::{Config, DEFAULT_STORE, Fsync, PersistenceMode, Store, backup, cluster, otlp, replicaof};
use crate::sections::File;
use crate::sections::network::NetworkSection;
use crate::sections::stores::StoreChange;
use crate::setting::form::Form;
use crate::{MemoryLimit, Network};

/// The default data directory is the subdirectory of this one that has the node's ID as its name.
pub const DATA_PARENT: &str = "./data";

pub const PASSWORD_BYTES_MAX: usize = 512;

/// The error message for persistence options that the store's mode does not use.
pub const MODE_MISSING: &str = "is missing: the other persistence settings need a mode that uses them (aof+snapshot, aof_only or, \
                                without fsync, snapshot_only)";

/// Fills in the defaults. Errors are recorded in `findings`; the result is valid only if there are none.
pub fn resolve(file: File, findings: &mut Findings) -> Config {
    let mut config = Config::default();
    file.assign(&mut config);
    if file.node.and_then(|node| node.data_dir).is_none() {
        config.node.data_dir = Path::new(DATA_PARENT).join(&config.node.id);
    }
    network(&mut config.network, file.network.unwrap_or_default());
    if let Some(MemoryLimit::Bytes(bytes)) = file.cache.and_then(|cache| cache.max_memory) {
        (config.cache.max_memory, config.cache.derives_max_memory) = (bytes, false);
    }
    if !config.persistence.enabled && file.persistence.and_then(|it| it.stores?.mode).is_none() {
        config.persistence.stores.mode = PersistenceMode::Disabled;
    }
    cluster::resolve(&mut config.cluster, file.cluster.unwrap_or_default(), findings);
    let listed = file.stores.unwrap_or_default().listed;
    let replicated =
        listed.iter().position(|store| store.replication_factor.is_some_and(|ReplicationFactor(n)| n > 1));
    config.stores = stores(listed, &config.new_store(String::new()), findings);
    ignore_replication_when_standalone(&mut config, replicated, findings);
    apply_persistence_switch(&mut config, findings);
    replicaof::resolve(&mut config.replicaof, file.replicaof.unwrap_or_default(), findings);
    backup::resolve(&mut config.backup, file.backup.unwrap_or_default(), findings);
    let (password, path) =
        (config.security.requirepass.take(), file.security.and_then(|it| it.requirepass_file));
    config.security.requirepass = secret("security.requirepass", "password", password, path, findings);
    config.telemetry.log.level = log_filter(&config.telemetry.log.level);
    if file.telemetry.and_then(|telemetry| telemetry.log?.dir).is_none() {
        config.telemetry.log.dir = Path::new("./logs").join(&config.node.id);
    }
    otlp::resolve(&mut config.telemetry, findings);
    config
}

fn network(network: &mut Network, section: NetworkSection) {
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
    if network.io_threads == 0 {
        network.io_threads = Network::default().io_threads;
    }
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
    let of_cluster =
        (config.cluster.replication_factor > Some(1)).then(|| "cluster.replication_factor".to_owned());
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
        let has_wal = keeping.iter().any(|store| store.persistence.mode.logs());
        if !has_wal && config.persistence.stores.fsync == Fsync::Always {
            let message = "is always, but no store has a WAL: set persistence.mode to aof+snapshot";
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
fn stores(listed: Vec<StoreChange>, usual: &Store, findings: &mut Findings) -> Vec<Store> {
    let mut stores = Vec::with_capacity(listed.len() + 1);
    if !listed.iter().any(|store| store.name.as_deref() == Some(DEFAULT_STORE)) {
        stores.push(Store { name: DEFAULT_STORE.to_owned(), ..usual.clone() });
    }
    for (index, section) in listed.into_iter().enumerate() {
        let path = format!("stores[{index}]");
        if section.name.is_none() {
            findings.fault(&format!("{path}.name"), "is missing: every store needs a name");
        }
        let mut store = usual.clone();
        section.assign(&mut store);
        if section.persistence.is_some_and(|StorePersistence(change)| change.is_in_vain(&usual.persistence)) {
            findings.fault(&join(&path, "persistence.mode"), MODE_MISSING);
        }
        stores.push(store);
    }
    stores
}
