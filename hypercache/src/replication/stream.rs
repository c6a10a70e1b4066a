//! One partition as this node has it: whether it leads it, what has happened to it lately, and how far those are who follow.
//!
//! A node that leads takes in entries while the changed shards are locked. Replies wait until all who are required have what the
//! replies tell of. A node begins and ceases to lead in steps, so that there is no moment at which a command runs whose entry nobody takes.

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
use crate::store::streams::Awaited;
use crate::store::streams::Partition;
use crate::telemetry::TraceContext;

/// Bytes of entries that are kept for who was away for a moment.
pub const BACKLOG_BYTES: usize = 4 << 20;
/// Bytes of entries that are kept for who needs them. Who is further behind gets a copy, and replies do not wait for it for long.
const BACKLOG_BYTES_MAX: usize = 256 << 20;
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
    /// Wakes who sends to it.
    pub bell: Arc<Notify>,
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
    /// Copies that are going out, each with the last entry that is in it.
    pub copies: BTreeMap<NodeId, u64>,
    /// The last entry when this node began to lead: what came before may be told however few have it, since it was acknowledged, or was
    /// not and is confirmed by those in sync.
    pub inherited: u64,
    terms: VecDeque<(u64, u64)>,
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
    /// Held by whoever applies entries, takes a copy, or begins or ceases to lead.
    pub turn: Mutex<()>,
    /// Commands run.
    leads: AtomicBool,
    /// Entries are taken in.
    is_open: AtomicBool,
    /// Grows each time that it begins to take in entries.
    term: AtomicU64,
    last: AtomicU64,
    confirmed: AtomicU64,
    /// Too few nodes have all: nothing is confirmed.
    is_short: AtomicBool,
    /// The oldest version of the map by which a follower was asked how far it is.
    seen: AtomicU64,
    /// The last entry that changed each shard.
    changed: Box<[AtomicU64]>,
    state: Mutex<State>,
    /// Room for the next short entries.
    chunk: Mutex<BytesMut>,
    advanced: Notify,
}

impl Stream {
    /// That of a partition with so many shards in each store.
    pub fn new(partition: Partition, shards: usize, leads: bool) -> Self {
        Self {
            partition,
            turn: Mutex::new(()),
            leads: AtomicBool::new(leads),
            is_open: AtomicBool::new(false),
            term: AtomicU64::new(0),
            last: AtomicU64::new(0),
            confirmed: AtomicU64::new(0),
            is_short: AtomicBool::new(false),
            seen: AtomicU64::new(0),
            changed: std::iter::repeat_with(AtomicU64::default).take(shards).collect(),
            state: Mutex::default(),
            chunk: Mutex::default(),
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
        state.copies.clear();
        let last = state.backlog.last().index;
        state.inherited = last;
        self.last.store(last, Release);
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
            state.copies.clear();
        }
        drop(state);
        self.advanced.notify_waiters();
    }

    /// A copy of an entry for the backlog.
    fn copy_of(&self, entry: &[u8]) -> Bytes {
        if entry.len() > SHARING_BYTES_MAX {
            return Bytes::copy_from_slice(entry);
        }
        let mut chunk = self.chunk.lock();
        if chunk.capacity() < entry.len() {
            *chunk = BytesMut::with_capacity(CHUNK_BYTES);
        }
        chunk.extend_from_slice(entry);
        chunk.split().freeze()
    }

    /// Takes in what was done to these shards, which are locked. Returns the entry's position, unless the stream is closed.
    pub fn push(&self, record: &[u8], shards: impl IntoIterator<Item = u32>) -> Option<Position> {
        let entry = self.copy_of(record);
        let mut state = self.state.lock();
        if !self.is_open() {
            return None;
        }
        let index = state.backlog.push(entry);
        if let Some(trace) = TraceContext::current() {
            state.traced.truncate(TRACED_MAX - 1);
            state.traced.push_front((index, trace));
        }
        self.last.store(index, Release);
        for changed in shards.into_iter().filter_map(|shard| self.changed.get(shard as usize)) {
            changed.store(index, Release);
        }
        self.advance(&mut state);
        state.followers.values().for_each(|follower| follower.bell.notify_one());
        Some(state.backlog.last())
    }

