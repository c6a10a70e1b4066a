//! Replays the WAL on several threads. Each thread owns some of the shards and sees the records in order.

use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::{Arc, Barrier};
use std::{panic, thread};

use crossbeam_channel::{Receiver, Sender};
use hashbrown::HashMap;
use hypercache_command_engine::replay::{Destination, Replay, ReplayError, Scope};
use hypercache_config::{RecoverTo, Recovery};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_persistence_files::log::end::RecordedEnd;
use hypercache_persistence_files::log::read::{Block, Damage, Ending, Item, Reader};
use hypercache_persistence_files::log::segment::Segment;
use hypercache_persistence_files::log::{read, segment};
use hypercache_persistence_files::position::Notes;
use hypercache_persistence_files::record::Malformed;
use hypercache_persistence_files::{Manifest, record};
use hypercache_store::recorder::Sequence;
use hypercache_system::allocator;
use hypercache_telemetry::events::persistence::DamageFound;
use hypercache_telemetry::{Event, TraceContext};

use crate::startup::expiry::Lookahead;
use crate::startup::overflow::{Overflow, large_bytes, loading_threads};
use crate::startup::{Found, OpenParams, RecoveryError, expiry};

/// The minimum records per batch. For fewer, dispatching costs more than applying them.
const RECORDS_MIN: usize = 1024;
/// A batch of this size is dispatched however few records it has.
const BYTES_MIN: u64 = 256 << 10;
/// The batches that may be queued for a thread. They must fit beside the data of a full node.
const AHEAD: usize = 4;
/// A smaller WAL is applied by one thread, which is faster than starting more.
const SERIAL_BYTES_MAX: u64 = 64 << 10;

/// A batch of WAL records.
#[derive(Default)]
struct Batch {
    blocks: Vec<Block>,
    /// The thread for each record, or none if no store needs it. The list ends at the recovery target.
    threads: Vec<Option<usize>>,
    bytes: u64,
    /// A record spans shards, so one thread applies the whole batch while the others wait.
    spans_shards: bool,
    /// The time up to which keys expire before the batch is applied.
    expiry: Option<UnixMillis>,
    /// Dropped when every thread has applied the batch, and its blocks are freed.
    applied: Option<Sender<()>>,
}

/// Collects records into batches, and sends each to all threads.
struct Dispatcher<'a, 'l> {
    threads: &'a [Sender<Arc<Batch>>],
    lookahead: &'a Lookahead<'l>,
    batch: Batch,
}

impl Dispatcher<'_, '_> {
    fn dispatch(&mut self) {
        let first = self.batch.blocks.first().map(|block| block.first);
        self.batch.expiry = first.and_then(|first| self.lookahead.expiry_before(first, 0));
        self.send();
    }

    /// Sends the batch with this expiry, and returns when the threads are idle.
    fn drain(&mut self, expiry: Option<UnixMillis>) {
        let (sender, applied) = crossbeam_channel::bounded(0);
        (self.batch.expiry, self.batch.applied) = (expiry, Some(sender));
        self.send();
        _ = applied.recv();
    }

    /// Applies all records before `next`, and removes the keys that have expired by then if `wanted` bytes are not free.
    fn settle(&mut self, next: Sequence, wanted: u64) {
        self.dispatch();
        self.drain(None);
        if let Some(expiry) = self.lookahead.expiry_before(next, wanted) {
            self.drain(Some(expiry));
        }
    }

    fn send(&mut self) {
        let batch = Arc::new(std::mem::take(&mut self.batch));
        for thread in self.threads {
            // The workers receive until the channel closes, even after an error.
            drop(thread.send(Arc::clone(&batch)));
        }
    }
}

/// The thread that applies the records of a shard.
fn thread_of(store: usize, shard: usize, threads: usize) -> usize {
    (store + shard) % threads
}

impl Batch {
    fn is_full(&self) -> bool {
        self.threads.len() >= RECORDS_MIN || self.bytes >= BYTES_MIN
    }

    /// The records assigned to a thread.
    fn records_of(&self, number: usize) -> impl Iterator<Item = (&Block, Sequence, &[u8])> {
        let in_block = |block| Block::records(block).map(move |(sequence, record)| (block, sequence, record));
        let is_own =
            move |thread: &Option<usize>| thread.is_some_and(|own| self.spans_shards || own == number);
        let records = self.blocks.iter().flat_map(in_block).zip(&self.threads);
        records.filter(move |(_, thread)| is_own(thread)).map(|(record, _)| record)
    }
}

/// The first record past the recovery target, if any, and each thread's counts.
type Replayed = (Result<Option<Sequence>, RecoveryError>, Vec<Result<Counts, RecoveryError>>);

/// The records that a thread has applied or failed to apply.
#[derive(Debug, Default)]
struct Counts {
    records: u64,
    refused: u64,
}

