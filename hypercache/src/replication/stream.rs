//! One partition as this node has it: whether it leads it, what has happened to it lately, and how far those are who follow.
//!
//! A node that leads takes in entries while the changed shards are locked. Replies wait until all who are required have what the
//! replies tell of. A node begins and ceases to lead in steps, so that there is no moment at which a command runs whose entry nobody takes.

mod retention;

pub use retention::Retention;

use std::collections::BTreeMap;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Acquire;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::Ordering::Release;
use std::time::Instant;

use bytes::Bytes;
use bytes::BytesMut;
use parking_lot::Mutex;
use parking_lot::MutexGuard;
use smallvec::SmallVec;
use tokio::sync::Notify;

use crate::cluster::NodeId;
use crate::replication::backlog::Backlog;
use crate::replication::backlog::Position;
use crate::replication::signal::SenderSignal;
use crate::replication::spool::Spool;
use crate::replication::staged_image::StagedImage;
use crate::store::streams::Awaited;
use crate::store::streams::Partition;
use crate::telemetry::TraceContext;

/// Bytes of entries that are kept for who was away for a moment.
const BACKLOG_BYTES: usize = 4 << 20;
/// Bytes of entries that are kept for who needs them. Who is further behind gets a copy, and replies do not wait for it for long.
const BACKLOG_BYTES_MAX: usize = 256 << 20;
/// All backlogs together keep this fraction of the process's memory limit.
const BACKLOG_DIVISOR: u64 = 16;
/// Entries that wait for the spool may add a quarter of that. More could bring a full cache under memory pressure.
const SPOOLING_DIVISOR: usize = 4;
/// Terms of which it is remembered how they ended, for replies that have not noticed yet.
const TERMS_REMEMBERED: usize = 8;
/// The generation of a stream that takes nothing more: no leader has it.
const SEALED: u32 = u32::MAX;
/// Entries whose traces are remembered until they are sent.
const TRACED_MAX: usize = 16;
/// Entries leave in the order in which they have come, so short ones share pieces of memory of so many bytes.
const CHUNK_BYTES: usize = 8 << 10;
/// Longer ones have their own, so that little of a chunk stays empty.
const SHARING_BYTES_MAX: usize = CHUNK_BYTES / 8;
/// A stream flushes itself after this many entries, so that replicas work in parallel with a long batch.
const FLUSH_ENTRIES: u64 = 256;

/// How many bytes of acknowledged entries a backlog keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BacklogLimits {
    /// Normally.
    pub kept: usize,
    /// For a replica that is out of sync.
    pub syncing: usize,
}

impl Default for BacklogLimits {
    fn default() -> Self {
        Self { kept: BACKLOG_BYTES, syncing: BACKLOG_BYTES_MAX / 2 }
    }
}

impl BacklogLimits {
    /// The limits for each of so many partitions, in a process with this memory limit; 0 is no limit.
    pub fn under(process_bytes: u64, partitions: usize) -> Self {
        match usize::try_from(process_bytes / BACKLOG_DIVISOR) {
            Ok(0) | Err(_) => Self::default(),
            Ok(all) => {
                let share = all / partitions.max(1);
                let kept = BACKLOG_BYTES.min(share);
                Self { kept, syncing: (kept + share / SPOOLING_DIVISOR).min(BACKLOG_BYTES_MAX / 2) }
            }
        }
    }
}

/// The node leads no more, and nobody knows what became of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Over;

/// A node that has a copy, or is to have one.
#[derive(Debug)]
pub struct Follower {
    /// It surely has all up to this entry.
    pub has: u64,
    /// The version of the map that this node knew when it asked.
    pub seen: u64,
    /// Replies wait for it: it is one of those in sync, or has been proposed to be.
    pub required: bool,
    /// When it last had all that there was, or got further.
    pub since: Instant,
    /// It has other data, or is too far behind, and gets a copy.
    pub is_lost: bool,
    /// It has nearly caught up. Replies already wait for it, so that it can close the gap under any load.
    pub is_joining: bool,
    /// The last entry in the image of the full sync that it is receiving.
    pub image: Option<u64>,
    /// The largest size of the partition since it fell behind. It reaches that size too when it catches up.
    pub peak_bytes: u64,
    /// It has had a full sync since it was last in sync.
    pub has_synced: bool,
    /// Wakes its sender.
    signal: Arc<SenderSignal>,
}

