//! Keeps the peers' addresses and this process's claim current, and forks a cluster that has started at new addresses.

use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::ClusterForked;
use tokio::time::Instant;

use crate::controller::{CHANGE_TIMEOUT, Controller};
use crate::gossip::LiveNodes;
use crate::metadata::{Change, ClusterMetadata};

impl Controller {
    /// Records the address of each node that gossip has found. The metadata alone is not enough: in a copied cluster,
    /// it has the addresses of the original cluster.
    pub(super) async fn learn(&self, live_nodes: &LiveNodes, metadata: &ClusterMetadata) {
        metadata.map.members.values().for_each(|member| member.id.record_name(&member.name));
        live_nodes.values().for_each(|node| node.id.record_name(&node.name));
        let mut claim = self.gossip.claim();
        metadata.update_claim(&mut claim, self.me(), self.view.may_serve_at(Instant::now().into_std()));
        self.gossip.contacts().update(&claim, self.raft_group.has_formed().await);
        self.gossip.announce(|own| own.claim.clone_from(&claim)).await;
        self.wire.admit(Box::new(self.gossip.judge()));
        if self.is_forced_elsewhere() {
            return;
        }
        self.gossip.reveal().await;
        live_nodes.values().for_each(|node| self.wire.learn(node.id, node.endpoints.rpc.clone()));
        // After a restart, gossip knows of a node before it considers it alive.
        for member in metadata.map.members.values().filter(|member| !self.wire.knows(member.id)) {
            let processes = self.gossip.other_processes(member.id, false).await;
            if processes.iter().any(|process| process.endpoints.rpc == member.endpoints.rpc) {
                self.wire.learn(member.id, member.endpoints.rpc.clone());
            }
        }
    }

    /// Whether this node starts at a new address after `force-quorum`. It must fork before any contact, because its
    /// epoch would make the original cluster discard its Raft state.
    fn is_forced_elsewhere(&self) -> bool {
        self.identity.epoch().forced_on == Some(self.me())
            && self.gossip.claim().is_moved
            && self.raft_group.view().voters.iter().eq([&self.me()])
    }

    /// Forks the lineage if no live member is at its recorded address. Returns whether new addresses may be recorded.
    pub(super) async fn fork_if_moved(&self, live_nodes: &LiveNodes, metadata: &ClusterMetadata) -> bool {
        let has_stayed = metadata.map.members.values().any(|member| {
            live_nodes.get(&member.id).is_some_and(|node| node.endpoints.rpc == member.endpoints.rpc)
        });
        if has_stayed && !self.is_forced_elsewhere() {
            return true;
        }
        let fork = Change::Fork { id: rand::random::<u64>().max(1) };
        let has_forked = self.raft_group.propose(fork, CHANGE_TIMEOUT).await.is_ok();
        if has_forked {
            ClusterForked { nodes: live_nodes.len() }.emit();
        }
        has_forked
    }
}
