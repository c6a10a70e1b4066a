//! The encoding of elements in memory, which all collections share: a header byte and a payload. It is never stored
//! or sent. Each byte string has exactly one encoding, so a lookup compares encodings.
//!
//! | Header | Payload |
//! | --- | --- |
//! | `00` to `4f` | That many bytes |
//! | `50` to `6f` | Up to 32 bytes of packed hexadecimal digits |
//! | `70` to `77` | A signed integer of 1 to 8 bytes |
//! | `78` | A UUID of 16 bytes |
//! | `79` | A hash field's deadline of 8 bytes, which precedes its value |
//! | `7a` to `7c` | Any bytes, after their length in 1, 2 or 4 bytes |
//! | `80` to `ff` | An integer below 2^60. The header has the payload's length, and the integer's lowest 4 bits. |

use crate::value::counted;
use crate::value::element::{Element, hex};
use crate::value::equality::same_bytes;
use crate::value::varint::{read_le, width_le};

const HEX: u8 = 0x50;
const SIGNED: u8 = 0x70;
const UUID: u8 = 0x78;
pub const DEADLINE: u8 = 0x79;
const LONG: u8 = 0x7a;
const UNSIGNED: u8 = 0x80;

/// In `PAYLOAD_BYTES`: the length follows the header.
const VARIABLE: u8 = u8::MAX;

static PAYLOAD_BYTES: [u8; 256] = {
    let (mut table, mut at) = ([0; 256], 0);
    while at < table.len() {
        table[at] = match at as u8 {
            header @ ..HEX => header,
            header @ HEX..SIGNED => header - HEX + 1,
            header @ SIGNED..UUID => header - SIGNED + 1,
            UUID => 16,
            DEADLINE => 8,
            LONG..UNSIGNED => VARIABLE,
            header => header >> 4 & 7,
        };
        at += 1;
    }
    table
};

/// The length of the payload if the header determines it. Otherwise the error is the width of the length.
#[inline(always)]
pub fn payload_bytes(header: u8) -> Result<usize, usize> {
    match PAYLOAD_BYTES[usize::from(header)] {
        VARIABLE => Err(1 << (header - LONG)),
        len => Ok(len.into()),
    }
}

/// A view of an encoded element.
#[derive(Debug, Clone, Copy)]
pub struct Raw<'a> {
    pub header: u8,
    pub payload: &'a [u8],
}

impl PartialEq for Raw<'_> {
    #[inline(always)]
    fn eq(&self, other: &Self) -> bool {
        self.header == other.header
            && match (self.payload, other.payload) {
                ([], []) => true,
                ([left], [right]) => left == right,
                (left, right) => same_bytes(left, right),
            }
    }
}

impl<'a> Raw<'a> {
    #[inline(always)]
    pub fn element(self) -> Element<'a> {
        let Self { header, payload } = self;
        match header {
            ..HEX => Element::Bytes(payload),
            UNSIGNED.. => Element::Int((read_le(payload) << 4 | u64::from(header & 0xf)).cast_signed()),
            _ => self.uncommon_element(),
        }
    }

    /// See `Element::listpack_bytes`.
    #[inline(always)]
    pub fn listpack_bytes(self) -> usize {
        if self.header < 0x40 { 2 + self.payload.len() } else { self.element().listpack_bytes() }
    }

    #[inline]
    fn uncommon_element(self) -> Element<'a> {
        match (self.header, self.payload.first_chunk()) {
            (UUID, Some(packed)) => Element::Uuid(packed),
            (HEX..SIGNED, _) => Element::Hex(self.payload),
            (SIGNED..UUID, _) => Element::Int(read_signed(self.payload)),
            _ => Element::Bytes(self.payload),
        }
    }
}

/// Reads a little-endian integer of 1 to 8 bytes.
#[inline(always)]
pub fn read_signed(bytes: &[u8]) -> i64 {
    let spare = 64 - 8 * bytes.len();
    (read_le(bytes) << spare).cast_signed() >> spare
}

/// The bytes that `read_signed` needs for `number`.
#[inline]
pub fn signed_width(number: i64) -> usize {
    width_le((number ^ number >> 63).cast_unsigned() << 1 | 1)
}

/// Consumes the first element.
#[inline(always)]
pub fn take<'a>(rest: &mut &'a [u8]) -> Raw<'a> {
    let (header, after) = (rest[0], &rest[1..]);
    let payload;
    (payload, *rest) = match payload_bytes(header) {
        Ok(len) => after.split_at(len),
        Err(width) => {
            std::hint::cold_path();
            after[width..].split_at(read_le(&after[..width]) as usize)
        }
    };
    Raw { header, payload }
}

/// The bytes after the first `count` elements.
#[inline(always)]
pub fn skip(mut bytes: &[u8], count: usize) -> &[u8] {
    for _ in 0..count {
        take(&mut bytes);
    }
    bytes
}

/// The elements in `bytes`.
#[inline]
pub fn iter(mut bytes: &[u8]) -> impl Iterator<Item = Raw<'_>> {
    std::iter::from_fn(move || (!bytes.is_empty()).then(|| take(&mut bytes)))
}