impl Follower {
    /// Notes that it needs a full sync.
    pub fn lose(&mut self) {
        (self.has, self.seen, self.is_lost, self.is_joining, self.image) = (0, 0, true, false, None);
        self.peak_bytes = 0;
    }

    fn is_awaited(&self) -> bool {
        self.required || self.is_joining
    }
}

/// What is not read without a lock.
#[derive(Debug, Default)]
pub struct State {
    /// The lowest generation from whose leader entries are taken.
    pub generation: u32,
    /// What has happened lately.
    pub backlog: Backlog,
    /// Who follows, while this node takes in entries.
    pub followers: BTreeMap<NodeId, Follower>,
    /// The copy that is coming in; what is here until then is none.
    pub copy: Option<u64>,
    /// The latest entries that a client's trace is about.
    traced: VecDeque<(u64, TraceContext)>,
    /// The turn holds a staged full sync. `set_staged` maintains this, so that reading it never waits for the disk.
    is_staging: bool,
    /// This node is loading a staged full sync, and answers no leader until that ends.
    pub is_installing: bool,
    /// The last attempt to stage a full sync failed.
    pub cannot_stage: bool,
    /// What the leader keeps for replicas that are out of sync.
    pub retention: Option<Retention>,
    /// The last entry when this node began to lead: what came before may be told however few have it, since it was acknowledged, or was
    /// not and is confirmed by those in sync.
    pub inherited: u64,
    terms: VecDeque<(u64, u64)>,
    /// How large the backlog may be.
    pub limits: BacklogLimits,
    /// Room for the next short entries.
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

/// See the module.
#[derive(Debug)]
pub struct Stream {
    /// Which partition.
    pub partition: Partition,
    /// Locked to apply entries, to receive a full sync, or to change roles. It holds the full sync that is being staged.
    pub turn: Mutex<Option<StagedImage>>,
    /// The leader's entries on disk. Its lock is held during disk writes.
    pub spool: Mutex<Spool>,
    /// Commands run.
    leads: AtomicBool,
    /// Entries are taken in.
    is_open: AtomicBool,
    /// Grows each time that it begins to take in entries.
    term: AtomicU64,
    last: AtomicU64,
    /// The last entry at the latest flush. Changes only while `state` is locked.
    flushed: AtomicU64,
    confirmed: AtomicU64,
    /// Too few nodes have all: nothing is confirmed.
    is_short: AtomicBool,
    /// The oldest version of the map by which a follower was asked how far it is.
    seen: AtomicU64,
    /// The last entry that changed each shard.
    changed: Box<[AtomicU64]>,
    state: Mutex<State>,
    advanced: Notify,
}

impl Stream {
    /// That of a partition with so many shards in each store.
    pub fn new(partition: Partition, shards: usize, leads: bool) -> Self {
        Self {
            partition,
            turn: Mutex::default(),
            spool: Mutex::default(),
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
            advanced: Notify::new(),
        }
    }

    /// All that takes a lock, which is never held while a shard's is waited for.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Whether commands run on it.
    pub fn leads(&self) -> bool {
        self.leads.load(Acquire)
    }

    /// Lets commands run, or not. Some may be under way still: see `Replication::settle`.
    pub fn set_leads(&self, leads: bool) {
        self.leads.store(leads, Release);
    }

    /// Whether it takes in entries.
    pub fn is_open(&self) -> bool {
        self.is_open.load(Acquire)
    }

    /// Whether too few nodes have all of it.
    pub fn is_short(&self) -> bool {
        self.is_short.load(Relaxed)
    }

    /// Which time that it takes in entries.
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

    /// The number of the last entry that all who are required have.
    pub fn confirmed(&self) -> u64 {
        self.confirmed.load(Acquire)
    }

