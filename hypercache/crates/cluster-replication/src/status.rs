//! The replicas' offsets, for `INFO`, `ROLE` and the metrics.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hypercache_cluster::NodeId;
use hypercache_config::PlacementGroup;
use hypercache_store::streams::Awaited;

use crate::Replication;
use crate::stream::Stream;

/// The state of a node that replicates partitions which this node leads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The number of entries that the replica has acknowledged, summed over all partitions.
    pub has: u64,
    /// The number of entries that the replica has not acknowledged yet.
    pub lacks: u64,
    /// The replica's longest time without progress on a partition where it is behind.
    pub late: Duration,
    /// Whether the replica is in sync for all of these partitions.
    pub is_in_sync: bool,
}

impl Replication {
    /// The status of each node that replicates a partition which this node leads.
    pub fn standing(&self) -> BTreeMap<NodeId, ReplicaStatus> {
        Self::standing_on(self.open_streams())
    }

    /// As `standing`, for the partitions of one group.
    pub fn standing_in(&self, group: PlacementGroup) -> BTreeMap<NodeId, ReplicaStatus> {
        Self::standing_on(self.open_streams().filter(|stream| stream.partition.group == group))
    }

    /// The entries of a group's partitions that this node has, as their leader or as a replica.
    pub fn offset_of(&self, group: PlacementGroup) -> u64 {
        let streams = self.streams().filter(|stream| stream.partition.group == group);
        streams.map(|stream| stream.state().backlog.last().index).sum()
    }

    fn standing_on<'a>(streams: impl Iterator<Item = &'a Stream>) -> BTreeMap<NodeId, ReplicaStatus> {
        let (mut nodes, now) = (BTreeMap::<NodeId, ReplicaStatus>::new(), Instant::now());
        for stream in streams {
            let (state, last) = (stream.state(), stream.last());
            for (node, follower) in &state.followers {
                let new = ReplicaStatus { is_in_sync: true, ..ReplicaStatus::default() };
                let sum = nodes.entry(*node).or_insert(new);
                sum.has += follower.has;
                sum.lacks += last.saturating_sub(follower.has);
                if follower.has < last {
                    sum.late = sum.late.max(now.saturating_duration_since(follower.since));
                }
                sum.is_in_sync &= follower.required;
            }
        }
        nodes
    }

    /// The total entries of the partitions that this node leads, and the size of their backlogs.
    pub fn entries(&self) -> (u64, usize) {
        let sum = |(entries, bytes), (last, held)| (entries + last, bytes + held);
        self.open_streams().map(|stream| (stream.last(), stream.state().backlog.bytes())).fold((0, 0), sum)
    }

    /// The last entry of each partition in `group` that this node leads. `None` if any such partition has no replicas.
    pub fn marks(&self, group: PlacementGroup) -> Option<Vec<Awaited>> {
        let led = self.streams().filter(|stream| stream.partition.group == group && stream.leads());
        led.map(|stream| {
            stream.is_open().then(|| Awaited {
                partition: stream.partition,
                term: stream.term(),
                index: stream.last(),
            })
        })
        .collect()
    }

    /// The number of replicas that have acknowledged a mark's entry, taking the minimum over all `marks`.
    pub fn reached(&self, marks: &[Awaited]) -> usize {
        let reached = marks.iter().map(|mark| {
            let Some(stream) = self.stream(mark.partition).filter(|stream| stream.term() == mark.term) else {
                return 0;
            };
            stream.state().followers.values().filter(|follower| follower.has >= mark.index).count()
        });
        reached.min().unwrap_or(0)
    }
}
