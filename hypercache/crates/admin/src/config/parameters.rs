//! The table of `CONFIG` parameters, and the entries that belong to no other file.

use std::sync::LazyLock;
use std::time::Duration;

use hypercache_config::redis_conf::unsupported::{NO_CLUSTER, NO_REPLICAS};
use hypercache_config::{redis_conf, setting};
use hypercache_store::events::Selection;

use crate::NodeState;
use crate::config::parameter::{Parameter, applied, checked, fixed, held, settable, setter};
use crate::config::values::{Apply, choice, format_path, format_secret, only, owned, word, yes_or_no};
use crate::config::{
    compression, eviction, no_evict, persistence, prefixes, profiler, redis_replicas, replicaof, tls,
};

/// Declares an encoding threshold from its name and its field in `Limits`.
macro_rules! value_limit {
    ($name:literal, $field:ident) => {
        held(
            $name,
            |node| node.registry.limits().$field as i64,
            |node, limit| node.registry.change_limits(|limits| limits.$field = limit as _),
        )
    };
}

/// Redis accepts any `hz`, and raises a lower value to this.
const HZ_MIN: i64 = 1;
/// Redis lowers a higher `hz` to this.
const HZ_MAX: i64 = 500;

/// Every parameter, under each of its names.
pub fn all() -> impl Iterator<Item = &'static Parameter> {
    ALL.iter()
}

static ALL: LazyLock<Vec<Parameter>> = LazyLock::new(|| {
    let mut groups = [
        PARAMETERS,
        persistence::PARAMETERS,
        eviction::PARAMETERS,
        no_evict::PARAMETERS,
        compression::PARAMETERS,
        profiler::PARAMETERS,
        prefixes::PARAMETERS,
        redis_replicas::PARAMETERS,
        tls::PARAMETERS,
        replicaof::PARAMETERS,
    ]
    .map(<[Parameter]>::to_vec);
    let hooks = groups.concat();
    let without_hook = setting::all().iter().filter(|it| hooks.iter().all(|hook| hook.name != it.key));
    groups[0].extend(without_hook.filter(|it| it.slot().is_some()).map(|it| applied(&it.key, |_, _| ())));
    groups.into_iter().flat_map(with_aliases).collect()
});

fn with_aliases(group: Vec<Parameter>) -> Vec<Parameter> {
    let names = |it: Parameter| [Some(it), redis_conf::alias(it.name).map(|name| it.renamed(name))];
    let mut all = Vec::from_iter(group.into_iter().map(Parameter::declared).flat_map(names).flatten());
    all.sort_by_key(|parameter| parameter.name);
    all
}

pub fn find(name: &str) -> Option<&'static Parameter> {
    all().find(|parameter| parameter.name == name)
}

/// The parameters that belong to no other file.
const PARAMETERS: &[Parameter] = &[
    applied("network.tracking_max_keys", |node, _| node.notifier.tracking.enforce_keys_max()),
    // The file may give a fraction of a second, which is reported as 1, because 0 means disabled.
    held(
        "network.idle_timeout",
        |node| node.settings.idle_timeout().map_or(0, |timeout| timeout.as_secs().max(1)) as i64,
        |node, seconds| node.settings.set_idle_timeout(Duration::from_secs(seconds as u64)),
    ),
    checked("network.max_connections", fits_open_file_limit),
    settable(
        "cache.keyspace_events",
        |node| node.registry.interests.now().selection().to_string(),
        setter!(event_classes, |node, selection| node.registry.interests.select(selection)),
    ),
    settable(
        "security.requirepass",
        |node| format_secret(node.authenticator.users.default_user().account.has_passwords()),
        setter!(owned, |node, password| node.authenticator.set_password(&password)),
    ),
    settable("telemetry.log.level", log_level, set_log_level),
    // Parameters without a key.
    settable(
        "acl-pubsub-default",
        |node| {
            if node.authenticator.users.all_channels() { "allchannels" } else { "resetchannels" }.to_owned()
        },
        |node, value| {
            let all = word(value, &["allchannels", "resetchannels"])? == "allchannels";
            Ok(Box::new(move || node.authenticator.users.set_all_channels(all)))
        },
    ),
    held(
        "acllog-max-len",
        |node| node.authenticator.log.entries_max() as i64,
        |node, entries| node.authenticator.log.set_entries_max(entries as usize),
    ),
    settable("availability-zone", |node| node.settings.zone(), set_zone),
    held(
        "hz",
        |node| node.registry.sweeps_per_second() as i64,
        |node, sweeps| node.registry.set_sweeps_per_second(sweeps.clamp(HZ_MIN, HZ_MAX).unsigned_abs()),
    ),
    held(
        "stop-writes-on-bgsave-error",
        |node| node.durability.stops_writes().into(),
        |node, stops| node.durability.set_stops_writes(stops != 0),
    ),
    value_limit!("hash-max-listpack-entries", hash_listpack_entries),
    value_limit!("hash-max-listpack-value", hash_listpack_value),
    value_limit!("hll-sparse-max-bytes", hll_sparse_bytes),
    value_limit!("list-max-listpack-size", list_listpack_size),
    value_limit!("set-max-intset-entries", set_intset_entries),
    value_limit!("set-max-listpack-entries", set_listpack_entries),
    value_limit!("set-max-listpack-value", set_listpack_value),
    value_limit!("stream-idmp-duration", stream_idmp_seconds),
    value_limit!("stream-idmp-maxsize", stream_idmp_records),
    value_limit!("stream-node-max-bytes", stream_node_bytes),
    value_limit!("stream-node-max-entries", stream_node_entries),
    value_limit!("zset-max-listpack-entries", zset_listpack_entries),
    value_limit!("zset-max-listpack-value", zset_listpack_value),
    // Parameters that cannot change.
    fixed("aclfile", |node| format_path(node.authenticator.file())),
    fixed("bind", |node| {
        let (addresses, is_off) = (node.config.network.resp_addrs(), node.config.network.is_resp_off);
        Vec::from_iter(addresses.iter().filter(|_| !is_off).map(|address| address.ip().to_string())).join(" ")
    }),
    fixed("cluster-enabled", |_| "no".to_owned()),
    settable(
        "cluster-require-full-coverage",
        |_| "yes".to_owned(),
        |_, value| only(yes_or_no(value)?, "yes", NO_CLUSTER),
    ),
    // The exclusive upper bound of the indexes that `SELECT` accepts.
    fixed("databases", |node| node.registry.database_count().to_string()),
    fixed("dir", |node| {
        node.rdb_file
            .get()
            .map_or_else(|| node.config.node.data_dir.display().to_string(), |it| it.directory())
    }),
    fixed("enable-debug-command", |node| node.config.security.enable_debug_command.word().to_owned()),
    fixed("io-threads", |node| node.config.network.io_threads.to_string()),
    fixed("port", |node| tls::port(node, tls::accepts_plaintext(node))),
    settable(
        "replica-read-only",
        |_| "yes".to_owned(),
        |_, value| only(yes_or_no(value)?, "yes", NO_REPLICAS),
    ),
    fixed("tcp-backlog", |node| node.config.network.tcp_backlog.to_string()),
    fixed("unixsocket", |node| format_path(node.config.network.unix_socket.as_ref())),
    fixed("unixsocketperm", |node| {
        let network = &node.config.network;
        format!("{:o}", network.unix_socket.as_ref().map_or(0, |_| network.unix_socket_permissions))
    }),
];

