//! Lists, stored as bounded chunks of packed entries.
//!
//! Both ends are accessed in constant time. Access by index scans the chunks, then the entries of one chunk,
//! in each case from the nearer end.

mod builder;
mod chunk;
mod entries;
mod integers;
mod pieces;
mod small;

use std::collections::VecDeque;
use std::ops::Range;

pub use builder::Builder;

use crate::value::DataType;
use crate::value::element::Element;
use crate::value::element::compact::Encoded;
use crate::value::limits::Limits;
use crate::value::list::entries::NewEntry;
use crate::value::list::integers::Integers;
use crate::value::list::pieces::Pieces;
use crate::value::list::small::Small;
use crate::value::relocation::{Progress, Relocation};
use crate::value::shareable::Merge;

/// An end of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The head.
    Left,
    /// The tail.
    Right,
}

impl End {
    /// The indexes of the `count` outermost of `len` elements.
    #[inline]
    fn outer(self, count: usize, len: usize) -> Range<usize> {
        if self == Self::Left { 0..count } else { len - count..len }
    }
}

#[derive(Debug, Clone)]
pub struct List(Form);

#[derive(Debug, Clone)]
enum Form {
    /// A single chunk, corresponding to Redis's listpack encoding.
    Small(Small),
    /// As `Small`, for a list that has only ever held non-negative integers.
    Integers(Integers),
    /// Any number of chunks, corresponding to a quicklist.
    Large(Box<Pieces>),
}

impl Default for List {
    fn default() -> Self {
        Self::new()
    }
}

impl List {
    pub fn new() -> Self {
        Self(Form::Integers(Integers::new()))
    }

    #[inline]
    pub fn len(&self) -> usize {
        match &self.0 {
            Form::Small(entries) => entries.len(),
            Form::Integers(integers) => integers.len(),
            Form::Large(pieces) => pieces.len,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Prepares to add `elements`. As in Redis, converts to a quicklist first if they may exceed the listpack
    /// limit.
    pub fn expect<'a>(&mut self, elements: impl Iterator<Item = &'a [u8]>, limits: &Limits) {
        let before = match &self.0 {
            Form::Small(small) => (small.entries().listpack_bytes(), small.len()),
            Form::Integers(integers) => (integers.listpack_bytes(), integers.len()),
            Form::Large(_) => return,
        };
        let (bytes, len) = elements.fold(before, |(bytes, len), element| (bytes + element.len(), len + 1));
        if exceeds(limits.list_listpack_size, bytes, len) {
            self.make_large();
        }
    }

    /// Converts back to a listpack if the list is small enough. Call this after removing or replacing
    /// elements.
    pub fn settle(&mut self, limits: &Limits) {
        let Form::Large(pieces) = &mut self.0 else { return };
        let Some(only) = pieces.chunks.front().filter(|_| pieces.chunks.len() == 1) else { return };
        let only = only.entries();
        let size = limits.list_listpack_size;
        let small = match usize::try_from(size) {
            Ok(entries) => only.len <= entries / 2,
            Err(_) => only.listpack_bytes() <= bytes_max(size) / 2,
        };
        if small {
            self.0 = Form::Small(only.into());
        }
    }

    /// Adds an element at an end.
    pub fn push(&mut self, end: End, element: &[u8], limits: &Limits) {
        let (entry, size) = (NewEntry::new(Element::Bytes(element)), limits.list_listpack_size);
        if self.try_put_integer(|len| end.outer(0, len), &entry, size) {
            return;
        }
        if let Form::Small(small) = &mut self.0 {
            let old = small.entries();
            if old.len == 0 || old.take(&entry, size) {
                return small.splice(old.outer(end, 0), Some(&entry));
            }
        }
        self.make_large().push(end, &entry, size);
    }

    /// The element at an end.
    pub fn peek(&self, end: End) -> Option<Element<'_>> {
        let mut elements = match &self.0 {
            Form::Small(small) => small.entries().iter(),
            Form::Integers(integers) => integers.iter_from(0),
            Form::Large(pieces) if end == End::Left => pieces.chunks.front()?.entries().iter(),
            Form::Large(pieces) => pieces.chunks.back()?.entries().iter(),
        };
        if end == End::Left { elements.next() } else { elements.next_back() }
    }

