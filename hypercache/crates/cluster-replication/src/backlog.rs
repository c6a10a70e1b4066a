//! A partition's recent entries, for replicas that have missed some.
//!
//! Entry numbers continue from one leader to the next. Two leaders may use the same number for different entries, of
//! which one was never acknowledged. A position therefore includes an era, which each leader creates when it takes
//! over.

use std::collections::VecDeque;

use bytes::Bytes;
use hypercache_cluster::recovery::Rank;

/// The number of eras that a backlog remembers.
const ERAS_MAX: usize = 64;
/// The memory overhead of an entry.
const ENTRY_BYTES: usize = size_of::<Bytes>() + 32;

/// An era is 12 bits of `TAG`, 28 bits of its leader's generation and 24 random bits. Builds without positions in the
/// WAL choose all bits at random.
const TAG: u64 = 0xe4a;
const TAG_SHIFT: u32 = 52;
const GENERATION_SHIFT: u32 = 24;
const GENERATION_MAX: u32 = (1 << (TAG_SHIFT - GENERATION_SHIFT)) - 1;

/// A new era for the leader of a generation. Generation 0 gives one that no other node has.
pub fn new_era(generation: u32) -> u64 {
    let random = rand::random::<u64>() >> (u64::BITS - GENERATION_SHIFT);
    TAG << TAG_SHIFT | u64::from(generation.min(GENERATION_MAX)) << GENERATION_SHIFT | random
}

/// The position of an entry in a partition's history. The default is the position before the first entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Position {
    pub era: u64,
    /// Counts from 1.
    pub index: u64,
}

impl Position {
    /// Its rank, for comparison with other replicas.
    pub fn rank(self) -> Rank {
        let generation = (self.era >> GENERATION_SHIFT) as u32 & GENERATION_MAX;
        Rank { generation: if self.era >> TAG_SHIFT == TAG { generation } else { 0 }, index: self.index }
    }
}

/// Consecutive entries of one era.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Run {
    /// The position before the first entry.
    pub after: Position,
    pub era: u64,
    pub entries: Vec<Bytes>,
}

#[derive(Debug, Default)]
pub struct Backlog {
    /// The position before the oldest known era: the start, or a full sync.
    base: Position,
    /// Each era with the number of the last entry before it.
    eras: VecDeque<(u64, u64)>,
    entries: VecDeque<Bytes>,
    last: u64,
    bytes: usize,
}

impl Backlog {
    /// Clears the backlog and continues from a position.
    pub fn begin_at(&mut self, base: Position) {
        *self = Self { base, last: base.index, ..Self::default() };
    }

    /// Starts a new era with the next entry.
    pub fn begin_era(&mut self, era: u64) {
        if self.eras.back().is_some_and(|(_, before)| *before == self.last) {
            // The previous era had no entries.
            self.eras.pop_back();
        }
        self.eras.push_back((era, self.last));
        while self.eras.len() > ERAS_MAX
            && let Some((gone, _)) = self.eras.pop_front()
        {
            let index = self.eras.front().map_or(self.last, |(_, before)| *before);
            self.base = Position { era: gone, index };
        }
    }

    /// The position of the last entry.
    pub fn last(&self) -> Position {
        self.at(self.last)
    }

    /// The position of an entry in the known history.
    pub fn at(&self, index: u64) -> Position {
        let era = self.eras.iter().rev().find(|(_, before)| *before < index);
        era.map_or(self.base, |(era, _)| Position { era: *era, index })
    }

    /// Appends an entry and returns its number.
    pub fn push(&mut self, entry: Bytes) -> u64 {
        self.bytes += entry.len() + ENTRY_BYTES;
        self.entries.push_back(entry);
        self.last += 1;
        self.last
    }

    /// Drops the oldest entries until the size is within `bytes_max`, but none after the entry `needed`.
    pub fn trim(&mut self, bytes_max: usize, needed: u64) {
        while self.bytes > bytes_max
            && self.first() <= needed
            && let Some(entry) = self.entries.pop_front()
        {
            self.bytes -= entry.len() + ENTRY_BYTES;
        }
    }

    /// The memory that its entries use.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The mean size of its entries; at least 1.
    pub fn mean_entry_bytes(&self) -> u64 {
        (self.bytes / self.entries.len().max(1)).max(1) as u64
    }

    /// The number of the oldest retained entry.
    pub fn first(&self) -> u64 {
        self.last + 1 - self.entries.len() as u64
    }

