//! A small list of non-negative integers, such as IDs or timestamps. All have one width, so none needs a header.

use std::ops::Range;

use crate::value::counted::Counted;
use crate::value::element::Element;
use crate::value::list::entries::{Elements, Entries, FRAME_BYTES, NewEntry};
use crate::value::list::small::Small;
use crate::value::list::{End, exceeds};
use crate::value::varint::{read_le, width_le};

#[derive(Debug, Clone)]
pub(super) struct Integers {
    /// Little-endian.
    pub(super) bytes: Counted,
    /// See `Entries::weight`. As bytes, it needs no padding.
    weight: [u8; 2],
    width: u8,
}

impl Integers {
    pub(super) fn new() -> Self {
        Self { bytes: Counted::default(), weight: [0; 2], width: 1 }
    }

    /// Returns `None` unless the entries are such integers, and take no more space in this form.
    pub(super) fn of(entries: Entries<'_>) -> Option<Self> {
        let numbers = entries.iter().map(|element| u64::try_from(element.number()?).ok());
        let width = width_le(numbers.clone().try_fold(1, |bits, number| Some(bits | number?))?);
        let weight =
            u16::try_from(entries.weight).ok().filter(|_| entries.len * width <= entries.bytes.len())?;
        let mut bytes = Vec::with_capacity(entries.len * width);
        numbers.flatten().for_each(|number| bytes.extend_from_slice(&number.to_le_bytes()[..width]));
        Some(Self {
            bytes: Counted::of(&[&bytes], entries.len),
            weight: weight.to_ne_bytes(),
            width: width as u8,
        })
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    pub(super) fn listpack_bytes(&self) -> usize {
        self.weight_without(0..0) + FRAME_BYTES
    }

    /// The elements starting at an index, which may equal `len`.
    #[inline]
    pub(super) fn iter_from(&self, index: usize) -> Elements<'_> {
        Elements::of_integers(&self.bytes.bytes()[index * usize::from(self.width)..], self.width)
    }

    /// Replaces an index range with `entry`. Returns false and changes nothing if the list needs another form: `entry`
    /// is no such integer, the list would exceed `size`, or it would be larger than a listpack.
    #[inline]
    pub(super) fn try_put(&mut self, range: Range<usize>, entry: &NewEntry<'_>, size: i32) -> bool {
        let Element::Int(integer @ 0..) = entry.element() else { return false };
        let width = width_le(integer.cast_unsigned()).max(self.width.into());
        let (len, weight) = (self.len() - range.len() + 1, self.weight_without(range.clone()) + entry.weight);
        if exceeds(size, weight + FRAME_BYTES, len) || len * width > weight {
            return false;
        }
        if width > self.width.into() {
            self.widen(width);
        }
        self.splice(range, &integer.to_le_bytes()[..width], len, weight);
        true
    }

    pub(super) fn remove(&mut self, range: Range<usize>) {
        self.splice(range.clone(), &[], self.len() - range.len(), self.weight_without(range));
    }

    /// See `List::remove_equal`.
    pub(super) fn remove_equal(&mut self, wanted: Element<'_>, limit: usize, end: End) -> usize {
        let Element::Int(integer) = wanted else { return 0 };
        let is_wanted = |bytes: &[u8]| read_le(bytes).cast_signed() == integer;
        let found = self.each().filter(|bytes| is_wanted(bytes)).count();
        let count = found.min(limit);
        if count > 0 {
            let removed = if end == End::Left { 0..count } else { found - count..found };
            let (mut kept, mut seen) = (Vec::with_capacity(self.bytes.bytes().len()), 0);
            for bytes in self.each() {
                if !is_wanted(bytes) || !removed.contains(&seen) {
                    kept.extend_from_slice(bytes);
                }
                seen += usize::from(is_wanted(bytes));
            }
            let weight = self.weight_without(0..0) - count * wanted.listpack_bytes();
            self.splice(0..self.len(), &kept, self.len() - count, weight);
        }
        count
    }

    /// The same list in the form that holds any element.
    pub(super) fn to_small(&self) -> Small {
        let mut small = Small::default();
        for (index, element) in self.iter_from(0).enumerate() {
            small.splice(index..index, Some(&NewEntry::new(element)));
        }
        small
    }

    fn each(&self) -> impl Iterator<Item = &[u8]> {
        self.bytes.bytes().chunks_exact(self.width.into())
    }

    #[inline(always)]
    fn weight_without(&self, range: Range<usize>) -> usize {
        let weight = usize::from(u16::from_ne_bytes(self.weight));
        if range.is_empty() {
            return weight;
        }
        weight - self.iter_from(range.start).take(range.len()).map(Element::listpack_bytes).sum::<usize>()
    }

    fn widen(&mut self, width: usize) {
        let mut wider = Vec::with_capacity(self.len() * width);
        self.each().for_each(|bytes| wider.extend_from_slice(&read_le(bytes).to_le_bytes()[..width]));
        (self.bytes, self.width) = (Counted::of(&[&wider], self.len()), width as u8);
    }

    /// `len` and `weight` are those of the result.
    #[inline]
    fn splice(&mut self, range: Range<usize>, bytes: &[u8], len: usize, weight: usize) {
        let width = usize::from(self.width);
        self.bytes.splice(range.start * width..range.end * width, &[bytes], len);
        self.weight = u16::try_from(weight).expect("a listpack has at most 64 KiB").to_ne_bytes();
    }
}
