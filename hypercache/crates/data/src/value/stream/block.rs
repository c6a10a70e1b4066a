//! A block of stream entries. It tracks the size of Redis's listpack for the same entries, so that block boundaries
//! match Redis's. Trimming by whole blocks depends on that.
//!
//! The block starts with the first entry's field names. Each entry has a byte of flags, its ID as a delta from the
//! block's first ID, its fields, and its length as a reversed varint. Field names are omitted if they equal those
//! of the first entry.

mod listpack;

use crate::value::element::Element;
use crate::value::element::compact::{self, Encoded};
use crate::value::relocation::Relocation;
use crate::value::size_class::reserve;
use crate::value::stream::id::Id;
use crate::value::varint;

/// The size of a listpack's header and end marker.
const FRAME_BYTES: usize = 7;
/// Entry flag: the entry is deleted.
const DELETED: u8 = 1;
/// Entry flag: the field names equal those of the block's first entry.
const SAME_NAMES: u8 = 2;
/// Elements before the fields: the flags and both parts of the ID.
const HEAD_ELEMENTS: usize = 3;

#[derive(Debug, Clone, Default)]
pub struct Block {
    /// The field names, followed by the entries.
    bytes: Vec<u8>,
    /// The size of the field names and the entries in a listpack.
    weight: usize,
    /// Where the entries begin.
    start: usize,
    names: usize,
    /// A lower bound on the block's IDs.
    pub(super) first: Id,
    /// The ID of the last entry, even if it is deleted.
    pub(super) last: Id,
    /// Entries that are not deleted.
    pub(super) live: usize,
    /// Entries that are deleted.
    pub(super) deleted: usize,
    /// Whether the block's deleted entries were freed. It then stays full, as in Redis, even if it becomes the last
    /// block again.
    pub(super) is_compacted: bool,
}

#[derive(Debug, Clone)]
pub struct Entry<'a> {
    pub id: Id,
    /// The entry's fields with their values.
    pub fields: Fields<'a>,
}

impl PartialEq for Entry<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id && self.fields.clone().eq(other.fields.clone())
    }
}

/// The fields of an entry: names with values.
#[derive(Debug, Clone)]
pub struct Fields<'a> {
    /// The field names, if they are stored separately from the values.
    names: Option<&'a [u8]>,
    rest: &'a [u8],
    left: usize,
}

impl<'a> Iterator for Fields<'a> {
    type Item = (Element<'a>, Element<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let name = take(self.names.as_mut().unwrap_or(&mut self.rest));
        Some((name, take(&mut self.rest)))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Fields<'_> {}

/// Consumes the first element.
#[inline(always)]
fn take<'a>(rest: &mut &'a [u8]) -> Element<'a> {
    compact::take(rest).element()
}

/// Consumes the first element, which must be one of the block's metadata integers.
#[inline(always)]
fn take_number(rest: &mut &[u8]) -> i64 {
    match take(rest) {
        Element::Int(number) => number,
        _ => unreachable!("where a number stands nothing else is written"),
    }
}

fn take_count(rest: &mut &[u8]) -> usize {
    usize::try_from(take_number(rest)).expect("how many there are is not negative")
}

fn count_element(count: usize) -> Element<'static> {
    Element::Int(i64::try_from(count).expect("less than memory has bytes"))
}

/// The element count that Redis stores at the end of an entry with this many fields.
fn element_count(fields: usize, same_names: bool) -> Element<'static> {
    count_element(HEAD_ELEMENTS + if same_names { fields } else { 2 * fields + 1 })
}

