//! The last steps of a planned stop: the node gives up the Raft leadership and then its lease.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::timeout;

use crate::metadata::ClusterMetadata;
use crate::{NodeId, Shared};

/// How long a stopping node waits to be marked down.
const DOWN_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a stopping node waits for its peers to learn which requests it has not started.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

impl Shared {
    pub(super) async fn leave(&self) {
        self.is_ready.store(false, Relaxed);
        if let Some(gossip) = self.gossip.get() {
            gossip.announce(|own| own.is_ready = false).await;
        }
        let had_lease = !self.view.lease_left().is_zero();
        if let Some(next) = self.raft_successor() {
            self.raft_group.hand_over_to(next).await;
        }
        self.lease.end();
        // If this stop loses the quorum, the lease is not released, so the map stays as a crash would leave it.
        if !self.raft_group.metadata().map.is_losing_quorum() {
            let released = timeout(DOWN_TIMEOUT, self.release_lease(had_lease));
            // If this fails, the lease expires.
            drop(released.await);
        }
        self.wire.shut_down(SHUTDOWN_TIMEOUT).await;
        self.raft_group.stop().await;
        self.wire.close();
    }

    /// The voter that should lead Raft next, if this node leads and a quorum remains.
    fn raft_successor(&self) -> Option<NodeId> {
        let (metadata, live_nodes) = (self.raft_group.metadata(), self.live_nodes());
        let rank = |node: &NodeId| live_nodes.get(node).map(|it| it.is_ready);
        let staying =
            self.raft_group.responsive_voters().into_iter().filter(|node| metadata.map.stays(*node));
        staying.max_by_key(rank).filter(|_| !metadata.map.is_losing_quorum())
    }

    /// Releases the lease with each successive Raft leader until one has marked this node down. The node still
    /// acknowledges writes meanwhile, so that no write waits for it.
    async fn release_lease(&self, waits: bool) {
        let (me, mut metadata_updates) = (self.identity.node(), self.raft_group.metadata_updates());
        loop {
            let leader = self.raft_group.view().leader;
            self.lease.release().await;
            // If this node still leads Raft, it found no successor, so no quorum will remain to mark it down.
            if !waits || leader == Some(me) {
                return;
            }
            let is_over = |it: &Arc<ClusterMetadata>| !it.map.is_live(me) || it.map.is_losing_quorum();
            tokio::select! {
                biased;
                _ = metadata_updates.wait_for(is_over) => return,
                () = self.raft_group.leader_may_differ_from(leader) => {}
            }
        }
    }
}
