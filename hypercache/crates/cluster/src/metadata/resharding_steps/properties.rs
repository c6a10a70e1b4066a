//! Random sequences of resharding steps, failures and store changes, against a model of the keys.

use std::collections::{BTreeMap, BTreeSet};

use hypercache_config as config;
use hypercache_config::PlacementGroup;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::fixture::member;
use crate::metadata::resharding::{Generations, Progress, Stage, partition_of};
use crate::metadata::{Change, ClusterMetadata, Proposal, Refused};
use crate::stores::{FoundingConfig, Rules};
use crate::{NodeId, features, placement};

const RANGES: u16 = 2;

struct World {
    metadata: ClusterMetadata,
    random: StdRng,
    /// The last write in each slot range of each store ID.
    data: BTreeMap<(u64, u16), u64>,
    /// The last acknowledged write in each slot range of each index.
    expected: BTreeMap<(usize, u16), u64>,
    /// Reports that are delayed in the network.
    in_flight: Vec<Change>,
    switches: usize,
}

impl World {
    fn new(seed: u64) -> Self {
        let rules = |name: &str| Rules::of(&config::Store::named(name.to_owned()));
        let mut world = Self {
            metadata: ClusterMetadata::default(),
            random: StdRng::seed_from_u64(seed),
            data: BTreeMap::new(),
            expected: BTreeMap::new(),
            in_flight: Vec::new(),
            switches: 0,
        };
        world.apply(Change::Found {
            settings: BTreeMap::new(),
            members: (1..=3).map(|id| member(id, 1)).collect(),
            placements: [(PlacementGroup::sharded(1), vec![vec![NodeId(1)], vec![NodeId(2)]])].into(),
            common: FoundingConfig {
                partitions: RANGES.into(),
                stores: vec![rules("default"), rules("pages")],
            },
            stores: BTreeMap::new(),
            search_indexes: BTreeMap::new(),
            level: features::LOWEST,
        });
        world
    }

    fn apply(&mut self, change: Change) -> bool {
        let before = self.metadata.clone();
        let outcome = self.metadata.apply(&Proposal { token: self.random.random(), change: change.clone() });
        if let Err(Refused::NotLaid(group)) = outcome {
            let replicas = placement::first(&self.metadata.map, group, RANGES.into());
            return self.apply(Change::Lay { group, replicas }) && self.apply(change);
        }
        if outcome.is_err() {
            assert_eq!(
                (&before.stores, &before.reshardings),
                (&self.metadata.stores, &self.metadata.reshardings)
            );
        }
        self.switches += usize::from(before.stores.get(&0).is_some_and(|it| *it != self.metadata.stores[&0]));
        outcome.is_ok()
    }

    fn step(&mut self) {
        let (index, range) = (self.random.random_range(0..4), self.random.random_range(0..RANGES));
        let name = self.metadata.stores.get(&index).map(|store| store.name.clone()).unwrap_or_default();
        match self.random.random_range(0..100) {
            0..3 => {
                let (factor, is_sharded) =
                    ([1, 2, 3, 5][self.random.random_range(0..4)], self.random.random());
                self.apply(Change::Reshard { name, factor, is_sharded, rate: 1, rules: BTreeMap::new() });
            }
            3..5 => drop(self.apply(Change::CreateDatabase { index, is_unlimited: false })),
            5 if self.apply(Change::DropStore { name }) => self.expected.retain(|(at, _), _| *at != index),
            6..8 if self.apply(Change::SwapDatabases { left: 0, right: index }) => {
                let swapped = |at| {
                    if at == 0 {
                        index
                    } else if at == index {
                        0
                    } else {
                        at
                    }
                };
                self.expected =
                    self.expected.iter().map(|(key, it)| ((swapped(key.0), key.1), *it)).collect();
            }
            8..11 => {
                if let Some((id, resharding)) = self.metadata.resharding_of(index) {
                    self.apply(Change::Unfreeze { id, round: resharding.round });
                }
            }
            11..15 => self.change_leader(index, range),
            15..25 => self.bring_in_sync(),
            25..45 => self.write(index, range),
            45..70 => self.copy(index, range),
            _ if !self.in_flight.is_empty() => {
                let at = self.random.random_range(0..self.in_flight.len());
                let report = self.in_flight.swap_remove(at);
                self.apply(report);
            }
            _ => {}
        }
    }

    fn write(&mut self, index: usize, range: u16) {
        let is_served = self.metadata.map.resharded.get(&index).is_none_or(|it| it.serves().is_some());
        if is_served && self.metadata.stores.contains_key(&index) {
            let value = self.random.random();
            self.data.insert((self.metadata.number_of(index), range), value);
            self.expected.insert((index, range), value);
        }
    }

