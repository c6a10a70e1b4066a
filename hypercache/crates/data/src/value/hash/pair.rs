//! A field with its value and deadline, and their encoding: the name, an optional deadline, and the value.

use crate::value::element::Element;
use crate::value::element::compact::{self, DEADLINE, Encoded};
use crate::value::varint::read_le;

/// A field with its value and deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pair<'a> {
    /// The field's name.
    pub field: Element<'a>,
    pub value: Element<'a>,
    /// The expiration time, if any, in milliseconds since the Unix epoch.
    pub deadline: Option<u64>,
}

impl<'a> Pair<'a> {
    /// Whether the field has not expired at `now`.
    #[inline]
    pub fn is_live(&self, now: u64) -> bool {
        self.deadline.is_none_or(|deadline| deadline > now)
    }

    #[inline]
    pub fn new(field: &'a [u8], value: &'a [u8], deadline: Option<u64>) -> Self {
        Self { field: Element::Bytes(field), value: Element::Bytes(value), deadline }
    }

    /// Decodes the record of a table.
    #[inline(always)]
    pub(super) fn read(mut record: &'a [u8]) -> Self {
        Self::take(compact::take(&mut record).element(), &mut record)
    }

    /// Consumes what follows the name of `field`.
    #[inline(always)]
    pub(super) fn take(field: Element<'a>, rest: &mut &'a [u8]) -> Self {
        let deadline = take_deadline(rest);
        Self { field, value: compact::take(rest).element(), deadline }
    }
}

/// Consumes the deadline before a value, if there is one.
#[inline(always)]
pub(super) fn take_deadline(rest: &mut &[u8]) -> Option<u64> {
    (rest[0] == DEADLINE).then(|| read_le(compact::take(rest).payload))
}

/// The parts of an encoded pair. The first `NAME_PARTS` are its name.
pub(super) type Parts<'a> = [&'a [u8]; 5];
pub(super) const NAME_PARTS: usize = 2;

/// Calls `put` with the encoding of a pair.
#[inline(always)]
pub(super) fn with_parts<R>(
    name: &Encoded<'_>,
    value: Element<'_>,
    deadline: Option<u64>,
    put: impl FnOnce(&Parts<'_>) -> R,
) -> R {
    let (value, mut marked) = (Encoded::new(value), [DEADLINE; 9]);
    marked[1..].copy_from_slice(&deadline.unwrap_or(0).to_le_bytes());
    let ([name_head, name], [value_head, value]) = (name.parts(), value.parts());
    put(&[name_head, name, if deadline.is_some() { &marked } else { &[] }, value_head, value])
}
