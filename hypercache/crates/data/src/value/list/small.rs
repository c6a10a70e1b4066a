//! The entries of a small list, in one allocation without spare capacity.

use std::ops::Range;

use crate::value::counted::Counted;
use crate::value::element::Element;
use crate::value::list::entries::{Entries, NewEntry};

#[derive(Debug, Clone, Default)]
pub struct Small {
    pub(super) bytes: Counted,
    /// See `Entries::weight`. It saturates only for a single long element, or until the list is divided.
    weight: u16,
}

impl Small {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    #[inline(always)]
    pub(super) fn entries(&self) -> Entries<'_> {
        let (len, bytes) = self.bytes.read();
        let entries = Entries { bytes, len, weight: self.weight.into() };
        if self.weight < u16::MAX { entries } else { Entries { weight: weigh(entries), ..entries } }
    }

    /// Replaces the entries in an index range with one entry or none.
    #[inline]
    pub(super) fn splice(&mut self, numbers: Range<usize>, entry: Option<&NewEntry<'_>>) {
        let edit = self.entries().edit(numbers, entry);
        edit.with_parts(|parts| self.bytes.splice(edit.range.clone(), parts, edit.len));
        self.weight = edit.weight.try_into().unwrap_or(u16::MAX);
    }
}

#[cold]
fn weigh(entries: Entries<'_>) -> usize {
    entries.iter().map(Element::listpack_bytes).sum()
}

impl From<Entries<'_>> for Small {
    fn from(Entries { bytes, len, weight }: Entries<'_>) -> Self {
        Self { bytes: Counted::of(&[bytes], len), weight: weight.try_into().unwrap_or(u16::MAX) }
    }
}
