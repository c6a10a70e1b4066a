//! One partition's replication state on this node: whether it leads, its recent entries, and the replicas' positions.
//!
//! A leader appends an entry while the changed shards are locked. A reply waits until all required replicas have the
//! writes that it reveals. Leadership starts and ends in steps, so that no command runs while the stream would reject
//! its entry.

mod limits;
mod readers;
mod retention;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use hypercache_cluster::NodeId;
use hypercache_store::streams::{Awaited, Partition};
use hypercache_telemetry::TraceContext;
use limits::BACKLOG_BYTES_MAX;
pub use limits::BacklogLimits;
use parking_lot::{Mutex, MutexGuard};
pub use readers::ReadLease;
pub use retention::Retention;
use smallvec::SmallVec;

use crate::backlog::{Backlog, Position};
use crate::broadcast::Broadcast;
use crate::read_lease::ReplicaReads;
use crate::signal::SenderSignal;
use crate::spool::Spool;
use crate::staged_image::StagedImage;

/// The number of ended terms whose outcome is remembered for replies that are still waiting.
const TERMS_REMEMBERED: usize = 8;
/// The generation of a sealed stream, which is higher than any leader's.
const SEALED: u32 = u32::MAX;
/// The number of entries whose trace context is retained for sending.
const TRACED_MAX: usize = 16;
/// Short entries share chunks of this size. That works because entries are dropped in order.
const CHUNK_BYTES: usize = 8 << 10;
/// Longer entries get their own allocation, so that little of a chunk is wasted.
const SHARING_BYTES_MAX: usize = CHUNK_BYTES / 8;
/// A stream flushes itself after this many entries, so that replicas work in parallel with a long batch.
pub(super) const FLUSH_ENTRIES: u64 = 256;

/// The node is no longer the leader, and the entry's outcome is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Over;

/// The leader's view of one replica.
#[derive(Debug)]
pub struct Follower {
    /// The last entry that it has acknowledged.
    pub has: u64,
    /// This node's map version when it sent the last acknowledged message.
    pub seen: u64,
    /// Replies wait for it, because it is in the in-sync set or has been proposed for it.
    pub required: bool,
    /// When it was last up to date or made progress.
    pub since: Instant,
    /// It has diverged or is too far behind, and needs a full sync.
    pub is_lost: bool,
    /// It has nearly caught up. Replies already wait for it, so that it can close the gap under any load.
    pub is_joining: bool,
    /// The last entry in the image of the full sync that it is receiving.
    pub image: Option<u64>,
    /// The largest size of the partition since it fell behind. It reaches that size too when it catches up.
    pub peak_bytes: u64,
    /// It has had a full sync since it was last in sync.
    pub has_synced: bool,
    /// How many full syncs since then were wasted, because the writes that followed the image did not fit.
    pub overrun_syncs: u8,
    /// Wakes its sender.
    signal: Arc<SenderSignal>,
}

impl Follower {
    /// Marks it as needing a full sync.
    pub fn lose(&mut self) {
        (self.has, self.seen, self.is_lost, self.is_joining, self.image) = (0, 0, true, false, None);
        self.peak_bytes = 0;
    }

    fn is_awaited(&self) -> bool {
        self.required || self.is_joining
    }
}

/// The part of a stream that its mutex protects.
#[derive(Debug, Default)]
pub struct State {
    /// Entries from leaders of lower generations are rejected.
    pub generation: u32,
    pub backlog: Backlog,
    /// The replicas, while the stream is open.
    pub followers: BTreeMap<NodeId, Follower>,
    /// The ID of the incoming full sync. The data is unusable until it ends.
    pub copy: Option<u64>,
    /// The latest entries that belong to a client's trace.
    traced: VecDeque<(u64, TraceContext)>,
    /// The turn holds a staged full sync. `set_staged` maintains this, so that reading it never waits for the disk.
    is_staging: bool,
    /// This node is loading a staged full sync, and answers no leader until that ends.
    pub is_installing: bool,
    /// The last attempt to stage a full sync failed.
    pub cannot_stage: bool,
    /// What the leader keeps for replicas that are out of sync.
    pub retention: Option<Retention>,
    /// The last entry when this node began to lead. Replies may reveal the entries up to it however small the in-sync
    /// set is: each was either acknowledged before, or is confirmed by the in-sync replicas.
    pub inherited: u64,
    /// No entry is confirmed that one of these nodes lacks.
    read_leases: BTreeMap<NodeId, ReadLease>,
    spanning: VecDeque<readers::Spanning>,
    /// The last `Spanning` entry whose share was released. A new lease holder must have it.
    spanned: u64,
    terms: VecDeque<(u64, u64)>,
    pub limits: BacklogLimits,
    /// The free space for the next short entries.
    chunk: BytesMut,
}

