//! Whether the node that forwarded a blocked command can still deliver the reply.
//!
//! A blocked command consumes an element when it is served, so the leader checks the forwarding node at that moment.
//! If the check fails, the command is returned as not executed. A node that is alive after all sends it again, so a
//! false alarm costs only the client's place in the queue.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use hashbrown::HashMap;
use hypercache_cluster::{NodeId, View};
use hypercache_session::ReplyPath;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// The node that forwarded a client's command.
#[derive(Debug)]
pub struct Forwarder {
    /// Its id.
    pub node: NodeId,
    /// This node's view of the cluster.
    pub view: Arc<View>,
    /// None if the node is this node.
    pub lease: Option<Arc<Lease>>,
    /// Cancelled when the node withdraws the request or its connection closes.
    pub withdrawn: CancellationToken,
}

impl ReplyPath for Forwarder {
    /// Whether the reply could be lost: the request is withdrawn, or the node's lease has ended.
    fn is_gone(&self) -> bool {
        self.withdrawn.is_cancelled()
            || self.lease.as_ref().is_some_and(|lease| *lease.0.lock() <= Instant::now())
            || !self.view.map().is_live(self.node)
    }
}

/// When another node's lease ends, according to its last report.
#[derive(Debug)]
pub struct Lease(Mutex<Instant>);

/// The leases of the nodes that have blocked clients here, by node and process. A restarted node cannot renew the lease
/// of its previous process.
#[derive(Debug, Default)]
pub struct Leases(Mutex<HashMap<(NodeId, u64), Weak<Lease>>>);

impl Leases {
    /// Records that a process's lease lasts for another `left`. The record is dropped with its last reference.
    pub fn renew(&self, process: (NodeId, u64), left: Duration) -> Arc<Lease> {
        let (end, mut leases) = (Instant::now() + left, self.0.lock());
        if let Some(lease) = leases.get(&process).and_then(Weak::upgrade) {
            let mut known = lease.0.lock();
            *known = end.max(*known);
            drop(known);
            return lease;
        }
        let lease = Arc::new(Lease(Mutex::new(end)));
        leases.retain(|_, lease| lease.strong_count() > 0);
        leases.insert(process, Arc::downgrade(&lease));
        lease
    }
}
