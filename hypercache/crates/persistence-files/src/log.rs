//! The write-ahead log (WAL), which all stores of a node share.
//!
//! A record is appended while the changed shards are locked, so records are in execution order. It is written to the
//! file before the client gets its reply.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use std::{io, thread};

use hypercache_config::{Compression, Fsync};
use parking_lot::Mutex;

use crate::disk::Disk;

mod background;
mod buffer;
pub mod end;
pub mod frame;
mod inner;
pub mod read;
mod scan;
pub mod segment;
mod stopwatch;
mod tally;
#[cfg(test)]
mod tests;
mod writer;

pub use inner::Inner;
pub use tally::{LogFault, LogObserver, LogOperation, Tally};

/// A record's sequence number. Numbers start at 1 and have no gaps; 0 means none.
pub type Sequence = u64;

/// How to persist a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppendOptions {
    /// The index of the store whose policy applies.
    pub store: u16,
    pub fsync: Fsync,
    /// Records that are written together share a frame, which uses the strongest compression among them.
    pub compression: Compression,
}

/// The WAL cannot be written, so appended records may be lost.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LogFailure(pub String);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOptions {
    /// The size at which a segment is rotated. It keeps growing while its successor is created.
    pub segment_size: u64,
    /// If more bytes than this are buffered, the appending thread writes them itself.
    pub buffer_limit: u64,
    /// Whether an existing WAL opens as `LogState::Broken` if the disk has no space for a new segment.
    pub opens_on_full_disk: bool,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self { segment_size: 64 << 20, buffer_limit: 64 << 20, opens_on_full_disk: false }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogState {
    Healthy,
    /// Writes fail for this reason and are being retried. Appended records stay in the buffer.
    Failing(String),
    /// An fsync failed or the buffer overflowed. Unsynced records may be lost, even if later calls succeed. Recovery
    /// needs a new segment (`Log::begin_repair`) and a new snapshot of every store that uses the WAL.
    Broken(String),
    /// The new segment exists, but the snapshots are not finished.
    Repairing(String),
}

/// The segments that are no longer written to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sealed {
    /// Oldest first.
    pub segments: Vec<PathBuf>,
    /// The sequence number of the first record after them.
    pub next: Sequence,
}

/// Owns the background thread, and stops it when dropped. Dereferences to the operations on the WAL.
#[derive(Debug, derive_more::Deref)]
pub struct Log {
    #[deref(forward)]
    inner: Arc<Inner>,
    thread_handle: Mutex<Option<JoinHandle<()>>>,
}

impl Log {
    /// Opens the WAL in a directory with a new segment, and starts its background thread. Every segment starts with
    /// `log_id` and `header_record`. `next` is the next sequence number; opening fails if the directory already has
    /// that record or a later record.
    pub fn open(
        disk: Arc<dyn Disk>,
        directory: &Path,
        log_id: u64,
        options: LogOptions,
        next: Sequence,
        header_record: &[u8],
        observer: Option<Arc<dyn LogObserver>>,
    ) -> io::Result<Self> {
        let location = writer::Location { disk, directory: directory.to_owned(), log_id };
        let inner = Inner::open(location, options, next, header_record.to_vec(), observer)?;
        let inner = Arc::new(inner);
        let shared = Arc::clone(&inner);
        let thread_handle =
            thread::Builder::new().name("log".to_owned()).spawn(move || background::run(&shared))?;
        Ok(Self { inner, thread_handle: Mutex::new(Some(thread_handle)) })
    }

    /// For how long a write or an fsync has been in progress; zero if there is none.
    pub fn blocked_for(&self) -> Duration {
        self.inner.writing.elapsed().max(self.inner.syncing.elapsed())
    }

    /// The total size of the segments.
    pub fn size_bytes(&self) -> u64 {
        self.tally().size_bytes
    }

    pub fn segments(&self) -> u64 {
        self.tally().segments
    }

    /// Syncs and closes the WAL. Records that are appended later are not persisted.
    pub fn shutdown(&self) -> Result<(), LogFailure> {
        self.stop();
        let closed = self.inner.close();
        self.inner.wake_all();
        closed
    }

    fn stop(&self) {
        self.inner.signal.stop();
        let thread_handle = self.thread_handle.lock().take();
        if let Some(thread_handle) = thread_handle {
            // A panic of the thread adds nothing to the WAL's own state.
            thread_handle.join().ok();
        }
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.stop();
        self.inner.wake_all();
    }
}
