//! Warns where a node's configuration differs from the cluster's agreed settings, and names the command that applies
//! the configured value.

use hypercache_admin::NodeState;
use hypercache_admin::config::shared;
use hypercache_cluster::metadata::ClusterMetadata;
use hypercache_config::units::{HumanDuration, Size};
use hypercache_config::{Config, Eviction, PersistenceMode, Store, Word};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;

/// Options of `STORE CREATE` and `STORE ALTER`, with their values.
type Options = Vec<(&'static str, String)>;

/// Logs one warning for each difference. The node must have applied `metadata`.
pub fn warn(state: &NodeState, metadata: &ClusterMetadata) {
    for message in of_stores(&state.config, metadata) {
        ConfigWarned { name: "stores", message: &message }.emit();
    }
    for shared::Overridden { key, name, configured, current } in shared::overridden(state) {
        let message = format!(
            "{name} is \"{current}\" in the cluster, which overrides \"{configured}\" from this node's \
             configuration; to use each node's configuration again, run: CONFIG UNSET {name}"
        );
        ConfigWarned { name: key, message: &message }.emit();
    }
}

fn of_stores(config: &Config, metadata: &ClusterMetadata) -> Vec<String> {
    let mut messages = Vec::new();
    for (position, wanted) in config.stores.iter().enumerate() {
        let name = &wanted.name;
        let Some((index, current)) = metadata.stores.iter().find(|(_, current)| current.name == *name) else {
            let mut options = placement(wanted);
            options.extend(without(settings(wanted), &settings(&config.new_store(name.clone()))));
            messages.push(format!(
                "store {name} is configured, but the cluster does not have it; to create it, run: STORE CREATE \
                 {name} {}",
                join(&options)
            ));
            continue;
        };
        if *index != position {
            messages.push(format!(
                "store {name} has index {index} in the cluster, not {position} as configured; select it by name"
            ));
        }
        // A store that this build cannot read is reported when the node applies the metadata.
        if let Ok(current) = current.store() {
            messages.extend(of_store(wanted, current, *index == 0));
        }
    }
    for (index, founded) in metadata.founded_on.stores.iter().enumerate() {
        let name = &founded.name;
        let exists = metadata.stores.get(&index).is_some_and(|store| store.name == *name);
        if exists && config.stores.iter().all(|store| store.name != *name) {
            messages.push(format!(
                "store {name} is no longer configured, but the cluster still has it; to delete it with all its \
                 keys, run: STORE DROP {name}"
            ));
        }
    }
    messages
}

fn of_store(wanted: &Store, mut current: Store, is_default: bool) -> Vec<String> {
    let (name, mut messages) = (&wanted.name, Vec::new());
    let message = |present: &str, command: &str| {
        format!(
            "store {name} has {present} in the cluster, which overrides this node's configuration; to apply the \
             configuration, run: {command}"
        )
    };
    if wanted.eviction != current.eviction {
        let present = format!("EVICTION {}", current.eviction.word());
        if [wanted.eviction, current.eviction].contains(&Eviction::Session) {
            messages.push(format!(
                "store {name} has {present} in the cluster, which overrides this node's configuration; an \
                 existing store cannot switch to or from session eviction"
            ));
            current.eviction = wanted.eviction;
        } else if is_default {
            // Unlike `STORE ALTER default`, `CONFIG SET` changes all numbered databases.
            let command = format!("CONFIG SET maxmemory-policy {}", wanted.eviction.redis_name());
            messages.push(message(&present, &command));
            current.eviction = wanted.eviction;
        }
    }
    if is_default && wanted.value_compression != current.value_compression {
        let command = format!("CONFIG SET value-compression {}", wanted.value_compression.word());
        messages.push(message(&format!("VALUECOMPRESSION {}", current.value_compression.word()), &command));
        current.value_compression = wanted.value_compression;
    }
    if wanted.no_evict_prefixes != current.no_evict_prefixes {
        let setter = if is_default {
            "CONFIG SET no-evict-prefixes".to_owned()
        } else {
            format!("STORE ALTER {name} NOEVICTPREFIXES")
        };
        let present = format!("NOEVICTPREFIXES '{}'", current.no_evict_prefixes);
        messages.push(message(&present, &format!("{setter} '{}'", wanted.no_evict_prefixes)));
    }
    let (fsync, present) = (wanted.persistence.fsync, &mut current.persistence);
    let both_persist = ![wanted.persistence.mode, present.mode].contains(&PersistenceMode::Disabled);
    if is_default && both_persist && fsync != present.fsync {
        let command = format!("CONFIG SET appendfsync {}", fsync.redis_name());
        messages.push(message(&format!("FSYNC {}", present.fsync.word()), &command));
        present.fsync = fsync;
    }
    for options in [placement, settings] {
        let (wanted, current) = (options(wanted), options(&current));
        let changes = without(wanted, &current);
        let mut present = current;
        present.retain(|(option, _)| changes.iter().any(|(changed, _)| changed == option));
        if !changes.is_empty() {
            messages.push(message(&join(&present), &format!("STORE ALTER {name} {}", join(&changes))));
        }
    }
    messages
}

/// The options whose change moves data between nodes.
fn placement(store: &Store) -> Options {
    let sharded = if store.sharded { "YES" } else { "NO" };
    vec![("SHARDED", sharded.to_owned()), ("REPLICAS", store.replication_factor.to_string())]
}

/// All other options.
fn settings(store: &Store) -> Options {
    let persistence = &store.persistence;
    let mut options = vec![
        ("MAXMEMORY", Size(store.max_memory).to_string()),
        ("EVICTION", store.eviction.word().to_owned()),
        ("TTL", HumanDuration(store.default_ttl).to_string()),
        ("FILTER", store.cuckoo_filter.map_or_else(|| "off".to_owned(), |rate| rate.to_string())),
        ("HISTORY", Size(store.miss_history).to_string()),
        ("JOURNAL", store.key_journal.to_string()),
        ("VALUECOMPRESSION", store.value_compression.word().to_owned()),
        ("PERSISTENCE", persistence.mode.word().to_owned()),
    ];
    if persistence.mode != PersistenceMode::Disabled {
        options.extend([
            ("FSYNC", persistence.fsync.word().to_owned()),
            ("FSYNCINTERVAL", HumanDuration(persistence.fsync_interval).to_string()),
            ("BATCHSIZE", persistence.batch_size.to_string()),
            ("SNAPSHOTINTERVAL", HumanDuration(persistence.snapshot_interval).to_string()),
            ("COMPRESSION", persistence.compression.word().to_owned()),
        ]);
    }
    options
}

fn without(mut options: Options, others: &Options) -> Options {
    options.retain(|option| !others.contains(option));
    options
}

fn join(options: &Options) -> String {
    options.iter().map(|(option, value)| format!("{option} {value}")).collect::<Vec<_>>().join(" ")
}