/// Copies a long entry. Callers do this before they lock the state.
fn copy_if_long(entry: &[u8]) -> Option<Bytes> {
    (entry.len() > SHARING_BYTES_MAX).then(|| Bytes::copy_from_slice(entry))
}

/// Copies a short entry into a chunk that it shares with its neighbours.
fn copy_into(chunk: &mut BytesMut, entry: &[u8]) -> Bytes {
    if chunk.capacity() < entry.len() {
        *chunk = BytesMut::with_capacity(CHUNK_BYTES);
    }
    chunk.extend_from_slice(entry);
    chunk.split().freeze()
}

impl State {
    /// The trace of the latest of these entries that has one.
    pub fn trace_of(&self, entries: std::ops::RangeInclusive<u64>) -> Option<TraceContext> {
        self.traced.iter().find(|(index, _)| entries.contains(index)).map(|(_, trace)| trace.clone())
    }
}

#[derive(Debug)]
pub struct Stream {
    pub partition: Partition,
    /// Locked to apply entries, to receive a full sync, or to change roles. It holds the full sync that is being
    /// staged.
    pub turn: Mutex<Option<StagedImage>>,
    /// The leader's entries on disk. Its lock is held during disk writes.
    pub spool: Mutex<Spool>,
    /// What this node needs to serve reads while it does not lead.
    pub reads: ReplicaReads,
    /// The generation of `State::read_leases`, or 0 if there are none.
    leased_generation: AtomicU32,
    /// The first `Spanning` entry waits only for other streams.
    awaits_others: AtomicBool,
    /// Whether commands may run.
    leads: AtomicBool,
    /// Whether entries are accepted.
    is_open: AtomicBool,
    /// Increases each time the stream opens.
    term: AtomicU64,
    last: AtomicU64,
    /// The last entry at the latest flush. Changes only while `state` is locked.
    flushed: AtomicU64,
    confirmed: AtomicU64,
    /// The in-sync set is too small, so no new entry is confirmed.
    is_short: AtomicBool,
    /// The lowest `Follower::seen`.
    seen: AtomicU64,
    /// The last entry that changed each shard.
    changed: Box<[AtomicU64]>,
    state: Mutex<State>,
    advanced: Broadcast,
}

impl Stream {
    /// `shards` is the number of shards that each store has in the partition.
    pub fn new(partition: Partition, shards: usize, leads: bool) -> Self {
        Self {
            partition,
            turn: Mutex::default(),
            spool: Mutex::default(),
            reads: ReplicaReads::new(shards),
            leased_generation: AtomicU32::new(0),
            awaits_others: AtomicBool::new(false),
            leads: AtomicBool::new(leads),
            is_open: AtomicBool::new(false),
            term: AtomicU64::new(0),
            last: AtomicU64::new(0),
            flushed: AtomicU64::new(0),
            confirmed: AtomicU64::new(0),
            is_short: AtomicBool::new(false),
            seen: AtomicU64::new(0),
            changed: std::iter::repeat_with(AtomicU64::default).take(shards).collect(),
            state: Mutex::default(),
            advanced: Broadcast::default(),
        }
    }

    /// Locks the state. Never wait for a shard lock while holding it.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Whether commands may run.
    pub fn leads(&self) -> bool {
        self.leads.load(Acquire)
    }

    /// Allows or stops new commands. Running ones may continue; see `Replication::settle`.
    pub fn set_leads(&self, leads: bool) {
        self.leads.store(leads, Release);
    }

    /// Whether it accepts entries.
    pub fn is_open(&self) -> bool {
        self.is_open.load(Acquire)
    }

    /// Whether the in-sync set is too small to acknowledge writes.
    pub fn is_short(&self) -> bool {
        self.is_short.load(Relaxed)
    }

    /// The number of times that the stream has opened.
    pub fn term(&self) -> u64 {
        self.term.load(Acquire)
    }

    /// The number of the last entry.
    pub fn last(&self) -> u64 {
        self.last.load(Acquire)
    }

    /// The last entry that is due to be sent. Later ones wait for the next flush, or go along with earlier ones.
    pub fn flushed(&self) -> u64 {
        self.flushed.load(Acquire)
    }

    /// The last entry that all required replicas have.
    pub fn confirmed(&self) -> u64 {
        self.confirmed.load(Acquire)
    }

