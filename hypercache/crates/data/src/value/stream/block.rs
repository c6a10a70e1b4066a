//! A block of stream entries. It uses the layout of Redis's stream listpacks, so that block boundaries match
//! Redis's. Trimming by whole blocks depends on that.
//!
//! The block starts with the first entry's field names. Each entry has flags, its ID as a delta from the
//! block's first ID, its fields, and an element count for reverse traversal. Field names are omitted if they
//! equal those of the first entry.

use crate::value::list::entry;
use crate::value::list::entry::Element;
use crate::value::stream::id::Id;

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
    /// The field name count, the names and a terminator, followed by the entries.
    bytes: Vec<u8>,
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
    /// Its deleted entries are freed. It stays full, as in Redis, even if it becomes the last block again.
    pub(super) is_compacted: bool,
}

#[derive(Debug, Clone)]
pub struct Entry<'a> {
    pub id: Id,
    /// Its fields with their values.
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
fn take<'a>(rest: &mut &'a [u8]) -> Element<'a> {
    let (element, width) = entry::first(rest);
    *rest = &rest[width..];
    element
}

/// Consumes the first element, which must be one of the block's metadata integers.
fn take_number(rest: &mut &[u8]) -> i64 {
    match take(rest) {
        Element::Int(number) => number,
        Element::Bytes(_) => unreachable!("where a number stands nothing else is written"),
    }
}

fn take_count(rest: &mut &[u8]) -> usize {
    usize::try_from(take_number(rest)).expect("how many there are is not negative")
}

fn push_count(bytes: &mut Vec<u8>, count: usize) {
    count_element(count).write(bytes);
}

fn count_element(count: usize) -> Element<'static> {
    Element::Int(i64::try_from(count).expect("less than memory has bytes"))
}

/// Like `take`, for untrusted input.
fn checked<'a>(rest: &mut &'a [u8]) -> Option<Element<'a>> {
    let (element, width) = entry::checked_first(rest)?;
    *rest = &rest[width..];
    Some(element)
}

fn checked_number(rest: &mut &[u8]) -> Option<i64> {
    match checked(rest)? {
        Element::Int(number) => Some(number),
        Element::Bytes(_) => None,
    }
}

fn checked_count(rest: &mut &[u8]) -> Option<usize> {
    usize::try_from(checked_number(rest)?).ok()
}

/// Validates and consumes an entry from untrusted input. Returns its flags and ID.
fn checked_entry(rest: &mut &[u8], first: Id, names: usize) -> Option<(u8, Id)> {
    // The flags are later modified in place, so they must use the one-byte encoding.
    let mark = *rest.first().filter(|mark| **mark <= DELETED | SAME_NAMES)?;
    checked(rest)?;
    let ms = first.ms.wrapping_add_signed(checked_number(rest)?);
    let seq = first.seq.wrapping_add_signed(checked_number(rest)?);
    let fields = if mark & SAME_NAMES != 0 { names } else { checked_count(rest)?.checked_mul(2)? };
    for _ in 0..fields {
        checked(rest)?;
    }
    let elements = HEAD_ELEMENTS + fields + usize::from(mark & SAME_NAMES == 0);
    (checked_count(rest)? == elements).then_some((mark, Id { ms, seq }))
}

