//! This node's current map and lease. Every request reads them.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use arc_swap::{ArcSwap, Guard};
use tokio::sync::Notify;

use crate::capacity::Inbox;
use crate::clock::ClockCheck;
use crate::{ClusterMap, NodeId};

/// The ID of a node that has not joined yet.
const NO_NODE: u32 = u32::MAX;
/// A lease that never expires.
const FOREVER: u64 = u64::MAX;

/// A node that has had no lease for this long is not just waiting for an election.
const ELECTION_TIME: Duration = Duration::from_secs(1);

/// Uses the runtime's clock, which a simulation controls.
fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// A callback that sees each map before any request can.
#[derive(derive_more::Debug)]
#[debug("Observer")]
struct Observer(Box<dyn Fn(&ClusterMap) + Send + Sync>);

/// What a node knows of its cluster.
#[derive(Debug)]
pub struct View {
    me: AtomicU32,
    map: ArcSwap<ClusterMap>,
    changed: Notify,
    /// The nodes' memory reports.
    pub reports: Inbox,
    /// How this node's clock compares with the others.
    pub clock: ClockCheck,
    observer: OnceLock<Observer>,
    began: Instant,
    /// The start and the end of the lease, in nanoseconds after `began`.
    since: AtomicU64,
    until: AtomicU64,
    /// When the lease was last released, in nanoseconds after `began`; 0 after startup.
    released_at: AtomicU64,
    /// The latest time at which the node is known to have heard from a quorum or its leader, in nanoseconds after
    /// `began`.
    contact_at: AtomicU64,
    is_stopping: AtomicBool,
    /// Asks for a renewal of the lease before it is due.
    pub renewal_wanted: Notify,
}

impl Default for View {
    fn default() -> Self {
        Self {
            me: AtomicU32::new(NO_NODE),
            map: ArcSwap::default(),
            changed: Notify::new(),
            reports: Inbox::default(),
            clock: ClockCheck::default(),
            observer: OnceLock::new(),
            began: now(),
            since: AtomicU64::new(0),
            until: AtomicU64::new(FOREVER),
            released_at: AtomicU64::new(0),
            contact_at: AtomicU64::new(FOREVER),
            is_stopping: AtomicBool::new(false),
            renewal_wanted: Notify::new(),
        }
    }
}

impl View {
    /// Sets this node's ID.
    pub fn join(&self, me: NodeId) {
        self.me.store(me.0, Relaxed);
    }

    /// This node's ID, or none before it has joined.
    #[inline]
    pub fn me(&self) -> Option<NodeId> {
        Some(self.me.load(Relaxed)).filter(|me| *me != NO_NODE).map(NodeId)
    }

    /// Extends the lease, or starts a new one if it has expired. Calls must not be concurrent.
    pub fn lease_until(&self, until: Instant) {
        let now = self.nanos(now());
        if self.until.load(Relaxed) <= now {
            // Store the start first, so that a reader of the new end sees it too.
            self.since.store(now, Relaxed);
        }
        self.until.store(self.nanos(until), Release);
    }

    /// Records that the node heard from a quorum or its leader at or after this time.
    pub fn note_contact(&self, at: Instant) {
        self.contact_at.store(self.nanos(at), Relaxed);
    }

    /// Whether the node has heard from a quorum or its leader since this time. If not, it renews its lease early.
    pub fn confirm_contact_since(&self, since: Instant) -> bool {
        let is_confirmed = self.contact_at.load(Relaxed) >= self.nanos(since);
        if !is_confirmed {
            self.renewal_wanted.notify_one();
        }
        is_confirmed
    }

    /// Ends the lease immediately.
    pub fn end_lease(&self) {
        self.released_at.store(self.nanos(now()), Relaxed);
        self.until.store(0, Release);
    }

    /// Whether the node has held or released the lease within this time. If so, this node or another node will soon
    /// serve this node's keys, unless the quorum is lost.
    pub fn held_within(&self, time: Duration) -> bool {
        let last = self.until.load(Acquire).max(self.released_at.load(Relaxed));
        self.nanos(now().checked_sub(time).unwrap_or(self.began)) <= last
    }

