//! Sends one node the entries of the partitions that this node leads.
//!
//! Entries that are flushed while an answer is outstanding go out in one message, so the message rate adapts to the
//! replica. A replica at another position gets the missing entries from the backlog or the spool, or a full sync.
//!
//! A sender is one of the `RoamingTasks`, so it usually runs on an I/O thread and must not block.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::Future;
use futures_util::stream::{FuturesUnordered, StreamExt};
use hashbrown::HashMap;
use hypercache_base::backoff::Backoff;
use hypercache_cluster::NodeId;
use hypercache_cluster::peers::{CallError, Kind, Request};
use hypercache_store::streams::Partition;
use hypercache_telemetry::{Operation, TraceContext, operation};

use crate::backlog::{Position, Run};
use crate::full_sync::Retry;
use crate::message::{Confirmed, Message, PartitionEntries, ReplicaState};
use crate::signal::SenderSignal;
use crate::stream::Stream;
use crate::{Replication, catch_up, full_sync, message};

/// The entry bytes per message. A single larger entry is sent alone.
const MESSAGE_BYTES: usize = 1 << 20;
/// From this size, a message is copied and encrypted on the replication thread, where it delays no client.
const LARGE_MESSAGE_BYTES: usize = 256 << 10;
/// The limit of messages in flight.
const IN_FLIGHT_MAX: usize = 4;
/// With this many entries waiting, another message is sent before the last is acknowledged.
const PIPELINE_ENTRIES: u64 = 512;
/// The timeout for a message.
const DEADLINE: Duration = Duration::from_secs(10);
/// Time between two checks whether a pause has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The retry delays. The first applies after a replica was not ready. The second applies after a replica did not
/// respond.
const PAUSES: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(100)];
/// The delays after failed transfers.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(16));

/// The sender's view of one partition on the replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The replica's position must be queried.
    Unknown,
    /// A position query is in flight.
    Asked,
    /// The replica was sent everything up to this entry.
    Sent(u64),
    /// The replica has everything up to this entry, and the next entry is in the spool.
    Behind(u64),
    /// The replica needs a full sync.
    Lost,
    /// Another thread is sending spooled entries or a full sync.
    Transferring,
    /// The replica's position is queried again at this time.
    Paused(Instant),
}

#[derive(Debug)]
struct Cursor {
    term: u64,
    /// Increases whenever the messages in flight become obsolete.
    round: u32,
    stage: Stage,
    /// Transfers that have failed in a row during this term.
    failures: u32,
}

impl Cursor {
    fn advance(&mut self, stage: Stage) {
        (self.stage, self.round) = (stage, self.round.wrapping_add(1));
    }

    fn end_transfer(&mut self, outcome: Result<u64, Retry>, now: Instant) {
        let pause = BACKOFF.delay(self.failures);
        let (stage, failures) = match outcome {
            Ok(last) => (Stage::Sent(last), 0),
            Err(Retry::Soon) => (Stage::Paused(now + BACKOFF.delay(0)), self.failures),
            Err(Retry::WithBackoff) => (Stage::Paused(now + pause), self.failures.saturating_add(1)),
        };
        self.failures = failures;
        self.advance(stage);
    }
}

/// A completed request.
struct Sent {
    /// Each partition in the request, with its term and round.
    about: Vec<(Partition, u64, u32)>,
    /// The map version when the request was sent.
    seen: u64,
    answer: Result<Bytes, CallError>,
}

/// The end of a transfer: its partition and term, and the last entry that the replica has if it succeeded.
type Transferred = (Partition, u64, Result<u64, Retry>);

type Pending<T> = FuturesUnordered<Pin<Box<dyn Future<Output = T> + Send>>>;

