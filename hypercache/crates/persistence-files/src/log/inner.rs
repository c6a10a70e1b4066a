//! The WAL's state and operations, without its background thread.
//!
//! The lock order is `sync_lock` (held for an fsync, a rotation or a repair), `writer` (the files), `buffer`. An append
//! takes only `buffer`.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64};
use std::time::{Instant, SystemTime};

use hypercache_config::Persistence;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::disk::{if_found, is_full};
use crate::log::background::Signal;
use crate::log::buffer::{Buffer, Plan};
use crate::log::end::RecordedEnd;
use crate::log::stopwatch::Stopwatch;
use crate::log::tally::{Counters, LogFault, LogObserver, LogOperation, Tally};
use crate::log::writer::{Location, Writer};
use crate::log::{AppendOptions, LogFailure, LogOptions, LogState, Sealed, Sequence, frame, segment};

const HEALTHY: u8 = 0;
const FAILING: u8 = 1;
const BROKEN: u8 = 2;
const REPAIRING: u8 = 3;

/// The part of a `Log` that its background thread shares.
#[derive(Debug)]
pub struct Inner {
    location: Location,
    options: LogOptions,
    sync_lock: Mutex<()>,
    writer: Mutex<Writer>,
    buffer: Mutex<Buffer>,
    removing: Mutex<()>,
    first: Sequence,
    appended: AtomicU64,
    written: AtomicU64,
    synced: AtomicU64,
    /// The allocated size of the writer's queue. It is mirrored here because the writer is locked during disk I/O.
    queued_bytes: AtomicU64,
    /// The value that `synced` takes when a repair ends.
    reached: AtomicU64,
    condition: AtomicU8,
    reason: Mutex<String>,
    pub(super) rotation_requested: AtomicBool,
    closed: AtomicBool,
    progress: watch::Sender<()>,
    wrote: tokio::sync::Notify,
    pub(super) signal: Signal,
    pub(super) counters: Counters,
    pub(super) writing: Stopwatch,
    pub(super) syncing: Stopwatch,
    observer: Option<Arc<dyn LogObserver>>,
}

