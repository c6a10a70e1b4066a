//! `CONFIG SET` and `CONFIG UNSET`: validates every change, stores it, and only then applies it.

use std::fmt;

use hypercache_cluster::metadata::shared::settings::Values;
use hypercache_command::{Flow, ReplyError, error};
use hypercache_config as config;
use hypercache_resp::{Args, ReplyWriter};
use hypercache_security::authenticator::{DEFAULT_USER, password_rule};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::{ConfigChangeRefused, ConfigChanged, ConfigWarned};
use hypercache_tls::State;

use crate::budgets::{BudgetCheck, NodeLimit};
use crate::config::databases::ForAll;
use crate::config::derived::MAX_MEMORY;
use crate::config::known::{Known, Scope, Step};
use crate::config::overrides::{self, Override};
use crate::config::profiler::OUTPUT_LIMITS;
use crate::config::values::{Apply, DatabaseChange, HIDDEN, IMMUTABLE, memory};
use crate::config::{databases, no_evict, shared, tls};
use crate::shared_state::Editor;
use crate::store::audit::without_values;
use crate::{Handler, NodeState, certificates, shared_state, store};

pub const SET: Handler = Handler::new(|cx, args, reply| {
    set(args, &Editor::of(cx.session), cx.node, reply).map(|()| Flow::Continue)
})
.with_cluster_edit(set);
pub const UNSET: Handler = Handler::new(|cx, args, reply| {
    unset(args, &Editor::of(cx.session), cx.node, reply).map(|()| Flow::Continue)
})
.with_cluster_edit(unset);

/// The size limit of a value. Only padding can make a valid value this long.
const VALUE_BYTES_MAX: usize = 16 << 10;

/// Lets a node accept writes although its disk fails, so the change cannot wait for a disk.
const STOPS_WRITES: &str = "stop-writes-on-bgsave-error";
/// The parameters by which an operator gets a standalone node with a failing disk to accept writes.
const DISK_REMEDIES: [&str; 3] = [STOPS_WRITES, "save", "appendonly"];

/// A parameter's name and its new value.
type Pair<'a> = (&'a [u8], &'a [u8]);

/// A rejected `CONFIG SET` or `CONFIG UNSET`.
pub struct Refused {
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

    fn not_changeable(name: &[u8]) -> Self {
        let (shown, reason) = (String::from_utf8_lossy(name), "not a parameter that can be unset");
        let reply = format!("CONFIG UNSET failed (possibly related to argument '{shown}') - {reason}");
        Self { parameter: None, reason: reason.to_owned(), reply: ReplyError::text(reply) }
    }

    /// A refusal that is not about the value.
    fn because(name: &str, reply: ReplyError) -> Self {
        Self { parameter: Some(name.to_owned()), reason: reply.text.to_string(), reply }
    }

    /// Logs the refusal and returns its reply.
    fn logged(self, editor: &Editor) -> ReplyError {
        let name = self.parameter.as_deref().unwrap_or_default();
        let message = &without_values(&self.reason);
        ConfigChangeRefused { name, message, user: &editor.user, client: editor.address }.emit();
        self.reply
    }

    fn value(name: &str, reason: impl Into<String>) -> Self {
        let reason = reason.into();
        let reply = format!("CONFIG SET failed (possibly related to argument '{name}') - {reason}");
        Self { parameter: Some(name.to_owned()), reason, reply: ReplyError::text(reply) }
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.parameter.as_deref().unwrap_or_default(), self.reason)
    }
}

/// Validated changes that have had no effect yet.
pub struct Prepared<'a> {
    node: &'a NodeState,
    /// Each parameter with its new value.
    values: Vec<(Known, String)>,
    steps: Vec<(Option<Scope>, Apply<'a>)>,
    of_databases: Vec<DatabaseChange>,
    encryption: Option<State>,
}