struct ReplicaSender {
    to: NodeId,
    cursors: HashMap<Partition, Cursor>,
    /// The last `Confirmed` index sent for each partition. If that message is lost, the next lease grant carries the
    /// index.
    confirmed: HashMap<Partition, u64>,
    messages: Pending<Sent>,
    transfers: Pending<Transferred>,
    /// The map version at which the replica last reported an unexpected position. Older memory reports are not trusted,
    /// because the replica may have restarted with less memory.
    lost_at: u64,
    /// The trace of the next message, if it has one.
    trace: Option<TraceContext>,
}

/// Runs until the node stops.
pub async fn run(replication: Weak<Replication>, to: NodeId, signal: Arc<SenderSignal>) {
    let (messages, transfers) = (FuturesUnordered::new(), FuturesUnordered::new());
    let mut sender = ReplicaSender {
        to,
        cursors: HashMap::new(),
        confirmed: HashMap::new(),
        messages,
        transfers,
        lost_at: 0,
        trace: None,
    };
    let mut interval = tokio::time::interval(POLL_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        {
            let Some(replication) = replication.upgrade() else { return };
            signal.set_idle(true);
            while sender.may_send(&replication) && sender.send(&replication).await {}
            sender.begin_transfer(&replication);
            if !sender.messages.is_empty() {
                signal.set_idle(false);
            }
        }
        let is_pausing = sender.cursors.values().any(|cursor| matches!(cursor.stage, Stage::Paused(_)));
        tokio::select! {
            biased;
            Some(sent) = sender.messages.next() => {
                let Some(replication) = replication.upgrade() else { return };
                sender.take(&replication, sent);
            }
            Some(transferred) = sender.transfers.next() => sender.end_transfer(transferred),
            () = signal.woken() => {}
            _ = interval.tick(), if is_pausing => {}
        }
    }
}

impl ReplicaSender {
    fn may_send(&self, replication: &Replication) -> bool {
        match self.messages.len() {
            0 => true,
            IN_FLIGHT_MAX.. => false,
            _ => {
                let waiting = |(partition, cursor): (&Partition, &Cursor)| match cursor.stage {
                    Stage::Sent(sent) => {
                        replication.stream(*partition).map_or(0, |stream| stream.last().saturating_sub(sent))
                    }
                    _ => 0,
                };
                self.cursors.iter().map(waiting).sum::<u64>() >= PIPELINE_ENTRIES
            }
        }
    }

    /// Sends one message. Returns false if there was nothing to send.
    async fn send(&mut self, replication: &Arc<Replication>) -> bool {
        let (mut portions, mut about, mut bytes_left) = (Vec::new(), Vec::new(), MESSAGE_BYTES);
        let seen = replication.version();
        for stream in replication.open_streams() {
            let Some(portion) = self.portion(stream, seen, bytes_left) else { continue };
            let cursor = &self.cursors[&stream.partition];
            about.push((stream.partition, cursor.term, cursor.round));
            bytes_left = bytes_left.saturating_sub(portion.run.entries.iter().map(Bytes::len).sum());
            portions.push(portion);
            if bytes_left == 0 {
                break;
            }
        }
        if portions.is_empty() {
            return false;
        }
        if MESSAGE_BYTES - bytes_left >= LARGE_MESSAGE_BYTES {
            replication.sending.return_to_base().await;
        }
        let entries: usize = portions.iter().map(|portion| portion.run.entries.len()).sum();
        let body = Bytes::from(self.message(replication, portions).write());
        replication.sent.entries.increment(entries as u64);
        replication.sent.add_bytes(body.len() as u64);
        let sending = self.trace.take().map(|trace| trace.scope(|| operation::REPLICATION_SEND.start()));
        let trace = sending.as_ref().and_then(Operation::context);
        let buffer = replication.buffers().hold(body.len());
        let request = Request { kind: Kind::Replicate, body, deadline: DEADLINE, trace };
        let answer = replication.peers().call(self.to, request);
        self.messages.push(Box::pin(async move {
            let answer = answer.await;
            drop(buffer);
            if let Some(sending) = sending {
                sending.finish(&answer, |_| "not_answered");
            }
            Sent { about, seen, answer }
        }));
        true
    }

