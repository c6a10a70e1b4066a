//! The map as a node knows it now: every request reads it, and it is replaced whenever the cluster has agreed on another.

use std::fmt;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Acquire;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::Ordering::Release;
use std::time::Duration;
use std::time::Instant;

use arc_swap::ArcSwap;
use arc_swap::Guard;
use tokio::sync::Notify;

use crate::ClusterMap;
use crate::NodeId;
use crate::capacity::Inbox;

/// Stands for a node that has no number yet; the cluster gives out lower ones.
const NOBODY: u32 = u32::MAX;
/// Stands for a lease without an end.
const FOREVER: u64 = u64::MAX;

/// By the runtime's clock, which a simulation has in its hands.
fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// What must know a map before any request can.
struct Observer(Box<dyn Fn(&ClusterMap) + Send + Sync>);

impl fmt::Debug for Observer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Observer")
    }
}

/// What a node knows of its cluster.
#[derive(Debug)]
pub struct View {
    me: AtomicU32,
    map: ArcSwap<ClusterMap>,
    changed: Notify,
    reports: Inbox,
    observer: OnceLock<Observer>,
    began: Instant,
    /// Nanoseconds after `began` from which on, and up to which, the node may answer for its keys.
    since: AtomicU64,
    until: AtomicU64,
    /// When it was given back last, in the same way; 0: the process has just begun.
    given_back: AtomicU64,
}

impl Default for View {
    fn default() -> Self {
        Self {
            me: AtomicU32::new(NOBODY),
            map: ArcSwap::default(),
            changed: Notify::new(),
            reports: Inbox::default(),
            observer: OnceLock::new(),
            began: now(),
            since: AtomicU64::new(0),
            until: AtomicU64::new(FOREVER),
            given_back: AtomicU64::new(0),
        }
    }
}

impl View {
    /// Notes which node this is.
    pub fn join(&self, me: NodeId) {
        self.me.store(me.0, Relaxed);
    }

    /// Which node this is; none before it has joined.
    pub fn me(&self) -> Option<NodeId> {
        Some(self.me.load(Relaxed)).filter(|me| *me != NOBODY).map(NodeId)
    }

    /// Notes up to when the node may answer for its keys. Where it may not any more by now, it may from now on. For one caller at a time.
    pub fn lease_until(&self, until: Instant) {
        let now = self.nanos(now());
        if self.until.load(Relaxed) <= now {
            // Before the end: whoever sees the new end sees this, too.
            self.since.store(now, Relaxed);
        }
        self.until.store(self.nanos(until), Release);
    }

    /// Notes that the node must not answer for its keys.
    pub fn end_lease(&self) {
        self.given_back.store(self.nanos(now()), Relaxed);
        self.until.store(0, Release);
    }

    /// Whether the node has held the lease, or given it back, within this time: it or another one will soon answer for its keys, unless
    /// most nodes are away.
    pub fn held_within(&self, time: Duration) -> bool {
        let last = self.until.load(Acquire).max(self.given_back.load(Relaxed));
        self.nanos(now().checked_sub(time).unwrap_or(self.began)) <= last
    }

    /// How long the lease still lasts; zero without one.
    pub fn lease_left(&self) -> Duration {
        Duration::from_nanos(self.until.load(Acquire).saturating_sub(self.nanos(now())))
    }

    /// Whether the node holds a lease, or its lease expired less than `time` ago. False before the first lease.
    pub fn had_lease_within(&self, time: Duration) -> bool {
        self.until.load(Acquire) != 0 && self.held_within(time)
    }

    /// Whether the node may answer a request for its keys that was received at this time, by a map that it has looked at since: it held
    /// the lease then, so nobody else did (`cluster::lease`). Where nobody has spoken of a lease it may.
    pub fn may_serve_at(&self, received: Instant) -> bool {
        let received = self.nanos(received);
        received < self.until.load(Acquire) && self.since.load(Relaxed) <= received
    }

    fn nanos(&self, at: Instant) -> u64 {
        u64::try_from(at.saturating_duration_since(self.began).as_nanos()).unwrap_or(FOREVER - 1)
    }

    /// The map.
    pub fn map(&self) -> Guard<Arc<ClusterMap>> {
        self.map.load()
    }

    /// The nodes' memory reports.
    pub fn reports(&self) -> &Inbox {
        &self.reports
    }

    /// Calls `observer` with each later map, before `map` returns it. Only the first call counts.
    pub fn before_each_map(&self, observer: impl Fn(&ClusterMap) + Send + Sync + 'static) {
        self.observer.get_or_init(|| Observer(Box::new(observer)));
    }

    /// Puts a map in the place of an older one.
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
            // Made before the look, so that nothing in between is missed.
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
    fn a_request_counts_for_the_time_at_which_it_was_received() {
        let view = View::default();
        let before = Instant::now();
        let hour = Duration::from_secs(3600);
        assert!(view.may_serve_at(before + hour), "without a cluster there is no lease");
        view.end_lease();
        assert!(!view.may_serve_at(before));
        std::thread::sleep(Duration::from_millis(1));
        view.lease_until(before + hour);
        assert!(!view.may_serve_at(before), "others may have answered then");
        let now = Instant::now();
        assert!(view.may_serve_at(now) && !view.may_serve_at(before + hour));
        view.lease_until(before + 2 * hour);
        assert!(view.may_serve_at(now) && view.may_serve_at(before + hour));
    }

    #[tokio::test]
    async fn only_newer_maps_are_shown_and_waited_for() {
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
