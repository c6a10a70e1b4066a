//! The number of each member's last start, by which a data directory from an earlier run is recognized.

use serde::{Deserialize, Serialize};

use crate::NodeId;
use crate::map::PartitionId;
use crate::metadata::{Change, ClusterMetadata, Refused};
use crate::progress::{Loaded, Progress};

/// A member's last start.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    number: u64,
    is_rolled_back: bool,
    /// The partitions that have had no leader since an earlier run, each with the node's progress at the end of that
    /// run. The node has acknowledged no write to these partitions since. Files that reach this progress therefore
    /// still count, even if the node has started with outdated files in between.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    waiting: Vec<(PartitionId, Progress)>,
}

/// The result of comparing a node's data with what the cluster has recorded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Comparison {
    /// The data was rolled back to an older state.
    pub is_rolled_back: bool,
    /// The partitions for which the data is recent enough despite a rollback.
    pub unaffected: Vec<PartitionId>,
    /// The number of this start. It must be persisted after the comparison's result, and before `change` is proposed.
    pub number: u64,
    pub change: Change,
}

impl ClusterMetadata {
    /// The number of a member's last start; 0 if none was recorded.
    pub fn last_start(&self, node: NodeId) -> u64 {
        self.starts.get(&node).map_or(0, |start| start.number)
    }

    /// Whether any member's last start was from rolled-back data. That member's vote may have elected a Raft leader
    /// that lacks entries.
    pub fn has_rolled_back_member(&self) -> bool {
        self.starts.values().any(|start| start.is_rolled_back)
    }

    /// Compares the data that a node has loaded with its last start, and with the progress that the voters have
    /// recorded.
    pub fn compare_start(&self, node: NodeId, loaded: Loaded, witnessed: Progress) -> Comparison {
        let previous = witnessed.max(Progress { start: self.last_start(node), ..Progress::default() });
        let waiting = self.starts.get(&node).into_iter().flat_map(|start| &start.waiting);
        let number = previous.start.max(loaded.start) + 1;
        let is_rolled_back = loaded.lacks(previous);
        Comparison {
            is_rolled_back,
            unaffected: waiting.filter(|(_, end)| !loaded.lacks(*end)).map(|(id, _)| *id).collect(),
            number,
            change: Change::Started { node, number, previous, is_rolled_back },
        }
    }

    pub(super) fn note_start(
        &mut self,
        node: NodeId,
        number: u64,
        previous: Progress,
        is_rolled_back: bool,
    ) -> Result<(), Refused> {
        self.member(node)?;
        let start = self.starts.entry(node).or_default();
        (start.number, start.is_rolled_back) = (start.number.max(number), is_rolled_back);
        for (id, partition) in self.map.partitions() {
            let is_waiting = partition.leader.is_none() && partition.candidates().contains(&node);
            if is_waiting && start.waiting.iter().all(|(known, _)| *known != id) {
                start.waiting.push((id, previous));
            }
        }
        Ok(())
    }

    /// Forgets the starts of former members, and the partitions that have a leader again.
    pub(super) fn prune_starts(&mut self) {
        self.starts.retain(|node, _| self.map.members.contains_key(node));
        for start in self.starts.values_mut() {
            start.waiting.retain(|(id, _)| self.map.get(*id).is_some_and(|it| it.leader.is_none()));
        }
    }
}
