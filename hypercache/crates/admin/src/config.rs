//! `CONFIG`: reads and changes parameters at runtime, under their Redis names.
//!
//! `overrides` owns what commands have changed. A standalone node stores that in its `record`, and a cluster in its
//! metadata (`shared`). A change lasts until the configuration changes the same setting.

mod change;
pub(super) mod compression;
mod configured;
mod databases;
pub mod derived;
pub mod eviction;
mod known;
mod live;
pub(super) mod no_evict;
pub mod overrides;
mod parameter;
mod parameters;
mod persistence;
mod prefixes;
mod profiler;
pub mod reconcile;
mod record;
mod replicaof;
pub mod shared;
pub mod stores;
mod tls;
mod unsupported;
pub(super) mod values;

use hypercache_command::spec::{Flags, Group, Positions, Secrets, Spec, StoreAccess, Tip};
use hypercache_command::{Flow, ReplyError};
use hypercache_config::Config;
#[cfg(test)]
use hypercache_config::redis_conf::unsupported::{IGNORED, UNSUPPORTED};
use hypercache_data::value::glob;
use hypercache_redis_link::parity::{CLIENTS_CEILING, UNSAVED_USERS, configured_parameters};
use hypercache_resp::{Args, ReplyWriter};
use known::Known;
pub use known::{Scope, scopes};
pub use overrides::changed;
pub use unsupported::IgnoredValues;

use crate::{Context, Handler, NodeState, Outcome};

pub const COMMANDS: &[Spec] = &[Spec::container("CONFIG", Group::Server, CONFIG)
    .with(Flags::PROBE)
    .container_doc("2.0.0", "A container for server configuration commands.")];

const CONFIG: &[Spec] = &[
    Spec::node("GET", -3, &Handler::new(get))
        .with(Flags::ADMIN.and(Flags::NOSCRIPT))
        .stores(StoreAccess::None)
        .doc(
            "2.0.0",
            "Returns the effective values of configuration parameters.",
            "parameter [parameter ...]",
            "O(N) where N is the number of parameters",
        ),
    Spec::help("5.0.0"),
    Spec::node("RESETSTAT", 2, &Handler::new(reset_stat))
        .with(Flags::ADMIN.and(Flags::NOSCRIPT))
        .tips(&[Tip::AllNodes, Tip::AllSucceeded])
        .doc("2.0.0", "Resets the server's statistics.", "", "O(1)"),
    Spec::node("REWRITE", 2, &Handler::new(rewrite))
        .with(Flags::ADMIN.and(Flags::NOSCRIPT))
        .tips(&[Tip::AllNodes, Tip::AllSucceeded])
        .with(Flags::WRITES_FILES)
        .doc("2.8.0", "Makes the role that REPLICAOF has set survive restarts. The node has already stored all other changes.", "", "O(1)"),
    Spec::node("SET", -4, &change::SET)
        .with(Flags::ADMIN.and(Flags::NOSCRIPT))
        .secrets(Secrets::At(secret_values))
        .tips(&[Tip::AllNodes, Tip::AllSucceeded])
        .doc(
            "2.0.0",
            "Sets configuration parameters at runtime.",
            "parameter value [parameter value ...]",
            "O(N) where N is the number of parameters",
        ),
    Spec::node("UNSET", -3, &change::UNSET).with(Flags::ADMIN.and(Flags::NOSCRIPT)).doc(
        "7.2.0",
        "Returns parameters to their configured values.",
        "parameter [parameter ...]",
        "O(N) where N is the number of parameters",
    ),
];

/// The prefix of the parameters that expose HyperCache's own startup configuration.
const OWN_PREFIX: &str = "hypercache.";
/// The prefix of the values that some parameters have after a restart.
const RESTART_PREFIX: &str = "hypercache.restart.";

const NO_FILE: ReplyError = ReplyError::err("The server is running without a config file");

/// `CONFIG GET`. Returns each matching parameter once.
fn get(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (node, patterns) = (cx.node, args.from(2));
    let (globs, names): (Vec<_>, Vec<_>) = patterns.iter().partition(|pattern| is_glob(pattern));
    let called = |name: &str| names.iter().any(|called| called.eq_ignore_ascii_case(name.as_bytes()));
    let wanted = |name: &str| {
        called(name) || globs.iter().any(|pattern| glob::matches_ignoring_case(pattern, name.as_bytes()))
    };
    let is_hidden = |known: &Known| matches!(known, Known::Unsupported(it) if it.hidden && !called(it.name));
    let found: Vec<_> = match (&names[..], &globs[..]) {
        ([name], []) => Known::find(name, node).into_iter().collect(),
        _ => Known::all().filter(|known| wanted(known.name()) && !is_hidden(known)).collect(),
    };
    let is_search = patterns.len() > 1 || names.is_empty();
    let own = if is_search && patterns.iter().any(may_match_own) { own(node, &wanted) } else { Vec::new() };
    let viewer = node.viewer(cx.session);
    reply.map(found.len() + own.len());
    for (name, value) in found.iter().map(|known| (known.name(), known.value(node))).chain(own) {
        reply.bulk(name);
        reply.bulk(prefixes::visible(name, value, &viewer));
    }
    Ok(Flow::Continue)
}

