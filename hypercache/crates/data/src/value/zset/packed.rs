//! The compact sorted set encoding: all members in order and then their scores, in one allocation.

use std::ops::Range;

use crate::value::counted::Counted;
use crate::value::element::compact::{self, Encoded};
use crate::value::element::{Element, listpack};
use crate::value::zset::Pair;
use crate::value::zset::scores::Format;

#[derive(Debug, Clone, Default)]
pub struct Packed {
    pub(super) bytes: Counted,
    format: Format,
}

impl Packed {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// The encoded members and scores.
    #[inline(always)]
    fn columns(&self) -> (&[u8], &[u8]) {
        let (len, bytes) = self.bytes.read();
        bytes.split_at(bytes.len() - len * self.format.width())
    }

    /// Packs sorted pairs with distinct members.
    pub(super) fn of(pairs: &[Pair<'_>]) -> Self {
        let mut bytes = compact::concat(pairs.iter().map(|pair| pair.member));
        let format = Format::of(pairs.iter().map(|pair| pair.score));
        for pair in pairs {
            let end = bytes.len() + format.width();
            bytes.extend(format.encode(pair.score).expect("the format holds all scores").to_le_bytes());
            bytes.truncate(end);
        }
        Self { bytes: Counted::of(&[&bytes], pairs.len()), format }
    }

    #[inline]
    pub(super) fn iter(&self) -> impl Iterator<Item = Pair<'_>> {
        self.range(0..self.len())
    }

    /// The pairs of these ranks, which are below `len`.
    #[inline]
    pub(super) fn range(&self, ranks: Range<usize>) -> impl Iterator<Item = Pair<'_>> {
        let ((members, scores), format) = (self.columns(), self.format);
        let mut rest = if ranks.is_empty() { &[] } else { compact::skip(members, ranks.start) };
        ranks.map(move |rank| Pair {
            member: compact::take(&mut rest).element(),
            score: format.read(scores, rank),
        })
    }

    /// Appends the listpack entries of each member and its score to `entries`.
    pub(crate) fn write_listpack(&self, entries: &mut Vec<u8>) {
        let ((mut members, scores), format) = (self.columns(), self.format);
        for score in scores.chunks_exact(format.width()) {
            listpack::transcode(&mut members, entries);
            format.write_listpack(score, entries);
        }
    }

    /// The pairs of these ranks, each below `len`.
    pub(super) fn pick(&self, ranks: &[usize]) -> Vec<Pair<'_>> {
        let (mut members, scores) = self.columns();
        let all: Vec<_> = (0..self.len()).map(move |_| compact::take(&mut members)).collect();
        ranks
            .iter()
            .map(|rank| Pair { member: all[*rank].element(), score: self.format.read(scores, *rank) })
            .collect()
    }

    /// See `ZSet::rank_by_score`.
    #[inline]
    pub(super) fn rank_by_score(&self, before: impl Fn(f64) -> bool) -> usize {
        let ((_, scores), mut low, mut high) = (self.columns(), 0, self.len());
        while low < high {
            let middle = low.midpoint(high);
            if before(self.format.read(scores, middle)) { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// The rank of a member, and its score.
    pub(super) fn find(&self, member: Element<'_>) -> Option<(usize, f64)> {
        let (members, scores) = self.columns();
        compact::position(members, Encoded::new(member).raw())
            .map(|rank| (rank, self.format.read(scores, rank)))
    }

    /// Sets the score of a member if it exists, and returns the old score.
    pub(super) fn update(&mut self, pair: Pair<'_>) -> Option<f64> {
        let (rank, old) = self.find(pair.member)?;
        if old != pair.score {
            self.remove(rank..rank + 1);
            self.insert(pair);
        }
        Some(old)
    }

    /// Adds a pair whose member is not there yet.
    pub(super) fn insert(&mut self, pair: Pair<'_>) {
        if self.len() == 0 {
            self.format = Format::of(std::iter::once(pair.score));
        }
        let ((members, scores), member, width) =
            (self.columns(), Encoded::new(pair.member), self.format.width());
        let mut rank = self.rank_by_score(|score| score < pair.score);
        let mut rest = if rank == self.len() { &[] } else { compact::skip(members, rank) };
        if !rest.is_empty() && self.format.read(scores, rank) == pair.score {
            let (end, new, mut next) =
                (self.rank_by_score(|score| score <= pair.score), member.raw().element(), rest);
            while rank < end && compact::take(&mut next).element() < new {
                (rank, rest) = (rank + 1, next);
            }
        }
        let Some(bits) = self.format.encode(pair.score) else {
            let pairs: Vec<_> =
                self.range(0..rank).chain([pair]).chain(self.range(rank..self.len())).collect();
            *self = Self::of(&pairs);
            return;
        };
        let (at, score_at) = (members.len() - rest.len(), members.len() + rank * width);
        self.bytes.splice_each(
            [(score_at..score_at, &[&bits.to_le_bytes()[..width]]), (at..at, &member.parts())],
            self.len() + 1,
        );
    }

    /// Removes the pairs of these ranks.
    pub(super) fn remove(&mut self, ranks: Range<usize>) {
        if !ranks.is_empty() {
            let ((members, _), width) = (self.columns(), self.format.width());
            let (from, end) = (compact::skip(members, ranks.start), members.len());
            let members = end - from.len()..end - compact::skip(from, ranks.len()).len();
            let scores = end + ranks.start * width..end + ranks.end * width;
            self.bytes.splice_each([(scores, &[]), (members, &[])], self.len() - ranks.len());
        }
    }
}
