//! An intset: sorted integers, stored as offsets from a base in the smallest width that fits their range.

use crate::value::counted::Counted;
use crate::value::varint::{read_le, width_le};

#[derive(Debug, Clone, Default)]
pub struct Integers {
    /// The base and then the offsets, all little-endian.
    pub(super) offsets: Counted,
    /// Bytes of the base. A base of 0 has none.
    base_width: u8,
    /// Bytes of each offset.
    width: u8,
}

/// The decoded header of an intset.
#[derive(Clone, Copy, Default)]
pub(super) struct View<'a> {
    base: i64,
    width: usize,
    offsets: &'a [u8],
}

impl View<'_> {
    #[inline(always)]
    pub(super) fn get(self, at: usize) -> i64 {
        self.base.wrapping_add_unsigned(read_le(&self.offsets[at * self.width..][..self.width]))
    }
}

impl Integers {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.offsets.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[inline]
    pub(super) fn view(&self) -> View<'_> {
        let (base, offsets) =
            self.offsets.bytes().split_at_checked(self.base_width.into()).unwrap_or_default();
        View { base: read_le(base).cast_signed(), width: self.width.into(), offsets }
    }

    pub(super) fn get(&self, at: usize) -> i64 {
        self.view().get(at)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = i64> {
        let view = self.view();
        (0..self.len()).map(move |at| view.get(at))
    }

    /// A number's index, or its insertion point.
    pub(super) fn find(&self, number: i64) -> Result<usize, usize> {
        let View { base, width, offsets } = self.view();
        let search = match width {
            _ if number < base => return Err(0),
            1 => search::<1>,
            2 => search::<2>,
            3 => search::<3>,
            4 => search::<4>,
            5 => search::<5>,
            6 => search::<6>,
            7 => search::<7>,
            _ => search::<8>,
        };
        search(offsets, number.abs_diff(base))
    }

    /// Adds a number. Returns whether it is new.
    pub(super) fn insert(&mut self, number: i64) -> bool {
        let Err(at) = self.find(number) else { return false };
        let View { base, width, .. } = self.view();
        let offset = number.abs_diff(base);
        if self.is_empty() || number < base || width_le(offset) > width {
            self.rebase(at, number);
        } else {
            let at = usize::from(self.base_width) + at * width;
            self.offsets.splice(at..at, &[&offset.to_le_bytes()[..width]], self.len() + 1);
        }
        true
    }

    pub(super) fn remove_at(&mut self, at: usize) {
        let width = usize::from(self.width);
        let at = usize::from(self.base_width) + at * width;
        self.offsets.splice(at..at + width, &[], self.len() - 1);
    }

    /// Inserts a number that the base and the width cannot represent.
    fn rebase(&mut self, at: usize, number: i64) {
        let (old, len) = (self.view(), self.len());
        *self =
            Self::of(
                len + 1,
                |index| if index == at { number } else { old.get(index - usize::from(index > at)) },
            );
    }

    /// An intset of `len` ascending numbers, at least one.
    pub(super) fn of(len: usize, nth: impl Fn(usize) -> i64) -> Self {
        let (low, high) = (nth(0), nth(len - 1));
        let width = width_le(high.abs_diff(low) | 1);
        // The same room on both sides makes the next rebase rare.
        let room = (u64::MAX >> (64 - 8 * width)) - high.abs_diff(low);
        let base = if low >= 0 && width_le(high.cast_unsigned()) <= width {
            0
        } else {
            low.saturating_sub_unsigned(room / 2)
        };
        let base_width = width_le(base.cast_unsigned());
        let mut bytes = smallvec::SmallVec::<u8, 64>::from(&base.to_le_bytes()[..base_width]);
        (0..len).for_each(|index| {
            bytes.extend_from_slice_copy(&nth(index).abs_diff(base).to_le_bytes()[..width])
        });
        Self { offsets: Counted::of(&[&bytes], len), base_width: base_width as u8, width: width as u8 }
    }
}

fn search<const WIDTH: usize>(offsets: &[u8], offset: u64) -> Result<usize, usize> {
    offsets.as_chunks::<WIDTH>().0.binary_search_by_key(&offset, |kept| read_le(kept))
}
