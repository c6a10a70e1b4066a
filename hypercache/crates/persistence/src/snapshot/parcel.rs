//! Keys on their way to another node: captured as for a snapshot, and written in the same way.

use std::sync::Arc;
use std::time::Duration;

use hypercache_data::keyspace::capture::Captured;
use hypercache_data::keyspace::capture::Control;
use hypercache_data::keyspace::capture::LargeEntry;
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::rdb::Malformed;
use hypercache_data::rdb::Reader;
use hypercache_data::rdb::part::WHOLE_BYTES_MAX;
use hypercache_data::value::limits::Limits;

use crate::snapshot::entry;
use crate::snapshot::large;
use crate::snapshot::take::Busy;
use crate::snapshot::take::keeper::Part;
use crate::snapshot::take::queue::Queue;
use crate::snapshot::write::Chunk;

/// What comes of capturing shards.
#[derive(Debug)]
pub enum Parcel {
    /// Some entries of a shard, for `unpack`.
    Entries {
        /// The number that the shard was given.
        shard: u32,
        /// The entries.
        bytes: Vec<u8>,
    },
    /// An entry that is too large for one buffer. See `snapshot::large`.
    Large {
        /// The number that the shard was given.
        shard: u32,
        /// The entry.
        entry: LargeEntry,
    },
    /// All that a shard had is there.
    Finished(u32),
    /// A shard has gone away with its keys, or the capture was cancelled.
    Lost(u32),
}

/// Captures shards, which may be of several stores. Dropping it ends the capture.
#[derive(Debug)]
pub struct Packing {
    id: u64,
    queue: Arc<Queue>,
}

impl Packing {
    /// `id` tells this capture from others.
    pub fn new(id: u64) -> Self {
        Self::controlled_by(id, &Arc::default())
    }

    /// As `new`. `control` can cancel the capture, and accounts for its memory.
    pub fn controlled_by(id: u64, control: &Arc<Control>) -> Self {
        Self { id, queue: Queue::new(control) }
    }

    /// Captures a shard as it is now, under a number of the caller's.
    ///
    /// # Errors
    /// Another capture is in the way. This one is to be dropped.
    pub fn begin(&self, number: u32, shard: &mut Shard) -> Result<(), Busy> {
        self.queue.begin(self.id, number, shard)
    }

    /// Has a shard hand over about so many more entries.
    pub fn step(&self, shard: &mut Shard, entries: usize) {
        shard.capture_on(self.id, entries);
    }

    /// As `step`. Returns whether this capture was in progress in the shard.
    pub fn advance(&self, shard: &mut Shard, entries: usize) -> bool {
        shard.capture_on(self.id, entries).is_some()
    }

    /// The size of the captured entries that `next` has not returned yet.
    pub fn waiting_bytes(&self) -> u64 {
        self.queue.progress.waiting_bytes()
    }

    /// Has a shard hand over nothing more.
    pub fn give_up(&self, shard: &mut Shard) {
        shard.end_capture(self.id);
    }

    /// What has come of it meanwhile.
    pub fn next(&self) -> Option<Parcel> {
        let number = |shard: usize| u32::try_from(shard).unwrap_or(u32::MAX);
        Some(match self.queue.next(Duration::ZERO)? {
            Part::Chunk(Chunk { shard, bytes, .. }) => Parcel::Entries { shard, bytes },
            Part::Large(shard, entry, _) => {
                if entry.bytes > WHOLE_BYTES_MAX {
                    Parcel::Large { shard, entry }
                } else {
                    Parcel::Entries { shard, bytes: large::to_bytes(&entry) }
                }
            }
            Part::Finished(shard) => Parcel::Finished(number(shard)),
            Part::Lost(shard) => Parcel::Lost(number(shard)),
        })
    }
}

/// The entries of a parcel.
///
/// # Errors
/// It is none.
pub fn unpack(bytes: &[u8], limits: &Limits) -> Result<Vec<Captured<Entry>>, Malformed> {
    let (mut reader, mut entries) = (Reader::new(bytes), Vec::new());
    while reader.remaining() > 0 {
        entries.push(entry::read(&mut reader, limits)?);
    }
    Ok(entries)
}
