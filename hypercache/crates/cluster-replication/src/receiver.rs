//! The replica's side: applies what the leader sends and reports its position.
//!
//! One thread handles all messages from a node, so they stay in order. The answer is sent once the WAL meets the
//! stores' fsync policies. While the disk cannot meet them, the replica accepts and acknowledges nothing, so it leaves
//! the in-sync set.

mod full_sync;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use hypercache_cluster::NodeId;
use hypercache_cluster::recovery::Integrity;
use hypercache_session::pending_commit::PendingCommit;
use hypercache_store::pause_points::Point;
use hypercache_store::streams::Partition;
use hypercache_telemetry::events::replication::{EntryRefused, ReplicaDiverged};
use hypercache_telemetry::{Event, TraceContext, operation};

use crate::apply::{Apply, ApplyError, Upcoming};
use crate::backlog::Position;
use crate::message::{CatchUpRequest, Message, PartitionEntries, ReplicaState};
use crate::stream::Stream;
use crate::{Replication, backlog, message};

/// The maximum bytes of entries sent to a new leader. Further entries can be left out, as they were never acknowledged.
const MISSING_BYTES_MAX: usize = 64 << 20;
/// A position that is in no leader's history.
const NOWHERE: Position = Position { era: u64::MAX, index: u64::MAX };
/// The placeholder ID of a full sync that is needed but has not begun.
const NO_COPY: u64 = 0;

/// Handles a leader's message. Returns the response, and the WAL position that it must wait for.
pub fn work(
    replication: &Replication,
    from: NodeId,
    message: &Message,
    (trace, is_applying): (Option<TraceContext>, &AtomicBool),
) -> (Vec<u8>, PendingCommit) {
    let applying = trace.map(|trace| operation::REPLICATION_APPLY.serve(&trace));
    let mut follower = Receiver::new(replication, from);
    follower.apply.is_running = Some(is_applying);
    is_applying.store(true, Relaxed);
    let answered = catch_unwind(AssertUnwindSafe(|| follower.answer(message)));
    is_applying.store(false, Relaxed);
    let answered = answered.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    if let Some(applying) = applying {
        applying.succeed();
    }
    let due = follower.apply.due;
    (answered, if follower.is_wal_failing { due } else { replication.with_earlier_records(due) })
}

struct Receiver<'a> {
    replication: &'a Replication,
    apply: Apply<'a>,
    from: NodeId,
    /// If set, the answer does not wait for earlier WAL records, so it must not acknowledge a partition that uses the
    /// WAL.
    is_wal_failing: bool,
}

impl<'a> Receiver<'a> {
    fn new(replication: &'a Replication, from: NodeId) -> Self {
        // The WAL's state is read only once. If the WAL fails later, waiting for the WAL fails the whole answer.
        let is_wal_failing = replication.deps.durability.wal().is_some_and(|wal| wal.check().is_err());
        Self { replication, apply: Apply::new(replication), from, is_wal_failing }
    }

