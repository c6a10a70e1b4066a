//! A model of one partition after a crash of all nodes. The model tracks what each disk holds. It tries every order of
//! restarts, lease expiries, reports, syncs by the leader and clock errors. The decisions come from the real
//! `ClusterMetadata`.

use std::collections::HashSet;

use hypercache_config::PlacementGroup;

use super::*;
use crate::features;
use crate::map::{Endpoint, Endpoints, Partition, PartitionId};
use crate::metadata::old_entries::{RECOVERY, SAFEGUARDS};
use crate::progress::{Loaded, Progress};
use crate::recovery::{Integrity, Outcome, Rank, Report};

/// The writes that were acknowledged before the crash.
const ACKNOWLEDGED: u64 = 2;
/// The start number of the run that ended in the crash.
const START: u64 = 2;
/// Added to a wiped node's ID to get the ID of its replacement.
const REPLACEMENT: u32 = 100;

/// The state of a node's disk after the crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum DiskState {
    Intact,
    /// The disk was restored from an older copy.
    Stale,
    /// Only the Raft state is left.
    PartlyWiped,
    /// The node returns with a new identity.
    Wiped,
    /// The last write was not synced.
    Unsynced,
    /// The disk was rolled back in place by so little that no other node has recorded anything later.
    RolledBack,
    /// The disk was rolled back in place to a clean stop. No voter that is up has recorded the node's progress.
    EarlierRun,
    /// The disk was rolled back in place to a snapshot of the last run. A voter has recorded the node's progress.
    SameRun,
}

const DISK_STATES: [DiskState; 8] = [
    DiskState::Intact,
    DiskState::Stale,
    DiskState::PartlyWiped,
    DiskState::Wiped,
    DiskState::Unsynced,
    DiskState::RolledBack,
    DiskState::EarlierRun,
    DiskState::SameRun,
];

#[derive(Debug, Clone, Copy)]
struct Node {
    id: NodeId,
    /// `None` until the node starts.
    disk_state: Option<DiskState>,
    /// The node has the writes numbered from 1 to this value.
    writes: u64,
    integrity: Integrity,
}

impl Node {
    fn report(&self) -> Report {
        let rank = Rank { generation: u32::from(self.writes > 0), index: self.writes };
        Report { rank, integrity: self.integrity, keys: self.writes, ..Report::default() }
    }
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Start(usize, DiskState),
    /// The lease of a node that has not started expires.
    Down(usize),
    Report(usize),
    /// The leader overwrites the replicas that have started, and makes them the in-sync set.
    Sync,
    AcceptLoss,
    /// A node reports that its clock is wrong, or right again.
    Clock(usize),
    /// The leader's lease expires.
    LeaderDown,
}

#[derive(Debug, Clone)]
struct State {
    metadata: ClusterMetadata,
    at: PartitionId,
    nodes: Vec<Node>,
}

struct Model {
    factor: u8,
    level: features::Level,
    /// The number of replicas that had left the in-sync set before the crash. They missed the last write, unless the
    /// remaining set was too small to acknowledge writes.
    lagging: usize,
    disk_states: &'static [DiskState],
    /// Whether clocks may be wrong, and the recovered leader may fail.
    has_clocks: bool,
}

fn member(id: NodeId, name: usize) -> Member {
    let none = Endpoint { host: String::new(), port: 0 };
    let endpoints = Endpoints { resp: none.clone(), cluster: none.clone(), http: none.clone(), rpc: none };
    Member { id, name: name.to_string(), zone: String::new(), endpoints, standing: MemberStatus::Up }
}

impl State {
    fn apply(&mut self, change: Change) {
        self.metadata.change(&change).unwrap_or_else(|refused| panic!("{change:?}: {refused}"));
    }

    fn partition(&self) -> &Partition {
        self.metadata.map.get(self.at).unwrap()
    }

