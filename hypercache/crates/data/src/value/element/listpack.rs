//! Redis's listpack entry format. Files use it, and its sizes decide the encodings of lists and the blocks of streams.
//!
//! An entry is an encoding byte, the string or integer, and a trailing length for reverse traversal
//! (<https://github.com/antirez/listpack/blob/master/listpack.md>).

use crate::value::element::{Element, compact};
use crate::value::varint;

const SHORT_TEXT: u8 = 0x80;
const INT_13: u8 = 0xc0;
const TEXT_12: u8 = 0xe0;
const TEXT_32: u8 = 0xf0;
const INT_16: u8 = 0xf1;
const INT_24: u8 = 0xf2;
const INT_32: u8 = 0xf3;
const INT_64: u8 = 0xf4;

/// `transcode` converts an entry of up to this size with one fixed-size copy.
const SMALL_ENTRY_BYTES: usize = 32;

impl Element<'_> {
    /// The size of the entry that `write` appends.
    #[inline]
    pub fn listpack_bytes(self) -> usize {
        let length = match self {
            Self::Int(number) => write_number(&mut |_| {}, number),
            _ => write_length(&mut |_| {}, self.text_len()) + self.text_len(),
        };
        length + if length < 0x80 { 1 } else { varint::width(length) }
    }

    /// Appends the encoded entry to `entries`.
    #[inline(always)]
    pub fn write(self, entries: &mut Vec<u8>) {
        match self {
            Self::Int(number @ 0..=127) => entries.extend_from_slice(&[number as u8, 1]),
            Self::Bytes(bytes) if bytes.len() < 0x40 => {
                entries.push(SHORT_TEXT | bytes.len() as u8);
                entries.extend_from_slice(bytes);
                entries.push(1 + bytes.len() as u8);
            }
            _ => self.write_any(entries),
        }
    }

    fn write_any(self, entries: &mut Vec<u8>) {
        let mut put = |bytes: &[u8]| entries.extend_from_slice(bytes);
        let length = match self {
            Self::Int(number) => write_number(&mut put, number),
            _ => {
                let bytes = &*self.bytes();
                let head = write_length(&mut put, bytes.len());
                put(bytes);
                head + bytes.len()
            }
        };
        if length < 0x80 {
            return put(&[length as u8]);
        }
        let groups = varint::width(length);
        for group in (0..groups).rev() {
            let more = if group + 1 == groups { 0 } else { 0x80 };
            put(&[(length >> (7 * group)) as u8 & 0x7f | more]);
        }
    }
}

/// Consumes the first element in the `compact` encoding, and appends its entry to `entries`.
#[inline(always)]
pub(in crate::value) fn transcode(rest: &mut &[u8], entries: &mut Vec<u8>) {
    // Both encodings of a short text are a byte with its length, and then the text.
    if let Some(chunk @ &[length, ..]) = rest.first_chunk::<SMALL_ENTRY_BYTES>()
        && usize::from(length) + 2 <= SMALL_ENTRY_BYTES
    {
        let (start, end) = (entries.len(), 1 + usize::from(length));
        entries.extend_from_slice(chunk);
        let entry = &mut entries[start..];
        (entry[0], entry[end]) = (SHORT_TEXT | length, 1 + length);
        entries.truncate(start + end + 1);
        *rest = &rest[end..];
    } else {
        compact::take(rest).element().write(entries);
    }
}

/// Writes `bytes` and returns their length.
#[inline(always)]
fn counted<const N: usize>(put: &mut impl FnMut(&[u8]), bytes: [u8; N]) -> usize {
    put(&bytes);
    N
}

#[inline(always)]
fn write_number(put: &mut impl FnMut(&[u8]), number: i64) -> usize {
    let low = number.to_le_bytes();
    match number {
        0..=127 => counted(put, [low[0]]),
        -4096..=4095 => counted(put, [INT_13 | low[1] & 0x1f, low[0]]),
        -0x8000..=0x7fff => counted(put, [INT_16, low[0], low[1]]),
        -0x80_0000..=0x7f_ffff => counted(put, [INT_24, low[0], low[1], low[2]]),
        -0x8000_0000..=0x7fff_ffff => counted(put, [INT_32, low[0], low[1], low[2], low[3]]),
        _ => counted(put, [INT_64]) + counted(put, low),
    }
}

#[inline(always)]
fn write_length(put: &mut impl FnMut(&[u8]), length: usize) -> usize {
    match length {
        0..0x40 => counted(put, [SHORT_TEXT | length as u8]),
        0x40..0x1000 => counted(put, [TEXT_12 | (length >> 8) as u8, length as u8]),
        _ => {
            let length = u32::try_from(length).expect("an argument is shorter than 4 GiB");
            counted(put, [TEXT_32]) + counted(put, length.to_le_bytes())
        }
    }
}

