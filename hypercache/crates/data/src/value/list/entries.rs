//! Packed list entries, which can be read from both ends.
//!
//! The payloads of the compact encoding alternate with *links*. A link is one byte: the XOR of the headers on its two
//! sides, where the header beyond either end is 0. A reader knows the header that it has just passed, so the link gives
//! it the next one in either direction. A long payload has its length at both ends.

use std::ops::Range;

use crate::value::element::Element;
use crate::value::element::compact::{self, Encoded, Raw};
use crate::value::list::{End, exceeds};
use crate::value::varint::read_le;

/// The size of a listpack's header and end marker.
pub const FRAME_BYTES: usize = 7;

/// An element that is about to be stored.
pub struct NewEntry<'a> {
    encoded: Encoded<'a>,
    /// Its size in a listpack.
    pub weight: usize,
}

impl<'a> NewEntry<'a> {
    #[inline(always)]
    pub fn new(element: Element<'a>) -> Self {
        let encoded = Encoded::new(element);
        Self { weight: encoded.raw().listpack_bytes(), encoded }
    }

    #[inline(always)]
    pub fn element(&self) -> Element<'_> {
        self.encoded.raw().element()
    }

    /// Appends the entry to links and payloads, or to an empty buffer.
    #[inline(always)]
    pub fn append_to(&self, bytes: &mut Vec<u8>) {
        // The header, the payload with its length at both ends, and a link.
        bytes.reserve(self.encoded.size() + size_of::<u32>() + 1);
        let (link, header) = (bytes.pop().unwrap_or(0), self.encoded.raw().header);
        let start = bytes.len();
        self.encoded.write(bytes);
        bytes[start] ^= link;
        if let Err(width) = compact::payload_bytes(header) {
            bytes.extend_from_within(start + 1..=start + width);
        }
        bytes.push(header);
    }
}

/// A replacement of bytes, which the owner of the entries carries out.
pub struct Edit<'a> {
    pub range: Range<usize>,
    links: [u8; 2],
    entry: Option<&'a NewEntry<'a>>,
    /// The `len` and the `weight` afterwards.
    pub len: usize,
    pub weight: usize,
}

impl Edit<'_> {
    /// Calls `put` with the new bytes.
    #[inline(always)]
    pub fn with_parts(&self, put: impl FnOnce(&[&[u8]])) {
        let [before, after] = self.links;
        let Some(entry) = self.entry else { return put(&[&[before ^ after]]) };
        let Raw { header, payload } = entry.encoded.raw();
        let (before, after) = (&[before ^ header][..], &[header ^ after][..]);
        let length = &entry.encoded.parts()[0][1..];
        let (short, long) = ([before, payload, after], [before, length, payload, length, after]);
        put(if compact::payload_bytes(header).is_ok() { &short } else { &long });
    }
}

/// A read-only view of entries.
#[derive(Debug, Clone, Copy)]
pub struct Entries<'a> {
    /// Links and payloads. Without entries, there is at most one link.
    pub bytes: &'a [u8],
    /// The number of entries.
    pub len: usize,
    /// The sum of their sizes in a listpack, by which lists are divided as in Redis.
    pub weight: usize,
}

impl<'a> Entries<'a> {
    /// Their size as a listpack.
    #[inline]
    pub fn listpack_bytes(self) -> usize {
        self.weight + FRAME_BYTES
    }

    /// Whether `entry` still fits. `size` is the value of `list-max-listpack-size`.
    #[inline]
    pub fn take(self, entry: &NewEntry<'_>, size: i32) -> bool {
        !exceeds(size, self.listpack_bytes() + entry.weight, self.len + 1)
    }

    /// Whether the entries must be split into several chunks.
    pub fn are_too_large(self, size: i32) -> bool {
        self.len > 1 && exceeds(size, self.listpack_bytes(), self.len)
    }

    /// The indexes of `count` entries at an end.
    #[inline]
    pub fn outer(self, end: End, count: usize) -> Range<usize> {
        end.outer(count, self.len)
    }