    /// Adds what has been confirmed since the last message, for the partitions that have read leases.
    fn message(&mut self, replication: &Replication, portions: Vec<PartitionEntries>) -> Message {
        let news = |stream: &Stream| {
            let (partition, generation, index) =
                (stream.partition, stream.leased_generation()?, stream.confirmed());
            (self.confirmed.insert(partition, index) != Some(index)).then_some(Confirmed {
                partition,
                generation,
                index,
            })
        };
        let confirmed: Vec<_> = replication.open_streams().filter_map(news).collect();
        if confirmed.is_empty() {
            Message::Entries(portions)
        } else {
            Message::Confirmed(confirmed, portions)
        }
    }

    /// The entries or the position query to send for a partition now.
    fn portion(&mut self, stream: &Stream, seen: u64, bytes_left: usize) -> Option<PartitionEntries> {
        let term = stream.term();
        let cursor = self.cursors.entry(stream.partition).or_insert(Cursor {
            term,
            round: 0,
            stage: Stage::Unknown,
            failures: 0,
        });
        if cursor.term != term {
            (cursor.term, cursor.stage, cursor.failures) = (term, Stage::Unknown, 0);
        }
        if let Stage::Paused(until) = cursor.stage
            && until <= Instant::now()
        {
            cursor.stage = Stage::Unknown;
        }
        let sent = match cursor.stage {
            Stage::Unknown => None,
            // Most streams have nothing new, which this detects without a lock.
            Stage::Sent(sent) if stream.flushed() > sent || stream.needs_query(seen) => Some(sent),
            _ => return None,
        };
        let state = stream.state();
        // The role manager runs on another thread, and may have reopened the stream.
        let follower = state.followers.get(&self.to).filter(|_| stream.term() == term)?;
        let is_late = follower.seen < seen && self.messages.is_empty();
        let question = |pos: Position| Run { after: pos, era: pos.era, entries: Vec::new() };
        let run = match sent {
            None => {
                cursor.advance(Stage::Asked);
                question(state.backlog.last())
            }
            Some(sent) if sent < state.backlog.last().index => match state.backlog.after(sent, bytes_left) {
                Some(run) => {
                    let last = sent + run.entries.len() as u64;
                    self.trace = self.trace.take().or_else(|| state.trace_of(sent + 1..=last));
                    cursor.stage = Stage::Sent(last);
                    run
                }
                None if state.has_spooled(sent) => {
                    cursor.advance(Stage::Behind(sent));
                    return None;
                }
                // The entries are no longer available, so the answer to this query leads to a full sync.
                None => {
                    cursor.advance(Stage::Asked);
                    question(state.backlog.last())
                }
            },
            Some(sent) if is_late => question(state.backlog.at(sent)),
            Some(_) => return None,
        };
        Some(PartitionEntries { partition: stream.partition, generation: state.generation, run })
    }

    /// Handles the response to a message.
    fn take(&mut self, replication: &Replication, Sent { about, seen, answer }: Sent) {
        let now = Instant::now();
        let states = answer.ok().and_then(|answer| message::read_states(answer).ok());
        let states = states.filter(|states| states.len() == about.len());
        for (at, (partition, term, round)) in about.into_iter().enumerate() {
            let (Some(stream), Some(cursor)) =
                (replication.stream(partition), self.cursors.get_mut(&partition))
            else {
                continue;
            };
            let replica_state = states.as_ref().map(|states| states[at]);
            if let Some(ReplicaState::Has(pos)) = replica_state {
                stream.confirm(self.to, term, pos.index, seen);
            }
            if (cursor.term, cursor.round) != (term, round) {
                continue;
            }
            match replica_state {
                Some(ReplicaState::Has(pos)) if cursor.stage == Stage::Asked => {
                    cursor.stage = Stage::Sent(pos.index);
                }
                Some(ReplicaState::Has(_)) => {}
                Some(ReplicaState::IsAt(pos)) => {
                    self.lost_at = seen;
                    let can_resume = stream.state().can_resume(pos);
                    if can_resume {
                        stream.rewind(self.to, term, pos.index);
                        stream.confirm(self.to, term, pos.index, seen);
                        cursor.advance(Stage::Sent(pos.index));
                    } else {
                        stream.lose(self.to, term);
                        cursor.advance(Stage::Lost);
                    }
                }
                Some(ReplicaState::Waits) => cursor.advance(Stage::Paused(now + PAUSES[0])),
                None => cursor.advance(Stage::Paused(now + PAUSES[1])),
            }
        }
        replication.release_spanning_writes();
    }

