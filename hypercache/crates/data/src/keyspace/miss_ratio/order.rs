//! Orders objects by last use and sums the bytes used after each.
//!
//! This is a Fenwick tree (Fenwick 1994) over positions assigned in ascending order. When few are free, the
//! occupied positions are compacted. Compaction is incremental because it runs on the request path.

use std::ops::Range;

/// Initial number of positions.
const PLACES_MIN: usize = 64;
/// Compaction starts when `1 / RESERVE` of the positions are left.
const RESERVE: usize = 8;
/// Positions compacted per insertion: enough to finish before the reserve runs out.
const STEP: usize = 2 * RESERVE;

/// The number of an object.
pub(super) type Owner = u16;

#[derive(Debug)]
pub(super) struct Order {
    /// The object at each position, least recently used first. `None` if it was moved or removed.
    owners: Vec<Option<Owner>>,
    /// The 1-based Fenwick tree of bytes per position. Updates use wrapping arithmetic.
    sums: Vec<u64>,
    /// Bytes of all objects.
    pub(super) total: u64,
    /// During compaction, the free range between the compacted positions and the rest.
    gap: Option<Range<usize>>,
}

impl Default for Order {
    fn default() -> Self {
        Self { owners: Vec::new(), sums: vec![0; PLACES_MIN + 1], total: 0, gap: None }
    }
}

impl Order {
    /// The structure's own memory usage.
    pub(super) fn held_bytes(&self) -> usize {
        self.owners.capacity() * size_of::<Option<Owner>>() + self.sums.capacity() * size_of::<u64>()
    }

    /// Appends `owner`. Call `make_room` first.
    pub(super) fn push(&mut self, owner: Owner, bytes: u64) -> usize {
        assert!(self.owners.len() < self.places(), "whoever adds has made room");
        let place = self.owners.len();
        self.owners.push(Some(owner));
        self.add(place, bytes);
        place
    }

    pub(super) fn set_owner(&mut self, place: usize, owner: Owner) {
        self.owners[place] = Some(owner);
    }

    /// Frees a position whose object has size `bytes`.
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

    pub(super) fn oldest_first(&self) -> impl Iterator<Item = Owner> {
        self.owners.iter().copied().flatten()
    }

    /// Ensures a free position for the next object. Calls `moved` for each object that moves, at most `STEP`
    /// times; it must return the object's size.
    pub(super) fn make_room(&mut self, mut moved: impl FnMut(Owner, usize) -> u64) {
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
        // The tree at most doubles. Of the new sums, only the last covers occupied positions.
        let places = (gap.start + gap.start / 2).next_power_of_two().max(PLACES_MIN);
        self.sums.reserve_exact((places + 1).saturating_sub(self.sums.len()));
        self.sums.resize(places + 1, 0);
        self.sums.shrink_to_fit();
        self.sums[places] = self.total;
    }

    /// The number of positions, a power of two.
    fn places(&self) -> usize {
        self.sums.len() - 1
    }

    /// Moves bytes between positions. Sums that cover both are unchanged.
    fn shift(&mut self, from: usize, to: usize, bytes: u64) {
        let (mut from, mut to) = (from + 1, to + 1);
        while from != to {
            let (at, bytes) = if from < to { (&mut from, bytes.wrapping_neg()) } else { (&mut to, bytes) };
            self.sums[*at] = self.sums[*at].wrapping_add(bytes);
            *at += *at & at.wrapping_neg();
        }
    }

    pub(super) fn add(&mut self, place: usize, bytes: u64) {
        self.total = self.total.wrapping_add(bytes);
        let mut at = place + 1;
        while at < self.sums.len() {
            self.sums[at] = self.sums[at].wrapping_add(bytes);
            at += at & at.wrapping_neg();
        }
    }
}
