//! Tells a cluster from the clusters that were started from copies of its data directories.

use serde::{Deserialize, Serialize};

/// The number of forks that a lineage remembers.
const FORKS_MAX: usize = 16;

/// The forks in a cluster's history. A cluster forks when it starts with every live member at a new address, because
/// the original may still run at the old ones.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Lineage {
    /// Their random IDs, the oldest first.
    forks: Vec<u64>,
    /// A fork that takes effect with the next admission. A restarted node cannot tell which entries of its Raft log are
    /// committed, but an admission is proposed only after the fork has been.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pending: Option<u64>,
}

impl Lineage {
    /// The ID of the last fork, or 0.
    pub fn id(&self) -> u64 {
        self.forks.last().copied().unwrap_or(0)
    }

    /// Whether this lineage has forked from `other`, directly or not.
    pub fn descends_from(&self, other: &Self) -> bool {
        self.id() != other.id() && (other.forks.is_empty() || self.forks.contains(&other.id()))
    }

    pub fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    pub fn begin_fork(&mut self, id: u64) {
        self.pending.get_or_insert(id);
    }

    pub fn finish_fork(&mut self) {
        self.forks.extend(self.pending.take());
        if self.forks.len() > FORKS_MAX {
            self.forks.remove(0);
        }
    }
}
