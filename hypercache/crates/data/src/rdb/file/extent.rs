//! Finds where something ends before it is read, so that a value lies in memory as a whole and what cannot be read can be
//! passed over.

use std::io::Read;

use crate::rdb::CUT_OFF;
use crate::rdb::Malformed;
use crate::rdb::Reader;
use crate::rdb::file::ReadError;
use crate::rdb::file::window::Window;
use crate::rdb::kind;
use crate::rdb::reader::Length;
use crate::rdb::reader::string_length;
use crate::rdb::version;

/// Bytes that a length takes at the most.
const LENGTH_BYTES_MAX: usize = 9;
const NUMBER_BYTES: usize = 8;
const ID_BYTES: usize = 16;
/// From here on the length of a score in text stands for what has none.
const SCORE_WITHOUT_TEXT: u8 = 253;

/// What a module has written, by the number before it: nothing more, or a part of this kind.
const MODULE_END: u64 = 0;
const MODULE_SIGNED: u64 = 1;
const MODULE_UNSIGNED: u64 = 2;
const MODULE_FLOAT: u64 = 3;
const MODULE_DOUBLE: u64 = 4;
const MODULE_STRING: u64 = 5;

const UNKNOWN: Malformed = Malformed("unknown value type");
const NO_END: Malformed = Malformed("the value uses a pre-release module format that has no end marker");
const NO_PART: Malformed = Malformed("corrupt module data");

/// Walks over what is ahead.
#[derive(Debug)]
pub struct Extent<'a, R> {
    window: &'a mut Window<R>,
    bytes: usize,
}

impl<'a, R: Read> Extent<'a, R> {
    /// Begins with the next byte.
    pub fn new(window: &'a mut Window<R>) -> Self {
        Self { window, bytes: 0 }
    }

    /// Bytes walked over. They are all there.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// So many bytes.
    pub fn skip(&mut self, count: usize) -> Result<(), ReadError> {
        let end = self.bytes.checked_add(count).ok_or(CUT_OFF)?;
        if self.window.ahead(end)?.len() < end {
            return Err(CUT_OFF.into());
        }
        self.bytes = end;
        Ok(())
    }

    fn byte(&mut self) -> Result<u8, ReadError> {
        self.skip(1)?;
        Ok(self.window.ahead(self.bytes)?[self.bytes - 1])
    }

    fn length_or_special(&mut self) -> Result<Length, ReadError> {
        let ahead = self.window.ahead(self.bytes + LENGTH_BYTES_MAX)?;
        let mut reader = Reader::new(&ahead[self.bytes..]);
        let before = reader.remaining();
        let length = reader.length_or_special()?;
        self.bytes += before - reader.remaining();
        Ok(length)
    }

    /// A length, and what it is.
    pub fn length(&mut self) -> Result<u64, ReadError> {
        match self.length_or_special()? {
            Length::Plain(length) => Ok(length),
            Length::Special(_) => Err(Malformed("unknown length encoding").into()),
        }
    }

    /// A string.
    pub fn string(&mut self) -> Result<(), ReadError> {
        let count = match self.length_or_special()? {
            Length::Plain(length) => string_length(length)?,
            Length::Special(kind::INTEGER_8) => 1,
            Length::Special(kind::INTEGER_16) => 2,
            Length::Special(kind::INTEGER_32) => 4,
            Length::Special(kind::COMPRESSED) => {
                let compressed = string_length(self.length()?)?;
                self.length()?;
                compressed
            }
            Length::Special(_) => return Err(Malformed("unknown string encoding").into()),
        };
        self.skip(count)
    }

    /// A number, and then so many times what `one` walks over.
    fn each(&mut self, one: impl Fn(&mut Self) -> Result<(), ReadError>) -> Result<(), ReadError> {
        (0..self.length()?).try_for_each(|_| one(self))
    }

    fn strings(&mut self, count: usize) -> Result<(), ReadError> {
        (0..count).try_for_each(|_| self.string())
    }

