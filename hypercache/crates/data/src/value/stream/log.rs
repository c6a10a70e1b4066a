//! A stream's entries, stored in blocks in ID order, with the IDs and counters that outlive deleted entries.

use std::ops::RangeInclusive;

use crate::value::limits::Limits;
use crate::value::relocation::{Progress, Relocation};
use crate::value::shareable::deque::Deque;
use crate::value::stream::block::{Block, Entry};
use crate::value::stream::id::Id;

/// The hard limit on the size of a block, and on the fields of one entry.
pub const BLOCK_BYTES_MAX: usize = 1 << 30;

/// The entries.
#[derive(Debug, Default)]
pub struct Log {
    /// Sorted by first ID. Each has at least one live entry.
    pub(super) blocks: Deque<Block>,
    block_bytes: usize,
    pub(super) len: usize,
    first: Id,
    last: Id,
    /// The greatest ID deleted explicitly rather than trimmed, or zero.
    pub greatest_deleted_id: Id,
    /// How many entries have ever been added.
    pub added: i64,
}

impl Log {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn blocks(&self) -> usize {
        self.blocks.len()
    }

    /// The ID of the first entry; zero where there is none.
    pub fn first_id(&self) -> Id {
        self.first
    }

    /// The greatest ID ever added, or the ID set by `set_last_id`.
    pub fn last_id(&self) -> Id {
        self.last
    }

    /// The ID of the last entry that is still there.
    pub fn last_present_id(&self) -> Option<Id> {
        self.iter().next_back().map(|entry| entry.id)
    }

    /// Sets what the next entry's ID must be greater than.
    pub fn set_last_id(&mut self, id: Id) {
        self.last = id;
    }

    /// Bytes on the heap; constant time.
    pub fn heap_bytes(&self) -> usize {
        self.block_bytes + self.blocks.capacity() * size_of::<Block>()
    }

