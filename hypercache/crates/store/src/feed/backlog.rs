//! The most recent bytes of a stream, in blocks of a fixed size.

use std::collections::VecDeque;

const BLOCK_BYTES: usize = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// All but the last one are full.
    blocks: VecDeque<Vec<u8>>,
    /// The offset of its first byte.
    pub start: u64,
    /// The offset after its last byte.
    pub end: u64,
}

impl Backlog {
    pub(super) fn push(&mut self, mut bytes: &[u8]) {
        self.end += bytes.len() as u64;
        while !bytes.is_empty() {
            match self.blocks.back_mut().filter(|block| block.len() < BLOCK_BYTES) {
                Some(block) => {
                    let (head, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - block.len()));
                    block.extend_from_slice(head);
                    bytes = rest;
                }
                None => self.blocks.push_back(Vec::with_capacity(BLOCK_BYTES)),
            }
        }
    }

    /// The bytes from `offset` to the end of its block. `offset` is not before `start`.
    pub(super) fn from(&self, offset: u64) -> &[u8] {
        let at = (offset - self.start) as usize;
        self.blocks.get(at / BLOCK_BYTES).map_or(&[], |block| &block[at % BLOCK_BYTES..])
    }

    /// Frees the blocks that end at or before `offset`, which is not after `end`.
    pub(super) fn drop_before(&mut self, offset: u64) {
        while self.start + BLOCK_BYTES as u64 <= offset {
            self.blocks.pop_front();
            self.start += BLOCK_BYTES as u64;
        }
    }
}
