//! Moves partitions to their target nodes, a few at a time. The new replica is added first, and the old one is removed
//! once the new one is in sync.
//!
//! This module only plans. Each partition's leader copies the data to its replicas.

mod fit;

use std::collections::BTreeSet;

use hypercache_config::PlacementGroup;

use crate::capacity::Reports;
use crate::map::{MemberStatus, Partition};
use crate::metadata::Change;
use crate::ring::Ring;
use crate::{ClusterMap, NodeId};

/// The maximum number of partitions that move concurrently.
const MOVING_MAX: usize = 2;

/// The result of `next`.
#[derive(Debug)]
pub struct Plan {
    /// The changes to propose.
    pub changes: Vec<Change>,
    /// The memory that is missing to give every partition its replicas.
    pub missing_bytes: u64,
}

/// The next steps towards the target placement. `gone` are the nodes that have been down long enough to be replaced.
/// Without `reports`, memory is not considered.
pub fn next(map: &ClusterMap, gone: &BTreeSet<NodeId>, reports: Option<&Reports>) -> Plan {
    let (targets, missing_bytes) = targets(map, gone, reports);
    let has_reported = |node: &NodeId| reports.is_none_or(|reports| reports.0.contains_key(node));
    let (mut moving, mut changes) = (0, Vec::new());
    for ((group, partitions), targets) in map.placements.iter().zip(targets) {
        let replica_count = usize::from(group.factor());
        moving += partitions.iter().filter(|partition| partition.replicas.len() > replica_count).count();
        let of_group = map.partitions().filter(|(id, _)| id.group == *group);
        for ((id, partition), target) in of_group.zip(targets) {
            let Some(replicas) = step(partition, target, replica_count, moving < MOVING_MAX) else {
                continue;
            };
            let added = replicas.iter().find(|node| !partition.replicas.contains(node));
            if added.is_some_and(|node| !has_reported(node) || !partition.leader.iter().all(has_reported)) {
                continue;
            }
            moving +=
                usize::from(replicas.len() > replica_count && partition.replicas.len() <= replica_count);
            changes.push(Change::Place { partition: id, generation: partition.generation, replicas });
        }
    }
    Plan { changes, missing_bytes }
}

/// The memory that is missing to give every partition its replicas on the nodes that are up.
pub fn missing_bytes(map: &ClusterMap, reports: &Reports) -> u64 {
    targets(map, &map.down(), Some(reports)).1
}

/// The most memory that would be missing if one more node failed.
pub fn missing_bytes_after_failure(map: &ClusterMap, reports: &Reports) -> u64 {
    let without = |node: &NodeId| map.down().into_iter().chain([*node]).collect();
    map.members.keys().map(|node| targets(map, &without(node), Some(reports)).1).max().unwrap_or(0)
}

/// The number of partitions that differ from the target placement on the nodes that are up.
pub fn misplaced(map: &ClusterMap, reports: Option<&Reports>) -> usize {
    let of_group = |((group, partitions), targets): ((&PlacementGroup, &Vec<Partition>), Vec<_>)| {
        let is_misplaced = |(partition, target): &(&Partition, Vec<NodeId>)| {
            let preferred = partition.replicas.first().copied();
            let is_substituted = preferred.is_some_and(|node| map.skewed.contains(&node))
                && partition.leader.is_some_and(|leader| partition.replicas.contains(&leader));
            step(partition, target.clone(), group.factor().into(), true).is_some()
                || partition.leader != preferred && !is_substituted
        };
        partitions.iter().zip(targets).filter(is_misplaced).count()
    };
    let groups = map.placements.iter().zip(targets(map, &map.down(), reports).0);
    groups.filter(|((group, _), _)| !map.unused.contains(group)).map(of_group).sum()
}

/// The first placement of a group that the map does not have yet.
pub fn first(map: &ClusterMap, group: PlacementGroup, partitions: usize) -> Vec<Vec<NodeId>> {
    let ring = Ring::new(map.members.values().map(|member| (member.id, member.zone.clone())));
    let groups = sizes(map).chain([(group, group.partitions(partitions))]);
    ring.propose_groups(groups).remove(&group).unwrap_or_default()
}

