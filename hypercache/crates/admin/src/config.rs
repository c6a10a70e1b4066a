//! `CONFIG`: reads and changes parameters at runtime, under their Redis names.

pub(super) mod compression;
mod databases;
pub mod derived;
pub mod eviction;
mod initial;
pub(super) mod no_evict;
mod parameter;
mod parameters;
mod persistence;
mod prefixes;
mod profiler;
mod redis_replicas;
mod replicaof;
pub mod scope;
pub mod shared;
mod tls;
mod unsupported;
pub(super) mod values;

use hypercache_cluster::metadata::shared::settings::Values;
use hypercache_command::spec::{Flags, Group, Positions, Secrets, Spec, StoreAccess, Tip};
use hypercache_command::{Flow, ReplyError, error};
use hypercache_config::redis_conf::unsupported::{IGNORED, UNSUPPORTED, Unsupported};
use hypercache_data::value::glob;
use hypercache_redis_link::parity::{RESTART_PREFIX, UNSAVED_USERS, configured_parameters};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_security::authenticator::{DEFAULT_USER, password_rule};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::{ConfigChangeRefused, ConfigChanged};
use hypercache_tls::State;
use parameter::Parameter;
pub use shared::changed;
pub use unsupported::IgnoredValues;
use values::{Apply, HIDDEN, IMMUTABLE, PersistenceChange, TlsChange};

use crate::shared_state::Editor;
use crate::{Context, Handler, NodeState, Outcome, certificates, shared_state};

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
        .doc("2.8.0", "Not supported: edit the configuration file instead.", "", "O(1)"),
    Spec::node("SET", -4, &Handler::new(set).with_cluster_edit_if(is_cluster_wide, set_parameters))
        .with(Flags::ADMIN.and(Flags::NOSCRIPT))
        .secrets(Secrets::At(secret_values))
        .tips(&[Tip::AllNodes, Tip::AllSucceeded])
        .doc(
            "2.0.0",
            "Sets configuration parameters at runtime.",
            "parameter value [parameter value ...]",
            "O(N) where N is the number of parameters",
        ),
    Spec::node("UNSET", -3, &Handler::new(unset).with_cluster_edit(unset_parameters))
        .with(Flags::ADMIN.and(Flags::NOSCRIPT))
        .doc(
            "7.2.0",
            "Returns cluster-wide parameters to their configured values.",
            "parameter [parameter ...]",
            "O(N) where N is the number of parameters",
        ),
];

/// The prefix of the parameters that expose HyperCache's own startup configuration.
const OWN_PREFIX: &str = "hypercache.";

/// The parameter that changes the default user.
const PASSWORD: &str = "requirepass";

/// The parameter that has a value only if the node is started like `redis-server`.
const RDB_NAME: &str = "dbfilename";

const NO_FILE: ReplyError = ReplyError::err("The server is running without a config file");
const NO_REWRITE: ReplyError = ReplyError::err(
    "CONFIG REWRITE is not supported: edit the configuration file to make a change permanent",
);