    /// Says who follows: each node with whether replies wait for it and what wakes who sends to it.
    pub fn set_followers(&self, wanted: &[(NodeId, bool, Arc<Notify>)], is_short: bool) {
        let mut state = self.state.lock();
        if !self.is_open() {
            return;
        }
        state.followers.retain(|node, _| wanted.iter().any(|(wanted, ..)| wanted == node));
        for (node, required, bell) in wanted {
            let new = || Follower {
                has: 0,
                seen: 0,
                required: *required,
                since: Instant::now(),
                is_lost: false,
                bell: Arc::clone(bell),
            };
            state.followers.entry(*node).or_insert_with(new).required = *required;
            bell.notify_one();
        }
        self.is_short.store(is_short, Relaxed);
        self.note_seen(&state);
        self.advance(&mut state);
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
        self.advance(&mut state);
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
            (follower.has, follower.seen, follower.is_lost) = (0, 0, true);
        }
    }

    /// Notes that a copy has gone out up to an entry, or was given up.
    pub fn end_copy(&self, node: NodeId, term: u64, last: Option<u64>) {
        if self.term() == term {
            self.state.lock().copies.remove(&node);
        }
        if let Some(last) = last {
            // It is asked again before it is taken in: it may have been started anew meanwhile.
            self.confirm(node, term, last, 0);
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

    /// Finds out anew up to where all who are required have everything.
    pub fn advance(&self, state: &mut State) {
        let last = state.backlog.last().index;
        let required = state.followers.values().filter(|follower| follower.required);
        let mut reached = required.map(|follower| follower.has).min().unwrap_or(last).min(last);
        if self.is_short() {
            reached = reached.min(state.inherited);
        }
        if reached > self.confirmed() {
            self.confirmed.store(reached, Release);
            self.advanced.notify_waiters();
        }
        let copies = state.copies.values().copied().min().unwrap_or(u64::MAX);
        state.backlog.trim(BACKLOG_BYTES, self.confirmed().min(copies));
        state.backlog.trim(BACKLOG_BYTES_MAX, u64::MAX);
    }

    /// Adds what its leader has sent, and was done here as well.
    pub fn follow(&self, era: u64, entries: &[Bytes]) -> Position {
        // Each is a part of the buffer that it was read into, and would keep that whole for as long as it is here itself.
        let entries: SmallVec<[Bytes; 8]> = entries.iter().map(|entry| self.copy_of(entry)).collect();
        let mut state = self.state.lock();
        state.backlog.extend(era, entries);
        state.backlog.trim(BACKLOG_BYTES, u64::MAX);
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
mod tests {
    use super::*;

    const PARTITION: Partition = Partition { group: crate::config::PlacementGroup::sharded(2), number: 3 };

    fn open() -> (Stream, Arc<Notify>) {
        let stream = Stream::new(PARTITION, 2, true);
        stream.open(1, 7);
        (stream, Arc::new(Notify::new()))
    }

    #[tokio::test]
    async fn replies_wait_for_those_who_are_required() {
        let (stream, bell) = open();
        let follower = |node, required| (NodeId(node), required, Arc::clone(&bell));
        stream.set_followers(&[follower(1, true), follower(2, true), follower(3, false)], false);
        assert_eq!((stream.unconfirmed(0), stream.all_unconfirmed()), (None, None));
        stream.push(b"a", [0]);
        stream.push(b"b", [1]);
        let awaited = stream.unconfirmed(0).unwrap();
        assert_eq!((awaited.term, awaited.index), (1, 1));
        stream.confirm(NodeId(1), 1, 2, 0);
        stream.confirm(NodeId(3), 1, 2, 0);
        assert!(stream.unconfirmed(0).is_some(), "one of two is not enough");
        stream.confirm(NodeId(2), 1, 1, 0);
        assert_eq!((stream.unconfirmed(0), stream.unconfirmed(1).unwrap().index), (None, 2));
        stream.until_confirmed(1, 1).await.unwrap();
        stream.set_followers(&[follower(1, true), follower(2, false)], false);
        stream.until_confirmed(1, 2).await.unwrap();
        stream.set_followers(&[], true);
        stream.push(b"c", [1]);
        assert_eq!(stream.confirmed(), 2, "too few have it, whoever that is");
    }

    #[test]
    fn an_entry_keeps_nothing_else_of_what_came_with_it() {
        let stream = Stream::new(PARTITION, 2, true);
        let mut frame = Bytes::from(vec![1; 16 << 10]);
        let entry = frame.split_to(10);
        assert!(!frame.is_unique());
        stream.follow(5, &[entry]);
        assert!(frame.is_unique());
    }

    #[tokio::test]
    async fn what_not_all_have_when_a_term_ends_is_not_acknowledged() {
        let (stream, bell) = open();
        stream.set_followers(&[(NodeId(1), true, bell)], false);
        stream.push(b"a", [0]);
        stream.push(b"b", [0]);
        stream.confirm(NodeId(1), 1, 1, 0);
        let stream = Arc::new(stream);
        let waiting = tokio::spawn({
            let stream = Arc::clone(&stream);
            async move { stream.until_confirmed(1, 2).await }
        });
        tokio::task::yield_now().await;
        stream.close();
        assert_eq!(waiting.await.unwrap(), Err(Over));
        assert_eq!(stream.until_confirmed(1, 1).await, Ok(()));
        stream.push(b"c", [0]);
        stream.open(2, 8);
        assert_eq!((stream.last(), stream.term()), (2, 2));
        assert_eq!(stream.until_confirmed(1, 2).await, Err(Over), "however many have it by now");
        assert_eq!(stream.unconfirmed(1).unwrap().index, 2, "who leads anew does not know who has what");
    }
}
