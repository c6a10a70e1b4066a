//! Takes a snapshot of a store that is in use.

pub(super) mod encoder;
pub(super) mod queue;
mod walk;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_config::Compression;
use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::capture::{Control, DAMAGED};
use hypercache_data::keyspace::shard::Shard;
use thiserror::Error;

use crate::disk::Disk;
use crate::snapshot::format::{Head, Sums};
use crate::snapshot::progress::Progress;
use crate::snapshot::take::encoder::Part;
use crate::snapshot::take::queue::Queue;
use crate::snapshot::take::walk::Walk;
use crate::snapshot::write::Writer;

/// How long to wait for shards that are in no store, because they are being swapped or dropped.
const MISSING_SHARD_WAIT: Duration = Duration::from_millis(5);

/// The snapshot does not pause while more captured bytes than this wait to be written.
const WAITING_BYTES_MAX: u64 = 4 << 20;

/// Throttles a snapshot.
pub struct Pace<'p> {
    /// The entries to visit per hold of a shard lock.
    pub entries: usize,
    /// Called without locks between steps of tens of microseconds, with the fsync time since the previous call. It may
    /// sleep, and returns whether other threads are busy.
    pub between: Option<&'p mut dyn FnMut(Duration) -> bool>,
}

impl Default for Pace<'_> {
    fn default() -> Self {
        Self { entries: 64, between: None }
    }
}

/// A finished snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    pub sums: Sums,
    /// The file size.
    pub bytes: u64,
    /// The time since the file was created.
    pub took: Duration,
}

/// Why a snapshot failed. An earlier file of the same name is intact, unless the final directory sync failed: then
/// either file may survive.
#[derive(Debug, Error)]
pub enum TakeError {
    #[error("{path}: {error}")]
    Disk { path: PathBuf, error: io::Error },
    #[error("the snapshot was cancelled")]
    Cancelled,
    /// A shard was not captured, or was dropped before it handed over its keys.
    #[error("keys of shard {0} are missing")]
    Incomplete(usize),
    #[error("{DAMAGED}")]
    Damaged,
}

/// Another snapshot is capturing the same keys. It may have started in another store, before a swap.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("another snapshot of these keys is in progress")]
pub struct Busy;

/// A snapshot in progress. Dropping it cancels the snapshot.
#[derive(Debug)]
pub struct SnapshotTask {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    head: Head,
    compression: Compression,
    /// The number of shards whose capture has started.
    begun: usize,
    queue: Arc<Queue>,
}

impl SnapshotTask {
    /// Does no I/O, so the caller may hold shard locks.
    pub fn new(disk: Arc<dyn Disk>, path: PathBuf, head: Head, compression: Compression) -> Self {
        Self { disk, path, head, compression, begun: 0, queue: Queue::new(&Arc::default()) }
    }

    /// Lets `control` hurry and cancel it, and account for its memory. Call it before `begin`.
    #[must_use]
    pub fn controlled_by(self, control: &Arc<Control>) -> Self {
        Self { queue: Queue::new(control), ..self }
    }

    /// Starts to capture a shard. Call it for every shard while all are locked; that fixes the snapshot's point in
    /// time. If another snapshot is in progress, this fails, and the caller must drop this one.
    pub fn begin(&mut self, number: u32, shard: &mut Shard) -> Result<(), Busy> {
        self.queue.begin(self.head.id, number, shard)?;
        self.begun += 1;
        Ok(())
    }

    pub fn progress(&self) -> Arc<Progress> {
        Arc::clone(&self.queue.progress)
    }

    /// Collects the keys and writes the file. Call it on a background thread, without locks. `keyspaces` returns all of
    /// the node's current keyspaces, because shards can move between stores during the capture.
    pub fn run<'k>(
        self,
        keyspaces: impl Fn() -> Vec<&'k Keyspace>,
        pace: Pace<'_>,
    ) -> Result<Summary, TakeError> {
        let taken = self.collect(&keyspaces, pace);
        if taken.is_err() {
            // End the capture now. Its buffered entries would otherwise stay in memory until the next write.
            self.queue.progress.cancel();
            walk::abandon(&keyspaces(), self.head.id);
        }
        taken
    }

    fn collect<'k>(
        &self,
        keyspaces: &dyn Fn() -> Vec<&'k Keyspace>,
        mut pace: Pace<'_>,
    ) -> Result<Summary, TakeError> {
        let (began, shards) = (Instant::now(), self.head.shards as usize);
        if self.begun < shards {
            return Err(TakeError::Incomplete(self.begun));
        }
        let disk_error = |error| TakeError::Disk { path: self.path.clone(), error };
        let mut file = Writer::create(Arc::clone(&self.disk), self.path.clone(), self.head, self.compression)
            .map_err(disk_error)?;
        let mut walk = Walk::new(self.head.id, shards, keyspaces);
        let progress = &*self.queue.progress;
        while !walk.is_done() {
            if progress.control.is_hurried() {
                file.set_others_busy(false);
            } else if let Some(between) = &mut pace.between
                && progress.waiting_bytes() < WAITING_BYTES_MAX
            {
                let others_busy = between(file.take_sync_time());
                file.set_others_busy(others_busy);
            }
            // Commands hand over entries without backpressure, so drain the queue before capturing more.
            let part = match self.queue.next(Duration::ZERO) {
                Some(part) => part,
                None if walk.step(pace.entries) => continue,
                None => match self.queue.next(MISSING_SHARD_WAIT) {
                    Some(part) => part,
                    None => continue,
                },
            };
            match part {
                Part::Chunk(chunk) => {
                    let keys = u64::from(chunk.entries);
                    file.add(chunk).map_err(disk_error)?;
                    progress.add_keys(keys);
                    progress.set_bytes(file.bytes());
                }
                Part::Large(shard, entry, _) => {
                    let written = file.add_large(shard, &entry, progress);
                    if progress.is_cancelled() {
                        return Err(TakeError::Cancelled);
                    }
                    written.map_err(disk_error)?;
                    progress.add_keys(1);
                    progress.set_bytes(file.bytes());
                }
                Part::Finished(shard) => walk.finished(shard),
                Part::Damaged => return Err(TakeError::Damaged),
                Part::Lost(_) if progress.is_cancelled() => return Err(TakeError::Cancelled),
                Part::Lost(shard) => return Err(TakeError::Incomplete(shard)),
            }
        }
        let (sums, bytes) = file.finish().map_err(disk_error)?;
        progress.set_bytes(bytes);
        Ok(Summary { sums, bytes, took: began.elapsed() })
    }
}
