//! Parts of a large value, each of which is the payload of one `RESTORE` command.
//!
//! The first part replaces the key and the others extend it, so no request, WAL record or replication message
//! holds the whole value. A part is `MARK`, the value's type, its size before this part, items that each
//! begin with a tag, and the trailer of a `DUMP` payload. The size detects a missing or repeated part.
//!
//! Module types other than the filters are sent as a string that holds their `DUMP` payload. One more part,
//! which has only the tag `DECODE`, replaces the string with the value.

mod group;
mod split;
mod stream_state;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

pub use split::Splitter;

use crate::rdb::load::DEADLINE_MAX;
use crate::rdb::part::group::GroupPart;
use crate::rdb::part::stream_state::StatePart;
use crate::rdb::payload::Refused;
use crate::rdb::reader::string_length;
use crate::rdb::stream::{read_block, read_id};
use crate::rdb::{Malformed, Reader, payload};
use crate::value::element::Element;
use crate::value::filter_form::place_of;
use crate::value::hash::{Hash, Pair};
use crate::value::limits::Limits;
use crate::value::list::{End, List};
use crate::value::set::Set;
use crate::value::shareable::bytes::ByteArray;
use crate::value::stream::Stream;
use crate::value::stream::id::Id;
use crate::value::stream::log::Log;
use crate::value::string::{BYTES_MAX, Str};
use crate::value::view::ValueRef;
use crate::value::zset::ZSet;
use crate::value::{Value, bloom, cuckoo};

/// A value that uses more memory than this is sent in parts.
pub const WHOLE_BYTES_MAX: usize = 2 << 20;

/// The first byte of a part. It is not an RDB type.
const MARK: u8 = 0xc8;

/// The types that have items of their own, as `ValueRef::type_index` numbers them.
const STRING: usize = 0;
const LIST: usize = 1;
const SET: usize = 2;
const ZSET: usize = 3;
const HASH: usize = 4;
const STREAM: usize = 5;
const BLOOM: usize = 6;
const CUCKOO: usize = 7;

/// The tags of items.
const BEGIN: u8 = 0;
const END: u8 = 1;
const ELEMENT: u8 = 2;
const FIELD_TTL: u8 = 3;
const STREAM_IDS: u8 = 4;
const GROUP: u8 = 5;
const DECODE: u8 = 6;
const STREAM_STATE: u8 = 7;

/// The size in the parts that follow a hash's last field. They set TTLs, so fields may expire between them.
const ANY_SIZE: u64 = u64::MAX;

/// More than `Splitter` puts in a part. It bounds the memory for decoding one.
const ITEMS_MAX: usize = 1 << 16;

const CORRUPT: Malformed = Malformed("corrupt part of a value");

/// Whether a payload claims to be a part.
pub fn is_part(payload: &[u8]) -> bool {
    payload.first() == Some(&MARK)
}

/// A decoded and validated part.
#[derive(Debug, Default)]
pub struct Part<'a> {
    kind: usize,
    size: u64,
    begin: Option<Begin>,
    blocks: Log,
    items: Vec<Item<'a>>,
    is_last: bool,
    decodes: bool,
}

#[derive(Debug)]
enum Begin {
    String(usize),
    Bloom(bloom::form::Header),
    Cuckoo(cuckoo::form::Header),
    Empty(Value),
}