    /// A value of this version and type, behind the byte that tells the type.
    pub fn value(&mut self, version: u16, kind: u8) -> Result<(), ReadError> {
        match kind {
            kind::VALKEY_HASH_TIMED if version >= version::VALKEY_9 => self.each(|extent| {
                extent.strings(2)?;
                extent.skip(NUMBER_BYTES)
            }),
            kind::STRING
            | kind::HASH_ZIPMAP
            | kind::LIST_ZIPLIST
            | kind::SET_INTEGERS
            | kind::ZSET_ZIPLIST
            | kind::HASH_ZIPLIST
            | kind::HASH_LISTPACK
            | kind::ZSET_LISTPACK
            | kind::SET_LISTPACK
            | kind::HASH_TIMED_LISTPACK_EARLY => self.string(),
            kind::HASH_TIMED_LISTPACK => {
                self.skip(NUMBER_BYTES)?;
                self.string()
            }
            kind::LIST | kind::SET | kind::LIST_ZIPLISTS => self.each(Self::string),
            kind::HASH => self.each(|extent| extent.strings(2)),
            kind::LIST_PIECES => self.each(|extent| {
                extent.length()?;
                extent.string()
            }),
            kind::ZSET_TEXT => self.each(|extent| {
                extent.string()?;
                match extent.byte()? {
                    SCORE_WITHOUT_TEXT.. => Ok(()),
                    length => extent.skip(length.into()),
                }
            }),
            kind::ZSET => self.each(|extent| {
                extent.string()?;
                extent.skip(NUMBER_BYTES)
            }),
            kind::HASH_TIMED | kind::HASH_TIMED_EARLY => {
                self.skip(if kind == kind::HASH_TIMED { NUMBER_BYTES } else { 0 })?;
                self.each(|extent| {
                    extent.length()?;
                    extent.strings(2)
                })
            }
            kind::STREAM_EARLY | kind::STREAM_REMEMBERING | kind::STREAM | kind::STREAM_IDEMPOTENT => {
                self.stream(kind)
            }
            kind::MODULE => self.module(),
            kind::MODULE_EARLY => Err(NO_END.into()),
            _ => Err(UNKNOWN.into()),
        }
    }

    fn lengths(&mut self, count: usize) -> Result<(), ReadError> {
        (0..count).try_for_each(|_| self.length().map(|_| ()))
    }

    fn stream(&mut self, kind: u8) -> Result<(), ReadError> {
        self.each(|extent| extent.strings(2))?;
        // The number of entries and the last ID; the first ID, the greatest deleted one, and how many were ever added.
        self.lengths(if kind == kind::STREAM_EARLY { 3 } else { 8 })?;
        self.each(|extent| extent.group(kind))?;
        if kind == kind::STREAM_IDEMPOTENT {
            self.lengths(2)?;
            self.each(|extent| {
                extent.string()?;
                extent.each(|extent| {
                    extent.string()?;
                    extent.lengths(2)
                })
            })?;
            self.lengths(2)?;
        }
        Ok(())
    }

    fn group(&mut self, kind: u8) -> Result<(), ReadError> {
        self.string()?;
        self.lengths(if kind == kind::STREAM_EARLY { 2 } else { 3 })?;
        self.each(|extent| {
            extent.skip(ID_BYTES + NUMBER_BYTES)?;
            extent.length().map(|_| ())
        })?;
        let times = if matches!(kind, kind::STREAM | kind::STREAM_IDEMPOTENT) { 2 } else { 1 };
        self.each(|extent| {
            extent.string()?;
            extent.skip(times * NUMBER_BYTES)?;
            extent.each(|extent| extent.skip(ID_BYTES))
        })
    }

    /// What a module keeps: the number of its type, and parts until an end mark.
    pub fn module(&mut self) -> Result<(), ReadError> {
        self.length()?;
        loop {
            match self.length()? {
                MODULE_END => return Ok(()),
                MODULE_SIGNED | MODULE_UNSIGNED => self.lengths(1)?,
                MODULE_FLOAT => self.skip(4)?,
                MODULE_DOUBLE => self.skip(NUMBER_BYTES)?,
                MODULE_STRING => self.string()?,
                _ => return Err(NO_PART.into()),
            }
        }
    }
}
