//! The tracking table: the clients that have read each key since it last changed.

use std::hash::BuildHasher;

use hashbrown::{DefaultHashBuilder, HashTable};
use hypercache_base::budget::tables;
use hypercache_base::budget::tables::{Held, is_sparse};
use hypercache_base::size_class::size_class;
use smallvec::SmallVec;

/// Client IDs in ascending order.
pub type Readers = SmallVec<u64, 2>;

/// The number of entries per allocated chunk. Entries grow by one chunk at a time. Only the hash index, with five bytes
/// per slot, grows by doubling.
const CHUNK_ENTRIES: usize = 256;
/// The position that means "no entry".
const NONE: u32 = u32::MAX;
/// The most keys that positions can address.
pub const KEYS_MAX: usize = NONE as usize - 1;

#[derive(Debug)]
struct Entry {
    key: Box<[u8]>,
    readers: Readers,
    /// The positions of its neighbours in the order of the last read.
    older: u32,
    newer: u32,
}

impl Entry {
    fn heap_bytes(&self) -> usize {
        let listed = if self.readers.spilled() { self.readers.capacity() } else { 0 };
        size_class(self.key.len()) + listed * size_of::<u64>()
    }
}

/// Entries without gaps: a removal moves the last one into its place.
#[derive(Debug, Default)]
struct Entries(Vec<Vec<Entry>>);

impl Entries {
    fn at(&self, position: u32) -> &Entry {
        &self.0[position as usize / CHUNK_ENTRIES][position as usize % CHUNK_ENTRIES]
    }

    fn at_mut(&mut self, position: u32) -> &mut Entry {
        &mut self.0[position as usize / CHUNK_ENTRIES][position as usize % CHUNK_ENTRIES]
    }

    fn push(&mut self, entry: Entry) {
        match self.0.last_mut().filter(|chunk| chunk.len() < CHUNK_ENTRIES) {
            Some(chunk) => chunk.push(entry),
            None => self.0.push(vec![entry]),
        }
    }

    fn pop(&mut self) -> Option<Entry> {
        let entry = self.0.last_mut()?.pop();
        self.0.pop_if(|chunk| chunk.is_empty());
        entry
    }

    fn bytes(&self) -> usize {
        let entries = self.0.last().map_or(0, |last| (self.0.len() - 1) * CHUNK_ENTRIES + last.capacity());
        entries * size_of::<Entry>() + self.0.capacity() * size_of::<Vec<Entry>>()
    }
}

#[derive(Debug)]
pub struct Table {
    positions: HashTable<u32>,
    hasher: DefaultHashBuilder,
    entries: Entries,
    oldest: u32,
    newest: u32,
    items: usize,
    /// The sum of `Entry::heap_bytes`.
    heap_bytes: usize,
    held: Held,
}

impl Default for Table {
    fn default() -> Self {
        Self {
            positions: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            entries: Entries::default(),
            oldest: NONE,
            newest: NONE,
            items: 0,
            heap_bytes: 0,
            held: Held::new(tables::Table::Tracking),
        }
    }
}

impl Table {
    /// Records a read, which makes the key the newest. The table must not have more than `KEYS_MAX` keys.
    pub fn add(&mut self, key: &[u8], client: u64) {
        let position = if let Some(position) = self.find(key) {
            let Entry { older, newer, .. } = *self.entries.at(position);
            self.link(older, newer);
            position
        } else {
            let position = self.keys() as u32;
            self.entries.push(Entry { key: key.into(), readers: Readers::new(), older: NONE, newer: NONE });
            self.heap_bytes += size_class(key.len());
            let hash = |position: &u32| self.hasher.hash_one(&*self.entries.at(*position).key);
            self.positions.insert_unique(hash(&position), position, hash);
            position
        };
        self.link(self.newest, position);
        self.link(position, NONE);
        let entry = self.entries.at_mut(position);
        if let Err(at) = entry.readers.binary_search(&client) {
            self.heap_bytes -= entry.heap_bytes();
            entry.readers.insert(at, client);
            self.heap_bytes += entry.heap_bytes();
            self.items += 1;
        }
        self.measure();
    }

    fn find(&self, key: &[u8]) -> Option<u32> {
        let is_key = |position: &u32| *self.entries.at(*position).key == *key;
        self.positions.find(self.hasher.hash_one(key), is_key).copied()
    }

