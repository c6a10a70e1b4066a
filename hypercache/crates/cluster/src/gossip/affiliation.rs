//! Decides which cluster a process gossips with. Nodes are admitted only from gossip, so this decides who can join.
//!
//! A member's affiliation is its stored cluster. Any other node has the affiliation of its seeds. A node that merely
//! contacts a process does not change that process's affiliation, because the node may be looking for the previous
//! owner of the address.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

use crate::NodeId;
use crate::identity::ClusterId;

/// How long a referral is valid. A node asks its seeds at least once per second until it is a member.
const REFERRAL_LIFE: Duration = Duration::from_secs(5);
/// The longest chain of seeds to a member. Without a limit, two nodes would refer each other to a dead cluster forever.
const HOPS_MAX: u8 = 4;

/// The cluster that a process belongs to, or is about to join.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Affiliation {
    pub id: ClusterId,
    /// Unknown before the first map, and at a new address, where the cluster may yet fork.
    pub lineage: Option<u64>,
}

/// Describes the sender of a gossip datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Label {
    pub node: NodeId,
    /// The cluster that the sender has promised to join, which may not have formed.
    pub promise: Option<ClusterId>,
    pub affiliation: Option<Affiliation>,
    /// The number of referrals between the sender and the cluster's metadata; 0 for a member.
    pub hops: u8,
    /// Whether the receiver is a seed of the sender.
    pub is_to_seed: bool,
}

impl Label {
    pub fn is_member(&self) -> bool {
        self.hops == 0
    }

    /// Checks that the process with this label may gossip with another. The relation is symmetric.
    pub fn check(&self, other: &Self) -> Result<(), &'static str> {
        match (self.promise.zip(other.promise), self.affiliation, other.affiliation) {
            (Some((own, theirs)), ..) if own == theirs => Ok(()),
            // Founders compete until one of them has formed the cluster.
            (_, None, None) => Ok(()),
            (None, own, theirs) if own == theirs => Ok(()),
            (_, None, Some(_)) => Err(NO_SEED),
            (_, Some(_), None) => Err(OTHER_SEEDS),
            _ => Err(OTHER_CLUSTER),
        }
    }

    /// Appends the label to a gossip message.
    pub fn write(&self, out: &mut Vec<u8>) {
        let id = self.affiliation.map(|cluster| cluster.id.0);
        let lineage = self.affiliation.and_then(|cluster| cluster.lineage);
        out.extend(self.node.0.to_le_bytes());
        out.extend([self.hops, self.is_to_seed.into(), self.affiliation.is_some().into()]);
        for number in [self.promise.map(|cluster| cluster.0), id, lineage] {
            out.push(number.is_some().into());
            out.extend(number.into_iter().flat_map(u64::to_le_bytes));
        }
    }

    /// Parses the bytes after a gossip message. Later builds may append more.
    pub fn read(mut bytes: &[u8]) -> Option<Self> {
        let node = NodeId(u32::from_le_bytes(take(&mut bytes)?));
        let [hops, is_to_seed, is_affiliated] = take::<3>(&mut bytes)?;
        let mut number = || match take::<1>(&mut bytes)? {
            [0] => Some(None),
            _ => take(&mut bytes).map(|number| Some(u64::from_le_bytes(number))),
        };
        let (promise, id, lineage) = (number()?.map(ClusterId), number()?.map(ClusterId), number()?);
        // Below `features::LOWEST`, a node of 0.5.0 names its cluster only in its promise.
        let affiliation =
            if is_affiliated == 0 { None } else { Some(Affiliation { id: id.or(promise)?, lineage }) };
        Some(Self { node, promise, affiliation, hops, is_to_seed: is_to_seed != 0 })
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*taken)
}

const NO_SEED: &str = "a cluster contacts this address, but this node's seeds do not lead to that cluster. If this node is \
    to join it, list the gossip addresses of its running members in cluster.seeds, and restart this node. Otherwise remove \
    this address from that cluster's seeds";
const OTHER_SEEDS: &str = "the peer's seeds do not lead to this cluster, or also lead to another one; correct its \
    cluster.seeds if it is to join";
const OTHER_CLUSTER: &str = "the peer belongs to another cluster, although the cluster name and the secret match; give \
    each cluster only its own nodes as seeds";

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

    fn cluster(id: u64, lineage: Option<u64>) -> Option<Affiliation> {
        Some(Affiliation { id: ClusterId(id), lineage })
    }

    fn at(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    fn member(affiliation: Option<Affiliation>) -> Label {
        Label { node: NodeId(1), promise: None, affiliation, hops: 0, is_to_seed: false }
    }

    /// Every state of a process in two clusters and a fork of the first.
    fn labels() -> Vec<Label> {
        let mut labels = Vec::new();
        let clusters = [(1, None), (1, Some(0)), (1, Some(5)), (2, Some(0))];
        for (id, lineage) in clusters {
            for affiliation in [None, cluster(id, lineage)] {
                for promise in [None, Some(ClusterId(id))] {
                    labels.push(Label {
                        node: NodeId(7),
                        promise,
                        affiliation,
                        hops: 2,
                        is_to_seed: id == 1,
                    });
                }
            }
        }
        labels
    }

    #[test]
    fn a_node_without_a_promise_gossips_only_where_its_seeds_lead() {
        for one in labels() {
            for other in labels() {
                let (pair, is_accepted) = ((one, other), one.check(&other).is_ok());
                assert_eq!(is_accepted, other.check(&one).is_ok(), "{pair:?}");
                match one.promise.zip(other.promise) {
                    None => assert_eq!(is_accepted, one.affiliation == other.affiliation, "{pair:?}"),
                    Some(_) if one.affiliation.or(other.affiliation).is_none() => assert!(is_accepted),
                    Some((own, theirs)) => assert_eq!(is_accepted, own == theirs, "{pair:?}"),
                }
            }
        }
    }

    #[test]
    fn a_label_is_read_back_and_a_truncated_one_is_rejected() {
        for label in labels() {
            let mut bytes = Vec::new();
            label.write(&mut bytes);
            assert!((0..bytes.len()).all(|length| Label::read(&bytes[..length]).is_none()), "{label:?}");
            bytes.push(9);
            assert_eq!(Label::read(&bytes), Some(label));
        }
        let without_cluster_id = [7, 0, 0, 0, 0, 0, 1, 0, 0, 0];
        assert_eq!(Label::read(&without_cluster_id), None);
        let only_promised = [7, 0, 0, 0, 0, 0, 1, 1, 5, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(Label::read(&only_promised).unwrap().affiliation, cluster(5, None));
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
