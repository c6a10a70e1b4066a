//! The nodes' reports of their memory limits and partition sizes, and the partitions that fit on each node.

use std::collections::BTreeMap;
use std::sync::Arc;

use hypercache_base::memory_policy;
use hypercache_base::memory_policy::Fill;
pub use hypercache_config::{PartitionSample as Sample, PartitionSize as Size};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::life_cycle::{Condition, Phase};
use crate::map::PartitionId;
use crate::{ClusterMap, NodeId};

/// A node's limits in bytes. `None` is no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// `cache.max_memory`.
    pub max_memory: Option<u64>,
    /// `node.memory_limit`.
    pub process: Option<u64>,
    /// The data size that memory pressure evicts down to.
    pub pressure_target: Option<u64>,
    /// The data size at which memory pressure refuses writes.
    pub pressure_ceiling: Option<u64>,
}

impl Limits {
    /// The data size at which the process's memory use reaches `fill`.
    pub fn data_at(&self, fill: Fill) -> u64 {
        self.process.map_or(u64::MAX, |limit| fill.data_within(limit))
    }

    /// The data that the process can hold now, whatever `max_memory` is.
    pub fn process_capacity(&self) -> u64 {
        self.data_at(Fill::CAPACITY).min(self.pressure_target.unwrap_or(u64::MAX))
    }

    /// The data that the node may hold now; `u64::MAX` without a limit.
    pub fn capacity(&self) -> u64 {
        self.process_capacity().min(self.max_memory.unwrap_or(u64::MAX))
    }

    /// As `capacity`, without memory pressure.
    pub fn configured_capacity(&self) -> u64 {
        Self { pressure_target: None, ..*self }.capacity()
    }

    /// The data size up to which an already assigned replica gets a full sync. It ignores `max_memory`, so lowering
    /// that setting loses no replica.
    pub fn sync_capacity(&self) -> u64 {
        self.process_capacity().saturating_add(memory_policy::CAPACITY_EXCESS.of(self.process_capacity()))
    }
}

/// A node's periodic report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The version of the node's map. A report from before a restart has an older version.
    pub map_version: u64,
    pub limits: Limits,
    /// The partitions of which it has keys, in ascending order.
    pub partitions: Vec<(PartitionId, Size)>,
    /// The state of its disk and its replicas.
    pub condition: Condition,
    /// The bytes of full syncs and spooled writes that it has received since all its replicas were last in sync.
    pub received_bytes: u64,
    /// The partitions that it leads and can evict from, in ascending order.
    pub samples: Vec<(PartitionId, Sample)>,
}

impl Report {
    /// The size of a partition on that node.
    pub fn size(&self, id: PartitionId) -> Size {
        let found = self.partitions.binary_search_by_key(&id, |(id, _)| *id);
        found.map(|at| self.partitions[at].1).unwrap_or_default()
    }
}

/// The latest report of each node.
#[derive(Debug, Clone, Default)]
pub struct Reports(pub BTreeMap<NodeId, Arc<Report>>);

/// The partitions that the map assigns to a node and that it can hold.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Admitted {
    /// The partitions for which the node is in sync, and the other partitions that fit beside them, in ascending order.
    pub partitions: Vec<PartitionId>,
    /// The size of `partitions`, including evictable keys.
    pub bytes: u64,
    /// The memory that the node lacks for its remaining assigned partitions.
    pub missing_bytes: u64,
}

impl Reports {
    /// A node's limits. A node that has not reported counts as unlimited.
    pub fn limits(&self, node: NodeId) -> Limits {
        self.0.get(&node).map(|report| report.limits).unwrap_or_default()
    }

    /// The state of a node's replica of a partition.
    pub fn phase(&self, map: &ClusterMap, id: PartitionId, node: NodeId) -> Phase {
        let healthy = Condition::default();
        Phase::of(map, id, node, self.0.get(&node).map_or(&healthy, |report| &report.condition))
    }

    /// The size of a partition on its leader, or else the largest that was reported.
    pub fn size(&self, map: &ClusterMap, id: PartitionId) -> Size {
        let of_leader = map.get(id).and_then(|partition| self.0.get(&partition.leader?));
        let largest = || self.0.values().map(|report| report.size(id)).max_by_key(|size| size.bytes);
        of_leader.map(|report| report.size(id)).or_else(largest).unwrap_or_default()
    }

    /// A sample of the keys that a partition's leader can evict; empty while the leader is down.
    pub fn sample(&self, map: &ClusterMap, id: PartitionId) -> Sample {
        let leader = map.get(id).and_then(|partition| partition.leader).filter(|node| map.is_live(*node));
        let Some(report) = leader.and_then(|node| self.0.get(&node)) else { return Sample::default() };
        let found = report.samples.binary_search_by_key(&id, |(id, _)| *id);
        found.map(|at| report.samples[at].1.clone()).unwrap_or_default()
    }

    /// Which of its partitions a node can hold. All leaders choose in the same order, so concurrent full syncs fit
    /// together.
    pub fn admitted(&self, map: &ClusterMap, node: NodeId) -> Admitted {
        let mut assigned: Vec<_> =
            map.assigned_to(node).map(|(id, partition)| (!partition.is_current(node), id)).collect();
        assigned.sort_unstable();
        let (limit, mut admitted, mut fixed, mut deferred) =
            (self.limits(node).sync_capacity(), Admitted::default(), 0, 0);
        for (is_pending, id) in assigned {
            let size = self.size(map, id);
            if is_pending && size.fixed() > limit.saturating_sub(fixed) {
                deferred += size.fixed();
                continue;
            }
            fixed += size.fixed();
            admitted.bytes += size.bytes;
            admitted.partitions.push(id);
        }
        if deferred > 0 {
            admitted.missing_bytes = fixed + deferred - limit;
        }
        admitted.partitions.sort_unstable();
        admitted
    }
}

/// The reports that this node has received.
#[derive(Debug, Default)]
pub struct Inbox(Mutex<Option<Reports>>);

impl Inbox {
    /// Declares that this node stores data, so that placement waits for reports.
    pub fn open(&self) {
        self.0.lock().get_or_insert_default();
    }

    pub fn insert(&self, node: NodeId, report: Arc<Report>) {
        self.0.lock().get_or_insert_default().0.insert(node, report);
    }

    /// The reports of the members; none before `open`.
    pub fn read(&self, map: &ClusterMap) -> Option<Reports> {
        let mut reports = self.0.lock().clone()?;
        reports.0.retain(|node, _| map.members.contains_key(node));
        Some(reports)
    }
}