fn fits_open_file_limit(node: &NodeState, connections: i64) -> Result<(), String> {
    let ceiling = node.settings.connections_ceiling();
    if connections as usize <= ceiling {
        return Ok(());
    }
    Err(format!(
        "The operating system is not able to handle the specified number of clients, try with {ceiling}"
    ))
}

fn event_classes(letters: &str) -> Result<Selection, &'static str> {
    Selection::parse(letters.as_bytes()).ok_or("Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'.")
}

fn set_zone<'a>(node: &'a NodeState, value: &str) -> Result<Apply<'a>, String> {
    // The value is a line of `INFO`, and part of the gossip announcement, whose size is limited.
    if value.len() > 255 || value.contains(char::is_control) {
        return Err("argument must have at most 255 bytes and no control characters".to_owned());
    }
    let zone = value.to_owned();
    Ok(Box::new(move || {
        node.cluster.iter().for_each(|cluster| cluster.report_zone(zone.clone()));
        node.settings.set_zone(zone);
    }))
}

/// Redis's log levels, then HyperCache's, each with its filter. `CONFIG GET` reports the first name of a filter.
const LOG_LEVELS: [(&str, &str); 9] = [
    ("notice", "info"),
    ("warning", "warn"),
    ("debug", "debug"),
    ("verbose", "debug"),
    ("trace", "trace"),
    ("info", "info"),
    ("warn", "warn"),
    ("error", "error"),
    ("off", "off"),
];

fn log_level(node: &NodeState) -> String {
    let filter = node.telemetry.log_level();
    let known = LOG_LEVELS.iter().find(|(_, level)| level.eq_ignore_ascii_case(&filter));
    known.map_or(filter.clone(), |(name, _)| (*name).to_owned())
}

fn set_log_level<'a>(node: &'a NodeState, value: &str) -> Result<Apply<'a>, String> {
    let filter = choice(value, &LOG_LEVELS)?;
    Ok(Box::new(move || node.telemetry.set_log_level(filter).expect("a bare level is a valid filter")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_that_hold_credentials_are_secret() {
        let others = crate::config::UNSUPPORTED.iter().chain(crate::config::IGNORED);
        for (name, is_secret) in
            all().map(|it| (it.name, it.is_secret)).chain(others.map(|it| (it.name, it.is_secret)))
        {
            let holds_credentials =
                ["pass", "password", "auth", "secret", "token"].iter().any(|end| name.ends_with(end));
            assert!(is_secret || !holds_credentials, "{name}");
        }
    }

    #[test]
    fn names_are_in_lower_case_and_unique() {
        let mut names = std::collections::BTreeSet::new();
        for Parameter { name, .. } in all() {
            assert!(*name == name.to_ascii_lowercase() && names.insert(name), "{name}");
        }
    }
}