/// The ring's proposal for each group of the map, in order, as far as it fits, and the memory that is missing for the
/// rest.
fn targets(map: &ClusterMap, gone: &BTreeSet<NodeId>, reports: Option<&Reports>) -> (fit::Targets, u64) {
    let mut targets = ring(map, gone).propose_groups(sizes(map)).into_values().collect();
    let Some(reports) = reports else { return (targets, 0) };
    let mut missing = fit::adjust(map, gone, reports, &mut targets);
    // A node that has restarted with less memory may no longer fit the replicas that it is already assigned.
    for node in map.members.keys().filter(|node| map.is_live(**node) && !gone.contains(node)) {
        missing.entry(*node).or_insert_with(|| reports.admitted(map, *node).missing_bytes);
    }
    (targets, missing.values().sum())
}

fn sizes(map: &ClusterMap) -> impl Iterator<Item = (PlacementGroup, usize)> {
    map.placements.iter().map(|(group, partitions)| (*group, partitions.len()))
}

/// The ring of the nodes that may hold partitions.
fn ring(map: &ClusterMap, gone: &BTreeSet<NodeId>) -> Ring {
    let stays = map.members.values().filter(|member| member.standing != MemberStatus::Draining);
    Ring::new(
        stays.filter(|member| !gone.contains(&member.id)).map(|member| (member.id, member.zone.clone())),
    )
}