/// A parameter name, resolved.
enum Known {
    /// A Redis parameter that HyperCache implements.
    Real(&'static Parameter),
    /// A Redis parameter with a fixed value.
    Unsupported(&'static Unsupported),
    /// A Redis tuning parameter that has no effect.
    Ignored(&'static Unsupported),
    /// A key of HyperCache's own configuration, and its value.
    Own(String, String),
}

impl Known {
    fn name(&self) -> &str {
        match self {
            Self::Real(parameter) => parameter.name,
            Self::Unsupported(unsupported) | Self::Ignored(unsupported) => unsupported.name,
            Self::Own(name, _) => name,
        }
    }

    fn value(&self, node: &NodeState) -> String {
        match self {
            Self::Real(parameter) => parameter.value(node),
            Self::Unsupported(unsupported) if unsupported.name == RDB_NAME => {
                node.rdb_file.get().map(|file| file.name()).unwrap_or_default()
            }
            Self::Unsupported(unsupported) => unsupported.value.to_owned(),
            Self::Ignored(parameter) => node.ignored_parameters.get(parameter),
            Self::Own(_, value) => value.clone(),
        }
    }

    /// Whether the parameter is immutable at runtime.
    fn is_fixed(&self) -> bool {
        match self {
            Self::Real(parameter) => matches!(parameter.change, parameter::Change::Fixed),
            Self::Unsupported(unsupported) | Self::Ignored(unsupported) => unsupported.accepts.is_none(),
            Self::Own(..) => true,
        }
    }

    /// Validates a new value. An immutable parameter accepts only its current value.
    fn check<'a>(&self, node: &'a NodeState, text: &str) -> Result<Step<'a>, String> {
        match self {
            Self::Real(Parameter { change: parameter::Change::Persistence(parse), .. }) => {
                parse(text).map(Step::Persistence)
            }
            Self::Real(Parameter { change: parameter::Change::Tls(tls_change), .. }) => {
                tls_change(text).map(Step::Tls)
            }
            Self::Unsupported(unsupported)
                if unsupported.name == RDB_NAME && node.rdb_file.get().is_some() =>
            {
                values::only(text, &self.value(node), "restart the server to change it").map(Step::Apply)
            }
            Self::Unsupported(unsupported) => unsupported::check(unsupported, text).map(Step::Apply),
            Self::Ignored(parameter) => node.ignored_parameters.set(parameter, text).map(Step::Apply),
            Self::Real(parameter) if !self.is_fixed() => parameter.check(node, text).map(Step::Apply),
            Self::Real(_) | Self::Own(..) => Ok(Step::Apply(Box::new(|| ()))),
        }
    }

    /// Looks up a parameter, ignoring case.
    fn find(name: &[u8], node: &NodeState) -> Option<Self> {
        let named = |known: &str| known.as_bytes().eq_ignore_ascii_case(name);
        let real = parameters::all().find(|parameter| named(parameter.name)).map(Self::Real);
        let unsupported =
            || UNSUPPORTED.iter().find(|unsupported| named(unsupported.name)).map(Self::Unsupported);
        let own = || may_match_own(name).then(|| own(node))?.into_iter().find(|(known, _)| named(known));
        let ignored = || IGNORED.iter().find(|parameter| named(parameter.name)).map(Self::Ignored);
        real.or_else(unsupported)
            .or_else(ignored)
            .or_else(|| own().map(|(name, value)| Self::Own(name, value)))
    }
}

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
    found.extend(at_restart(node).map(|(name, value)| (format!("{RESTART_PREFIX}{name}"), value)));
    found
}

/// The settings that a restart would reset to their configured values. `hypercache migrate` reads them.
fn at_restart(node: &NodeState) -> impl Iterator<Item = (String, String)> {
    let (users, saved) = (node.authenticator.users.everyone(), node.authenticator.configured());
    let unsaved =
        users.iter().filter(|(name, user)| saved.get(*name).is_none_or(|it| it.account != user.account));
    let unsaved = (UNSAVED_USERS.to_owned(), Vec::from_iter(unsaved.map(|(name, _)| &**name)).join(" "));
    let is_standalone = node.cluster.is_none();
    let parameters = configured_parameters(&node.config).into_iter();
    parameters
        .filter(move |(name, _)| is_standalone || scope::find(name.as_bytes()).is_none())
        .chain(is_standalone.then_some(unsaved))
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

/// How a change is applied.
enum Step<'a> {
    /// Cannot fail.
    Apply(Apply<'a>),
    /// Persistence changes are applied together, and first, because writing them to disk can fail.
    Persistence(PersistenceChange),
    /// TLS changes are applied together, because the files must match each other.
    Tls(TlsChange),
}

/// A validated change.
struct Change<'a> {
    known: Known,
    old: String,
    step: Step<'a>,
}

/// A rejected `CONFIG SET` or `CONFIG UNSET`.
struct Refused {
    /// The offending parameter, if it exists.
    parameter: Option<String>,
    reason: String,
    reply: ReplyError,
}

impl Refused {
    fn unknown(name: &[u8]) -> Self {
        let shown = String::from_utf8_lossy(name);
        let reply = format!("Unknown option or number of arguments for CONFIG SET - '{shown}'");
        Self { parameter: None, reason: "unknown parameter".to_owned(), reply: ReplyError::text(reply) }
    }

    fn not_cluster_wide(name: &[u8]) -> Self {
        let (shown, reason) = (String::from_utf8_lossy(name), "not a cluster-wide parameter");
        let reply = format!("CONFIG UNSET failed (possibly related to argument '{shown}') - {reason}");
        Self { parameter: None, reason: reason.to_owned(), reply: ReplyError::text(reply) }
    }

    /// Logs the refusal and returns its reply.
    fn logged(self, editor: &Editor) -> ReplyError {
        let name = self.parameter.as_deref().unwrap_or_default();
        ConfigChangeRefused { name, message: &self.reason, user: &editor.user, client: editor.address }
            .emit();
        self.reply
    }

    fn value(name: &str, reason: impl Into<String>) -> Self {
        let reason = reason.into();
        let reply = format!("CONFIG SET failed (possibly related to argument '{name}') - {reason}");
        Self { parameter: Some(name.to_owned()), reason, reply: ReplyError::text(reply) }
    }
}

