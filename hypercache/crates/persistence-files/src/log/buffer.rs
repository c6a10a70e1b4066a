//! Buffers appended records, and tracks when each store's records are due for an fsync.

use std::collections::VecDeque;
use std::mem;
use std::time::{Duration, Instant};

use hypercache_config::{Compression, Fsync, Persistence};

use crate::block;
use crate::log::{AppendOptions, Sequence, frame};

/// Limits a frame's size, so that a corrupt frame loses few records. A single record may be larger.
const FRAME_BYTES: usize = 256 << 10;

/// The initial capacity of a frame.
const FRAME_CAPACITY: usize = 4 << 10;

/// The number of empty frame buffers that are kept for reuse.
const SPARE_FRAMES: usize = 4;

/// The longest sleep of the WAL thread.
pub(super) const TICK: Duration = Duration::from_secs(1);

/// The records of one frame.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    /// Space for the frame header, followed by the records.
    pub(super) bytes: Vec<u8>,
    pub(super) first: Sequence,
    pub(super) count: u32,
    pub(super) compression: Compression,
    /// Whether the header is filled in, so that the frame is ready to write.
    pub(super) sealed: bool,
}

impl Chunk {
    fn new(mut bytes: Vec<u8>) -> Self {
        bytes.clear();
        bytes.reserve(FRAME_CAPACITY);
        bytes.resize(frame::HEADER, 0);
        Self { bytes, first: 0, count: 0, compression: Compression::None, sealed: false }
    }
}

/// A store's fsync policy and its waiting records.
#[derive(Debug, Clone)]
struct Due {
    interval: Duration,
    batch_size: usize,
    fsync: Fsync,
    /// When the oldest record was appended that no fsync has picked up yet.
    since: Option<Instant>,
    /// The number of such records.
    records: usize,
}

impl Default for Due {
    fn default() -> Self {
        let usual = Persistence::default();
        Self {
            interval: usual.fsync_interval,
            batch_size: usual.batch_size,
            fsync: Fsync::default(),
            since: None,
            records: 0,
        }
    }
}

/// What the WAL thread must do now, and how long it may sleep afterwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) sync: bool,
    /// A record has waited twice as long as its store allows.
    pub(super) delayed: bool,
    pub(super) write: bool,
    pub(super) wait: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Buffer {
    appended: Sequence,
    /// The bytes of all records ever appended.
    bytes: u64,
    /// The bytes of the buffered records.
    held: u64,
    full: VecDeque<Chunk>,
    open: Chunk,
    dues: Vec<Due>,
    /// When the oldest record of the running fsync was appended.
    syncing_since: Option<Instant>,
    spare: Vec<Vec<u8>>,
    /// The WAL is broken, so records are numbered but discarded. The next snapshot covers them.
    dropping: bool,
}

/// The result of appending a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Appended {
    pub(super) sequence: Sequence,
    /// The buffered bytes.
    pub(super) held: u64,
    /// Whether to wake the WAL thread.
    pub(super) wake: bool,
}

impl Buffer {
    pub(super) fn new(appended: Sequence) -> Self {
        Self { appended, open: Chunk::new(Vec::new()), ..Self::default() }
    }

    pub(super) fn set_policy(&mut self, store: u16, persistence: &Persistence) {
        let due = self.due(store);
        due.interval = persistence.fsync_interval;
        due.batch_size = persistence.batch_size;
    }

    fn due(&mut self, store: u16) -> &mut Due {
        let at = usize::from(store);
        if self.dues.len() <= at {
            self.dues.resize_with(at + 1, Due::default);
        }
        &mut self.dues[at]
    }

