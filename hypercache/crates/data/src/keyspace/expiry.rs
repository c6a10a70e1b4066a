//! An exact index of expiration times, so that active expiry visits only keys that are due.
//!
//! Each table segment lists its earliest deadlines, each with the tag that finds its entry, and reads its entries
//! again when that list runs out. A tournament tree over the segments yields the earliest deadline.

mod earliest;
mod fields;

pub use earliest::Earliest;
pub use fields::FieldDeadlines;
use smallvec::SmallVec;

use crate::keyspace::entry::UnixMillis;
use crate::keyspace::relocation::{IsSparse, relocate_list};
use crate::value::size_class::size_class;

/// Low hash bits stored with a deadline. They locate the entry within its segment.
const MARK_BITS: u32 = u16::BITS;
/// What the index takes per key, if all keys have a deadline.
pub(super) const BYTES_PER_KEY: usize = 2;
/// The most deadlines that a segment lists.
const LISTED_MAX: usize = 12;
/// Later deadlines, beyond the year 10000, are clamped to this.
const DEADLINE_MAX: UnixMillis = (u64::MAX >> MARK_BITS) - 1;

/// A deadline packed with the low bits of its key's hash. Ordered by deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Due(u64);

impl Due {
    /// Later than all deadlines.
    const NEVER: Self = Self(u64::MAX);

    /// A deadline of a key with this hash.
    pub fn new(deadline: UnixMillis, hash: u64) -> Self {
        Self(deadline.min(DEADLINE_MAX) << MARK_BITS | hash & ((1 << MARK_BITS) - 1))
    }

    /// The deadline, clamped to `DEADLINE_MAX`.
    pub fn deadline(self) -> UnixMillis {
        self.0 >> MARK_BITS
    }

    /// Whether it has this deadline, ignoring the hash.
    pub fn is(self, deadline: UnixMillis) -> bool {
        deadline.min(DEADLINE_MAX) == self.deadline()
    }

    /// A value whose low bits are those of the key's hash. The other bits are unrelated.
    pub fn hash(self) -> u64 {
        self.0
    }
}

/// The deadlines of a segment, which may have duplicates.
#[derive(Debug, Default)]
pub struct Timed {
    /// The earliest deadlines, in descending order.
    ordered: Vec<Due>,
    /// The number of deadlines that are not in `ordered`.
    unlisted: usize,
}

impl Timed {
    /// Moves the list if `is_sparse` selects it. Returns the bytes moved.
    pub(super) fn relocate(&mut self, is_sparse: IsSparse<'_>) -> usize {
        relocate_list(&mut self.ordered, is_sparse)
    }

    /// Inserts a deadline.
    #[inline]
    pub fn insert(&mut self, due: Due) {
        let is_full = self.ordered.len() == LISTED_MAX;
        // Deadlines mostly arrive in order, because successive writes use the same TTL.
        if (is_full || self.unlisted > 0) && self.ordered.first().is_none_or(|latest| due >= *latest) {
            self.unlisted += 1;
        } else {
            self.list(due);
        }
    }

    fn list(&mut self, due: Due) {
        let at = self.ordered.partition_point(|other| *other > due);
        if self.ordered.len() == LISTED_MAX {
            self.ordered.copy_within(1..at, 0);
            self.ordered[at - 1] = due;
            self.unlisted += 1;
        } else {
            self.ordered.reserve_exact(4 - self.ordered.len() % 4);
            self.ordered.insert(at, due);
        }
    }

    /// Removes one occurrence of a deadline that was inserted.
    #[inline]
    pub fn remove(&mut self, due: Due) {
        let is_early = self.ordered.first().is_some_and(|latest| due <= *latest);
        match is_early.then(|| self.ordered.iter().rposition(|other| *other == due)).flatten() {
            Some(at) => _ = self.ordered.remove(at),
            None => self.unlisted -= 1,
        }
    }

    /// Lists the earliest deadlines of `all`, if the list has run empty. Call this after changes.
    #[inline]
    pub fn refill<I: Iterator<Item = Due>>(&mut self, all: impl FnOnce() -> I) {
        if self.ordered.is_empty() {
            *self = if self.unlisted > 0 { Self::of(all()) } else { Self::default() };
        }
    }

    #[inline(never)]
    pub fn of(all: impl Iterator<Item = Due>) -> Self {
        let mut all: SmallVec<Due, 96> = all.collect();
        let listed = all.len().min(LISTED_MAX);
        if listed < all.len() {
            all.select_nth_unstable(listed);
        }
        all[..listed].sort_unstable_by(|left, right| right.cmp(left));
        Self { ordered: all[..listed].to_vec(), unlisted: all.len() - listed }
    }

    /// The earliest deadline.
    pub fn first(&self) -> Option<Due> {
        self.ordered.last().copied()
    }

    /// Allocated bytes.
    pub fn bytes(&self) -> usize {
        size_class(self.ordered.capacity() * size_of::<Due>())
    }
}

#[cfg(test)]
mod tests;
