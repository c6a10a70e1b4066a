//! Takes over the entries of one shard under its lock, as bytes in memory of its own.

use std::mem;
use std::sync::Arc;

use crossbeam_channel::Sender;
use hypercache_data::keyspace::capture::Captured;
use hypercache_data::keyspace::capture::Keeper;
use hypercache_data::keyspace::capture::LargeEntry;
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::rdb::part::WHOLE_BYTES_MAX;

use crate::snapshot::entry;
use crate::snapshot::progress::Progress;
use crate::snapshot::write::BLOCK_BYTES;
use crate::snapshot::write::Chunk;

/// Room beyond a full chunk for the entry that fills it.
const SPARE_BYTES: usize = BLOCK_BYTES / 16;

/// What keepers tell the thread that writes.
#[derive(Debug)]
pub(in crate::snapshot) enum Part {
    /// Entries.
    Chunk(Chunk),
    /// A large entry of this shard, not encoded yet, and the memory that it keeps alive.
    Large(u32, LargeEntry, usize),
    /// A shard has handed over all that it had.
    Finished(usize),
    /// A shard will not.
    Lost(usize),
}

impl Part {
    /// The memory that it keeps alive.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Chunk(chunk) => chunk.bytes.len(),
            Self::Large(_, _, bytes) => *bytes,
            Self::Finished(_) | Self::Lost(_) => 0,
        }
    }
}

/// See the module.
#[derive(Debug)]
pub(in crate::snapshot) struct ShardKeeper {
    chunk: Chunk,
    progress: Arc<Progress>,
    parts: Sender<Part>,
    /// The size of the shard, once it has left its store.
    flushed_bytes: u64,
    is_finished: bool,
}

impl ShardKeeper {
    pub(in crate::snapshot) fn new(shard: u32, progress: Arc<Progress>, parts: Sender<Part>) -> Self {
        let chunk = Chunk { shard, ..Chunk::default() };
        Self { chunk, progress, parts, flushed_bytes: 0, is_finished: false }
    }

    fn hand_on(&mut self, next: Vec<u8>) {
        let next = Chunk { shard: self.chunk.shard, entries: 0, bytes: next };
        let chunk = mem::replace(&mut self.chunk, next);
        if chunk.entries > 0 {
            self.tell(Part::Chunk(chunk));
        }
    }

    fn tell(&self, part: Part) {
        self.progress.queue(part.bytes());
        // Where nobody listens any more, nobody wants it.
        drop(self.parts.send(part));
    }
}

impl Keeper for ShardKeeper {
    fn keep(&mut self, captured: Captured<&Entry>) {
        self.chunk.bytes = entry::write(captured, mem::take(&mut self.chunk.bytes));
        self.chunk.entries += 1;
        if self.chunk.bytes.len() >= BLOCK_BYTES {
            // The next one will be as long; the first grows, since most shards hand over few entries at a time.
            self.hand_on(Vec::with_capacity(BLOCK_BYTES + SPARE_BYTES));
        }
    }

    fn keep_large(&mut self, entry: LargeEntry) {
        // A very large entry usually shares most of its memory with the live value, if there is one.
        let bytes = if self.flushed_bytes > 0 { entry.bytes } else { entry.bytes.min(2 * WHOLE_BYTES_MAX) };
        self.tell(Part::Large(self.chunk.shard, entry, bytes));
    }

    fn flushed(&mut self, bytes: usize) {
        self.flushed_bytes += bytes as u64;
        self.progress.control.add_flushed(bytes as u64);
    }

    fn finish(mut self: Box<Self>) {
        self.hand_on(Vec::new());
        self.is_finished = true;
        self.tell(Part::Finished(self.chunk.shard as usize));
    }

    fn is_over(&self) -> bool {
        self.progress.is_cancelled()
    }
}

impl Drop for ShardKeeper {
    fn drop(&mut self) {
        self.progress.control.remove_flushed(self.flushed_bytes);
        if !self.is_finished {
            self.tell(Part::Lost(self.chunk.shard as usize));
        }
    }
}
