//! Redis's encoding of module types: a type ID, tagged items, and an end mark.

use std::borrow::Cow;

use crate::rdb::{Malformed, Reader, Writer, kind};
use crate::value::data_type::data_types;
use crate::value::view::{TYPE_NAMES, ValueRef};
use crate::value::{DataType, Value};

/// The characters of type names, 6 bits each.
const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
/// Bits of the encoding version, which follows the name in a type ID.
pub const VERSION_BITS: u32 = 10;

/// The tags of items. Redis writes signed integers with the tag `UNSIGNED` too.
pub const END: u64 = 0;
pub const SIGNED: u64 = 1;
pub const UNSIGNED: u64 = 2;
pub const FLOAT: u64 = 3;
pub const DOUBLE: u64 = 4;
pub const STRING: u64 = 5;

/// See [`ModuleType::expansion_max`].
const USUAL_EXPANSION: usize = 2;

pub const CORRUPT: Malformed = Malformed("corrupt module data");

/// The serialized form of a type under `modules` in the table of data types. Snapshots, full syncs, backups,
/// `DUMP` and digests all use it.
pub trait ModuleType: DataType + Into<Value> {
    /// The type IDs that `read` supports.
    const IDS: &[u64];

    const EXPORT: Export;

    /// Writes the value, from `begin` to `end`. Replicas compare a hash of the output, so equal values must
    /// have equal output, in all releases.
    fn write(&self, writer: &mut Writer);

    /// Reads and validates what follows the type ID, including the end mark.
    fn read(id: u64, reader: &mut Reader<'_>) -> Result<Self, Malformed>;

    /// The most memory that loading one byte of a string item takes. `RESTORE` reserves that much.
    fn expansion_max(_id: u64) -> usize {
        USUAL_EXPANSION
    }
}

/// Which other servers can load a module type. It decides about export, import and Redis replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Export {
    /// None can, for this reason.
    Refused(&'static str),
    /// Those that have RedisJSON.
    WithJsonModule,
}

/// The parts of `ModuleType` that are needed before there is a value.
struct Module {
    names: &'static [&'static str],
    ids: &'static [u64],
    export: Export,
    read: fn(u64, &mut Reader<'_>) -> Result<Value, Malformed>,
    expansion_max: fn(u64) -> usize,
}

impl Module {
    const fn of<T: ModuleType>() -> Self {
        Self {
            names: T::NAMES,
            ids: T::IDS,
            export: T::EXPORT,
            read: |id, reader| T::read(id, reader).map(T::into),
            expansion_max: T::expansion_max,
        }
    }

    fn find(id: u64) -> Option<&'static Self> {
        MODULES.iter().find(|module| module.ids.contains(&id))
    }
}

macro_rules! dispatch {
    ($($module:ident::$type:ident $accessors:tt,)*) => {
        const MODULES: &[Module] = &[$(Module::of::<crate::value::$module::$type>(),)*];

        /// `None` for the types that Redis has without modules.
        pub fn export_of(value: ValueRef<'_>) -> Option<Export> {
            match value {
                $(ValueRef::$type(_) => Some(crate::value::$module::$type::EXPORT),)*
                _ => None,
            }
        }

        pub(super) fn write_value(value: ValueRef<'_>, writer: &mut Writer) {
            match value {
                $(ValueRef::$type(value) => value.write(writer),)*
                _ => unreachable!("`write_value_for` writes the other types"),
            }
        }
    };
}
data_types!(modules => dispatch);

/// Whether a value for which Redis's `TYPE` returns this name can be loaded.
pub fn is_importable(type_name: &str) -> bool {
    let mut refused = MODULES.iter().filter(|module| matches!(module.export, Export::Refused(_)));
    TYPE_NAMES.contains(&type_name) && !refused.any(|module| module.names.contains(&type_name))
}

/// See [`ModuleType::expansion_max`].
pub(super) fn expansion_max(id: u64) -> usize {
    Module::find(id).map_or(USUAL_EXPANSION, |module| (module.expansion_max)(id))
}