    /// Adds an entry. Its ID must be greater than `last_id`, its fields no more than `BLOCK_BYTES_MAX` bytes.
    pub fn append<'f>(
        &mut self,
        id: Id,
        fields: impl Iterator<Item = (&'f [u8], &'f [u8])> + Clone,
        limits: &Limits,
    ) {
        debug_assert!(id > self.last, "IDs ascend");
        let bytes: usize = fields.clone().map(|(name, value)| name.len() + value.len()).sum();
        if self.blocks.back().is_none_or(|block| is_full(block, bytes, limits)) {
            if let Some(last) = self.blocks.len().checked_sub(1) {
                self.change(last, Block::close);
            }
            let block = Block::new(id, fields.clone());
            self.block_bytes += block.heap_bytes();
            self.blocks.push_back(block);
        }
        self.change(self.blocks.len() - 1, |block| block.append(id, fields));
        self.len += 1;
        self.added = self.added.saturating_add(1);
        self.last = id;
        if self.len == 1 {
            self.first = id;
        }
    }

    /// For each block from index `first` on: its base ID, its live and deleted entry counts, the listpack
    /// elements that follow those counts, and the number of those elements.
    pub fn written_blocks_from(
        &self,
        first: usize,
    ) -> impl ExactSizeIterator<Item = (Id, [usize; 2], Vec<u8>, usize)> + DoubleEndedIterator {
        self.blocks.range(first..self.blocks.len()).map(|block| {
            let (bytes, elements) = block.written();
            (block.first, [block.live, block.deleted], bytes, elements)
        })
    }

    /// The size of all blocks as listpacks.
    pub(crate) fn listpack_bytes(&self) -> usize {
        self.blocks.iter().map(Block::listpack_bytes).sum()
    }

    /// Appends an untrusted block in the format of `written_blocks_from`. Returns the number of its elements, or
    /// `None` if it is invalid or its IDs do not follow the existing ones.
    pub fn restore_block(&mut self, first: Id, [live, deleted]: [usize; 2], bytes: &[u8]) -> Option<usize> {
        if self.blocks.back().is_some_and(|block| first <= block.last) {
            return None;
        }
        let (block, elements) = Block::restore(first, live, deleted, bytes)?;
        // Redis's `XTRIM MINID` can leave a block whose entries are all deleted.
        if live > 0 {
            self.push_block(block);
        }
        Some(elements)
    }

    /// Whether the blocks of `other` can follow this log's blocks.
    pub(crate) fn precedes(&self, other: &Self) -> bool {
        self.blocks.back().zip(other.blocks.front()).is_none_or(|(last, next)| last.last < next.first)
    }

    /// Appends the blocks of a log that this one `precedes`.
    pub(crate) fn extend(&mut self, other: &Self) {
        other.blocks.iter().for_each(|block| self.push_block(block.clone()));
    }

    fn push_block(&mut self, block: Block) {
        let live = block.live;
        self.block_bytes += block.heap_bytes();
        self.len += live;
        self.added = self.added.saturating_add_unsigned(live as u64);
        self.last = block.last;
        self.blocks.push_back(block);
        self.find_first();
    }

    /// The entry of an ID.
    pub fn get(&self, id: Id) -> Option<Entry<'_>> {
        self.range(id..=id).next()
    }

    /// Whether there is such an entry.
    pub fn contains(&self, id: Id) -> bool {
        self.get(id).is_some()
    }

    /// All entries, from either end.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Entry<'_>> {
        self.range(Id::ZERO..=Id::MAX)
    }

    /// The entries with these IDs, from either end. The first one is found in logarithmic time.
    pub fn range(&self, ids: RangeInclusive<Id>) -> impl DoubleEndedIterator<Item = Entry<'_>> {
        let end = self.blocks.partition_point(|block| block.first <= *ids.end());
        let start = self.blocks.partition_point(|block| block.last < *ids.start()).min(end);
        let first = *ids.start();
        self.blocks
            .range(start..end)
            .flat_map(move |block| block.iter_from(first))
            .filter(move |entry| ids.contains(&entry.id))
    }

    /// Deletes an entry and updates the greatest deleted ID. Returns whether the entry existed.
    pub fn remove(&mut self, id: Id) -> bool {
        let at = self.blocks.partition_point(|block| block.last < id);
        if at == self.blocks.len() || !self.change(at, |block| block.remove(id)) {
            return false;
        }
        self.len -= 1;
        self.greatest_deleted_id = self.greatest_deleted_id.max(id);
        self.tidy(at);
        if id == self.first {
            self.find_first();
        }
        true
    }

    /// Compacts a block, or removes it if it has no live entries. The last block is not compacted, because
    /// deleted entries count toward its size limit.
    pub(super) fn tidy(&mut self, at: usize) {
        if self.blocks[at].live == 0 {
            self.remove_block(at);
        } else if at + 1 < self.blocks.len() {
            self.change(at, Block::compact);
        }
    }

    pub(super) fn remove_block(&mut self, at: usize) {
        self.block_bytes -= self.blocks[at].heap_bytes();
        self.blocks.remove(at);
    }

    pub(super) fn share(&mut self) -> Self {
        Self { blocks: self.blocks.share(), ..*self }
    }

    pub(super) fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation.nodes(&mut self.blocks, |relocation, block| {
            self.block_bytes -= block.heap_bytes();
            block.relocate(relocation);
            self.block_bytes += block.heap_bytes();
        })
    }

    pub(super) fn change<R>(&mut self, at: usize, change: impl FnOnce(&mut Block) -> R) -> R {
        let before = self.blocks[at].heap_bytes();
        let block = &mut self.blocks[at];
        let result = change(block);
        self.block_bytes = self.block_bytes - before + block.heap_bytes();
        result
    }

    /// Recomputes the first ID.
    pub(super) fn find_first(&mut self) {
        self.first =
            self.blocks.front().and_then(|block| block.iter().next()).map_or(Id::ZERO, |entry| entry.id);
    }

    /// Whether an entry at or after `id` has been deleted, so that the entry count up to `id` is unknown.
    pub(super) fn is_broken_after(&self, id: Id) -> bool {
        self.len > 0 && self.greatest_deleted_id != Id::ZERO && id <= self.greatest_deleted_id
    }

    /// The number of entries added up to this ID, or `None` if it cannot be determined.
    pub fn added_up_to(&self, id: Id) -> Option<i64> {
        if self.added == 0 {
            return Some(0);
        }
        if id == self.last || self.len == 0 && id < self.last {
            return Some(self.added);
        }
        let whole = self.greatest_deleted_id == Id::ZERO || self.greatest_deleted_id < self.first;
        let precedes_deleted = id != Id::ZERO && id < self.greatest_deleted_id;
        if id > self.last || !whole || precedes_deleted || id > self.first {
            return None;
        }
        let before = self.added.saturating_sub_unsigned(self.len as u64);
        Some(before + i64::from(id == self.first))
    }

    #[cfg(test)]
    pub(super) fn counted_heap_bytes(&self) -> usize {
        let blocks: usize = self.blocks.iter().map(Block::heap_bytes).sum();
        blocks + self.blocks.capacity() * size_of::<Block>()
    }
}

/// Whether an entry of this size needs a new block.
fn is_full(block: &Block, bytes: usize, limits: &Limits) -> bool {
    let most = match limits.stream_node_bytes {
        0 => BLOCK_BYTES_MAX,
        most => most.min(BLOCK_BYTES_MAX),
    };
    let entries = limits.stream_node_entries;
    block.is_compacted
        || block.listpack_bytes() + bytes >= most
        || entries > 0 && block.live + block.deleted >= entries
}

impl Clone for Log {
    fn clone(&self) -> Self {
        let blocks = self.blocks.clone();
        let block_bytes = blocks.iter().map(Block::heap_bytes).sum();
        Self { blocks, block_bytes, ..*self }
    }
}

/// Logs are equal if they have the same entries, IDs and counters.
impl PartialEq for Log {
    fn eq(&self, other: &Self) -> bool {
        let state = |log: &Self| (log.len, log.first, log.last, log.greatest_deleted_id, log.added);
        state(self) == state(other) && self.iter().eq(other.iter())
    }
}