    fn started(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.disk_state.is_some())
    }

    fn leader(&self) -> Option<&Node> {
        self.started().find(|node| self.partition().leader == Some(node.id))
    }

    fn outcome(&self) -> Option<Outcome> {
        self.partition().recovery.elections.last().map(|election| election.outcome)
    }

    /// Whether the new leader has a wrong clock, although an in-sync node with the same data has a correct clock.
    fn has_better_leader(&self, leader: &Node) -> bool {
        let (map, partition) = (&self.metadata.map, self.partition());
        let is_better = |node: &Node| {
            map.is_live(node.id)
                && !map.skewed.contains(&node.id)
                && partition.in_sync.contains(&node.id)
                && (node.writes, node.integrity) == (leader.writes, leader.integrity)
        };
        map.skewed.contains(&leader.id) && self.started().any(is_better)
    }

    fn keep_in_sync(&mut self, in_sync: Vec<NodeId>) {
        let generation = self.partition().generation;
        self.apply(Change::InSync { partition: self.at, generation, in_sync, seen: u64::MAX });
    }

    /// Equal for states that differ only in the numbering of the nodes.
    fn key(&self) -> impl std::hash::Hash + Eq + use<> {
        let (partition, recovery) = (self.partition(), &self.partition().recovery);
        let describe = |node: &Node| {
            let flags = [
                self.metadata.map.is_live(node.id),
                partition.leader == Some(node.id),
                partition.in_sync.contains(&node.id),
                recovery.restarted.contains(&node.id),
                recovery.eligible.contains(&node.id),
                recovery.reports.contains_key(&node.id),
                self.metadata.map.skewed.contains(&node.id),
            ];
            (node.disk_state, node.writes, node.integrity, flags)
        };
        let mut nodes: Vec<_> = self.nodes.iter().map(describe).collect();
        nodes.sort_unstable();
        (nodes, recovery.accepts_loss, self.outcome().map(Outcome::word))
    }

    fn start(&mut self, at: usize, disk_state: DiskState) {
        let node = &mut self.nodes[at];
        let written = if disk_state == DiskState::SameRun { node.writes } else { 0 };
        let witnessed = Progress { start: START * u64::from(written > 0), written, synced: 0 };
        (node.writes, node.integrity) = match disk_state {
            DiskState::Intact => (node.writes, Integrity::Complete),
            DiskState::Stale => (node.writes - 1, Integrity::Restored),
            DiskState::Unsynced => (node.writes - 1, Integrity::Unsynced),
            DiskState::RolledBack | DiskState::EarlierRun | DiskState::SameRun => {
                (node.writes - 1, Integrity::Complete)
            }
            DiskState::PartlyWiped | DiskState::Wiped => (0, Integrity::Missing),
        };
        node.disk_state = Some(disk_state);
        let change = if disk_state == DiskState::Wiped {
            node.id.0 += REPLACEMENT;
            Change::Admit(member(node.id, at))
        } else {
            // The old rule asks only whether the stores have a WAL.
            Change::Returned { node: node.id, kept: true }
        };
        self.apply(change);
        if self.metadata.feature_level >= features::LOWEST {
            let start = START - u64::from(disk_state == DiskState::EarlierRun);
            self.compare_start(
                at,
                Loaded { start, record: self.nodes[at].writes, has_page_cache: true },
                witnessed,
            );
        }
    }

    fn compare_start(&mut self, at: usize, loaded: Loaded, witnessed: Progress) {
        let node = &mut self.nodes[at];
        let comparison = self.metadata.compare_start(node.id, loaded, witnessed);
        if comparison.is_rolled_back && !comparison.unaffected.contains(&self.at) {
            node.integrity = node.integrity.min(Integrity::Restored);
        }
        self.apply(comparison.change);
    }

    fn sync(&mut self, writes: u64) -> Result<(), &'static str> {
        let recovery = &self.partition().recovery;
        if self.started().any(|node| node.writes > writes && !recovery.has_passed_over(&node.report())) {
            return Err("data is overwritten by less");
        }
        for node in self.nodes.iter_mut().filter(|node| node.disk_state.is_some()) {
            (node.writes, node.integrity) = (writes, Integrity::Complete);
        }
        self.keep_in_sync(self.started().map(|node| node.id).collect());
        Ok(())
    }
}

impl Model {
    fn crashed(&self) -> State {
        let ids: Vec<NodeId> = (0..self.factor.into()).map(NodeId).collect();
        let at = PartitionId { group: PlacementGroup::sharded(self.factor), number: 0 };
        let kept = ids.len() - self.lagging;
        let node = |(index, id): (usize, &NodeId)| {
            let writes = ACKNOWLEDGED - u64::from(index >= kept && !at.is_short(kept));
            Node { id: *id, disk_state: None, writes, integrity: Integrity::Complete }
        };
        let metadata = ClusterMetadata { feature_level: self.level, ..ClusterMetadata::default() };
        let mut state = State { metadata, at, nodes: ids.iter().enumerate().map(node).collect() };
        state.apply(Change::Form {
            members: ids.iter().enumerate().map(|(index, id)| member(*id, index)).collect(),
            placements: [(at.group, vec![ids.clone()])].into(),
            common: FoundingConfig::default(),
        });
        for node in ids.iter().filter(|_| self.level >= features::LOWEST) {
            state.apply(Change::Started {
                node: *node,
                number: START,
                previous: Progress::default(),
                is_rolled_back: false,
            });
        }
        state.keep_in_sync(ids.clone());
        state.keep_in_sync(ids[..kept].to_vec());
        state
    }

