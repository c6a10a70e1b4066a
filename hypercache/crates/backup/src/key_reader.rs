//! Reads a capture key by key, for a writer of another format.

use hypercache_data::keyspace::capture::{Captured, LargeEntry};
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::value::limits::Limits;
use hypercache_persistence_files::snapshot::large;
use hypercache_persistence_files::snapshot::parcel::{CaptureChunk, unpack};
use hypercache_store::captures::Claim;
use hypercache_store::streams::Partition;

use crate::capture::Capture;
use crate::{ImageError, Source};

type Entries = Vec<Captured<Entry>>;

/// Some keys of one store.
pub enum Batch {
    Entries(Entries),
    /// A key whose value shares its memory with the live value.
    Large(LargeEntry),
}

/// The keys of a partition at one point in time.
pub struct KeyReader {
    capture: Capture,
    limits: Limits,
}

impl Source {
    /// Begins a capture under a claim on `scope_of(partition)`. `at_start` runs at the capture's point in time, while
    /// all shards of the partition are locked.
    pub fn key_reader(
        &self,
        partition: Partition,
        claim: Claim,
        at_start: impl FnOnce(),
    ) -> Result<KeyReader, ImageError> {
        let (capture, _) = self.begin(partition, None, claim, at_start)?;
        Ok(KeyReader { capture, limits: self.registry.limits() })
    }
}

impl KeyReader {
    /// The next batch of keys, and the index of their store. Blocks the thread.
    pub fn next_batch(&mut self) -> Result<Option<(usize, Batch)>, ImageError> {
        self.capture.check()?;
        let (shard, batch) = match self.capture.next_parcel()? {
            Some(CaptureChunk::Entries { shard, bytes }) => (shard, Batch::Entries(self.unpack(&bytes)?)),
            Some(CaptureChunk::Large { shard, entry }) => (shard, Batch::Large(entry)),
            _ => return Ok(None),
        };
        Ok(Some((self.capture.store_index(shard), batch)))
    }

    /// As `next_batch`, but copies a large value.
    pub fn next_entries(&mut self) -> Result<Option<(usize, Entries)>, ImageError> {
        let (store, bytes) = match self.next_batch()? {
            Some((store, Batch::Entries(entries))) => return Ok(Some((store, entries))),
            Some((store, Batch::Large(entry))) => (store, large::to_bytes(&entry)),
            None => return Ok(None),
        };
        Ok(Some((store, self.unpack(&bytes)?)))
    }

    fn unpack(&self, bytes: &[u8]) -> Result<Entries, ImageError> {
        unpack(bytes, &self.limits).map_err(ImageError::failed)
    }
}
