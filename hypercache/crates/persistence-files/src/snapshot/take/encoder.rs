//! Encodes a shard's captured entries into buffers while the shard is locked.

use std::mem;
use std::sync::Arc;

use crossbeam_channel::Sender;
use hypercache_data::keyspace::capture::{CaptureSink, Captured, LargeEntry};
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::rdb::part::WHOLE_BYTES_MAX;

use crate::snapshot::entry;
use crate::snapshot::progress::Progress;
use crate::snapshot::write::{BLOCK_BYTES, Chunk};

/// Extra capacity for the entry that fills a chunk.
const SPARE_BYTES: usize = BLOCK_BYTES / 16;

/// A message from a shard to the writing thread.
#[derive(Debug)]
pub(in crate::snapshot) enum Part {
    Chunk(Chunk),
    /// A large entry of this shard, not encoded yet, and the memory that it keeps alive.
    Large(u32, LargeEntry, usize),
    /// A shard is complete.
    Finished(usize),
    /// A shard will never be complete.
    Lost(usize),
    /// A compressed value is damaged, so its shard will never be complete.
    Damaged,
}

impl Part {
    /// The memory that it keeps alive.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Chunk(chunk) => chunk.bytes.len(),
            Self::Large(_, _, bytes) => *bytes,
            Self::Finished(_) | Self::Lost(_) | Self::Damaged => 0,
        }
    }
}

#[derive(Debug)]
pub(in crate::snapshot) struct ShardEncoder {
    chunk: Chunk,
    progress: Arc<Progress>,
    parts: Sender<Part>,
    /// The size of the shard, once it has left its store.
    flushed_bytes: u64,
    is_finished: bool,
}

impl ShardEncoder {
    pub(in crate::snapshot) fn new(shard: u32, progress: Arc<Progress>, parts: Sender<Part>) -> Self {
        let chunk = Chunk { shard, ..Chunk::default() };
        Self { chunk, progress, parts, flushed_bytes: 0, is_finished: false }
    }

    fn flush(&mut self, next: Vec<u8>) {
        let next = Chunk { shard: self.chunk.shard, entries: 0, bytes: next };
        let chunk = mem::replace(&mut self.chunk, next);
        if chunk.entries > 0 {
            self.send(Part::Chunk(chunk));
        }
    }

    fn send(&self, part: Part) {
        self.progress.queue(part.bytes());
        // Sending fails only if the capture has ended.
        drop(self.parts.send(part));
    }
}

impl CaptureSink for ShardEncoder {
    fn keep(&mut self, captured: Captured<&Entry>) {
        self.chunk.bytes = entry::write(captured, mem::take(&mut self.chunk.bytes));
        self.chunk.entries += 1;
        if self.chunk.bytes.len() >= BLOCK_BYTES {
            // Preallocate the next chunk. The first grows on demand, because most shards hand over few entries.
            self.flush(Vec::with_capacity(BLOCK_BYTES + SPARE_BYTES));
        }
    }

    fn keep_large(&mut self, entry: LargeEntry) {
        // A very large entry usually shares most of its memory with the live value, if there is one.
        let bytes = if self.flushed_bytes > 0 { entry.bytes } else { entry.bytes.min(2 * WHOLE_BYTES_MAX) };
        self.send(Part::Large(self.chunk.shard, entry, bytes));
    }

    fn damaged(&mut self) {
        self.send(Part::Damaged);
    }

    fn flushed(&mut self, bytes: usize) {
        self.flushed_bytes += bytes as u64;
        self.progress.control.add_flushed(bytes as u64);
    }

    fn finish(mut self: Box<Self>) {
        self.flush(Vec::new());
        self.is_finished = true;
        self.send(Part::Finished(self.chunk.shard as usize));
    }

    fn is_over(&self) -> bool {
        self.progress.is_cancelled()
    }
}

impl Drop for ShardEncoder {
    fn drop(&mut self) {
        self.progress.control.remove_flushed(self.flushed_bytes);
        if !self.is_finished {
            self.send(Part::Lost(self.chunk.shard as usize));
        }
    }
}
