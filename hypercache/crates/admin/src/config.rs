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

const NO_FILE: ReplyError = ReplyError::err("The server is running without a config file");

/// `CONFIG GET`. Returns each matching parameter once.
fn get(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let node = cx.node;
    let patterns = args.from(2);
    let found = if patterns.len() == 1 && !may_match_own(&patterns[0]) {
        Vec::from_iter(Known::find(&patterns[0], node))
    } else {
        matching(patterns, node)
    };
    let viewer = node.viewer(cx.session);
    reply.map(found.len());
    for known in found {
        reply.bulk(known.name().as_bytes());
        reply.bulk(prefixes::visible(known.name(), known.value(node), &viewer));
    }
    Ok(Flow::Continue)
}

fn matching(patterns: Args<'_>, node: &NodeState) -> Vec<Known> {
    let (globs, names): (Vec<_>, Vec<_>) = patterns.iter().partition(|pattern| is_glob(pattern));
    let called = |name: &str| names.iter().any(|called| called.eq_ignore_ascii_case(name.as_bytes()));
    let wanted = |name: &str| {
        called(name) || globs.iter().any(|pattern| glob::matches_ignoring_case(pattern, name.as_bytes()))
    };
    let real = parameters::all().filter(|parameter| wanted(parameter.name)).map(Known::Real);
    let unsupported = UNSUPPORTED
        .iter()
        .filter(|unsupported| wanted(unsupported.name) && (!unsupported.hidden || called(unsupported.name)));
    let mut found: Vec<Known> = real.chain(unsupported.map(Known::Unsupported)).collect();
    found.extend(IGNORED.iter().filter(|parameter| wanted(parameter.name)).map(Known::Ignored));
    if patterns.iter().any(may_match_own) {
        let own = own(node).into_iter().filter(|(name, _)| wanted(name));
        found.extend(own.map(|(name, value)| Known::Own(name, value)));
    }
    found
}

/// Whether the pattern could match a `hypercache.*` parameter. If not, serializing the configuration is skipped.
fn may_match_own(pattern: &[u8]) -> bool {
    let own = pattern
        .get(..OWN_PREFIX.len())
        .is_some_and(|start| start.eq_ignore_ascii_case(OWN_PREFIX.as_bytes()));
    own || is_glob(pattern)
}

fn is_glob(pattern: &[u8]) -> bool {
    pattern.iter().any(|byte| b"*?[\\".contains(byte))
}

/// The configuration, flattened to keys and values. Passwords are omitted.
fn own(node: &NodeState) -> Vec<(String, String)> {
    let document = serde_saphyr::from_str::<serde_json::Value>(&node.config.to_yaml());
    let mut found = Vec::new();
    let root = document.expect("the serialized configuration is valid YAML");
    flatten(OWN_PREFIX.trim_end_matches('.'), root, &mut found);
    let cluster = &node.config.cluster;
    if cluster.replication_factor.is_none() {
        // The document omits this key, because it is derived from `cluster.expect`.
        let factor = cluster.default_replication_factor().to_string();
        found.push((format!("{OWN_PREFIX}cluster.replication_factor"), factor));
    }
    found.extend(at_restart(node));
    found.push((CLIENTS_CEILING.to_owned(), node.settings.connections_ceiling().to_string()));
    found
}

/// The values that some parameters have after a restart, and the users that a restart would change or remove.
fn at_restart(node: &NodeState) -> impl Iterator<Item = (String, String)> {
    let (users, saved) = (node.authenticator.users.everyone(), node.authenticator.configured());
    let is_stored = node.overrides.are_stored();
    let stores_users = node.cluster.is_some() || is_stored && node.authenticator.file().is_none();
    let unsaved = users
        .iter()
        .filter(|(name, user)| !stores_users && saved.get(*name).is_none_or(|it| it.account != user.account));
    let unsaved = (UNSAVED_USERS.to_owned(), Vec::from_iter(unsaved.map(|(name, _)| &**name)).join(" "));
    let parameters = configured_parameters(&node.config).into_iter().map(move |(name, configured)| {
        let present = Known::declared(name.as_bytes()).filter(|_| is_stored).map(|it| it.value(node));
        (format!("{OWN_PREFIX}restart.{name}"), present.unwrap_or(configured))
    });
    parameters.chain([unsaved])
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