    /// Starts to accept entries in a new era. The earlier entries must be confirmed again too.
    pub fn open(&self, generation: u32, era: u64) {
        let mut state = self.state.lock();
        (state.generation, state.copy) = (generation, None);
        state.backlog.begin_era(era);
        state.followers.clear();
        state.traced.clear();
        state.read_leases.clear();
        state.spanned = 0;
        self.leased_generation.store(0, Release);
        state.retention = None;
        let last = state.backlog.last().index;
        state.inherited = last;
        self.last.store(last, Release);
        self.flushed.store(last, Release);
        self.confirmed.store(0, Release);
        self.changed.iter().for_each(|changed| changed.store(last, Relaxed));
        self.term.fetch_add(1, Release);
        self.is_open.store(true, Release);
    }

    /// Stops accepting entries. Waits for unconfirmed entries fail with `Over`.
    pub fn close(&self) {
        let mut state = self.state.lock();
        if self.is_open.swap(false, Release) {
            let ended = (self.term(), self.confirmed());
            state.terms.push_back(ended);
            if state.terms.len() > TERMS_REMEMBERED {
                state.terms.pop_front();
            }
            state.followers.clear();
            state.spanning.clear();
            self.awaits_others.store(false, Relaxed);
            state.retention = None;
        }
        drop(state);
        self.advanced.notify_waiters();
    }

    /// Appends an entry for these shards, which must be locked. Returns its position, unless the stream is closed.
    ///
    /// The entry is sent at the next `flush`, so that all the writes of an I/O thread's round share one message.
    /// If it is one of a write's entries in several partitions, they all get the same `write`.
    pub fn push(
        &self,
        record: &[u8],
        shards: impl IntoIterator<Item = u32>,
        write: Option<&Arc<()>>,
    ) -> Option<Position> {
        let long = copy_if_long(record);
        let mut state = self.state.lock();
        if !self.is_open() {
            return None;
        }
        let entry = long.unwrap_or_else(|| copy_into(&mut state.chunk, record));
        let index = state.backlog.push(entry);
        if let Some(write) = write {
            self.note_spanning(&mut state, index, write);
        }
        if let Some(trace) = TraceContext::current() {
            state.traced.truncate(TRACED_MAX - 1);
            state.traced.push_front((index, trace));
        }
        self.last.store(index, Release);
        for changed in shards.into_iter().filter_map(|shard| self.changed.get(shard as usize)) {
            changed.store(index, Release);
        }
        let mut is_awaited = false;
        for follower in state.followers.values_mut() {
            is_awaited |= follower.is_awaited();
            if follower.has + 1 == index && !follower.is_lost {
                follower.since = Instant::now();
            }
        }
        let position = state.backlog.last();
        if !is_awaited {
            // No reply waits, so none will flush the entry for a replica that is catching up.
            if self.advance(&mut state) {
                self.advanced.notify_waiters();
            }
            self.flush_with(state, SenderSignal::wake_if_idle);
        } else {
            state.backlog.trim(BACKLOG_BYTES_MAX, u64::MAX);
            if index.is_multiple_of(FLUSH_ENTRIES) {
                self.flush_with(state, SenderSignal::wake);
            }
        }
        Some(position)
    }

    /// Sends all entries, unless an earlier flush has covered the one at `index`.
    pub fn flush(&self, index: u64) {
        if self.flushed() < index {
            self.flush_with(self.state.lock(), SenderSignal::wake_if_idle);
        }
    }

    /// Unlocks the state first: a woken sender may preempt this thread, and needs the lock.
    fn flush_with(&self, state: MutexGuard<'_, State>, wake: fn(&SenderSignal)) {
        self.flushed.store(state.backlog.last().index, Release);
        let signals: SmallVec<_, 4> =
            state.followers.values().map(|follower| Arc::clone(&follower.signal)).collect();
        drop(state);
        signals.iter().for_each(|signal| wake(signal));
    }

    /// Sets the replicas, each with whether replies wait for it and its sender's signal.
    ///
    /// Also flushes the stream. The leader calls this periodically, which sends the entries that no reply waits for.
    pub fn set_followers(&self, wanted: &[(NodeId, bool, Arc<SenderSignal>)], is_short: bool) {
        let mut state = self.state.lock();
        if !self.is_open() {
            return;
        }
        state.followers.retain(|node, _| wanted.iter().any(|(wanted, ..)| wanted == node));
        for (node, required, signal) in wanted {
            let new = || Follower {
                has: 0,
                seen: 0,
                required: *required,
                since: Instant::now(),
                is_lost: false,
                is_joining: false,
                image: None,
                peak_bytes: 0,
                has_synced: false,
                overrun_syncs: 0,
                signal: Arc::clone(signal),
            };
            let follower = state.followers.entry(*node).or_insert_with(new);
            follower.required = *required;
            if *required {
                (follower.has_synced, follower.overrun_syncs, follower.peak_bytes) = (false, 0, 0);
            }
        }
        state.update_retention();
        self.is_short.store(is_short, Relaxed);
        self.note_seen(&state);
        let has_advanced = self.advance(&mut state);
        self.flush_with(state, SenderSignal::wake);
        if has_advanced {
            self.advanced.notify_waiters();
        }
    }

