//! Asks for this node's lease, once the cluster knows that its process has started.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::DataLost;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio::time::timeout;

use crate::NodeId;
use crate::Peers;
use crate::View;
use crate::features;
use crate::lease::Ask;
use crate::lease::Grant;
use crate::lease::Terms;
use crate::map::Partition;
use crate::metadata::Change;
use crate::metadata::ClusterMetadata;
use crate::metadata::Refused;
use crate::peers::CallError;
use crate::peers::Kind;
use crate::peers::Request;
use crate::raft::ProposeError;
use crate::raft::RaftGroup;

/// How long one attempt to tell the cluster of this process may take.
const RETURN_TIME: Duration = Duration::from_secs(5);
/// How long a restarted node waits for a cluster that has a Raft leader to reach `features::RECOVERY`.
const UPGRADE_TIME: Duration = Duration::from_millis(1500);
/// Nanoseconds until who was refused asks again.
const REFUSED: u64 = 50_000_000;
/// The shortest time between two requests to one leader, and the time between two checks for a leader at startup.
const LOOK: Duration = Duration::from_millis(20);

/// Keeps a copy of the map that costs nothing to read.
async fn follow(mut agreed: watch::Receiver<Arc<ClusterMetadata>>, view: Arc<View>) {
    loop {
        let agreement = Arc::clone(&agreed.borrow_and_update());
        if view.map().version < agreement.map.version {
            view.show(agreement.map.clone());
        }
        if agreed.changed().await.is_err() {
            return;
        }
    }
}

/// Holds the lease of this node.
pub struct Holder {
    me: NodeId,
    process: u64,
    was_member: bool,
    terms: Terms,
    peers: Arc<dyn Peers>,
    meta: Arc<RaftGroup>,
    view: Arc<View>,
    /// Nanoseconds until it has to ask again: whoever grants leases may have another configuration.
    again_after: AtomicU64,
    /// Notified when a request has ended, and has set `again_after`.
    answered: Notify,
    /// When it ends, as far as it was granted.
    end: Mutex<Option<Instant>>,
    /// Whether it was given back.
    is_over: AtomicBool,
}

impl Holder {
    /// For a `process` of a node, which may have belonged to a cluster before it was started. The `view` hears of the lease.
    pub fn new(
        me: NodeId,
        process: u64,
        was_member: bool,
        terms: Terms,
        peers: Arc<dyn Peers>,
        meta: Arc<RaftGroup>,
        view: Arc<View>,
    ) -> Self {
        let (again_after, end, is_over) =
            (AtomicU64::new(u64::MAX), Mutex::default(), AtomicBool::new(false));
        let answered = Notify::new();
        Self { me, process, was_member, terms, peers, meta, view, again_after, answered, end, is_over }
    }

    /// Begins once the node has loaded its data: `ready` then tells whether all of it was there.
    pub async fn run(self: Arc<Self>, mut ready: watch::Receiver<Option<bool>>) {
        let kept = match ready.wait_for(Option::is_some).await {
            Ok(ready) => ready.unwrap_or(false),
            Err(_) => return,
        };
        if self.was_member {
            self.come_back(kept).await;
        }
        tokio::spawn(follow(self.meta.agreed(), Arc::clone(&self.view)));
        let mut asked: Option<(NodeId, Instant)> = None;
        let renewal =
            || self.terms.renewal.min(Duration::from_nanos(self.again_after.load(Relaxed))).max(LOOK);
        while !self.is_over.load(Relaxed) {
            let leader = self.meta.view().leader;
            let is_due = |(whom, at): (NodeId, Instant)| leader != Some(whom) || at.elapsed() >= renewal();
            if let Some(leader) = leader.filter(|_| asked.is_none_or(is_due)) {
                asked = Some((leader, Instant::now()));
                // An answer that is late must not hold up the next request.
                tokio::spawn(Arc::clone(&self).renew(leader));
            }
            let since = asked.filter(|_| leader.is_some()).map_or_else(Instant::now, |(_, at)| at);
            tokio::select! {
                biased;
                () = self.answered.notified() => {}
                () = self.meta.leader_may_differ_from(leader) => {}
                () = tokio::time::sleep_until(since + renewal()) => {}
            }
        }
    }

    /// Lets the cluster know that this process has none of what the one before it had promised, and waits for the map that follows.
    async fn come_back(&self, kept: bool) {
        self.await_recovery_level().await;
        let version = loop {
            let change = Change::Returned { node: self.me, kept };
            match self.meta.propose(change, RETURN_TIME).await {
                Ok(version) => break version,
                // Whatever it is given from now on is for this process.
                Err(ProposeError::Refused(Refused::NotFormed | Refused::NoNode(_))) => return,
                Err(_) => {}
            }
        };
        let mut agreed = self.meta.agreed();
        let Ok(agreement) = agreed.wait_for(|agreement| agreement.version >= version).await else { return };
        let leads = |partition: &&Partition| partition.leader == Some(self.me);
        let partitions = agreement.map.placements.values().flatten().filter(leads).count();
        if !kept && partitions > 0 && agreement.feature_level < features::RECOVERY {
            let name = agreement.map.members.get(&self.me).map_or("", |member| member.name.as_str());
            DataLost { node: name, partitions }.emit();
        }
    }

    /// After an upgrade with a full stop, gives the cluster time to switch to the recovery rules that cannot lose data.
    async fn await_recovery_level(&self) {
        let mut agreed = self.meta.agreed();
        let has_level = |agreement: &Arc<ClusterMetadata>| agreement.feature_level >= features::RECOVERY;
        while !has_level(&agreed.borrow()) && self.meta.view().leader.is_none() {
            tokio::time::sleep(LOOK).await;
        }
        // It times out while an older build is a member.
        drop(timeout(UPGRADE_TIME, agreed.wait_for(has_level)).await);
    }

    async fn renew(self: Arc<Self>, leader: NodeId) {
        // From here it counts.
        let sent = Instant::now();
        let asked = self.ask(leader, false).await;
        // Once the cluster has agreed that the node is back it has to ask soon.
        self.again_after.store(asked.as_ref().map_or(REFUSED, |grant| grant.nanos / 4), Relaxed);
        self.answered.notify_one();
        let Ok(grant) = asked else { return };
        let until = sent + Duration::from_nanos(grant.nanos);
        let has_map = self.view.newer_than(grant.map.saturating_sub(1));
        if timeout(until.saturating_duration_since(Instant::now()), has_map).await.is_err() {
            return;
        }
        let mut end = self.end.lock();
        if !self.is_over.load(Relaxed) && end.is_none_or(|end| end < until) {
            *end = Some(until);
            self.view.lease_until(until.into_std());
        }
    }

    async fn ask(&self, leader: NodeId, gives_back: bool) -> Result<Grant, CallError> {
        let refused = |error: serde_json::Error| CallError::Refused(error.to_string());
        let body = serde_json::to_vec(&Ask { process: self.process, gives_back }).map_err(refused)?;
        let request =
            Request { kind: Kind::Lease, body: body.into(), deadline: self.terms.length, trace: None };
        serde_json::from_slice(&self.peers.call(leader, request).await?).map_err(refused)
    }

    /// Ceases to answer, and lets the others know, so that they need not wait until the lease is over.
    pub async fn give_back(&self) {
        {
            let _end = self.end.lock();
            self.is_over.store(true, Relaxed);
            self.view.end_lease();
        }
        if let Some(leader) = self.meta.view().leader {
            // Where it does not arrive the lease ends by itself.
            drop(self.ask(leader, true).await);
        }
    }
}
