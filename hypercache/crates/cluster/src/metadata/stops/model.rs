//! Explores every order in which the nodes of a small cluster announce stops, hand over, drop replicas and are marked
//! down. Leaders propose anything, as they would with an outdated map, so the metadata alone must enforce the rules.

use std::collections::{BTreeSet, HashSet};

use hypercache_config::PlacementGroup;

use crate::map::{Partition, PartitionId};
use crate::metadata::{Change, ClusterMetadata, Proposal};
use crate::stores::FoundingConfig;
use crate::{NodeId, features, fixture};

const TO_STOPPING: &str = "a stopping node got a partition that a staying node could lead";
const DROPPED: &str = "a candidate was dropped although no staying node can serve the partition";

struct Model {
    nodes: u32,
    id: PartitionId,
    /// Whether nodes announce their stops. Without announcements, the search must find violations.
    announces: bool,
}

#[derive(Clone)]
struct State {
    metadata: ClusterMetadata,
    /// The nodes that have begun to stop.
    stopping: BTreeSet<NodeId>,
}

impl State {
    fn apply(&mut self, change: Change) -> bool {
        self.metadata.recent.clear();
        self.metadata.apply(&Proposal { token: 0, change }).is_ok()
    }
}

impl Model {
    fn new(nodes: u32, factor: u8, announces: bool) -> Self {
        Self { nodes, id: PartitionId { group: PlacementGroup::sharded(factor), number: 0 }, announces }
    }

    fn all(&self) -> impl Iterator<Item = NodeId> {
        (0..self.nodes).map(NodeId)
    }

    fn partition<'s>(&self, state: &'s State) -> &'s Partition {
        state.metadata.map.get(self.id).unwrap()
    }

    fn start(&self) -> State {
        let mut state = State { metadata: ClusterMetadata::default(), stopping: BTreeSet::new() };
        state.metadata.feature_level = features::LOWEST;
        let in_sync: Vec<NodeId> = self.all().take(self.id.group.factor().into()).collect();
        assert!(state.apply(Change::Form {
            members: (0..self.nodes).map(|node| fixture::member(node, 1)).collect(),
            placements: [(self.id.group, vec![in_sync.clone()])].into(),
            common: FoundingConfig::default(),
        }));
        assert!(state.apply(Change::InSync { partition: self.id, generation: 1, in_sync, seen: u64::MAX }));
        state
    }

    fn changes(&self, state: &State) -> Vec<Change> {
        let (partition, Partition { generation, in_sync, .. }) = (self.id, self.partition(state).clone());
        let mut changes = Vec::new();
        for node in self.all() {
            changes.push(if state.stopping.contains(&node) {
                Change::Down { nodes: vec![node], term: 0 }
            } else {
                Change::Stopping { node, voters: self.all().collect() }
            });
            changes.push(Change::HandOver { partition, generation, to: node });
            let in_sync = in_sync.iter().copied().filter(|other| *other != node).collect();
            changes.push(Change::InSync { partition, generation, in_sync, seen: u64::MAX });
        }
        changes
    }

    fn fault(&self, before: &State, change: &Change, after: &State) -> Option<&'static str> {
        let (old, new) = (self.partition(before), self.partition(after));
        let stays = |node: &NodeId| !after.stopping.contains(node);
        let is_handover = matches!(change, Change::HandOver { .. });
        let to_stopping = new.leader != old.leader && new.leader.is_some_and(|leader| !stays(&leader));
        if to_stopping && (is_handover || new.in_sync.iter().any(stays)) {
            return Some(TO_STOPPING);
        }
        // Once all stopping nodes are marked down, the quorum needs no check: without a quorum, no change commits.
        let is_anyone_stopping = after.stopping.iter().any(|node| after.metadata.map.is_live(*node));
        let keeps_quorum = 2 * self.all().filter(stays).count() > self.all().count() || !is_anyone_stopping;
        let is_served = keeps_quorum && new.in_sync.iter().any(stays);
        (!is_served && new.candidates() != old.candidates()).then_some(DROPPED)
    }

    /// The number of states, and the invariants that any order violates.
    fn search(&self) -> (usize, BTreeSet<&'static str>) {
        let (mut seen, mut open, mut faults) = (HashSet::new(), vec![self.start()], BTreeSet::new());
        while let Some(state) = open.pop() {
            for change in self.changes(&state) {
                let mut next = state.clone();
                if let Change::Stopping { node, .. } = change {
                    next.stopping.insert(node);
                }
                if self.announces || !matches!(change, Change::Stopping { .. }) {
                    next.apply(change.clone());
                }
                faults.extend(self.fault(&state, &change, &next));
                let partition = Partition { generation: 0, ..self.partition(&next).clone() };
                if seen.insert(format!("{partition:?}{:?}{:?}", next.stopping, next.metadata.map.down())) {
                    open.push(next);
                }
            }
        }
        (seen.len(), faults)
    }
}

#[test]
fn no_order_of_stops_hands_over_to_a_stopping_node_or_drops_a_needed_candidate() {
    for (nodes, factor) in [(3, 2), (3, 3), (5, 2), (5, 3)] {
        let (states, faults) = Model::new(nodes, factor, true).search();
        assert!(states > 30 && faults.is_empty(), "{nodes} nodes, factor {factor}: {states} {faults:?}");
    }
    assert_eq!(Model::new(3, 2, false).search().1, [TO_STOPPING, DROPPED].into());
}

#[test]
fn a_stop_is_forgotten_when_its_node_is_down_or_has_restarted() {
    let (model, node) = (Model::new(3, 2, true), NodeId(1));
    for end in [Change::Down { nodes: vec![node], term: 0 }, Change::Returned { node, kept: true }] {
        let mut state = model.start();
        assert!(state.apply(Change::Stopping { node, voters: [node].into() }));
        assert!(state.metadata.map.is_losing_quorum());
        assert!(state.apply(end));
        assert_eq!(state.metadata.map.stops, super::Stops::default());
    }
}
