//! Sorted sets: members ordered by score, then lexicographically.
//!
//! A few short members are packed into one buffer. Larger sets look up a member in constant time, and a rank,
//! score or lexicographic bound in logarithmic time.

mod large;
mod packed;
mod scores;
pub(super) mod tree;

use either::Either;

use std::cmp::Ordering;

use crate::value::DataType;
use crate::value::element::Element;
use crate::value::limits::Limits;
use crate::value::records::Position;
use crate::value::relocation::{Progress, Relocation};
use crate::value::shareable::Merge;
use crate::value::zset::large::Large;
use crate::value::zset::packed::Packed;

/// A sorted set.
#[derive(Debug, Clone)]
pub struct ZSet(Form);

#[derive(Debug, Clone)]
enum Form {
    Packed(Packed),
    Large(Box<Large>),
}

/// A member with its score.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Pair<'a> {
    pub member: Element<'a>,
    /// The member's score, which may be infinite but not NaN.
    pub score: f64,
}

impl Pair<'_> {
    /// Compares by score, then by member.
    #[inline]
    pub fn order(&self, other: &Self) -> Ordering {
        self.score.total_cmp(&other.score).then_with(|| self.member.cmp(&other.member))
    }
}

impl Default for ZSet {
    fn default() -> Self {
        Self::new()
    }
}

impl ZSet {
    pub fn new() -> Self {
        Self(Form::Packed(Packed::default()))
    }

    /// Builds a sorted set from unordered pairs. Members must be distinct, and scores must not be NaN.
    pub fn of(mut pairs: Vec<Pair<'_>>, limits: &Limits) -> Self {
        // As in `set`.
        pairs.iter_mut().for_each(|pair| pair.score += 0.0);
        pairs.sort_by(Pair::order);
        let mut zset = Self::new();
        zset.expect(pairs.len(), pairs.iter().map(|pair| pair.member.text_len()).max().unwrap_or(0), limits);
        match &mut zset.0 {
            Form::Packed(packed) => *packed = Packed::of(&pairs),
            Form::Large(large) => pairs.into_iter().for_each(|pair| large.insert(pair)),
        }
        zset
    }

    pub fn len(&self) -> usize {
        match &self.0 {
            Form::Packed(packed) => packed.len(),
            Form::Large(large) => large.len(),
        }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The pair at an index below `len`, in storage order.
    pub(crate) fn stored(&self, index: usize) -> Pair<'_> {
        match &self.0 {
            Form::Packed(packed) => packed.iter().nth(index).expect("the index is in range"),
            Form::Large(large) => large.pair(index as u32),
        }
    }

    /// Prepares to add `count` members of up to `longest` bytes. As in Redis, converts to the large encoding
    /// first if either exceeds its listpack limit.
    pub fn expect(&mut self, count: usize, longest: usize, limits: &Limits) {
        if count > limits.zset_listpack_entries || longest > limits.zset_listpack_value {
            self.make_large();
        }
    }

