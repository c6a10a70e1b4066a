//! Iterates over a snapshot's blocks, and skips and reports corrupt parts.

use std::io;
use std::sync::Arc;

use memchr::memmem::Finder;
use xxhash_rust::xxh3::Xxh3;

use crate::disk::DiskFile;
use crate::snapshot::format::{BLOCK, BLOCK_MAGIC, Block, END, HEAD, Sums};
use crate::snapshot::read::Damage;
use crate::window::Window;

/// The chunk size of the search for the next block.
const SEARCHED: u64 = 1 << 20;

/// A block of more bytes, compressed or not, is verified in pieces of this size and then decoded from the file.
const BUFFERED_BYTES_MAX: u64 = 256 << 10;

pub(in crate::snapshot) type Stored = Option<Vec<u8>>;

pub(in crate::snapshot) enum Piece {
    /// A block with its stored bytes, unless they are too large to buffer.
    Block(StoredBlock),
    Damage(Damage),
}

pub(in crate::snapshot) struct StoredBlock {
    pub block: Block,
    pub offset: u64,
    pub stored: Stored,
}

pub(in crate::snapshot) struct Blocks {
    window: Window,
    id: u64,
    at: u64,
    /// The offset at which the blocks end.
    until: u64,
    /// `None` if the trailer is unreadable.
    sums: Option<Sums>,
    /// The running file checksum; `None` after any corruption.
    checksum: Option<Xxh3>,
    /// The number of the next block.
    next: u64,
    /// Corruption was just reported, so a gap in the block numbers is expected.
    was_damaged: bool,
    pending: Option<Piece>,
    is_over: bool,
}

impl Blocks {
    pub(super) fn new(
        file: Arc<dyn DiskFile>,
        length: u64,
        id: u64,
        has_valid_header: bool,
        sums: Option<Sums>,
    ) -> Self {
        let damaged = || damage(0, "the header is corrupt".to_owned());
        Self {
            window: Window::new(file, length),
            id,
            at: HEAD as u64,
            until: if sums.is_some() { length.saturating_sub(END as u64) } else { length },
            sums,
            checksum: None,
            next: 0,
            was_damaged: !has_valid_header,
            pending: (!has_valid_header).then(damaged),
            is_over: false,
        }
    }

    pub(in crate::snapshot) fn next_piece(&mut self) -> io::Result<Option<Piece>> {
        if let Some(pending) = self.pending.take() {
            return Ok(Some(pending));
        }
        if self.at == HEAD as u64 && !self.was_damaged {
            let mut checksum = Xxh3::new();
            checksum.update(self.window.get(0, HEAD as u64)?);
            self.checksum = Some(checksum);
        }
        if self.at >= self.until {
            return Ok(self.end());
        }
        let offset = self.at;
        match self.block()? {
            Ok((block, stored)) => {
                self.at += BLOCK as u64 + block.stored;
                let (expected, known) = (self.next, self.was_damaged);
                let reason = format!("found block {}, expected block {expected}", block.number);
                if block.number < expected {
                    return Ok(Some(self.damaged(offset, reason)));
                }
                let piece = Piece::Block(StoredBlock { block, offset, stored });
                let is_unexpected_gap = block.number > expected && !known;
                let damage = is_unexpected_gap.then(|| self.damaged(offset, reason));
                (self.next, self.was_damaged) = (block.number.saturating_add(1), false);
                let Some(damage) = damage else { return Ok(Some(piece)) };
                self.pending = Some(piece);
                Ok(Some(damage))
            }
            Err(reason) => {
                self.at = self.search(offset + 1)?;
                Ok(Some(self.damaged(offset, reason.to_owned())))
            }
        }
    }

    fn damaged(&mut self, offset: u64, reason: String) -> Piece {
        self.was_damaged = true;
        self.checksum = None;
        damage(offset, reason)
    }

    /// Reads the block at the current offset, or returns why it is corrupt.
    fn block(&mut self) -> io::Result<Result<(Block, Stored), &'static str>> {
        let header = self.window.get(self.at, BLOCK as u64)?;
        let Some(block) = Block::decode(header, self.id) else {
            return Ok(Err("expected a block header"));
        };
        if let Some(checksum) = &mut self.checksum {
            checksum.update(header);
        }
        let begin = self.at + BLOCK as u64;
        if block.stored > self.until.saturating_sub(begin) {
            return Ok(Err("a block is truncated"));
        }
        if block.stored.max(block.raw) > BUFFERED_BYTES_MAX {
            let (mut own, end) = (Xxh3::with_seed(self.id), begin + block.stored);
            for at in (begin..end).step_by(BUFFERED_BYTES_MAX as usize) {
                let piece = self.window.get(at, BUFFERED_BYTES_MAX.min(end - at))?;
                self.checksum.iter_mut().chain([&mut own]).for_each(|checksum| checksum.update(piece));
            }
            return Ok(if own.digest() == block.checksum {
                Ok((block, None))
            } else {
                Err("block checksum mismatch")
            });
        }
        let stored = self.window.get(begin, block.stored)?;
        if !block.is_of(stored, self.id) {
            return Ok(Err("block checksum mismatch"));
        }
        if let Some(checksum) = &mut self.checksum {
            checksum.update(stored);
        }
        Ok(Ok((block, Some(stored.to_vec()))))
    }

    /// The offset of the next block header at or after `from`, or `until` if there is none.
    fn search(&mut self, mut from: u64) -> io::Result<u64> {
        let magic = Finder::new(&BLOCK_MAGIC);
        while from < self.until {
            let bytes = self.window.get(from, SEARCHED.min(self.until - from))?;
            let is_header = |at: &usize| bytes.get(*at..).and_then(|at| Block::decode(at, self.id)).is_some();
            if let Some(at) = magic.find_iter(bytes).find(is_header) {
                return Ok(from + at as u64);
            }
            if bytes.len() < BLOCK {
                break;
            }
            // A header may span two chunks.
            from += (bytes.len() - BLOCK + 1) as u64;
        }
        Ok(self.until)
    }

    /// Reports, once, corruption that shows only at the end of the file.
    fn end(&mut self) -> Option<Piece> {
        if self.is_over || self.was_damaged {
            return None;
        }
        self.is_over = true;
        let missing = |sums: &Sums| sums.blocks != self.next;
        let reason = match (self.sums, self.checksum.take()) {
            (None, _) => "the trailer is missing or corrupt",
            (Some(sums), _) if missing(&sums) => "the last blocks are missing",
            (Some(sums), Some(checksum)) if checksum.digest() != sums.checksum => "file checksum mismatch",
            _ => return None,
        };
        Some(damage(self.at, reason.to_owned()))
    }
}

fn damage(offset: u64, reason: String) -> Piece {
    Piece::Damage(Damage { offset, reason })
}