/// Decodes the first entry of untrusted input, and returns it with its size. Returns `None` unless the entry,
/// including its trailing length, is complete and valid.
#[inline(always)]
pub fn checked_first(bytes: &[u8]) -> Option<(Element<'_>, usize)> {
    let number = |width: usize| Some((Element::Int(compact::read_signed(bytes.get(1..=width)?)), 1 + width));
    let text =
        |head: usize, length: usize| Some((Element::Bytes(bytes.get(head..)?.get(..length)?), head + length));
    let (element, length) = match *bytes.first()? {
        mark @ 0..SHORT_TEXT => (Element::Int(mark.into()), 1),
        mark @ SHORT_TEXT..INT_13 => text(1, usize::from(mark & 0x3f))?,
        mark @ INT_13..TEXT_12 => {
            let bits = u16::from(mark & 0x1f) << 8 | u16::from(*bytes.get(1)?);
            (Element::Int(i64::from((bits << 3).cast_signed() >> 3)), 2)
        }
        mark @ TEXT_12..TEXT_32 => text(2, usize::from(mark & 0x0f) << 8 | usize::from(*bytes.get(1)?))?,
        TEXT_32 => text(5, u32::from_le_bytes(*bytes.get(1..)?.first_chunk()?) as usize)?,
        INT_16 => number(2)?,
        INT_24 => number(3)?,
        INT_32 => number(4)?,
        INT_64 => number(8)?,
        _ => return None,
    };
    if length < 0x80 {
        return (usize::from(*bytes.get(length)?) == length).then_some((element, length + 1));
    }
    let end = length + varint::width(length);
    let back = bytes.get(length..end)?;
    let declared = back.iter().fold(0, |declared, byte| declared << 7 | usize::from(byte & 0x7f));
    let marked = back.iter().enumerate().all(|(at, byte)| (byte & 0x80 != 0) == (at > 0));
    (declared == length && marked).then_some((element, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transcoding_gives_the_entry_of_every_kind_of_element() {
        let others = ["0", "-1", "70000", "0123456789abcdef", "123e4567-e89b-12d3-a456-426614174000"];
        for text in (0..300).map(|len| "x".repeat(len)).chain(others.map(str::to_owned)) {
            for following in 0..=SMALL_ENTRY_BYTES {
                let (mut encoded, mut entries, mut expected) = (Vec::new(), vec![7], vec![7]);
                compact::Encoded::of(text.as_bytes()).write(&mut encoded);
                encoded.resize(encoded.len() + following, 0xee);
                let mut rest = &encoded[..];
                transcode(&mut rest, &mut entries);
                Element::new(text.as_bytes()).write(&mut expected);
                assert_eq!((entries, rest.len()), (expected, following), "{text}");
            }
        }
    }

    #[test]
    fn entries_have_listpack_sizes_and_round_trip() {
        let texts = [0, 1, 63, 64, 126, 127, 4095, 4096, 20_000, 3_000_000].map(|len| vec![b'x'; len]);
        let numbers = [
            (0, 2),
            (127, 2),
            (128, 3),
            (-1, 3),
            (4095, 3),
            (-4096, 3),
            (4096, 4),
            (-4097, 4),
            (-32_768, 4),
            (32_768, 5),
            (-8_388_608, 5),
            (8_388_608, 6),
            (-2_147_483_648, 6),
            (2_147_483_648, 10),
            (i64::MIN, 10),
            (i64::MAX, 10),
        ];
        let text_lengths = [2, 3, 65, 67, 130, 131, 4099, 4103, 20_008, 3_000_009];
        let cases = texts.iter().zip(text_lengths).map(|(text, length)| (Element::new(text), length));
        let cases = cases.chain(numbers.map(|(number, length)| (Element::Int(number), length)));

        for (element, length) in cases {
            let mut entry = Vec::new();
            element.write(&mut entry);
            assert_eq!((entry.len(), element.listpack_bytes()), (length, length));
            assert_eq!(checked_first(&entry), Some((element, length)));
            for cut in [0, 1, length / 2, length - 1] {
                assert_eq!(checked_first(&entry[..cut]), None, "{length} cut at {cut}");
            }
            let mut damaged = entry.clone();
            *damaged.last_mut().unwrap() ^= 1;
            assert_eq!(checked_first(&damaged), None, "{length} damaged");
        }
    }
}
