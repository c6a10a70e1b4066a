//! Decides which process is a node, when its data directory may have been copied.
//!
//! A copy has the ID of the original, so each process also sends a `Claim`, by gossip and in every handshake.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Endpoint;
use crate::lineage::Lineage;

/// Why a node does not talk to one of another lineage.
pub const OTHER_LINEAGE: &str = "one of the two nodes belongs to a cluster that was started from copies of the other's \
    data directories. If this is one cluster that has moved, add its new addresses to cluster.seeds on the node that \
    stayed. Otherwise give each cluster only its own nodes as seeds";

/// A process's evidence that it is the node whose ID it has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// Random for each process.
    pub process: u64,
    /// When the process started, in Unix milliseconds.
    pub started: u64,
    /// Its advertised RPC address.
    pub rpc: Endpoint,
    /// Whether its metadata has another address for it.
    pub is_moved: bool,
    /// None until it has metadata.
    pub lineage: Option<Lineage>,
    pub has_lease: bool,
    /// The metadata version at which it first had a lease at its recorded address, or 0.
    pub established: u64,
}

impl Claim {
    /// The claim of a process that has no metadata yet.
    pub fn new(rpc: Endpoint, started: u64) -> Self {
        Self {
            process: rand::random(),
            started,
            rpc,
            is_moved: false,
            lineage: None,
            has_lease: false,
            established: 0,
        }
    }

    fn lineages<'a>(&'a self, other: &'a Self) -> Option<(&'a Lineage, &'a Lineage)> {
        self.lineage.as_ref().zip(other.lineage.as_ref()).filter(|(own, other)| own.id() != other.id())
    }

    /// Whether the process works as a member at its recorded address.
    fn is_serving(&self) -> bool {
        self.has_lease && !self.is_moved
    }

    /// Whether this process may talk to another. `seeded` has the IDs of the lineages that its own seeds belong to.
    ///
    /// A node that has missed a fork follows it only if its operator has moved it or pointed it there while its own
    /// cluster does not work.
    pub fn accepts(&self, other: &Self, seeded: &BTreeSet<u64>) -> bool {
        let Some((own, theirs)) = self.lineages(other) else { return true };
        let may_follow = self.is_moved || !self.has_lease && seeded.contains(&theirs.id());
        own.descends_from(theirs) && !other.is_serving() || theirs.descends_from(own) && may_follow
    }

    /// Orders processes with one ID. A later process is established only if the earlier one was unreachable, and then
    /// it has the node's votes and writes.
    fn rank(&self) -> impl Ord {
        (self.established, !self.is_moved, Reverse(self.started), self.process)
    }

    /// Whether this process takes `one` for a node rather than `other`, which has the same ID.
    pub fn prefers(&self, one: &Self, other: &Self) -> bool {
        (self.lineages(one).is_none(), one.rank()) >= (self.lineages(other).is_none(), other.rank())
    }

    /// Whether this process must exit if `other`, which has its ID, is alive.
    pub fn yields_to(&self, other: &Self, started_moved: bool, seeded: &BTreeSet<u64>) -> bool {
        match self.lineages(other) {
            None => !self.has_lease && other.rank() > self.rank(),
            // The copies have the seeds of the original, but have forked before they heard of it.
            Some((own, theirs)) if own.descends_from(theirs) => {
                started_moved
                    && seeded.contains(&theirs.id())
                    && other.is_serving()
                    && other.started < self.started
            }
            Some(_) => other.established > 0 && self.accepts(other, seeded),
        }
    }
}

/// Decides which processes this one keeps connections with.
#[derive(Debug, Default)]
pub struct Admission {
    /// Without one, every peer is accepted.
    pub own: Option<Claim>,
    /// See `Claim::accepts`.
    pub seeded: BTreeSet<u64>,
}