/// A parameter's name and its new value.
type Pair<'a> = (&'a [u8], &'a [u8]);

/// The arguments of `CONFIG SET` that are redacted: every value, unless its parameter is known not to be secret.
fn secret_values(args: Args<'_>) -> Positions {
    let mut secrets = Positions::new();
    for at in (2..args.len()).step_by(2) {
        let named = |known: &str| known.as_bytes().eq_ignore_ascii_case(&args[at]);
        let real = parameters::all().find(|it| named(it.name)).map(|it| it.is_secret);
        let is_secret = real
            .or_else(|| UNSUPPORTED.iter().chain(IGNORED).find(|it| named(it.name)).map(|it| it.is_secret));
        // An unknown name after a secret may be the rest of a password without quotes.
        if is_secret.is_none() && secrets.last() == Some(&(at - 1)) {
            secrets.push(at);
        }
        secrets.extend((is_secret != Some(false)).then_some(at + 1));
    }
    secrets
}

/// Whether a `CONFIG SET` names a parameter that a cluster shares.
fn is_cluster_wide(args: Args<'_>) -> bool {
    let mut names = (2..args.len()).step_by(2).map(|at| &args[at]);
    names.any(|name| name.eq_ignore_ascii_case(PASSWORD.as_bytes()) || scope::find(name).is_some())
}

/// In a cluster, commits the password instead of setting it on this node.
fn share_password(changes: &mut [Change<'_>], pairs: &[Pair<'_>], node: &NodeState) -> Result<(), Refused> {
    let password = pairs.iter().find(|(name, _)| name.eq_ignore_ascii_case(PASSWORD.as_bytes()));
    let Some((_, password)) = password.filter(|_| shared_state::cluster_of(node).is_some()) else {
        return Ok(());
    };
    shared_state::users::set(node, DEFAULT_USER, &[b"resetpass", &password_rule(password)]).map_err(
        |reply| Refused { parameter: Some(PASSWORD.to_owned()), reason: reply.text.to_string(), reply },
    )?;
    for change in changes.iter_mut().filter(|change| change.known.name() == PASSWORD) {
        change.step = Step::Apply(Box::new(|| ()));
    }
    Ok(())
}

fn set(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    set_parameters(args, &Editor::of(cx.session), cx.node, reply)?;
    Ok(Flow::Continue)
}

fn set_parameters(
    args: Args<'_>,
    editor: &Editor,
    node: &NodeState,
    reply: &mut ReplyWriter,
) -> Result<(), ReplyError> {
    if !args.len().is_multiple_of(2) {
        return Err(error::SYNTAX);
    }
    let pairs: Vec<Pair<'_>> = (2..args.len()).step_by(2).map(|at| (&args[at], &args[at + 1])).collect();
    let shared = pairs.iter().filter_map(|(name, value)| {
        Some((scope::find(name)?.name.to_owned(), Some(String::from_utf8_lossy(value).into_owned())))
    });
    change(&pairs, shared.collect(), editor, node).map_err(|refused| refused.logged(editor))?;
    reply.ok();
    Ok(())
}

fn unset(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    unset_parameters(args, &Editor::of(cx.session), cx.node, reply)?;
    Ok(Flow::Continue)
}

fn unset_parameters(
    args: Args<'_>,
    editor: &Editor,
    node: &NodeState,
    reply: &mut ReplyWriter,
) -> Result<(), ReplyError> {
    let (mut values, mut shared) = (Vec::new(), Values::new());
    for name in args.from(2).iter() {
        let parameter = scope::find(name).ok_or_else(|| Refused::not_cluster_wide(name).logged(editor))?;
        let configured = node.shared_settings.configured(parameter);
        // A store's rules are the same on all nodes, so all nodes get the value from this node's configuration.
        let is_rule = !matches!(parameter.target, scope::Target::Setting(_));
        if shared.insert(parameter.name.to_owned(), is_rule.then(|| configured.clone())).is_none() {
            values.push((parameter.name, configured));
        }
    }
    let pairs: Vec<_> = values.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes())).collect();
    change(&pairs, shared, editor, node).map_err(|refused| refused.logged(editor))?;
    reply.ok();
    Ok(())
}