/// The partition's next replica list, or none if it stays unchanged.
fn step(
    partition: &Partition,
    mut target: Vec<NodeId>,
    replica_count: usize,
    may_begin: bool,
) -> Option<Vec<NodeId>> {
    // A new replica needs a leader to sync from.
    partition.leader?;
    // With too few nodes, some current replicas stay.
    for replica in &partition.replicas {
        if target.len() < replica_count && !target.contains(replica) {
            target.push(*replica);
        }
    }
    if target.is_empty() || partition.replicas == target {
        return None;
    }
    let Partition { replicas, in_sync, .. } = partition;
    if replicas.len() <= replica_count {
        return match target.iter().find(|node| !replicas.contains(node)) {
            Some(new) if may_begin => Some(replicas.iter().copied().chain([*new]).collect()),
            Some(_) => None,
            // Only the order differs.
            None => Some(target),
        };
    }
    // There is a surplus replica. Remove one that is out of sync, or one without which all others are in sync.
    let others_have_all =
        |leaving: &NodeId| replicas.iter().all(|node| node == leaving || partition.is_current(*node));
    let may_go =
        |node: &&NodeId| !target.contains(node) && (!in_sync.contains(node) || others_have_all(node));
    let leaves = replicas.iter().find(may_go)?;
    Some(replicas.iter().copied().filter(|node| node != leaves).collect())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::capacity::{Limits, Report, Size};
    use crate::fixture::member;
    use crate::metadata::{ClusterMetadata, Proposal};
    use crate::stores::FoundingConfig;

    struct Cluster {
        metadata: ClusterMetadata,
        token: u64,
        reports: Option<Reports>,
    }

    impl Cluster {
        fn new(nodes: u32, replica_count: u8) -> Self {
            let mut cluster = Self { metadata: ClusterMetadata::default(), token: 0, reports: None };
            let ring = Ring::new((1..=nodes).map(|node| (NodeId(node), String::new())));
            cluster.apply(Change::Form {
                members: (1..=nodes).map(|node| member(node, 1)).collect(),
                placements: [(
                    PlacementGroup::sharded(replica_count),
                    ring.propose(16, replica_count.into()),
                )]
                .into(),
                common: FoundingConfig { partitions: 16, stores: Vec::new() },
            });
            cluster
        }

        fn apply(&mut self, change: Change) {
            self.token += 1;
            self.metadata.apply(&Proposal { token: self.token, change }).unwrap();
        }

        /// Simulates the leaders and the planner until nothing changes. Returns the number of placement changes.
        fn settle(&mut self, gone: &BTreeSet<NodeId>) -> usize {
            let mut moves = 0;
            for _ in 0..1000 {
                let map = self.metadata.map.clone();
                let mut is_quiet = true;
                for (id, partition) in map.partitions() {
                    let Partition { leader: Some(leader), replicas, in_sync, generation, .. } = partition
                    else {
                        continue;
                    };
                    let live = replicas.iter().filter(|node| map.is_live(**node) || *node == leader);
                    let mut wanted: Vec<NodeId> = live.copied().collect();
                    let is_led_by_first = wanted.first() == Some(leader);
                    if !wanted.contains(leader) {
                        wanted.push(*leader);
                    }
                    if wanted != *in_sync {
                        let (generation, seen) = (*generation, map.version);
                        self.apply(Change::InSync { partition: id, generation, in_sync: wanted, seen });
                        is_quiet = false;
                    } else if !is_led_by_first {
                        let (generation, to) = (*generation, wanted[0]);
                        self.apply(Change::HandOver { partition: id, generation, to });
                        is_quiet = false;
                    }
                }
                let changes = next(&self.metadata.map, gone, self.reports.as_ref()).changes;
                is_quiet &= changes.is_empty();
                moves += changes.len();
                changes.into_iter().for_each(|change| self.apply(change));
                let moving = self
                    .metadata
                    .map
                    .partitions()
                    .filter(|(id, partition)| partition.replicas.len() > usize::from(id.group.factor()));
                assert!(moving.count() <= MOVING_MAX);
                if is_quiet {
                    return moves;
                }
            }
            panic!(
                "placement does not converge: {:?}",
                next(&self.metadata.map, gone, self.reports.as_ref())
            );
        }

        /// Has the nodes report these capacities and partition sizes.
        fn report(&mut self, capacities: &[u64], sizes: &[u64], is_evictable: bool) {
            let sizes = sizes.iter().map(|&bytes| Size {
                bytes,
                evictable: bytes * u64::from(is_evictable),
                ..Size::default()
            });
            let partitions: Vec<_> = self.metadata.map.partitions().map(|(id, _)| id).zip(sizes).collect();
            let reports = capacities.iter().map(|capacity| {
                let limits = Limits { max_memory: Some(*capacity), ..Limits::default() };
                Arc::new(Report { limits, partitions: partitions.clone(), ..Report::default() })
            });
            self.reports = Some(Reports((1..).map(NodeId).zip(reports).collect()));
        }

        fn missing_bytes(&self) -> u64 {
            missing_bytes(&self.metadata.map, self.reports.as_ref().unwrap())
        }

        fn load(&self, node: u32) -> u64 {
            self.reports.as_ref().unwrap().admitted(&self.metadata.map, NodeId(node)).bytes
        }

        fn lose_first_node(&mut self) -> BTreeSet<NodeId> {
            self.apply(Change::Down { nodes: vec![NodeId(1)], term: 0 });
            let gone = BTreeSet::from([NodeId(1)]);
            self.settle(&gone);
            gone
        }

        fn holds(&self, node: u32) -> usize {
            let all = self.metadata.map.partitions();
            all.filter(|(_, partition)| partition.replicas.contains(&NodeId(node))).count()
        }
    }

    #[test]
    fn a_new_node_gets_its_share_and_a_drained_node_holds_nothing() {
        for replica_count in [1, 2, 3] {
            let mut cluster = Cluster::new(3, replica_count);
            cluster.settle(&BTreeSet::new());
            assert_eq!(cluster.settle(&BTreeSet::new()), 0, "the placement is stable");
            assert_eq!(misplaced(&cluster.metadata.map, None), 0);
            cluster.apply(Change::Admit(member(4, 1)));
            assert!(misplaced(&cluster.metadata.map, None) > 0);
            cluster.settle(&BTreeSet::new());
            let share = 16 * usize::from(replica_count) / 4;
            assert!(cluster.holds(4).abs_diff(share) <= 2, "{} of {share}", cluster.holds(4));
            cluster.apply(Change::Stand { node: NodeId(2), standing: MemberStatus::Draining });
            cluster.settle(&BTreeSet::new());
            assert_eq!((cluster.holds(2), misplaced(&cluster.metadata.map, None)), (0, 0));
            cluster.apply(Change::Remove { node: NodeId(2), force: false });
            assert_eq!(cluster.metadata.map.unserved(), 0);
        }
    }

    #[test]
    fn the_forecast_is_what_a_failure_leaves_missing_and_evictable_keys_always_fit() {
        let mut cluster = Cluster::new(3, 2);
        cluster.report(&[1400; 3], &[100; 16], false);
        cluster.settle(&BTreeSet::new());
        let forecast = missing_bytes_after_failure(&cluster.metadata.map, cluster.reports.as_ref().unwrap());
        assert_eq!((cluster.missing_bytes(), forecast), (0, 2 * (1600 - 1330)));
        let gone = cluster.lose_first_node();
        assert_eq!((cluster.holds(2), cluster.holds(3), cluster.missing_bytes()), (13, 13, forecast));
        cluster.report(&[1400; 3], &[100; 16], true);
        cluster.settle(&gone);
        assert_eq!((cluster.holds(2), cluster.holds(3), cluster.missing_bytes()), (16, 16, 0));
    }

    #[test]
    fn a_node_gets_no_replica_before_it_has_reported() {
        let mut cluster = Cluster::new(3, 2);
        cluster.report(&[5000; 3], &[100; 16], false);
        cluster.apply(Change::Admit(member(4, 1)));
        cluster.settle(&BTreeSet::new());
        assert_eq!(cluster.holds(4), 0);
        cluster.report(&[5000, 5000, 5000, 300], &[100; 16], false);
        cluster.settle(&BTreeSet::new());
        assert_eq!((cluster.holds(4), cluster.missing_bytes()), (2, 0));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn failover_overfills_no_node_and_heals_when_memory_is_free(
            capacities in prop::collection::vec(200..1200_u64, 4..7),
            sizes in prop::collection::vec(0..150_u64, 16),
            factor in 2..4_u8,
        ) {
            let nodes = capacities.len() as u32;
            let mut cluster = Cluster::new(nodes, factor);
            cluster.report(&capacities, &sizes, false);
            cluster.settle(&BTreeSet::new());
            let allowed: Vec<u64> = (1..).zip(&capacities).map(|(node, most)| cluster.load(node).max(*most)).collect();
            let gone = cluster.lose_first_node();
            prop_assert!((1..).zip(allowed).all(|(node, most)| cluster.load(node) <= most));
            prop_assert_eq!(cluster.missing_bytes() > 0, cluster.metadata.map.missing_replicas() > 0);
            cluster.report(&capacities, &[1; 16], false);
            cluster.settle(&gone);
            prop_assert_eq!((cluster.missing_bytes(), cluster.metadata.map.missing_replicas()), (0, 0));
        }
    }

    #[test]
    fn a_long_down_node_is_replaced_if_another_is_available() {
        let mut cluster = Cluster::new(4, 2);
        cluster.settle(&BTreeSet::new());
        cluster.apply(Change::Down { nodes: vec![NodeId(1)], term: 0 });
        cluster.settle(&BTreeSet::new());
        assert!(cluster.holds(1) > 0, "the node may return soon");
        cluster.settle(&BTreeSet::from([NodeId(1)]));
        assert_eq!((cluster.holds(1), cluster.metadata.map.missing_replicas()), (0, 0));
        // If every node is a replica, there is no replacement.
        let mut cluster = Cluster::new(2, 2);
        cluster.settle(&BTreeSet::new());
        cluster.apply(Change::Down { nodes: vec![NodeId(1)], term: 0 });
        cluster.settle(&BTreeSet::from([NodeId(1)]));
        assert_eq!(cluster.holds(1), 16);
    }
}
