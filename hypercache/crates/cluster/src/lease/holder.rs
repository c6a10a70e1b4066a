//! Reports this node's restart to the cluster, then acquires and renews its lease.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use crate::lease::{Grant, LeaseRequest, Terms};
use crate::metadata::{Change, ClusterMetadata, Refused};
use crate::peers::{CallError, Kind, Request};
use crate::raft::{ProposeError, RaftGroup};
use crate::{NodeId, Peers, View};

/// The timeout for one attempt to report the restart.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a stopping Raft leader waits for the other nodes to note its stop.
const NOTICE_TIMEOUT: Duration = Duration::from_millis(100);
/// The retry delay after a refusal, in nanoseconds.
const RETRY_NANOS: u64 = 50_000_000;
/// The shortest time between two requests to one leader.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Copies each new map into the view, where it is cheap to read.
async fn follow(mut metadata_updates: watch::Receiver<Arc<ClusterMetadata>>, view: Arc<View>) {
    loop {
        let metadata = Arc::clone(&metadata_updates.borrow_and_update());
        if view.map().version < metadata.map.version {
            view.show(metadata.map.clone());
        }
        if metadata_updates.changed().await.is_err() {
            return;
        }
    }
}

/// Holds the lease of this node.
pub struct Holder {
    me: NodeId,
    process: u64,
    terms: Terms,
    peers: Arc<dyn Peers>,
    raft_group: Arc<RaftGroup>,
    view: Arc<View>,
    /// Nanoseconds until the next request. Derived from the last grant, because the grantor's configuration may differ.
    renew_after: AtomicU64,
    /// Notified when a request has ended, and has set `renew_after`.
    answered: Notify,
    /// When the granted lease ends.
    end: Mutex<Option<Instant>>,
    /// Whether the lease has been released.
    is_released: AtomicBool,
    is_paused: AtomicBool,
}

impl Holder {
    /// The lease is published to `view`.
    pub fn new(
        me: NodeId,
        process: u64,
        terms: Terms,
        peers: Arc<dyn Peers>,
        raft_group: Arc<RaftGroup>,
        view: Arc<View>,
    ) -> Self {
        let (renew_after, end, is_released) =
            (AtomicU64::new(u64::MAX), Mutex::default(), AtomicBool::new(false));
        let (answered, is_paused) = (Notify::new(), AtomicBool::new(false));
        Self {
            me,
            process,
            terms,
            peers,
            raft_group,
            view,
            renew_after,
            answered,
            end,
            is_released,
            is_paused,
        }
    }

    /// Stops or resumes the requests for a lease.
    pub fn pause(&self, is_paused: bool) {
        self.is_paused.store(is_paused, Relaxed);
    }

    /// Starts once the node has loaded its data. `was_member` is whether the node belonged to a cluster before this
    /// process started.
    pub async fn run(self: Arc<Self>, was_member: bool) {
        self.view.clock.passed().await;
        if was_member {
            self.report_restart().await;
        }
        tokio::spawn(follow(self.raft_group.metadata_updates(), Arc::clone(&self.view)));
        let mut asked: Option<(NodeId, Instant)> = None;
        let renewal = || {
            self.terms.renewal.min(Duration::from_nanos(self.renew_after.load(Relaxed))).max(POLL_INTERVAL)
        };
        let mut is_heartbeat = false;
        while !self.is_released.load(Relaxed) {
            let pause = if std::mem::take(&mut is_heartbeat) { renewal() * 2 / 3 } else { renewal() };
            let leader = self.raft_group.view().leader;
            let is_due = |(grantor, at): (NodeId, Instant)| leader != Some(grantor) || at.elapsed() >= pause;
            if let Some(leader) = leader.filter(|_| asked.is_none_or(is_due)) {
                if asked.is_some_and(|(grantor, _)| grantor != leader) {
                    // A new leader counts as contact with the cluster, although that leader grants leases only later.
                    self.view.note_contact(Instant::now().into_std());
                }
                asked = Some((leader, Instant::now()));
                // A late reply must not delay the next request.
                tokio::spawn(Arc::clone(&self).renew(leader));
            }
            let since = asked.filter(|_| leader.is_some()).map_or_else(Instant::now, |(_, at)| at);
            tokio::select! {
                biased;
                () = self.raft_group.next_heartbeat() => is_heartbeat = true,
                () = self.answered.notified() => {}
                () = self.raft_group.leader_may_differ_from(leader) => {}
                () = self.view.renewal_wanted.notified() => self.renew_after.store(0, Relaxed),
                () = tokio::time::sleep_until(since + renewal()) => {}
            }
        }
    }

