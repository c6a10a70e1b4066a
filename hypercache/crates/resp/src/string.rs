//! String values, stored as bytes or as an integer.

pub mod long;

use std::borrow::Cow;

use crate::number;
use crate::string::long::Long;

/// Maximum length of an `embstr` in Redis. Affects only the reported encoding name.
const EMBEDDED_BYTES_MAX: usize = 44;

/// Maximum length of a string: 512 MiB.
pub const BYTES_MAX: usize = 512 << 20;

/// Maximum spare capacity of a growing string.
const SPARE_BYTES_MAX: usize = 1 << 20;

/// A string value.
#[derive(Debug, Clone, PartialEq)]
pub enum Str {
    /// A canonical 64-bit decimal.
    Int(i64),
    /// Bytes that were set in one write, with no spare capacity.
    Fixed(Box<[u8]>),
    /// Bytes that were modified in place and may be modified again. May have spare capacity.
    Growing(Vec<u8>),
    /// Reference-counted bytes that can be sent without copying.
    Long(Long),
}

impl Str {
    /// Copies `bytes` into a string, using the integer encoding if possible.
    pub fn new(bytes: &[u8]) -> Self {
        StrRef::new(bytes).to_str()
    }

    /// Like [`Str::new`], but takes over the buffer instead of copying it.
    pub fn from_vec(bytes: Vec<u8>) -> Self {
        number::decimal(&bytes).map_or_else(|| Self::Fixed(bytes.into()), Self::Int)
    }

    #[inline]
    pub fn view(&self) -> StrRef<'_> {
        match self {
            Self::Int(number) => StrRef::Int(*number),
            Self::Fixed(bytes) => StrRef::Fixed(bytes),
            Self::Growing(bytes) => StrRef::Growing(bytes),
            Self::Long(long) => StrRef::Long(long),
        }
    }

    /// Converts a long string to the shareable representation. Other strings are unchanged.
    pub fn settled(self) -> Self {
        match self {
            Self::Fixed(bytes) if bytes.len() >= long::BYTES_MIN => Self::Long(bytes.into_vec().into()),
            Self::Growing(bytes) if bytes.len() >= long::BYTES_MIN => Self::Long(bytes.into()),
            other => other,
        }
    }

    /// The bytes of the string. An integer is formatted as a decimal.
    pub fn bytes(&self) -> Cow<'_, [u8]> {
        self.view().bytes()
    }

    /// The length in bytes.
    pub fn len(&self) -> usize {
        self.view().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Converts the string to `Growing` and returns its buffer for in-place modification.
    pub fn make_growing(&mut self) -> &mut Vec<u8> {
        if !matches!(self, Self::Growing(_)) {
            *self = match std::mem::replace(self, Self::Int(0)) {
                Self::Fixed(bytes) => Self::Growing(bytes.into_vec()),
                Self::Long(long) => Self::Growing(long.into_vec()),
                other => Self::Growing(other.bytes().into_owned()),
            };
        }
        match self {
            Self::Growing(bytes) => bytes,
            _ => unreachable!("made growing above"),
        }
    }

    /// Like `make_growing`, but reserves capacity for `len` bytes, so growing to that length reallocates at
    /// most once. The spare capacity equals the previous length, up to `SPARE_BYTES_MAX`. It is an eighth of that for
    /// a string that may be changed only this once, because a full store evicts keys for it.
    pub fn make_room(&mut self, len: usize) -> &mut Vec<u8> {
        let divisor = if matches!(self, Self::Growing(_)) { 1 } else { 8 };
        let bytes = self.make_growing();
        if len > bytes.capacity() {
            bytes.reserve_exact(len - bytes.len() + (bytes.len() / divisor).min(SPARE_BYTES_MAX));
        }
        bytes
    }

    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::Int(_) => 0,
            Self::Fixed(bytes) => bytes.len(),
            Self::Growing(bytes) => bytes.capacity(),
            Self::Long(long) => long.heap_bytes(),
        }
    }
}

