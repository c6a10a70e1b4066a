//! Reads lengths, strings and numbers from untrusted input.

use std::borrow::Cow;
use std::io;
use std::io::Read;

use crate::rdb::{CUT_OFF, Loss, Malformed, kind, lzf};
use crate::value::string::BYTES_MAX;

const NO_LENGTH: Malformed = Malformed("unknown length encoding");
const NO_STRING: Malformed = Malformed("unknown string encoding");
const TOO_LONG: Malformed = Malformed("a string exceeds the maximum length");

/// A streaming reader allocates a longer string only after this much of it has arrived, because a length may
/// be false.
const PROBE_BYTES: usize = 256 << 10;

/// The bytes that are still to be read: a slice, or a stream.
#[derive(derive_more::Debug)]
#[debug("Reader(rest: {rest:?})")]
pub struct Reader<'a> {
    rest: &'a [u8],
    source: Option<&'a mut dyn Read>,
    error: Option<io::Error>,
    allows_lzf: bool,
    losses: Vec<Loss>,
}

/// A decoded length field.
#[derive(Debug, Clone, Copy)]
pub(super) enum Length {
    Plain(u64),
    /// The special encoding of the string that follows.
    Special(u8),
}

impl<'a> Reader<'a> {
    /// Creates a reader over a slice.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, source: None, error: None, allows_lzf: true, losses: Vec::new() }
    }

    /// As `new`, but refuses compressed strings, which could need far more memory than their input.
    pub(super) fn uncompressed(bytes: &'a [u8]) -> Self {
        Self { allows_lzf: false, ..Self::new(bytes) }
    }

    /// Lets `read` decode from a buffered source. Only the bytes that it uses are consumed.
    ///
    /// # Errors
    /// The source failed. If it only ends early, `read` gets a `Malformed` error, as with a slice.
    pub fn stream<T>(source: &'a mut dyn Read, read: impl FnOnce(&mut Self) -> T) -> io::Result<T> {
        let mut reader = Self { source: Some(source), ..Self::new(&[]) };
        let result = read(&mut reader);
        reader.error.map_or(Ok(result), Err)
    }

    /// Records that the value being read is not represented exactly.
    pub(super) fn note(&mut self, loss: Loss) {
        if !self.losses.contains(&loss) {
            self.losses.push(loss);
        }
    }

    /// Returns and clears what `note` has recorded.
    pub(super) fn take_losses(&mut self) -> Vec<Loss> {
        std::mem::take(&mut self.losses)
    }

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), Malformed> {
        self.source.as_mut().ok_or(CUT_OFF)?.read_exact(buffer).map_err(|error| {
            self.error = Some(error).filter(|error| error.kind() != io::ErrorKind::UnexpectedEof);
            CUT_OFF
        })
    }

    /// The next `count` bytes, borrowed from a slice or copied from a stream.
    #[inline]
    pub fn take(&mut self, count: usize) -> Result<Cow<'a, [u8]>, Malformed> {
        if self.source.is_none() {
            self.bytes(count).map(Cow::Borrowed)
        } else {
            self.copy(count).map(Cow::Owned)
        }
    }

    fn copy(&mut self, count: usize) -> Result<Vec<u8>, Malformed> {
        let mut bytes = vec![0; count.min(PROBE_BYTES)];
        self.fill(&mut bytes)?;
        if count <= PROBE_BYTES {
            return Ok(bytes);
        }
        bytes.try_reserve_exact(count - PROBE_BYTES).map_err(|_| TOO_LONG)?;
        while bytes.len() < count {
            bytes.extend_from_slice(&self.copy((count - bytes.len()).min(PROBE_BYTES))?);
        }
        Ok(bytes)
    }

    fn decompress(&mut self, compressed: usize, length: usize) -> Result<Vec<u8>, Malformed> {
        if self.source.is_none() || compressed <= PROBE_BYTES {
            return lzf::decompress(&self.take(compressed)?, length);
        }
        let (mut input, mut left) = (self.copy(PROBE_BYTES)?, compressed - PROBE_BYTES);
        let mut text = lzf::allocate(compressed, length)?;
        while left > 0 {
            let next = self.copy(left.min(PROBE_BYTES))?;
            left -= next.len();
            input = [lzf::expand(&input, &mut text, length, false)?, &next].concat();
        }
        lzf::expand(&input, &mut text, length, true)?;
        Ok(text)
    }

    /// A second reader of the rest of a slice, for looking ahead.
    pub fn ahead(&self) -> Self {
        Self::new(self.rest)
    }

    /// Bytes still ahead in a slice.
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// The next `count` bytes of a slice.
    pub fn bytes(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        let (bytes, rest) = self.rest.split_at_checked(count).ok_or(CUT_OFF)?;
        self.rest = rest;
        Ok(bytes)
    }

    /// The next `N` bytes.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let Some((bytes, rest)) = self.rest.split_first_chunk() else {
            let mut bytes = [0; N];
            return self.fill(&mut bytes).map(|()| bytes);
        };
        self.rest = rest;
        Ok(*bytes)
    }

    /// The next byte.
    pub fn byte(&mut self) -> Result<u8, Malformed> {
        self.array::<1>().map(|[byte]| byte)
    }

    /// A little-endian 64-bit number.
    pub fn number(&mut self) -> Result<u64, Malformed> {
        self.array().map(u64::from_le_bytes)
    }

    /// A floating-point number in binary.
    pub fn double(&mut self) -> Result<f64, Malformed> {
        self.array().map(f64::from_le_bytes)
    }

    /// A length or another number that is never negative.
    pub fn length(&mut self) -> Result<u64, Malformed> {
        match self.length_or_special()? {
            Length::Plain(length) => Ok(length),
            Length::Special(_) => Err(NO_LENGTH),
        }
    }

    pub(super) fn length_or_special(&mut self) -> Result<Length, Malformed> {
        let mark = self.byte()?;
        let low = mark & 0x3f;
        Ok(match mark >> 6 {
            0 => Length::Plain(low.into()),
            1 => Length::Plain(u64::from(low) << 8 | u64::from(self.byte()?)),
            2 if low == 0 => Length::Plain(self.array().map(u32::from_be_bytes)?.into()),
            2 if low == 1 => Length::Plain(self.array().map(u64::from_be_bytes)?),
            3 => Length::Special(low),
            _ => return Err(NO_LENGTH),
        })
    }

    /// A raw, integer-encoded or compressed string.
    pub fn string(&mut self) -> Result<Cow<'a, [u8]>, Malformed> {
        let integer = |number: i64| Ok(Cow::Owned(itoa::Buffer::new().format(number).as_bytes().to_vec()));
        match self.length_or_special()? {
            Length::Plain(length) => self.take(string_length(length)?),
            Length::Special(kind::INTEGER_8) => integer(self.array().map(i8::from_le_bytes)?.into()),
            Length::Special(kind::INTEGER_16) => integer(self.array().map(i16::from_le_bytes)?.into()),
            Length::Special(kind::INTEGER_32) => integer(self.array().map(i32::from_le_bytes)?.into()),
            Length::Special(kind::COMPRESSED) if self.allows_lzf => {
                let (compressed, length) = (string_length(self.length()?)?, string_length(self.length()?)?);
                self.decompress(compressed, length).map(Cow::Owned)
            }
            Length::Special(_) => Err(NO_STRING),
        }
    }

    /// Skips a string without decompressing it or holding it in memory.
    pub(super) fn skip_string(&mut self) -> Result<(), Malformed> {
        let mut left = match self.length_or_special()? {
            Length::Plain(length) => string_length(length)?,
            Length::Special(kind::INTEGER_8) => 1,
            Length::Special(kind::INTEGER_16) => 2,
            Length::Special(kind::INTEGER_32) => 4,
            Length::Special(kind::COMPRESSED) => {
                let (compressed, _length) = (self.length()?, self.length()?);
                string_length(compressed)?
            }
            Length::Special(_) => return Err(NO_STRING),
        };
        while left > 0 {
            left -= self.take(left.min(PROBE_BYTES))?.len();
        }
        Ok(())
    }
}

/// Checks a string length against the maximum.
pub(super) fn string_length(length: u64) -> Result<usize, Malformed> {
    usize::try_from(length).ok().filter(|length| *length <= BYTES_MAX).ok_or(TOO_LONG)
}
