//! A vector of records. Neighbouring records share an allocation, so a short record has under four bytes of overhead.

use std::ops::Range;

use crate::value::counted;
use crate::value::records::chunks::Chunks;
use crate::value::relocation::{Progress, Relocation};
use crate::value::size_class::size_class;

/// Records per block.
const RECORDS: usize = 32;
/// A longer record gets its own allocation, which bounds the bytes that a change moves.
const SHORT_BYTES_MAX: usize = 256;

#[derive(Debug, Default)]
pub struct Blocks {
    blocks: Chunks<Block>,
    len: usize,
    /// The heap bytes of all blocks.
    block_bytes: usize,
}

#[derive(Debug, Default, Clone)]
struct Block {
    /// The short records.
    bytes: Vec<u8>,
    /// Where each record begins, and where the last one ends. A long or missing record has no bytes here.
    bounds: Bounds,
    /// The long records, by their number in the block.
    long: Box<[Box<[u8]>]>,
}

#[derive(Debug, Clone)]
struct Bounds([u16; RECORDS + 1]);

impl Default for Bounds {
    fn default() -> Self {
        Self([0; _])
    }
}

impl Block {
    #[inline(always)]
    fn extent(&self, at: usize) -> Range<usize> {
        self.bounds.0[at].into()..self.bounds.0[at + 1].into()
    }

    /// The heap bytes that a change of one record can affect.
    #[inline]
    fn bytes_around(&self, at: usize) -> usize {
        size_class(self.bytes.capacity())
            + size_of_val(&*self.long)
            + self.long.get(at).map_or(0, |long| long.len())
    }

    /// Sets a record's bytes in the shared allocation.
    fn put_short(&mut self, at: usize, record: &[&[u8]]) {
        let (extent, before) = (self.extent(at), self.bytes.len());
        counted::replace(&mut self.bytes, extent, record);
        let growth = self.bytes.len().wrapping_sub(before) as u16;
        // Loop over all bounds, not only the later ones, so that the compiler vectorizes the loop.
        for (number, end) in (0..).zip(&mut self.bounds.0[1..]) {
            *end = end.wrapping_add(if number >= at as i16 { growth } else { 0 });
        }
        let is_settled = self.bytes.len() < before || at + 1 == RECORDS;
        if is_settled && self.bytes.capacity() > self.bytes.len() * 4 / 3 + 64 {
            self.bytes.shrink_to(size_class(self.bytes.len()));
        }
    }

    /// Sets a record's own allocation, and returns the old one. Both may be empty.
    #[inline]
    fn put_long(&mut self, at: usize, record: Box<[u8]>) -> Box<[u8]> {
        if at >= self.long.len() && !record.is_empty() {
            let mut old = std::mem::take(&mut self.long).into_iter();
            self.long = (0..(at + 1).next_multiple_of(4)).map(|_| old.next().unwrap_or_default()).collect();
        }
        self.long.get_mut(at).map(|long| std::mem::replace(long, record)).unwrap_or_default()
    }
}

impl Blocks {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len
    }

    #[inline(always)]
    pub(super) fn get(&self, at: usize) -> &[u8] {
        let (block, at) = (self.blocks.get(at / RECORDS), at % RECORDS);
        let extent = block.extent(at);
        if extent.is_empty() { &block.long[at] } else { &block.bytes[extent] }
    }

    pub(super) fn replace(&mut self, at: usize, record: &[&[u8]]) {
        let (block, len) = (self.blocks.get_mut(at / RECORDS), counted::total(record));
        let extent = block.extent(at % RECORDS);
        if extent.len() == len {
            counted::fill(&mut block.bytes[extent], record);
        } else if len > SHORT_BYTES_MAX {
            self.put(at, &[], record.concat().into());
        } else {
            self.put(at, record, Box::default());
        }
    }

    /// Like `replace`, but does not copy a long record.
    pub(super) fn replace_with(&mut self, at: usize, record: Box<[u8]>) {
        if record.len() > SHORT_BYTES_MAX {
            self.put(at, &[], record);
        } else {
            self.replace(at, &[&record]);
        }
    }

    /// Adds an empty record at the end and returns its number. The caller must replace that record next.
    pub(super) fn grow(&mut self) -> usize {
        if self.len.is_multiple_of(RECORDS) {
            // Starting with 7/8 of the previous block's size saves reallocations, and adds little to a large table.
            let previous =
                (self.len >= 8 * RECORDS).then(|| self.blocks.get(self.len / RECORDS - 1).bytes.len());
            let bytes = Vec::with_capacity(size_class(previous.unwrap_or(0) * 7 / 8));
            self.block_bytes += size_class(bytes.capacity());
            self.blocks.push(Block { bytes, ..Block::default() });
        }
        self.len += 1;
        self.len - 1
    }

    /// Removes a record and moves the last one to its place.
    pub(super) fn swap_remove(&mut self, at: usize) {
        let (last, mut short) = (self.len - 1, [0; SHORT_BYTES_MAX]);
        let block = self.blocks.get(last / RECORDS);
        let extent = block.extent(last % RECORDS);
        let short = &mut short[..extent.len()];
        short.copy_from_slice(&block.bytes[extent]);
        let long = self.put(last, &[], Box::default());
        if at != last && long.is_empty() {
            self.replace(at, &[short]);
        } else if at != last {
            self.put(at, &[], long);
        }
        self.len = last;
        if last.is_multiple_of(RECORDS) {
            self.block_bytes -= self.blocks.pop().bytes_around(0);
        }
    }

    /// Stores a short record, a long record or neither. Returns the old record if it was long.
    fn put(&mut self, at: usize, short: &[&[u8]], long: Box<[u8]>) -> Box<[u8]> {
        let (block, at) = (self.blocks.get_mut(at / RECORDS), at % RECORDS);
        self.block_bytes -= block.bytes_around(at);
        block.put_short(at, short);
        let old = block.put_long(at, long);
        self.block_bytes += block.bytes_around(at);
        old
    }

    pub(super) fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation.each_leaf(self.blocks.len(), |relocation, at| {
            let block = self.blocks.get_mut(at);
            self.block_bytes -= block.bytes_around(RECORDS);
            relocation.vec(&mut block.bytes);
            if block.long.iter().all(|long| long.is_empty()) {
                block.long = Box::default();
            }
            block.long.iter_mut().for_each(|long| relocation.slice(long));
            relocation.slice(&mut block.long);
            self.block_bytes += block.bytes_around(RECORDS);
        })?;
        self.blocks.relocate(relocation);
        Ok(())
    }

    /// Drops the records, calling `between` every few hundred.
    pub(super) fn dispose(mut self, between: &mut dyn FnMut()) {
        for number in (0..self.blocks.len()).rev() {
            drop(self.blocks.pop());
            if number.is_multiple_of(16) {
                between();
            }
        }
    }

    #[inline]
    pub(super) fn heap_bytes(&self) -> usize {
        self.block_bytes + self.blocks.heap_bytes()
    }

    #[cfg(test)]
    pub(super) fn counted_heap_bytes(&self) -> usize {
        block_bytes(&self.blocks) + self.blocks.counted_heap_bytes()
    }
}

fn block_bytes(blocks: &Chunks<Block>) -> usize {
    let of =
        |block: &Block| block.bytes_around(RECORDS) + block.long.iter().map(|long| long.len()).sum::<usize>();
    (0..blocks.len()).map(|at| of(blocks.get(at))).sum()
}

impl Clone for Blocks {
    fn clone(&self) -> Self {
        let blocks = self.blocks.clone();
        Self { block_bytes: block_bytes(&blocks), blocks, len: self.len }
    }
}