    /// Removes the element at an end. Returns false if the list is empty.
    pub fn pop(&mut self, end: End) -> bool {
        if self.is_empty() {
            return false;
        }
        match &mut self.0 {
            Form::Small(_) | Form::Integers(_) => self.cut(end, 1),
            Form::Large(pieces) => pieces.pop(end),
        }
        true
    }

    /// The element at an index.
    pub fn get(&self, number: usize) -> Option<Element<'_>> {
        self.iter_from(number).next()
    }

    /// Replaces the element at an index below `len`.
    pub fn set(&mut self, number: usize, element: &[u8], limits: &Limits) {
        self.put(number..number + 1, element, limits);
    }

    /// Inserts an element before an index below `len`.
    pub fn insert(&mut self, number: usize, element: &[u8], limits: &Limits) {
        self.put(number..number, element, limits);
    }

    /// Replaces one element or none.
    fn put(&mut self, range: Range<usize>, element: &[u8], limits: &Limits) {
        let (entry, size) = (NewEntry::new(Element::Bytes(element)), limits.list_listpack_size);
        if self.try_put_integer(|_| range.clone(), &entry, size) {
            return;
        }
        if let Form::Small(small) = &mut self.0 {
            small.splice(range, Some(&entry));
            self.divide(size);
        } else if range.is_empty() {
            self.make_large().insert(range.start, &entry, size);
        } else {
            self.make_large().replace(range.start, &entry, size);
        }
    }

    /// Replaces elements while the list has the form `Integers`. `range` maps the list's length to the indexes to
    /// replace. After a result of false, the form is not `Integers`.
    #[inline(always)]
    fn try_put_integer(
        &mut self,
        range: impl FnOnce(usize) -> Range<usize>,
        entry: &NewEntry<'_>,
        size: i32,
    ) -> bool {
        let Form::Integers(integers) = &mut self.0 else { return false };
        let is_put = integers.try_put(range(integers.len()), entry, size);
        if !is_put {
            self.0 = Form::Small(integers.to_small());
        }
        is_put
    }

    /// Removes up to `count` elements from an end.
    pub fn cut(&mut self, end: End, count: usize) {
        let count = count.min(self.len());
        match &mut self.0 {
            Form::Small(small) => small.splice(small.entries().outer(end, count), None),
            Form::Integers(integers) => integers.remove(end.outer(count, integers.len())),
            Form::Large(pieces) => pieces.cut(end, count),
        }
    }

    /// Removes up to `limit` elements equal to `bytes`, starting at `end`. Returns their number.
    pub fn remove_equal(&mut self, bytes: &[u8], limit: usize, end: End, limits: &Limits) -> usize {
        let wanted = Encoded::of(bytes);
        match &mut self.0 {
            Form::Small(small) => {
                let numbers = small.entries().find(wanted.raw(), limit, end);
                if !numbers.is_empty() {
                    *small = small.entries().without(&numbers, &mut Vec::new()).into();
                }
                numbers.len()
            }
            Form::Integers(integers) => integers.remove_equal(wanted.raw().element(), limit, end),
            Form::Large(pieces) => pieces.remove_equal(wanted.raw(), limit, end, limits.list_listpack_size),
        }
    }

    /// All elements, from either end.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Element<'_>> {
        let (only, chunks) = match &self.0 {
            Form::Small(small) => (Some(small.entries().iter()), None),
            Form::Integers(integers) => (Some(integers.iter_from(0)), None),
            Form::Large(pieces) => (None, Some(pieces.chunks.iter().map(|chunk| chunk.entries().iter()))),
        };
        only.into_iter().chain(chunks.into_iter().flatten()).flatten()
    }

    /// Each chunk's size as a listpack, and its elements, starting at chunk `first`.
    pub fn pieces_from(
        &self,
        first: usize,
    ) -> impl ExactSizeIterator<Item = (usize, impl Iterator<Item = Element<'_>>)> {
        let count = match &self.0 {
            Form::Small(_) | Form::Integers(_) => 1,
            Form::Large(pieces) => pieces.chunks.len(),
        };
        (first..count).map(|at| {
            let entries = match &self.0 {
                Form::Small(small) => small.entries(),
                Form::Integers(integers) => return (integers.listpack_bytes(), integers.iter_from(0)),
                Form::Large(pieces) => pieces.chunks[at].entries(),
            };
            (entries.listpack_bytes(), entries.iter())
        })
    }

    /// The elements starting at an index.
    pub fn iter_from(&self, number: usize) -> impl Iterator<Item = Element<'_>> {
        let (first, others) = match &self.0 {
            Form::Small(small) => (Some(small.entries().iter_from(number.min(small.len()))), None),
            Form::Integers(integers) => (Some(integers.iter_from(number.min(integers.len()))), None),
            Form::Large(pieces) => {
                let chunks = &pieces.chunks;
                let (at, within) = pieces.locate(number).unwrap_or((chunks.len(), 0));
                let others = chunks.range((at + 1).min(chunks.len())..chunks.len());
                (chunks.get(at).map(|chunk| chunk.entries().iter_from(within)), Some(others))
            }
        };
        first
            .into_iter()
            .flatten()
            .chain(others.into_iter().flatten().flat_map(|chunk| chunk.entries().iter()))
    }

    /// Splits a small list that has outgrown one chunk.
    fn divide(&mut self, size: i32) {
        if matches!(&self.0, Form::Small(small) if small.entries().are_too_large(size)) {
            self.make_large().divide(0, size);
        }
    }

    #[cfg(test)]
    pub(super) fn counted_heap_bytes(&self) -> usize {
        match &self.0 {
            Form::Small(entries) => entries.bytes.heap_bytes(),
            Form::Integers(integers) => integers.bytes.heap_bytes(),
            Form::Large(pieces) => size_of::<Pieces>() + pieces.counted_heap_bytes(),
        }
    }

    fn make_large(&mut self) -> &mut Pieces {
        if let Form::Integers(integers) = &self.0 {
            self.0 = Form::Small(integers.to_small());
        }
        if let Form::Small(small) = &self.0 {
            let chunks =
                if small.len() == 0 { VecDeque::new() } else { VecDeque::from([small.entries().into()]) };
            self.0 = Form::Large(Box::new(Pieces::of(chunks)));
        }
        match &mut self.0 {
            Form::Large(pieces) => pieces,
            Form::Small(_) | Form::Integers(_) => unreachable!("made large above"),
        }
    }
}

