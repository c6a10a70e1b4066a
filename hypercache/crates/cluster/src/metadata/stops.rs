//! Planned stops. A node announces its stop before it hands over, so that Raft orders the stop against every handover
//! and every change of an in-sync set.
//!
//! Nodes that crash together all stay candidates, and any of them can lead after a restart. The rules here give nodes
//! that stop together the same result.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::metadata::{ClusterMetadata, Refused};
use crate::{ClusterMap, NodeId};

/// The planned stops that are in progress.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Stops {
    /// The nodes that have announced a stop, and have neither been marked down nor restarted since.
    pub nodes: BTreeSet<NodeId>,
    /// The Raft voters at the latest announcement.
    voters: BTreeSet<NodeId>,
}

impl Stops {
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }
}

impl ClusterMap {
    /// Whether a node has announced a stop.
    pub fn is_stopping(&self, node: NodeId) -> bool {
        self.stops.nodes.contains(&node)
    }

    /// Whether a node is neither down nor stopping.
    pub fn stays(&self, node: NodeId) -> bool {
        self.is_live(node) && !self.is_stopping(node)
    }

    /// Whether the stops in progress leave no quorum. A handover is then useless.
    pub fn is_losing_quorum(&self) -> bool {
        let voters = &self.stops.voters;
        !voters.is_empty() && 2 * voters.iter().filter(|node| self.stays(**node)).count() <= voters.len()
    }

    /// Whether these nodes may become the only candidates of a partition. At least one of the nodes must continue to
    /// serve the partition. Otherwise, after a restart of the former candidates, the partition would wait for the
    /// stopped nodes.
    pub fn may_rely_on(&self, nodes: &[NodeId]) -> bool {
        !self.is_losing_quorum() && !nodes.iter().all(|node| self.is_stopping(*node))
    }
}

impl ClusterMetadata {
    pub(super) fn note_stop(&mut self, node: NodeId, voters: &BTreeSet<NodeId>) -> Result<(), Refused> {
        if !self.map.is_live(node) {
            return Err(Refused::NotThere(node));
        }
        self.map.stops.nodes.insert(node);
        self.map.stops.voters.clone_from(voters);
        Ok(())
    }

    /// Forgets the stops of the nodes that are down or removed.
    pub(super) fn forget_ended_stops(&mut self) {
        let mut stops = std::mem::take(&mut self.map.stops);
        stops.nodes.retain(|node| self.map.is_live(*node));
        if !stops.is_empty() {
            self.map.stops = stops;
        }
    }
}

#[cfg(test)]
mod model;
