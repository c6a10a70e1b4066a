//! Adds reads at replicas to the model. A write that such a read has returned counts as acknowledged.

use super::*;

/// A node's part in read leases.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Reads {
    /// Whether it holds a read lease.
    pub is_leased: bool,
    /// The writes that a leader has reported to it as confirmed.
    pub confirmed: Bits,
    /// As a leader, the nodes that may hold one of its leases.
    pub holders: Bits,
    /// As a leader, the writes that it had when it began.
    pub inherited: Bits,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum ReadStep {
    /// A leader grants or renews a replica's lease, and reports what it has confirmed.
    Grant(usize, usize),
    /// The answer to a forwarded batch reports what was confirmed. It can arrive at any later time, under any leader.
    Answer(usize),
    /// A lease expires or is revoked.
    End(usize),
    /// A leader learns that a lease has ended.
    Forget(usize, usize),
    Read(usize),
    /// The controller takes the partition from a replica, without asking the leader.
    Unassign(usize),
}

impl Model {
    pub(super) fn read_steps(&self) -> Vec<ReadStep> {
        let mut steps = Vec::new();
        for node in (0..self.nodes).filter(|_| self.has_reads) {
            steps.extend(
                [ReadStep::Answer, ReadStep::End, ReadStep::Read, ReadStep::Unassign].map(|step| step(node)),
            );
            for other in (0..self.nodes).filter(|other| *other != node) {
                steps.extend([ReadStep::Grant(node, other), ReadStep::Forget(node, other)]);
            }
        }
        steps
    }

    /// Whether a node would answer a read from its replica.
    pub(super) fn serves_reads(&self, state: &State, at: usize) -> bool {
        let node = &state.nodes[at];
        let is_confirmed = node.log & !node.reads.confirmed == 0;
        node.reads.is_leased && (is_confirmed || self.flaw == InjectedBug::UncommittedRead)
    }

    /// Whether the leases of earlier leaders have ended.
    pub(super) fn may_start_leading(&self, state: &State) -> bool {
        self.flaw == InjectedBug::InheritedLease || state.nodes.iter().all(|node| !node.reads.is_leased)
    }

    pub(super) fn can_take_read_step(&self, state: &State, step: ReadStep) -> bool {
        let partition = state.partition();
        match step {
            ReadStep::Grant(from, to) => {
                let (leader, replica) = (&state.nodes[from], &state.nodes[to]);
                let is_in_sync = |node: &Node| {
                    node.map.1.generation == leader.led_generation && node.map.1.in_sync.contains(&id(to))
                };
                let (has, _, seen) = leader.known[to];
                let floor = self.confirmed(state, from)
                    | (leader.log & state.acknowledged)
                    | leader.reads.inherited
                    | has;
                state.serves(from)
                    && leader.needs >> to & 1 == 1
                    && seen != 0
                    && is_in_sync(leader)
                    && is_in_sync(replica)
                    && replica.has_lease
                    && floor & !replica.log == 0
            }
            ReadStep::Answer(at) | ReadStep::End(at) => state.nodes[at].reads.is_leased,
            ReadStep::Forget(from, to) => {
                state.nodes[from].reads.holders >> to & 1 == 1 && !state.nodes[to].reads.is_leased
            }
            ReadStep::Read(at) => {
                self.serves_reads(state, at) && state.nodes[at].log & !state.acknowledged != 0
            }
            ReadStep::Unassign(at) => {
                self.may_unassign
                    && partition.replicas.len() == self.nodes
                    && partition.leader.is_some_and(|leader| leader != id(at))
            }
        }
    }

    pub(super) fn take_read_step(&self, state: &mut State, step: ReadStep) {
        match step {
            ReadStep::Grant(from, to) => {
                let confirmed = self.confirmed(state, from);
                if self.flaw != InjectedBug::NoReadLease {
                    state.nodes[from].reads.holders |= 1 << to;
                }
                let reads = &mut state.nodes[to].reads;
                (reads.is_leased, reads.confirmed) = (true, confirmed);
            }
            ReadStep::Answer(at) if self.flaw == InjectedBug::HastyAnswer => {
                state.nodes[at].reads.confirmed = (1 << state.written) - 1;
            }
            ReadStep::Answer(at) => state.nodes[at].reads.confirmed |= state.acknowledged,
            ReadStep::End(at) => state.nodes[at].reads.end(),
            ReadStep::Forget(from, to) => state.nodes[from].reads.holders &= !(1 << to),
            ReadStep::Read(at) => state.acknowledged |= state.nodes[at].log,
            ReadStep::Unassign(at) => {
                let replicas = (0..self.nodes).filter(|node| *node != at).map(id).collect();
                let (partition, generation) = (state.at, state.partition().generation);
                state.apply(Change::Place { partition, generation, replicas });
            }
        }
    }
}

impl Reads {
    pub(super) fn end(&mut self) {
        (self.is_leased, self.confirmed) = (false, 0);
    }
}

fn with_reads(nodes: usize, failures: u8, flaw: InjectedBug) -> Model {
    Model { nodes, failures, flaw, begins_alone: false, has_reads: true, may_unassign: false }
}

#[test]
#[ignore = "too slow for `cargo test`"]
fn no_order_of_events_lets_a_replica_serve_a_stale_read() {
    let found = with_reads(2, 1, InjectedBug::None).search();
    println!("{found:?} states");
    assert!(found.is_ok_and(|states| states > 1000));
}

/// Takes minutes and some gigabytes.
#[test]
#[ignore = "there are many more states"]
fn larger_clusters_and_moves_let_no_replica_serve_a_stale_read() {
    for model in [
        Model { may_unassign: true, ..with_reads(2, 1, InjectedBug::None) },
        with_reads(3, 0, InjectedBug::None),
    ] {
        let found = model.search();
        println!("{} nodes: {found:?} states", model.nodes);
        assert!(found.is_ok());
    }
}

#[test]
fn injected_bugs_in_replica_reads_are_found() {
    for (model, expected) in [
        (with_reads(2, 1, InjectedBug::NoReadLease), STALE),
        // A read has returned the write, but an in-sync replica lacks it.
        (with_reads(3, 0, InjectedBug::UncommittedRead), LOST),
        (with_reads(3, 0, InjectedBug::HastyAnswer), LOST),
        (Model { may_unassign: true, ..with_reads(2, 1, InjectedBug::InheritedLease) }, STALE),
    ] {
        let found = model.search();
        println!("{:?}: {found:?}", model.flaw);
        assert!(found.is_err_and(|fault| fault.starts_with(expected)), "{:?}", model.flaw);
    }
}