impl Block {
    /// Creates an empty block whose first entry will have this ID and these fields.
    pub(super) fn new<'f>(first: Id, fields: impl Iterator<Item = (&'f [u8], &'f [u8])> + Clone) -> Self {
        Self::with_names(first, fields.map(|(name, _)| Element::Bytes(name)))
    }

    fn with_names<'f>(first: Id, names: impl Iterator<Item = Element<'f>>) -> Self {
        let mut block = Self { first, last: first, ..Self::default() };
        for name in names {
            block.push(name);
            block.names += 1;
        }
        block.weight += count_element(block.names).listpack_bytes() + count_element(0).listpack_bytes();
        block.start = block.bytes.len();
        block
    }

    /// The size of Redis's listpack for the same entries.
    pub(super) fn listpack_bytes(&self) -> usize {
        FRAME_BYTES
            + count_element(self.live).listpack_bytes()
            + count_element(self.deleted).listpack_bytes()
            + self.weight
    }

    pub(super) fn relocate(&mut self, relocation: &mut Relocation<'_>) {
        relocation.vec(&mut self.bytes);
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    /// Appends an entry, whose ID must exceed all others in the block.
    pub(super) fn append<'f>(&mut self, id: Id, fields: impl Iterator<Item = (&'f [u8], &'f [u8])> + Clone) {
        let same = self.names_are(fields.clone().map(|(name, _)| name));
        let count = if same { self.names } else { fields.clone().count() };
        self.push_entry(if same { SAME_NAMES } else { 0 }, id, count, |block| {
            for (name, value) in fields {
                if !same {
                    block.push(Element::Bytes(name));
                }
                block.push(Element::Bytes(value));
            }
        });
    }

    /// Appends an entry of `count` fields, whose elements `fields` pushes.
    fn push_entry<R>(&mut self, flags: u8, id: Id, count: usize, fields: impl FnOnce(&mut Self) -> R) -> R {
        let (start, same) = (self.bytes.len(), flags & SAME_NAMES != 0);
        reserve(&mut self.bytes, 1);
        self.bytes.push(flags);
        self.deltas(id).into_iter().for_each(|delta| self.push(delta));
        if !same {
            self.push(count_element(count));
        }
        let result = fields(self);
        let (length, width) = varint::written(self.bytes.len() - start);
        reserve(&mut self.bytes, width);
        self.bytes.extend(length[..width].iter().rev());
        self.weight +=
            Element::Int(flags.into()).listpack_bytes() + element_count(count, same).listpack_bytes();
        self.last = id;
        *(if flags & DELETED == 0 { &mut self.live } else { &mut self.deleted }) += 1;
        result
    }

    fn deltas(&self, id: Id) -> [Element<'static>; 2] {
        [id.ms.wrapping_sub(self.first.ms), id.seq.wrapping_sub(self.first.seq)]
            .map(|delta| Element::Int(delta.cast_signed()))
    }

    #[inline(always)]
    fn push(&mut self, element: Element<'_>) {
        let encoded = Encoded::new(element);
        // Also reserve space for the entry's length. Otherwise appending the length would copy a long value again.
        reserve(&mut self.bytes, encoded.size() + size_of::<u64>());
        encoded.write(&mut self.bytes);
        self.weight += encoded.raw().listpack_bytes();
    }

    /// Marks an entry as deleted. Returns whether it existed.
    pub(super) fn remove(&mut self, id: Id) -> bool {
        let mut raw = self.raw();
        let found = raw.by_ref().take_while(|entry| entry.id <= id).find(|entry| entry.id == id);
        let Some(entry) = found.filter(|entry| !entry.deleted) else { return false };
        let at = self.start + entry.at;
        self.mark_deleted(at);
        true
    }

    /// Marks up to `count` leading entries as deleted while `wanted` accepts their IDs. Returns their number.
    pub(super) fn remove_while(&mut self, count: usize, wanted: impl Fn(Id) -> bool) -> usize {
        let entries = self.raw().filter(|entry| !entry.deleted).take(count);
        let chosen = entries.take_while(|entry| wanted(entry.id)).map(|entry| self.start + entry.at);
        let chosen: Vec<usize> = chosen.collect();
        chosen.iter().for_each(|at| self.mark_deleted(*at));
        chosen.len()
    }

    /// Marks the entries with these ascending IDs as deleted.
    pub(super) fn remove_all(&mut self, ids: &[Id]) {
        let entries = self.raw().filter(|entry| !entry.deleted && ids.binary_search(&entry.id).is_ok());
        let chosen: Vec<usize> = entries.take(ids.len()).map(|entry| self.start + entry.at).collect();
        chosen.into_iter().for_each(|at| self.mark_deleted(at));
    }

    fn mark_deleted(&mut self, at: usize) {
        self.bytes[at] |= DELETED;
        self.live -= 1;
        self.deleted += 1;
    }

    /// Frees the deleted entries if they outnumber the live ones. Only for blocks that get no more appends.
    pub(super) fn compact(&mut self) {
        if self.deleted <= self.live {
            return;
        }
        let mut bytes = Vec::with_capacity(self.bytes.len());
        bytes.extend_from_slice(&self.bytes[..self.start]);
        for entry in self.raw().filter(|entry| !entry.deleted) {
            let at = self.start + entry.at;
            bytes.extend_from_slice(&self.bytes[at..at + entry.width]);
        }
        bytes.shrink_to_fit();
        self.bytes = bytes;
        let mut weight = 0;
        self.visit_listpack(|element| weight += element.listpack_bytes());
        self.weight = weight;
        self.deleted = 0;
        self.is_compacted = true;
    }

    /// Compacts the block and releases its spare capacity.
    pub(super) fn close(&mut self) {
        self.compact();
        self.bytes.shrink_to_fit();
    }

    /// Entries that are not deleted, from either end.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = Entry<'_>> {
        self.iter_from(Id::ZERO)
    }

    /// Like `iter`, but may skip entries before `id`. Consumers mostly read the newest entries, so an ID in the later half
    /// of the block's range is searched from the end.
    pub(super) fn iter_from(&self, id: Id) -> impl DoubleEndedIterator<Item = Entry<'_>> {
        let number = |id: Id| u128::from(id.ms) << 64 | u128::from(id.seq);
        let mut raw = self.raw();
        if number(id) > number(self.first).midpoint(number(self.last))
            && let Some(before) = self.raw().rfind(|entry| entry.id < id)
        {
            raw.at = before.at + before.width;
            raw.rest = &raw.rest[raw.at..];
        }
        raw.filter(|entry| !entry.deleted)
            .map(|entry| Entry { id: entry.id, fields: self.fields(entry.body, entry.same_names) })
    }

    fn fields<'a>(&'a self, mut body: &'a [u8], same_names: bool) -> Fields<'a> {
        if same_names {
            return Fields { names: Some(&self.bytes), rest: body, left: self.names };
        }
        let left = take_count(&mut body);
        Fields { names: None, rest: body, left }
    }

    fn names_are<'f>(&self, mut names: impl Iterator<Item = &'f [u8]>) -> bool {
        compact::iter(&self.bytes[..self.start])
            .all(|known| names.next().map(Element::Bytes) == Some(known.element()))
            && names.next().is_none()
    }

    fn raw(&self) -> RawEntries<'_> {
        RawEntries { rest: &self.bytes[self.start..], at: 0, first: self.first, names: self.names }
    }
}