    /// Starts the next transfer, unless one is running for this node. Catching up comes before full syncs.
    fn begin_transfer(&mut self, replication: &Arc<Replication>) {
        if !self.transfers.is_empty() {
            return;
        }
        // A full sync replaces the replica's data, so the replica must have left the in-sync set first.
        let is_left_out = |partition: Partition| {
            let state = replication.stream(partition).map(Stream::state);
            state
                .is_some_and(|state| state.followers.get(&self.to).is_some_and(|follower| !follower.required))
        };
        let is_due = |partition: Partition, stage: Stage| {
            (matches!(stage, Stage::Behind(_)) || stage == Stage::Lost && is_left_out(partition))
                && replication.has_memory_for(self.to, partition, self.lost_at)
        };
        let due = self.cursors.iter_mut().filter(|(partition, cursor)| is_due(**partition, cursor.stage));
        let Some((partition, cursor)) = due.min_by_key(|(_, cursor)| cursor.stage == Stage::Lost) else {
            return;
        };
        let (partition, term, to, stage) = (*partition, cursor.term, self.to, cursor.stage);
        if let Some(stream) = replication.stream(partition).filter(|_| stage != Stage::Lost) {
            let peak_bytes = stream.state().followers.get(&to).map_or(0, |follower| follower.peak_bytes);
            if !replication.has_memory_for_peak(to, partition, peak_bytes) {
                stream.lose(to, term);
                return cursor.advance(Stage::Lost);
            }
        }
        cursor.advance(Stage::Transferring);
        let replication = Arc::clone(replication);
        let transfer = tokio::task::spawn_blocking(move || {
            replication.deps.telemetry.adopt_thread();
            match stage {
                Stage::Behind(from) => {
                    catch_up::send(&replication, partition, term, to, from).ok_or(Retry::Soon)
                }
                _ => full_sync::send(&replication, partition, term, to),
            }
        });
        // The panic hook has already logged any panic.
        self.transfers.push(Box::pin(async move {
            (partition, term, transfer.await.unwrap_or(Err(Retry::WithBackoff)))
        }));
    }

    /// Continues with the stream after a transfer.
    fn end_transfer(&mut self, (partition, term, last): Transferred) {
        if let Some(cursor) = self.cursors.get_mut(&partition).filter(|cursor| cursor.term == term) {
            cursor.end_transfer(last, Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_full_syncs_back_off_until_one_succeeds() {
        let (mut cursor, now) =
            (Cursor { term: 1, round: 0, stage: Stage::Lost, failures: 0 }, Instant::now());
        let mut stage_after = |outcome| {
            cursor.end_transfer(outcome, now);
            cursor.stage
        };
        let paused = |millis| Stage::Paused(now + Duration::from_millis(millis));
        for millis in [500, 1000, 2000, 4000, 8000, 16_000, 16_000] {
            assert_eq!(stage_after(Err(Retry::WithBackoff)), paused(millis));
            assert_eq!(stage_after(Err(Retry::Soon)), paused(500));
        }
        assert_eq!(stage_after(Ok(7)), Stage::Sent(7));
        assert_eq!(stage_after(Err(Retry::WithBackoff)), paused(500));
    }
}