    /// Whether a position is in this history, and all entries after it are retained.
    pub fn can_resume_from(&self, pos: Position) -> bool {
        pos.index <= self.last && pos.index + 1 >= self.first() && self.knows(pos)
    }

    /// Whether a position is in this history, even if its entries are gone.
    pub fn knows(&self, pos: Position) -> bool {
        pos.index >= self.base.index && self.at(pos.index) == pos
    }

    /// The entries after `index` that share one era: up to `bytes_max`, but at least one. Returns none if there are
    /// none, or they have been dropped.
    pub fn after(&self, index: u64, bytes_max: usize) -> Option<Run> {
        if index >= self.last || index + 1 < self.first() {
            return None;
        }
        let era = self.at(index + 1).era;
        let skipped = usize::try_from(index + 1 - self.first()).ok()?;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for (entry, index) in self.entries.iter().skip(skipped).zip(index + 1..) {
            bytes += entry.len();
            if !entries.is_empty() && (bytes > bytes_max || self.at(index).era != era) {
                break;
            }
            entries.push(entry.clone());
        }
        Some(Run { after: self.at(index), era, entries })
    }

    /// Appends entries of an era.
    pub fn extend(&mut self, era: u64, entries: impl IntoIterator<Item = Bytes>) {
        for entry in entries {
            if self.eras.back().is_none_or(|(last, _)| *last != era) {
                self.begin_era(era);
            }
            self.push(entry);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(text: &str) -> Bytes {
        Bytes::copy_from_slice(text.as_bytes())
    }

    fn at(era: u64, index: u64) -> Position {
        Position { era, index }
    }

    #[test]
    fn only_positions_in_the_history_can_resume() {
        let mut backlog = Backlog::default();
        assert_eq!(backlog.last(), at(0, 0));
        assert!(backlog.can_resume_from(at(0, 0)) && backlog.after(0, 100).is_none());
        backlog.begin_era(7);
        assert_eq!(backlog.last(), at(0, 0), "an era begins with its first entry");
        ["a", "b"].iter().for_each(|text| {
            backlog.push(entry(text));
        });
        backlog.begin_era(8);
        backlog.begin_era(9);
        backlog.push(entry("c"));
        assert_eq!(backlog.last(), at(9, 3));
        for (pos, can_resume) in [
            (at(0, 0), true),
            (at(7, 1), true),
            (at(7, 2), true),
            (at(9, 3), true),
            (at(8, 3), false),
            (at(7, 3), false),
            (at(9, 4), false),
            (at(1, 0), false),
        ] {
            assert_eq!(backlog.can_resume_from(pos), can_resume, "{pos:?}");
        }
        let run = backlog.after(0, 100).unwrap();
        assert_eq!((run.after, run.era, run.entries), (at(0, 0), 7, vec![entry("a"), entry("b")]));
        assert_eq!(backlog.after(0, 0).unwrap().entries.len(), 1);
        let run = backlog.after(2, 100).unwrap();
        assert_eq!((run.after, run.era, run.entries.len()), (at(7, 2), 9, 1));
    }

    #[test]
    fn trimming_retains_needed_entries() {
        let mut backlog = Backlog::default();
        backlog.begin_era(1);
        (0..10).for_each(|_| {
            backlog.push(entry("0123456789"));
        });
        backlog.trim(0, 4);
        assert_eq!(backlog.entries.len(), 6);
        assert!(backlog.can_resume_from(at(1, 4)) && !backlog.can_resume_from(at(1, 3)));
        assert_eq!(backlog.after(3, 100), None);
        backlog.trim(0, u64::MAX);
        assert_eq!((backlog.entries.len(), backlog.bytes(), backlog.last()), (0, 0, at(1, 10)));
        assert!(backlog.can_resume_from(at(1, 10)));
    }

    #[test]
    fn a_full_sync_starts_the_history_and_old_eras_are_dropped() {
        let mut backlog = Backlog::default();
        backlog.begin_at(at(5, 100));
        assert_eq!(backlog.last(), at(5, 100));
        assert!(!backlog.can_resume_from(at(0, 0)));
        for era in 10..200 {
            backlog.extend(era, [entry("x"), entry("y")]);
        }
        assert!(backlog.eras.len() <= ERAS_MAX);
        assert_eq!(backlog.last(), at(199, 480));
        assert!(!backlog.can_resume_from(at(5, 100)) && backlog.can_resume_from(at(190, 462)));
    }
}
