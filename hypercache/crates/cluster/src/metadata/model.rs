//! A model checker for one partition. It explores every order of crashes with and without data loss, lease expiries,
//! late map updates and late proposals, and applies changes with the real `ClusterMetadata`.
//!
//! It runs the rules of `old_entries`, where a restart removes a node from the in-sync set; `restarts` covers the later
//! rules. `reads` adds read leases.
//!
//! The breadth-first search is hand-written, because it is short and each state contains a real `ClusterMetadata`.

mod reads;

use std::collections::HashSet;
use std::fmt::Debug;

use hypercache_config::PlacementGroup;
use xxhash_rust::xxh3::xxh3_64;

use self::reads::{ReadStep, Reads};
use super::*;
use crate::map::{Endpoint, Endpoints, Partition, PartitionId};

/// A set of nodes, or of writes, as bits.
type Bits = u8;

const LOST: &str = "an acknowledged write is missing";
const STALE: &str = "a replica serves a stale read";

/// An injected bug, to show that the search finds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InjectedBug {
    None,
    /// The leader stops waiting for a replica before its removal from the in-sync set has committed.
    HastyShrink,
    /// The leader adds a replica to the in-sync set even if it has restarted since.
    BlindGrowth,
    /// The leader keeps serving during a handover.
    HalfHandOver,
    /// A node is marked down while it holds a lease.
    EarlyDown,
    /// A node uses a lease with an older map than the one under which it was granted.
    OldMap,
    /// The leader does not wait for a read lease to end.
    NoReadLease,
    /// A replica returns a write that is not confirmed.
    UncommittedRead,
    /// A new leader ignores the read leases of earlier ones.
    InheritedLease,
    /// The answer to a forwarded batch reports the entries that the leader has run, whether or not they are confirmed.
    HastyAnswer,
}

#[derive(Debug, Clone, Default)]
struct Node {
    is_up: bool,
    has_lease: bool,
    /// The number of restarts.
    process: u8,
    /// Its map version, and the partition in that map.
    map: (u64, Partition),
    /// Writes that it has.
    log: Bits,
    /// Whether it lost its data in the last crash.
    has_lost: bool,
    /// The latest generation that it has seen, from a leader or in the map. It rejects leaders of earlier ones.
    seen_generation: u32,
    /// The generation in which it leads.
    led_generation: u32,
    /// Whether it has stopped serving for a handover.
    holds: bool,
    /// The replicas that must acknowledge its writes.
    needs: Bits,
    /// For each replica: its known writes, its process, and this node's map version when it first contacted that
    /// process.
    known: [(Bits, u8, u64); 3],
    reads: Reads,
}

#[derive(Debug, Clone)]
struct State {
    /// The partition; all nodes are its replicas.
    at: PartitionId,
    metadata: ClusterMetadata,
    nodes: Vec<Node>,
    /// The leaders' pending proposals.
    asked: Vec<(usize, Change)>,
    written: u8,
    acknowledged: Bits,
    /// Crashes and lost leases.
    failures: u8,
    /// Whether the last replica was lost.
    is_lost: bool,
    /// See `Model::has_reads`.
    has_reads: bool,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Learn(usize),
    Grant(usize),
    EndLease(usize),
    Down(Bits),
    Up(usize),
    Crash(usize, bool),
    Start(usize),
    StartLeading(usize),
    Write(usize),
    Replicate(usize, usize),
    Acknowledge(usize),
    AskInSync(usize, Bits),
    AskHandOver(usize, usize),
    Decide(usize),
    Replica(ReadStep),
}

struct Model {
    nodes: usize,
    /// Whether only the leader is in sync at first, as when a cluster forms.
    begins_alone: bool,
    failures: u8,
    flaw: InjectedBug,
    /// Whether replicas serve reads.
    has_reads: bool,
    /// Whether one replica may lose its assignment.
    may_unassign: bool,
}

fn id(node: usize) -> NodeId {
    NodeId(node as u32)
}

fn bits(nodes: &[NodeId]) -> Bits {
    nodes.iter().fold(0, |bits, node| bits | 1 << node.0)
}

impl State {
    fn apply(&mut self, change: Change) -> bool {
        let done = self.metadata.apply(&Proposal { token: 0, change }).is_ok();
        self.metadata.recent.clear();
        done
    }