impl DataType for List {
    const NAMES: &[&str] = &["list"];

    fn encoding(&self) -> &'static str {
        match &self.0 {
            Form::Small(_) | Form::Integers(_) => "listpack",
            Form::Large(_) => "quicklist",
        }
    }

    fn heap_bytes(&self) -> usize {
        match &self.0 {
            Form::Small(entries) => entries.bytes.heap_bytes(),
            Form::Integers(integers) => integers.bytes.heap_bytes(),
            Form::Large(pieces) => size_of::<Pieces>() + pieces.heap_bytes(),
        }
    }

    fn address(&self) -> Option<*const u8> {
        match &self.0 {
            Form::Small(entries) => entries.bytes.address(),
            Form::Integers(integers) => integers.bytes.address(),
            Form::Large(pieces) => Some(std::ptr::from_ref(&**pieces).cast()),
        }
    }

    #[inline]
    fn is_empty_collection(&self) -> bool {
        self.is_empty()
    }

    fn share(&mut self) -> Self {
        match &mut self.0 {
            Form::Small(_) | Form::Integers(_) => self.clone(),
            Form::Large(pieces) => Self(Form::Large(Box::new(pieces.share()))),
        }
    }

    fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        if let Form::Large(pieces) = &mut self.0 { pieces.relocate(relocation) } else { Ok(()) }
    }

    fn merge(&mut self, budget: usize) -> Merge {
        match &mut self.0 {
            Form::Small(_) | Form::Integers(_) => Merge::Done,
            Form::Large(pieces) => pieces.chunks.merge(budget),
        }
    }
}

/// Lists are equal if they have the same elements in the same order.
impl PartialEq for List {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

/// A chunk's byte limit. A non-negative `size` counts entries, and gets Redis's safety limit.
#[inline]
fn bytes_max(size: i32) -> usize {
    match size {
        -1 => 4 << 10,
        ..=-5 => 64 << 10,
        -4 => 32 << 10,
        -3 => 16 << 10,
        _ => 8 << 10,
    }
}

/// Whether a chunk with this size and entry count exceeds `list-max-listpack-size`.
#[inline]
fn exceeds(size: i32, bytes: usize, len: usize) -> bool {
    bytes > bytes_max(size) || usize::try_from(size).is_ok_and(|entries| len > entries.max(1))
}

#[cfg(test)]
mod tests;
