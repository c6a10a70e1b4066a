//! A list chunk: packed entries with spare capacity at both ends.

use std::ops::Range;

use crate::value::counted;
use crate::value::list::End;
use crate::value::list::entries::{Entries, NewEntry};
use crate::value::relocation::Relocation;
use crate::value::size_class::size_class;

/// A chunk shrinks when its capacity exceeds twice its used bytes by more than this.
const SPARE_BYTES_MAX: usize = 64;
/// A chunk of this size accepts no more entries.
const FULL_BYTES: usize = 64 << 10;

/// One node of a quicklist.
#[derive(Debug, Default)]
pub struct Chunk {
    /// Spare space, then the entries.
    bytes: Vec<u8>,
    /// Where the entries begin.
    start: usize,
    len: usize,
    weight: usize,
}

/// A clone has no spare capacity.
impl Clone for Chunk {
    fn clone(&self) -> Self {
        self.entries().into()
    }
}

impl Chunk {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(super) fn entries(&self) -> Entries<'_> {
        Entries { bytes: &self.bytes[self.start..], len: self.len, weight: self.weight }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    pub(super) fn relocate(&mut self, relocation: &mut Relocation<'_>) {
        relocation.vec(&mut self.bytes);
    }

    pub(super) fn push(&mut self, end: End, entry: &NewEntry<'_>) {
        self.splice(self.entries().outer(end, 0), Some(entry));
    }

    /// An empty chunk for `load`.
    pub(super) fn with_capacity(bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes), ..Self::default() }
    }

    /// Like `push` at the right end, but faster. It leaves any amount of spare capacity, until `shrink`.
    #[inline(always)]
    pub(super) fn load(&mut self, entry: &NewEntry<'_>) {
        entry.append_to(&mut self.bytes);
        self.len += 1;
        self.weight += entry.weight;
    }

    /// Removes `count` elements from an end.
    pub(super) fn cut(&mut self, end: End, count: usize) {
        self.splice(self.entries().outer(end, count), None);
    }

    /// Replaces the entries in an index range with one entry or none.
    #[inline(always)]
    pub(super) fn splice(&mut self, numbers: Range<usize>, entry: Option<&NewEntry<'_>>) {
        let is_at_front = numbers.start == 0 && numbers.end < self.len;
        let edit = self.entries().edit(numbers, entry);
        edit.with_parts(
            #[inline(always)]
            |parts| {
                if is_at_front {
                    self.replace_front(edit.range.end, parts)
                } else {
                    self.replace(&edit.range, parts)
                }
            },
        );
        (self.len, self.weight) = (edit.len, edit.weight);
        if self.bytes.capacity() > 2 * (self.bytes.len() - self.start) + SPARE_BYTES_MAX {
            self.shrink();
        }
    }

    pub(super) fn shrink(&mut self) {
        self.close_up();
        self.bytes.shrink_to_fit();
    }

    /// Replaces the first `old` bytes, without moving the remaining bytes if there is room.
    #[inline(always)]
    fn replace_front(&mut self, old: usize, parts: &[&[u8]]) {
        let (mut end, new) = (self.start + old, counted::total(parts));
        if end < new {
            let kept = &self.bytes[end..];
            let needed = kept.len() + new;
            // A full chunk needs no spare space at the front, which would have to be zeroed.
            let mut bytes = Vec::with_capacity(if needed < FULL_BYTES { size_class(needed) } else { needed });
            end = bytes.capacity() - kept.len();
            bytes.resize(end, 0);
            bytes.extend_from_slice(kept);
            self.bytes = bytes;
        }
        self.start = end - new;
        counted::fill(&mut self.bytes[self.start..], parts);
    }

    #[inline(always)]
    fn replace(&mut self, range: &Range<usize>, parts: &[&[u8]]) {
        if self.start > self.bytes.len() / 9
            && self.bytes.len() + counted::total(parts) > self.bytes.capacity() + range.len()
        {
            self.close_up();
        }
        counted::replace(&mut self.bytes, self.start + range.start..self.start + range.end, parts);
    }

    /// Removes the entries with these ascending indexes.
    pub(super) fn remove(&mut self, numbers: &[usize]) {
        *self = self.entries().without(numbers, &mut Vec::new()).into();
    }

    /// Splits off the upper half by size. Neither half is empty if there are at least two elements.
    pub(super) fn split(&mut self) -> Self {
        let (mut elements, mut weight, mut number) = (self.entries().iter(), 0, 0);
        while number == 0 || (weight < self.weight / 2 && number + 1 < self.len) {
            weight += elements.next().map_or(0, |element| element.listpack_bytes());
            number += 1;
        }
        let edit = self.entries().edit(0..number, None);
        let mut bytes = self.entries().bytes[edit.range.end - 1..].to_vec();
        edit.with_parts(|link| counted::fill(&mut bytes, link));
        self.cut(End::Right, edit.len);
        Self { bytes, start: 0, len: edit.len, weight: edit.weight }
    }

    /// Appends the entries of `other`. Neither chunk may be empty.
    pub(super) fn append(&mut self, other: &Self) {
        let (ours, more) = (self.entries().bytes, other.entries().bytes);
        let last = ours.len() - 1;
        self.replace(&(last..last + 1), &[&[ours[last] ^ more[0]], &more[1..]]);
        self.len += other.len;
        self.weight += other.weight;
    }

    /// Removes the spare space at the front.
    fn close_up(&mut self) {
        self.bytes.drain(..self.start);
        self.start = 0;
    }
}

impl From<Entries<'_>> for Chunk {
    fn from(Entries { bytes, len, weight }: Entries<'_>) -> Self {
        Self { bytes: bytes.to_vec(), start: 0, len, weight }
    }
}
