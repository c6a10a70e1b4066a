//! Sends a whole partition to a replica that cannot resume from the backlog.
//!
//! The keys are a point-in-time image (`keyspace::capture`). The next piece is captured while the replica works on
//! one, and no further, which bounds both memory and the delay for other work. The `spooler` keeps the later writes,
//! which the replica gets when it has loaded the image.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_cluster::NodeId;
use hypercache_cluster::peers::{CallError, Kind, Request};
use hypercache_command::context::{Locks, Place, Places};
use hypercache_data::keyspace::capture::DAMAGED;
use hypercache_persistence_files::snapshot::large::RestoreCommands;
use hypercache_persistence_files::snapshot::parcel::{CaptureChunk, ShardCapture};
use hypercache_store::captures::{Claim, Scope, Work};
use hypercache_store::clock::unix_millis;
use hypercache_store::streams::Partition;
use hypercache_telemetry::events::replication::{FullSyncFailed, FullSyncRepeated, FullSyncSent};
use hypercache_telemetry::{Event, nanoseconds, operation};
use thiserror::Error;
use tokio::task::JoinHandle;

use crate::memory::Held;
use crate::message::{Mark, Message, ReplicaState, SyncChunk};
use crate::stream::Stream;
use crate::{Replication, message};

/// The keys captured during one hold of a shard's lock.
const ENTRIES: usize = 64;
/// The timeout for one chunk.
const DEADLINE: Duration = Duration::from_secs(30);
/// How long to wait for a shard's lock before another attempt.
const LOCK_TIMEOUT: Duration = Duration::from_millis(10);
/// The rate limit per replica, which leaves bandwidth for other traffic.
const BYTES_PER_SECOND: u64 = 512 << 20;
/// Small keys are sent in chunks of this size.
const PIECE_BYTES: usize = 256 << 10;
/// The deadline of the last message allows the replica to load a staged image at this rate, in bytes per second.
const LOAD_RATE_MIN: u64 = 1 << 20;

/// Why a full sync failed.
#[derive(Debug, Error)]
enum FullSyncError {
    /// This node is no longer the leader.
    #[error("the partition leader has changed")]
    Over,
    /// A script or a resharding is in the way, or the capture was cancelled.
    #[error("the partition cannot be captured now")]
    Busy,
    #[error("a store was dropped during the full sync")]
    Gone,
    #[error("{DAMAGED}")]
    Damaged,
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the replica is not ready for a full sync")]
    Waits,
    /// Neither the spool nor the backlog could take the later writes.
    #[error("the writes made during the full sync could not be kept")]
    Overrun,
}

/// The captured shards, indexed by their number in the capture. Each has its store's cluster-wide ID, which follows the
/// keys through a swap.
type Captured = Vec<(u64, usize)>;

struct FullSync<'a> {
    replication: &'a Replication,
    stream: &'a Stream,
    term: u64,
    to: NodeId,
    packing: ShardCapture,
    /// Held until the image is sent.
    claim: Option<Claim>,
    copy: u64,
    time: u64,
    bytes: u64,
    began: Instant,
    /// A store's ID and its unsent keys.
    piece: (u64, Vec<u8>),
    /// The message that the replica is working on.
    in_flight: Option<(JoinHandle<Result<Bytes, CallError>>, Held)>,
}

/// Sends a partition that the node leads in this term; returns the last entry that the replica then has. Blocks its
/// thread.
pub fn send(replication: &Replication, partition: Partition, term: u64, to: NodeId) -> Result<u64, Retry> {
    let stream = replication.stream(partition).ok_or(Retry::Soon)?;
    let leads = || stream.is_open() && stream.term() == term;
    let claim = replication
        .registry()
        .captures
        .claim(Work::FullSync, Scope::Partition(partition), leads)
        .ok_or(Retry::Soon)?;
    let stores = replication.registry().names_where(|store| store.group() == partition.group);
    let (running, copy) = (operation::REPLICATION_FULL_SYNC.in_store(&stores).start(), rand::random());
    let mut sync = FullSync {
        replication,
        stream,
        term,
        to,
        packing: ShardCapture::new(copy, &claim.control),
        claim: Some(claim),
        copy,
        time: unix_millis(),
        bytes: 0,
        began: Instant::now(),
        piece: (0, Vec::new()),
        in_flight: None,
    };
    let is_repeated = stream.state().followers.get(&to).is_some_and(|follower| follower.has_synced);
    let sent = sync.run();
    stream.end_full_sync(to, term, sent.as_ref().ok().copied());
    match &sent {
        // This is no failure: the full sync is retried.
        Err(FullSyncError::Waits | FullSyncError::Busy) => drop(running),
        _ => running.finish(&sent, |_| "copy_failed"),
    }
    let (name, node) = (stream.name(), to.name());
    let (bytes, duration_ns) = (sync.bytes, nanoseconds(sync.began.elapsed()));
    match &sent {
        Ok(_) if is_repeated => FullSyncRepeated { partition: &name, node: &node, bytes, duration_ns }.emit(),
        Ok(_) => FullSyncSent { partition: &name, node: &node, bytes, duration_ns }.emit(),
        // The replica has an older map or another full sync in progress, or the capture must be repeated.
        Err(FullSyncError::Waits | FullSyncError::Busy) => {}
        Err(error) => FullSyncFailed { partition: &name, node: &node, message: &error.to_string() }.emit(),
    }
    let is_cheap =
        |error| matches!(error, FullSyncError::Waits | FullSyncError::Busy) && bytes < WASTED_BYTES_MAX;
    sent.map_err(|error| if is_cheap(error) { Retry::Soon } else { Retry::WithBackoff })
}