    /// Records a replica's acknowledgement up to `index`, for a message sent in `term` under map version `seen`.
    pub fn confirm(&self, node: NodeId, term: u64, index: u64, seen: u64) {
        let mut state = self.state.lock();
        if !self.is_open() || self.term() != term {
            return;
        }
        let last = state.backlog.last().index;
        if let Some(follower) = state.followers.get_mut(&node) {
            if index > follower.has || index == last {
                follower.since = Instant::now();
            }
            follower.has = follower.has.max(index);
            follower.seen = seen;
            follower.is_lost = false;
        }
        self.note_seen(&state);
        self.advance_and_notify(state);
    }

    /// Whether every replica is in sync and has acknowledged every entry.
    pub fn is_settled(&self) -> bool {
        let state = self.state.lock();
        let last = state.backlog.last().index;
        !state.has_stray_reader()
            && state.spanning.is_empty()
            && state
                .followers
                .values()
                .all(|follower| follower.required && !follower.is_lost && follower.has >= last)
    }

    /// Lowers a replica's position. After a restart it may have less than it had acknowledged.
    pub fn rewind(&self, node: NodeId, term: u64, index: u64) {
        self.update_follower(node, term, |follower| follower.has = follower.has.min(index));
    }

    /// Marks a replica as needing a full sync, if the term is still current.
    pub fn lose(&self, node: NodeId, term: u64) {
        self.update_follower(node, term, Follower::lose);
    }

    /// Records that a full sync has brought a replica up to an entry, or has failed.
    pub fn end_full_sync(&self, node: NodeId, term: u64, last: Option<u64>) {
        if let Some(last) = last {
            // The leader asks it again before it counts as in sync, because it may have restarted meanwhile.
            self.confirm(node, term, last, 0);
        }
        self.update_follower(node, term, |follower| {
            follower.image = None;
            follower.has_synced |= last.is_some();
        });
    }

    fn update_follower(&self, node: NodeId, term: u64, update: impl FnOnce(&mut Follower)) {
        if let Some(follower) = self.state.lock().followers.get_mut(&node).filter(|_| self.term() == term) {
            update(follower);
        }
    }

    /// Applies the spooler's decision, and releases the replies that it allows. See `Retention`.
    pub fn regulate(&self, mut state: MutexGuard<'_, State>, ceiling: Option<u64>, is_spooling: bool) {
        let Some(retention) = &mut state.retention else { return };
        (retention.ceiling, retention.is_spooling) = (ceiling, is_spooling);
        retention.regulated_at = Instant::now();
        self.advance_and_notify(state);
    }

    /// Sets the backlog's limits. A leader applies them at its next periodic check.
    pub fn limit_backlog(&self, limits: BacklogLimits) {
        let mut state = self.state.lock();
        state.limits = limits;
        if !self.is_open() {
            state.backlog.trim(limits.normal, u64::MAX);
        }
    }

    /// Whether some replica has not been queried under this map version yet.
    pub fn needs_query(&self, version: u64) -> bool {
        self.seen.load(Relaxed) < version
    }

    fn note_seen(&self, state: &State) {
        let seen = state.followers.values().map(|follower| follower.seen).min().unwrap_or(u64::MAX);
        self.seen.store(seen, Relaxed);
    }

    /// Recomputes the last entry that all required replicas have. Returns whether it has advanced; the caller
    /// then wakes the waiting replies.
    fn advance(&self, state: &mut State) -> bool {
        let last = state.backlog.last().index.min(self.readable(state));
        let required = state.followers.values().filter(|follower| follower.is_awaited());
        let mut reached = required.map(|follower| follower.has).fold(last.min(state.ceiling()), u64::min);
        if self.is_short() {
            reached = reached.min(state.inherited);
        }
        let has_advanced = reached > self.confirmed();
        if has_advanced {
            self.confirmed.store(reached, Release);
        }
        state.trim(self.confirmed());
        has_advanced
    }