    /// Records that this node's planned stop has begun. The map shows the stop later, or never if there is no quorum.
    pub fn begin_stop(&self) {
        self.is_stopping.store(true, Relaxed);
    }

    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Relaxed)
    }

    /// Whether this node is stopping and no failover will come, so that waiting for a failover would only delay the
    /// stop.
    pub fn is_stopping_without_quorum(&self) -> bool {
        self.is_stopping() && (self.map().is_losing_quorum() || !self.held_within(ELECTION_TIME))
    }

    /// How long the lease still lasts; zero without one.
    pub fn lease_left(&self) -> Duration {
        Duration::from_nanos(self.until.load(Acquire).saturating_sub(self.nanos(now())))
    }

    /// Whether the node holds a lease, or its lease expired less than `time` ago. False before the first lease.
    pub fn had_lease_within(&self, time: Duration) -> bool {
        self.until.load(Acquire) != 0 && self.held_within(time)
    }

    /// Whether the node held its lease when a request was received, so that no other node could serve its keys
    /// (`lease`). The caller must read the map after that time. Always true on a standalone node.
    #[inline]
    pub fn may_serve_at(&self, received: Instant) -> bool {
        let received = self.nanos(received);
        received < self.until.load(Acquire) && self.since.load(Relaxed) <= received
    }

    #[inline]
    fn nanos(&self, at: Instant) -> u64 {
        u64::try_from(at.saturating_duration_since(self.began).as_nanos()).unwrap_or(FOREVER - 1)
    }

    #[inline]
    pub fn map(&self) -> Guard<Arc<ClusterMap>> {
        self.map.load()
    }

    /// Calls `observer` with each later map, before `map` returns that map. Only the first observer is registered.
    pub fn before_each_map(&self, observer: impl Fn(&ClusterMap) + Send + Sync + 'static) {
        self.observer.get_or_init(|| Observer(Box::new(observer)));
    }

    /// Publishes a map, unless the current one is at least as new.
    pub fn show(&self, map: ClusterMap) {
        if let Some(Observer(observer)) = self.observer.get().filter(|_| self.map().version < map.version) {
            observer(&map);
        }
        let map = Arc::new(map);
        self.map.rcu(|known| if known.version < map.version { Arc::clone(&map) } else { Arc::clone(known) });
        self.changed.notify_waiters();
    }

    /// Waits for a map that is newer than `version`.
    pub async fn newer_than(&self, version: u64) {
        loop {
            // Subscribe before checking, so that no update is missed.
            let changed = self.changed.notified();
            if self.map().version > version {
                return;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(version: u64) -> ClusterMap {
        ClusterMap { version, ..ClusterMap::default() }
    }

    #[test]
    fn the_lease_is_checked_at_the_time_a_request_was_received() {
        let view = View::default();
        let before = Instant::now();
        let hour = Duration::from_secs(3600);
        assert!(view.may_serve_at(before + hour), "without a cluster there is no lease");
        view.end_lease();
        assert!(!view.may_serve_at(before));
        std::thread::sleep(Duration::from_millis(1));
        view.lease_until(before + hour);
        assert!(!view.may_serve_at(before), "other nodes may have served then");
        let now = Instant::now();
        assert!(view.may_serve_at(now) && !view.may_serve_at(before + hour));
        view.lease_until(before + 2 * hour);
        assert!(view.may_serve_at(now) && view.may_serve_at(before + hour));
    }

    #[tokio::test]
    async fn only_newer_maps_are_published_and_wake_waiters() {
        let view = Arc::new(View::default());
        assert_eq!(view.me(), None);
        view.join(NodeId(3));
        view.show(version(2));
        view.show(version(1));
        assert_eq!((view.me(), view.map().version), (Some(NodeId(3)), 2));
        view.newer_than(1).await;
        let waiting = tokio::spawn({
            let view = Arc::clone(&view);
            async move { view.newer_than(2).await }
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        view.show(version(3));
        waiting.await.unwrap();
    }
}
