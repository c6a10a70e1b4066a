//! Chooses the leader of a partition when no in-sync replica has stayed up.
//!
//! A restarted node may have lost data, so being in the in-sync set no longer proves anything. Each node reports what
//! it holds instead, and the highest position wins. That is safe as soon as one *candidate*, a node without which no
//! write was acknowledged, proves that it lost nothing. Kafka's eligible leader replicas (KIP-966) work in the same
//! way.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use hypercache_base::named_enum;
use serde::{Deserialize, Serialize};

use crate::map::Partition;
use crate::{ClusterMap, NodeId};

/// The number of elections that a partition remembers for replicas that return late.
pub(crate) const ELECTIONS_MAX: usize = 4;

named_enum! {
    /// What a node can prove about its replica, from the least to the most.
    /// The order of the variants gives their codes in the WAL.
    #[derive(Default, PartialOrd, Ord, Hash, Serialize, Deserialize)]
    pub enum Integrity as word {
        /// The data directory was empty, or a full sync is unfinished.
        #[default]
        Missing = "missing",
        /// Data is missing from the middle or the end, by an unknown amount.
        Damaged = "damaged",
        /// The files are intact, but they are an older copy, or a copy of unknown age.
        Restored = "restored",
        /// The files are intact, but writes that the persistence settings had not yet synced may be gone.
        Unsynced = "unsynced",
        /// The node has every write that it acknowledged.
        Complete = "complete",
    }
}

/// A replica's position. A higher rank includes every acknowledged write of a lower one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Rank {
    /// The generation of the leader that wrote the last entry; 0 if the generation is unknown.
    pub generation: u32,
    /// The number of that entry.
    pub index: u64,
}

/// What a node holds of one partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Report {
    pub rank: Rank,
    pub integrity: Integrity,
    /// The number of the replica's keys in all stores.
    pub keys: u64,
    /// None of the partition's stores is persistent.
    pub volatile: bool,
    /// The node was started with `--recover-to`.
    pub rewound: bool,
}

impl Report {
    /// Whether the replica has keys without a position, as left by a release that records no positions.
    pub fn is_unranked(&self) -> bool {
        self.keys > 0 && self.rank.generation == 0 && self.integrity > Integrity::Missing
    }
}

named_enum! {
    /// Why an election was allowed, and therefore what it may have lost.
    #[derive(Serialize, Deserialize)]
    pub enum Outcome as word {
        /// A candidate proved that it lost nothing.
        Complete = "complete",
        /// Every candidate reported; at most the writes that were not yet synced are lost.
        Unsynced = "unsynced",
        /// Every replica was restored from a copy.
        Restored = "restored",
        /// The operator asked for an earlier point in time.
        Rewound = "rewound",
        /// The stores are not persistent.
        Volatile = "volatile",
        /// The operator accepted the loss.
        Accepted = "accepted",
    }
}

/// A leader that was chosen from reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Election {
    /// The generation that the election began.
    pub generation: u32,
    /// The new leader's position.
    pub rank: Rank,
    pub outcome: Outcome,
}

/// The recovery state of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Recovery {
    /// Members of the in-sync set that have restarted since a leader last checked them.
    pub restarted: BTreeSet<NodeId>,
    /// Nodes that left the in-sync set when it became too small to acknowledge writes, so they have missed none.
    pub eligible: BTreeSet<NodeId>,
    /// What the nodes that are up hold, while there is no leader.
    pub reports: BTreeMap<NodeId, Report>,
    /// The next election may lose data.
    pub accepts_loss: bool,
    /// The latest elections, oldest first.
    pub elections: Vec<Election>,
}

impl Recovery {
    /// Whether there is nothing to store.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a replica may hold acknowledged writes that an elected leader lacked.
    pub fn has_passed_over(&self, replica: &Report) -> bool {
        let is_unknown = replica.is_unranked() || replica.integrity == Integrity::Damaged;
        let passed_over = |election: &Election| {
            replica.rank.generation < election.generation && (is_unknown || replica.rank > election.rank)
        };
        let may_be_forgotten = self.elections.len() >= ELECTIONS_MAX
            && (1..self.elections[0].generation).contains(&replica.rank.generation);
        may_be_forgotten || self.elections.iter().any(passed_over)
    }
}

/// What the reports of a partition without a leader allow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// This node leads.
    Elect(NodeId, Outcome),
    /// These nodes are up and will report shortly.
    Pending(Vec<NodeId>),
    /// These nodes are down, and may have writes that the others lack.
    Absent(Vec<NodeId>),
    /// Every replica has reported, and the candidates may have lost any amount of data.
    Lost,
}

impl Partition {
    /// The nodes that took part in every acknowledged write: the in-sync set and the eligible nodes.
    pub fn candidates(&self) -> BTreeSet<NodeId> {
        self.in_sync.iter().chain(&self.recovery.eligible).copied().collect()
    }