    #[inline]
    pub fn iter(self) -> Elements<'a> {
        Elements { rest: self.bytes, before: 0, after: 0, width: 0 }
    }

    /// The elements starting at an index, which may equal `len`.
    #[inline]
    pub fn iter_from(self, number: usize) -> Elements<'a> {
        let mut all = self.iter();
        if number <= self.len / 2 {
            for _ in 0..number {
                all.take_first();
            }
            return all;
        }
        for _ in number..self.len {
            all.take_last();
        }
        Elements::at_link(&self.bytes[all.rest.len() - 1..], all.after)
    }

    /// Plans to replace the entries in an index range with one entry or none.
    #[inline(always)]
    pub fn edit<'e>(self, numbers: Range<usize>, entry: Option<&'e NewEntry<'e>>) -> Edit<'e> {
        let mut at = match numbers.start {
            0 => self.iter(),
            start if start == self.len => Elements::at_link(&self.bytes[self.bytes.len() - 1..], 0),
            start => self.iter_from(start),
        };
        let (start, before) = (self.bytes.len() - at.rest.len(), at.before);
        let mut removed = 0;
        for _ in numbers.clone() {
            removed += at.take_first().listpack_bytes();
        }
        Edit {
            range: start..self.bytes.len() - at.rest.len().saturating_sub(1),
            links: [before, at.rest.first().map_or(0, |link| link ^ at.before)],
            entry,
            len: self.len - numbers.len() + usize::from(entry.is_some()),
            weight: self.weight - removed + entry.map_or(0, |entry| entry.weight),
        }
    }

    /// The ascending indexes of up to `limit` entries that equal `wanted`, starting at `end`.
    pub fn find(self, wanted: Raw<'_>, limit: usize, end: End) -> Vec<usize> {
        let (mut all, is_wanted) = (self.iter(), compact::matcher(wanted));
        if end == End::Left {
            return (0..self.len).filter(|_| is_wanted(all.take_first())).take(limit).collect();
        }
        let mut numbers: Vec<_> =
            (0..self.len).rev().filter(|_| is_wanted(all.take_last())).take(limit).collect();
        numbers.reverse();
        numbers
    }

    /// Copies the entries to `out`, except those with these ascending indexes.
    pub fn without<'o>(self, numbers: &[usize], out: &'o mut Vec<u8>) -> Entries<'o> {
        let (mut at, mut next, mut weight) = (self.iter(), 0, self.weight);
        out.reserve_exact(self.bytes.len());
        out.push(self.bytes[0]);
        for number in numbers {
            let kept = at.rest;
            (next..*number).for_each(|_| _ = at.take_first());
            out.extend_from_slice(&kept[1..=kept.len() - at.rest.len()]);
            weight -= at.take_first().listpack_bytes();
            // The removed header is in both of its links, and cancels out.
            let link = out.len() - 1;
            out[link] ^= at.rest[0];
            next = number + 1;
        }
        out.extend_from_slice(&at.rest[1..]);
        Entries { bytes: out, len: self.len - numbers.len(), weight }
    }
}

/// A double-ended iterator over the elements.
#[derive(Debug, Clone)]
pub struct Elements<'a> {
    /// Begins and ends with a link, unless there is a `width`.
    rest: &'a [u8],
    /// The headers on both sides of `rest`.
    before: u8,
    after: u8,
    /// If not 0, `rest` consists of integers of this many bytes.
    width: u8,
}

impl<'a> Elements<'a> {
    #[inline(always)]
    pub fn of_integers(rest: &'a [u8], width: u8) -> Self {
        Self { rest, before: 0, after: 0, width }
    }

    /// The elements up to the end, from a link that precedes `header`.
    #[inline(always)]
    fn at_link(rest: &'a [u8], header: u8) -> Self {
        Self { rest, before: rest[0] ^ header, after: 0, width: 0 }
    }

    #[inline(always)]
    fn take_first(&mut self) -> Raw<'a> {
        let (header, rest) = (self.rest[0] ^ self.before, &self.rest[1..]);
        let payload;
        (payload, self.rest) = match compact::payload_bytes(header) {
            Ok(len) => rest.split_at(len),
            Err(width) => {
                std::hint::cold_path();
                let (payload, rest) = rest[width..].split_at(read_le(&rest[..width]) as usize);
                (payload, &rest[width..])
            }
        };
        self.before = header;
        Raw { header, payload }
    }

    #[inline(always)]
    fn take_last(&mut self) -> Raw<'a> {
        let end = self.rest.len() - 1;
        let (header, rest) = (self.rest[end] ^ self.after, &self.rest[..end]);
        let payload;
        (self.rest, payload) = match compact::payload_bytes(header) {
            Ok(len) => rest.split_at(end - len),
            Err(width) => {
                std::hint::cold_path();
                let start = end - width - read_le(&rest[end - width..]) as usize;
                (&rest[..start - width], &rest[start..end - width])
            }
        };
        self.after = header;
        Raw { header, payload }
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<Element<'a>> {
        if self.width > 0 {
            return self.rest.split_off(..self.width.into()).map(integer);
        }
        if self.rest.len() > 1 { Some(self.take_first().element()) } else { None }
    }
}

impl DoubleEndedIterator for Elements<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.width > 0 {
            return self.rest.split_off(self.rest.len().checked_sub(self.width.into())?..).map(integer);
        }
        if self.rest.len() > 1 { Some(self.take_last().element()) } else { None }
    }
}

#[inline(always)]
fn integer(bytes: &[u8]) -> Element<'_> {
    Element::Int(read_le(bytes).cast_signed())
}
