//! The blocks of a snapshot's file in order, and what stands where one should be.

use std::io;
use std::sync::Arc;

use memchr::memmem::Finder;
use xxhash_rust::xxh3::Xxh3;

use crate::disk::DiskFile;
use crate::snapshot::format::BLOCK;
use crate::snapshot::format::BLOCK_MAGIC;
use crate::snapshot::format::Block;
use crate::snapshot::format::END;
use crate::snapshot::format::HEAD;
use crate::snapshot::format::Sums;
use crate::snapshot::read::Damage;
use crate::window::Window;

/// Bytes that are looked through at once for the next block.
const SEARCHED: u64 = 1 << 20;

/// A block of more bytes, compressed or not, is verified in pieces of this size and then decoded from the file.
const BUFFERED_BYTES_MAX: u64 = 256 << 10;

pub(in crate::snapshot) type Stored = Option<Vec<u8>>;

/// What a file has at a place.
pub(in crate::snapshot) enum Piece {
    /// Entries as they are stored; none if they are too large to buffer.
    Block { block: Block, offset: u64, stored: Stored },
    /// Something else.
    Damage(Damage),
}

/// See the module.
pub(in crate::snapshot) struct Blocks {
    window: Window,
    id: u64,
    at: u64,
    /// Where blocks end.
    until: u64,
    /// What the end of the file says; none: it cannot be read.
    sums: Option<Sums>,
    /// Of all that was read, as long as all of it was whole.
    checksum: Option<Xxh3>,
    /// The number of the next block.
    next: u64,
    /// Some blocks before the next may be missing: that was told.
    was_damaged: bool,
    pending: Option<Piece>,
    is_over: bool,
}

impl Blocks {
    pub(super) fn new(
        file: Arc<dyn DiskFile>,
        length: u64,
        id: u64,
        begins_whole: bool,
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
            was_damaged: !begins_whole,
            pending: (!begins_whole).then(damaged),
            is_over: false,
        }
    }

    /// The next piece; none at the end.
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
                let piece = Piece::Block { block, offset, stored };
                let told = block.number > expected && !known;
                let damage = told.then(|| self.damaged(offset, reason));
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

    /// The block here, or what is wrong.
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

    /// Where the next header of a block is from a place on; the end where there is none.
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
            // A header may begin in what is looked through and end behind it.
            from += (bytes.len() - BLOCK + 1) as u64;
        }
        Ok(self.until)
    }

    /// Tells once what only shows at the end.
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
