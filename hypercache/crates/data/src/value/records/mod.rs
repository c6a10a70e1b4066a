//! A table of byte records with an embedded key: the storage of large hashes, sets and sorted sets.
//!
//! Records are numbered without gaps. Their order depends only on the operations applied, never on hash values, so
//! selecting by number gives the same record on every replica.

mod blocks;
mod chunks;
pub mod cursor;
mod index;
mod renumbering;
mod vector;

use std::marker::PhantomData;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::value::element::compact::{self, Raw};
use crate::value::records::cursor::SEED;
use crate::value::records::index::Index;
use crate::value::records::renumbering::Renumbering;
use crate::value::records::vector::Vector;
use crate::value::relocation::{Progress, Relocation};
use crate::value::shareable::Merge;
use crate::value::size_class::size_class;

/// Up to this many records, a linear search is as fast as an index and saves its memory.
const UNINDEXED_MAX: usize = 16;
/// The index is dropped below this many records. The gap to `UNINDEXED_MAX` avoids an immediate rebuild.
const INDEXED_MIN: usize = 8;
/// A removal is done in bulk from this many records, if they are also at least one in `BULK_RATIO`. One pass over the
/// index is then cheaper than a search for each record.
const BULK_MIN: usize = 16;
const BULK_RATIO: usize = 128;

/// How a kind of record is laid out. No record is empty.
pub(super) trait Layout: std::fmt::Debug + Clone {
    /// The key within a record.
    fn key(record: &[u8]) -> Raw<'_>;
}

/// A record whose first element is its key.
#[derive(Debug, Clone)]
pub(super) struct KeyFirst;

impl Layout for KeyFirst {
    #[inline(always)]
    fn key(mut record: &[u8]) -> Raw<'_> {
        compact::take(&mut record)
    }
}

/// A place in hash order.
pub type Position = u32;

/// Records with distinct keys. A record is passed as parts, and is their concatenation.
#[derive(Debug, Clone)]
pub(super) struct Records<L = KeyFirst> {
    records: Vector,
    index: Option<Box<Index>>,
    layout: PhantomData<L>,
}

impl<L: Layout> Records<L> {
    pub fn new() -> Self {
        Self { records: Vector::default(), index: None, layout: PhantomData }
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len()).map(|at| self.get(at))
    }

    /// The record with this key, and its number, which is valid until the next removal.
    pub fn find(&self, key: Raw<'_>) -> Option<(usize, &[u8])> {
        let matching = |at: usize| Some((at, self.get(at))).filter(|(_, record)| L::key(record) == key);
        match &self.index {
            Some(index) => index.find(hash(key), |slot| matching(slot as usize)),
            None => (0..self.len()).find_map(matching),
        }
    }

    #[inline(always)]
    pub fn get(&self, at: usize) -> &[u8] {
        self.records.get(at)
    }

    /// Appends a record, whose key must be new.
    pub fn push(&mut self, record: &[&[u8]]) {
        let at = self.len();
        self.records.push(record);
        if let Some(index) = &mut self.index {
            index.insert(hash(L::key(self.records.get(at))), slot(at));
        } else if at >= UNINDEXED_MAX {
            let mut index = Box::new(Index::new());
            self.iter().enumerate().for_each(|(at, record)| index.insert(hash(L::key(record)), slot(at)));
            self.index = Some(index);
        }
    }

    /// Replaces a record with one that has the same key.
    pub fn replace(&mut self, at: usize, record: &[&[u8]]) {
        self.records.replace(at, record);
    }

    /// Removes a record. The last record takes the removed record's number.
    pub fn remove(&mut self, at: usize) {
        if let Some(index) = &mut self.index {
            let (last, hash_of) = (self.records.len() - 1, |at| hash(L::key(self.records.get(at))));
            index.remove(hash_of(at), slot(at));
            if at != last {
                index.lower(hash_of(last), slot(last), slot(at));
            }
        }
        self.records.swap_remove(at);
        self.index.take_if(|_| self.records.len() < INDEXED_MIN);
    }

    /// Has the effect of `remove` for each of these descending numbers. Does nothing and returns `None` if they are
    /// too few to pay for a pass over the index.
    pub fn try_remove_in_bulk(&mut self, numbers: &[usize]) -> Option<Renumbering> {
        if numbers.len() < BULK_MIN.max(self.len() / BULK_RATIO) {
            return None;
        }
        let renumbering = Renumbering::new(self.len(), numbers);
        numbers.iter().for_each(|at| self.records.swap_remove(*at));
        self.index.take_if(|_| self.records.len() < INDEXED_MIN);
        if let Some(index) = &mut self.index {
            index.renumber(&renumbering);
        }
        Some(renumbering)
    }

    /// Visits at least `count` records in hash order, starting at `from`. Returns the next cursor, or `None`
    /// at the end. Records that share a position are visited in one call, as are all records if there is no index. A
    /// record that exists throughout a full scan is always visited.
    pub fn scan(&self, from: Position, count: usize, mut visit: impl FnMut(&[u8])) -> Option<Position> {
        match &self.index {
            Some(index) => index.scan(from, count, |slot| visit(self.get(slot as usize))),
            None => {
                self.iter().for_each(visit);
                None
            }
        }
    }

    /// A view without the index.
    pub fn share(&mut self) -> Self {
        Self { records: self.records.share(), index: None, layout: PhantomData }
    }

    pub fn merge(&mut self, budget: usize) -> Merge {
        self.records.merge(budget)
    }

    /// Defragments the records. Every record retains its number and its position.
    pub fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation.each(2, |relocation, part| match part {
            0 => relocation.own(&mut self.records).map_or(Ok(()), |blocks| blocks.relocate(relocation)),
            _ => self.index.as_mut().map_or(Ok(()), |index| index.relocate(relocation)),
        })
    }

    pub fn dispose(self, between: &mut dyn FnMut()) {
        if let Vector::Own(records) = self.records {
            records.dispose(between);
        }
    }

    /// The bytes of the records, including `Self`, which is always in a box. Takes constant time.
    #[inline]
    pub fn bytes(&self) -> usize {
        size_class(size_of::<Self>())
            + self.records.heap_bytes()
            + self.index.as_ref().map_or(0, |index| size_of::<Index>() + index.heap_bytes())
    }
}

#[inline]
fn hash(key: Raw<'_>) -> Position {
    // The header holds part of an integer key. Multiplying by an odd factor spreads the header over the leading bits.
    let header = u64::from(key.header).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (xxh3_64_with_seed(key.payload, *SEED).wrapping_add(header) >> 32) as Position
}

fn slot(at: usize) -> u32 {
    u32::try_from(at).expect("2^32 records would take more memory than there is")
}

#[cfg(test)]
mod tests;