    /// The score of a member.
    #[inline]
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        self.score_of(Element::Bytes(member))
    }

    /// Like `score`, for a member of another collection.
    #[inline]
    pub fn score_of(&self, member: Element<'_>) -> Option<f64> {
        match &self.0 {
            Form::Packed(packed) => packed.find(member).map(|(_, score)| score),
            Form::Large(large) => large.score(&member.bytes()),
        }
    }

    /// The rank of a member, and its score.
    pub fn rank(&self, member: &[u8]) -> Option<(usize, f64)> {
        match &self.0 {
            Form::Packed(packed) => packed.find(Element::Bytes(member)),
            Form::Large(large) => {
                let score = large.score(member)?;
                Some((large.rank(member, score), score))
            }
        }
    }

    /// The number of leading pairs whose scores satisfy `before`, which must hold for a prefix of the order.
    pub fn rank_by_score(&self, before: impl Fn(f64) -> bool) -> usize {
        match &self.0 {
            Form::Packed(packed) => packed.rank_by_score(before),
            Form::Large(large) => large.rank_by_score(before),
        }
    }

    /// The number of leading pairs whose members satisfy `before`, which must hold for a prefix of the order.
    /// Meaningful only if all scores are equal.
    pub fn rank_by_member(&self, before: impl Fn(&[u8]) -> bool) -> usize {
        match &self.0 {
            Form::Packed(packed) => packed.iter().take_while(|pair| before(&pair.member.bytes())).count(),
            Form::Large(large) => large.rank_by_member(before),
        }
    }

    /// Adds a member or updates its score, which may be infinite but not NaN. Returns the old score.
    pub fn set(&mut self, member: &[u8], score: f64, limits: &Limits) -> Option<f64> {
        debug_assert!(!score.is_nan(), "who reads or adds scores refuses what is not a number");
        // Adding zero turns -0 into 0.
        let pair = Pair { member: Element::Bytes(member), score: score + 0.0 };
        let old = match &mut self.0 {
            Form::Packed(packed) => packed.update(pair),
            Form::Large(large) => large.update(member, pair.score),
        };
        if old.is_none() {
            self.insert(pair, limits);
        }
        old
    }

    fn insert(&mut self, pair: Pair<'_>, limits: &Limits) {
        self.expect(self.len() + 1, pair.member.text_len(), limits);
        match &mut self.0 {
            Form::Packed(packed) => packed.insert(pair),
            Form::Large(large) => large.insert(pair),
        }
    }

    /// Removes a member. Returns whether it existed.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        let rank = self.rank(member);
        rank.inspect(|(rank, _)| self.remove_range(*rank..rank + 1)).is_some()
    }

    /// Removes the pairs of these ranks, which are below `len`.
    pub fn remove_range(&mut self, ranks: std::ops::Range<usize>) {
        match &mut self.0 {
            Form::Packed(packed) => packed.remove(ranks),
            Form::Large(large) => large.remove(ranks),
        }
    }

    /// The pairs of these ranks, which are below `len`, from either end.
    pub fn range(&self, ranks: std::ops::Range<usize>) -> impl DoubleEndedIterator<Item = Pair<'_>> {
        match &self.0 {
            Form::Packed(packed) => Either::Left(packed.range(ranks).collect::<Vec<_>>().into_iter()),
            Form::Large(large) => Either::Right(large.range(ranks)),
        }
    }

    /// The pairs in a score range, in order, each with the result of `make` for its score. Skips the pairs for which
    /// `make` returns `None`.
    pub fn sift<T>(
        &self,
        scores: std::ops::Range<f64>,
        make: impl Fn(f64) -> Option<T> + Copy,
    ) -> impl Iterator<Item = (Pair<'_>, T)> {
        let (packed, large) = match &self.0 {
            Form::Packed(packed) => {
                (Some(packed.range(packed.rank_by_score(|score| score < scores.start)..packed.len())), None)
            }
            Form::Large(large) => (None, Some(large.sift(scores.clone(), make))),
        };
        let within = packed.into_iter().flatten().take_while(move |pair| pair.score < scores.end);

        within.filter_map(move |pair| Some((pair, make(pair.score)?))).chain(large.into_iter().flatten())
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Pair<'_>> {
        self.range(0..self.len())
    }

    /// The pairs of these ranks, each below `len`.
    pub fn pick(&self, ranks: &[usize]) -> Vec<Pair<'_>> {
        match &self.0 {
            Form::Packed(packed) => packed.pick(ranks),
            Form::Large(large) => ranks.iter().map(|rank| large.get(*rank)).collect(),
        }
    }

    /// Visits pairs starting at `from`; see `Records::scan`. One call visits all packed pairs.
    pub fn scan(&self, from: Position, count: usize, visit: impl FnMut(Pair<'_>)) -> Option<Position> {
        match &self.0 {
            Form::Packed(packed) => {
                packed.iter().for_each(visit);
                None
            }
            Form::Large(large) => large.scan(from, count, visit),
        }
    }

    /// The compact encoding, if the sorted set has it.
    pub(crate) fn packed(&self) -> Option<&Packed> {
        match &self.0 {
            Form::Packed(packed) => Some(packed),
            Form::Large(_) => None,
        }
    }

    fn make_large(&mut self) {
        if let Form::Packed(packed) = &self.0 {
            let mut large = Box::new(Large::new());
            packed.iter().for_each(|pair| large.insert(pair));
            self.0 = Form::Large(large);
        }
    }
}

impl DataType for ZSet {
    const NAMES: &[&str] = &["zset"];

    fn encoding(&self) -> &'static str {
        match &self.0 {
            Form::Packed(_) => "listpack",
            Form::Large(_) => "skiplist",
        }
    }

    fn heap_bytes(&self) -> usize {
        match &self.0 {
            Form::Packed(packed) => packed.bytes.heap_bytes(),
            Form::Large(large) => large.bytes(),
        }
    }

    fn address(&self) -> Option<*const u8> {
        match &self.0 {
            Form::Packed(packed) => packed.bytes.address(),
            Form::Large(large) => Some(std::ptr::from_ref(&**large).cast()),
        }
    }

    #[inline]
    fn is_empty_collection(&self) -> bool {
        self.is_empty()
    }

    /// The view of a large sorted set has no ranks: read it with `stored`.
    fn share(&mut self) -> Self {
        match &mut self.0 {
            Form::Packed(_) => self.clone(),
            Form::Large(large) => Self(Form::Large(Box::new(large.share()))),
        }
    }

    fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        if let Form::Large(large) = &mut self.0 { large.relocate(relocation) } else { Ok(()) }
    }

    fn merge(&mut self, budget: usize) -> Merge {
        match &mut self.0 {
            Form::Packed(_) => Merge::Done,
            Form::Large(large) => large.records.merge(budget),
        }
    }

    fn dispose(self, between: &mut dyn FnMut()) {
        if let Form::Large(large) = self.0 {
            large.records.dispose(between);
        }
    }
}

/// Sorted sets are equal if they have the same members and scores.
impl PartialEq for ZSet {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

#[cfg(test)]
mod tests;