    /// Begins to take in entries, which belong to a new era. What was there before is waited for like the rest.
    pub fn open(&self, generation: u32, era: u64) {
        let mut state = self.state.lock();
        (state.generation, state.copy) = (generation, None);
        state.backlog.begin_era(era);
        state.followers.clear();
        state.traced.clear();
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

    /// Takes in no more entries. Who waits for one that not all have is told that nobody knows what becomes of it.
    pub fn close(&self) {
        let mut state = self.state.lock();
        if self.is_open.swap(false, Release) {
            let ended = (self.term(), self.confirmed());
            state.terms.push_back(ended);
            if state.terms.len() > TERMS_REMEMBERED {
                state.terms.pop_front();
            }
            state.followers.clear();
            state.retention = None;
        }
        drop(state);
        self.advanced.notify_waiters();
    }

    /// Takes in what was done to these shards, which are locked. Returns the entry's position, unless the stream is closed.
    ///
    /// The entry is sent at the next `flush`, so that all the writes of an I/O thread's round share one message.
    pub fn push(&self, record: &[u8], shards: impl IntoIterator<Item = u32>) -> Option<Position> {
        let long = copy_if_long(record);
        let mut state = self.state.lock();
        if !self.is_open() {
            return None;
        }
        let entry = long.unwrap_or_else(|| copy_into(&mut state.chunk, record));
        let index = state.backlog.push(entry);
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

    /// Has all entries sent, unless an earlier flush has covered the one at `index`.
    pub fn flush(&self, index: u64) {
        if self.flushed() < index {
            self.flush_with(self.state.lock(), SenderSignal::wake_if_idle);
        }
    }

    /// Unlocks the state first: a woken sender may preempt this thread, and needs the lock.
    fn flush_with(&self, state: MutexGuard<'_, State>, wake: fn(&SenderSignal)) {
        self.flushed.store(state.backlog.last().index, Release);
        let signals: SmallVec<[_; 4]> =
            state.followers.values().map(|follower| Arc::clone(&follower.signal)).collect();
        drop(state);
        signals.iter().for_each(|signal| wake(signal));
    }

    /// Says who follows: each node with whether replies wait for it and what wakes who sends to it.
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
                signal: Arc::clone(signal),
            };
            let follower = state.followers.entry(*node).or_insert_with(new);
            follower.required = *required;
            if *required {
                (follower.has_synced, follower.peak_bytes) = (false, 0);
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

    /// Notes that a node has all up to an entry, as it has answered to what was sent in this term by this version of the map.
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
        let has_advanced = self.advance(&mut state);
        drop(state);
        if has_advanced {
            self.advanced.notify_waiters();
        }
    }

    /// Whether every replica is in sync and has acknowledged every entry.
    pub fn is_settled(&self) -> bool {
        let state = self.state.lock();
        let last = state.backlog.last().index;
        state
            .followers
            .values()
            .all(|follower| follower.required && !follower.is_lost && follower.has >= last)
    }

    /// Notes that a node has no more than this entry. After a restart it may have less than it had confirmed.
    pub fn rewind(&self, node: NodeId, term: u64, index: u64) {
        let mut state = self.state.lock();
        if self.term() == term
            && let Some(follower) = state.followers.get_mut(&node)
        {
            follower.has = follower.has.min(index);
        }
    }

    /// Notes that a node has something else than was sent in this term.
    pub fn lose(&self, node: NodeId, term: u64) {
        let mut state = self.state.lock();
        if self.term() == term
            && let Some(follower) = state.followers.get_mut(&node)
        {
            follower.lose();
        }
    }

    /// Notes that a full sync has brought a replica up to an entry, or has failed.
    pub fn end_full_sync(&self, node: NodeId, term: u64, last: Option<u64>) {
        if let Some(last) = last {
            // The leader asks it again before it counts as in sync, because it may have restarted meanwhile.
            self.confirm(node, term, last, 0);
        }
        let mut state = self.state.lock();
        if self.term() == term
            && let Some(follower) = state.followers.get_mut(&node)
        {
            follower.image = None;
            follower.has_synced |= last.is_some();
        }
    }

    /// Applies the spooler's decision, and releases the replies that it allows. See `Retention`.
    pub fn regulate(&self, mut state: MutexGuard<'_, State>, ceiling: Option<u64>, is_spooling: bool) {
        let Some(retention) = &mut state.retention else { return };
        (retention.ceiling, retention.is_spooling) = (ceiling, is_spooling);
        retention.regulated_at = Instant::now();
        let has_advanced = self.advance(&mut state);
        drop(state);
        if has_advanced {
            self.advanced.notify_waiters();
        }
    }

    /// Sets the backlog's limits. A leader applies them at its next periodic check.
    pub fn limit_backlog(&self, limits: BacklogLimits) {
        let mut state = self.state.lock();
        state.limits = limits;
        if !self.is_open() {
            state.backlog.trim(limits.kept, u64::MAX);
        }
    }

    /// Whether a follower was not asked how far it is since there is this version of the map.
    pub fn is_asked_anew(&self, version: u64) -> bool {
        self.seen.load(Relaxed) < version
    }

    fn note_seen(&self, state: &State) {
        let seen = state.followers.values().map(|follower| follower.seen).min().unwrap_or(u64::MAX);
        self.seen.store(seen, Relaxed);
    }

    /// Recomputes the last entry that all required replicas have. Returns whether it has advanced; the caller
    /// then wakes the waiting replies.
    fn advance(&self, state: &mut State) -> bool {
        let last = state.backlog.last().index;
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

    /// Adds what its leader has sent, and was done here as well.
    pub fn follow(&self, era: u64, entries: &[Bytes]) -> Position {
        // Each is a part of the buffer that it was read into, and would keep that whole for as long as it is here itself.
        let mut chunk = std::mem::take(&mut self.state.lock().chunk);
        let copy = |entry: &Bytes| copy_if_long(entry).unwrap_or_else(|| copy_into(&mut chunk, entry));
        let entries: SmallVec<[Bytes; 8]> = entries.iter().map(copy).collect();
        let mut state = self.state.lock();
        state.chunk = chunk;
        state.backlog.extend(era, entries);
        let kept = state.limits.kept;
        state.backlog.trim(kept, u64::MAX);
        state.backlog.last()
    }

    /// Takes nothing more, from whomever; the last entry, if what is here is just what has happened up to it.
    pub fn seal(&self) -> Option<Position> {
        let _turn = self.turn.lock();
        let mut state = self.state();
        state.generation = SEALED;
        // Who leads alone notes nothing.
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

    /// Whether it takes nothing more.
    pub fn is_sealed(&self) -> bool {
        self.state().generation == SEALED
    }

    /// Forgets what has happened, where this node has not what its leader has: `era` is drawn by chance, so that nobody has been there.
    pub fn forget(&self, era: u64) {
        let mut state = self.state.lock();
        let index = state.backlog.last().index + 1;
        state.backlog.begin_at(Position { era, index });
        state.copy = None;
    }

    /// The partition as people read it: the factor, then the number.
    pub fn name(&self) -> String {
        self.partition.group.partition_name(self.partition.number).to_string()
    }

    /// What a reply waits for that tells of a shard as it is now.
    pub fn unconfirmed(&self, shard: u32) -> Option<Awaited> {
        let index = self.changed.get(shard as usize)?.load(Acquire);
        self.awaited(index)
    }

    /// The same for all of it.
    pub fn all_unconfirmed(&self) -> Option<Awaited> {
        self.awaited(self.last())
    }

    fn awaited(&self, index: u64) -> Option<Awaited> {
        (index > self.confirmed() && self.is_open()).then(|| Awaited {
            partition: self.partition,
            term: self.term(),
            index,
        })
    }

    /// Waits until all who are required have an entry of a term.
    ///
    /// # Errors
    /// The term has ended before.
    pub async fn until_confirmed(&self, term: u64, index: u64) -> Result<(), Over> {
        if let Some(result) = self.is_confirmed(term, index) {
            return result;
        }
        self.flush(index);
        loop {
            let mut advanced = std::pin::pin!(self.advanced.notified());
            // Before the look, so that nothing in between is missed.
            advanced.as_mut().enable();
            if let Some(result) = self.is_confirmed(term, index) {
                return result;
            }
            advanced.await;
        }
    }

    fn is_confirmed(&self, term: u64, index: u64) -> Option<Result<(), Over>> {
        // Terms only grow: what was confirmed is read first, so it is not of a later one.
        let confirmed = self.confirmed();
        if self.term() == term && self.is_open() {
            return (confirmed >= index).then_some(Ok(()));
        }
        let state = self.state.lock();
        let ended = state.terms.iter().find(|(ended, _)| *ended == term);
        match ended {
            Some((_, confirmed)) if *confirmed >= index => Some(Ok(())),
            // It may have closed between the two looks.
            None if self.term() == term && self.is_open() => None,
            _ => Some(Err(Over)),
        }
    }
}

#[cfg(test)]
mod tests;
