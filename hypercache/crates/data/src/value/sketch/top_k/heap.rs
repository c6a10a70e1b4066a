//! The list of a top-k sketch: a binary min-heap of `k` slots, with a hash index.

use std::mem;

use hashbrown::HashTable;
use xxhash_rust::xxh3::xxh3_64;

use crate::value::relocation::{Progress, Relocation};
use crate::value::shareable::Merge;
use crate::value::shareable::deque::Deque;
use crate::value::size_class::size_class;

/// The bytes of a slot, plus the most that the index needs for it.
pub(super) const BYTES_PER_SLOT: usize = size_of::<Slot>() + 24;

/// A slot is vacant if its count is 0.
#[derive(Debug, Clone, Default)]
struct Slot {
    item: Box<[u8]>,
    hash: u64,
    count: u32,
}

#[derive(Debug, Clone)]
pub(crate) struct Heap {
    slots: Deque<Slot>,
    /// The positions of the occupied slots. The table is at most half full, so it rehashes in place and never grows.
    index: HashTable<u32>,
    item_bytes: usize,
    /// No item is longer than this.
    longest: usize,
}

impl Heap {
    pub(super) fn new(k: usize) -> Self {
        let slots = Deque::Own(vec![Slot::default(); k].into());
        Self { slots, index: HashTable::with_capacity(2 * k), item_bytes: 0, longest: 0 }
    }

    /// The inverse of `slots`. Returns `None` unless the slots form a heap of distinct items.
    pub(crate) fn from_slots(slots: Vec<(Box<[u8]>, u32)>) -> Option<Self> {
        let mut heap = Self::new(slots.len());
        for (at, (item, count)) in slots.into_iter().enumerate() {
            let hash = xxh3_64(&item);
            let is_valid = if count == 0 { item.is_empty() } else { heap.find(&item, hash).is_none() };
            if !is_valid || (at > 0 && heap.slots[(at - 1) / 2].count > count) {
                return None;
            }
            heap.put(at, Slot { item, hash, count });
        }
        Some(heap)
    }

    /// The item and count of every slot, in heap order.
    pub(crate) fn slots(&self) -> impl ExactSizeIterator<Item = (&[u8], u32)> {
        self.slots.iter().map(|slot| (&*slot.item, slot.count))
    }

    pub(super) fn count(&self, item: &[u8], hash: u64) -> Option<u32> {
        self.find(item, hash).map(|at| self.slots[at].count)
    }

    /// Raises an item's count, or admits the item if its count reaches the minimum. Returns the expelled
    /// item.
    pub(super) fn offer(&mut self, item: &[u8], hash: u64, count: u32) -> Option<Box<[u8]>> {
        if count < self.slots[0].count.max(1) {
            return None;
        }
        if let Some(at) = self.find(item, hash) {
            if count > self.slots[at].count {
                let slot = Slot { count, ..self.take(at) };
                self.sift_down(at, slot);
            }
            return None;
        }
        let expelled = self.take(0);
        self.sift_down(0, Slot { item: item.into(), hash, count });
        (expelled.count > 0).then_some(expelled.item)
    }

    fn find(&self, item: &[u8], hash: u64) -> Option<usize> {
        self.index.find(hash, |at| *self.slots[*at as usize].item == *item).map(|at| *at as usize)
    }

    /// Places `slot` at or below the vacant position `start`.
    ///
    /// The slot moves past a slot with an equal count only in its first step. The latest item is then not the next to
    /// be expelled, and ties resolve as in the examples of the Redis manual.
    fn sift_down(&mut self, start: usize, slot: Slot) {
        let mut at = start;
        loop {
            let children = 2 * at + 1..self.slots.len().min(2 * at + 3);
            let Some((count, child)) = children.map(|child| (self.slots[child].count, child)).min() else {
                break;
            };
            if count > slot.count || (count == slot.count && at != start) {
                break;
            }
            let moved = self.take(child);
            self.put(at, moved);
            at = child;
        }
        self.put(at, slot);
    }

    fn take(&mut self, at: usize) -> Slot {
        let slot = mem::take(&mut self.slots[at]);
        if let Ok(entry) = self.index.find_entry(slot.hash, |other| *other as usize == at) {
            entry.remove();
        }
        self.item_bytes -= size_class(slot.item.len());
        slot
    }

    /// Fills a vacant position.
    fn put(&mut self, at: usize, slot: Slot) {
        if slot.count > 0 {
            self.index.insert_unique(slot.hash, at as u32, |other| self.slots[*other as usize].hash);
            self.item_bytes += size_class(slot.item.len());
            self.longest = self.longest.max(slot.item.len());
            self.slots[at] = slot;
        }
    }

    pub(super) fn item_bytes_max(&self, count: usize) -> usize {
        self.item_bytes.min(count.saturating_mul(self.longest))
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        size_class(self.slots.len() * size_of::<Slot>())
            + size_class(self.index.allocation_size())
            + self.item_bytes
    }

    /// The view has no index.
    pub(super) fn share(&mut self) -> Self {
        Self { slots: self.slots.share(), index: HashTable::new(), ..*self }
    }

    pub(crate) fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation.nodes(&mut self.slots, |relocation, slot| relocation.slice(&mut slot.item))
    }

    pub(super) fn merge(&mut self, budget: usize) -> Merge {
        let merged = self.slots.merge(budget);
        // Merging an overlay leaves spare capacity, which the heap never uses.
        if let Deque::Own(slots) = &mut self.slots {
            slots.shrink_to_fit();
        }
        merged
    }
}

impl PartialEq for Heap {
    fn eq(&self, other: &Self) -> bool {
        self.slots().eq(other.slots())
    }
}