    /// As `advance`, and wakes the waiters after unlocking.
    fn advance_and_notify(&self, mut state: MutexGuard<'_, State>) {
        let has_advanced = self.advance(&mut state);
        drop(state);
        if has_advanced {
            self.advanced.notify_waiters();
        }
    }

    /// Adds entries that this replica has applied to its backlog.
    pub fn follow(&self, era: u64, entries: &[Bytes]) -> Position {
        // Copy the entries, because each is a slice of the receive buffer and would keep all of it alive.
        let mut chunk = std::mem::take(&mut self.state.lock().chunk);
        let copy = |entry: &Bytes| copy_if_long(entry).unwrap_or_else(|| copy_into(&mut chunk, entry));
        let entries: SmallVec<Bytes, 8> = entries.iter().map(copy).collect();
        let mut state = self.state.lock();
        state.chunk = chunk;
        state.backlog.extend(era, entries);
        let normal = state.limits.normal;
        state.backlog.trim(normal, u64::MAX);
        state.backlog.last()
    }

    /// Rejects all further entries. Returns the last position, if it describes the data exactly.
    pub fn seal(&self) -> Option<Position> {
        let _turn = self.turn.lock();
        let mut state = self.state();
        state.generation = SEALED;
        // A leader without replicas records no entries.
        let is_noted = self.is_open() || !self.leads();
        (is_noted && state.copy.is_none()).then(|| state.backlog.last())
    }

    /// Replaces the staged full sync in the locked turn, and returns the previous one.
    pub fn set_staged(
        &self,
        turn: &mut Option<StagedImage>,
        image: Option<StagedImage>,
    ) -> Option<StagedImage> {
        if turn.is_some() != image.is_some() {
            self.state().is_staging = image.is_some();
        }
        std::mem::replace(turn, image)
    }

    /// Whether this node is receiving or loading a full sync, or has discarded its data and waits for one.
    pub fn is_syncing(&self) -> bool {
        let state = self.state();
        state.copy.is_some() || state.is_staging || state.is_installing
    }

    pub fn is_sealed(&self) -> bool {
        self.state().generation == SEALED
    }

    /// Discards the history after the data has diverged from it. `era` must be new, so that no other node shares the
    /// position.
    pub fn forget(&self, era: u64) {
        self.reads.stop_tracking();
        let mut state = self.state.lock();
        let index = state.backlog.last().index + 1;
        state.backlog.begin_at(Position { era, index });
        state.copy = None;
    }

    /// The partition's name in logs.
    pub fn name(&self) -> String {
        self.partition.to_string()
    }

    /// The entry that a reply must wait for if it reveals this shard's current state.
    pub fn unconfirmed(&self, shard: u32) -> Option<Awaited> {
        let index = self.changed.get(shard as usize)?.load(Acquire);
        self.awaited(index)
    }

    /// Like `unconfirmed`, for all shards. Verification entries change none, so no reply waits for them.
    pub fn all_unconfirmed(&self) -> Option<Awaited> {
        self.awaited(self.last())?;
        self.awaited(self.changed.iter().map(|changed| changed.load(Acquire)).max()?)
    }

    fn awaited(&self, index: u64) -> Option<Awaited> {
        (index > self.confirmed() && self.is_open()).then(|| Awaited {
            partition: self.partition,
            term: self.term(),
            index,
        })
    }

    /// Waits until all required replicas have an entry. Fails if its term ends first.
    pub async fn until_confirmed(&self, term: u64, index: u64) -> Result<(), Over> {
        if let Some(result) = self.is_confirmed(term, index) {
            return result;
        }
        self.flush(index);
        loop {
            // Subscribe before checking, so that no notification is missed.
            let advanced = self.advanced.notified();
            if let Some(result) = self.is_confirmed(term, index) {
                return result;
            }
            advanced.await;
        }
    }

    fn is_confirmed(&self, term: u64, index: u64) -> Option<Result<(), Over>> {
        // Read `confirmed` first. Terms only increase, so it cannot belong to a later term than the one checked next.
        let confirmed = self.confirmed();
        if self.term() == term && self.is_open() {
            return (confirmed >= index).then_some(Ok(()));
        }
        let state = self.state.lock();
        let ended = state.terms.iter().find(|(ended, _)| *ended == term);
        match ended {
            Some((_, confirmed)) if *confirmed >= index => Some(Ok(())),
            // The stream may have closed between the two checks.
            None if self.term() == term && self.is_open() => None,
            _ => Some(Err(Over)),
        }
    }
}

#[cfg(test)]
mod tests;