    pub(super) fn push(&mut self, record: &[u8], handling: AppendOptions) -> Appended {
        self.appended += 1;
        let sequence = self.appended;
        if self.dropping {
            return Appended { sequence, held: 0, wake: false };
        }
        let size = record.len() as u64;
        self.bytes += size;
        self.held += size;
        if self.open.count > 0 && self.open.bytes.len() + record.len() > FRAME_BYTES {
            self.close();
        }
        let open = &mut self.open;
        if open.count == 0 {
            open.first = sequence;
        }
        open.count += 1;
        if block::code(handling.compression) > block::code(open.compression) {
            open.compression = handling.compression;
        }
        frame::push_record(&mut open.bytes, record);
        let due = self.due(handling.store);
        due.fsync = handling.fsync;
        due.records += 1;
        let mut wake = false;
        if due.since.is_none() {
            due.since = Some(Instant::now());
            // With `Always`, the waiting client requests the fsync itself.
            wake = due.interval < TICK && due.fsync != Fsync::Always;
        }
        wake |= due.fsync == Fsync::Periodic && due.records == due.batch_size;
        Appended { sequence, held: self.held, wake }
    }

    fn close(&mut self) {
        let next = Chunk::new(self.spare.pop().unwrap_or_default());
        self.full.push_back(mem::replace(&mut self.open, next));
    }

    /// Moves the buffered frames to the writer's queue. `to_disk` means that an fsync follows.
    pub(super) fn drain(&mut self, queue: &mut VecDeque<Chunk>, to_disk: bool) {
        if self.open.count > 0 {
            self.close();
        }
        queue.append(&mut self.full);
        self.held = 0;
        if to_disk {
            for due in &mut self.dues {
                due.records = 0;
                let since = due.since.take();
                self.syncing_since = self.syncing_since.into_iter().chain(since).min();
            }
        }
    }

    /// Keeps the buffer of a written frame for reuse.
    pub(super) fn recycle(&mut self, bytes: Vec<u8>) {
        if self.spare.len() < SPARE_FRAMES && bytes.capacity() <= 2 * FRAME_BYTES {
            self.spare.push(bytes);
        }
    }

    /// Records that everything drained has been fsynced.
    pub(super) fn mark_synced(&mut self) {
        self.syncing_since = None;
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The allocated size of its frames.
    pub(super) fn allocated_bytes(&self) -> usize {
        let frames = self.full.iter().chain([&self.open]).map(|chunk| &chunk.bytes);
        frames.chain(&self.spare).map(Vec::capacity).sum()
    }

    /// The bytes of all records that have left the buffer.
    pub(super) fn drained_bytes(&self) -> u64 {
        self.bytes.saturating_sub(self.held)
    }

    /// When the oldest unsynced record was appended.
    pub(super) fn unsynced_since(&self) -> Option<Instant> {
        self.dues.iter().filter_map(|due| due.since).chain(self.syncing_since).min()
    }

    /// Discards the buffered records and all later ones.
    pub(super) fn drop_records(&mut self) {
        self.dropping = true;
        self.full.clear();
        self.open = Chunk::new(mem::take(&mut self.open.bytes));
        self.held = 0;
    }

    /// Stops discarding records. Returns the sequence number of the last discarded one.
    pub(super) fn stop_dropping(&mut self) -> Sequence {
        self.dropping = false;
        for due in &mut self.dues {
            due.since = None;
            due.records = 0;
        }
        self.syncing_since = None;
        self.appended
    }

    pub(super) fn plan(&self, now: Instant) -> Plan {
        let mut plan = Plan { sync: false, delayed: false, write: false, wait: TICK };
        for due in &self.dues {
            let Some(since) = due.since else { continue };
            let waited = now.saturating_duration_since(since);
            let late = waited >= due.interval;
            match due.fsync {
                Fsync::Never if self.held == 0 => continue,
                Fsync::Never => plan.write |= late,
                Fsync::Periodic => plan.sync |= late || due.records >= due.batch_size,
                Fsync::Always => plan.sync |= late,
            }
            if !late {
                plan.wait = plan.wait.min(due.interval.saturating_sub(waited));
            }
            plan.delayed |= due.fsync != Fsync::Never && waited >= due.interval.saturating_mul(2).max(TICK);
        }
        plan
    }
}
