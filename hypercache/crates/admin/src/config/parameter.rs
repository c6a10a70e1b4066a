//! An entry of the `CONFIG` table.
//!
//! The config crate declares each setting's Redis names, type, unit, range and scope. A number or a boolean needs nothing
//! else. A parameter with its own syntax has hooks that read and apply it, under its key or else its Redis name.

use hypercache_config::redis_conf::values::Kind;
use hypercache_config::setting::Slot;
use hypercache_config::{KEYLESS, redis_conf, setting};

use crate::NodeState;
use crate::config::values::{Apply, DatabaseChange, TlsChange, format_number};

#[derive(Clone, Copy)]
pub struct Parameter {
    /// Lowercase. `declared` replaces a key with its Redis name.
    pub name: &'static str,
    /// The first of its names.
    pub canonical: &'static str,
    pub key: Option<&'static str>,
    /// Reads a value that is not in a slot.
    get: Get,
    pub change: Change,
    /// Whether its value is redacted wherever commands are displayed.
    pub is_secret: bool,
    pub is_per_node: bool,
    pub kind: Kind,
}

type Get = fn(&NodeState) -> String;

/// Validates a value. Returns the closure that applies it, or an error message.
type Set = for<'a, 'b> fn(&'a NodeState, &'b str) -> Result<Apply<'a>, String>;

/// How a parameter is changed.
#[derive(Clone, Copy)]
pub enum Change {
    /// Immutable at runtime.
    Fixed,
    /// Accepts only `yes`, for this reason.
    AlwaysYes(&'static str),
    /// A number within the declared range, or a boolean as 0 or 1.
    Live(Slot),
    /// Cannot fail once the value is validated.
    Text(Set),
    /// Changes a setting of the numbered databases.
    Databases(fn(&NodeState, &str) -> Result<DatabaseChange, String>),
    /// Changes the TLS settings.
    Tls(fn(&str) -> Result<TlsChange, String>),
    /// Changes the default user.
    Password,
}

/// A parameter with its own syntax.
pub const fn text(name: &'static str, get: Get, change: Change) -> Parameter {
    Parameter {
        name,
        canonical: name,
        key: None,
        get,
        change,
        is_secret: false,
        is_per_node: false,
        kind: Kind::Text,
    }
}

pub const fn live(name: &'static str, slot: Slot) -> Parameter {
    text(name, |_| unreachable!("the value is in its slot"), Change::Live(slot))
}

pub const fn fixed(name: &'static str, get: Get) -> Parameter {
    text(name, get, Change::Fixed)
}

pub const fn settable(name: &'static str, get: Get, set: Set) -> Parameter {
    text(name, get, Change::Text(set))
}

/// Makes a [`Set`] from a function that parses the value, and an expression that applies the result.
macro_rules! setter {
    ($parse:path, |$node:ident, $value:ident| $apply:expr) => {
        |$node, text| {
            let $value = $parse(text)?;
            Ok(Box::new(move || $apply))
        }
    };
}
pub(super) use setter;

impl Parameter {
    pub const fn secret(self) -> Self {
        Self { is_secret: true, ..self }
    }

    /// Completes an entry from its declaration. Returns it under each of its names.
    pub fn declared(mut self) -> impl Iterator<Item = Self> {
        if let Some(setting::Declared { key, setting, .. }) = setting::find(self.name) {
            assert!(setting.is_changeable, "{key} has a hook, so it must be declared `changeable`");
            (self.name, self.canonical, self.key) =
                (setting.redis_names[0], setting.redis_names[0], Some(key.as_str()));
            (self.kind, self.is_per_node) = (setting.kind(), setting.is_per_node);
            self.is_secret |= setting.is_secret;
        } else if let Some(keyless) = KEYLESS.iter().find(|it| it.names[0] == self.name) {
            (self.kind, self.is_per_node) = (keyless.kind, keyless.is_per_node);
        }
        [self].into_iter().chain(redis_conf::alias(self.name).map(|name| Self { name, ..self }))
    }

    /// The current value. For a secret, it reveals only whether one is set.
    pub fn value(&self, node: &NodeState) -> String {
        match self.change {
            Change::Live(slot) => format_number(self.kind, node.registry.settings.get(slot).cast_signed()),
            _ => (self.get)(node),
        }
    }
}
