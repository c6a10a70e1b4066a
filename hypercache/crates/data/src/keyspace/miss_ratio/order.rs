//! Objects in the order of their last use, with the bytes of those used after each: a Fenwick tree (Fenwick 1994) over places
//! that are given out in ascending order. When few are left, those still in use close ranks, some for each place that is given out:
//! a request waits meanwhile.

use std::ops::Range;

/// Places that there are at first.
const PLACES_MIN: usize = 64;
/// Ranks begin to close when one of so many places is left.
const RESERVE: usize = 8;
/// Places that are looked at for each that is given out meanwhile: the end is reached before the reserve is used up.
const STEP: usize = 2 * RESERVE;

/// The order.
#[derive(Debug)]
pub(super) struct Order {
    /// Whose each place is, the longest unused first; none: its object has moved on or is gone.
    owners: Vec<Option<u64>>,
    /// The tree over the bytes at each place, counted from 1. Sums wrap while one is changed.
    sums: Vec<u64>,
    total: u64,
    /// While ranks close: the free places between those that have moved up and those that have yet to.
    gap: Option<Range<usize>>,
}

impl Order {
    pub(super) fn new() -> Self {
        Self { owners: Vec::new(), sums: vec![0; PLACES_MIN + 1], total: 0, gap: None }
    }

    /// Bytes that it takes itself.
    pub(super) fn held_bytes(&self) -> usize {
        self.owners.capacity() * size_of::<Option<u64>>() + self.sums.capacity() * size_of::<u64>()
    }

    /// Bytes of all objects.
    pub(super) fn total(&self) -> u64 {
        self.total
    }

    /// Gives the last place to `owner`; to be called after `make_room`.
    pub(super) fn push(&mut self, owner: u64, bytes: u64) -> usize {
        assert!(self.owners.len() < self.places(), "whoever adds has made room");
        let place = self.owners.len();
        self.owners.push(Some(owner));
        self.add(place, bytes);
        place
    }

    /// Frees a place that holds so many bytes.
    pub(super) fn remove(&mut self, place: usize, bytes: u64) {
        self.owners[place] = None;
        self.add(place, bytes.wrapping_neg());
    }

    /// Bytes of the objects used after the one at `place`.
    pub(super) fn after(&self, place: usize) -> u64 {
        let (mut at, mut upto) = (place + 1, 0_u64);
        while at > 0 {
            upto = upto.wrapping_add(self.sums[at]);
            at &= at - 1;
        }
        self.total.wrapping_sub(upto)
    }

    /// Those that own a place, the longest unused first.
    pub(super) fn oldest_first(&self) -> impl Iterator<Item = u64> {
        self.owners.iter().copied().flatten()
    }

    /// Sees to it that there is a place for the next object. `moved` is told of each that gets another place for that, at most `STEP`, and says
    /// how many bytes it has.
    pub(super) fn make_room(&mut self, mut moved: impl FnMut(u64, usize) -> u64) {
        let is_short = self.places() - self.owners.len() <= self.places() / RESERVE;
        let Some(mut gap) = self.gap.take().or(is_short.then_some(0..0)) else { return };
        for from in gap.end..self.owners.len().min(gap.end + STEP) {
            gap.end += 1;
            let Some(owner) = self.owners[from].take() else { continue };
            self.owners[gap.start] = Some(owner);
            self.shift(from, gap.start, moved(owner, gap.start));
            gap.start += 1;
        }
        if gap.end < self.owners.len() {
            self.gap = Some(gap);
            return;
        }
        self.owners.truncate(gap.start);
        // Twice as many at most. Of the sums that come with them only the last covers places that are in use.
        let places = (gap.start + gap.start / 2).next_power_of_two().max(PLACES_MIN);
        self.sums.reserve_exact((places + 1).saturating_sub(self.sums.len()));
        self.sums.resize(places + 1, 0);
        self.sums.shrink_to_fit();
        self.sums[places] = self.total;
    }

    /// How many there are: a power of two.
    fn places(&self) -> usize {
        self.sums.len() - 1
    }

    /// Counts bytes at another place. Sums that cover both stay as they are.
    fn shift(&mut self, from: usize, to: usize, bytes: u64) {
        let (mut from, mut to) = (from + 1, to + 1);
        while from != to {
            let (at, bytes) = if from < to { (&mut from, bytes.wrapping_neg()) } else { (&mut to, bytes) };
            self.sums[*at] = self.sums[*at].wrapping_add(bytes);
            *at += *at & at.wrapping_neg();
        }
    }

    fn add(&mut self, place: usize, bytes: u64) {
        self.total = self.total.wrapping_add(bytes);
        let mut at = place + 1;
        while at < self.sums.len() {
            self.sums[at] = self.sums[at].wrapping_add(bytes);
            at += at & at.wrapping_neg();
        }
    }
}
