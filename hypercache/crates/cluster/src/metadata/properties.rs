//! Property test: after any sequence of changes, every node that may lead has all acknowledged writes. It covers the
//! present rules, and those of `old_entries`.

use std::collections::{BTreeMap, BTreeSet};

use hypercache_config as config;
use proptest::prelude::*;

use super::*;
use crate::features;
use crate::fixture::member;
use crate::map::{Partition, PartitionId};
use crate::recovery::{Integrity, Outcome, Rank, Report};

const NODES: u32 = 4;
const PARTITIONS: usize = 2;

type Writes = BTreeSet<u32>;

/// A cluster whose nodes are sets of writes.
struct World {
    metadata: ClusterMetadata,
    replica_count: u8,
    has: BTreeMap<(PartitionId, NodeId), Writes>,
    acknowledged: BTreeMap<PartitionId, Writes>,
    /// Replicas that were emptied, and have not been synced since.
    wiped: BTreeSet<(PartitionId, NodeId)>,
    /// The leaders' pending proposals.
    asked: Vec<(PartitionId, u32, Change)>,
    count: u32,
}

impl World {
    fn new(replica_count: u8, feature_level: features::Level) -> Self {
        let replicas = |first: usize| {
            (0..usize::from(replica_count)).map(|at| NodeId((first + at) as u32 % NODES + 1)).collect()
        };
        let mut rules = config::Store::named("default".to_owned());
        rules.replication_factor = replica_count;
        let mut world = Self {
            metadata: ClusterMetadata { feature_level, ..ClusterMetadata::default() },
            wiped: BTreeSet::new(),
            replica_count,
            has: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            asked: Vec::new(),
            count: 0,
        };
        let formed = world.apply(Change::Form {
            members: (1..=NODES).map(|node| member(node, 1)).collect(),
            placements: [(
                config::PlacementGroup::sharded(replica_count),
                (0..PARTITIONS).map(replicas).collect(),
            )]
            .into(),
            common: FoundingConfig { partitions: PARTITIONS, stores: vec![Rules::of(&rules)] },
        });
        assert!(formed);
        world
    }

    fn apply(&mut self, change: Change) -> bool {
        self.count += 1;
        self.metadata.apply(&Proposal { token: self.count.into(), change }).is_ok()
    }

    fn partition(&self, id: PartitionId) -> Partition {
        self.metadata.map.get(id).unwrap().clone()
    }

    fn ids(&self) -> Vec<PartitionId> {
        self.metadata.map.partitions().map(|(id, _)| id).collect()
    }

    fn of(&mut self, id: PartitionId, node: NodeId) -> &mut Writes {
        self.has.entry((id, node)).or_default()
    }

    /// Each leader writes, and acknowledges if the write reached its in-sync set and all sets that it has proposed.
    fn write(&mut self) {
        for id in self.ids() {
            let partition = self.partition(id);
            let is_short = self.metadata.recovers_from_reports() && id.is_short(partition.in_sync.len());
            let Some(leader) = partition.leader.filter(|_| !is_short) else { continue };
            let asked = self
                .asked
                .iter()
                .filter(|(of, generation, _)| (*of, *generation) == (id, partition.generation));
            let asked = asked.filter_map(|(_, _, change)| match change {
                Change::InSync { in_sync, .. } => Some(in_sync.clone()),
                _ => None,
            });
            let needed: BTreeSet<NodeId> = asked.flatten().chain(partition.in_sync).collect();
            self.count += 1;
            let (write, before) = (self.count, self.of(id, leader).clone());
            let mut have_all = true;
            for node in needed {
                let is_live = self.metadata.map.is_live(node);
                let writes = self.of(id, node);
                // A replica that lacks a write accepts no more until it is synced.
                if is_live && writes.is_superset(&before) {
                    writes.insert(write);
                } else {
                    have_all = false;
                }
            }
            if have_all {
                self.acknowledged.entry(id).or_default().insert(write);
            }
        }
    }

    /// The leader syncs some replicas and proposes them as the in-sync set.
    fn ask_in_sync(&mut self, id: PartitionId, chosen: u8) {
        let (partition, seen) = (self.partition(id), self.metadata.map.version);
        let Some(leader) = partition.leader else { return };
        let all = self.of(id, leader).clone();
        let mut in_sync = vec![leader];
        for (at, node) in partition.replicas.iter().enumerate().filter(|(_, node)| **node != leader) {
            if chosen >> at & 1 == 1 && self.metadata.map.is_live(*node) {
                *self.of(id, *node) = all.clone();
                self.wiped.remove(&(id, *node));
                in_sync.push(*node);
            }
        }
        let generation = partition.generation;
        let change = Change::InSync { partition: id, generation, in_sync, seen };
        self.asked.push((id, generation, change));
    }

    /// Applies a membership change that may lose a node's data.
    fn lose(&mut self, gone: NodeId, change: Change, by: NodeId) {
        let had_last: Vec<PartitionId> =
            self.ids().into_iter().filter(|id| self.partition(*id).in_sync == [gone]).collect();
        if !self.apply(change) {
            return;
        }
        for id in self.ids() {
            self.of(id, gone).clear();
            self.of(id, by).clear();
            self.wiped.insert((id, by));
        }
        if self.metadata.recovers_from_reports() {
            // Only an election that admits a loss may go on without the data.
            return;
        }
        for id in had_last {
            let leader = self.partition(id).leader;
            let left = leader.map(|leader| self.of(id, leader).clone()).unwrap_or_default();
            self.acknowledged.insert(id, left);
        }
    }