    fn partition(&self) -> &Partition {
        &self.metadata.map.placements[&self.at.group][0]
    }

    /// Whether a node considers itself the leader and has started its generation.
    fn leads(&self, node: usize) -> bool {
        let Node { is_up, map: (_, partition), led_generation, .. } = &self.nodes[node];
        *is_up && partition.leader == Some(id(node)) && *led_generation == partition.generation
    }

    fn serves(&self, node: usize) -> bool {
        self.leads(node) && self.nodes[node].has_lease && !self.nodes[node].holds
    }

    /// A hash that is equal for equivalent states. Only the order of versions and generations matters, not their
    /// values.
    fn key(&self) -> u64 {
        let (version, touched) = (self.metadata.map.version, self.metadata.touched[&self.at.group][0]);
        let now = self.partition();
        let mut text = Vec::with_capacity(128);
        text.extend([now.leader.map_or(9, |leader| leader.0 as u8), bits(&now.in_sync), bits(&now.replicas)]);
        let mut generations = vec![now.generation];
        for (at, node) in self.nodes.iter().enumerate() {
            let (known, partition) = &node.map;
            // The in-sync set matters only to the leader.
            let of_own = if partition.leader == Some(id(at)) { bits(&partition.in_sync) } else { 0 };
            let flags = [node.is_up, node.has_lease, node.has_lost, node.holds];
            text.extend(flags.map(u8::from));
            text.extend([*known == version, *known >= touched].map(u8::from));
            text.extend([of_own, node.process, node.log, node.needs]);
            let Reads { is_leased, confirmed, holders, inherited } = node.reads;
            let may_ask = self.has_reads && partition.in_sync.contains(&id(at));
            text.extend([u8::from(is_leased), confirmed, holders, inherited, u8::from(may_ask)]);
            text.extend(node.known.map(|(.., seen)| u8::from(self.has_reads && seen != 0)));
            let talks = node.known.iter();
            text.extend(talks.flat_map(|(log, process, seen)| [*log, *process, u8::from(*seen >= touched)]));
            text.push(u8::from(self.metadata.map.is_live(id(at))));
            generations.extend([partition.generation, node.seen_generation, node.led_generation]);
        }
        for (by, change) in &self.asked {
            text.push(*by as u8);
            match change {
                Change::InSync { generation, in_sync, seen, .. } => {
                    let flags = [*generation == now.generation, *seen >= touched].map(u8::from);
                    text.extend([1, bits(in_sync), flags[0], flags[1]]);
                }
                Change::HandOver { generation, to, .. } => {
                    text.extend([2, to.0 as u8, u8::from(*generation == now.generation)]);
                }
                _ => {}
            }
        }
        text.extend([self.written, self.acknowledged, self.failures, u8::from(self.is_lost)]);
        let mut ranks = generations.clone();
        ranks.sort_unstable();
        ranks.dedup();
        text.extend(generations.iter().map(|number| ranks.partition_point(|rank| rank < number) as u8));
        xxh3_64(&text)
    }
}

impl Model {
    fn start(&self) -> State {
        let none = Endpoint { host: String::new(), port: 0 };
        let endpoints =
            Endpoints { resp: none.clone(), cluster: none.clone(), http: none.clone(), rpc: none };
        // Empty strings do not allocate, and there are many states.
        let member = |node| Member {
            id: id(node),
            name: String::new(),
            zone: String::new(),
            endpoints: endpoints.clone(),
            standing: MemberStatus::Up,
        };
        let group = PlacementGroup::sharded(self.nodes as u8);
        let mut state = State {
            at: PartitionId { group, number: 0 },
            metadata: ClusterMetadata::default(),
            nodes: Vec::new(),
            asked: Vec::new(),
            written: 0,
            acknowledged: 0,
            failures: 0,
            is_lost: false,
            has_reads: self.has_reads,
        };
        let form = Change::Form {
            members: (0..self.nodes).map(member).collect(),
            placements: [(group, vec![(0..self.nodes).map(id).collect()])].into(),
            common: FoundingConfig::default(),
        };
        assert!(state.apply(form));
        let in_sync = (0..self.nodes).map(id).collect();
        let all = Change::InSync { partition: state.at, generation: 1, in_sync, seen: u64::MAX };
        assert!(self.begins_alone || state.apply(all));
        let map = (state.metadata.map.version, state.partition().clone());
        state.nodes = vec![Node { is_up: true, has_lease: true, map, ..Node::default() }; self.nodes];
        state
    }