    /// Decides whether a partition without a leader can have one.
    pub fn verdict(&self, map: &ClusterMap) -> Verdict {
        let Recovery { reports, accepts_loss, .. } = &self.recovery;
        let candidates = self.candidates();
        let reported = || candidates.iter().filter_map(|node| reports.get(node));
        let is_rewound = reported().any(|report| report.rewound);
        // After a rewind or an accepted loss, the best data may be on a node that is no longer a replica.
        let asked: BTreeSet<NodeId> = if is_rewound || *accepts_loss {
            map.members.keys().copied().collect()
        } else {
            candidates.iter().chain(&self.replicas).copied().collect()
        };
        let silent = |nodes: &BTreeSet<NodeId>| -> Vec<NodeId> {
            nodes.iter().copied().filter(|node| !reports.contains_key(node)).collect()
        };
        let pending: Vec<NodeId> = silent(&asked).into_iter().filter(|node| map.is_live(*node)).collect();
        if !pending.is_empty() {
            return Verdict::Pending(pending);
        }
        let absent = silent(if is_rewound { &asked } else { &candidates });
        let best = reported().map(|report| report.integrity).max();
        let is_volatile = !reports.is_empty() && reports.values().all(|report| report.volatile);
        // One restored replica among running replicas may be a mistake. If all are restored, the cluster was restored.
        let is_restored = |node: &NodeId| match reports.get(node).map(|report| report.integrity) {
            Some(Integrity::Restored) => true,
            Some(Integrity::Missing) => !candidates.contains(node),
            _ => false,
        };
        let outcome = match () {
            () if best == Some(Integrity::Complete) => Outcome::Complete,
            () if is_volatile && (absent.is_empty() || *accepts_loss) => Outcome::Volatile,
            () if *accepts_loss => Outcome::Accepted,
            () if !absent.is_empty() => return Verdict::Absent(absent),
            () if is_rewound => Outcome::Rewound,
            () if best == Some(Integrity::Unsynced) => Outcome::Unsynced,
            () if best.is_some() && asked.iter().all(is_restored) => Outcome::Restored,
            () if !silent(&asked).is_empty() => return Verdict::Absent(silent(&asked)),
            () => return Verdict::Lost,
        };
        self.furthest(map, &candidates, outcome)
            .map_or(Verdict::Absent(absent), |node| Verdict::Elect(node, outcome))
    }

    /// The node that reported the most data.
    fn furthest(&self, map: &ClusterMap, candidates: &BTreeSet<NodeId>, outcome: Outcome) -> Option<NodeId> {
        let reports = &self.recovery.reports;
        let takes_any = matches!(outcome, Outcome::Accepted | Outcome::Rewound | Outcome::Volatile);
        // A damaged replica can have a high position and gaps before it.
        let is_usable = |report: &Report| takes_any || report.integrity != Integrity::Damaged;
        let has_ranks = !reports.values().any(|report| is_usable(report) && report.is_unranked());
        let merit = |(node, report): &(&NodeId, &Report)| {
            let proof = candidates.contains(node).then_some(report.integrity);
            let preference = self.replicas.iter().position(|replica| replica == *node).unwrap_or(usize::MAX);
            let lead = if has_ranks {
                (report.rank, 0)
            } else {
                (Rank::default(), u64::from(takes_any) * report.keys)
            };
            (is_usable(report), lead, proof, report.keys, !map.skewed.contains(node), Reverse(preference))
        };
        reports.iter().max_by_key(merit).map(|(node, _)| *node)
    }

    /// Why a partition has no leader, for the operator. None if it has one, or is about to.
    pub fn unavailable_because(&self, map: &ClusterMap) -> Option<String> {
        if self.leader.is_some() {
            return None;
        }
        let held = |(node, report): (&NodeId, &Report)| {
            let is_holder =
                self.replicas.contains(node) || self.candidates().contains(node) || report.keys > 0;
            let state =
                if self.candidates().contains(node) { report.integrity.word() } else { "out of sync" };
            is_holder.then(|| format!("; {} has {} keys ({state})", map.name_of(*node), report.keys))
        };
        let held: String = self.recovery.reports.iter().filter_map(held).collect();
        match self.verdict(map) {
            Verdict::Elect(..) | Verdict::Pending(_) => None,
            Verdict::Absent(nodes) => {
                let names: Vec<_> = nodes.iter().map(|node| map.name_of(*node)).collect();
                let is_rewound = self.recovery.reports.values().any(|report| report.rewound);
                let flag = if is_rewound { "; each node needs the same --recover-to" } else { "" };
                Some(format!(
                    "waiting for {}, which may have acknowledged writes that no other node has{held}{flag}",
                    names.join(", ")
                ))
            }
            Verdict::Lost => Some(format!("no in-sync replica can prove that it has kept its data{held}")),
        }
    }
}

#[cfg(test)]
mod tests;