    /// Reports what a node has of a partition.
    fn report(&mut self, id: PartitionId, node: NodeId) {
        let writes = self.of(id, node).clone();
        let rank = Rank {
            generation: 1,
            index: writes.intersection(self.acknowledged.entry(id).or_default()).count() as u64,
        };
        let integrity =
            if self.wiped.contains(&(id, node)) { Integrity::Missing } else { Integrity::Complete };
        let report = Report { rank, integrity, keys: writes.len() as u64, ..Report::default() };
        self.apply(Change::Report { node, reports: vec![(id, self.partition(id).generation, report)] });
    }

    /// After an election that admits a loss, the leader's data is all there is, and other replicas are set aside.
    fn note_losses(&mut self, before: &BTreeMap<PartitionId, u32>) {
        for id in self.ids() {
            let Partition { leader, recovery, .. } = self.partition(id);
            let is_new = recovery.elections.last().filter(|election| election.generation > before[&id]);
            let (Some(leader), Some(election)) = (leader, is_new) else { continue };
            self.wiped.remove(&(id, leader));
            if election.outcome == Outcome::Accepted {
                let left = self.of(id, leader).clone();
                self.acknowledged.entry(id).or_default().retain(|write| left.contains(write));
            }
        }
    }

    fn step(&mut self, (what, number, chosen): (u8, u8, u8)) {
        let members: Vec<NodeId> = self.metadata.map.members.keys().copied().collect();
        let node = members[usize::from(number) % members.len()];
        let ids = self.ids();
        let id = ids[usize::from(chosen) % ids.len()];
        let partition = self.partition(id);
        let generation = partition.generation;
        match what {
            0 => {
                let down = members.iter().enumerate().filter(|(at, _)| number >> at & 1 == 1);
                let nodes = down.map(|(_, node)| *node).collect();
                self.apply(Change::Down { nodes, term: 0 });
            }
            1 => drop(self.apply(Change::Stand { node, standing: MemberStatus::Up })),
            2 => drop(self.apply(Change::Returned { node, kept: true })),
            3 => self.lose(node, Change::Returned { node, kept: false }, node),
            4 | 5 => self.ask_in_sync(id, chosen),
            6..=8 if !self.asked.is_empty() => {
                let (.., change) = self.asked.remove(usize::from(number) % self.asked.len());
                self.apply(change);
            }
            16..=19 if self.metadata.recovers_from_reports() => {
                let reporting = members.iter().filter(|other| what > 16 || **other == node);
                reporting.for_each(|node| self.report(id, *node));
            }
            20 if self.metadata.recovers_from_reports() => {
                self.apply(Change::AcceptLoss { partitions: vec![(id, generation)] });
            }
            9 if partition.leader.is_some() => {
                // The leader does not serve while this is pending.
                let to = partition.in_sync[usize::from(number) % partition.in_sync.len()];
                self.apply(Change::HandOver { partition: id, generation, to });
            }
            10 => {
                let first = usize::from(number);
                let replicas =
                    (0..usize::from(self.replica_count)).map(|at| members[(first + at) % members.len()]);
                let replicas = replicas.collect();
                self.apply(Change::Place { partition: id, generation, replicas });
            }
            11 => {
                self.count += 1;
                let newcomer = NodeId(100 + self.count);
                let name = self.metadata.map.members[&node].name.clone();
                let change = Change::Admit(Member { name, ..member(newcomer.0, 1) });
                self.lose(node, change, newcomer);
            }
            12 if members.len() > usize::from(self.replica_count) => {
                self.lose(node, Change::Remove { node, force: number > 127 }, node);
            }
            _ => self.write(),
        }
    }

    fn check(&self, before: &BTreeMap<PartitionId, u32>) -> Result<(), TestCaseError> {
        for (id, partition) in self.metadata.map.partitions() {
            let Partition { leader, in_sync, generation, .. } = partition;
            prop_assert!(
                !in_sync.is_empty()
                    || partition.recovery.accepts_loss
                    || !partition.recovery.eligible.is_empty()
            );
            prop_assert!(before[&id] <= *generation);
            if let Some(leader) = leader {
                prop_assert!(partition.is_current(*leader) && self.metadata.map.is_live(*leader));
            }
            let nothing = Writes::new();
            let acknowledged = self.acknowledged.get(&id).unwrap_or(&nothing);
            for node in in_sync.iter().filter(|node| partition.is_current(**node)) {
                let has = self.has.get(&(id, *node)).unwrap_or(&nothing);
                prop_assert!(has.is_superset(acknowledged), "{id} at {node}: {has:?} of {acknowledged:?}");
            }
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn every_possible_leader_has_all_acknowledged_writes(
        replica_count in 1..4_u8,
        level in super::old_entries::RECOVERY - 1..=super::old_entries::RECOVERY,
        steps in prop::collection::vec((0..23_u8, any::<u8>(), any::<u8>()), 1..60),
    ) {
        let mut world = World::new(replica_count, level);
        for step in steps {
            let before = world.metadata.map.partitions().map(|(id, partition)| (id, partition.generation));
            let before = before.collect();
            world.step(step);
            world.note_losses(&before);
            world.check(&before)?;
        }
    }
}
