//! The form of a compressed value in memory. It is never stored or sent.
//!
//! | Bytes | Content |
//! | --- | --- |
//! | 1 | The form (2 bits), the index of the shard's dictionary (4), whether the dense level was used, and whether there is one block |
//! | 4 | A checksum of the form and the serialized value |
//! | Varint | The length of the serialized value |
//! | 2 varints | Except for a string: the number of elements, and the heap bytes of the value |
//! | The rest | zstd blocks, without the frame header. A single block also lacks its own header. |

use std::borrow::Cow;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::keyspace::compression::Damaged;
use crate::keyspace::compression::codec::{Dictionary, Encoder};
use crate::rdb::{Exact, Reader, Writer, read_exact, write_value};
use crate::value::hash::Hash;
use crate::value::json::Json;
use crate::value::limits::Limits;
use crate::value::string::{Str, StrRef};
use crate::value::view::{TYPE_NAMES, ValueRef};
use crate::value::{DataType, Value, varint};

/// Shorter values rarely save a size class.
pub(in crate::keyspace) const BYTES_MIN: usize = 48;
/// Longer strings would hold their shard's lock for a millisecond or more when they are read.
const STRING_BYTES_MAX: usize = 512 << 10;
/// Reading one field rebuilds the whole hash or document, so their limit is lower.
const COLLECTION_BYTES_MAX: usize = 64 << 10;
/// Rebuilding a listpack takes quadratic time.
const FIELDS_MAX: usize = 128;

/// The number of dictionaries that a shard can have.
pub(in crate::keyspace) const DICTIONARIES_MAX: usize = 16;

const FORM: u8 = 0b11;
const DICTIONARY_SHIFT: u32 = 2;
const DICTIONARY: u8 = (DICTIONARIES_MAX as u8 - 1) << DICTIONARY_SHIFT;
const DENSE: u8 = 0x40;
const ONE_BLOCK: u8 = 0x80;

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(in crate::keyspace) enum Form {
    #[default]
    String,
    Listpack,
    HashTable,
    Json,
}

impl Form {
    /// The form of a value that may be compressed, if it has at least `bytes_min` bytes. A string that was modified in
    /// place is likely to be modified again.
    #[inline]
    pub(in crate::keyspace) fn of(value: ValueRef<'_>, bytes_min: usize) -> Option<Self> {
        let (form, bytes_max) = match value {
            ValueRef::Str(StrRef::Fixed(_) | StrRef::Long(_)) => (Self::String, STRING_BYTES_MAX),
            ValueRef::Hash(hash) if hash.earliest().is_none() && (1..=FIELDS_MAX).contains(&hash.len()) => {
                let form = if hash.encoding() == "listpack" { Self::Listpack } else { Self::HashTable };
                (form, COLLECTION_BYTES_MAX)
            }
            ValueRef::Json(_) => (Self::Json, COLLECTION_BYTES_MAX),
            _ => return None,
        };
        (bytes_min..=bytes_max).contains(&value.heap_bytes()).then_some(form)
    }

    pub(in crate::keyspace) fn type_index(self) -> usize {
        let name = match self {
            Self::String => return 0,
            Self::Listpack | Self::HashTable => Hash::NAMES[0],
            Self::Json => Json::NAMES[0],
        };
        TYPE_NAMES.iter().position(|known| *known == name).unwrap_or(0)
    }
}

/// What is known about a value without decompressing it.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(in crate::keyspace) struct Summary {
    pub form: Form,
    pub dictionary: u8,
    pub is_dense: bool,
    is_one_block: bool,
    checksum: u32,
    serialized_bytes: usize,
    /// The bytes of a string, or the fields of a hash.
    pub length: usize,
    pub heap_bytes: usize,
}

impl Summary {
    /// Reads the summary, and returns the blocks too. Damage gives wrong figures within the limits of a value.
    pub(in crate::keyspace) fn read(encoded: &[u8]) -> (Self, &[u8]) {
        let Some((&[flags, a, b, c, d], mut rest)) = encoded.split_first_chunk() else {
            return (Self::default(), &[]);
        };
        let mut number = || {
            let width = rest.iter().take(3).position(|byte| byte & 0x80 == 0);
            let Some((digits, after)) = width.map(|last| rest.split_at(last + 1)) else { return 0 };
            rest = after;
            varint::split(digits).0
        };
        let form = [Form::String, Form::Listpack, Form::HashTable, Form::Json][usize::from(flags & FORM)];
        let serialized_bytes = number();
        let (length, heap_bytes) =
            if form == Form::String { (serialized_bytes, serialized_bytes) } else { (number(), number()) };
        let summary = Self {
            form,
            dictionary: (flags & DICTIONARY) >> DICTIONARY_SHIFT,
            is_dense: flags & DENSE != 0,
            is_one_block: flags & ONE_BLOCK != 0,
            checksum: u32::from_le_bytes([a, b, c, d]),
            serialized_bytes,
            length,
            heap_bytes,
        };
        (summary, rest)
    }