    fn steps(&self, state: &State) -> Vec<Step> {
        let (map, partition, mut steps) = (&state.metadata.map, state.partition(), Vec::new());
        let takes_reports = partition.leader.is_none() && self.level >= RECOVERY;
        for (at, node) in state.nodes.iter().enumerate() {
            steps.extend(self.has_clocks.then_some(Step::Clock(at)));
            if node.disk_state.is_none() {
                let can_start =
                    |disk_state: &&DiskState| **disk_state != DiskState::Wiped || !map.is_live(node.id);
                steps.extend(
                    self.disk_states.iter().filter(can_start).map(|disk_state| Step::Start(at, *disk_state)),
                );
                steps.extend(map.is_live(node.id).then_some(Step::Down(at)));
            } else if takes_reports
                && map.is_live(node.id)
                && !partition.recovery.reports.contains_key(&node.id)
            {
                steps.push(Step::Report(at));
            }
        }
        if state.leader().is_some() && state.started().all(|node| map.is_live(node.id)) {
            steps.push(Step::Sync);
            let has_successor = state.started().filter(|node| partition.is_current(node.id)).count() > 1;
            steps.extend((self.has_clocks && has_successor).then_some(Step::LeaderDown));
        }
        if takes_reports && !partition.recovery.accepts_loss && partition.unavailable_because(map).is_some() {
            steps.push(Step::AcceptLoss);
        }
        steps
    }

    fn take(state: &State, step: Step) -> Result<State, &'static str> {
        let (mut next, generation) = (state.clone(), state.partition().generation);
        match step {
            Step::Start(at, disk_state) => next.start(at, disk_state),
            Step::Down(at) => next.apply(Change::Down { nodes: vec![state.nodes[at].id], term: 0 }),
            Step::Report(at) => {
                let node = &state.nodes[at];
                next.apply(Change::Report {
                    node: node.id,
                    reports: vec![(state.at, generation, node.report())],
                });
            }
            Step::Sync => next.sync(state.leader().unwrap().writes)?,
            Step::Clock(at) => {
                let node = state.nodes[at].id;
                next.apply(Change::Clock { node, is_skewed: !state.metadata.map.skewed.contains(&node) });
                if next.partition() != state.partition() {
                    return Err("a clock report deposes a leader that may have a lease");
                }
            }
            Step::LeaderDown => {
                next.apply(Change::Down { nodes: vec![state.leader().unwrap().id], term: 0 });
                if next.leader().is_none() {
                    return Err("a wrong clock prevents a failover");
                }
            }
            Step::AcceptLoss => next.apply(Change::AcceptLoss { partitions: vec![(state.at, generation)] }),
        }
        let Some(leader) = next.leader().filter(|_| next.partition().generation != generation) else {
            return Ok(next);
        };
        if next.has_better_leader(leader) {
            return Err("a skewed node leads although another could");
        }
        if matches!(step, Step::LeaderDown) {
            let is_behind = state.leader().is_some_and(|previous| leader.writes < previous.writes);
            return if is_behind { Err("a failover loses a write") } else { Ok(next) };
        }
        if next.started().any(|node| node.writes > leader.writes) {
            return Err("a node that is up has a write that the new leader lacks");
        }
        let is_fooled = next.started().any(|node| node.disk_state == Some(DiskState::RolledBack));
        let is_silent = next.outcome().is_none_or(|outcome| outcome == Outcome::Complete);
        if leader.writes < ACKNOWLEDGED && is_silent && !is_fooled {
            return Err("a write is lost silently");
        }
        Ok(next)
    }

    /// Whether the partition stays unavailable although a node that is up has proof of every write.
    fn is_stuck(&self, state: &State) -> bool {
        let is_waiting = self.steps(state).iter().any(|step| matches!(step, Step::Down(_) | Step::Report(_)));
        let has_proof =
            |node: &Node| node.disk_state == Some(DiskState::Intact) && node.writes == ACKNOWLEDGED;
        state.leader().is_none() && !is_waiting && state.started().any(has_proof)
    }

    /// Returns the number of states, and for each kind of fault the shortest sequence of steps that causes it.
    fn search(&self) -> (usize, BTreeMap<&'static str, Vec<Step>>) {
        let (mut seen, mut faults) = (HashSet::new(), BTreeMap::new());
        let mut queue = VecDeque::from([(self.crashed(), Vec::new())]);
        while let Some((state, path)) = queue.pop_front() {
            for step in self.steps(&state) {
                let path = || path.iter().copied().chain([step]).collect::<Vec<Step>>();
                match Self::take(&state, step) {
                    Err(fault) => drop(faults.entry(fault).or_insert_with(path)),
                    Ok(next) if seen.insert(next.key()) => {
                        if self.is_stuck(&next) {
                            faults.entry("the partition is needlessly unavailable").or_insert_with(path);
                        }
                        queue.push_back((next, path()));
                    }
                    Ok(_) => {}
                }
            }
        }
        (seen.len(), faults)
    }
}

