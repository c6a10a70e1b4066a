//! Listpack framing: a 4-byte length, a 2-byte entry count, the entries, and an end marker
//! (<https://github.com/antirez/listpack/blob/master/listpack.md>).

use crate::rdb::Malformed;
use crate::value::element::Element;
use crate::value::element::listpack as entry;

const HEADER_BYTES: usize = 6;
const END: u8 = 0xff;
/// The count stored for this many entries or more.
const UNCOUNTED: u16 = u16::MAX;

const DAMAGED: Malformed = Malformed("corrupt listpack");

/// Validates the header and end marker. Returns the bytes between them, and the entry count if it is stored.
pub fn open(bytes: &[u8]) -> Result<(&[u8], Option<usize>), Malformed> {
    let (length, rest) = bytes.split_first_chunk().ok_or(DAMAGED)?;
    let (declared, rest) = rest.split_first_chunk().ok_or(DAMAGED)?;
    let (end, entries) = rest.split_last().ok_or(DAMAGED)?;
    if usize::try_from(u32::from_le_bytes(*length)) != Ok(bytes.len()) || *end != END {
        return Err(DAMAGED);
    }
    let declared = u16::from_le_bytes(*declared);
    Ok((entries, (declared != UNCOUNTED).then_some(declared.into())))
}

/// Validates and visits each element. The listpack as a whole is known to be valid only after the last.
pub fn visit<'a>(
    bytes: &'a [u8],
    mut visit: impl FnMut(Element<'a>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    let (mut rest, declared) = open(bytes)?;
    let mut count = 0_usize;
    while !rest.is_empty() {
        let (element, width) = entry::checked_first(rest).ok_or(DAMAGED)?;
        visit(element)?;
        count += 1;
        rest = &rest[width..];
    }
    if declared.is_none_or(|declared| declared == count) { Ok(()) } else { Err(DAMAGED) }
}

/// Encodes elements as a listpack. `bytes` is a capacity hint.
pub fn write<'a>(elements: impl Iterator<Item = Element<'a>>, bytes: usize) -> Vec<u8> {
    let mut listpack = Listpack::with_room(bytes);
    elements.for_each(|element| listpack.push(element));
    listpack.finish()
}

/// A listpack builder.
pub struct Listpack {
    written: Vec<u8>,
    count: usize,
}

impl Listpack {
    /// Creates an empty listpack. `bytes` is a capacity hint.
    pub fn with_room(bytes: usize) -> Self {
        let mut written = Vec::with_capacity(bytes);
        written.resize(HEADER_BYTES, 0);
        Self { written, count: 0 }
    }

    /// Adds an element.
    #[inline(always)]
    pub fn push(&mut self, element: Element<'_>) {
        element.write(&mut self.written);
        self.count += 1;
    }

    /// Adds the `count` entries that `write` appends.
    pub fn push_entries(&mut self, count: usize, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.written);
        self.count += count;
    }

    /// The bytes of the finished listpack.
    pub fn finish(self) -> Vec<u8> {
        let Self { mut written, count } = self;
        written.push(END);
        let length = u32::try_from(written.len()).expect("collections that are kept packed are small");
        written[..4].copy_from_slice(&length.to_le_bytes());
        written[4..6].copy_from_slice(&u16::try_from(count).unwrap_or(UNCOUNTED).to_le_bytes());
        written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<Vec<Element<'_>>, Malformed> {
        let mut elements = Vec::new();
        visit(bytes, |element| {
            elements.push(element);
            Ok(())
        })?;
        Ok(elements)
    }

    #[test]
    fn a_known_listpack_is_read_and_written() {
        let bytes = b"\x0d\0\0\0\x02\0\x01\x01\x82hi\x03\xff";
        let elements = [Element::Int(1), Element::Bytes(b"hi")];
        assert_eq!(read(bytes).unwrap(), elements);
        assert_eq!(write(elements.into_iter(), 0), bytes);
        assert_eq!(read(b"\x07\0\0\0\0\0\xff").unwrap(), []);
    }

    #[test]
    fn inconsistent_listpacks_are_refused() {
        for bytes in [
            &b""[..],
            b"\x06\0\0\0\0\0",
            b"\x07\0\0\0\0\0\xfe",
            b"\x08\0\0\0\0\0\xff",
            b"\x09\0\0\0\x02\0\x01\x01\xff",
            b"\x09\0\0\0\x01\0\x01\x02\xff",
            b"\x0b\0\0\0\x01\0\x83hi\x03\xff",
        ] {
            assert_eq!(read(bytes), Err(DAMAGED), "{bytes:?}");
        }
        assert_eq!(read(b"\x09\0\0\0\xff\xff\x01\x01\xff").unwrap(), [Element::Int(1)]);
    }
}
