//! The compact hashes of Redis 8.10, which share their field names through a template. They load as ordinary
//! hashes.
//!
//! A file defines each template once, and its hashes refer to the template's ID. A `DUMP` payload includes the
//! names.

use std::collections::BTreeMap;

use crate::rdb::load::{EMPTY, add};
use crate::rdb::{Malformed, Reader, kind, listpack};
use crate::value::element::Element;
use crate::value::hash::Hash;
use crate::value::limits::Limits;

/// The encodings of the names that a value includes.
pub(super) const NAMES_PACKED: u64 = 0;
const NAMES_PLAIN: u64 = 1;

const CORRUPT: Malformed = Malformed("corrupt hash template");
const UNDEFINED: Malformed = Malformed("a hash refers to an undefined template");

type Names = Vec<Box<[u8]>>;

/// The templates that a file has defined so far.
#[derive(Debug, Default)]
pub(super) struct Templates(BTreeMap<u64, Names>);

impl Templates {
    /// Reads a definition: an ID and the names.
    pub(super) fn define(&mut self, reader: &mut Reader<'_>) -> Result<(), Malformed> {
        let (id, names) = (reader.length()?, plain_names(reader)?);
        if names.is_empty() || self.0.insert(id, names).is_some() { Err(CORRUPT) } else { Ok(()) }
    }

    /// Reads a hash that refers to a template.
    pub(super) fn read(&self, kind: u8, reader: &mut Reader<'_>, limits: &Limits) -> Result<Hash, Malformed> {
        let names = |id: u64| self.0.get(&id).ok_or(UNDEFINED);
        if kind == kind::HASH_TEMPLATE_LISTPACK_ID {
            packed_values(reader, names, limits)
        } else {
            let names = names(reader.length()?)?;
            plain_values(reader, names, limits)
        }
    }
}

/// Reads a hash that includes its names.
pub(super) fn read(kind: u8, reader: &mut Reader<'_>, limits: &Limits) -> Result<Hash, Malformed> {
    let names = match reader.length()? {
        NAMES_PACKED => packed_names(&reader.string()?)?,
        NAMES_PLAIN => plain_names(reader)?,
        _ => return Err(CORRUPT),
    };
    if names.is_empty() {
        Err(EMPTY)
    } else if kind == kind::HASH_TEMPLATE_LISTPACK {
        packed_values(reader, |_| Ok(&names), limits)
    } else {
        plain_values(reader, &names, limits)
    }
}

fn plain_names(reader: &mut Reader<'_>) -> Result<Names, Malformed> {
    (0..reader.length()?).map(|_| Ok(reader.string()?.into())).collect()
}

fn packed_names(bytes: &[u8]) -> Result<Names, Malformed> {
    let mut names = Names::new();
    listpack::visit(bytes, |name| {
        names.push(name.bytes()[..].into());
        Ok(())
    })?;
    Ok(names)
}

fn plain_values(reader: &mut Reader<'_>, names: &Names, limits: &Limits) -> Result<Hash, Malformed> {
    let mut hash = Hash::new();
    for name in names {
        add(&mut hash, (name, &reader.string()?), 0, limits)?;
    }
    Ok(hash)
}

/// Reads a listpack of a template ID and the values.
fn packed_values<'n>(
    reader: &mut Reader<'_>,
    names_of: impl Fn(u64) -> Result<&'n Names, Malformed>,
    limits: &Limits,
) -> Result<Hash, Malformed> {
    let (mut hash, mut names) = (Hash::new(), None::<std::slice::Iter<'n, Box<[u8]>>>);
    listpack::visit(&reader.string()?, |element| match (&mut names, element) {
        (Some(names), value) => add(&mut hash, (names.next().ok_or(CORRUPT)?, &value.bytes()), 0, limits),
        (None, Element::Int(id)) => {
            names = Some(names_of(id.cast_unsigned())?.iter());
            Ok(())
        }
        (None, _) => Err(CORRUPT),
    })?;
    if names.is_some_and(|names| names.len() == 0) { Ok(hash) } else { Err(CORRUPT) }
}