/// The ID of one encoding version of a type.
pub const fn type_id(name: &[u8; 9], version: u64) -> u64 {
    let (mut number, mut at) = (0, 0);
    while at < name.len() {
        let mut digit = 0;
        while DIGITS[digit] != name[at] {
            digit += 1;
        }
        number = number << 6 | digit as u64;
        at += 1;
    }
    number << VERSION_BITS | version
}

/// The name in a type ID.
pub fn type_name(id: u64) -> String {
    let digit = |place: u32| char::from(DIGITS[(id >> (VERSION_BITS + 6 * place) & 0x3f) as usize]);
    (0..9).rev().map(digit).collect()
}

/// The name of the module type that comes next, unless this server can read it.
pub fn foreign_type(mut reader: Reader<'_>) -> Result<Option<String>, Malformed> {
    let id = reader.length()?;
    Ok(Module::find(id).is_none().then(|| type_name(id)))
}

/// Reads a value, from its type ID to its end mark.
pub fn read_value(reader: &mut Reader<'_>) -> Result<Value, Malformed> {
    let id = reader.length()?;
    (Module::find(id).ok_or(Malformed("unknown module type"))?.read)(id, reader)
}

/// Writes the RDB type and the type ID.
pub fn begin(id: u64, writer: &mut Writer) {
    writer.byte(kind::MODULE);
    writer.length(id);
}

pub fn write_unsigned(number: u64, writer: &mut Writer) {
    writer.length(UNSIGNED);
    writer.length(number);
}

pub fn write_double(number: f64, writer: &mut Writer) {
    writer.length(DOUBLE);
    writer.double(number);
}

pub fn write_string(string: &[u8], writer: &mut Writer) {
    writer.length(STRING);
    writer.string(string);
}

/// Writes the end mark.
pub fn end(writer: &mut Writer) {
    writer.length(END);
}

pub fn read_unsigned(reader: &mut Reader<'_>) -> Result<u64, Malformed> {
    read_tag(UNSIGNED, reader)?;
    reader.length()
}

pub fn read_double(reader: &mut Reader<'_>) -> Result<f64, Malformed> {
    read_tag(DOUBLE, reader)?;
    reader.double()
}

pub fn read_string<'a>(reader: &mut Reader<'a>) -> Result<Cow<'a, [u8]>, Malformed> {
    read_tag(STRING, reader)?;
    reader.string()
}

pub fn read_end(reader: &mut Reader<'_>) -> Result<(), Malformed> {
    read_tag(END, reader)
}

fn read_tag(expected: u64, reader: &mut Reader<'_>) -> Result<(), Malformed> {
    if reader.length()? == expected { Ok(()) } else { Err(CORRUPT) }
}

/// Skips the content of an item whose tag has been read.
pub fn skip_item(tag: u64, reader: &mut Reader<'_>) -> Result<(), Malformed> {
    match tag {
        SIGNED | UNSIGNED => reader.length().map(drop),
        FLOAT => reader.array::<4>().map(drop),
        DOUBLE => reader.array::<8>().map(drop),
        STRING => reader.skip_string(),
        _ => Err(CORRUPT),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_types_share_an_id_or_a_name() {
        let ids: Vec<_> = MODULES.iter().flat_map(|module| module.ids).collect();
        assert!((0..ids.len()).all(|at| !ids[..at].contains(&ids[at])));
        assert!((0..TYPE_NAMES.len()).all(|at| !TYPE_NAMES[..at].contains(&TYPE_NAMES[at])));
    }

    #[test]
    fn only_core_and_portable_types_are_importable() {
        assert!(["string", "stream", "ReJSON-RL"].into_iter().all(is_importable));
        assert!(!["MBbloom--", "MBbloomCF", "TopK-TYPE", "TSDB-TYPE"].into_iter().any(is_importable));
    }
}