    /// Makes two entries neighbours. `NONE` stands for an end of the order.
    fn link(&mut self, older: u32, newer: u32) {
        match older {
            NONE => self.oldest = newer,
            _ => self.entries.at_mut(older).newer = newer,
        }
        match newer {
            NONE => self.newest = older,
            _ => self.entries.at_mut(newer).older = older,
        }
    }

    /// Removes a key and returns its readers.
    pub fn remove(&mut self, key: &[u8]) -> Readers {
        self.find(key)
            .and_then(|position| self.take(position))
            .map_or_else(Readers::new, |entry| entry.readers)
    }

    /// Removes the key whose last read is the oldest, and returns it with its readers.
    pub fn evict(&mut self) -> Option<(Box<[u8]>, Readers)> {
        let oldest = Some(self.oldest).filter(|oldest| *oldest != NONE)?;
        self.take(oldest).map(|entry| (entry.key, entry.readers))
    }

    fn take(&mut self, position: u32) -> Option<Entry> {
        let entry = self.entries.at(position);
        self.positions.find_entry(self.hasher.hash_one(&*entry.key), |it| *it == position).ok()?.remove();
        self.link(entry.older, entry.newer);
        let (last, mut entry) = (self.keys() as u32, self.entries.pop()?);
        if last != position {
            let (hash, older, newer) = (self.hasher.hash_one(&*entry.key), entry.older, entry.newer);
            std::mem::swap(self.entries.at_mut(position), &mut entry);
            *self.positions.find_mut(hash, |it| *it == last)? = position;
            self.link(older, position);
            self.link(position, newer);
        }
        if is_sparse(self.keys(), self.positions.capacity()) {
            self.positions.shrink_to_fit(|position| self.hasher.hash_one(&*self.entries.at(*position).key));
            self.entries.0.shrink_to_fit();
        }
        self.items -= entry.readers.len();
        self.heap_bytes -= entry.heap_bytes();
        self.measure();
        Some(entry)
    }

    fn measure(&mut self) {
        self.held.set(self.positions.allocation_size() + self.entries.bytes() + self.heap_bytes);
    }

    pub fn keys(&self) -> usize {
        self.positions.len()
    }

    pub fn held_bytes(&self) -> usize {
        self.held.bytes()
    }

    /// The size that the memory budget allows, or the current size if that is less.
    pub fn target_bytes(&self) -> usize {
        self.held.target_bytes()
    }

    /// The sum of the readers of all keys.
    pub fn items(&self) -> usize {
        self.items
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn agrees_with_a_list_in_the_order_of_reads(
            steps in prop::collection::vec((0..4_u8, 0..12_u8, 1..5_u64), 1..200),
        ) {
            let (mut table, mut model) = (Table::default(), Vec::<(u8, BTreeSet<u64>)>::new());
            for (step, key, client) in steps {
                let known = model.iter().position(|(other, _)| step == 3 || *other == key).map(|at| model.remove(at));
                let mut readers = known.clone().unwrap_or_default().1;
                match step {
                    0 | 1 => {
                        table.add(&[key], client);
                        readers.insert(client);
                        model.push((key, readers));
                    }
                    2 => prop_assert_eq!(table.remove(&[key]), readers.into_iter().collect::<Readers>()),
                    _ => {
                        let evicted = table.evict().map(|(key, readers)| (key[0], readers.into_iter().collect()));
                        prop_assert_eq!(evicted, known);
                    }
                }
                prop_assert_eq!(table.keys(), model.len());
                prop_assert_eq!(table.items(), model.iter().map(|(_, readers)| readers.len()).sum::<usize>());
                prop_assert_eq!(table.heap_bytes, table.entries.0.iter().flatten().map(Entry::heap_bytes).sum::<usize>());
            }
        }
    }

    #[test]
    fn memory_grows_in_small_steps_and_shrinks_again() {
        let mut table = Table::default();
        for number in 0..20_000_u32 {
            let before = table.held_bytes();
            table.add(&number.to_be_bytes(), 1);
            assert!(table.held_bytes() - before < before / 8 + (8 << 10), "at {number}");
        }
        for number in 0..20_000_u32 {
            assert_eq!(*table.evict().unwrap().0, number.to_be_bytes());
        }
        assert!(table.held_bytes() < 8000, "{}", table.held_bytes());
    }
}
