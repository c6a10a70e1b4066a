//! Resolves the name of a `CONFIG` parameter, and validates a value for it.

use std::collections::HashMap;
use std::sync::LazyLock;

use hypercache_config::KeyRedaction;
use hypercache_config::redis_conf::unsupported::{IGNORED, UNSUPPORTED, Unsupported};

use crate::NodeState;
use crate::config::parameter::{Change, Parameter};
use crate::config::values::{self, Apply, DatabaseChange, TlsChange, number_of, yes_or_no};
use crate::config::{live, may_match_own, own, parameters, unsupported};

/// The value of a parameter of `UNSUPPORTED` that depends on how the node was started.
fn configured(name: &str, node: &NodeState) -> Option<String> {
    match name {
        "dbfilename" => node.rdb_file.get().map(|file| file.name()),
        "hide-user-data-from-log" => {
            (node.config.telemetry.log.keys == KeyRedaction::Off).then(|| "yes".to_owned())
        }
        _ => None,
    }
}

/// What a change of a parameter applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Every node.
    Cluster,
    /// The node that receives the command.
    Node,
    /// The numbered databases.
    Databases,
    /// The default user.
    User,
}

/// A parameter name, resolved.
#[derive(Clone)]
pub enum Known {
    /// A Redis parameter that HyperCache implements.
    Real(&'static Parameter),
    /// A Redis parameter with a fixed value.
    Unsupported(&'static Unsupported),
    /// A Redis tuning parameter that has no effect.
    Ignored(&'static Unsupported),
    /// A key of HyperCache's own configuration, and its value.
    Own(String, String),
}

/// How a validated change is applied.
pub enum Step<'a> {
    /// Cannot fail.
    Apply(Apply<'a>),
    /// The changes to the databases are applied together, and first, because writing them to disk can fail.
    Databases(DatabaseChange),
    /// TLS changes are applied together, because the files must match each other.
    Tls(TlsChange),
}

impl Step<'_> {
    fn nothing() -> Self {
        Self::Apply(Box::new(|| ()))
    }
}

impl Known {
    /// Every Redis parameter, under each of its names.
    pub fn all() -> impl Iterator<Item = Self> {
        let real = parameters::all().map(Self::Real);
        real.chain(UNSUPPORTED.iter().map(Self::Unsupported)).chain(IGNORED.iter().map(Self::Ignored))
    }

    /// Looks up a Redis parameter, ignoring case.
    pub fn declared(name: &[u8]) -> Option<Self> {
        static BY_NAME: LazyLock<HashMap<Vec<u8>, Known>> =
            LazyLock::new(|| Known::all().map(|known| (known.name().into(), known)).collect());
        BY_NAME.get(&name.to_ascii_lowercase()).cloned()
    }

    /// Looks up any parameter, ignoring case.
    pub fn find(name: &[u8], node: &NodeState) -> Option<Self> {
        let own =
            || may_match_own(name).then(|| own(node, &|it| it.as_bytes().eq_ignore_ascii_case(name)))?.pop();
        Self::declared(name).or_else(|| own().map(|(name, value)| Self::Own(name.to_owned(), value)))
    }

    pub fn name(&self) -> &str {
        match self {
            Self::Real(parameter) => parameter.name,
            Self::Unsupported(unsupported) | Self::Ignored(unsupported) => unsupported.name,
            Self::Own(name, _) => name,
        }
    }

    /// The name under which a change is stored.
    pub fn canonical(&self) -> &str {
        if let Self::Real(parameter) = self { parameter.canonical } else { self.name() }
    }

    pub fn is_secret(&self) -> bool {
        match self {
            Self::Real(parameter) => parameter.is_secret,
            Self::Unsupported(unsupported) | Self::Ignored(unsupported) => unsupported.is_secret,
            Self::Own(..) => false,
        }
    }

    /// None if the parameter has only one value.
    pub fn scope(&self) -> Option<Scope> {
        match self {
            Self::Real(parameter) => match parameter.change {
                Change::Fixed | Change::AlwaysYes(_) => None,
                Change::Databases(_) => Some(Scope::Databases),
                Change::Password => Some(Scope::User),
                _ if parameter.is_per_node => Some(Scope::Node),
                Change::Live(_) | Change::Text(_) | Change::Tls(_) => Some(Scope::Cluster),
            },
            Self::Ignored(parameter) => parameter.accepts.map(|_| Scope::Cluster),
            Self::Unsupported(_) | Self::Own(..) => None,
        }
    }

    /// The current value. For a secret, it reveals only whether one is set.
    pub fn value(&self, node: &NodeState) -> String {
        match self {
            Self::Real(parameter) => parameter.value(node),
            Self::Unsupported(unsupported) => {
                configured(unsupported.name, node).unwrap_or_else(|| unsupported.value.to_owned())
            }
            Self::Ignored(parameter) => node.ignored_parameters.get(parameter),
            Self::Own(_, value) => value.clone(),
        }
    }

    /// Whether the parameter is immutable at runtime.
    pub fn is_fixed(&self) -> bool {
        match self {
            Self::Real(parameter) => matches!(parameter.change, Change::Fixed),
            Self::Unsupported(unsupported) | Self::Ignored(unsupported) => unsupported.accepts.is_none(),
            Self::Own(..) => true,
        }
    }

    /// Validates a new value. The caller has compared the value of an immutable parameter.
    pub fn check<'a>(&self, node: &'a NodeState, text: &str) -> Result<Step<'a>, String> {
        match self {
            Self::Real(parameter) => match parameter.change {
                Change::Live(slot) => {
                    let number = number_of(parameter.kind, text)?;
                    Ok(Step::Apply(Box::new(move || live::set(node, slot, number))))
                }
                Change::Text(set) => set(node, text).map(Step::Apply),
                Change::Databases(parse) => parse(node, text).map(Step::Databases),
                Change::Tls(parse) => parse(text).map(Step::Tls),
                Change::AlwaysYes(reason) => values::only(yes_or_no(text)?, "yes", reason).map(Step::Apply),
                Change::Fixed | Change::Password => Ok(Step::nothing()),
            },
            Self::Unsupported(unsupported) if let Some(value) = configured(unsupported.name, node) => {
                values::only(text, &value, "restart the server to change it").map(Step::Apply)
            }
            Self::Unsupported(unsupported) => unsupported::check(unsupported, text).map(Step::Apply),
            Self::Ignored(parameter) => node.ignored_parameters.set(parameter, text).map(Step::Apply),
            Self::Own(..) => Ok(Step::nothing()),
        }
    }
}

/// The parameters that `CONFIG SET` changes with an effect, in alphabetical order: the name, the key, and the scope.
pub fn scopes() -> Vec<(&'static str, Option<&'static str>, Scope)> {
    let described = |it: &'static Parameter| Some((it.name, it.key, Known::Real(it).scope()?));
    let mut all = Vec::from_iter(parameters::all().filter_map(described));
    all.sort_unstable_by_key(|(name, ..)| *name);
    all
}
