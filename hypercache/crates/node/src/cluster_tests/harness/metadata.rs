//! A stand-in for the Raft group: the real metadata state machine, which applies each proposal immediately.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use hypercache_cluster::metadata::{Change, ClusterMetadata, Outcome, Proposal};
use hypercache_cluster::{NodeId, View};
use hypercache_cluster_replication::isr::{MetadataClient, ProposalOutcome};
use hypercache_config::PlacementGroup;
use parking_lot::Mutex;

use crate::replication::persistence_of;

#[derive(Default)]
pub struct Raft {
    pub metadata: ClusterMetadata,
    /// The nodes that get each new map, and whose proposals arrive.
    pub views: BTreeMap<NodeId, Arc<View>>,
    /// Whether a replica that has its lease stays in the in-sync set even if it is late, so that a busy machine does
    /// not change the map.
    pub keeps_late_replicas: bool,
    /// The nodes whose proposals arrive, but which learn neither the outcome nor a new map.
    pub deaf: BTreeSet<NodeId>,
    /// Every proposal that has arrived from a node.
    pub proposals: Vec<Change>,
}

impl Raft {
    pub fn apply(&mut self, change: Change) -> Outcome {
        let outcome = self.metadata.apply(&Proposal { token: rand::random(), change });
        let hearing = self.views.iter().filter(|(node, _)| !self.deaf.contains(node));
        hearing.for_each(|(_, view)| view.show(self.metadata.map.clone()));
        outcome
    }

    fn drops_connected_replica(&self, change: &Change) -> bool {
        let (Change::InSync { partition, in_sync, .. }, map) = (change, &self.metadata.map) else {
            return false;
        };
        let partition = map.get(*partition).unwrap();
        let is_connected = |node| self.views.get(node).is_some_and(|view| !view.lease_left().is_zero());
        let is_dropped = |node: &NodeId| partition.is_current(*node) && !in_sync.contains(node);
        partition.replicas.iter().any(|node| is_connected(node) && is_dropped(node))
    }

    fn decide(&mut self, from: &Arc<View>, change: Change) -> ProposalOutcome {
        if !self.views.values().any(|view| Arc::ptr_eq(view, from)) {
            return ProposalOutcome::Unknown;
        }
        self.proposals.push(change.clone());
        let is_kept = self.keeps_late_replicas && self.drops_connected_replica(&change);
        let is_made = !is_kept && self.apply(change).is_ok();
        match () {
            () if from.me().is_some_and(|node| self.deaf.contains(&node)) => ProposalOutcome::Unknown,
            () if is_made => ProposalOutcome::Made,
            () => ProposalOutcome::Refused,
        }
    }
}

/// The Raft client of the process that has this view.
pub struct RaftClient(pub Arc<Mutex<Raft>>, pub Arc<View>);

impl MetadataClient for RaftClient {
    fn decide(&self, change: Change) -> Pin<Box<dyn Future<Output = ProposalOutcome> + Send>> {
        let outcome = self.0.lock().decide(&self.1, change);
        Box::pin(async move {
            if outcome == ProposalOutcome::Unknown {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            outcome
        })
    }

    fn voters(&self) -> BTreeSet<NodeId> {
        self.0.lock().metadata.map.members.keys().copied().collect()
    }

    fn persistence(&self, group: PlacementGroup) -> Vec<bool> {
        persistence_of(&self.0.lock().metadata, group)
    }
}
