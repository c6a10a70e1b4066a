//! The storage of a hash's fields, which are numbered without gaps.

use crate::value::counted;
use crate::value::element::compact::{self, Encoded, Raw};
use crate::value::hash::packed::{Packed, skip_values};
use crate::value::hash::pair::{NAME_PARTS, Pair, Parts, take_deadline, with_parts};
use crate::value::records::Records;

/// A hash that Redis would make a table because of a long value stays packed within these limits.
const PACKED_TABLE_FIELDS_MAX: usize = 32;
const PACKED_TABLE_BYTES_MAX: usize = 4096;

#[derive(Debug, Clone)]
pub(super) enum Fields {
    Packed(Packed),
    Table(Box<Records>),
}

impl Default for Fields {
    fn default() -> Self {
        Self::Packed(Packed::default())
    }
}

/// A field's position, valid until the next change.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(super) number: usize,
    pub(super) deadline: Option<u64>,
    /// In a packed hash, the distance of its value from the end.
    from_end: usize,
}

impl Place {
    /// Takes the result of `Fields::find`.
    #[inline(always)]
    pub(super) fn new(number: usize, mut rest: &[u8]) -> Self {
        Self { number, from_end: rest.len(), deadline: take_deadline(&mut rest) }
    }
}

impl Fields {
    #[inline]
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Packed(packed) => packed.bytes.len(),
            Self::Table(records) => records.len(),
        }
    }

    /// Whether `OBJECT ENCODING` reports a listpack.
    #[inline]
    pub(super) fn is_listpack(&self) -> bool {
        matches!(self, Self::Packed(packed) if !packed.acts_as_table())
    }

    /// A field's number, and bytes that begin with its deadline or value.
    #[inline(always)]
    pub(super) fn find(&self, name: Raw<'_>) -> Option<(usize, &[u8])> {
        match self {
            Self::Packed(packed) => {
                let (names, values) = packed.columns();
                compact::position(names, name).map(|number| (number, skip_values(values, number)))
            }
            Self::Table(records) => {
                records.find(name).map(|(number, record)| (number, compact::skip(record, 1)))
            }
        }
    }

    #[inline]
    pub(super) fn place(&self, name: Raw<'_>) -> Option<Place> {
        self.find(name).map(|(number, rest)| Place::new(number, rest))
    }

    /// Takes linear time in a packed hash.
    pub(super) fn nth(&self, number: usize) -> Pair<'_> {
        match self {
            Self::Packed(packed) => {
                let (names, values) = packed.columns();
                Pair::take(
                    compact::take(&mut compact::skip(names, number)).element(),
                    &mut skip_values(values, number),
                )
            }
            Self::Table(records) => Pair::read(records.get(number)),
        }
    }

    #[inline]
    pub(super) fn iter(&self) -> impl Iterator<Item = Pair<'_>> {
        let (mut names, mut values) =
            if let Self::Packed(packed) = self { packed.columns() } else { Default::default() };
        (0..self.len()).map(
            #[inline(always)]
            move |number| match self {
                Self::Packed(_) => Pair::take(compact::take(&mut names).element(), &mut values),
                Self::Table(records) => Pair::read(records.get(number)),
            },
        )
    }

    /// Replaces the field at `place`, or appends one.
    #[inline]
    pub(super) fn put(&mut self, place: Option<Place>, pair: &Parts<'_>) {
        match (self, place) {
            (Self::Packed(packed), Some(place)) => packed.replace(place.from_end, &pair[NAME_PARTS..]),
            (Self::Packed(packed), None) => packed.push(pair),
            (Self::Table(records), Some(place)) => records.replace(place.number, pair),
            (Self::Table(records), None) => records.push(pair),
        }
    }

    /// Converts to a table if `put` would take a packed hash that acts as one beyond its limits. Returns whether it did.
    #[inline]
    pub(super) fn make_room(&mut self, place: Option<Place>, pair: &Parts<'_>) -> bool {
        let Self::Packed(packed) = self else { return false };
        if !packed.acts_as_table() {
            return false;
        }
        let (names, values) = packed.columns();
        let replaced = place.map_or(0, |Place { from_end, .. }| {
            from_end - skip_values(&values[values.len() - from_end..], 1).len()
        });
        let is_full = packed.bytes.len() + usize::from(place.is_none()) > PACKED_TABLE_FIELDS_MAX
            || names.len() + values.len() - replaced + counted::total(pair) > PACKED_TABLE_BYTES_MAX;
        if is_full {
            self.make_table();
        }
        is_full
    }

    #[cold]
    fn make_table(&mut self) {
        let mut records = Box::new(Records::new());
        for Pair { field, value, deadline } in self.iter() {
            with_parts(&Encoded::new(field), value, deadline, |pair| records.push(pair));
        }
        *self = Self::Table(records);
    }

    /// Removes a field. Unless the hash is a listpack, the last field takes its number.
    pub(super) fn remove(&mut self, number: usize) {
        match self {
            Self::Packed(packed) => packed.remove(number),
            Self::Table(records) => records.remove(number),
        }
    }

    pub(super) fn share(&mut self) -> Self {
        if let Self::Table(records) = self { Self::Table(Box::new(records.share())) } else { self.clone() }
    }

    #[inline]
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Packed(packed) => packed.bytes.heap_bytes(),
            Self::Table(records) => records.bytes(),
        }
    }
}