fn assert_safe(factor: u8, lagging: std::ops::Range<usize>, disk_states: &'static [DiskState]) {
    for lagging in lagging {
        let (states, faults) =
            Model { factor, level: features::LOWEST, lagging, disk_states, has_clocks: false }.search();
        println!("factor {factor}, {lagging} lagging: {states} states");
        assert!(states > 50 && faults.is_empty(), "factor {factor}, {lagging} lagging: {faults:#?}");
    }
}

#[test]
fn no_restart_order_loses_a_write_that_a_running_node_has() {
    assert_safe(2, 0..2, &DISK_STATES);
    assert_safe(3, 0..3, &DISK_STATES);
}

#[test]
fn the_rule_before_feature_level_11_misses_a_rollback_in_place() {
    for disk_states in [&[DiskState::Intact, DiskState::EarlierRun], &[DiskState::Intact, DiskState::SameRun]]
    {
        let model = Model { factor: 2, level: SAFEGUARDS, lagging: 0, disk_states, has_clocks: false };
        assert!(model.search().1.contains_key("a write is lost silently"), "{disk_states:?}");
    }
}

#[test]
fn the_right_files_still_count_after_a_start_with_the_wrong_ones() {
    let model = Model { factor: 2, level: features::LOWEST, lagging: 1, disk_states: &[], has_clocks: false };
    let (mut state, node) = (model.crashed(), NodeId(0));
    state.start(0, DiskState::SameRun);
    let unaffected = |state: &State, record| {
        let loaded = Loaded { start: START, record, has_page_cache: true };
        let comparison = state.metadata.compare_start(node, loaded, Progress::default());
        assert!(comparison.is_rolled_back);
        comparison.unaffected
    };
    assert_eq!(
        (unaffected(&state, ACKNOWLEDGED), unaffected(&state, ACKNOWLEDGED - 1)),
        (vec![state.at], vec![])
    );
    for step in [Step::Down(1), Step::Report(0), Step::AcceptLoss] {
        state = Model::take(&state, step).unwrap();
    }
    state.metadata.prune_starts();
    assert_eq!(unaffected(&state, ACKNOWLEDGED), []);
}

#[test]
fn a_skewed_node_leads_only_if_no_other_can() {
    for factor in [2, 3] {
        let (level, disk_states) = (SAFEGUARDS, &[DiskState::Intact, DiskState::Unsynced]);
        let (states, faults) = Model { factor, level, lagging: 0, disk_states, has_clocks: true }.search();
        println!("factor {factor}: {states} states");
        assert!(states > 50 && faults.is_empty(), "factor {factor}: {faults:#?}");
    }
}

#[test]
fn no_restart_order_loses_a_write_with_factor_5() {
    assert_safe(5, 0..1, &DISK_STATES[..4]);
}

#[test]
#[ignore = "takes minutes"]
fn no_restart_order_loses_a_write_with_factor_5_and_lagging_replicas() {
    assert_safe(5, 0..5, &DISK_STATES);
}

#[test]
fn the_rule_before_feature_level_2_loses_data() {
    for factor in [2, 3, 5] {
        let (_, faults) = Model {
            factor,
            level: RECOVERY - 1,
            lagging: 0,
            disk_states: &DISK_STATES[..4],
            has_clocks: false,
        }
        .search();
        println!("factor {factor}: {faults:#?}");
        assert!(faults.contains_key("a node that is up has a write that the new leader lacks"), "{factor}");
        assert!(faults.contains_key("the partition is needlessly unavailable"), "{factor}");
    }
}
