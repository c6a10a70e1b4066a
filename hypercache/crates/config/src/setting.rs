//! What a declaration in `sections` can say about a setting, and the list of all declarations.

pub(crate) mod bound;
pub(crate) mod declare;
pub(crate) mod form;
mod live;

use std::sync::LazyLock;
use std::time::Duration;

pub use live::{Live, Slot};

use crate::redis_conf::values::Kind;
use crate::setting::bound::{Bound, Unit};
use crate::setting::form::Printed;
use crate::{Config, environment};

/// One key of a section. The `const` methods are the options of a declaration.
#[derive(Debug, Clone, Copy)]
pub struct Setting {
    pub name: &'static str,
    /// The doc comment. If it is empty, the key shares the description of the previous one.
    pub description: &'static str,
    pub variable: Option<&'static str>,
    /// The value name and the help text of the flag.
    pub flag: Option<(&'static str, &'static str)>,
    /// The names in `redis.conf` and `CONFIG`, starting with the canonical one.
    pub redis_names: &'static [&'static str],
    /// The option of `STORE CREATE` and `STORE ALTER`.
    pub(crate) store_option: Option<&'static str>,
    pub is_changeable: bool,
    /// Whether [`Live`] has its value.
    pub(crate) is_live: bool,
    pub is_per_node: bool,
    pub is_secret: bool,
    pub(crate) bound: Option<Bound>,
    pub(crate) conversion: Conversion,
    /// The unit of Redis's value, if the value is a duration.
    pub redis_unit: Option<Duration>,
    pub(crate) children: &'static [Setting],
    pub(crate) is_inline: bool,
    pub(crate) print: Option<fn(&Config) -> Printed>,
    documented_default: Option<&'static str>,
}

/// How a `redis.conf` directive becomes the value of its key.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Conversion {
    Direct,
    /// A count above the range is lowered, with a warning.
    Capped,
    /// Several values are joined into one value, with commas between them.
    List,
    /// Redis also accepts -1 for "off", which becomes an entry of `cache.parameters`.
    Threshold,
    /// `redis_conf` combines it with other directives after the last one has been read.
    Deferred(Kind),
}

impl Setting {
    pub(crate) const fn new(
        name: &'static str,
        description: &'static str,
        children: &'static [Self],
    ) -> Self {
        Self {
            name,
            description,
            variable: None,
            flag: None,
            redis_names: &[],
            store_option: None,
            is_changeable: false,
            is_live: false,
            is_per_node: false,
            is_secret: false,
            bound: None,
            conversion: Conversion::Direct,
            redis_unit: None,
            children,
            is_inline: false,
            print: None,
            documented_default: None,
        }
    }

    pub(crate) const fn range(self, bound: Bound) -> Self {
        Self { bound: Some(bound), ..self }
    }

    pub(crate) const fn env(self, variable: &'static str) -> Self {
        Self { variable: Some(variable), ..self }
    }

    /// Adds a flag that is named after the variable. The default is appended to `help`, unless `help` states a default.
    pub(crate) const fn flag(self, value_name: &'static str, help: &'static str) -> Self {
        assert!(self.variable.is_some(), "`flag` must follow `env`");
        Self { flag: Some((value_name, help)), ..self }
    }

