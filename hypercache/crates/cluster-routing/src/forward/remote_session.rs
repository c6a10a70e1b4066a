//! Remote sessions: state that another node holds for a local client, while the client watches keys or is blocked
//! there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::join_all;
use hypercache_cluster::peers::{Answer, CallError};
use hypercache_cluster::{ClusterMap, NodeId};
use hypercache_config::PlacementGroup;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Router;
use crate::forward::protocol::ForwardRequest;

/// How often remote sessions are renewed.
pub const STAY_INTERVAL: Duration = Duration::from_secs(3);
/// The number of low bits in a remote session's ID that are a counter. The higher bits identify the process.
const COUNTER_BITS: u32 = 36;

/// The process that opened a remote session.
pub fn process_of(session_id: u64) -> u64 {
    session_id >> COUNTER_BITS
}

/// The remote sessions of this node's clients, by ID.
#[derive(Debug)]
pub struct RemoteSessions {
    /// Random, so that a restarted node does not take over the remote sessions of its previous process.
    process: u64,
    last: AtomicU64,
    open: Mutex<BTreeMap<u64, NodeId>>,
    opened: Arc<Notify>,
}

impl Default for RemoteSessions {
    fn default() -> Self {
        let process = rand::random_range(1..1 << (i64::BITS - 1 - COUNTER_BITS));
        Self { process, last: AtomicU64::new(0), open: Mutex::default(), opened: Arc::default() }
    }
}

impl RemoteSessions {
    /// Completes once a remote session may be open. The future does not keep the router alive.
    pub(crate) fn in_use(&self) -> impl Future<Output = ()> + use<> {
        let opened = self.open.lock().is_empty().then(|| Arc::clone(&self.opened));
        async move {
            if let Some(opened) = opened {
                opened.notified().await;
            }
        }
    }

    /// Moves a remote session to another node, which became the leader before the session was opened.
    pub fn follow(&self, session_id: u64, node: NodeId) {
        if let Some(known) = self.open.lock().get_mut(&session_id) {
            *known = node;
        }
    }

    /// Forgets a remote session that has ended, or whose watched keys may have changed unnoticed. The latter expires.
    pub fn lose(&self, session_id: u64) {
        self.open.lock().remove(&session_id);
    }
}

/// A session on another node. Dropping it ends the session.
#[derive(Debug)]
pub struct RemoteSession {
    router: Arc<Router>,
    /// Unique on this node, and never 0.
    pub number: u64,
    /// The placement group and hash slot of each watched key.
    pub watched: BTreeSet<(PlacementGroup, u16)>,
    /// The index and the placement group of each store that has a watched key.
    pub stores: BTreeSet<(usize, PlacementGroup)>,
}

impl RemoteSession {
    /// The other node opens the session with the first batch that carries its ID.
    pub fn new(router: &Arc<Router>, node: NodeId) -> Self {
        let session = Self::lost(router);
        router.remote_sessions.open.lock().insert(session.number, node);
        router.remote_sessions.opened.notify_one();
        session
    }

    /// A remote session that no node has, so the next `EXEC` fails as if a watched key had changed.
    pub fn lost(router: &Arc<Router>) -> Self {
        let count = router.remote_sessions.last.fetch_add(1, Relaxed) & ((1 << COUNTER_BITS) - 1);
        let number = router.remote_sessions.process << COUNTER_BITS | count;
        Self { router: Arc::clone(router), number, watched: BTreeSet::new(), stores: BTreeSet::new() }
    }

    /// The node that has the session. None if it is lost, or that node no longer leads a watched key.
    pub fn node(&self, map: &ClusterMap) -> Option<NodeId> {
        let node = *self.router.remote_sessions.open.lock().get(&self.number)?;
        let leads = |&(group, slot): &(PlacementGroup, u16)| {
            map.partition(group, slot).is_some_and(|partition| partition.leader == Some(node))
        };
        let stays = |(index, group): &(usize, PlacementGroup)| {
            map.resharded.get(index).is_none_or(|it| it.group == *group)
        };
        (self.watched.iter().all(leads) && self.stores.iter().all(stays)).then_some(node)
    }
}

impl Drop for RemoteSession {
    fn drop(&mut self) {
        // Without a runtime nothing can be sent, and the other node lets the session expire.
        if let Ok(runtime) = tokio::runtime::Handle::try_current()
            && let Some(leaving) = self.router.end_remote_session(self.number)
        {
            runtime.spawn(leaving);
        }
        self.router.remote_sessions.lose(self.number);
    }
}

impl Router {
    /// Asks the node that hosts a remote session to end the session. That node returns a blocked command as not run.
    /// Returns `None` if no node hosts the session.
    pub(crate) fn end_remote_session(self: &Arc<Self>, session_id: u64) -> Option<Answer<CallError>> {
        let node = *self.remote_sessions.open.lock().get(&session_id)?;
        Some(self.ask(node, ForwardRequest::Leave(session_id).alone(STAY_INTERVAL)))
    }

    /// Renews the remote sessions on the other nodes.
    pub(crate) async fn renew_remote_sessions(self: &Arc<Self>) {
        let mut by_node: BTreeMap<NodeId, Vec<u64>> = BTreeMap::new();
        for (number, node) in &*self.remote_sessions.open.lock() {
            by_node.entry(*node).or_default().push(*number);
        }
        let renewals = by_node.into_iter().map(|(node, remote_sessions)| {
            self.ask(node, ForwardRequest::Stay(remote_sessions).alone(STAY_INTERVAL))
        });
        drop(join_all(renewals).await);
    }

    /// Reports this node's remaining lease to the nodes that host its remote sessions. Returns the delay until the next
    /// report.
    pub(crate) fn report_lease(&self) -> Duration {
        let left = self.view.lease_left();
        let nodes: BTreeSet<NodeId> = self.remote_sessions.open.lock().values().copied().collect();
        for node in nodes.into_iter().filter(|node| !left.is_zero() && Some(*node) != self.view.me()) {
            let report = ForwardRequest::Lease { process: self.remote_sessions.process, left };
            // This bypasses `ask`, which would measure the report as a forwarded batch.
            tokio::spawn(self.peers.call(node, report.alone(STAY_INTERVAL)));
        }
        (left / 4).clamp(Duration::from_millis(20), Duration::from_secs(1))
    }
}
