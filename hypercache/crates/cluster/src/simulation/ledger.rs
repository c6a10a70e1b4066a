//! What all nodes of a simulation did and saw, and whether that is what a cluster promises.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::time::Duration;

use crate::ClusterMap;
use crate::NodeId;
use crate::map::PartitionId;
use crate::metadata::ClusterMetadata;
use crate::peers::CallError;
use crate::simulation::disks::Disks;
use crate::stores::Rules;

/// Events that are told when a promise was broken.
const TOLD: usize = 60;

/// What is agreed on in one version.
type Version = (ClusterMap, BTreeMap<usize, Rules>);

/// What became of a request to another node.
#[derive(Debug, Default)]
struct Errand {
    begun: u32,
    /// None: who has asked does not know yet, or was killed.
    outcome: Option<Result<(), CallError>>,
}

/// See the module.
#[derive(Default)]
pub(super) struct Ledger {
    versions: BTreeMap<u64, Version>,
    /// Stores that were acknowledged, with the version since when they are there, and those that somebody may have dropped.
    made: BTreeMap<String, u64>,
    dropped: BTreeSet<String>,
    errands: Vec<Errand>,
    /// For each partition who has last answered for it, when, and by which version of the map.
    answers: BTreeMap<PartitionId, (usize, Duration, u64)>,
    events: Vec<String>,
    pub(super) disks: Disks,
    /// Nobody changes anything any more without need, and all are to become well.
    pub(super) is_calm: bool,
    /// Nodes are to tell how they stand.
    pub(super) is_asked: bool,
    /// How many times another node came to answer for a partition.
    successions: usize,
    /// The longest time that nobody answered for a partition.
    pub(super) silence: Duration,
    /// The first promise that was broken.
    pub(super) broken: Option<String>,
}

impl Ledger {
    /// Notes what happens, for whoever looks for the reason of something.
    pub(super) fn tell(&mut self, at: Duration, what: &str) {
        self.events.push(format!("{:9.3} {what}", at.as_secs_f64()));
    }

    /// The latest events.
    pub(super) fn story(&self) -> String {
        self.events[self.events.len().saturating_sub(TOLD)..].join("\n")
    }

    /// How much there was to hold the promises to.
    pub(super) fn counts(&self) -> String {
        let with = |judged: fn(&Errand) -> bool| self.errands.iter().filter(|errand| judged(errand)).count();
        format!(
            "{} changes, {} stores, {} writes, {} times another leader; {} requests, of them {} answered and {} lost",
            self.versions.len(),
            self.made.len(),
            self.disks.writes,
            self.successions,
            self.errands.len(),
            with(|errand| errand.outcome == Some(Ok(()))),
            with(|errand| matches!(errand.outcome, Some(Err(CallError::Lost(_))))),
        )
    }

    fn broke(&mut self, what: String) {
        self.broken.get_or_insert(what);
    }

    /// One node after the other makes the same of the same version, and loses no store that was acknowledged.
    pub(super) fn agreed(&mut self, node: usize, agreement: &ClusterMetadata) {
        let now = (agreement.map.clone(), agreement.stores.clone());
        let known = self.versions.entry(agreement.version).or_insert_with(|| now.clone());
        if *known != now {
            let reason = format!("node {node} has another version {} than others", agreement.version);
            return self.broke(reason);
        }
        for (id, partition) in agreement.map.partitions() {
            for election in &partition.recovery.elections {
                self.disks.note_election(id, election, &partition.replicas);
            }
        }
        let has = |name: &String| now.1.values().any(|store| store.name == *name);
        let expected = self.made.iter().filter(|(_, since)| **since <= agreement.version);
        let lost = expected.map(|(name, _)| name).find(|name| !has(name) && !self.dropped.contains(*name));
        if let Some(name) = lost {
            self.broke(format!("{name} was acknowledged, and version {} has it not", agreement.version));
        }
    }

    /// A store is there from a version on.
    pub(super) fn made(&mut self, name: String, since: u64) {
        self.made.insert(name, since);
    }

    /// Somebody asks for a store to be dropped.
    pub(super) fn drops(&mut self, name: String) {
        self.dropped.insert(name);
    }

    /// Somebody is about to ask another node for something; its number.
    pub(super) fn ask(&mut self) -> usize {
        self.errands.push(Errand::default());
        self.errands.len() - 1
    }

    /// A node does what it is asked for.
    pub(super) fn begin(&mut self, errand: usize) {
        self.errands[errand].begun += 1;
        self.judge(errand);
    }

    /// Who has asked learns what came of it.
    pub(super) fn learn(&mut self, errand: usize, outcome: Result<(), CallError>) {
        self.errands[errand].outcome = Some(outcome);
        self.judge(errand);
    }

    /// Nothing is done twice, and what was told not to have arrived is not done, then or later.
    fn judge(&mut self, number: usize) {
        let Errand { begun, outcome } = &self.errands[number];
        let is_kept = match outcome {
            None | Some(Err(CallError::Lost(_))) => *begun <= 1,
            Some(Ok(())) => *begun == 1,
            Some(Err(_)) => *begun == 0,
        };
        if !is_kept {
            self.broke(format!("request {number} was done {begun} times and its outcome is {outcome:?}"));
        }
    }

    /// A node answers for a partition at this moment, in steps of the simulation. Nobody else does at the same time.
    pub(super) fn answers(&mut self, node: usize, partition: PartitionId, at: Duration, map: u64) {
        let before = self.answers.insert(partition, (node, at, map));
        self.silence = self.silence.max(before.map_or(Duration::ZERO, |(_, since, _)| at - since));
        if let Some((other, since, by)) = before.filter(|(other, ..)| *other != node) {
            self.successions += 1;
            if since >= at {
                self.broke(format!(
                    "nodes {other} and {node} answer for {partition} at the same time, by the maps {by} and {map}\n{}",
                    self.history(partition)
                ));
            }
        }
    }

    /// A leader has every acknowledged write that any disk has.
    pub(super) fn check_data(&mut self, leader: NodeId, partition: PartitionId) {
        if self.disks.lacks_writes(partition, leader) {
            self.broke(format!(
                "{leader:?} leads {partition} and lacks acknowledged writes\n{}",
                self.history(partition)
            ));
        }
    }

    /// Whether somebody has answered for each partition since then.
    pub(super) fn is_answered_since(&self, then: Duration) -> bool {
        self.answers.values().all(|(_, at, _)| *at > then)
    }

    /// What has become of a partition lately.
    fn history(&self, partition: PartitionId) -> String {
        let mut told = Vec::new();
        for (map, _) in self.versions.values() {
            let now = format!("{:?}, down: {:?}", map.get(partition), map.down());
            if told.last().is_none_or(|(_, last)| *last != now) {
                told.push((map.version, now));
            }
        }
        let lately = &told[told.len().saturating_sub(10)..];
        lately.iter().map(|(version, now)| format!("map {version}: {now}\n")).collect()
    }
}