impl Inner {
    pub(super) fn open(
        location: Location,
        options: LogOptions,
        next: Sequence,
        header_record: Vec<u8>,
        observer: Option<Arc<dyn LogObserver>>,
    ) -> io::Result<Self> {
        let next = next.max(1);
        if header_record.len() > segment::RECORD_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the header record is too long"));
        }
        location.disk.create_dir(&location.directory)?;
        let closed = Self::earlier_segments(&location, next)?;
        let header =
            segment::Header { first: next, log_id: location.log_id, synced: next - 1, record: header_record };
        let (writer, failure) = match Writer::open(&location, closed, header.clone()) {
            Err(error) if options.opens_on_full_disk && is_full(&error) => {
                let Some(writer) = Writer::at_end(&location, header)? else { return Err(error) };
                (writer, Some(error))
            }
            opened => (opened?, None),
        };
        let counters = Counters::default();
        for segment in writer.closed.iter().chain([&writer.current]) {
            counters.began(segment.bytes);
        }
        let position = || AtomicU64::new(next - 1);
        let inner = Self {
            location,
            options,
            sync_lock: Mutex::default(),
            writer: Mutex::new(writer),
            buffer: Mutex::new(Buffer::new(next - 1)),
            removing: Mutex::default(),
            first: next,
            appended: position(),
            written: position(),
            synced: position(),
            queued_bytes: AtomicU64::new(0),
            reached: position(),
            condition: AtomicU8::new(HEALTHY),
            reason: Mutex::default(),
            rotation_requested: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            wrote: tokio::sync::Notify::new(),
            progress: watch::Sender::new(()),
            signal: Signal::default(),
            counters,
            writing: Stopwatch::default(),
            syncing: Stopwatch::default(),
            observer,
        };
        failure.iter().for_each(|error| inner.suspend(error));
        Ok(inner)
    }

    /// Syncs and returns the segments before record `next`. Later ones must be empty.
    fn earlier_segments(location: &Location, next: Sequence) -> io::Result<VecDeque<segment::Segment>> {
        let mut closed = VecDeque::from(segment::list(&*location.disk, &location.directory)?);
        while let Some(last) = closed.pop_back_if(|last| last.first >= next) {
            let bytes = location.disk.read(&last.path, last.bytes)?;
            let header = segment::Header::decode(&bytes);
            let empty = header.map_or(segment::FIXED as u64, |header| header.length()) as usize;
            // A WAL that is closed right after a rotation leaves a marker frame in the new segment.
            let is_mark = |frame: &[u8]| {
                frame::Header::decode(frame, location.log_id).is_some_and(|header| header.count == 0)
            };
            if !bytes.get(empty..).unwrap_or_default().chunks(frame::HEADER).all(is_mark) {
                let message = format!(
                    "{}: the segment contains records after record {}",
                    last.path.display(),
                    next - 1
                );
                return Err(io::Error::new(io::ErrorKind::AlreadyExists, message));
            }
            // The new segment atomically replaces a segment of the same name, so that a crash never leaves the WAL
            // without that segment.
            if last.first > next {
                location.disk.remove(&last.path)?;
            }
        }
        // The previous process may not have synced its writes, and the new header declares them synced.
        for segment in &closed {
            location.disk.open(&segment.path)?.sync_data()?;
        }
        Ok(closed)
    }

    /// Refuses writes until a repair, because the node has started on a full disk.
    pub fn suspend(&self, error: &io::Error) {
        self.mark_broken(&mut self.writer.lock(), LogOperation::Write, error);
    }

    /// Sets a store's fsync interval and batch size.
    pub fn set_policy(&self, store: u16, persistence: &Persistence) {
        self.buffer.lock().set_policy(store, persistence);
        self.signal.wake();
    }

    /// Buffers a record and returns its sequence number. Does no disk I/O unless the buffer is over its limit; see
    /// `write` and `until_synced`.
    pub fn append(&self, record: &[u8], handling: AppendOptions) -> Sequence {
        let appended = {
            let mut buffer = self.buffer.lock();
            let appended = buffer.push(record, handling);
            self.appended.store(appended.sequence, Release);
            appended
        };
        if appended.wake {
            self.signal.wake();
        }
        if appended.held > self.options.buffer_limit {
            self.relieve(appended.sequence, appended.held);
        }
        appended.sequence
    }

    /// Writes the buffer because it is over its limit. If the write fails and the buffer holds more than twice the
    /// limit, the WAL is marked as broken.
    #[cold]
    fn relieve(&self, sequence: Sequence, held: u64) {
        if self.write(sequence).is_err() && held > self.options.buffer_limit.saturating_mul(2) {
            let mut writer = self.writer.lock();
            let error = io::Error::other("the WAL write buffer is full");
            self.mark_broken(&mut writer, LogOperation::Write, &error);
        }
    }

    /// The last record that was appended.
    pub fn appended(&self) -> Sequence {
        self.appended.load(Acquire)
    }

    /// The last record that was written to the file.
    pub fn written(&self) -> Sequence {
        self.written.load(Acquire)
    }

    /// The last record that was fsynced.
    pub fn synced(&self) -> Sequence {
        self.synced.load(Acquire)
    }

    /// How far the WAL is on disk.
    pub fn end(&self) -> RecordedEnd {
        RecordedEnd { synced: self.synced(), segment: self.first }
    }

    /// Waits until records have been written since the last call. Only one task may call this.
    pub async fn next_write(&self) {
        self.wrote.notified().await;
    }

    /// Fails while stores with a WAL must refuse writes. Costs one load if the WAL is healthy.
    pub fn check(&self) -> Result<(), LogFailure> {
        if self.condition.load(Acquire) == HEALTHY { Ok(()) } else { self.refusal() }
    }

    #[cold]
    fn refusal(&self) -> Result<(), LogFailure> {
        match self.state() {
            LogState::Healthy => Ok(()),
            LogState::Failing(reason) | LogState::Broken(reason) | LogState::Repairing(reason) => {
                Err(LogFailure(reason))
            }
        }
    }

    pub fn state(&self) -> LogState {
        let reason = self.reason.lock();
        match self.condition.load(Acquire) {
            FAILING => LogState::Failing(reason.clone()),
            BROKEN => LogState::Broken(reason.clone()),
            REPAIRING => LogState::Repairing(reason.clone()),
            _ => LogState::Healthy,
        }
    }

    fn set_condition(&self, condition: u8, why: Option<String>) {
        let mut reason = self.reason.lock();
        if let Some(why) = why {
            *reason = why;
        }
        self.condition.store(condition, Release);
    }

    /// Writes the buffer to the file on the calling thread, unless `upto` is already written.
    pub fn write(&self, upto: Sequence) -> Result<(), LogFailure> {
        if self.written() >= upto {
            return Ok(());
        }
        if matches!(self.condition.load(Acquire), FAILING | BROKEN) {
            return self.check();
        }
        let mut writer = self.writer.lock();
        // Another thread wrote the record while this thread waited for the lock.
        if self.written() >= upto {
            return Ok(());
        }
        self.write_out(&mut writer, false)?;
        self.check()
    }

    /// Writes all appended records.
    fn write_out(&self, writer: &mut Writer, to_disk: bool) -> Result<(), LogFailure> {
        if self.condition.load(Acquire) == BROKEN {
            return self.check();
        }
        self.buffer.lock().drain(&mut writer.queue, to_disk);
        self.note_queue(writer);
        if writer.queue.is_empty() {
            return Ok(());
        }
        let began = Instant::now();
        let writing = self.writing.start(began);
        let (wrote, outcome) = writer.write(self.location.log_id, self.synced(), |written, bytes| {
            self.written.store(written, Release);
            self.buffer.lock().recycle(bytes);
        });
        drop(writing);
        self.note_queue(writer);
        let took = began.elapsed();
        if wrote.frames > 0 {
            self.counters.wrote(wrote.frames, wrote.bytes, took);
            self.wrote.notify_one();
        }
        if writer.current.bytes >= self.options.segment_size && !self.rotation_requested.swap(true, AcqRel) {
            self.signal.wake();
        }
        match outcome {
            Ok(()) => {
                if self.condition.load(Acquire) == FAILING {
                    self.set_condition(HEALTHY, None);
                    if let Some(observer) = &self.observer {
                        observer.recovered();
                    }
                }
                self.counters.succeeded();
                Ok(())
            }
            Err(error) if self.condition.load(Acquire) == REPAIRING => {
                Err(self.mark_broken(writer, LogOperation::Write, &error))
            }
            Err(error) => Err(self.fail_write(&error)),
        }
    }

    fn fail_write(&self, error: &io::Error) -> LogFailure {
        let why = format!("cannot write the WAL: {error}");
        self.set_condition(FAILING, Some(why.clone()));
        self.report(LogOperation::Write, error, false);
        self.progress.send_replace(());
        self.signal.wake();
        LogFailure(why)
    }

    fn report(&self, operation: LogOperation, error: &io::Error, broken: bool) {
        let consecutive = self.counters.failed();
        if let Some(observer) = &self.observer {
            let error = error.to_string();
            observer.failed(&LogFault { operation, error, consecutive, broken });
        }
    }

    /// Marks the WAL as broken. Unsynced records no longer count as persisted.
    fn mark_broken(&self, writer: &mut Writer, operation: LogOperation, error: &io::Error) -> LogFailure {
        let why = format!("the WAL is unusable: {} failed: {error}", operation.word());
        self.set_condition(BROKEN, Some(why.clone()));
        writer.queue.clear();
        self.buffer.lock().drop_records();
        self.queued_bytes.store(0, Release);
        self.report(operation, error, true);
        self.progress.send_replace(());
        LogFailure(why)
    }

    /// Writes and fsyncs all appended records on the calling thread.
    pub fn sync(&self) -> Result<(), LogFailure> {
        let _sync_guard = self.sync_lock.lock();
        self.sync_locked()
    }

    fn sync_locked(&self) -> Result<(), LogFailure> {
        let (written, bytes, round) = {
            let mut writer = self.writer.lock();
            let written = self.write_out(&mut writer, true);
            if self.condition.load(Acquire) == BROKEN {
                return written.and_then(|()| self.check());
            }
            // Records that were appended after the drain are not in the file.
            let bytes = written.is_ok().then(|| self.buffer.lock().drained_bytes());
            (written, bytes, writer.round())
        };
        if round.files.is_empty() && !round.directory {
            if written.is_ok() {
                self.mark_synced(round.upto, bytes);
            }
            return written;
        }
        let began = Instant::now();
        let _syncing = self.syncing.start(began);
        let mut outcome = round.files.iter().try_for_each(|file| file.sync_data());
        if outcome.is_ok() && round.directory {
            outcome = self.location.disk.sync_dir(&self.location.directory);
        }
        if let Err(error) = outcome {
            let mut writer = self.writer.lock();
            return Err(self.mark_broken(&mut writer, LogOperation::Sync, &error));
        }
        let took = began.elapsed();
        if round.directory {
            // A rotation holds the sync lock, so the current segment is still that of this round.
            self.writer.lock().is_current_durable = true;
        }
        let records = self.mark_synced(round.upto, bytes);
        self.counters.synced(records, took);
        if let Some(observer) = &self.observer {
            observer.synced(records, took);
        }
        if written.is_ok() {
            self.counters.succeeded();
        }
        written
    }

    /// Advances the synced position to `upto`, and returns by how many records. `bytes` is given if the fsync covered
    /// everything that was drained.
    fn mark_synced(&self, upto: Sequence, bytes: Option<u64>) -> u64 {
        let before = self.reached.fetch_max(upto, AcqRel);
        if let Some(bytes) = bytes {
            self.counters.synced_bytes.store(bytes, Relaxed);
            self.buffer.lock().mark_synced();
        }
        if matches!(self.condition.load(Acquire), HEALTHY | FAILING) {
            self.synced.fetch_max(upto, AcqRel);
            self.progress.send_replace(());
        }
        upto.saturating_sub(before)
    }

    /// Starts a new segment, unless the current segment is empty. If only the creation of the new segment fails, the
    /// WAL continues in the current segment.
    pub fn rotate(&self) -> Result<(), LogFailure> {
        let _sync_guard = self.sync_lock.lock();
        self.rotate_locked()
    }

    /// As `rotate`, and returns the earlier segments, which are now immutable and durable.
    pub fn seal(&self) -> Result<Sealed, LogFailure> {
        let _sync_guard = self.sync_lock.lock();
        self.rotate_locked()?;
        let writer = self.writer.lock();
        let segments = writer.closed.iter().map(|segment| segment.path.clone()).collect();
        Ok(Sealed { segments, next: writer.current.first })
    }

    fn rotate_locked(&self) -> Result<(), LogFailure> {
        let began = Instant::now();
        // Sync most of the data first, without blocking writers.
        self.sync_locked()?;
        let first = {
            let mut writer = self.writer.lock();
            if !writer.has_records() {
                self.rotation_requested.store(false, Release);
                return Ok(());
            }
            let _syncing = self.syncing.start(Instant::now());
            if let Err(error) = writer.rotate(&self.location, self.synced()) {
                // The current segment remains writable.
                self.report(LogOperation::Rotate, &error, false);
                return Err(LogFailure(format!("cannot create a WAL segment: {error}")));
            }
            self.counters.began(writer.current.bytes);
            self.rotation_requested.store(false, Release);
            writer.current.first
        };
        self.sync_locked()?;
        self.counters.rotated();
        if let Some(observer) = &self.observer {
            observer.rotated(first, began.elapsed());
        }
        Ok(())
    }

    /// Starts to repair a broken WAL with a new segment, and returns that segment's first sequence number. Writes stay
    /// refused until the caller has taken new snapshots and called `finish_repair`. Fails if the WAL is not broken.
    pub fn begin_repair(&self, header_record: &[u8]) -> Result<Sequence, LogFailure> {
        if header_record.len() > segment::RECORD_MAX {
            return Err(LogFailure("the header record is too long".to_owned()));
        }
        let _sync_guard = self.sync_lock.lock();
        let mut writer = self.writer.lock();
        if self.condition.load(Acquire) != BROKEN {
            return Err(LogFailure("the WAL does not need recovery".to_owned()));
        }
        let written = self.buffer.lock().stop_dropping();
        if let Err(error) =
            writer.begin_repair(&self.location, self.synced(), written, header_record.to_vec())
        {
            return Err(self.mark_broken(&mut writer, LogOperation::Rotate, &error));
        }
        self.counters.began(writer.current.bytes);
        self.written.store(written, Release);
        self.reached.fetch_max(written, AcqRel);
        self.rotation_requested.store(false, Release);
        self.set_condition(REPAIRING, None);
        Ok(writer.current.first)
    }

    /// Ends a repair, once snapshots cover everything that the WAL may have lost. Fails if the WAL has broken again.
    pub fn finish_repair(&self) -> Result<(), LogFailure> {
        let _sync_guard = self.sync_lock.lock();
        self.sync_locked()?;
        if self.condition.compare_exchange(REPAIRING, HEALTHY, AcqRel, Acquire).is_err() {
            return self.check();
        }
        self.synced.fetch_max(self.reached.load(Acquire), AcqRel);
        self.progress.send_replace(());
        self.counters.succeeded();
        if let Some(observer) = &self.observer {
            observer.recovered();
        }
        Ok(())
    }

    /// Syncs and appends a marker, so that recovery can distinguish corruption at the end from a torn write.
    pub(super) fn close(&self) -> Result<(), LogFailure> {
        self.sync()?;
        let _sync_guard = self.sync_lock.lock();
        {
            let mut writer = self.writer.lock();
            let marked = writer.mark(self.location.log_id, self.synced());
            match marked {
                Ok(0) => return Ok(()),
                Ok(bytes) => self.counters.size_bytes.fetch_add(bytes, Relaxed),
                // No acknowledged write depends on the marker.
                Err(error) => {
                    self.report(LogOperation::Write, &error, false);
                    return Ok(());
                }
            };
        }
        self.sync_locked()
    }

    /// Removes the segments that have no record after `through`, except the current segment, and returns their count.
    /// After an error, a later call removes the remaining segments.
    pub fn remove_through(&self, through: Sequence) -> io::Result<u64> {
        let _removing = self.removing.lock();
        let mut removed = 0;
        let mut bytes = 0;
        let outcome = loop {
            let Some(oldest) = self.writer.lock().covered(through) else { break Ok(()) };
            if let Err(error) = if_found(self.location.disk.remove(&oldest.path)) {
                break Err(error);
            }
            // Sync after each removal, so that a crash leaves no gap between segments.
            if let Err(error) = self.location.disk.sync_dir(&self.location.directory) {
                break Err(error);
            }
            self.writer.lock().closed.pop_front();
            self.counters.removed(oldest.bytes);
            removed += 1;
            bytes += oldest.bytes;
        };
        if let Some(observer) = self.observer.as_ref().filter(|_| removed > 0) {
            observer.removed(removed, bytes);
        }
        if let Err(error) = &outcome {
            self.report(LogOperation::Remove, error, false);
        }
        outcome.map(|()| removed)
    }

    /// Waits until a record is fsynced. One fsync serves all waiters. After an error, the record may never be durable.
    pub async fn until_synced(&self, upto: Sequence) -> Result<(), LogFailure> {
        if self.synced() >= upto {
            return Ok(());
        }
        let mut progress = self.progress.subscribe();
        self.signal.ask(upto);
        loop {
            if self.synced() >= upto {
                return Ok(());
            }
            // While writes fail, records that are already in the file can still be synced.
            if self.condition.load(Acquire) != FAILING || self.written() < upto {
                self.check()?;
            }
            if self.closed.load(Acquire) || progress.changed().await.is_err() {
                return Err(LogFailure("the WAL is closed".to_owned()));
            }
        }
    }

    /// Wakes all waiters, because no further fsync will happen.
    pub(super) fn wake_all(&self) {
        self.closed.store(true, Release);
        self.progress.send_replace(());
    }

    pub(super) fn plan(&self, now: Instant) -> Plan {
        self.buffer.lock().plan(now)
    }

    /// When the oldest unsynced record was appended.
    pub fn unsynced_since(&self) -> Option<SystemTime> {
        let since = self.buffer.lock().unsynced_since()?;
        SystemTime::now().checked_sub(since.elapsed())
    }

    fn note_queue(&self, writer: &Writer) {
        self.queued_bytes
            .store(writer.queue.iter().map(|chunk| chunk.bytes.capacity() as u64).sum(), Release);
    }

    /// The memory of the write buffers.
    pub fn buffer_bytes(&self) -> u64 {
        self.buffer.lock().allocated_bytes() as u64 + self.queued_bytes.load(Acquire)
    }

    pub fn tally(&self) -> Tally {
        let bytes = self.buffer.lock().bytes();
        let records = (self.appended() + 1).saturating_sub(self.first);
        self.counters.tally(records, bytes)
    }
}