/// A borrowed string value, independent of how it is stored.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum StrRef<'a> {
    /// A canonical 64-bit decimal.
    Int(i64),
    /// Bytes that were set in one write.
    Fixed(&'a [u8]),
    /// Bytes that were changed in place.
    Growing(&'a [u8]),
    /// Bytes that can be shared.
    Long(&'a Long),
}

impl<'a> StrRef<'a> {
    /// Borrows `bytes` as a string, using the integer encoding if possible.
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Self {
        number::decimal(bytes).map_or(Self::Fixed(bytes), Self::Int)
    }

    /// The bytes of the string. An integer is formatted as a decimal.
    pub fn bytes(self) -> Cow<'a, [u8]> {
        match self {
            Self::Int(number) => Cow::Owned(itoa::Buffer::new().format(number).as_bytes().to_vec()),
            Self::Fixed(bytes) | Self::Growing(bytes) => Cow::Borrowed(bytes),
            Self::Long(long) => Cow::Borrowed(long.bytes()),
        }
    }

    /// The length in bytes.
    pub fn len(self) -> usize {
        match self {
            Self::Int(number) => itoa::Buffer::new().format(number).len(),
            Self::Fixed(bytes) | Self::Growing(bytes) => bytes.len(),
            Self::Long(long) => long.len(),
        }
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The integer value, if the string is a canonical decimal.
    pub fn integer(self) -> Option<i64> {
        match self {
            Self::Int(number) => Some(number),
            Self::Fixed(bytes) | Self::Growing(bytes) => number::decimal(bytes),
            Self::Long(_) => None,
        }
    }

    /// The encoding name that `OBJECT ENCODING` reports.
    pub fn encoding(self) -> &'static str {
        match self {
            Self::Int(_) => "int",
            Self::Fixed(bytes) => Self::fixed_encoding(bytes.len()),
            Self::Growing(_) | Self::Long(_) => "raw",
        }
    }

    /// The encoding name of a `Fixed` string of this length.
    pub fn fixed_encoding(len: usize) -> &'static str {
        if len <= EMBEDDED_BYTES_MAX { "embstr" } else { "raw" }
    }

    /// The number of stored bytes; 0 for an integer.
    #[inline]
    pub fn heap_bytes(self) -> usize {
        match self {
            Self::Int(_) => 0,
            Self::Fixed(bytes) | Self::Growing(bytes) => bytes.len(),
            Self::Long(long) => long.len(),
        }
    }

    /// The maximum extra memory needed to modify the string in place and extend it to at least `len` bytes.
    #[inline]
    pub fn bytes_to_change(self, len: usize) -> usize {
        match self {
            Self::Long(long) if long.has_room(len) => len.saturating_sub(long.len()),
            Self::Long(long) => len.max(long.len()),
            short => len.saturating_sub(short.heap_bytes()),
        }
    }

    /// Returns an owned string. A `Long` is shared instead of copied.
    pub fn to_str(self) -> Str {
        match self {
            Self::Int(number) => Str::Int(number),
            Self::Fixed(bytes) => Str::Fixed(bytes.into()),
            Self::Growing(bytes) => Str::Growing(bytes.to_vec()),
            Self::Long(long) => Str::Long(long.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canonical_decimals_are_stored_as_integers() {
        assert_eq!(Str::new(b"-12"), Str::Int(-12));
        for text in [&b"012"[..], b"1.0", b"", b"+1", b"9223372036854775808"] {
            assert!(matches!(Str::new(text), Str::Fixed(_)), "{text:?}");
        }
    }

    #[test]
    fn a_growing_string_has_bounded_spare_capacity() {
        let mut string = Str::Growing(Vec::new());
        string.make_room(3).extend_from_slice(b"abc");
        assert_eq!(string.heap_bytes(), 3);
        string.make_room(4).push(b'd');
        assert_eq!((string.heap_bytes(), string.bytes().as_ref()), (7, &b"abcd"[..]));
        let len = 8 << 20;
        string.make_room(len).resize(len, 0);
        string.make_room(len + 1).push(0);
        assert!(string.heap_bytes() <= len + 1 + SPARE_BYTES_MAX, "{}", string.heap_bytes());
    }

    #[test]
    fn encoding_names_match_redis() {
        assert_eq!(Str::new(b"7").view().encoding(), "int");
        assert_eq!(Str::new(&[b'x'; 44]).view().encoding(), "embstr");
        assert_eq!(Str::new(&[b'x'; 45]).view().encoding(), "raw");
        let mut appended = Str::new(b"7");
        appended.make_growing().push(b'8');
        assert_eq!(
            (appended.view().encoding(), appended.bytes().as_ref(), appended.view().integer()),
            ("raw", &b"78"[..], Some(78))
        );
    }
}