/// An encoded entry.
struct Raw<'a> {
    /// The byte offset from the first entry.
    at: usize,
    width: usize,
    id: Id,
    deleted: bool,
    same_names: bool,
    /// What follows the ID.
    body: &'a [u8],
}

/// All entries, deleted ones too, from either end.
struct RawEntries<'a> {
    rest: &'a [u8],
    /// The byte offset of `rest`.
    at: usize,
    first: Id,
    names: usize,
}

impl<'a> RawEntries<'a> {
    /// Decodes the entry at offset `start` of `rest`.
    fn read(&self, start: usize) -> Raw<'a> {
        let from = &self.rest[start..];
        let mut rest = &from[1..];
        let has = |bit: u8| from[0] & bit != 0;
        let ms = self.first.ms.wrapping_add_signed(take_number(&mut rest));
        let seq = self.first.seq.wrapping_add_signed(take_number(&mut rest));
        let body = rest;
        let elements = if has(SAME_NAMES) { self.names } else { 2 * take_count(&mut rest) };
        let length = from.len() - compact::skip(rest, elements).len();
        Raw {
            at: self.at + start,
            width: length + varint::width(length),
            id: Id { ms, seq },
            deleted: has(DELETED),
            same_names: has(SAME_NAMES),
            body,
        }
    }
}

impl<'a> Iterator for RawEntries<'a> {
    type Item = Raw<'a>;

    fn next(&mut self) -> Option<Raw<'a>> {
        if self.rest.is_empty() {
            return None;
        }
        let entry = self.read(0);
        self.rest = &self.rest[entry.width..];
        self.at += entry.width;
        Some(entry)
    }
}

impl DoubleEndedIterator for RawEntries<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let (mut length, mut width) = (0, 0);
        for byte in self.rest.iter().rev() {
            length |= usize::from(byte & 0x7f) << (7 * width);
            width += 1;
            if byte & 0x80 == 0 {
                break;
            }
        }
        let start = self.rest.len() - width - length;
        let entry = self.read(start);
        self.rest = &self.rest[..start];
        Some(entry)
    }
}