/// Applies all of the changes or none. `shared` has the changes that a cluster applies on all nodes.
fn change(pairs: &[Pair<'_>], shared: Values, editor: &Editor, node: &NodeState) -> Result<(), Refused> {
    let (user, client) = (editor.user.as_str(), editor.address);
    if shared.contains_key(no_evict::NAME) {
        let check = |store| no_evict::check_replaceable(store, editor, node);
        node.registry.databases().try_for_each(check).map_err(|why| Refused::value(no_evict::NAME, why))?;
    }
    let mut changes = prepare(pairs, node)?;
    let encryption = prepare_tls(&changes, node)?;
    let mut sets_max_memory = shared.get(derived::MAX_MEMORY).map(Option::is_some);
    let request =
        shared::Request::new(node, shared).map_err(|(name, reason)| Refused::value(&name, reason))?;
    share_password(&mut changes, pairs, node)?;
    let submitted = request.map(|request| request.submit(editor.in_transaction));
    if let Some(submitted) = &submitted {
        for change in &mut changes {
            if scope::find(change.known.name().as_bytes()).is_some_and(|it| !submitted.is_left_to_caller(it))
            {
                change.step = Step::Apply(Box::new(|| ()));
                sets_max_memory = sets_max_memory.filter(|_| change.known.name() != derived::MAX_MEMORY);
            }
        }
    }
    // Apply `no-evict-prefixes` first, so that a policy or a limit in the same command cannot evict protected keys.
    changes.sort_by_key(|change| change.known.name() != no_evict::NAME);
    let changes = apply_persistence(changes, node)?;
    if let Some(is_set) = sets_max_memory {
        node.shared_settings.derived.note_override(is_set);
    }
    if let Some(encryption) = encryption {
        certificates::report(&encryption);
        node.tls.replace(encryption);
    }
    for Change { known, old, step } in changes {
        if let Step::Apply(apply) = step {
            apply();
        }
        let new = known.value(node);
        // A secret is masked, so its old and new values look the same.
        if new != old || new == HIDDEN {
            ConfigChanged { name: known.name(), old: &old, new: &new, user, client }.emit();
        }
    }
    if let Some(submitted) = submitted {
        submitted.finish();
    }
    Ok(())
}

/// Validates all names, then all values. Changes nothing.
fn prepare<'a>(pairs: &[Pair<'_>], node: &'a NodeState) -> Result<Vec<Change<'a>>, Refused> {
    let mut wanted: Vec<(Known, &[u8])> = Vec::new();
    for &(name, value) in pairs {
        let known = Known::find(name, node).ok_or_else(|| Refused::unknown(name))?;
        if known.is_fixed() && known.value(node).as_bytes() != value {
            return Err(Refused::value(known.name(), IMMUTABLE));
        }
        if wanted.iter().any(|(other, _)| other.name() == known.name()) {
            return Err(Refused::value(known.name(), "duplicate parameter"));
        }
        wanted.push((known, value));
    }
    let checked = wanted.into_iter().map(|(known, value)| {
        let text = std::str::from_utf8(value).map_err(|_| "argument is not valid UTF-8".to_owned());
        let step = text.and_then(|text| known.check(node, text));
        let step = step.map_err(|reason| Refused::value(known.name(), reason))?;
        let old = known.value(node);
        Ok(Change { known, old, step })
    });
    checked.collect()
}

/// Applies all of the persistence changes or none.
fn apply_persistence<'a>(changes: Vec<Change<'a>>, node: &NodeState) -> Result<Vec<Change<'a>>, Refused> {
    let of_disk = changes.iter().filter_map(|change| match &change.step {
        Step::Persistence(edits) => Some((change.known.name(), edits)),
        Step::Apply(_) | Step::Tls(_) => None,
    });
    let (names, edits): (Vec<&str>, Vec<&PersistenceChange>) = of_disk.unzip();
    if let Some(first) = names.first() {
        persistence::change(node, &edits).map_err(|reason| Refused::value(first, reason))?;
    }
    Ok(changes)
}

/// Loads the new TLS state without installing it. Returns none if no TLS parameter changes.
fn prepare_tls(changes: &[Change<'_>], node: &NodeState) -> Result<Option<State>, Refused> {
    let of_tls = changes.iter().filter_map(|change| match &change.step {
        Step::Tls(tls_change) => Some((change.known.name(), tls_change)),
        Step::Apply(_) | Step::Persistence(_) => None,
    });
    let (names, tls_change): (Vec<&str>, Vec<&TlsChange>) = of_tls.unzip();
    let Some(first) = names.first() else { return Ok(None) };
    tls::prepare(node, &tls_change).map(Some).map_err(|reason| Refused::value(first, reason))
}

fn reset_stat(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.node.reset_statistics();
    reply.ok();
    Ok(Flow::Continue)
}

fn rewrite(cx: &mut Context<'_>, _: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    Err(if cx.node.config_file.is_some() { NO_REWRITE } else { NO_FILE })
}

#[cfg(test)]
mod tests;
