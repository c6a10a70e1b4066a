//! Adjusts the ring's proposal so that no node gets a replica that does not fit in its memory.
//!
//! Only keys that cannot be evicted count. The leaders evict other keys as needed before the full sync starts.

use std::collections::{BTreeMap, BTreeSet};

use hypercache_base::memory_policy;

use crate::capacity::Reports;
use crate::map::{MemberStatus, Partition};
use crate::{ClusterMap, NodeId};

/// For each group and partition, the nodes that should hold it.
pub(super) type Targets = Vec<Vec<Vec<NodeId>>>;

/// Replaces or removes the targets that do not fit. Returns the memory that each node lacks for its removed targets.
pub(super) fn adjust(
    map: &ClusterMap,
    gone: &BTreeSet<NodeId>,
    reports: &Reports,
    targets: &mut Targets,
) -> BTreeMap<NodeId, u64> {
    let mut planner = Planner { map, gone, reports, loads: BTreeMap::new(), refused: BTreeMap::new() };
    let mut wanted = Vec::new();
    for ((id, partition), target) in map.partitions().zip(targets.iter_mut().flatten()) {
        let bytes = reports.size(map, id).fixed();
        for node in partition.replicas.iter().chain(&partition.in_sync).collect::<BTreeSet<_>>() {
            *planner.loads.entry(*node).or_default() += bytes;
        }
        wanted.push((partition, bytes, target));
    }
    // Restoring replicas comes before balancing, and the partition with the fewest remaining replicas comes first.
    wanted.sort_by_cached_key(|(partition, _, target)| {
        let remaining = partition.replicas.iter().filter(|node| planner.stays(**node)).count();
        (remaining >= target.len(), remaining)
    });
    for (partition, bytes, target) in wanted {
        planner.place(partition, bytes, target);
    }
    let missing = |(node, bytes): (&NodeId, &u64)| {
        (*node, (planner.load(*node) + bytes).saturating_sub(planner.limit(*node)))
    };
    planner.refused.iter().map(missing).collect()
}

struct Planner<'a> {
    map: &'a ClusterMap,
    gone: &'a BTreeSet<NodeId>,
    reports: &'a Reports,
    /// The bytes that each node holds or is planned to hold.
    loads: BTreeMap<NodeId, u64>,
    /// The bytes that the ring proposed for each node and that fit nowhere.
    refused: BTreeMap<NodeId, u64>,
}

impl Planner<'_> {
    fn stays(&self, node: NodeId) -> bool {
        !self.gone.contains(&node)
            && self.map.members.get(&node).is_some_and(|it| it.standing != MemberStatus::Draining)
    }

    fn load(&self, node: NodeId) -> u64 {
        self.loads.get(&node).copied().unwrap_or(0)
    }

    fn limit(&self, node: NodeId) -> u64 {
        memory_policy::PLACED.of(self.reports.limits(node).capacity())
    }

    fn free(&self, node: NodeId) -> u64 {
        self.limit(node).saturating_sub(self.load(node))
    }

    fn place(&mut self, partition: &Partition, bytes: u64, target: &mut Vec<NodeId>) {
        let is_new = |node: &NodeId| !partition.replicas.contains(node);
        let full: Vec<NodeId> =
            target.extract_if(.., |node| is_new(node) && self.free(*node) < bytes).collect();
        for node in full {
            match self.substitute(partition, bytes, target) {
                Some(other) => target.push(other),
                None => *self.refused.entry(node).or_default() += bytes,
            }
        }
        for node in target.iter().filter(|node| is_new(node)) {
            *self.loads.entry(*node).or_default() += bytes;
        }
    }

    /// Chooses a replacement for a target that does not fit: a node that already has the partition, or else the node
    /// with the most free memory, preferably in another zone.
    fn substitute(&self, partition: &Partition, bytes: u64, target: &[NodeId]) -> Option<NodeId> {
        let is_candidate = |node: &NodeId| self.stays(*node) && !target.contains(node);
        let zone = |node: &NodeId| self.map.members.get(node).map(|member| &member.zone);
        partition.replicas.iter().copied().find(is_candidate).or_else(|| {
            let others = self.map.members.keys().copied().filter(is_candidate);
            let fitting = others.filter(|node| self.map.is_live(*node) && self.free(*node) >= bytes);
            fitting
                .max_by_key(|node| (target.iter().all(|other| zone(other) != zone(node)), self.free(*node)))
        })
    }
}