    pub(in crate::keyspace) fn encoding(self) -> &'static str {
        match self.form {
            Form::String => StrRef::fixed_encoding(self.length),
            Form::Listpack => "listpack",
            Form::HashTable => "hashtable",
            Form::Json => "raw",
        }
    }
}

/// Sets the index of the dictionary in an encoded value.
pub(in crate::keyspace) fn set_dictionary(encoded: &mut [u8], index: u8) {
    encoded[0] = encoded[0] & !DICTIONARY | index << DICTIONARY_SHIFT;
}

/// A value as bytes: those of a string, or the encoding that snapshots use.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::keyspace) struct Serialized<'a> {
    form: Form,
    length: usize,
    heap_bytes: usize,
    pub bytes: Cow<'a, [u8]>,
}

impl<'a> Serialized<'a> {
    /// Returns `None` if the value may not be compressed.
    pub(in crate::keyspace) fn of(value: ValueRef<'a>) -> Option<Self> {
        let (form, heap_bytes) = (Form::of(value, 0)?, value.heap_bytes());
        if let ValueRef::Str(string) = value {
            return Some(Self { form, length: heap_bytes, heap_bytes, bytes: string.bytes() });
        }
        let mut writer = Writer::exact(Vec::new());
        write_value(value, &mut writer);
        Some(Self {
            form,
            length: value.as_hash().map_or(0, Hash::len),
            heap_bytes,
            bytes: writer.into_bytes().into(),
        })
    }

    pub(in crate::keyspace) fn into_owned(self) -> Serialized<'static> {
        let Self { form, length, heap_bytes, bytes } = self;
        Serialized { form, length, heap_bytes, bytes: bytes.into_owned().into() }
    }

    /// Compresses the value, for the dictionary index 0. Returns `None` if zstd has no memory.
    pub(in crate::keyspace) fn encode(&self, encoder: &Encoder, is_dense: bool) -> Option<Vec<u8>> {
        let mut encoded = Vec::with_capacity(self.bytes.len().min(1024) / 2 + 16);
        encoded.push(self.form as u8 | if is_dense { DENSE } else { 0 });
        encoded.extend(checksum(self.form, &self.bytes).to_le_bytes());
        varint::push(&mut encoded, self.bytes.len());
        if self.form != Form::String {
            varint::push(&mut encoded, self.length);
            varint::push(&mut encoded, self.heap_bytes);
        }
        if encoder.compress(&self.bytes, is_dense, &mut encoded)? {
            encoded[0] |= ONE_BLOCK;
        }
        Some(encoded)
    }

    /// Decompresses a value and verifies its checksum.
    pub(in crate::keyspace) fn decode(
        encoded: &[u8],
        dictionary: &Dictionary,
    ) -> Result<Serialized<'static>, Damaged> {
        let (summary @ Summary { form, length, heap_bytes, .. }, blocks) = Summary::read(encoded);
        let bytes =
            dictionary.decompress(blocks, summary.is_one_block, summary.serialized_bytes).ok_or(Damaged)?;
        if bytes.len() != summary.serialized_bytes || checksum(form, &bytes) != summary.checksum {
            return Err(Damaged);
        }
        Ok(Serialized { form, length, heap_bytes, bytes: bytes.into() })
    }

    /// Rebuilds the value, with its original encoding and order of fields.
    pub(in crate::keyspace) fn into_value(self) -> Result<Value, Damaged> {
        if self.form == Form::String {
            // A reply shares a long string instead of copying it.
            return Ok(Str::Fixed(self.bytes.into_owned().into()).settled().into());
        }
        let limits =
            Limits { hash_listpack_entries: usize::MAX, hash_listpack_value: usize::MAX, ..Limits::DEFAULT };
        match read_exact(&mut Reader::new(&self.bytes), &limits) {
            Ok(Exact::Value(value)) => Ok(value),
            Ok(Exact::Str(_)) | Err(_) => Err(Damaged),
        }
    }
}

fn checksum(form: Form, bytes: &[u8]) -> u32 {
    xxh3_64_with_seed(bytes, form as u64) as u32
}