    pub(crate) const fn redis(self, redis_names: &'static [&'static str]) -> Self {
        Self { redis_names, ..self }
    }

    /// Redis gives this duration as a whole number of `unit`.
    pub(crate) const fn redis_unit(self, unit: Duration) -> Self {
        Self { redis_unit: Some(unit), ..self }
    }

    pub(crate) const fn redis_conf(self, conversion: Conversion) -> Self {
        Self { conversion, ..self }
    }

    /// Lets `CONFIG GET` and `CONFIG SET` access a boolean, or a number with a range, in [`Live`].
    pub(crate) const fn changeable(self) -> Self {
        Self { is_live: true, ..self.changeable_by_hook() }
    }

    /// As `changeable`, for any other type of value. The hook for the key reads, parses and applies the value.
    pub(crate) const fn changeable_by_hook(self) -> Self {
        assert!(!self.redis_names.is_empty(), "`changeable` must follow `redis`");
        Self { is_changeable: true, ..self }
    }

    /// `STORE CREATE` and `STORE ALTER` set this key of a store with this option.
    pub(crate) const fn store_option(self, option: &'static str) -> Self {
        Self { store_option: Some(option), ..self }
    }

    /// An address or a path, which `CONFIG SET` changes only on the node that receives the command.
    pub(crate) const fn per_node(self) -> Self {
        assert!(self.is_changeable, "`per_node` must follow `changeable`");
        Self { is_per_node: true, ..self }
    }

    /// A source that sets this key or `<key>_file` replaces both in the sources of lower precedence.
    pub(crate) const fn secret(self) -> Self {
        Self { is_secret: true, ..self }
    }

    /// The keys of this section are written directly in the enclosing one.
    pub(crate) const fn inline(self) -> Self {
        Self { is_inline: true, ..self }
    }

    /// Prints a value that is not held in one field.
    pub(crate) const fn print(self, print: fn(&Config) -> Printed) -> Self {
        Self { print: Some(print), ..self }
    }

    /// The default in the documentation, if it differs from the field's default. Empty if the default comes from
    /// another key.
    pub(crate) const fn documented_default(self, text: &'static str) -> Self {
        Self { documented_default: Some(text), ..self }
    }

    /// The default in the documentation, given the printed default of the field.
    pub(crate) fn default_text<'a>(&self, printed: &'a Printed) -> &'a str {
        self.documented_default.unwrap_or(printed.text())
    }

    /// Converts a bound or a printed number to the unit of Redis's value. It rounds up, because 0 often means disabled.
    pub(crate) fn to_redis(self, number: u128) -> u64 {
        u64::try_from(number.div_ceil(self.redis_unit.map_or(1, |unit| unit.as_nanos()))).unwrap_or(u64::MAX)
    }

    /// What `CONFIG SET` accepts: the range of the key, in Redis's unit and syntax.
    pub fn kind(&self) -> Kind {
        let Some(bound) = self.bound else { return if self.is_live { Kind::YesNo } else { Kind::Text } };
        let [least, most] = [bound.lowest(), bound.most].map(|it| self.to_redis(it).cast_signed());
        match (self.conversion, bound.unit) {
            (Conversion::Threshold, _) => Kind::Integer(-1, most),
            (_, Unit::Bytes) => Kind::Memory(least, most),
            (_, Unit::Count | Unit::Nanoseconds) => Kind::Integer(least, most),
        }
    }
}

/// A setting at its place in the configuration.
#[derive(Debug)]
pub struct Declared {
    /// The path, such as `network.resp_addr`.
    pub key: String,
    /// The flag with its dashes, if the setting has one.
    pub flag_name: Option<String>,
    /// The default, without quotes. Empty if there is none.
    pub default: String,
    pub setting: &'static Setting,
}

impl Declared {
    /// Where [`Live`] has its value, if it is declared `changeable`.
    pub fn slot(&self) -> Option<Slot> {
        self.setting.is_live.then(|| Slot::of(&self.key))
    }
}

/// The setting with this path.
pub fn find(key: &str) -> Option<&'static Declared> {
    all().iter().find(|it| it.key == key)
}

/// Every setting, except those of a store, in the order of declaration.
pub fn all() -> &'static [Declared] {
    static ALL: LazyLock<Vec<Declared>> = LazyLock::new(|| {
        let declare = |(key, setting, printed): (String, &'static Setting, Printed)| {
            let name =
                setting.flag.and(setting.variable).map(|it| it.trim_start_matches(environment::PREFIX));
            let flag_name = name.map(|name| format!("--{}", name.to_lowercase().replace('_', "-")));
            let default = setting.default_text(&printed).trim_matches(['"', '[', ']']).to_owned();
            Declared { key, flag_name, default, setting }
        };
        Config::default().printed().leaves("").into_iter().map(declare).collect()
    });
    &ALL
}