    fn steps(&self, state: &State) -> Vec<Step> {
        let all = || 0..self.nodes;
        let sets = || 0..1_u8 << self.nodes;
        let mut steps: Vec<Step> = sets().skip(1).map(Step::Down).collect();
        for node in all() {
            use Step::*;
            steps.extend([
                Learn(node),
                Grant(node),
                EndLease(node),
                Up(node),
                Start(node),
                StartLeading(node),
            ]);
            steps.extend([Crash(node, false), Crash(node, true), Write(node), Acknowledge(node)]);
            steps.extend(all().flat_map(|other| [Replicate(node, other), AskHandOver(node, other)]));
            steps.extend(sets().map(|set| AskInSync(node, set)));
        }
        steps.extend((0..state.asked.len()).map(Step::Decide));
        steps.extend(self.read_steps().into_iter().map(Step::Replica));
        steps
    }

    /// The state after a step, or none if the step is not enabled.
    fn take(&self, state: &State, step: Step) -> Option<State> {
        let node = |node: usize| &state.nodes[node];
        let is_live = |node: usize| state.metadata.map.is_live(id(node));
        let version = state.metadata.map.version;
        let can = match step {
            Step::Learn(at) => node(at).is_up && node(at).map.0 < version,
            Step::Grant(at) => {
                let has_map = node(at).map.0 == version || self.flaw == InjectedBug::OldMap;
                node(at).is_up && !node(at).has_lease && is_live(at) && has_map
            }
            Step::EndLease(at) => node(at).has_lease && state.failures < self.failures,
            Step::Down(set) => (0..self.nodes)
                .filter(|at| set >> at & 1 == 1)
                .all(|at| is_live(at) && (!node(at).has_lease || self.flaw == InjectedBug::EarlyDown)),
            Step::Up(at) => node(at).is_up && !is_live(at),
            Step::Crash(at, _) => node(at).is_up && state.failures < self.failures,
            Step::Start(at) => !node(at).is_up,
            Step::StartLeading(at) => {
                let (_, partition) = &node(at).map;
                let is_new = node(at).led_generation < partition.generation
                    && node(at).seen_generation <= partition.generation;
                node(at).is_up && partition.leader == Some(id(at)) && is_new && self.may_start_leading(state)
            }
            Step::Write(at) => state.serves(at) && state.written == 0,
            Step::Replicate(from, to) => {
                let has_changed = node(from).known[to].0 != node(from).log
                    || node(from).known[to].1 != node(to).process
                    || node(to).log != node(from).log
                    // A read lease needs the replica's position, even before the first write.
                    || self.has_reads && node(from).known[to].2 == 0;
                from != to
                    && state.leads(from)
                    && node(to).is_up
                    && has_changed
                    && node(to).seen_generation <= node(from).led_generation
            }
            Step::Acknowledge(at) => state.leads(at) && self.confirmed(state, at) & !state.acknowledged != 0,
            Step::AskInSync(at, set) => self.may_propose(state, at, set),
            Step::AskHandOver(at, to) => {
                at != to
                    && state.serves(at)
                    && state.asked.is_empty()
                    && node(at).map.1.in_sync.contains(&id(to))
            }
            Step::Decide(_) => true,
            Step::Replica(step) => self.can_take_read_step(state, step),
        };
        can.then(|| self.taken(state.clone(), step))
    }

    /// Whether a node may propose this in-sync set.
    fn may_propose(&self, state: &State, at: usize, set: Bits) -> bool {
        let node = &state.nodes[at];
        let now = bits(&node.map.1.in_sync);
        let is_up_to_date = |other: usize| other == at || node.known[other].0 == node.log;
        let are_up_to_date =
            (0..self.nodes).all(|other| (set & !now) >> other & 1 == 0 || is_up_to_date(other));
        // Removing a replica that is up means that it is unreachable, which counts as a failure.
        let may_fail = now & !set == 0 || state.failures < self.failures;
        may_fail
            && state.leads(at)
            && state.asked.is_empty()
            && set >> at & 1 == 1
            && set != now
            && are_up_to_date
    }

