//! Splits a value into parts.

use crate::rdb::part::group::GroupCursor;
use crate::rdb::part::stream_state::StateCursor;
use crate::rdb::stream::{write_block, write_id};
use crate::rdb::{Writer, part, payload};
use crate::value::frozen::{Content, Frozen};
use crate::value::hash::Hash;
use crate::value::stream::Stream;
use crate::value::view::ValueRef;

/// The usual size of a part. One element of a collection is never split.
const PART_BYTES: usize = 256 << 10;
/// What an element counts besides its bytes. It limits how long the receiver holds its lock for small
/// elements.
const ELEMENT_COST: usize = 128;

/// A position in a value. Every call must pass the same, unchanged value.
#[derive(Debug)]
pub struct Splitter {
    part_bytes: usize,
    /// The next element, node or byte.
    index: usize,
    /// The size of the receiver's value.
    size: u64,
    groups: GroupCursor,
    stream_state: StateCursor,
    /// The `DUMP` payload of a value that is sent as a string.
    encoded: Option<Vec<u8>>,
    has_begun: bool,
    has_ended: bool,
}

impl Default for Splitter {
    fn default() -> Self {
        Self::new(PART_BYTES)
    }
}

impl Splitter {
    /// Makes parts of about this size, which is not 0.
    pub fn new(part_bytes: usize) -> Self {
        Self {
            part_bytes,
            index: 0,
            size: 0,
            groups: GroupCursor::default(),
            stream_state: StateCursor::START,
            encoded: None,
            has_begun: false,
            has_ended: false,
        }
    }

    /// Whether the parts of `value` hold its `DUMP` payload, which the receiver decodes in one step.
    pub fn encodes(value: ValueRef<'_>) -> bool {
        value.type_index() > part::CUCKOO
    }

    /// The payload of the next part.
    pub fn next_part(&mut self, value: ValueRef<'_>) -> Option<Vec<u8>> {
        if let ValueRef::Str(string) = value {
            return self.string_part(string.len(), |start, count| string.bytes()[start..][..count].to_vec());
        }
        if Self::encodes(value) {
            return self.encoded_part(value);
        }
        let mut writer = self.open(value.type_index(), |writer| match value {
            ValueRef::Bloom(filter) => writer.string(&filter.header()),
            ValueRef::Cuckoo(filter) => writer.string(&filter.header()),
            _ => {}
        })?;
        let before = self.size;
        for items in 1_usize.. {
            self.has_ended = self.write_item(value, &mut writer).is_none();
            // One node of a list has many elements.
            let count = if value.as_list().is_some() { (self.size - before) as usize } else { items };
            if self.has_ended || writer.written().len() + count * ELEMENT_COST >= self.part_bytes {
                break;
            }
        }
        Some(self.seal(writer))
    }

    /// As `next_part`, for a frozen value.
    pub fn next_frozen_part(&mut self, frozen: &Frozen) -> Option<Vec<u8>> {
        match &frozen.0 {
            Content::String(string) => {
                self.string_part(string.length, |start, count| string.read(start, count))
            }
            Content::Other(value) => self.next_part(value.view()),
        }
    }