impl Block {
    /// Creates an empty block whose first entry will have this ID and these fields.
    pub(super) fn new<'f>(first: Id, fields: impl Iterator<Item = (&'f [u8], &'f [u8])> + Clone) -> Self {
        let (mut bytes, names) = (Vec::new(), fields.clone().count());
        push_count(&mut bytes, names);
        fields.for_each(|(name, _)| Element::new(name).write(&mut bytes));
        push_count(&mut bytes, 0);
        Self { start: bytes.len(), bytes, names, first, last: first, ..Self::default() }
    }

    /// Restores a block from untrusted input. `bytes` holds the listpack elements after the live and deleted
    /// counts. Returns `None` if the encoding is invalid, the IDs do not ascend, or there are no entries.
    pub(super) fn restore(first: Id, live: usize, deleted: usize, bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        let names = checked_count(&mut rest)?;
        for _ in 0..names {
            checked(&mut rest)?;
        }
        if checked_count(&mut rest)? != 0 {
            return None;
        }
        let start = bytes.len() - rest.len();
        let (mut last, mut found) = (None, [0, 0]);
        while !rest.is_empty() {
            let (mark, id) = checked_entry(&mut rest, first, names)?;
            if id < first || last.is_some_and(|last| id <= last) {
                return None;
            }
            last = Some(id);
            found[usize::from(mark & DELETED)] += 1;
        }
        let fits = found == [live, deleted];
        fits.then_some(Self {
            bytes: bytes.to_vec(),
            start,
            names,
            first,
            last: last?,
            live,
            deleted,
            is_compacted: false,
        })
    }

    /// The encoded elements that `restore` takes, and their number.
    pub(super) fn written(&self) -> (&[u8], usize) {
        let (mut rest, mut count) = (self.bytes.as_slice(), 0);
        while !rest.is_empty() {
            take(&mut rest);
            count += 1;
        }
        (&self.bytes, count)
    }

    /// The size of Redis's listpack for the same entries.
    pub(super) fn listpack_bytes(&self) -> usize {
        let counts = [self.live, self.deleted].map(|count| count_element(count).written().len());
        FRAME_BYTES + counts[0] + counts[1] + self.bytes.len()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    /// Appends an entry, whose ID must exceed all others in the block.
    pub(super) fn append<'f>(&mut self, id: Id, fields: impl Iterator<Item = (&'f [u8], &'f [u8])> + Clone) {
        let same = self.names_are(fields.clone().map(|(name, _)| name));
        let mark = if same { SAME_NAMES } else { 0 };
        let mut written = Vec::new();
        Element::Int(mark.into()).write(&mut written);
        Element::Int(id.ms.wrapping_sub(self.first.ms).cast_signed()).write(&mut written);
        Element::Int(id.seq.wrapping_sub(self.first.seq).cast_signed()).write(&mut written);
        let count = fields.clone().count();
        if !same {
            push_count(&mut written, count);
        }
        for (name, value) in fields {
            if !same {
                Element::new(name).write(&mut written);
            }
            Element::new(value).write(&mut written);
        }
        push_count(&mut written, HEAD_ELEMENTS + if same { count } else { 2 * count + 1 });
        if self.bytes.capacity() - self.bytes.len() < written.len() {
            self.bytes.reserve_exact(written.len() + self.bytes.len() / 4);
        }
        self.bytes.extend_from_slice(&written);
        self.last = id;
        self.live += 1;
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

    /// An integer below 128 is encoded as its own byte, so the flag can be set in place.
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
            let mut names = self.bytes.as_slice();
            take_count(&mut names);
            return Fields { names: Some(names), rest: body, left: self.names };
        }
        let left = take_count(&mut body);
        Fields { names: None, rest: body, left }
    }

    fn names_are<'f>(&self, mut names: impl Iterator<Item = &'f [u8]>) -> bool {
        let mut rest = self.bytes.as_slice();
        let count = take_count(&mut rest);
        (0..count).all(|_| names.next().map(Element::new) == Some(take(&mut rest))) && names.next().is_none()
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
        let mut rest = from;
        let mark = take_number(&mut rest);
        let has = |bit: u8| mark & i64::from(bit) != 0;
        let ms = self.first.ms.wrapping_add_signed(take_number(&mut rest));
        let seq = self.first.seq.wrapping_add_signed(take_number(&mut rest));
        let body = rest;
        let elements = if has(SAME_NAMES) { self.names } else { 2 * take_count(&mut rest) };
        for _ in 0..=elements {
            rest = &rest[entry::first_width(rest)..];
        }
        Raw {
            at: self.at + start,
            width: from.len() - rest.len(),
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
        let (count, width) = entry::last(self.rest);
        let Element::Int(count) = count else {
            unreachable!("an entry ends with how many elements it has");
        };
        let mut start = self.rest.len() - width;
        for _ in 0..count {
            start -= entry::last_width(&self.rest[..start]);
        }
        let entry = self.read(start);
        self.rest = &self.rest[..start];
        Some(entry)
    }
}
