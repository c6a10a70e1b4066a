//! An entry of the `CONFIG` table: the hooks that read and apply one parameter.
//!
//! An entry names the key of a `changeable` setting, or else a Redis parameter that has no key. The config crate
//! declares the Redis names, the type, the unit and the range. A `changeable` number or boolean whose change needs no
//! action has no entry.

use hypercache_config::redis_conf::values::Kind;
use hypercache_config::setting::Slot;
use hypercache_config::{redis_conf, setting};

use crate::NodeState;
use crate::config::values::{Apply, IMMUTABLE, PersistenceChange, TlsChange, format_number, number_of};

#[derive(Clone, Copy)]
pub struct Parameter {
    /// Lowercase. `declared` replaces a key with its Redis name.
    pub name: &'static str,
    get: Get,
    pub change: Change,
    /// Whether its value is redacted wherever commands are displayed.
    pub is_secret: bool,
    kind: Kind,
    slot: Option<Slot>,
    /// Rejects a valid number that the node cannot apply now.
    precondition: Precondition,
}

type Precondition = fn(&NodeState, i64) -> Result<(), String>;

/// Validates a value. Returns the closure that applies it, or an error message.
type Set = for<'a, 'b> fn(&'a NodeState, &'b str) -> Result<Apply<'a>, String>;

#[derive(Clone, Copy)]
enum Get {
    /// The current value of the `changeable` setting.
    Live,
    Number(fn(&NodeState) -> i64),
    Text(fn(&NodeState) -> String),
}

/// How a parameter is changed.
#[derive(Clone, Copy)]
pub enum Change {
    /// Immutable at runtime.
    Fixed,
    /// Applies a number within the declared range, or a boolean as 0 or 1.
    Number(fn(&NodeState, i64)),
    /// Cannot fail once the value is validated.
    Text(Set),
    /// Changes the persistence settings of the numbered databases.
    Persistence(fn(&str) -> Result<PersistenceChange, String>),
    /// Changes the TLS settings.
    Tls(fn(&str) -> Result<TlsChange, String>),
}

const fn new(name: &'static str, get: Get, change: Change) -> Parameter {
    Parameter {
        name,
        get,
        change,
        is_secret: false,
        kind: Kind::Text,
        slot: None,
        precondition: |_, _| Ok(()),
    }
}

/// A `changeable` number or boolean. `apply` runs at startup and after each change.
pub const fn applied(key: &'static str, apply: fn(&NodeState, i64)) -> Parameter {
    new(key, Get::Live, Change::Number(apply))
}

/// A `changeable` number whose change needs no action, but may be rejected.
pub const fn checked(key: &'static str, precondition: Precondition) -> Parameter {
    Parameter { precondition, ..applied(key, |_, _| ()) }
}

/// A number or boolean that a component initializes and holds itself.
pub const fn held(name: &'static str, get: fn(&NodeState) -> i64, set: fn(&NodeState, i64)) -> Parameter {
    new(name, Get::Number(get), Change::Number(set))
}

/// A parameter with its own syntax.
pub const fn text(name: &'static str, get: fn(&NodeState) -> String, change: Change) -> Parameter {
    new(name, Get::Text(get), change)
}

pub const fn fixed(name: &'static str, get: fn(&NodeState) -> String) -> Parameter {
    text(name, get, Change::Fixed)
}

pub const fn settable(name: &'static str, get: fn(&NodeState) -> String, set: Set) -> Parameter {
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

    pub const fn renamed(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    /// Completes an entry from its declaration.
    pub fn declared(self) -> Self {
        let Some(declared @ setting::Declared { setting, .. }) = setting::find(self.name) else {
            return Self { kind: redis_conf::parameter_kind(self.name).unwrap_or(self.kind), ..self };
        };
        assert!(setting.is_changeable, "{} has a hook, so it must be declared `changeable`", self.name);
        let is_secret = self.is_secret || setting.is_secret;
        Self { name: setting.redis_names[0], is_secret, kind: setting.kind(), slot: declared.slot(), ..self }
    }

    /// Runs the hook of an `applied` setting with its configured value.
    pub fn start(&self, node: &NodeState) {
        if let (Get::Live, Change::Number(apply)) = (self.get, self.change) {
            apply(node, self.live(node));
        }
    }

    fn live(&self, node: &NodeState) -> i64 {
        node.registry.settings.get(self.slot.expect("`applied` names a `changeable` key")).cast_signed()
    }

    /// The current value. For a secret, it reveals only whether one is set.
    pub fn value(&self, node: &NodeState) -> String {
        match self.get {
            Get::Live => format_number(self.kind, self.live(node)),
            Get::Number(get) => format_number(self.kind, get(node)),
            Get::Text(get) => get(node),
        }
    }

    /// Validates the value of a parameter that is applied on its own, unlike the persistence and TLS parameters.
    pub fn check<'a>(&self, node: &'a NodeState, text: &str) -> Result<Apply<'a>, String> {
        match self.change {
            Change::Text(set) => set(node, text),
            Change::Number(apply) => {
                let (number, slot) = (number_of(self.kind, text)?, self.slot);
                (self.precondition)(node, number)?;
                Ok(Box::new(move || {
                    slot.inspect(|slot| node.registry.settings.set(*slot, number.cast_unsigned()));
                    apply(node, number);
                }))
            }
            Change::Fixed | Change::Persistence(_) | Change::Tls(_) => Err(IMMUTABLE.to_owned()),
        }
    }
}
