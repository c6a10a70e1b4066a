//! The WAL's statistics and its observer interface.

use std::fmt::Debug;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};

use hypercache_base::epoch::since_epoch;
use hypercache_base::named_enum;

use crate::log::Sequence;

named_enum! {
    /// A disk operation of the WAL.
    pub enum LogOperation as word {
        Write = "write",
        Sync = "sync",
        Rotate = "rotate",
        Remove = "remove",
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogFault {
    pub operation: LogOperation,
    pub error: String,
    /// The failures since the last success, including this one.
    pub consecutive: u64,
    /// Whether the WAL is now broken; see `LogState::Broken`.
    pub broken: bool,
}

/// Receives the WAL's events on the thread that does the I/O. It must be fast and must not call the WAL.
pub trait LogObserver: Debug + Send + Sync {
    fn synced(&self, records: u64, took: Duration);
    fn rotated(&self, first: Sequence, took: Duration);
    fn removed(&self, segments: u64, bytes: u64);
    fn failed(&self, fault: &LogFault);
    /// The WAL is healthy again after a failure.
    fn recovered(&self);
}

/// The WAL's counters and current size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    /// Appended records.
    pub records: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The bytes of unsynced records.
    pub pending_bytes: u64,
    /// The bytes written to files, with headers and after compression.
    pub written_bytes: u64,
    pub frames: u64,
    /// Writes, each of one or more frames.
    pub writes: u64,
    /// Their total duration.
    pub write_nanos: u64,
    pub syncs: u64,
    /// The total duration of the successful fsyncs.
    pub sync_nanos: u64,
    /// Divided by `syncs`, this is the mean size of a group commit.
    pub synced_records: u64,
    /// Fsyncs that started after a record had waited twice its store's interval.
    pub delayed_syncs: u64,
    /// Segments started after the first.
    pub rotations: u64,
    /// Segments removed because a snapshot covers them.
    pub removed_segments: u64,
    pub failures: u64,
    /// The failures since the last success.
    pub consecutive_failures: u64,
    /// The time of the last successful write or fsync in Unix milliseconds; 0 if there was none.
    pub last_success_ms: u64,
    pub segments: u64,
    /// The total size of the segments.
    pub size_bytes: u64,
}

/// The atomic counters behind `Tally`.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) synced_bytes: AtomicU64,
    written_bytes: AtomicU64,
    frames: AtomicU64,
    writes: AtomicU64,
    write_nanos: AtomicU64,
    syncs: AtomicU64,
    sync_nanos: AtomicU64,
    synced_records: AtomicU64,
    delayed_syncs: AtomicU64,
    rotations: AtomicU64,
    removed_segments: AtomicU64,
    failures: AtomicU64,
    consecutive_failures: AtomicU64,
    last_success_ms: AtomicU64,
    pub(super) segments: AtomicU64,
    pub(super) size_bytes: AtomicU64,
}

impl Counters {
    pub(super) fn wrote(&self, frames: u64, bytes: u64, took: Duration) {
        self.frames.fetch_add(frames, Relaxed);
        self.written_bytes.fetch_add(bytes, Relaxed);
        self.size_bytes.fetch_add(bytes, Relaxed);
        self.writes.fetch_add(1, Relaxed);
        self.write_nanos.fetch_add(nanos(took), Relaxed);
    }

    pub(super) fn synced(&self, records: u64, took: Duration) {
        self.syncs.fetch_add(1, Relaxed);
        self.sync_nanos.fetch_add(nanos(took), Relaxed);
        self.synced_records.fetch_add(records, Relaxed);
    }

    /// Counts an fsync that starts late.
    pub(super) fn delayed(&self) {
        self.delayed_syncs.fetch_add(1, Relaxed);
    }

    pub(super) fn rotated(&self) {
        self.rotations.fetch_add(1, Relaxed);
    }

    pub(super) fn began(&self, bytes: u64) {
        self.segments.fetch_add(1, Relaxed);
        self.size_bytes.fetch_add(bytes, Relaxed);
    }

    pub(super) fn removed(&self, bytes: u64) {
        self.removed_segments.fetch_add(1, Relaxed);
        self.segments.fetch_sub(1, Relaxed);
        self.size_bytes.fetch_sub(bytes, Relaxed);
    }

    /// Counts a failure, and returns the number since the last success.
    pub(super) fn failed(&self) -> u64 {
        self.failures.fetch_add(1, Relaxed);
        self.consecutive_failures.fetch_add(1, Relaxed) + 1
    }

    pub(super) fn succeeded(&self) {
        self.consecutive_failures.store(0, Relaxed);
        let now = since_epoch(SystemTime::now()).as_millis();
        self.last_success_ms.store(u64::try_from(now).unwrap_or(u64::MAX), Relaxed);
    }

    pub(super) fn tally(&self, records: u64, bytes: u64) -> Tally {
        let of = |counter: &AtomicU64| counter.load(Relaxed);
        Tally {
            records,
            bytes,
            pending_bytes: bytes.saturating_sub(of(&self.synced_bytes)),
            written_bytes: of(&self.written_bytes),
            frames: of(&self.frames),
            writes: of(&self.writes),
            write_nanos: of(&self.write_nanos),
            syncs: of(&self.syncs),
            sync_nanos: of(&self.sync_nanos),
            synced_records: of(&self.synced_records),
            delayed_syncs: of(&self.delayed_syncs),
            rotations: of(&self.rotations),
            removed_segments: of(&self.removed_segments),
            failures: of(&self.failures),
            consecutive_failures: of(&self.consecutive_failures),
            last_success_ms: of(&self.last_success_ms),
            segments: of(&self.segments),
            size_bytes: of(&self.size_bytes),
        }
    }
}

pub(super) fn nanos(took: Duration) -> u64 {
    u64::try_from(took.as_nanos()).unwrap_or(u64::MAX)
}