    /// Reports the restart, which voids the previous process's acknowledgements, and waits for the resulting metadata.
    async fn report_restart(&self) {
        let version = loop {
            let change = Change::Returned { node: self.me, kept: false };
            match self.raft_group.propose(change, REPORT_TIMEOUT).await {
                Ok(version) => break version,
                // The node has no partitions yet, so any that it gets are for this process.
                Err(ProposeError::Refused(Refused::NotFormed | Refused::NoNode(_))) => return,
                Err(_) => {}
            }
        };
        let mut metadata_updates = self.raft_group.metadata_updates();
        drop(metadata_updates.wait_for(|metadata| metadata.version >= version).await);
    }

    async fn renew(self: Arc<Self>, leader: NodeId) {
        if self.is_paused.load(Relaxed) {
            return;
        }
        // The lease is measured from here.
        let sent = Instant::now();
        let asked = self.ask(leader, false).await;
        // Retry soon after a refusal: once the node is marked up, it has little time to get a lease.
        self.renew_after.store(asked.as_ref().map_or(RETRY_NANOS, |grant| grant.nanos / 3), Relaxed);
        self.answered.notify_one();
        let Ok(grant) = asked else { return };
        let until = sent + Duration::from_nanos(grant.nanos);
        let has_map = self.view.newer_than(grant.map.saturating_sub(1));
        if timeout(until.saturating_duration_since(Instant::now()), has_map).await.is_err() {
            return;
        }
        let mut end = self.end.lock();
        if !self.is_released.load(Relaxed) && end.is_none_or(|end| end < until) {
            *end = Some(until);
            self.view.lease_until(until.into_std());
            // The lease ends `length` after a quorum last answered the grantor, which gives the time of that contact.
            let contact = until.checked_sub(self.terms.length).map_or(sent, |contact| contact.min(sent));
            self.view.note_contact(contact.into_std());
        }
    }

    async fn ask(&self, leader: NodeId, gives_back: bool) -> Result<Grant, CallError> {
        let term = gives_back.then(|| self.raft_group.view().term);
        let message = LeaseRequest { process: self.process, gives_back, term };
        let answer = self.peers.call(leader, Request::json(Kind::Lease, &message, self.terms.length)).await?;
        serde_json::from_slice(&answer).map_err(|error| CallError::Refused(error.to_string().into()))
    }

    /// Stops serving for good.
    pub fn end(&self) {
        let _end = self.end.lock();
        self.is_released.store(true, Relaxed);
        self.view.end_lease();
    }

    /// Ends the lease and releases it, so that the other nodes need not wait for it to expire.
    pub async fn release(&self) {
        self.end();
        let Some(leader) = self.raft_group.view().leader else { return };
        if leader == self.me {
            // The next Raft leader marks this node down, and must know that the stop was planned.
            let others: Vec<_> = self.view.map().live().filter(|node| *node != self.me).collect();
            let notices = others.into_iter().map(|node| self.ask(node, true));
            drop(timeout(NOTICE_TIMEOUT, futures_util::future::join_all(notices)).await);
        }
        // If the request is lost, the lease expires.
        drop(self.ask(leader, true).await);
    }
}