impl<'a> Prepared<'a> {
    /// Validates all names, then all values.
    pub fn of(pairs: &[Pair<'_>], node: &'a NodeState) -> Result<Self, Refused> {
        let mut wanted: Vec<(Known, &[u8])> = Vec::new();
        for &(name, value) in pairs {
            let known = Known::find(name, node).ok_or_else(|| Refused::unknown(name))?;
            if known.is_fixed() && known.value(node).as_bytes() != value {
                return Err(Refused::value(known.name(), IMMUTABLE));
            }
            if wanted.iter().any(|(other, _)| other.canonical() == known.canonical()) {
                return Err(Refused::value(known.name(), "duplicate parameter"));
            }
            wanted.push((known, value));
        }
        let mut prepared =
            Self { node, values: Vec::new(), steps: Vec::new(), of_databases: Vec::new(), encryption: None };
        let (mut of_tls, mut first_of_tls) = (Vec::new(), None);
        for (known, value) in wanted {
            let refused = |reason: String| Refused::value(known.name(), reason);
            let text =
                std::str::from_utf8(value).map_err(|_| refused("argument is not valid UTF-8".to_owned()))?;
            match known.check(node, text).map_err(refused)? {
                Step::Apply(apply) => prepared.steps.push((known.scope(), apply)),
                Step::Databases(change) => prepared.of_databases.push(change),
                Step::Tls(change) => {
                    of_tls.push(change);
                    first_of_tls.get_or_insert_with(|| known.name().to_owned());
                }
            }
            prepared.values.push((known, text.to_owned()));
        }
        if let Some(first) = first_of_tls {
            let state = tls::prepare(node, &Vec::from_iter(&of_tls));
            prepared.encryption = Some(state.map_err(|reason| Refused::value(&first, reason))?);
        }
        Ok(prepared)
    }

    /// Applies the changes of the scopes that are wanted, except those of the databases and of the default user.
    pub fn apply(self, is_wanted: impl Fn(Option<Scope>) -> bool) {
        if let Some(encryption) = self.encryption {
            certificates::report(&encryption);
            self.node.tls.replace(encryption);
        }
        self.steps.into_iter().filter(|(scope, _)| is_wanted(*scope)).for_each(|(_, apply)| apply());
    }

    fn of_scope(&self, scopes: &[Scope]) -> impl Iterator<Item = &(Known, String)> {
        self.values.iter().filter(move |(known, _)| known.scope().is_some_and(|it| scopes.contains(&it)))
    }

    /// The parameter that a refusal names, if it is not about one value.
    fn first(&self) -> &str {
        self.of_scope(&[Scope::Databases])
            .next()
            .or(self.values.first())
            .map_or("", |(known, _)| known.name())
    }

    /// What is stored for the parameters of these scopes. None ends an override.
    fn stored(&self, scopes: &[Scope], is_unset: bool) -> Values {
        let stored = |(known, text): &(Known, String)| {
            let value = match known.canonical() {
                // All nodes have the same stores, so they all get the value from this node's configuration.
                _ if is_unset && known.scope() != Some(Scope::Databases) => None,
                OUTPUT_LIMITS => Some(format!("{} {text}", known.value(self.node))),
                _ => Some(text.clone()),
            };
            (known.canonical().to_owned(), value)
        };
        self.of_scope(scopes).map(stored).collect()
    }

    fn budget_check(&self, is_unset: bool) -> BudgetCheck {
        let limit = match self.values.iter().find(|(known, _)| known.canonical() == MAX_MEMORY) {
            Some(_) if is_unset => NodeLimit::Unset,
            Some((_, text)) => memory(text, 0, i64::MAX).map_or(NodeLimit::Same, NodeLimit::Set),
            None => NodeLimit::Same,
        };
        let mut stores = Vec::from_iter(self.node.registry.databases().map(|it| (*it.rules()).clone()));
        stores.iter_mut().for_each(|it| it.change_unless_own(|store| self.change_database(store)));
        BudgetCheck::new(self.node, &stores, limit)
    }

    fn change_database(&self, store: &mut config::Store) {
        self.of_databases.iter().for_each(|change| change(store));
    }
}

fn set(args: Args<'_>, editor: &Editor, node: &NodeState, reply: &mut ReplyWriter) -> Result<(), ReplyError> {
    if !args.len().is_multiple_of(2) {
        return Err(error::SYNTAX);
    }
    let pairs: Vec<Pair<'_>> = (2..args.len()).step_by(2).map(|at| (&args[at], &args[at + 1])).collect();
    change(&pairs, false, editor, node).map_err(|refused| refused.logged(editor))?;
    reply.ok();
    Ok(())
}

fn unset(
    args: Args<'_>,
    editor: &Editor,
    node: &NodeState,
    reply: &mut ReplyWriter,
) -> Result<(), ReplyError> {
    let mut values = config::Words::new();
    for name in args.from(2).iter() {
        let known = Known::declared(name).filter(|it| it.scope().is_some_and(|scope| scope != Scope::User));
        let known = known.ok_or_else(|| Refused::not_changeable(name).logged(editor))?;
        values.insert(known.canonical().to_owned(), node.overrides.configured_value(known.canonical()));
    }
    let pairs = Vec::from_iter(values.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes())));
    change(&pairs, true, editor, node).map_err(|refused| refused.logged(editor))?;
    reply.ok();
    Ok(())
}

