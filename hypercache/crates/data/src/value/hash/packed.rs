//! The fields of a small hash in one allocation: all names, then all values. The names can move to a shared shape.

use std::ops::Range;

use crate::value::counted::{self, Counted};
use crate::value::element::compact;
use crate::value::hash::pair::{NAME_PARTS, Parts, take_deadline};
use crate::value::hash::shape::Shape;
use crate::value::varint::read_le;

/// Bytes that hold the length of the names.
pub(super) const LENGTH_BYTES: usize = 4;

/// Flag: the hash has the encoding name and the field order of a hash table.
const TABLE: u8 = 1;
/// Flag: a field was added or removed since the names were offered for sharing.
const RESHAPED: u8 = 2;

#[derive(Debug, Clone, Default)]
pub(super) struct Packed {
    /// The length of the names, the names, and the values. With a shape, only the values are present. A field's
    /// deadline, if any, precedes its value.
    pub(super) bytes: Counted,
    shape: Option<Shape>,
    flags: u8,
}

impl Packed {
    /// A listpack of `len` fields with these encoded names and values.
    pub(super) fn of(names: &[u8], values: &[u8], len: usize) -> Self {
        Self {
            bytes: Counted::of(&[&length_of(names.len()), names, values], len),
            shape: None,
            flags: RESHAPED,
        }
    }

    /// The encoded names and values.
    #[inline(always)]
    pub(super) fn columns(&self) -> (&[u8], &[u8]) {
        let bytes = self.bytes.bytes();
        match (&self.shape, bytes.split_first_chunk()) {
            (Some(shape), _) => (shape.names(), bytes),
            (None, Some((length, rest))) => rest.split_at(u32::from_le_bytes(*length) as usize),
            (None, None) => (&[], &[]),
        }
    }

    pub(super) fn deadlines(&self) -> impl Iterator<Item = u64> {
        compact::iter(self.columns().1)
            .filter(|raw| raw.header == compact::DEADLINE)
            .map(|raw| read_le(raw.payload))
    }

    #[inline]
    pub(super) fn acts_as_table(&self) -> bool {
        self.flags & TABLE != 0
    }

    pub(super) fn act_as_table(&mut self) {
        self.flags |= TABLE;
    }

    /// Appends a field, whose name must be new.
    pub(super) fn push(&mut self, pair: &Parts<'_>) {
        let (name, value) = pair.split_at(NAME_PARTS);
        let (names, values) = self.columns();
        let (length, len) = (length_of(names.len() + counted::total(name)), self.bytes.len() + 1);
        if self.shape.is_some() || len == 1 {
            self.bytes =
                Counted::of(&[&length, names, name[0], name[1], values, value[0], value[1], value[2]], len);
            self.shape = None;
        } else {
            let (middle, end) = (LENGTH_BYTES + names.len(), self.bytes.bytes().len());
            self.bytes.splice_each([(end..end, value), (middle..middle, name)], len);
            self.bytes.bytes_mut()[..LENGTH_BYTES].copy_from_slice(&length);
        }
        self.flags |= RESHAPED;
    }

    /// Replaces the value that begins `from_end` bytes before the end, and its deadline.
    pub(super) fn replace(&mut self, from_end: usize, value: &[&[u8]]) {
        let (len, bytes) = self.bytes.read();
        let start = bytes.len() - from_end;
        let extent = start..bytes.len() - skip_values(&bytes[start..], 1).len();
        if extent.len() == counted::total(value) {
            counted::fill(&mut self.bytes.bytes_mut()[extent], value);
        } else {
            self.bytes.splice(extent, value, len);
        }
    }

    /// Removes the field at an index. If the hash acts as a table, the last field takes its place.
    pub(super) fn remove(&mut self, number: usize) {
        let ((names, values), last) = (self.columns(), self.bytes.len() - 1);
        let (name, value) = (compact::extent(names, number), value_extent(values, number));
        let (moved_name, moved_value) = if self.acts_as_table() && number != last {
            (compact::skip(names, last), skip_values(values, last))
        } else {
            Default::default()
        };
        let parts = [
            &length_of(names.len() - name.len()),
            &names[..name.start],
            moved_name,
            &names[name.end..names.len() - moved_name.len()],
            &values[..value.start],
            moved_value,
            &values[value.end..values.len() - moved_value.len()],
        ];
        *self = Self { bytes: Counted::of(&parts, last), shape: None, flags: self.flags | RESHAPED };
    }

    /// If the names have changed, replaces them with the shape that `find` returns for them.
    #[inline]
    pub(super) fn share_names(&mut self, find: impl FnOnce(&[u8]) -> Option<Shape>) {
        if self.flags & RESHAPED != 0 && self.bytes.len() > 0 {
            self.flags &= !RESHAPED;
            let (names, values) = self.columns();
            if let Some(shape) = find(names) {
                (self.bytes, self.shape) = (Counted::of(&[values], self.bytes.len()), Some(shape));
            }
        }
    }

    pub(super) fn shares_names(&self) -> bool {
        self.shape.is_some()
    }

    /// Takes a copy of shared names.
    pub(super) fn own_names(&mut self) {
        if let Some(shape) = self.shape.take() {
            self.bytes.splice(0..0, &[&length_of(shape.names().len()), shape.names()], self.bytes.len());
            self.flags |= RESHAPED;
        }
    }
}

fn length_of(names: usize) -> [u8; LENGTH_BYTES] {
    u32::try_from(names).expect("a packed hash has less than 4 GiB").to_le_bytes()
}

/// The bytes after the first `count` values and their deadlines.
#[inline(always)]
pub(super) fn skip_values(mut values: &[u8], count: usize) -> &[u8] {
    for _ in 0..count {
        take_deadline(&mut values);
        compact::take(&mut values);
    }
    values
}

fn value_extent(values: &[u8], number: usize) -> Range<usize> {
    let from = skip_values(values, number);
    values.len() - from.len()..values.len() - skip_values(from, 1).len()
}
