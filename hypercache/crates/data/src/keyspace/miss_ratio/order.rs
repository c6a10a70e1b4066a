//! Orders objects by last use and sums the bytes used after each.
//!
//! This is a Fenwick tree (Fenwick 1994) over blocks of positions, which are assigned in ascending order. When few are
//! free, the occupied positions are compacted, one block at a time because that runs on the request path.

use std::ops::Range;

/// Initial number of positions.
const PLACES_MIN: usize = 64;
/// Compaction starts when `1 / RESERVE` of the positions are left.
const RESERVE: usize = 8;
/// The positions in a block. Compacting one per insertion finishes before the reserve runs out.
const BLOCK: usize = 2 * RESERVE;

/// The number of an object.
pub(super) type Owner = u16;

#[derive(Debug)]
pub(super) struct Order {
    /// The object at each position, least recently used first. `None` if it was moved or removed.
    owners: Vec<Option<Owner>>,
    /// The bytes at each position. Its length is a power of two.
    sizes: Vec<u64>,
    /// The 1-based Fenwick tree of bytes per block. Updates use wrapping arithmetic.
    sums: Vec<u64>,
    /// Bytes of all objects.
    pub(super) total: u64,
    /// During compaction, the free range between the compacted positions and the rest.
    gap: Option<Range<usize>>,
}

impl Default for Order {
    fn default() -> Self {
        let (sizes, sums) = (vec![0; PLACES_MIN], vec![0; PLACES_MIN / BLOCK + 1]);
        Self { owners: Vec::new(), sizes, sums, total: 0, gap: None }
    }
}

impl Order {
    /// The structure's own memory usage.
    pub(super) fn held_bytes(&self) -> usize {
        self.owners.capacity() * size_of::<Option<Owner>>()
            + (self.sizes.capacity() + self.sums.capacity()) * size_of::<u64>()
    }

    /// Appends `owner`. Call `make_room` first.
    pub(super) fn push(&mut self, owner: Owner, bytes: u64) -> usize {
        assert!(self.owners.len() < self.sizes.len(), "`make_room` was called");
        let place = self.owners.len();
        self.owners.push(Some(owner));
        self.resize(place, bytes);
        place
    }

    pub(super) fn set_owner(&mut self, place: usize, owner: Owner) {
        self.owners[place] = Some(owner);
    }

    pub(super) fn is_newest(&self, place: usize) -> bool {
        place + 1 == self.owners.len()
    }

    pub(super) fn size(&self, place: usize) -> u64 {
        self.sizes[place]
    }

    pub(super) fn remove(&mut self, place: usize) {
        self.owners[place] = None;
        self.resize(place, 0);
    }

    /// Bytes of the objects used after the one at `place`.
    pub(super) fn after(&self, place: usize) -> u64 {
        let mut at = place / BLOCK;
        let mut upto = self.sizes[at * BLOCK..=place].iter().copied().fold(0, u64::wrapping_add);
        while at > 0 {
            upto = upto.wrapping_add(self.sums[at]);
            at &= at - 1;
        }
        self.total.wrapping_sub(upto)
    }

    pub(super) fn oldest_first(&self) -> impl Iterator<Item = Owner> {
        self.owners.iter().copied().flatten()
    }

    /// Ensures a free position for the next object. Calls `moved` for each object that moves, at most `BLOCK` times.
    pub(super) fn make_room(&mut self, mut moved: impl FnMut(Owner, usize)) {
        let is_short = self.sizes.len() - self.owners.len() <= self.sizes.len() / RESERVE;
        let Some(mut gap) = self.gap.take().or(is_short.then_some(0..0)) else { return };
        let (source, mut bytes) = (gap.end / BLOCK, 0_u64);
        for from in gap.end..self.owners.len().min(gap.end + BLOCK) {
            gap.end += 1;
            let Some(owner) = self.owners[from].take() else { continue };
            let size = std::mem::take(&mut self.sizes[from]);
            (self.owners[gap.start], self.sizes[gap.start]) = (Some(owner), size);
            bytes = bytes.wrapping_add(size);
            moved(owner, gap.start);
            gap.start += 1;
            if gap.start.is_multiple_of(BLOCK) {
                self.shift(source, gap.start / BLOCK - 1, std::mem::take(&mut bytes));
            }
        }
        if bytes != 0 {
            self.shift(source, gap.start / BLOCK, bytes);
        }
        if gap.end < self.owners.len() {
            self.gap = Some(gap);
            return;
        }
        self.owners.truncate(gap.start);
        // The tree at most doubles. Of the new sums, only the last covers occupied positions.
        let places = (gap.start + gap.start / 2).next_power_of_two().max(PLACES_MIN);
        for (list, length) in [(&mut self.sizes, places), (&mut self.sums, places / BLOCK + 1)] {
            list.reserve_exact(length.saturating_sub(list.len()));
            list.resize(length, 0);
            list.shrink_to_fit();
        }
        self.sums[places / BLOCK] = self.total;
    }

    /// Moves bytes between blocks. Sums that cover both are unchanged.
    fn shift(&mut self, from: usize, to: usize, bytes: u64) {
        let (mut from, mut to) = (from + 1, to + 1);
        while from != to {
            let (at, bytes) = if from < to { (&mut from, bytes.wrapping_neg()) } else { (&mut to, bytes) };
            self.sums[*at] = self.sums[*at].wrapping_add(bytes);
            *at += *at & at.wrapping_neg();
        }
    }

    pub(super) fn resize(&mut self, place: usize, size: u64) {
        let bytes = size.wrapping_sub(std::mem::replace(&mut self.sizes[place], size));
        self.total = self.total.wrapping_add(bytes);
        let mut at = place / BLOCK + 1;
        while at < self.sums.len() {
            self.sums[at] = self.sums[at].wrapping_add(bytes);
            at += at.isolate_lowest_one();
        }
    }
}