/// Applies all of the changes or none.
fn change(pairs: &[Pair<'_>], is_unset: bool, editor: &Editor, node: &NodeState) -> Result<(), Refused> {
    let _changing =
        node.overrides.begin_change().map_err(|refusal| Refused::because("", store::refusal(refusal)))?;
    let prepared = Prepared::of(pairs, node)?;
    check_limits(&prepared, editor)?;
    let before = Vec::from_iter(prepared.values.iter().map(|(known, _)| (known.clone(), known.value(node))));
    if node.cluster.is_some() {
        change_in_cluster(prepared, is_unset)?;
    } else {
        change_here(prepared, is_unset)?;
    }
    for (known, old) in before {
        let new = known.value(node);
        // A secret is masked, so its old and new values look the same.
        if new != old || new == HIDDEN {
            ConfigChanged {
                name: known.name(),
                old: &old,
                new: &new,
                user: &editor.user,
                client: editor.address,
            }
            .emit();
        }
    }
    Ok(())
}

/// Refuses a valid value that this node or this user cannot set.
fn check_limits(Prepared { node, values, .. }: &Prepared<'_>, editor: &Editor) -> Result<(), Refused> {
    for (known, text) in values {
        let ceiling = node.settings.connections_ceiling();
        let checked = match known.canonical() {
            _ if text.len() > VALUE_BYTES_MAX => {
                Err(format!("argument must not be longer than {VALUE_BYTES_MAX} bytes"))
            }
            "maxclients" if text.parse().is_ok_and(|count: usize| count > ceiling) => Err(format!(
                "The operating system is not able to handle the specified number of clients, try with {ceiling}"
            )),
            no_evict::NAME => node
                .registry
                .databases()
                .try_for_each(|it| no_evict::check_replaceable(it, editor, node))
                .map_err(str::to_owned),
            _ => Ok(()),
        };
        checked.map_err(|reason| Refused::value(known.name(), reason))?;
    }
    Ok(())
}

/// Changes the default user, if the command does that.
fn set_password(prepared: &Prepared<'_>) -> Result<(), Refused> {
    prepared.of_scope(&[Scope::User]).try_for_each(|(known, password)| {
        let rules: [&[u8]; 2] = [b"resetpass", &password_rule(password.as_bytes())];
        let set = shared_state::users::set(prepared.node, DEFAULT_USER, &rules);
        set.map(drop).map_err(|reply| Refused::because(known.name(), reply))
    })
}

/// Writes the changes of these scopes to the settings file, and runs the steps that can still fail.
fn store_first(
    prepared: &Prepared<'_>,
    (scopes, is_unset): (&[Scope], bool),
    databases: &[config::Store],
    fallible: impl FnOnce() -> Result<(), Refused>,
) -> Result<(), Refused> {
    let (node, mut values) = (prepared.node, prepared.stored(scopes, is_unset));
    // Setting a TLS file to its present path only reloads it.
    let is_reload = |name: &str, value: &Option<String>| {
        prepared
            .of_scope(&[Scope::Node])
            .any(|(it, _)| it.canonical() == name && *value == Some(it.value(node)))
    };
    values.retain(|name, value| !is_reload(name, value));
    if values.is_empty() && databases.is_empty() {
        return fallible();
    }
    let stored = overrides::store(node, |record| {
        record.parameters.retain(|name, _| !values.contains_key(name));
        record.parameters.extend(values.iter().filter_map(|(name, it)| Some((name.clone(), it.clone()?))));
        databases.iter().for_each(|database| record.put(database));
    });
    match stored {
        Err(_) if prepared.values.iter().all(|(known, _)| DISK_REMEDIES.contains(&known.name())) => {
            warn_not_stored(prepared.first());
        }
        stored => stored.map_err(|refusal| Refused::value(prepared.first(), refusal.to_string()))?,
    }
    fallible().inspect_err(|_| overrides::store_or_warn(node))?;
    for (name, value) in values {
        node.overrides.note(&name, value.map(|value| Override { value, revision: 0 }));
    }
    Ok(())
}

fn warn_not_stored(name: &str) {
    ConfigWarned {
        name,
        message: "the disk fails, so the change applies only to this node, until it restarts",
    }
    .emit();
}

fn change_here(prepared: Prepared<'_>, is_unset: bool) -> Result<(), Refused> {
    let (node, change) = (prepared.node, |store: &mut config::Store| prepared.change_database(store));
    let refused = |reason: String| Refused::value(prepared.first(), reason);
    let changes_databases = !prepared.of_databases.is_empty();
    let databases =
        if changes_databases { databases::prepare(node, &change).map_err(refused)? } else { Vec::new() };
    prepared.budget_check(is_unset).on_this_node(&node.registry).map_err(refused)?;
    store_first(&prepared, (&[Scope::Cluster, Scope::Node], is_unset), &databases, || {
        // The databases come before the other parameters, so that a lower limit cannot evict keys that become protected.
        if changes_databases {
            node.registry.alter_databases(change).map_err(|refusal| refused(refusal.to_string()))?;
            node.registry.eviction.wake();
        }
        set_password(&prepared)
    })?;
    prepared.apply(|_| true);
    Ok(())
}

fn change_in_cluster(prepared: Prepared<'_>, is_unset: bool) -> Result<(), Refused> {
    let node = prepared.node;
    if matches!(&prepared.values[..], [(known, _)] if known.name() == STOPS_WRITES)
        && node.durability.storage().is_some_and(|storage| storage.fails_on_disk())
    {
        // The node could not store the Raft entry either, and would stop serving.
        warn_not_stored(STOPS_WRITES);
        prepared.apply(|_| true);
        return Ok(());
    }
    store_first(&prepared, (&[Scope::Node], is_unset), &[], || {
        let values = prepared.stored(&[Scope::Cluster, Scope::Databases], is_unset);
        if !values.is_empty() {
            let change: ForAll<'_> = &|store| prepared.change_database(store);
            shared::commit(node, &values, change, &prepared.budget_check(is_unset)).map_err(|failure| {
                match failure {
                    shared::Failure::Invalid(reason) => Refused::value(prepared.first(), reason),
                    shared::Failure::Uncommitted(reply) => Refused::because(prepared.first(), reply),
                }
            })?;
        }
        set_password(&prepared)
    })?;
    prepared.apply(|scope| scope == Some(Scope::Node));
    Ok(())
}
