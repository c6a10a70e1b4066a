//! The states of this node's replicas; see `cluster::life_cycle`.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::time::{Duration, Instant};

use hypercache_cluster::ClusterMap;
use hypercache_cluster::life_cycle::{Condition, Phase};
use hypercache_config::PlacementGroup;
use hypercache_store::streams::Partition;

use crate::Replication;
use crate::stream::Stream;

/// How long a starting node waits for the election of its partitions' leaders, before it takes them for an outage.
const ELECTION_WAIT: Duration = Duration::from_secs(3);

impl Replication {
    /// What this node knows about its replicas of these partitions.
    pub(super) fn condition<'s>(&self, streams: impl Iterator<Item = &'s Stream>) -> Condition {
        let storage = &self.deps.durability;
        let mut condition = Condition {
            is_loading: !self.has_begun.load(Acquire),
            disk_error: storage.disk_error(),
            ..Condition::default()
        };
        for stream in streams {
            let partition = stream.partition;
            if stream.is_syncing() {
                condition.syncing.push(partition);
            }
            if condition.disk_error.is_none() {
                continue;
            }
            if !self.can_persist(partition) {
                condition.failing.push(partition);
            } else if storage.is_stalled()
                && self.stores_of(partition).any(|store| store.wal_policy().is_some())
            {
                condition.stalled.push(partition);
            }
        }
        condition
    }

    /// Whether this node's disk can meet the persistence settings of every store in a partition. If not, its replica is
    /// `Phase::Failing`.
    pub(super) fn can_persist(&self, partition: Partition) -> bool {
        let storage = &self.deps.durability;
        !storage.is_failing() || self.stores_of(partition).all(|store| storage.can_persist(store))
    }

    /// Whether this node leads a partition of a group.
    pub fn leads_any_of(&self, group: PlacementGroup) -> bool {
        self.streams().any(|stream| stream.leads() && stream.partition.group == group)
    }

    /// The state of this node's replica of a partition.
    pub(super) fn phase(&self, map: &ClusterMap, partition: Partition) -> Phase {
        let condition = self.condition(self.stream(partition).into_iter());
        self.view().me().map_or(Phase::Loading, |me| Phase::of(map, partition, me, &condition))
    }

    /// The states of the replicas that the map assigns to this node.
    pub fn phases(&self, map: &ClusterMap) -> Vec<Phase> {
        let (Some(me), condition) = (self.view().me(), self.condition(self.streams())) else {
            return Vec::new();
        };
        map.assigned_to(me).map(|(id, _)| Phase::of(map, id, me, &condition)).collect()
    }

    /// Whether this node's replicas have been in sync since it started, so that another node may be stopped.
    ///
    /// A partition that does not fit does not count. Nor does one that stays without a leader, so that the node is ready
    /// during a partial outage.
    pub fn has_caught_up(&self) -> bool {
        if self.was_in_sync.load(Relaxed) {
            return true;
        }
        let (view, map) = (self.view(), self.view().map());
        let Some(me) = view.me().filter(|_| self.has_begun.load(Acquire)) else { return false };
        let admitted = view.reports.read(&map).unwrap_or_default().admitted(&map, me).partitions;
        let condition = self.condition(self.streams());
        let behind: BTreeSet<_> =
            admitted.iter().filter(|id| !Phase::of(&map, **id, me, &condition).is_in_sync()).collect();
        let mut since = self.leaderless_since.lock();
        let is_leaderless =
            |id: &&Partition| map.get(**id).is_none_or(|partition| partition.leader.is_none());
        let awaits_leaders = !behind.is_empty() && behind.iter().all(is_leaderless);
        *since = awaits_leaders.then(|| since.unwrap_or_else(Instant::now));
        let has_caught_up = behind.is_empty() || since.is_some_and(|since| since.elapsed() >= ELECTION_WAIT);
        self.was_in_sync.fetch_or(has_caught_up && !admitted.is_empty(), Relaxed);
        has_caught_up
    }

    /// The disk space of the spools, and the number of partitions whose writers are being slowed down.
    pub fn catch_up_costs(&self) -> (u64, usize) {
        let is_throttled =
            |stream: &&Stream| stream.state().retention.as_ref().is_some_and(|it| it.ceiling.is_some());
        (self.spool_space.bytes(), self.open_streams().filter(is_throttled).count())
    }
}
