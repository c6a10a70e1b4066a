//! Takes a snapshot of a store that is in use.

pub(super) mod keeper;
pub(super) mod queue;
mod walk;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;

use hypercache_config::Compression;
use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::capture::Control;
use hypercache_data::keyspace::shard::Shard;
use thiserror::Error;

use crate::disk::Disk;
use crate::snapshot::format::Head;
use crate::snapshot::format::Sums;
use crate::snapshot::progress::Progress;
use crate::snapshot::take::keeper::Part;
use crate::snapshot::take::queue::Queue;
use crate::snapshot::take::walk::Walk;
use crate::snapshot::write::Writer;

/// How long to wait for keys that are in no store at the moment, because they move or are dropped.
const AWAY: Duration = Duration::from_millis(5);

/// Bytes that commands have handed over and that wait to be written: while there are more, nobody rests.
const WAITING_BYTES_MAX: u64 = 4 << 20;

/// How hard a snapshot works.
pub struct Pace<'p> {
    /// Entries that it goes by while it holds a shard's lock.
    pub entries: usize,
    /// Called without locks between two steps of some tens of microseconds, with the time that syncs have taken since the last call. It may
    /// rest, and tells whether others are at work.
    pub between: Option<&'p mut dyn FnMut(Duration) -> bool>,
}

impl Default for Pace<'_> {
    fn default() -> Self {
        Self { entries: 64, between: None }
    }
}

/// A snapshot that was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// What it has.
    pub sums: Sums,
    /// Bytes of the file.
    pub bytes: u64,
    /// How long it took, from when the file was begun.
    pub took: Duration,
    /// The longest that it held a shard's lock at once.
    pub longest_hold: Duration,
}

/// Why there is no new snapshot. One of the same name that was there before is still there, unless the last step failed: then
/// it may be either.
#[derive(Debug, Error)]
pub enum TakeError {
    /// The system refuses.
    #[error("{path}: {error}")]
    Disk {
        /// The snapshot.
        path: PathBuf,
        /// What it says.
        error: io::Error,
    },
    /// It was given up.
    #[error("the snapshot was cancelled")]
    Cancelled,
    /// Not all shards were captured, or one went away without having handed over its keys.
    #[error("keys of shard {0} are missing")]
    Incomplete(usize),
}

/// Another snapshot of the same keys is being taken. They may have come from another store since it began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("another snapshot of these keys is in progress")]
pub struct Busy;

/// A snapshot that is being taken. It is given up when this is dropped.
#[derive(Debug)]
pub struct Taking {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    head: Head,
    compression: Compression,
    /// Shards that are captured.
    begun: usize,
    queue: Arc<Queue>,
}

impl Taking {
    /// Prepares one. Touches no file, so it may be done under locks.
    pub fn new(disk: Arc<dyn Disk>, path: PathBuf, head: Head, compression: Compression) -> Self {
        Self { disk, path, head, compression, begun: 0, queue: Queue::new(&Arc::default()) }
    }

    /// Lets `control` hurry and cancel it, and account for its memory. Call it before `begin`.
    #[must_use]
    pub fn controlled_by(self, control: &Arc<Control>) -> Self {
        Self { queue: Queue::new(control), ..self }
    }

    /// Captures a shard of the store as it is now, by its number. The moment of a snapshot is one at which the locks of all
    /// shards are held and this was called for each.
    ///
    /// # Errors
    /// Another snapshot is in the way. This one is to be dropped.
    pub fn begin(&mut self, number: u32, shard: &mut Shard) -> Result<(), Busy> {
        self.queue.begin(self.head.id, number, shard)?;
        self.begun += 1;
        Ok(())
    }

    /// How far it is, for others to look at.
    pub fn progress(&self) -> Arc<Progress> {
        Arc::clone(&self.queue.progress)
    }

    /// Collects the keys and writes the file, on a thread of its own and without locks. `keyspaces` tells all that the node
    /// has at the time: keys may move while they are captured.
    ///
    /// # Errors
    /// There is no new snapshot.
    pub fn run<'k>(
        self,
        keyspaces: impl Fn() -> Vec<&'k Keyspace>,
        pace: Pace<'_>,
    ) -> Result<Summary, TakeError> {
        let taken = self.collect(&keyspaces, pace);
        if taken.is_err() {
            // From here on nobody hands anything over; what has gathered would otherwise stay until the next write.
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
        let told = |error| TakeError::Disk { path: self.path.clone(), error };
        let mut file = Writer::create(Arc::clone(&self.disk), self.path.clone(), self.head, self.compression)
            .map_err(told)?;
        let mut walk = Walk::new(self.head.id, shards, keyspaces);
        let progress = &*self.queue.progress;
        while !walk.is_done() {
            if progress.control.is_hurried() {
                file.give_way(false);
            } else if let Some(between) = &mut pace.between
                && progress.waiting_bytes() < WAITING_BYTES_MAX
            {
                let others_work = between(file.take_sync_time());
                file.give_way(others_work);
            }
            // First what commands hand over, which nobody can hold back: while much of it waits, nothing is added.
            let part = match self.queue.next(Duration::ZERO) {
                Some(part) => part,
                None if walk.step(pace.entries) => continue,
                None => match self.queue.next(AWAY) {
                    Some(part) => part,
                    None => continue,
                },
            };
            match part {
                Part::Chunk(chunk) => {
                    let keys = u64::from(chunk.entries);
                    file.add(chunk).map_err(told)?;
                    progress.add_keys(keys);
                    progress.set_bytes(file.bytes());
                }
                Part::Large(shard, entry, _) => {
                    let written = file.add_large(shard, &entry, progress);
                    if progress.is_cancelled() {
                        return Err(TakeError::Cancelled);
                    }
                    written.map_err(told)?;
                    progress.add_keys(1);
                    progress.set_bytes(file.bytes());
                }
                Part::Finished(shard) => walk.finished(shard),
                Part::Lost(_) if progress.is_cancelled() => return Err(TakeError::Cancelled),
                Part::Lost(shard) => return Err(TakeError::Incomplete(shard)),
            }
        }
        let (sums, bytes) = file.finish().map_err(told)?;
        progress.set_bytes(bytes);
        Ok(Summary { sums, bytes, took: began.elapsed(), longest_hold: walk.longest_hold() })
    }
}