    /// The stream of a partition, if this node can persist its writes.
    fn writable(&self, partition: Partition) -> Option<&'a Stream> {
        let replication = self.replication;
        let lacks_wal =
            self.is_wal_failing && replication.stores_of(partition).any(|store| store.wal_policy().is_some());
        replication.stream(partition).filter(|_| !lacks_wal && replication.can_persist(partition))
    }

    /// Whether this node accepts messages from a leader of this generation. The node refuses them while it leads, or if
    /// it knows a later generation, even if only from the map. Otherwise a deposed leader could get an acknowledgement
    /// for a write that its successor lacks.
    fn admits(&self, stream: &Stream, generation: u32) -> bool {
        let mapped = self.replication.view().map().get(stream.partition).map_or(0, |known| known.generation);
        let mut state = stream.state();
        if stream.leads()
            || stream.is_open()
            || state.is_installing
            || generation < state.generation.max(mapped)
        {
            return false;
        }
        state.generation = generation;
        true
    }

    fn answer(&mut self, message: &Message) -> Vec<u8> {
        match message {
            Message::Entries(portions) | Message::Confirmed(_, portions) => {
                if let Message::Confirmed(confirmed, _) = message {
                    confirmed.iter().for_each(|confirmed| self.replication.note_confirmed(*confirmed));
                }
                // Each partition has few entries in a message, so prefetching spans partitions.
                let entries = portions.iter().flat_map(|portion| &portion.run.entries);
                let mut upcoming = Upcoming::new(entries.map(|entry| &entry[..]));
                let states: Vec<ReplicaState> =
                    portions.iter().map(|portion| self.take(portion, &mut upcoming)).collect();
                message::write_states(&states)
            }
            Message::CatchUpRequest(question) => self.missing_entries(*question),
            Message::SyncStart(mark) => message::write_states(&[self.begin_full_sync(*mark)]),
            Message::SyncChunk(piece) | Message::SyncPart(piece) => {
                message::write_states(&[self.continue_full_sync(message, piece)])
            }
            Message::SyncEnd(mark) => message::write_states(&[self.end_full_sync(*mark)]),
            // The handler answers this message, without this thread.
            Message::AwaitDrained => Vec::new(),
        }
    }

    /// Applies entries, if they continue from this replica's position.
    fn take<'e>(
        &mut self,
        &PartitionEntries { partition, generation, ref run }: &PartitionEntries,
        upcoming: &mut Upcoming<impl Iterator<Item = &'e [u8]>>,
    ) -> ReplicaState {
        let Some(stream) = self.writable(partition) else { return ReplicaState::Waits };
        let mut turn = stream.turn.lock();
        if !self.admits(stream, generation) {
            return ReplicaState::Waits;
        }
        {
            let state = stream.state();
            if state.copy.is_some() {
                return ReplicaState::IsAt(NOWHERE);
            }
            let last = state.backlog.last();
            stream.reads.track_from(last.index);
            if last != run.after {
                return ReplicaState::IsAt(last);
            }
        }
        // This leader can resume from the old data, so a full sync that another leader began is discarded.
        stream.set_staged(&mut turn, None);
        stream.reads.expect_writes(run.after.index + run.entries.len() as u64);
        let mut done = 0;
        for entry in &run.entries {
            self.replication.registry().pause_at(Point::Applying);
            upcoming.step(self.apply.registry());
            let position = Position { era: run.era, index: run.after.index + done as u64 + 1 };
            let applied = catch_unwind(AssertUnwindSafe(|| self.apply.entry(entry, (partition, position))));
            match applied.unwrap_or(Err(ApplyError::Panicked)) {
                Ok(()) => done += 1,
                // The leader resends this entry, and the store will exist by then.
                Err(ApplyError::NoStore(_)) => break,
                Err(error) => {
                    self.mark_diverged(stream, &error);
                    return ReplicaState::IsAt(NOWHERE);
                }
            }
        }
        self.replication.received.entries.increment(done as u64);
        let is_complete = done == run.entries.len();
        let last = stream.follow(run.era, &run.entries[..done]);
        match done {
            _ if is_complete => ReplicaState::Has(last),
            0 => ReplicaState::Waits,
            _ => ReplicaState::IsAt(last),
        }
    }

    /// Marks a replica as diverged, after an entry or a verification has failed. It is unusable until a full sync
    /// replaces it.
    fn mark_diverged(&self, stream: &Stream, error: &ApplyError) {
        let (name, message, node) = (stream.name(), error.to_string(), self.from.name());
        match error {
            ApplyError::Differs(_) => {
                ReplicaDiverged { partition: &name, node: &node, message: &message }.emit()
            }
            _ => EntryRefused { partition: &name, node: &node, message: &message }.emit(),
        }
        stream.forget(backlog::new_era(0));
        stream.state().copy = Some(NO_COPY);
        self.replication.update_mark(stream, |mark| {
            (mark.integrity, mark.resumable) = (mark.integrity.min(Integrity::Damaged), false);
        });
    }

    /// Returns the entries that a new leader lacks, and rejects older leaders from now on.
    fn missing_entries(&mut self, CatchUpRequest { partition, generation, last }: CatchUpRequest) -> Vec<u8> {
        let nothing = || message::write_runs(Position::default(), &[]);
        let Some(stream) = self.replication.stream(partition) else { return nothing() };
        let _turn = stream.turn.lock();
        if !self.admits(stream, generation) {
            return nothing();
        }
        let state = stream.state();
        let (own, mut runs, mut bytes, mut index) = (state.backlog.last(), Vec::new(), 0, last.index);
        if state.copy.is_none() && state.backlog.can_resume_from(last) {
            while let Some(run) = state.backlog.after(index, MISSING_BYTES_MAX)
                && bytes < MISSING_BYTES_MAX
            {
                bytes += run.entries.iter().map(Bytes::len).sum::<usize>();
                index += run.entries.len() as u64;
                runs.push(run);
            }
        }
        message::write_runs(own, &runs)
    }
}