impl Admission {
    /// Checks a peer's claim. `expected` is the address at which this node would call that peer.
    pub fn check(&self, claim: Option<&Claim>, expected: Option<&Endpoint>) -> Result<(), String> {
        let Some(own) = &self.own else { return Ok(()) };
        let claim = claim.ok_or("the peer sent no claim")?;
        match expected {
            _ if !own.accepts(claim, &self.seeded) => Err(OTHER_LINEAGE.to_owned()),
            Some(expected) if *expected != claim.rpc => Err(format!(
                "the node is known at {expected}, not at {}; a new address is accepted once gossip has lost the old one",
                claim.rpc
            )),
            None if claim.is_moved => {
                Err(format!("the node's new address {} is accepted once gossip has found it", claim.rpc))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> Endpoint {
        Endpoint { host: "127.0.0.1".to_owned(), port }
    }

    /// A member that has just restarted, after these forks.
    fn restarted(forks: &[u64]) -> Claim {
        let mut lineage = Lineage::default();
        for id in forks {
            lineage.begin_fork(*id);
            lineage.finish_fork();
        }
        Claim { lineage: Some(lineage), process: 0, ..Claim::new(at(1), 100) }
    }

    fn serving(forks: &[u64]) -> Claim {
        Claim { has_lease: true, established: 7, started: 50, ..restarted(forks) }
    }

    fn moved(forks: &[u64]) -> Claim {
        Claim { is_moved: true, rpc: at(2), ..restarted(forks) }
    }

    #[test]
    fn a_node_follows_a_fork_only_if_it_was_moved_or_pointed_there() {
        let (none, seeded) = (BTreeSet::new(), BTreeSet::from([6]));
        let fork = serving(&[5, 6]);
        for (node, expected) in [
            (restarted(&[]), [false, true]),
            (restarted(&[5]), [false, true]),
            (moved(&[5]), [true, true]),
            (serving(&[5]), [false, false]),
            (moved(&[5, 9]), [false, false]),
            (serving(&[5, 6]), [true, true]),
            (Claim::new(at(3), 0), [true, true]),
        ] {
            assert_eq!([node.accepts(&fork, &none), node.accepts(&fork, &seeded)], expected, "{node:?}");
        }
    }

    #[test]
    fn of_two_processes_only_the_one_that_is_not_established_yields() {
        let seeded = BTreeSet::from([0]);
        for (stays, exits) in [
            (serving(&[]), moved(&[])),
            (restarted(&[]), Claim { started: 1, ..moved(&[]) }),
            (moved(&[]), Claim { started: 101, ..moved(&[]) }),
            // The original returns after its copy has replaced it.
            (Claim { established: 9, ..serving(&[]) }, Claim { has_lease: false, ..serving(&[]) }),
            (serving(&[]), Claim { started: 60, established: 9, ..serving(&[5]) }),
            (serving(&[5]), moved(&[])),
        ] {
            assert!(exits.yields_to(&stays, true, &seeded), "{exits:?}");
            assert!(!stays.yields_to(&exits, true, &seeded), "{stays:?}");
            assert!(stays.prefers(&stays, &exits) && !stays.prefers(&exits, &stays), "{stays:?}");
        }
        // An original that restarts beside a running copy of its cluster.
        assert!(!restarted(&[]).yields_to(&serving(&[5]), false, &seeded));
    }

    /// Every state of a process, with the lineages of its seeds.
    fn states(process: u64) -> Vec<(Claim, BTreeSet<u64>)> {
        let mut states = Vec::new();
        for forks in [&[][..], &[5], &[5, 6], &[9]] {
            for bits in 0..32_u64 {
                let [is_moved, has_lease, is_old, is_established, has_all_seeds] =
                    [0, 1, 2, 3, 4].map(|bit| (bits >> bit) & 1 == 1);
                let (started, established) = (u64::from(!is_old), u64::from(is_established));
                let claim = Claim { process, is_moved, has_lease, started, established, ..restarted(forks) };
                let seeded = if has_all_seeds {
                    [0, 5, 6, 9].into()
                } else {
                    [forks.last().copied().unwrap_or(0)].into()
                };
                states.push((claim, seeded));
            }
        }
        states
    }

    #[test]
    fn no_pair_of_processes_harms_a_serving_node() {
        for (one, seeded) in &states(1) {
            for (other, other_seeded) in &states(2) {
                let pair = (one, other);
                let yields = one.yields_to(other, true, seeded);
                assert!(!(yields && other.yields_to(one, true, other_seeded)), "both exit: {pair:?}");
                if one.is_serving() {
                    assert!(!one.yields_to(other, false, seeded), "the original exits: {pair:?}");
                    assert!(!yields || seeded.len() > 1, "a drill with its own seeds exits: {pair:?}");
                }
                if one.is_serving() && other.is_serving() && one.lineages(other).is_some() {
                    assert!(!one.accepts(other, seeded), "two clusters talk: {pair:?}");
                }
            }
        }
    }

    #[test]
    fn a_peer_is_accepted_only_at_its_expected_address() {
        let admission = Admission { own: Some(serving(&[])), seeded: BTreeSet::new() };
        for (claim, expected, is_accepted) in [
            (restarted(&[]), None, true),
            (restarted(&[]), Some(at(2)), false),
            (moved(&[]), None, false),
            (moved(&[]), Some(at(1)), false),
            (moved(&[]), Some(at(2)), true),
            (serving(&[5]), Some(at(1)), false),
        ] {
            assert_eq!(admission.check(Some(&claim), expected.as_ref()).is_ok(), is_accepted, "{claim:?}");
        }
        assert!(admission.check(None, None).is_err());
    }
}