#[derive(Debug)]
enum Item<'a> {
    Element(Cow<'a, [u8]>),
    Scored(Cow<'a, [u8]>, f64),
    Field(Cow<'a, [u8]>, Cow<'a, [u8]>),
    FieldTtl(Cow<'a, [u8]>, u64),
    FilterBytes(usize, Cow<'a, [u8]>),
    StreamIds { last: Id, deleted: Id, added: i64 },
    Group(Box<GroupPart<'a>>),
    StreamState(Box<StatePart<'a>>),
}

impl<'a> Part<'a> {
    /// Decodes a payload.
    ///
    /// # Errors
    /// It is corrupt.
    pub fn read(payload: &'a [u8]) -> Result<Self, Refused> {
        let content = payload::opened(payload).ok_or(Refused::VersionOrChecksum)?;
        let mut reader = Reader::uncompressed(content.strip_prefix(&[MARK]).ok_or(CORRUPT)?);
        let mut part = Self { kind: reader.byte()?.into(), size: reader.length()?, ..Self::default() };
        while reader.remaining() > 0 {
            part.read_item(&mut reader)?;
            if part.items.len() > ITEMS_MAX {
                return Err(CORRUPT.into());
            }
        }
        Ok(part)
    }

    fn read_item(&mut self, reader: &mut Reader<'a>) -> Result<(), Malformed> {
        let item = match (reader.byte()?, self.kind) {
            (BEGIN, kind) => return Begin::read(kind, reader).map(|begin| self.begin = Some(begin)),
            (END, _) => {
                self.is_last = true;
                return Ok(());
            }
            (DECODE, STRING) if self.begin.is_none() && self.items.is_empty() && reader.remaining() == 0 => {
                (self.decodes, self.is_last) = (true, true);
                return Ok(());
            }
            (ELEMENT, STREAM) => return read_block(&mut self.blocks, reader),
            (ELEMENT, STRING | LIST | SET) => Item::Element(reader.string()?),
            (ELEMENT, ZSET) => Item::Scored(
                reader.string()?,
                Some(reader.double()?).filter(|score| !score.is_nan()).ok_or(CORRUPT)?,
            ),
            (ELEMENT, HASH) if self.size != ANY_SIZE => Item::Field(reader.string()?, reader.string()?),
            (ELEMENT, BLOOM | CUCKOO) => {
                Item::FilterBytes(string_length(reader.length()?)?, reader.string()?)
            }
            (FIELD_TTL, HASH) => match (reader.string()?, reader.length()?) {
                (field, deadline @ 1..=DEADLINE_MAX) => Item::FieldTtl(field, deadline),
                _ => return Err(CORRUPT),
            },
            (STREAM_IDS, STREAM) => Item::StreamIds {
                last: read_id(reader)?,
                deleted: read_id(reader)?,
                added: i64::try_from(reader.length()?).map_err(|_| CORRUPT)?,
            },
            (STREAM_STATE, STREAM) => Item::StreamState(Box::new(StatePart::read(reader)?)),
            (GROUP, STREAM) => Item::Group(Box::new(GroupPart::read(reader)?)),
            _ => return Err(CORRUPT),
        };
        self.items.push(item);
        Ok(())
    }

    /// Whether it replaces the key.
    pub fn is_first(&self) -> bool {
        self.begin.is_some()
    }

    fn stream_states(&self) -> usize {
        self.items.iter().filter(|item| matches!(item, Item::StreamState(_))).count()
    }

    /// Whether it completes the value.
    pub fn is_last(&self) -> bool {
        self.is_last
    }

    /// Whether the string that the earlier parts have built is a `DUMP` payload, which this part decodes.
    pub fn decodes(&self) -> bool {
        self.decodes
    }

    /// The memory that it needs beyond its size: all of a string or a filter, or a stream's idempotency
    /// records.
    pub fn bytes(&self) -> usize {
        match &self.begin {
            Some(Begin::String(length)) => *length,
            Some(Begin::Bloom(header)) => header.link_bytes().sum(),
            Some(Begin::Cuckoo(header)) => header.table_bytes().sum(),
            Some(Begin::Empty(_)) | None => self.stream_states() * StatePart::BYTES_MAX,
        }
    }

    /// The value that a first part begins. None if the part is invalid.
    pub fn create(&self, limits: &Limits) -> Option<Value> {
        let mut value: Value = match self.begin.as_ref()? {
            Begin::String(length) => Str::Growing(Vec::with_capacity(*length)).into(),
            Begin::Bloom(header) => header.empty().into(),
            Begin::Cuckoo(header) => header.empty().into(),
            Begin::Empty(value) => value.clone(),
        };
        self.continues(Some(value.view())).then(|| self.extend(&mut value, limits))?;
        (!value.is_empty_collection()).then_some(value)
    }

    /// Whether it is the next part of what the key holds.
    pub fn continues(&self, value: Option<ValueRef<'_>>) -> bool {
        if (self.kind, self.size) == (HASH, ANY_SIZE) {
            return value.is_none_or(|value| value.type_index() == HASH);
        }
        let Some(value) = value.filter(|value| value.type_index() == self.kind) else { return false };
        let (size, fits) = match value {
            ValueRef::Str(string) => {
                let length = |item: &Item<'_>| if let Item::Element(bytes) = item { bytes.len() } else { 0 };
                (string.len(), string.len() + self.items.iter().map(length).sum::<usize>() <= BYTES_MAX)
            }
            ValueRef::List(list) => (list.len(), true),
            ValueRef::Set(set) => (set.len(), true),
            ValueRef::ZSet(zset) => (zset.len(), true),
            ValueRef::Hash(hash) => (hash.len(), true),
            ValueRef::Stream(stream) => (stream.log().len(), stream.log().precedes(&self.blocks)),
            filter => {
                let fits = |item: &Item<'_>| {
                    let Item::FilterBytes(offset, bytes) = item else { return false };
                    locate(filter, *offset).is_some_and(|(array, at)| at + bytes.len() <= array.len())
                };
                (0, self.items.iter().all(fits))
            }
        };
        fits && size as u64 == self.size
    }

    /// As `extend`, for a string, to which it only appends.
    pub fn extend_string(&self, string: &mut Str) {
        for item in &self.items {
            if let Item::Element(bytes) = item {
                string.make_room(string.len() + bytes.len()).extend_from_slice(bytes);
            }
        }
        // A string that was compressed or copied between two parts has lost the exact capacity that it began with.
        if self.is_last {
            string.make_growing().shrink_to_fit();
        }
    }

    /// Adds it to a value that it `continues`.
    pub fn extend(&self, value: &mut Value, limits: &Limits) {
        match value {
            Value::Str(string) => return self.extend_string(string),
            Value::Stream(stream) => stream.log_mut().extend(&self.blocks),
            // An intset would reorder the members.
            Value::Set(set) => set.expect(usize::MAX, limits),
            _ => {}
        }
        for item in &self.items {
            match (item, &mut *value) {
                (Item::Element(bytes), Value::List(list)) => list.push(End::Right, bytes, limits),
                (Item::Element(bytes), Value::Set(set)) => _ = set.insert(Element::Bytes(bytes), limits),
                (Item::Scored(member, score), Value::ZSet(zset)) => _ = zset.set(member, *score, limits),
                (Item::Field(field, value), Value::Hash(hash)) => {
                    _ = hash.set(Pair::new(field, value, None), limits)
                }
                (Item::FieldTtl(field, at), Value::Hash(hash)) => _ = hash.set_deadline(field, Some(*at)),
                (Item::FilterBytes(at, bytes), Value::Bloom(filter)) => _ = filter.load(*at as u64, bytes),
                (Item::FilterBytes(at, bytes), Value::Cuckoo(filter)) => _ = filter.load(*at as u64, bytes),
                (Item::StreamIds { last, deleted, added }, Value::Stream(stream)) => {
                    let log = stream.log_mut();
                    log.set_last_id(log.last_id().max(*last));
                    log.greatest_deleted_id = *deleted;
                    log.added = *added;
                }
                (Item::Group(group), Value::Stream(stream)) => group.apply(stream),
                (Item::StreamState(state), Value::Stream(stream)) => state.apply(stream),
                _ => unreachable!("the items and the value have the part's type"),
            }
        }
    }
}

impl Begin {
    fn read(kind: usize, reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match kind {
            STRING => Self::String(string_length(reader.length()?)?),
            LIST => Self::Empty(List::new().into()),
            SET => Self::Empty(Set::new().into()),
            ZSET => Self::Empty(ZSet::new().into()),
            HASH => Self::Empty(Hash::new().into()),
            STREAM => Self::Empty(Stream::new().into()),
            BLOOM => Self::Bloom(bloom::form::Header::read(&reader.string()?).ok_or(CORRUPT)?),
            CUCKOO => Self::Cuckoo(cuckoo::form::Header::read(&reader.string()?).ok_or(CORRUPT)?),
            _ => return Err(CORRUPT),
        })
    }
}

/// The array of a filter that has the byte at an offset, and the offset within that array.
fn locate(filter: ValueRef<'_>, offset: usize) -> Option<(&ByteArray, usize)> {
    let links = filter.as_bloom().into_iter().flat_map(|filter| filter.links()).map(|link| link.data());
    let tables = filter.as_cuckoo().into_iter().flat_map(|filter| filter.tables()).map(|table| table.data());
    let mut arrays = links.chain(tables);
    let (index, at) = place_of(arrays.clone(), offset as u64)?;
    Some((arrays.nth(index)?, at))
}