/// A full sync that is interrupted after this many bytes counts as failed, whatever the cause.
const WASTED_BYTES_MAX: u64 = 1 << 20;

/// When a transfer that did not complete is repeated.
pub enum Retry {
    /// It was not its turn.
    Soon,
    /// It has failed, and may keep failing.
    WithBackoff,
}

impl FullSync<'_> {
    fn run(&mut self) -> Result<u64, FullSyncError> {
        let (captured, mark) = self.begin()?;
        let sent = self.transfer(&captured, mark);
        if sent.is_err() {
            for (store, shard) in &captured {
                if let Some(store) = self.replication.registry().shared(*store) {
                    self.packing.give_up(&mut store.keyspace().lock(*shard));
                }
            }
        }
        sent
    }

    /// Captures all shards of the partition at one moment.
    fn begin(&self) -> Result<(Captured, Mark), FullSyncError> {
        let (registry, partition) = (self.replication.registry(), self.stream.partition);
        let epoch = registry.epoch();
        let stores = self.replication.stores_of(partition);
        let places = stores.flat_map(|store| {
            registry.shards_of(partition).map(|shard| Place { store: store.index(), shard, hash: 0 })
        });
        let places: Places = places.collect();
        let mut locks = Locks::of_places(registry, places).map_err(|_| FullSyncError::Busy)?;
        if registry.epoch() != epoch {
            // A resharding may have moved keys of the partition to a store that is not locked.
            return Err(FullSyncError::Busy);
        }
        let mut captured = Captured::new();
        for (number, (store, shard)) in (0..).zip(locks.places().collect::<Vec<_>>()) {
            captured.push((registry.get(store).ok_or(FullSyncError::Gone)?.shared_as(), shard));
            let place = Place { store, shard, hash: 0 };
            let begun = locks.shard(place).map(|shard| self.packing.begin(number, shard));
            begun.ok_or(FullSyncError::Gone)?.map_err(|_| FullSyncError::Busy)?;
        }
        // A writer holds one of these locks until its entry is in the stream, so the position matches the image.
        let mut state = self.stream.state();
        if !self.stream.is_open() || self.stream.term() != self.term {
            return Err(FullSyncError::Over);
        }
        let last = state.backlog.last();
        state.followers.get_mut(&self.to).ok_or(FullSyncError::Over)?.image = Some(last.index);
        state.update_retention();
        self.replication.wake_spooler();
        Ok((captured, Mark { partition, generation: state.generation, copy: self.copy, last }))
    }

    fn transfer(&mut self, captured: &Captured, mark: Mark) -> Result<u64, FullSyncError> {
        self.call(&Message::SyncStart(mark), DEADLINE)?;
        self.await_answer()?;
        let mut is_open = vec![true; captured.len()];
        for (number, (store, shard)) in captured.iter().enumerate() {
            while is_open[number] {
                if self.stream.term() != self.term || !self.stream.is_open() {
                    return Err(FullSyncError::Over);
                }
                let found = self.replication.registry().shared(*store).ok_or(FullSyncError::Gone)?;
                if let Some(mut locked) = found.keyspace().try_lock_for(*shard, LOCK_TIMEOUT) {
                    self.packing.step(&mut locked, ENTRIES);
                }
                self.pass_on(captured, &mut is_open)?;
            }
        }
        self.claim = None;
        self.send_piece()?;
        self.call(&Message::SyncEnd(mark), DEADLINE + Duration::from_secs(self.bytes / LOAD_RATE_MIN))?;
        self.await_answer()?;
        Ok(mark.last.index)
    }

    /// Sends what has been captured. Small keys go between the parts of a large one, so that they do not pile up.
    fn pass_on(&mut self, captured: &Captured, is_open: &mut [bool]) -> Result<(), FullSyncError> {
        let mut waiting = VecDeque::new();
        let store_of =
            |shard: u32| captured.get(shard as usize).map(|(store, _)| *store).ok_or(FullSyncError::Gone);
        loop {
            match self.packing.next() {
                Some(CaptureChunk::Finished(number)) => {
                    if let Some(is_open) = is_open.get_mut(number as usize) {
                        *is_open = false;
                    }
                }
                Some(CaptureChunk::Lost(_)) if self.claim.as_ref().is_some_and(Claim::is_cancelled) => {
                    return Err(FullSyncError::Busy);
                }
                Some(CaptureChunk::Lost(_)) => return Err(FullSyncError::Gone),
                Some(CaptureChunk::Damaged) => return Err(FullSyncError::Damaged),
                Some(CaptureChunk::Entries { shard, bytes }) => {
                    self.add_to_piece(store_of(shard)?, &bytes)?
                }
                Some(CaptureChunk::Large { shard, entry }) => {
                    waiting.push_back((store_of(shard)?, RestoreCommands::new(entry, self.time)));
                }
                None => {
                    let Some((store, commands)) = waiting.front_mut() else { return Ok(()) };
                    let mut record = Vec::new();
                    if commands.push_next(&mut record) {
                        self.send(Message::SyncPart, *store, record)?;
                    } else {
                        waiting.pop_front();
                    }
                }
            }
        }
    }

    fn add_to_piece(&mut self, store: u64, entries: &[u8]) -> Result<(), FullSyncError> {
        if self.piece.0 != store || self.piece.1.len() + entries.len() > PIECE_BYTES {
            self.send_piece()?;
            self.piece = (store, Vec::with_capacity(PIECE_BYTES));
        }
        self.piece.1.extend_from_slice(entries);
        Ok(())
    }

    fn send_piece(&mut self) -> Result<(), FullSyncError> {
        let (store, entries) = std::mem::take(&mut self.piece);
        if entries.is_empty() { Ok(()) } else { self.send(Message::SyncChunk, store, entries) }
    }

    /// Sends one chunk, within the rate limit.
    fn send(
        &mut self,
        message: fn(SyncChunk) -> Message,
        store: u64,
        bytes: Vec<u8>,
    ) -> Result<(), FullSyncError> {
        let state = self.stream.state();
        let follower = state.followers.get(&self.to).filter(|_| self.stream.term() == self.term);
        follower.ok_or(FullSyncError::Over)?.image.ok_or(FullSyncError::Overrun)?;
        drop(state);
        self.replication.registry().shared(store).ok_or(FullSyncError::Gone)?;
        self.bytes += bytes.len() as u64;
        let (partition, entries) = (self.stream.partition, Bytes::from(bytes));
        self.call(
            &message(SyncChunk { partition, copy: self.copy, store, time: self.time, entries }),
            DEADLINE,
        )?;
        let due = Duration::from_secs_f64(self.bytes as f64 / BYTES_PER_SECOND as f64);
        std::thread::sleep(due.saturating_sub(self.began.elapsed()));
        Ok(())
    }

    /// Sends a message as soon as the replica has accepted the previous one. Concurrent requests could overtake each
    /// other.
    fn call(&mut self, message: &Message, deadline: Duration) -> Result<(), FullSyncError> {
        let request = Request::new(Kind::Copy, message.write(), deadline);
        let buffer = self.replication.buffers().hold(request.body.len());
        self.await_answer()?;
        self.replication.sent.add_bytes(request.body.len() as u64);
        let call = self.replication.peers().call(self.to, request);
        self.in_flight = Some((self.replication.handle.spawn(call), buffer));
        Ok(())
    }

    /// Waits until the replica has staged or loaded the last message.
    fn await_answer(&mut self) -> Result<(), FullSyncError> {
        let Some((call, _buffer)) = self.in_flight.take() else { return Ok(()) };
        let answer = self.replication.handle.block_on(call).map_err(|_| FullSyncError::Over)??;
        match message::read_states(answer).as_deref() {
            Ok([ReplicaState::Has(_)]) => Ok(()),
            _ => Err(FullSyncError::Waits),
        }
    }
}
