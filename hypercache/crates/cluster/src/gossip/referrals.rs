//! Finds the cluster that a node's seeds lead to.
//!
//! A member's affiliation is its stored cluster. Any other node has the affiliation of its seeds. A node that merely
//! contacts a process does not change that process's affiliation, because the node may be looking for the previous
//! owner of the address.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

use crate::identity::ClusterId;
use crate::label::{Affiliation, Label};

/// How long a referral is valid. A node asks its seeds at least once per second until it is a member.
const REFERRAL_LIFE: Duration = Duration::from_secs(5);
/// The longest chain of seeds to a member. Without a limit, two nodes would refer each other to a dead cluster forever.
const HOPS_MAX: u8 = 4;

#[derive(Debug, Clone, Copy)]
struct Referral {
    to: Affiliation,
    hops: u8,
    is_from_seed: bool,
    at: Instant,
}

/// The affiliations that a node's seeds have reported, and the affiliations of callers from the cluster in its identity
/// file.
#[derive(Debug, Default)]
pub struct Referrals(BTreeMap<SocketAddr, Referral>);

impl Referrals {
    pub fn record(&mut self, from: SocketAddr, label: &Label, is_from_seed: bool) {
        self.0.retain(|_, referral| referral.at.elapsed() < REFERRAL_LIFE);
        if !is_from_seed && self.0.get(&from).is_some_and(|known| known.is_from_seed) {
            return;
        }
        let referral =
            |to| Referral { to, hops: label.hops.saturating_add(1), is_from_seed, at: Instant::now() };
        match label.affiliation {
            Some(to) => self.0.insert(from, referral(to)),
            None => self.0.remove(&from),
        };
    }

    fn current(&self) -> impl Iterator<Item = &Referral> {
        self.0.values().filter(|referral| referral.at.elapsed() < REFERRAL_LIFE)
    }

    /// Whether any current referral names a cluster that has formed.
    pub fn name_a_cluster(&self) -> bool {
        self.current().next().is_some()
    }

    /// The affiliation that the most seeds have, with the number of hops to a member. Returns none if two clusters tie,
    /// as when another cluster has taken the address of a seed.
    pub fn choose(&self, promise: Option<ClusterId>) -> Option<(Affiliation, u8)> {
        let is_possible = |referral: &&Referral| {
            referral.hops <= HOPS_MAX && promise.is_none_or(|promise| promise == referral.to.id)
        };
        let mut tally = BTreeMap::new();
        for referral in self.current().filter(is_possible) {
            let (seeds, hops) = tally.entry(referral.to).or_insert((0, u8::MAX));
            (*seeds, *hops) = (*seeds + usize::from(referral.is_from_seed), referral.hops.min(*hops));
        }
        // The nodes of a cluster that is moving do not all know its lineage.
        let merit = |(to, (seeds, _)): &(&Affiliation, &(usize, u8))| (*seeds, to.lineage.is_some());
        let best = tally.iter().max_by_key(merit)?;
        let is_alone = tally.iter().filter(|other| merit(other) == merit(&best)).count() == 1;
        is_alone.then_some((*best.0, best.1.1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeId;

    fn cluster(id: u64, lineage: Option<u64>) -> Option<Affiliation> {
        Some(Affiliation { id: ClusterId(id), lineage })
    }

    fn at(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    fn member(affiliation: Option<Affiliation>) -> Label {
        Label { node: NodeId(1), promise: None, affiliation, hops: 0, is_to_seed: false }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_follows_the_most_seeds_and_no_tie() {
        let (production, staging) = (cluster(1, Some(0)), cluster(2, Some(0)));
        for (seeds, caller, expected) in [
            (&[None, production][..], None, production),
            (&[staging, production, production], None, production),
            (&[staging, production], None, None),
            (&[cluster(1, Some(5)), production], None, None),
            (&[cluster(1, None), production], None, production),
            (&[None], production, production),
            (&[staging], production, staging),
        ] {
            let mut referrals = Referrals::default();
            (1..).zip(seeds).for_each(|(port, seed)| referrals.record(at(port), &member(*seed), true));
            (8..=9).for_each(|port| referrals.record(at(port), &member(caller), false));
            assert_eq!(referrals.choose(None).map(|(to, _)| to), expected, "{seeds:?} {caller:?}");
            assert!(referrals.name_a_cluster());
            tokio::time::sleep(REFERRAL_LIFE).await;
            assert!(referrals.choose(None).is_none() && !referrals.name_a_cluster());
        }
    }

    #[tokio::test]
    async fn nodes_that_refer_each_other_forget_a_dead_cluster() {
        let mut label = member(cluster(1, Some(0)));
        for _ in 0..=HOPS_MAX {
            assert!(label.affiliation.is_some());
            let mut referrals = Referrals::default();
            referrals.record(at(1), &label, true);
            let (affiliation, hops) = referrals.choose(None).unzip();
            label = Label { affiliation, hops: hops.unwrap_or(u8::MAX), ..label };
        }
        assert_eq!(label.affiliation, None);
    }
}
