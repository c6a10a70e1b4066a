//! The large sorted set encoding: one record per member, indexed by a hash table and ordered by a tree.

use std::cmp::Ordering;
use std::ops::Range;

use smallvec::SmallVec;

use crate::value::element::Element;
use crate::value::element::compact::Raw;
use crate::value::records::{Layout, Position, Records};
use crate::value::relocation::{Progress, Relocation};
use crate::value::zset::Pair;
use crate::value::zset::tree::{Entry, Tree};

/// Bytes of the score before the member.
const SCORE_BYTES: usize = 8;

/// A record of a score and its member. The member is not encoded, because equal scores are ordered by its bytes.
#[derive(Debug, Clone)]
pub(super) struct Scored;

impl Layout for Scored {
    #[inline]
    fn key(record: &[u8]) -> Raw<'_> {
        key(&record[SCORE_BYTES..])
    }
}

fn key(member: &[u8]) -> Raw<'_> {
    Raw { header: 0, payload: member }
}

/// The pairs.
#[derive(Debug, Clone)]
pub struct Large {
    pub(super) records: Records<Scored>,
    tree: Tree,
}

impl Large {
    pub(super) fn new() -> Self {
        Self { records: Records::new(), tree: Tree::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) fn score(&self, member: &[u8]) -> Option<f64> {
        Some(split(self.records.find(key(member))?.1).1)
    }

    pub(super) fn rank(&self, member: &[u8], score: f64) -> usize {
        let order = order(&self.records, member, score);
        self.tree.rank(&|entry| order(entry).is_lt())
    }

    /// See `ZSet::rank_by_score`.
    pub(super) fn rank_by_score(&self, before: impl Fn(f64) -> bool) -> usize {
        self.tree.rank(&|entry| before(entry.score()))
    }

    /// See `ZSet::rank_by_member`.
    pub(super) fn rank_by_member(&self, before: impl Fn(&[u8]) -> bool) -> usize {
        self.tree.rank(&|entry| before(split(self.records.get(entry.slot as usize)).0))
    }

    pub(super) fn get(&self, rank: usize) -> Pair<'_> {
        self.pair(self.tree.get(rank).slot)
    }

    /// Adds a pair whose member is not there yet.
    pub(super) fn insert(&mut self, pair: Pair<'_>) {
        let member = pair.member.bytes();
        self.records.push(&[&pair.score.to_le_bytes(), &member]);
        self.place(self.len() - 1, &member, pair.score);
    }

    /// Sets the score of a member if it exists, and returns the old score.
    pub(super) fn update(&mut self, member: &[u8], score: f64) -> Option<f64> {
        let (slot, record) = self.records.find(key(member))?;
        let (_, old) = split(record);
        if old != score {
            let rank = self.rank(member, old);
            self.tree.remove(rank..rank + 1, drop);
            self.records.replace(slot, &[&score.to_le_bytes(), member]);
            self.place(slot, member, score);
        }
        Some(old)
    }

    /// Removes the pairs of these ranks. The last records move into the freed slots.
    pub(super) fn remove(&mut self, ranks: Range<usize>) {
        let Self { records, tree } = self;
        let mut slots = SmallVec::<usize, 16>::new();
        tree.remove(ranks, |entry| slots.push(entry.slot as usize));
        slots.sort_unstable_by(|left, right| right.cmp(left));
        if let Some(renumbering) = records.try_remove_in_bulk(&slots) {
            return tree.renumber(&|slot| renumbering.apply(slot));
        }
        for slot in slots {
            let last = records.len() - 1;
            if slot != last {
                let (member, score) = split(records.get(last));
                let order = order(records, member, score);
                tree.set_slot(&|entry| order(entry).is_le(), last as u32, slot as u32);
            }
            records.remove(slot);
        }
    }

    /// See `Records::scan`.
    pub(super) fn scan(
        &self,
        from: Position,
        count: usize,
        mut visit: impl FnMut(Pair<'_>),
    ) -> Option<Position> {
        self.records.scan(from, count, |record| visit(pair(record)))
    }

    /// A view without the tree.
    pub(super) fn share(&mut self) -> Self {
        Self { records: self.records.share(), tree: Tree::new() }
    }

    pub(super) fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation.each(2, |relocation, part| match part {
            0 => self.tree.relocate(relocation),
            _ => self.records.relocate(relocation),
        })
    }

    /// The bytes of the sorted set, including `Self`.
    pub(super) fn bytes(&self) -> usize {
        self.records.bytes() + size_of::<Tree>() + self.tree.heap_bytes()
    }

    pub(super) fn range(&self, ranks: Range<usize>) -> impl DoubleEndedIterator<Item = Pair<'_>> {
        self.tree.range(ranks).map(|entry| self.pair(entry.slot))
    }

    /// See `ZSet::sift`. The tree holds the scores, so the records of skipped pairs are not read.
    pub(super) fn sift<T>(
        &self,
        scores: Range<f64>,
        make: impl Fn(f64) -> Option<T>,
    ) -> impl Iterator<Item = (Pair<'_>, T)> {
        let entries = self.tree.range(self.rank_by_score(|score| score < scores.start)..self.len());
        let within = entries.take_while(move |entry| entry.score() < scores.end);
        within.filter_map(move |entry| make(entry.score()).map(|made| (self.pair(entry.slot), made)))
    }

    #[inline]
    pub(super) fn pair(&self, slot: u32) -> Pair<'_> {
        pair(self.records.get(slot as usize))
    }

    fn place(&mut self, slot: usize, member: &[u8], score: f64) {
        let order = order(&self.records, member, score);
        self.tree.insert(Entry::new(score, slot as u32), &|other| order(other).is_lt());
    }

    #[cfg(test)]
    pub(super) fn check(&self) {
        self.tree.check();
    }
}

#[inline]
fn split(record: &[u8]) -> (&[u8], f64) {
    let (score, member) = record.split_first_chunk().expect("a record begins with its score");
    (member, f64::from_le_bytes(*score))
}

#[inline]
fn pair(record: &[u8]) -> Pair<'_> {
    let (member, score) = split(record);
    Pair { member: Element::Bytes(member), score }
}

/// Compares entries with a pair. Reads an entry's record only if the scores are equal.
#[inline]
fn order(records: &Records<Scored>, member: &[u8], score: f64) -> impl Fn(Entry) -> Ordering {
    let ordinal = Entry::new(score, 0).ordinal();
    #[inline(always)]
    move |entry| {
        entry.ordinal().cmp(&ordinal).then_with(|| split(records.get(entry.slot as usize)).0.cmp(member))
    }
}
