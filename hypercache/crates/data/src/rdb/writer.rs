//! Writes lengths, strings and numbers.

use std::io;

use crate::rdb::{kind, lzf};
use crate::value::number;

/// A longer string cannot be a 32-bit integer.
const INTEGER_DIGITS_MAX: usize = 11;
/// Strings of more bytes are compressed where that makes them shorter.
const PLAIN_BYTES_MAX: usize = 20;
/// Bytes that compressing has to save.
const SAVED_MIN: usize = 4;

/// Room for the lengths before a string, and for the end of a payload behind it.
const FRAME_BYTES: usize = 32;

/// A streaming writer passes its output on in pieces of up to about this size.
pub(super) const PIECE_BYTES: usize = 64 << 10;

/// Receives the output of a streaming writer.
pub type Sink<'s> = &'s mut dyn FnMut(&[u8]) -> io::Result<()>;

/// An RDB encoder.
#[derive(Default, derive_more::Debug)]
#[debug("Writer(bytes: {bytes:?})")]
pub struct Writer<'s> {
    bytes: Vec<u8>,
    pub(super) is_exact: bool,
    /// Strings are not compressed.
    is_plain: bool,
    /// The sink and its first error, after which output is discarded.
    sink: Option<(Sink<'s>, io::Result<()>)>,
}

impl<'s> Writer<'s> {
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends to `bytes`, encoding values for `read_exact`: elements keep their order, and strings are not
    /// compressed individually.
    pub fn exact(bytes: Vec<u8>) -> Self {
        Self { bytes, is_exact: true, is_plain: true, sink: None }
    }

    pub fn uncompressed() -> Self {
        Self { is_plain: true, ..Self::default() }
    }

    /// Passes all that `write` writes to a sink, in bounded pieces.
    ///
    /// # Errors
    /// The sink's first error.
    pub fn stream(mut self, sink: Sink<'s>, write: impl FnOnce(&mut Self)) -> io::Result<()> {
        self.sink = Some((sink, Ok(())));
        write(&mut self);
        self.flush(&[]);
        self.sink.map_or(Ok(()), |(_, result)| result)
    }

    /// Passes on the buffer and then `more`.
    #[cold]
    fn flush(&mut self, more: &[u8]) {
        if let Some((sink, result @ Ok(()))) = &mut self.sink {
            *result = self.bytes.chunks(PIECE_BYTES).chain(more.chunks(PIECE_BYTES)).try_for_each(sink);
        }
        self.bytes.clear();
    }

    /// Returns the output.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// The output so far.
    pub fn written(&self) -> &[u8] {
        &self.bytes
    }

    /// Clears the output and keeps the capacity.
    pub fn clear(&mut self) {
        self.bytes.clear();
    }

    /// Raw bytes.
    #[inline]
    pub fn bytes(&mut self, bytes: &[u8]) {
        if self.sink.is_some() && self.bytes.len() + bytes.len() > PIECE_BYTES {
            return self.flush(bytes);
        }
        self.bytes.extend_from_slice(bytes);
    }

    pub fn byte(&mut self, byte: u8) {
        self.bytes.push(byte);
    }

    /// A little-endian 64-bit number.
    pub fn number(&mut self, number: u64) {
        self.bytes(&number.to_le_bytes());
    }

    /// A floating-point number in binary.
    pub fn double(&mut self, number: f64) {
        self.bytes(&number.to_le_bytes());
    }

    /// A length or another number that is never negative, in as few bytes as it takes.
    pub fn length(&mut self, length: u64) {
        if length < 1 << 6 {
            self.byte(length as u8);
        } else if length < 1 << 14 {
            self.bytes(&[0x40 | (length >> 8) as u8, length as u8]);
        } else if let Ok(length) = u32::try_from(length) {
            self.byte(0x80);
            self.bytes(&length.to_be_bytes());
        } else {
            self.byte(0x81);
            self.bytes(&length.to_be_bytes());
        }
    }

    /// A number of elements or bytes.
    pub fn count(&mut self, count: usize) {
        self.length(count as u64);
    }

    /// A string: as an integer or compressed where that is shorter.
    pub fn string(&mut self, string: &[u8]) {
        let integer = (string.len() <= INTEGER_DIGITS_MAX).then(|| number::decimal(string)).flatten();
        if let Some(number) = integer.and_then(|number| i32::try_from(number).ok()) {
            return self.integer(number);
        }
        if self.sink.is_some() && string.len() > PIECE_BYTES {
            return self.long_string(string);
        }
        let compressed = (string.len() > PLAIN_BYTES_MAX && !self.is_plain)
            .then(|| lzf::compress(string, string.len() - SAVED_MIN));
        if let Some(compressed) = compressed.flatten() {
            self.bytes.reserve(compressed.len() + FRAME_BYTES);
            self.special(kind::COMPRESSED);
            self.count(compressed.len());
            self.count(string.len());
            return self.bytes(&compressed);
        }
        self.bytes.reserve(string.len() + FRAME_BYTES);
        self.count(string.len());
        self.bytes(string);
    }

    /// Writes a string without buffering it. LZF pieces can be concatenated; a first pass finds their total
    /// length.
    fn long_string(&mut self, string: &[u8]) {
        let pieces = || {
            string
                .chunks(PIECE_BYTES)
                .map(|piece| lzf::compress(piece, usize::MAX).expect("there is no limit"))
        };
        let compressed = if self.is_plain { usize::MAX } else { pieces().map(|piece| piece.len()).sum() };
        if compressed > string.len() - SAVED_MIN {
            self.count(string.len());
            return self.bytes(string);
        }
        self.special(kind::COMPRESSED);
        self.count(compressed);
        self.count(string.len());
        pieces().for_each(|piece| self.bytes(&piece));
    }

    fn integer(&mut self, number: i32) {
        if let Ok(number) = i8::try_from(number) {
            self.special(kind::INTEGER_8);
            self.bytes(&number.to_le_bytes());
        } else if let Ok(number) = i16::try_from(number) {
            self.special(kind::INTEGER_16);
            self.bytes(&number.to_le_bytes());
        } else {
            self.special(kind::INTEGER_32);
            self.bytes(&number.to_le_bytes());
        }
    }

    fn special(&mut self, way: u8) {
        self.byte(3 << 6 | way);
    }
}