    /// Copies a slot range, and sends the report.
    fn copy(&mut self, index: usize, range: u16) {
        let Some((id, resharding)) = self.metadata.resharding_of(index) else { return };
        let generations: Generations = resharding.generations(&self.metadata.map, range).unwrap();
        for (source, shadow) in &resharding.shadows {
            let value = self.data.get(&(*source, range)).copied().unwrap_or(0);
            self.data.insert((*shadow, range), value);
        }
        let stage = if resharding.is_frozen { Stage::Drained } else { Stage::CaughtUp };
        let ranges = vec![(range, Progress { generations, stage, copied: 1, keys: 1 })];
        self.in_flight.push(Change::ReshardingProgress { id, round: resharding.round, ranges });
    }

    /// Starts a new generation in the source or the target group. A new target leader has lost the shadow stores.
    fn change_leader(&mut self, index: usize, range: u16) {
        let Some((_, resharding)) = self.metadata.resharding_of(index) else { return };
        let group = if self.random.random() { resharding.source } else { resharding.target };
        let id = partition_of(group, range);
        for resharding in self.metadata.reshardings.values().filter(|resharding| resharding.target == group) {
            self.data.retain(|(store, range), _| {
                partition_of(group, *range) != id || !resharding.shadows.values().any(|it| it == store)
            });
        }
        let partition = self.metadata.map.get(id).unwrap();
        let (generation, to) = (partition.generation, *partition.in_sync.last().unwrap());
        assert!(self.apply(Change::HandOver { partition: id, generation, to }));
    }

    fn bring_in_sync(&mut self) {
        let map = self.metadata.map.clone();
        for (id, partition) in map.partitions().filter(|(_, it)| it.in_sync != it.replicas) {
            let (generation, in_sync) = (partition.generation, partition.replicas.clone());
            self.apply(Change::InSync { partition: id, generation, in_sync, seen: u64::MAX });
        }
    }

    fn check(&self) {
        let metadata = &self.metadata;
        for ((index, range), value) in &self.expected {
            assert_eq!(self.data.get(&(metadata.number_of(*index), *range)), Some(value), "a write was lost");
        }
        let ids: BTreeSet<u64> = metadata.stores.keys().map(|index| metadata.number_of(*index)).collect();
        assert!(ids.len() == metadata.stores.len() && ids.iter().all(|id| *id < metadata.next_number()));
        let shadows: usize = metadata.reshardings.values().map(|resharding| resharding.shadows.len()).sum();
        assert_eq!(metadata.stores.values().filter(|store| store.is_shadow()).count(), shadows);
        let group_of = |id| metadata.index_of(id).map(|index| metadata.stores[&index].group(index));
        for resharding in metadata.reshardings.values() {
            for (source, shadow) in &resharding.shadows {
                assert_eq!(
                    [group_of(*source), group_of(*shadow)],
                    [resharding.source, resharding.target].map(Some)
                );
            }
        }
        for (index, store) in metadata.stores.iter().filter(|(_, store)| store.name.starts_with("db")) {
            assert_eq!(store.group(*index), metadata.stores[&0].group(0), "a database was left behind");
        }
        for (index, resharded) in &metadata.map.resharded {
            assert_eq!(
                (resharded.id, Some(resharded.group)),
                (metadata.number_of(*index), group_of(resharded.id))
            );
        }
    }
}

#[test]
fn a_resharding_never_loses_an_acknowledged_write() {
    let mut switches = 0;
    for seed in 0..30 {
        println!("seed {seed}");
        let mut world = World::new(seed);
        for _ in 0..1000 {
            world.step();
            world.check();
        }
        let stored = serde_json::to_string(&world.metadata).unwrap();
        assert_eq!(serde_json::from_str::<ClusterMetadata>(&stored).unwrap(), world.metadata);
        switches += world.switches;
    }
    assert!(switches >= 30, "only {switches} migrations finished");
}

#[test]
fn a_resharding_needs_the_feature_level_enough_nodes_and_free_indexes() {
    let mut world = World::new(0);
    let reshard = |world: &mut World, factor| {
        let (name, rules) = ("default".to_owned(), BTreeMap::new());
        let change = Change::Reshard { name, factor, is_sharded: false, rate: 1, rules };
        world.metadata.apply(&Proposal { token: world.random.random(), change })
    };
    assert_eq!(reshard(&mut world, 5), Err(Refused::TooFewNodes { factor: 5, nodes: 3 }));
    (2..33).for_each(|index| assert!(world.apply(Change::CreateDatabase { index, is_unlimited: false })));
    assert_eq!(reshard(&mut world, 3), Err(Refused::NoShadowSlot));
    world.metadata.feature_level = crate::metadata::old_entries::RECOVERY;
    assert_eq!(reshard(&mut world, 3), Err(Refused::Outdated));
}