    /// Writes that a leader may acknowledge.
    fn confirmed(&self, state: &State, at: usize) -> Bits {
        let leader = &state.nodes[at];
        let awaited = leader.needs | leader.reads.holders;
        let others = (0..self.nodes).filter(|other| *other != at && awaited >> other & 1 == 1);
        others.fold(leader.log, |confirmed, other| confirmed & leader.known[other].0)
    }

    #[expect(clippy::too_many_lines, reason = "it has an arm for each step")]
    fn taken(&self, mut state: State, step: Step) -> State {
        let map = (state.metadata.map.version, state.partition().clone());
        match step {
            Step::Learn(at) => {
                let is_asking = state.asked.iter().any(|(by, _)| *by == at);
                let node = &mut state.nodes[at];
                if node.map.1.generation != map.1.generation {
                    node.holds = false;
                }
                if !is_asking {
                    // The node knows the outcome of its proposals.
                    node.holds = false;
                    node.needs = bits(&map.1.in_sync);
                }
                node.map = map;
            }
            Step::Grant(at) => state.nodes[at].has_lease = true,
            Step::EndLease(at) => {
                state.nodes[at].has_lease = false;
                state.nodes[at].reads.end();
                state.failures += 1;
            }
            Step::Down(set) => {
                let nodes = (0..self.nodes).filter(|at| set >> at & 1 == 1).map(id).collect();
                state.apply(Change::Down { nodes, term: 0 });
            }
            Step::Up(at) => drop(state.apply(Change::Stand { node: id(at), standing: MemberStatus::Up })),
            Step::Crash(at, loses) => {
                let node = &mut state.nodes[at];
                let log = if loses { 0 } else { node.log };
                let (process, map) = (node.process + 1, node.map.clone());
                *node = Node { log, has_lost: loses, process, map, ..Node::default() };
                state.failures += 1;
            }
            Step::Start(at) => {
                let kept = !state.nodes[at].has_lost;
                state.nodes[at].is_up = true;
                let had_last = state.partition().in_sync == [id(at)];
                state.apply(Change::Returned { node: id(at), kept });
                state.is_lost |= had_last && !kept;
                // A node sees no map before its restart is recorded.
                state.nodes[at].map = (state.metadata.map.version, state.partition().clone());
            }
            Step::StartLeading(at) => {
                let node = &mut state.nodes[at];
                (node.led_generation, node.seen_generation) = (node.map.1.generation, node.map.1.generation);
                (node.known, node.needs) = (Default::default(), bits(&node.map.1.in_sync));
                node.reads =
                    Reads { inherited: if self.has_reads { node.log } else { 0 }, ..Reads::default() };
            }
            Step::Write(at) => {
                state.nodes[at].log |= 1 << state.written;
                state.written += 1;
            }
            Step::Replicate(from, to) => {
                let (process, log, led_generation) =
                    (state.nodes[to].process, state.nodes[from].log, state.nodes[from].led_generation);
                let leader = &mut state.nodes[from];
                let (_, known, seen) = leader.known[to];
                let has_begun = seen != 0 && known == process;
                leader.known[to] = (log, process, if has_begun { seen } else { leader.map.0 });
                if state.nodes[to].log & !log != 0 {
                    // A full sync.
                    state.nodes[to].reads.end();
                }
                (state.nodes[to].log, state.nodes[to].seen_generation) = (log, led_generation);
            }
            Step::Acknowledge(at) => state.acknowledged |= self.confirmed(&state, at),
            Step::AskInSync(at, set) => {
                let node = &mut state.nodes[at];
                let (version, partition) = &node.map;
                let new = (0..self.nodes).filter(|other| (set & !bits(&partition.in_sync)) >> other & 1 == 1);
                state.failures += u8::from(bits(&partition.in_sync) & !set != 0);
                let seen = new.map(|other| node.known[other].2).min().unwrap_or(*version);
                let seen = if self.flaw == InjectedBug::BlindGrowth { u64::MAX } else { seen };
                let in_sync = (0..self.nodes).filter(|other| set >> other & 1 == 1).map(id).collect();
                let generation = partition.generation;
                node.needs = if self.flaw == InjectedBug::HastyShrink { set } else { node.needs | set };
                state.asked.push((at, Change::InSync { partition: state.at, generation, in_sync, seen }));
            }
            Step::AskHandOver(at, to) => {
                let generation = state.nodes[at].map.1.generation;
                state.nodes[at].holds = self.flaw != InjectedBug::HalfHandOver;
                state.asked.push((at, Change::HandOver { partition: state.at, generation, to: id(to) }));
            }
            Step::Decide(which) => {
                let (_, change) = state.asked.remove(which);
                state.apply(change);
            }
            Step::Replica(step) => self.take_read_step(&mut state, step),
        }
        // Clear leader-only state on other nodes, so that it does not multiply the states.
        for (at, node) in state.nodes.iter_mut().enumerate() {
            let (_, partition) = &node.map;
            node.seen_generation = node.seen_generation.max(partition.generation);
            if partition.leader != Some(id(at)) || node.led_generation != partition.generation {
                (node.led_generation, node.holds, node.needs, node.known) = Default::default();
                (node.reads.holders, node.reads.inherited) = (0, 0);
            }
        }
        state
    }

