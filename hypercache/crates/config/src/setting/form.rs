//! How each type of value is assigned to its field and printed.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::address::Permissions;
use crate::cluster::RECOMMENDED_FACTOR;
use crate::file::{CuckooFilter, ReplicationFactor, StorePersistence};
use crate::parameters::Parameters;
use crate::read::{Names, join};
use crate::rename::Renames;
use crate::render::quoted;
use crate::setting::Setting;
use crate::units::{HumanDuration, Size};
use crate::{
    MemoryLimit, Persistence, PersistenceChange, RecoverTo, RedisVersion, Rename, Secret, SizeOrShare, User,
    Word,
};

/// A value as it is written in a file.
#[derive(Debug)]
pub enum Printed {
    Yaml(String),
    /// The text, and the number that a range applies to.
    Number(String, u128),
    /// A value whose secrets are replaced, and a comment that says so.
    Redacted(String, &'static str),
    /// The usual value of a key that is not set, and follows other keys.
    Derived(String),
    /// A secret that is set.
    Hidden,
    /// A key that is only read, such as an alias.
    Omitted,
    Map(Vec<(String, String)>),
    Section(Vec<(&'static Setting, Printed)>),
    List(Vec<Printed>),
}

impl Printed {
    /// Pairs each setting with the field of its name. Both are in the order of declaration.
    pub fn section(settings: &'static [Setting], fields: Vec<(&str, Self)>) -> Self {
        let (mut fields, mut rows) = (fields.into_iter().peekable(), Vec::new());
        for setting in settings {
            match fields.next_if(|(name, _)| *name == setting.name).map_or(Self::Omitted, |(_, it)| it) {
                Self::Section(inner) if setting.is_inline => rows.extend(inner),
                printed => rows.push((setting, printed)),
            }
        }
        Self::Section(rows)
    }

    pub fn string(value: &dyn fmt::Display) -> Self {
        Self::Yaml(quoted(&value.to_string()))
    }

    fn strings(items: Vec<String>, redaction: Option<&'static str>) -> Self {
        let text = serde_json::Value::from(items).to_string();
        if let Some(comment) = redaction { Self::Redacted(text, comment) } else { Self::Yaml(text) }
    }

    /// What follows the key on its line.
    pub fn text(&self) -> &str {
        match self {
            Self::Yaml(text) | Self::Number(text, _) | Self::Redacted(text, _) | Self::Derived(text) => text,
            Self::Map(entries) if entries.is_empty() => "{}",
            _ => "",
        }
    }

    pub fn number(&self) -> Option<u128> {
        if let Self::Number(_, number) = self { Some(*number) } else { None }
    }

    /// The values in the section at `path` and in its subsections, each with its path.
    pub fn leaves(self, path: &str) -> Vec<(String, &'static Setting, Self)> {
        let Self::Section(rows) = self else { return Vec::new() };
        let leaves = rows.into_iter().flat_map(|(setting, printed)| match printed {
            Self::Section(_) => printed.leaves(&join(path, setting.name)),
            _ => vec![(join(path, setting.name), setting, printed)],
        });
        leaves.collect()
    }
}

/// The parsed form of a field of type `T`.
pub trait Form<T> {
    fn assign(&self, field: &mut T);
    fn print(field: &T) -> Printed;
}

/// A type that is parsed directly, and so is its own `Form`.
pub trait Print: Clone {
    fn printed(&self) -> Printed;
}

impl<T: Print> Form<T> for T {
    fn assign(&self, field: &mut T) {
        field.clone_from(self);
    }

    fn print(field: &T) -> Printed {
        field.printed()
    }
}

impl<W: Word> Print for W {
    fn printed(&self) -> Printed {
        Printed::string(&self.word())
    }
}

impl<T: Print> Print for Option<T> {
    fn printed(&self) -> Printed {
        self.as_ref().map_or_else(|| Printed::string(&""), T::printed)
    }
}

macro_rules! print_as {
    ($($($type:ty),+ => |$value:pat_param| $printed:expr;)*) => {$($(
        impl Print for $type {
            fn printed(&self) -> Printed {
                let $value = self;
                $printed
            }
        }
    )+)*};
}

print_as! {
    bool, u8, u16, u32, usize => |number| Printed::Number(number.to_string(), *number as u128);
    f64 => |number| Printed::Yaml(number.to_string());
    String, SocketAddr, RedisVersion => |value| Printed::string(value);
    PathBuf => |path| Printed::string(&path.display());
    Secret => |_| Printed::Hidden;
    Size => |size| Printed::Number(size.to_string(), size.0.into());
    Duration => |time| Printed::Number(HumanDuration(*time).to_string(), time.as_nanos());
    MemoryLimit => |limit| match limit {
        Self::Bytes(bytes) => Size(*bytes).printed(),
        Self::Auto => Printed::Yaml(limit.to_string()),
    };
    SizeOrShare => |limit| match limit {
        Self::Size(bytes) => Size(*bytes).printed(),
        Self::Share(_) => Printed::Yaml(limit.to_string()),
    };
    Vec<User> => |users| {
        let comment = "The passwords of these users are not shown; `resetpass` stands for each.";
        let comment = users.iter().any(User::has_passwords).then_some(comment);
        Printed::strings(users.iter().map(User::without_passwords).collect(), comment)
    };
}

/// Implements `Form` with a conversion to the field's type and a function that prints the field.
macro_rules! forms {
    ($($type:ty as $form:ty => |$given:ident| $value:expr, |$field:pat_param| $printed:expr;)*) => {$(
        impl Form<$type> for $form {
            fn assign(&self, field: &mut $type) {
                let $given = self;
                *field = $value;
            }

            fn print($field: &$type) -> Printed {
                $printed
            }
        }
    )*};
}

forms! {
    u64 as Size => |it| it.0, |bytes| Size(*bytes).printed();
    usize as Size => |it| it.0.try_into().unwrap_or(usize::MAX), |bytes| Size(*bytes as u64).printed();
    u32 as Permissions => |it| it.0, |mode| Printed::string(&format!("{mode:o}"));
    u8 as ReplicationFactor => |it| it.0, |factor| factor.printed();
    Option<u8> as ReplicationFactor => |it| Some(it.0), |factor| {
        factor.map_or_else(|| Printed::Derived(RECOMMENDED_FACTOR.to_string()), |factor| factor.printed())
    };
    // The recovery target is not printed, because it applies to one start only.
    Option<RecoverTo> as RecoverTo => |it| Some(*it), |_| Printed::Omitted;
    Vec<String> as Names => |it| it.0.clone(), |names| Printed::strings(names.clone(), None);
    Vec<Rename> as Renames => |it| it.0.clone(), |renames| {
        let comment = "The new names of these commands are not shown; `''` stands for each.";
        let comment = renames.iter().any(|rename| !rename.to.0.is_empty()).then_some(comment);
        Printed::strings(Rename::without_new_names(renames), comment)
    };
    BTreeMap<String, String> as Parameters => |it| it.0.clone(), |values| {
        Printed::Map(values.iter().map(|(name, value)| (name.clone(), quoted(value))).collect())
    };
    Option<f64> as CuckooFilter => |it| it.0, |rate| rate.map_or(false.printed(), |rate| {
        Printed::Map(vec![("enabled".into(), "true".into()), ("false_positive_rate".into(), rate.to_string())])
    });
}

impl Form<Persistence> for StorePersistence {
    fn assign(&self, field: &mut Persistence) {
        self.0.assign(field);
    }

    fn print(field: &Persistence) -> Printed {
        PersistenceChange::print(field)
    }
}

/// Text that the section's `resolve` function parses and assigns.
pub type Unparsed = String;

impl<T: fmt::Display> Form<Option<T>> for Unparsed {
    fn assign(&self, _: &mut Option<T>) {}

    fn print(field: &Option<T>) -> Printed {
        field.as_ref().map(T::to_string).printed()
    }
}