/// Whether the pattern could match a `hypercache.*` parameter.
fn may_match_own(pattern: &[u8]) -> bool {
    let literal = pattern.iter().take_while(|byte| !is_glob(&[**byte]));
    literal.zip(OWN_PREFIX.bytes()).all(|(byte, own)| byte.eq_ignore_ascii_case(&own))
}

fn is_glob(pattern: &[u8]) -> bool {
    pattern.iter().any(|byte| b"*?[\\".contains(byte))
}

/// The `hypercache.*` parameters that are wanted, with their values.
fn own<'a>(node: &'a NodeState, is_wanted: &dyn Fn(&str) -> bool) -> Vec<(&'a str, String)> {
    let value = |name: &str, configured: &String| match name {
        CLIENTS_CEILING => node.settings.connections_ceiling().to_string(),
        UNSAVED_USERS => unsaved_users(node),
        _ => {
            let stored = name.strip_prefix(RESTART_PREFIX).filter(|_| node.overrides.are_stored());
            let known = stored.and_then(|name| Known::declared(name.as_bytes()));
            known.map_or_else(|| configured.clone(), |it| it.value(node))
        }
    };
    let all = node.overrides.flattened.get_or_init(|| flattened(&node.config)).iter();
    all.filter(|(name, _)| is_wanted(name))
        .map(|(name, configured)| (&**name, value(name, configured)))
        .collect()
}

/// The names of the `hypercache.*` parameters, with the values that the configuration gives them. Passwords are omitted.
fn flattened(config: &Config) -> Vec<(String, String)> {
    let document = serde_saphyr::from_str::<serde_json::Value>(&config.to_yaml());
    let mut found = Vec::new();
    let root = document.expect("the serialized configuration is valid YAML");
    flatten(OWN_PREFIX.trim_end_matches('.'), root, &mut found);
    if config.cluster.replication_factor.is_none() {
        // The document omits this key, because it is derived from `cluster.expect`.
        let factor = config.cluster.default_replication_factor().to_string();
        found.push((format!("{OWN_PREFIX}cluster.replication_factor"), factor));
    }
    let at_restart = configured_parameters(config).into_iter();
    found.extend(at_restart.map(|(name, value)| (format!("{RESTART_PREFIX}{name}"), value)));
    found.extend([UNSAVED_USERS, CLIENTS_CEILING].map(|name| (name.to_owned(), String::new())));
    found
}

/// The users that a restart would change or remove.
fn unsaved_users(node: &NodeState) -> String {
    if node.cluster.is_some() || node.overrides.are_stored() && node.authenticator.file().is_none() {
        return String::new();
    }
    let (users, saved) = (node.authenticator.users.everyone(), node.authenticator.configured());
    let unsaved =
        users.iter().filter(|(name, user)| saved.get(*name).is_none_or(|it| it.account != user.account));
    Vec::from_iter(unsaved.map(|(name, _)| &**name)).join(" ")
}

fn flatten(path: &str, value: serde_json::Value, found: &mut Vec<(String, String)>) {
    match value {
        serde_json::Value::Object(members) => {
            members.into_iter().for_each(|(key, value)| flatten(&format!("{path}.{key}"), value, found));
        }
        serde_json::Value::Array(elements) => {
            let numbered = elements.into_iter().enumerate();
            numbered.for_each(|(index, value)| flatten(&format!("{path}.{index}"), value, found));
        }
        serde_json::Value::String(text) => found.push((path.to_owned(), text)),
        serde_json::Value::Null => found.push((path.to_owned(), String::new())),
        other => found.push((path.to_owned(), other.to_string())),
    }
}

/// The arguments of `CONFIG SET` that are redacted: every value, unless its parameter is known not to be secret.
fn secret_values(args: Args<'_>) -> Positions {
    let mut secrets = Positions::new();
    for at in (2..args.len()).step_by(2) {
        let is_secret = Known::declared(&args[at]).map(|it| it.is_secret());
        // An unknown name after a secret may be the rest of a password without quotes.
        if is_secret.is_none() && secrets.last() == Some(&(at - 1)) {
            secrets.push(at);
        }
        secrets.extend((is_secret != Some(false)).then_some(at + 1));
    }
    secrets
}

fn reset_stat(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.node.reset_statistics();
    reply.ok();
    Ok(Flow::Continue)
}

fn rewrite(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if cx.node.config_file.is_none() {
        return Err(NO_FILE);
    }
    if !cx.node.overrides.are_stored() {
        return Err(ReplyError::err("Rewriting config file: the data directory is not writable"));
    }
    // A transaction may hold shard locks, and its `REPLICAOF` lasts anyway.
    if !cx.session.in_transaction {
        cx.node.redis_replication.follower.rewrite()?;
    }
    reply.ok();
    Ok(Flow::Continue)
}

#[cfg(test)]
mod tests;
