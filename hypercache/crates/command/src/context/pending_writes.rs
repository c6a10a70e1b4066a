//! Writes that wait for `command_engine::commit` to submit them to the WAL and the replicas.

use std::cell::Cell;

use hypercache_base::budget::Reservation;
use hypercache_store::feed::{Batch, Feed};
use hypercache_store::recorder::{Recorder, Sequence, WalPolicy};
use hypercache_store::streams::{Entry, Partition, Streams, WalRecord};
use smallvec::SmallVec;

/// The largest record buffer that a thread retains for reuse.
const SPARE_BYTES_MAX: usize = 64 * 1024;

thread_local! {
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
    static SPARE_ENTRY: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// The writes made under one set of locks, which form one WAL record.
///
/// Every command moves its locks several times and most commands write nothing, so the contents are boxed.
#[derive(Default)]
pub struct PendingWrites<'a>(Option<Box<Work<'a>>>);

#[derive(Default)]
struct Work<'a> {
    recorder: Option<&'a dyn Recorder>,
    record: Vec<u8>,
    /// The store whose durability policy applies. If several were written, the last one.
    store: usize,
    wal_policy: Option<WalPolicy>,
    /// The entries for the replication streams.
    passing: SmallVec<Entry, 1>,
    streams: Option<&'a dyn Streams>,
    /// The commands for Redis replicas.
    feed: Option<Box<(&'a Feed, Batch)>>,
    /// Memory for the copies that submitting makes.
    reservation: Reservation<'static>,
}

impl<'a> PendingWrites<'a> {
    /// Lets `write` append a request that changed this store to the WAL record.
    pub fn add(
        &mut self,
        recorder: &'a dyn Recorder,
        (store, wal_policy): (usize, WalPolicy),
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let work = self.0.get_or_insert_default();
        if work.recorder.is_none() {
            work.recorder = Some(recorder);
            work.record = SPARE.take();
        }
        work.store = store;
        work.wal_policy = Some(work.wal_policy.map_or(wal_policy, |other| wal_policy.and(other)));
        write(&mut work.record);
    }

    /// Lets `write` append a request that changed these shards to the partition's replication entry.
    pub fn pass_on(
        &mut self,
        streams: &'a dyn Streams,
        (partition, shards): (Partition, &[u32]),
        is_unlogged: bool,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let work = self.0.get_or_insert_default();
        work.streams = Some(streams);
        let known = work.passing.iter().position(|passing| passing.partition == partition);
        let at = known.unwrap_or_else(|| {
            work.passing.push(Entry {
                partition,
                record: SPARE_ENTRY.take(),
                shards: SmallVec::new(),
                is_unlogged,
            });
            work.passing.len() - 1
        });
        let passing = &mut work.passing[at];
        passing.is_unlogged |= is_unlogged;
        write(&mut passing.record);
        for shard in shards {
            if !passing.shards.contains(shard) {
                passing.shards.push(*shard);
            }
        }
    }

    /// Removes the commands for Redis replicas, so that more can be added.
    pub fn take_batch(&mut self) -> Batch {
        self.0.as_mut().and_then(|work| work.feed.take()).map(|feed| feed.1).unwrap_or_default()
    }

    /// Sets the commands for Redis replicas.
    pub fn put_batch(&mut self, feed: &'a Feed, batch: Batch) {
        self.0.get_or_insert_default().feed = Some(Box::new((feed, batch)));
    }

    /// Lets `write` add to the WAL record, if there is one. Returns whether there is.
    pub fn extend_record(&mut self, write: impl FnOnce(&mut Vec<u8>)) -> bool {
        let work = self.0.as_mut().filter(|work| work.recorder.is_some());
        work.map(|work| write(&mut work.record)).is_some()
    }

    /// The size of the records so far.
    pub fn bytes(&self) -> usize {
        let entries = |work: &Work<'_>| work.passing.iter().map(|entry| entry.record.len()).sum::<usize>();
        let commands = |work: &Work<'_>| work.feed.as_ref().map_or(0, |feed| feed.1.bytes());
        self.0.as_ref().map_or(0, |work| work.record.len() + entries(work) + commands(work))
    }

    /// Holds a reservation, instead of the previous one, until the writes are submitted.
    pub fn hold(&mut self, reservation: Reservation<'static>) {
        self.0.get_or_insert_default().reservation = reservation;
    }

    /// Whether there is nothing to submit.
    #[inline]
    pub fn is_nothing(&self) -> bool {
        self.0.is_none()
    }

    /// Appends the writes to the replication streams and the WAL. Returns the record's sequence and
    /// durability policy.
    #[inline]
    pub fn submit(&mut self) -> Option<(Sequence, WalPolicy)> {
        self.0.take().and_then(|mut work| work.hand_over())
    }
}

impl Work<'_> {
    fn hand_over(&mut self) -> Option<(Sequence, WalPolicy)> {
        if let Some(feed) = &self.feed {
            feed.0.append(&feed.1);
        }
        let (record, store) = (&mut self.record, self.store);
        let wal = self.recorder.zip(self.wal_policy);
        let wal = wal.map(|(recorder, wal_policy)| WalRecord { recorder, record, store, wal_policy });
        let sequence = match self.streams {
            Some(streams) => streams.commit(&mut self.passing, wal),
            None => wal.map(WalRecord::append),
        };
        if let Some(entry) = self.passing.first_mut() {
            SPARE_ENTRY.with(|spare| recycle(spare, &mut entry.record));
        }
        let (sequence, wal_policy) = (sequence?, self.wal_policy?);
        SPARE.with(|spare| recycle(spare, &mut self.record));
        Some((sequence, wal_policy))
    }
}

/// Saves a buffer for this thread's next write, unless it is large.
#[inline]
fn recycle(spare: &Cell<Vec<u8>>, buffer: &mut Vec<u8>) {
    buffer.clear();
    if buffer.capacity() <= SPARE_BYTES_MAX {
        spare.set(std::mem::take(buffer));
    }
}

/// A safety net, not the commit path. If a handler panics, the writes that it has made are in memory and must
/// still reach the WAL and the replicas before the locks are released.
impl Drop for PendingWrites<'_> {
    fn drop(&mut self) {
        self.submit();
    }
}
