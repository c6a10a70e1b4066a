//! The table of `CONFIG` parameters, and the entries that belong to no other file.

use std::sync::LazyLock;

use hypercache_config::redis_conf::unsupported::NO_CLUSTER;
use hypercache_config::{KEYLESS, setting};
use hypercache_redis_link::primary::Assumptions;
use hypercache_store::events::Selection;

use crate::NodeState;
use crate::config::parameter::{Change, Parameter, fixed, live, settable, setter, text};
use crate::config::values::{Apply, choice, format_path, format_secret, integer, word};
use crate::config::{compression, eviction, no_evict, persistence, prefixes, profiler, replicaof, tls};

/// Redis accepts any `hz`, and raises a lower value to this.
const HZ_MIN: i64 = 1;
/// Redis lowers a higher `hz` to this.
const HZ_MAX: i64 = 500;

/// Every parameter, under each of its names.
pub fn all() -> impl Iterator<Item = &'static Parameter> {
    ALL.iter()
}

static ALL: LazyLock<Vec<Parameter>> = LazyLock::new(|| {
    let with_hooks = [
        PARAMETERS,
        persistence::PARAMETERS,
        eviction::PARAMETERS,
        no_evict::PARAMETERS,
        compression::PARAMETERS,
        profiler::PARAMETERS,
        prefixes::PARAMETERS,
        tls::PARAMETERS,
        replicaof::PARAMETERS,
    ];
    let keyed = setting::all().iter().filter_map(|it| Some(live(&it.key, it.slot()?)));
    let keyless = KEYLESS.iter().filter_map(|it| Some(live(it.names[0], it.slot()?)));
    let entries = with_hooks.concat().into_iter().chain(keyed).chain(keyless);
    let mut all = Vec::from_iter(entries.flat_map(Parameter::declared));
    all.sort_by_key(|parameter| parameter.name);
    all
});

/// The parameters that belong to no other file.
const PARAMETERS: &[Parameter] = &[
    settable(
        "cache.keyspace_events",
        |node| node.registry.interests.now().selection().to_string(),
        setter!(event_classes, |node, selection| node.registry.interests.select(selection)),
    ),
    text(
        "security.requirepass",
        |node| format_secret(node.authenticator.users.default_user().account.has_passwords()),
        Change::Password,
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
    settable("availability-zone", |node| node.settings.zone(), set_zone),
    settable(
        "hz",
        |node| node.registry.sweeps_per_second().to_string(),
        setter!(sweep_rate, |node, sweeps| node.registry.set_sweeps_per_second(sweeps)),
    ),
    settable(
        "redis-replica-server",
        |node| node.redis_replication.primary.assumptions().server.to_owned(),
        |node, value| {
            let server = word(value, &Assumptions::SERVERS)?;
            Ok(Box::new(move || node.redis_replication.primary.assume(|it| it.server = server)))
        },
    ),
    // Parameters that cannot change.
    fixed("aclfile", |node| format_path(node.authenticator.file())),
    fixed("bind", |node| {
        let (addresses, is_off) = (node.config.network.resp_addrs(), node.config.network.is_resp_off);
        Vec::from_iter(addresses.iter().filter(|_| !is_off).map(|address| address.ip().to_string())).join(" ")
    }),
    fixed("cluster-enabled", |_| "no".to_owned()),
    text("cluster-require-full-coverage", |_| "yes".to_owned(), Change::AlwaysYes(NO_CLUSTER)),
    // The exclusive upper bound of the indexes that `SELECT` accepts.
    fixed("databases", |node| node.registry.database_count().to_string()),
    fixed("dir", |node| {
        node.rdb_file
            .get()
            .map_or_else(|| node.config.node.data_dir.display().to_string(), |it| it.directory())
    }),
    fixed("enable-debug-command", |node| node.config.security.enable_debug_command.word().to_owned()),
    fixed("io-threads", |node| node.config.network.io_threads.to_string()),
    fixed("port", tls::plaintext_port),
    text(
        "replica-read-only",
        |_| "yes".to_owned(),
        Change::AlwaysYes("a replica is always read-only; promote it with REPLICAOF NO ONE"),
    ),
    fixed("tcp-backlog", |node| node.config.network.tcp_backlog.to_string()),
    fixed("unixsocket", |node| format_path(node.config.network.unix_socket.as_ref())),
    fixed("unixsocketperm", |node| {
        let network = &node.config.network;
        format!("{:o}", network.unix_socket.as_ref().map_or(0, |_| network.unix_socket_permissions))
    }),
];

fn sweep_rate(text: &str) -> Result<u64, String> {
    Ok(integer(text, 0, i32::MAX.into())?.clamp(HZ_MIN, HZ_MAX).unsigned_abs())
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
    // `CONFIG UNSET` returns to the configured filter, which may name targets.
    let configured = &node.config.telemetry.log.level;
    let filter = choice(value, &LOG_LEVELS)
        .or_else(|error| Some(&**configured).filter(|it| *it == value).ok_or(error))?;
    Ok(Box::new(move || node.telemetry.set_log_level(filter).expect("the filter is valid")))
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
