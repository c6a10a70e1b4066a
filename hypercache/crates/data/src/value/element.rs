//! An element of a collection: a byte string, which may be held as a number or as packed hexadecimal digits.

pub(crate) mod compact;
mod hex;
pub mod listpack;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

use hypercache_resp::ReplyWriter;

use crate::value::equality::same_bytes;
use crate::value::number;

/// An element as it is held. Elements are compared, ordered, hashed and shown by their bytes, whatever their variants.
#[derive(Clone, Copy)]
pub enum Element<'a> {
    /// Any bytes.
    Bytes(&'a [u8]),
    /// A canonical decimal.
    Int(i64),
    /// Lowercase hexadecimal digits, two per byte, that are not a canonical decimal. At most 32 bytes.
    Hex(&'a [u8]),
    /// A lowercase UUID with hyphens.
    Uuid(&'a [u8; 16]),
}

impl<'a> Element<'a> {
    /// Uses `Int` if `bytes` is a canonical decimal.
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self::Bytes(bytes).number().map_or(Self::Bytes(bytes), Self::Int)
    }

    /// The bytes that the client wrote. This does not allocate.
    #[inline(always)]
    pub fn bytes(self) -> Text<'a> {
        if let Self::Bytes(bytes) = self { Text::Borrowed(bytes) } else { self.formatted() }
    }

    fn formatted(self) -> Text<'a> {
        let mut text = [0; hex::DIGITS_MAX];
        match self {
            Self::Bytes(bytes) => return Text::Borrowed(bytes),
            Self::Int(number) => {
                let mut digits = itoa::Buffer::new();
                let digits = digits.format(number).as_bytes();
                text[..digits.len()].copy_from_slice(digits);
                return Text::Formatted(text, digits.len() as u8);
            }
            Self::Hex(packed) => hex::unpack(packed, &mut text),
            Self::Uuid(packed) => text[..hex::UUID_CHARS].copy_from_slice(&hex::unpack_uuid(packed)),
        }
        Text::Formatted(text, self.text_len() as u8)
    }

    /// The length of `bytes`.
    #[inline]
    pub fn text_len(self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Int(number) => number.unsigned_abs().max(1).ilog10() as usize + 1 + usize::from(number < 0),
            Self::Hex(packed) => 2 * packed.len(),
            Self::Uuid(_) => hex::UUID_CHARS,
        }
    }

    /// The value of a canonical decimal.
    #[inline]
    pub fn number(self) -> Option<i64> {
        match self {
            Self::Bytes(bytes @ [b'-'..=b'9', ..]) => number::decimal(bytes),
            Self::Int(number) => Some(number),
            _ => None,
        }
    }

    pub fn to_vec(self) -> Vec<u8> {
        self.bytes().to_vec()
    }
}

/// Writes an element as a bulk string.
#[inline(always)]
pub fn write_element(reply: &mut ReplyWriter, element: Element<'_>) {
    match element {
        Element::Bytes(bytes) => reply.bulk(bytes),
        Element::Int(number) => reply.bulk_integer(number),
        Element::Uuid(packed) => write_uuid(reply, packed),
        Element::Hex(packed) => write_hex(reply, packed),
    }
}

fn write_uuid(reply: &mut ReplyWriter, packed: &[u8; 16]) {
    reply.bulk(hex::unpack_uuid(packed));
}

fn write_hex(reply: &mut ReplyWriter, packed: &[u8]) {
    let mut text = [0; hex::DIGITS_MAX];
    hex::unpack(packed, &mut text);
    reply.bulk(&text[..2 * packed.len()]);
}

impl fmt::Debug for Element<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.bytes().escape_ascii())
    }
}

impl PartialEq for Element<'_> {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        match (*self, *other) {
            (Self::Bytes(left), Self::Bytes(right)) | (Self::Hex(left), Self::Hex(right)) => {
                same_bytes(left, right)
            }
            (Self::Uuid(left), Self::Uuid(right)) => left == right,
            (Self::Int(number), other) | (other, Self::Int(number)) => other.number() == Some(number),
            (left, right) => left.cmp(&right).is_eq(),
        }
    }
}

impl Eq for Element<'_> {}

impl Ord for Element<'_> {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match (*self, *other) {
            (Self::Bytes(left), Self::Bytes(right)) | (Self::Hex(left), Self::Hex(right)) => left.cmp(right),
            (Self::Uuid(left), Self::Uuid(right)) => left.cmp(right),
            (Self::Int(left @ 0..), Self::Int(right @ 0..)) if self.text_len() == other.text_len() => {
                left.cmp(&right)
            }
            (left, right) => left.formatted().cmp(&right.formatted()),
        }
    }
}

impl PartialOrd for Element<'_> {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for Element<'_> {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self.number() {
            Some(number) => number.hash(state),
            None => self.bytes().hash(state),
        }
    }
}

/// The bytes of an element.
#[derive(Debug, Clone, Copy)]
pub enum Text<'a> {
    Borrowed(&'a [u8]),
    /// A buffer, and the length of the text in it.
    Formatted([u8; hex::DIGITS_MAX], u8),
}

impl Deref for Text<'_> {
    type Target = [u8];

    #[inline(always)]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Borrowed(bytes) => bytes,
            Self::Formatted(text, len) => &text[..usize::from(*len)],
        }
    }
}

impl AsRef<[u8]> for Text<'_> {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl<'a> From<Element<'a>> for Cow<'a, [u8]> {
    fn from(element: Element<'a>) -> Self {
        if let Element::Bytes(bytes) = element {
            Self::Borrowed(bytes)
        } else {
            Self::Owned(element.to_vec())
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