impl OpenParams<'_> {
    /// Replays the records in these segments that the stores lack. Returns the next record number.
    pub(super) fn replay_log(
        &self,
        manifest: &Manifest,
        (directory, segments): (&Path, Vec<Segment>),
        destinations: &HashMap<u64, Destination>,
        is_member: bool,
        found: &mut Found,
    ) -> Result<Sequence, RecoveryError> {
        let needed = destinations.values().map(|destination| destination.covered).min();
        let from = needed.filter(|covered| *covered != Sequence::MAX).map_or(0, |covered| covered + 1);
        let bytes = segment::bytes_of(&segments);
        let open = || Reader::of(Arc::clone(&self.disk), segments.clone(), Some(manifest.log_id), from);
        let overflow = Arc::clone(&found.overflow);
        let (mut reader, lookahead) = (open()?, Lookahead::new(self.registry, || open().ok()));
        let threads = if bytes < SERIAL_BYTES_MAX { 1 } else { loading_threads(self.registry) };
        let (read, counts) = self.replay_on(threads, (&mut reader, &lookahead), destinations, found);
        for counts in counts {
            let Counts { records, refused } = counts?;
            found.records += records;
            found.damages += refused;
        }
        let past_target = read?;
        // A new directory may be opened while the node runs.
        if !destinations.is_empty() || overflow.has_overflowed() {
            overflow.finish()?;
        }
        if let Some(past_target) = past_target {
            return Ok(past_target);
        }
        let recorded = RecordedEnd::read(&*self.disk, self.directory, manifest.log_id);
        if let Some(damage) = reader.shortfall(recorded).filter(|_| !segments.is_empty()) {
            found.damages += 1;
            // A cluster member starts despite the damage: its replicas count as damaged, and the other nodes or the
            // operator decide how to recover them.
            self.log_wal_damage(damage).or_else(|error| if is_member { Ok(()) } else { Err(error) })?;
        }
        if let Some(Ending::Torn(tail)) = reader.ending() {
            found.cut_bytes = tail.bytes;
            read::cut(&*self.disk, directory, tail)
                .map_err(|error| RecoveryError::Disk { path: tail.path.clone(), error })?;
        }
        Ok(reader.next_sequence())
    }

    /// Applies the WAL on this many threads while it is read.
    fn replay_on(
        &self,
        threads: usize,
        reader: (&mut Reader, &Lookahead<'_>),
        destinations: &HashMap<u64, Destination>,
        found: &mut Found,
    ) -> Replayed {
        let (barrier, overflow) = (Barrier::new(threads), Arc::clone(&found.overflow));
        thread::scope(|scope| {
            let start = |number| {
                let (sender, batches) = crossbeam_channel::bounded(AHEAD);
                let (telemetry, barrier, target) = (self.telemetry, &barrier, (destinations, &*overflow));
                let work = move || {
                    telemetry.scope(|| self.apply_batches((number, threads), &batches, barrier, target))
                };
                let trace = TraceContext::current();
                let traced = move || match trace {
                    Some(trace) => trace.scope(work),
                    None => work(),
                };
                (sender, scope.spawn(traced))
            };
            let (senders, workers): (Vec<_>, Vec<_>) = (0..threads).map(start).unzip();
            let read = self.read_log(reader, &senders, destinations, found);
            drop(senders);
            let join = |worker: thread::ScopedJoinHandle<'_, _>| {
                worker.join().unwrap_or_else(|cause| panic::resume_unwind(cause))
            };
            (read, workers.into_iter().map(join).collect())
        })
    }

    /// Reads the WAL and dispatches its batches. Returns the first record past the recovery target, if any.
    fn read_log(
        &self,
        (reader, lookahead): (&mut Reader, &Lookahead<'_>),
        threads: &[Sender<Arc<Batch>>],
        destinations: &HashMap<u64, Destination>,
        found: &mut Found,
    ) -> Result<Option<Sequence>, RecoveryError> {
        let mut replay = Replay::new(self.registry, destinations);
        let mut dispatcher = Dispatcher { threads, lookahead, batch: Batch::default() };
        let (large_bytes, mut past_target) = (large_bytes(self.registry), None);
        // A snapshot's size in memory is unknown, so the whole memory limit is assumed.
        let snapshot_bytes = self.registry.pressure.limit().bytes;
        while past_target.is_none() {
            // A large frame is read and applied alone, so that it needs no more memory than when it was written.
            let mut is_large = false;
            let admit = |first, bytes: u64| {
                is_large = true;
                dispatcher.settle(first, bytes.saturating_mul(2));
                found.overflow.make_room(bytes)
            };
            match reader.next_item_within(large_bytes, admit)? {
                None => break,
                Some(Item::Header(_)) => {}
                Some(Item::Damage(damage)) => {
                    found.damages += 1;
                    self.log_wal_damage(damage)?;
                }
                Some(Item::Block(block)) => {
                    let last = (block.first + u64::from(block.count)).saturating_sub(1);
                    if found.deferred.last().is_some_and(|it| it.covered < last) {
                        dispatcher.settle(block.first, snapshot_bytes);
                        self.load_deferred(last - 1, found)?;
                    }
                    past_target = self.add(
                        block,
                        &mut dispatcher.batch,
                        (&mut replay, &mut found.notes),
                        threads.len(),
                    );
                    let written = replay.take_large_write_bytes();
                    if is_large && found.overflow.make_room(written) {
                        dispatcher.drain(None);
                    } else if is_large {
                        dispatcher.batch = Batch::default();
                    } else if dispatcher.batch.is_full() {
                        dispatcher.dispatch();
                    }
                }
            }
        }
        dispatcher.dispatch();
        if !found.deferred.is_empty() {
            dispatcher.settle(reader.next_sequence(), snapshot_bytes);
            self.load_deferred(Sequence::MAX, found)?;
        }
        Ok(past_target)
    }

    /// Adds a block's records to a batch and assigns them to threads. Returns the first record past the recovery
    /// target, if any.
    fn add(
        &self,
        block: Block,
        batch: &mut Batch,
        (replay, notes): (&mut Replay<'_>, &mut Notes),
        threads: usize,
    ) -> Option<Sequence> {
        let mut past_target = None;
        for (sequence, record) in block.records() {
            if self.is_later(sequence, record) {
                past_target = Some(sequence);
                break;
            }
            let scope = replay.scope(sequence, record, notes);
            batch.spans_shards |= scope == Scope::Several;
            batch.threads.push(match scope {
                Scope::Nothing => None,
                Scope::Shard(store, shard) => Some(thread_of(store, shard, threads)),
                Scope::Several => Some(0),
            });
        }
        batch.bytes += block.bytes();
        batch.blocks.push(block);
        past_target
    }

    fn apply_batches(
        &self,
        (number, threads): (usize, usize),
        batches: &Receiver<Arc<Batch>>,
        barrier: &Barrier,
        (destinations, overflow): (&HashMap<u64, Destination>, &Overflow),
    ) -> Result<Counts, RecoveryError> {
        let make_room = |bytes| overflow.make_room_to_grow(bytes);
        let mut replay = Replay::new(self.registry, destinations);
        replay.make_room = &make_room;
        let (mut counts, mut outcome) = (Counts::default(), Ok(()));
        for batch in batches {
            if let Some(time) = batch.expiry {
                expiry::sweep(self.registry, time, |store, shard| thread_of(store, shard, threads) == number);
            }
            if batch.spans_shards {
                barrier.wait();
            }
            // A worker that has failed applies nothing more, but must keep reaching the barriers. A panic would block
            // the others.
            if outcome.is_ok() && (!batch.spans_shards || number == 0) {
                let make = || self.apply_batch(number, &batch, (&mut replay, overflow), &mut counts);
                outcome = panic::catch_unwind(AssertUnwindSafe(make)).unwrap_or(Err(RecoveryError::Panicked));
            }
            if batch.spans_shards {
                barrier.wait();
            }
            if number == 0 {
                self.loading.advance(batch.bytes, batch.threads.len() as u64);
            }
        }
        outcome.map(|()| counts)
    }

    fn apply_batch(
        &self,
        number: usize,
        batch: &Batch,
        (replay, overflow): (&mut Replay<'_>, &Overflow),
        counts: &mut Counts,
    ) -> Result<(), RecoveryError> {
        for (block, sequence, record) in batch.records_of(number) {
            // Measure the memory that a flush frees, such as the flush of a full sync. A flush always spans shards.
            let before = batch.spans_shards.then(|| self.registry.held_bytes());
            let applied = replay.apply(sequence, record, |store, args| {
                let is_void = overflow.voids(store, args);
                overflow.admit();
                is_void
            });
            if let Some(before) = before {
                allocator::purge_after_freeing(before.saturating_sub(self.registry.held_bytes()));
            }
            let Err(error) = applied else {
                counts.records += 1;
                continue;
            };
            if let ReplayError::Malformed(newer @ Malformed::Version(_)) = error {
                // A record in a newer format is not reported as damage, because a repair would discard it.
                return Err(RecoveryError::Disk {
                    path: block.path.clone(),
                    error: std::io::Error::other(newer),
                });
            }
            // The record is intact but cannot be applied. That counts as damage, because later records may depend on
            // it.
            counts.refused += 1;
            self.log_wal_damage(Damage {
                path: block.path.clone(),
                offset: block.offset,
                reason: format!("record {sequence}: {error}"),
                missing: sequence..sequence + 1,
            })?;
        }
        Ok(())
    }

    /// Whether a record is past the recovery target.
    fn is_later(&self, sequence: Sequence, record: &[u8]) -> bool {
        match self.settings.recover_to {
            None => false,
            Some(RecoverTo::Record(last)) => sequence > last,
            Some(RecoverTo::Time(time)) => record::time(record).is_some_and(|made_at| made_at > time),
        }
    }

    /// Logs damage in the WAL. In strict recovery it is an error.
    pub(super) fn log_wal_damage(&self, damage: Damage) -> Result<(), RecoveryError> {
        let Damage { path, offset, reason, .. } = damage;
        DamageFound { file: &path.to_string_lossy(), offset, message: &reason }.emit();
        if self.settings.recovery == Recovery::Strict {
            return Err(RecoveryError::Damaged { path, offset, reason });
        }
        Ok(())
    }
}