/// The encodings of `elements`.
pub fn concat<'a>(elements: impl ExactSizeIterator<Item = Element<'a>>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(16 * elements.len());
    elements.for_each(|element| Encoded::new(element).write(&mut bytes));
    bytes
}

/// The index of the first element that equals `wanted`.
pub fn position(bytes: &[u8], wanted: Raw<'_>) -> Option<usize> {
    iter(bytes).position(matcher(wanted))
}

/// Tests for equality with `wanted`, for a linear search.
#[inline(always)]
pub fn matcher(wanted: Raw<'_>) -> impl Fn(Raw<'_>) -> bool {
    // Names and IDs often differ only at their end.
    let last = wanted.payload.last().copied().unwrap_or(0);
    #[inline(always)]
    move |raw| {
        raw.header == wanted.header && raw.payload.last().is_none_or(|byte| *byte == last) && raw == wanted
    }
}

/// The byte range of the element at an index.
#[inline]
pub fn extent(bytes: &[u8], number: usize) -> std::ops::Range<usize> {
    let from = skip(bytes, number);
    bytes.len() - from.len()..bytes.len() - skip(from, 1).len()
}

/// The encoding of one element. It borrows text instead of copying it.
#[derive(Debug)]
pub struct Encoded<'a> {
    /// The header, then a computed payload or the length of `text`.
    head: [u8; 1 + hex::BYTES_MAX],
    used: u8,
    text: &'a [u8],
}

impl<'a> Encoded<'a> {
    #[inline(always)]
    pub fn new(element: Element<'a>) -> Self {
        match element {
            Element::Bytes(bytes) => Self::of(bytes),
            Element::Int(number) => Self::integer(number),
            Element::Hex(packed) => Self::with(HEX + packed.len() as u8 - 1, 0, 0, packed),
            Element::Uuid(packed) => Self::with(UUID, 0, 0, packed),
        }
    }

    #[inline(always)]
    pub fn of(bytes: &'a [u8]) -> Self {
        if matches!(bytes, [b'-'..=b'9', ..]) || hex::may_pack(bytes) {
            Self::packed(bytes)
        } else {
            Self::text(bytes)
        }
    }

    #[inline(never)]
    fn packed(bytes: &'a [u8]) -> Self {
        if let Element::Int(number) = Element::new(bytes) {
            return Self::integer(number);
        }
        let (mut head, len) = ([UUID; _], (bytes.len() / 2) as u8);
        if hex::pack_uuid(bytes, &mut head[1..]) {
            Self { head, used: 17, text: &[] }
        } else if hex::may_pack(bytes) && hex::pack(bytes, &mut head[1..]) {
            head[0] = HEX + len - 1;
            Self { head, used: 1 + len, text: &[] }
        } else {
            Self::text(bytes)
        }
    }

    #[inline(always)]
    fn text(bytes: &'a [u8]) -> Self {
        let (header, width) = match u32::try_from(bytes.len()).expect("an argument is shorter than 4 GiB") {
            len if len < HEX.into() => (len as u8, 0),
            ..0x100 => (LONG, 1),
            0x100..0x1_0000 => (LONG + 1, 2),
            _ => (LONG + 2, 4),
        };
        Self::with(header, bytes.len() as u64, width, bytes)
    }

    #[inline]
    pub fn integer(number: i64) -> Self {
        let bits = number.cast_unsigned();
        if bits < 1 << 60 {
            let width = width_le(bits >> 4);
            Self::with(UNSIGNED | (width as u8) << 4 | bits as u8 & 0xf, bits >> 4, width, &[])
        } else {
            let width = signed_width(number);
            Self::with(SIGNED + width as u8 - 1, bits, width, &[])
        }
    }

    #[inline(always)]
    fn with(header: u8, bits: u64, width: usize, text: &'a [u8]) -> Self {
        let mut head = [0; _];
        head[0] = header;
        head[1..9].copy_from_slice(&bits.to_le_bytes());
        Self { head, used: 1 + width as u8, text }
    }

    /// The encoding is their concatenation. The first begins with the header.
    #[inline(always)]
    pub fn parts(&self) -> [&[u8]; 2] {
        [&self.head[..self.used.into()], self.text]
    }

    #[inline(always)]
    pub fn size(&self) -> usize {
        usize::from(self.used) + self.text.len()
    }

    #[inline(always)]
    pub fn raw(&self) -> Raw<'_> {
        Raw {
            header: self.head[0],
            payload: if self.text.is_empty() { &self.head[1..self.used.into()] } else { self.text },
        }
    }

    /// Appends the encoding to `out`.
    #[inline(always)]
    pub fn write(&self, out: &mut Vec<u8>) {
        match self.used {
            1 => out.push(self.head[0]),
            used => counted::append(out, &self.head, used.into()),
        }
        if !self.text.is_empty() {
            out.extend_from_slice(self.text);
        }
    }
}