    /// The invariant that a state violates, if any.
    fn fault(&self, state: &State) -> Option<&'static str> {
        let serving: Vec<usize> = (0..self.nodes).filter(|node| state.serves(*node)).collect();
        if serving.len() > 1 {
            return Some("two nodes serve");
        }
        if state.is_lost {
            let is_single = state.failures < 2 && !self.begins_alone && !self.may_unassign;
            return is_single.then_some("one failure lost the last replica");
        }
        let misses = |node: &usize| state.acknowledged & !state.nodes[*node].log != 0;
        if (0..self.nodes).any(|node| self.serves_reads(state, node) && misses(&node)) {
            return Some(STALE);
        }
        // Any in-sync replica may lead next.
        let in_sync = (0..self.nodes)
            .filter(|node| state.nodes[*node].is_up && state.partition().in_sync.contains(&id(*node)));
        serving.into_iter().chain(in_sync).any(|node| misses(&node)).then_some(LOST)
    }

    /// Returns the number of reachable states, or the steps to one that violates an invariant.
    fn search(&self) -> Result<usize, String> {
        let mut seen = HashSet::new();
        let mut states = vec![(self.start(), usize::MAX, None)];
        let mut at = 0;
        while at < states.len() {
            let state = states[at].0.clone();
            for step in self.steps(&state) {
                let Some(next) = self.take(&state, step) else { continue };
                if !seen.insert(next.key()) {
                    continue;
                }
                let fault = self.fault(&next);
                states.push((next, at, Some(step)));
                if let Some(fault) = fault {
                    return Err(format!("{fault}: {:?}", path(&states)));
                }
            }
            at += 1;
        }
        Ok(states.len())
    }
}

/// The steps that have led to the last state.
fn path(states: &[(State, usize, Option<Step>)]) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut at = states.len() - 1;
    while let Some((_, before, Some(step))) = states.get(at) {
        steps.push(*step);
        at = *before;
    }
    steps.reverse();
    steps
}

fn two_nodes(failures: u8, begins_alone: bool, flaw: InjectedBug) -> Model {
    Model { nodes: 2, failures, begins_alone, flaw, has_reads: false, may_unassign: false }
}

#[test]
fn no_order_of_events_loses_a_write_or_allows_two_leaders() {
    for begins_alone in [false, true] {
        let found = two_nodes(1, begins_alone, InjectedBug::None).search();
        println!("begins alone: {begins_alone}: {found:?} states");
        assert!(found.is_ok_and(|states| states > 1000));
    }
}

/// Takes minutes and some gigabytes.
#[test]
#[ignore = "there are many more states"]
fn two_failures_lose_no_write_and_allow_no_second_leader() {
    let found = two_nodes(2, false, InjectedBug::None).search();
    println!("{found:?} states");
    assert!(found.is_ok());
}

#[test]
fn injected_bugs_are_found() {
    for (flaw, begins_alone, expected) in [
        (InjectedBug::HastyShrink, false, LOST),
        (InjectedBug::BlindGrowth, true, LOST),
        (InjectedBug::HalfHandOver, false, "two nodes serve"),
        (InjectedBug::EarlyDown, false, "one failure lost the last replica"),
        (InjectedBug::OldMap, false, ""),
    ] {
        let found = two_nodes(1, begins_alone, flaw).search();
        println!("{flaw:?}: {found:?}");
        assert!(found.is_err_and(|fault| fault.starts_with(expected)), "{flaw:?}");
    }
}