    fn open(&mut self, kind: usize, begin: impl FnOnce(&mut Writer)) -> Option<Writer<'static>> {
        if self.has_ended {
            return None;
        }
        let mut writer = Writer::exact(vec![part::MARK, kind as u8]);
        writer.length(self.size);
        if !std::mem::replace(&mut self.has_begun, true) {
            writer.byte(part::BEGIN);
            begin(&mut writer);
        }
        Some(writer)
    }

    fn seal(&self, mut writer: Writer) -> Vec<u8> {
        if self.has_ended {
            writer.byte(part::END);
        }
        payload::sealed(writer.into_bytes(), payload::VERSION)
    }

    fn string_part(&mut self, length: usize, read: impl FnOnce(usize, usize) -> Vec<u8>) -> Option<Vec<u8>> {
        let mut writer = self.open(part::STRING, |writer| writer.count(length))?;
        let count = self.part_bytes.min(length - self.index);
        writer.byte(part::ELEMENT);
        writer.string(&read(self.index, count));
        self.index += count;
        (self.size, self.has_ended) = (self.index as u64, self.index == length);
        Some(self.seal(writer))
    }

    fn encoded_part(&mut self, value: ValueRef<'_>) -> Option<Vec<u8>> {
        let encoded = if self.has_begun { self.encoded.take()? } else { payload::of_value(value) };
        let mut writer = self.open(part::STRING, |writer| writer.count(encoded.len()))?;
        if let Some(bytes) = encoded[self.index..].chunks(self.part_bytes).next() {
            writer.byte(part::ELEMENT);
            writer.string(bytes);
            self.index += bytes.len();
            (self.size, self.encoded) = (self.index as u64, Some(encoded));
        } else {
            writer.byte(part::DECODE);
        }
        Some(self.seal(writer))
    }

    /// Writes the next element or node. None if there is no more.
    fn write_item(&mut self, value: ValueRef<'_>, writer: &mut Writer) -> Option<()> {
        match value {
            ValueRef::List(list) => {
                let (_, elements) = list.pieces_from(self.index).next()?;
                elements.for_each(|element| self.write_element(&element.bytes(), writer));
            }
            ValueRef::Set(set) => {
                let member = (self.index < set.len()).then(|| set.nth(self.index))?;
                self.write_element(&member.bytes(), writer);
            }
            ValueRef::ZSet(zset) => {
                let pair = (self.index < zset.len()).then(|| zset.stored(self.index))?;
                self.write_element(&pair.member.bytes(), writer);
                writer.double(pair.score);
            }
            ValueRef::Hash(hash) => self.write_field(hash, writer)?,
            ValueRef::Stream(stream) => self.write_stream_item(stream, writer)?,
            filter => {
                let (array, start) = part::locate(filter, self.index)?;
                let bytes = array.read(start, self.part_bytes);
                writer.byte(part::ELEMENT);
                writer.count(self.index);
                writer.string(&bytes);
                self.index += bytes.len();
                return Some(());
            }
        }
        self.index += 1;
        Some(())
    }

    fn write_element(&mut self, bytes: &[u8], writer: &mut Writer) {
        writer.byte(part::ELEMENT);
        writer.string(bytes);
        self.size += 1;
    }

    /// The TTLs follow in a second pass. Otherwise the hash could expire before its last field has arrived.
    fn write_field(&mut self, hash: &Hash, writer: &mut Writer) -> Option<()> {
        let Some(again) = self.index.checked_sub(hash.len()) else {
            let pair = hash.nth(self.index);
            self.write_element(&pair.field.bytes(), writer);
            writer.string(&pair.value.bytes());
            return Some(());
        };
        hash.earliest()?;
        let (at, deadline) = (again..hash.len()).find_map(|at| Some((at, hash.nth(at).deadline?)))?;
        writer.byte(part::FIELD_TTL);
        writer.string(&hash.nth(at).field.bytes());
        writer.length(deadline);
        (self.index, self.size) = (hash.len() + at, part::ANY_SIZE);
        Some(())
    }

    fn write_stream_item(&mut self, stream: &Stream, writer: &mut Writer) -> Option<()> {
        let log = stream.log();
        if self.index > log.blocks() {
            return self.groups.write(stream, writer).or_else(|| self.stream_state.write(stream, writer));
        }
        if let Some(block @ (_, [live, _], ..)) = log.written_blocks_from(self.index).next() {
            writer.byte(part::ELEMENT);
            write_block(block, writer);
            self.size += live as u64;
        } else {
            writer.byte(part::STREAM_IDS);
            write_id(log.last_id(), writer);
            write_id(log.greatest_deleted_id, writer);
            writer.length(log.added.cast_unsigned());
        }
        Some(())
    }
}
