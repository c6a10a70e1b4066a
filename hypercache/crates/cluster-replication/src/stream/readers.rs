//! The read leases on a leader's stream, and the entries that they keep from being confirmed.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use hypercache_cluster::NodeId;
use parking_lot::MutexGuard;

use super::{State, Stream};
use crate::read_lease::{Grant, LOCK_TIMEOUT};

/// A replica that has made no progress for this long gets no lease, so its last one ends before it leaves the in-sync set.
const LATE: Duration = Duration::from_millis(200);

/// A lease, as its grantor sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadLease {
    pub until: Instant,
    /// The version of the holder's map when it asked.
    pub version: u64,
    pub is_revoking: bool,
}

/// An entry of a write that has entries in several partitions. None of them is confirmed until the lease holders of each
/// have theirs. Otherwise a client could see the write in one partition, and then miss it in another.
#[derive(Debug)]
pub struct Spanning {
    index: u64,
    /// Held until this stream's lease holders have the entry.
    share: Option<Arc<()>>,
    /// Lives as long as any stream holds its share.
    write: Weak<()>,
}

impl State {
    /// Whether a lease holder is not required, so that writes wait for its lease to end.
    pub(super) fn has_stray_reader(&self) -> bool {
        self.read_leases.keys().any(|node| self.followers.get(node).is_none_or(|follower| !follower.required))
    }
}

impl Stream {
    /// Grants or renews a lease, if replies wait for the replica and it keeps up.
    pub fn grant_read_lease(&self, node: NodeId, generation: u32, lease: ReadLease) -> Option<Grant> {
        let mut state = self.state.try_lock_for(LOCK_TIMEOUT)?;
        let follower = state.followers.get(&node).filter(|it| it.required && !it.is_lost && it.seen > 0)?;
        let is_late = follower.has < self.last() && follower.since.elapsed() >= LATE;
        if is_late || !self.leads() || state.generation != generation {
            return None;
        }
        let confirmed = self.confirmed();
        let floor = confirmed.max(follower.has).max(state.inherited).max(state.spanned);
        // A request can overtake an earlier one.
        let version = state.read_leases.get(&node).map_or(0, |known| known.version).max(lease.version);
        state.read_leases.insert(node, ReadLease { version, ..lease });
        self.leased_generation.store(generation, Release);
        Some(Grant { confirmed, floor })
    }

    /// The generation in which this node leads, if it has granted leases.
    pub fn leased_generation(&self) -> Option<u32> {
        Some(self.leased_generation.load(Acquire)).filter(|generation| *generation != 0)
    }

    /// The leases that this node has granted. They outlast its leadership.
    pub fn read_leases(&self) -> Vec<(NodeId, ReadLease)> {
        self.state.lock().read_leases.iter().map(|(node, lease)| (*node, *lease)).collect()
    }

    /// Removes the expired leases. Returns, once each, those that the caller must revoke.
    pub fn review_read_leases(&self) -> Vec<(NodeId, ReadLease)> {
        if self.leased_generation().is_none() {
            return Vec::new();
        }
        let (mut state, now, mut stray) = (self.state.lock(), Instant::now(), Vec::new());
        let State { read_leases, followers, .. } = &mut *state;
        read_leases.retain(|_, lease| now < lease.until);
        for (node, lease) in read_leases.iter_mut().filter(|(_, lease)| !lease.is_revoking) {
            if followers.get(node).is_none_or(|follower| !follower.required) {
                lease.is_revoking = true;
                stray.push((*node, *lease));
            }
        }
        self.readers_changed(state);
        stray
    }

    /// Removes a lease that has ended, unless it has been renewed.
    pub fn end_read_lease(&self, node: NodeId, lease: ReadLease) {
        let mut state = self.state.lock();
        state.read_leases.retain(|holder, known| (*holder, *known) != (node, lease));
        self.readers_changed(state);
    }

    pub(super) fn note_spanning(&self, state: &mut State, index: u64, write: &Arc<()>) {
        state.spanning.push_back(Spanning {
            index,
            share: Some(Arc::clone(write)),
            write: Arc::downgrade(write),
        });
        // Without lease holders, this releases the share immediately.
        self.readable(state);
    }

    /// Confirms the entries that waited for other partitions.
    pub fn release_spanning(&self) {
        if self.awaits_others.load(Relaxed) {
            self.readers_changed(self.state.lock());
        }
    }

    fn readers_changed(&self, state: MutexGuard<'_, State>) {
        if state.read_leases.is_empty() {
            self.leased_generation.store(0, Release);
        }
        if self.is_open() {
            self.advance_and_notify(state);
        }
    }

    /// The last entry that the lease holders allow to be confirmed.
    pub(super) fn readable(&self, state: &mut State) -> u64 {
        let has = |node: &NodeId| state.followers.get(node).map_or(0, |follower| follower.has);
        let reached = state.read_leases.keys().map(has).min().unwrap_or(u64::MAX);
        if state.spanning.is_empty() {
            return reached;
        }
        let first = state.spanning.partition_point(|entry| entry.share.is_none());
        for entry in state.spanning.range_mut(first..).take_while(|entry| entry.index <= reached) {
            (entry.share, state.spanned) = (None, entry.index);
        }
        while state.spanning.front().is_some_and(|entry| entry.write.strong_count() == 0) {
            state.spanning.pop_front();
        }
        self.awaits_others.store(state.spanning.front().is_some_and(|entry| entry.share.is_none()), Relaxed);
        state.spanning.front().map_or(reached, |entry| reached.min(entry.index - 1))
    }
}
