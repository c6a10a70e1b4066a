//! Captures keys for transfer to another node, in the encoding of snapshots.

use std::sync::Arc;
use std::time::Duration;

use hypercache_data::keyspace::capture::{Captured, Control, LargeEntry};
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::rdb::part::WHOLE_BYTES_MAX;
use hypercache_data::rdb::{Malformed, Reader};
use hypercache_data::value::limits::Limits;

use crate::snapshot::take::Busy;
use crate::snapshot::take::encoder::Part;
use crate::snapshot::take::queue::Queue;
use crate::snapshot::write::Chunk;
use crate::snapshot::{entry, large};

/// One piece of a capture's output.
#[derive(Debug)]
pub enum CaptureChunk {
    /// Some entries of a shard, for `unpack`.
    Entries {
        /// The number passed to `ShardCapture::begin`.
        shard: u32,
        bytes: Vec<u8>,
    },
    /// An entry that is too large for one buffer. See `snapshot::large`.
    Large {
        /// The number passed to `ShardCapture::begin`.
        shard: u32,
        entry: LargeEntry,
    },
    /// A shard is complete.
    Finished(u32),
    /// A shard was dropped with its keys, or the capture was cancelled.
    Lost(u32),
    /// A compressed value is damaged, so the capture cannot complete.
    Damaged,
}

/// Captures shards, which may be of several stores. Dropping it ends the capture.
#[derive(Debug)]
pub struct ShardCapture {
    id: u64,
    queue: Arc<Queue>,
}

impl ShardCapture {
    /// `id` identifies the capture. `control` can cancel it, and accounts for its memory.
    pub fn new(id: u64, control: &Arc<Control>) -> Self {
        Self { id, queue: Queue::new(control) }
    }

    /// Starts to capture a shard's current state. Its output will carry `number`. If another capture is in progress,
    /// this fails, and the caller must drop this one.
    pub fn begin(&self, number: u32, shard: &mut Shard) -> Result<(), Busy> {
        self.queue.begin(self.id, number, shard)
    }

    /// Captures about `entries` more entries of a shard. Returns whether this capture was in progress there.
    pub fn step(&self, shard: &mut Shard, entries: usize) -> bool {
        shard.capture_on(self.id, entries).is_some()
    }

    /// The size of the captured entries that `next` has not returned yet.
    pub fn waiting_bytes(&self) -> u64 {
        self.queue.progress.waiting_bytes()
    }

    /// Ends the capture in a shard.
    pub fn give_up(&self, shard: &mut Shard) {
        shard.end_capture(self.id);
    }

    /// The next piece of output, if one is ready.
    pub fn next(&self) -> Option<CaptureChunk> {
        let number = |shard: usize| u32::try_from(shard).unwrap_or(u32::MAX);
        Some(match self.queue.next(Duration::ZERO)? {
            Part::Chunk(Chunk { shard, bytes, .. }) => CaptureChunk::Entries { shard, bytes },
            Part::Large(shard, entry, _) => {
                if entry.bytes > WHOLE_BYTES_MAX {
                    CaptureChunk::Large { shard, entry }
                } else {
                    CaptureChunk::Entries { shard, bytes: large::to_bytes(&entry) }
                }
            }
            Part::Finished(shard) => CaptureChunk::Finished(number(shard)),
            Part::Lost(shard) => CaptureChunk::Lost(number(shard)),
            Part::Damaged => CaptureChunk::Damaged,
        })
    }
}

/// Decodes the bytes of `CaptureChunk::Entries`.
pub fn unpack(bytes: &[u8], limits: &Limits) -> Result<Vec<Captured<Entry>>, Malformed> {
    let (mut reader, mut entries) = (Reader::new(bytes), Vec::new());
    while reader.remaining() > 0 {
        entries.push(entry::read(&mut reader, limits)?);
    }
    Ok(entries)
}
