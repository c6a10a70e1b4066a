//! Decides whether a node is admitted, waits or is refused.
//!
//! `decide` is a pure function of the `Evidence` at each step of a node's way into a cluster. The other modules gather
//! that evidence and act on the verdict, and `next_step` explains it. No verdict is remembered, so a node is judged
//! again when its evidence has changed.

mod evidence;
mod reason;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::time::Duration;

use Verdict::{Admit, Refuse, Wait};
pub use evidence::{Candidate, Data, Evidence, Founders, Invitation, Namesake, Own};
use hypercache_cluster_transport::lineage::Lineage;
pub use reason::Reason;

use crate::claim::{Admission, Claim};
use crate::label::Label;
use crate::map::Endpoint;
use crate::wire::Occupant;

/// How long a member that may still have the only copy of some keys in its memory must be down before it is replaced.
const VOLATILE_WAIT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Admit,
    /// The node may belong here, but cannot take part yet.
    Wait(Reason),
    /// The node does not belong here, and must not be bound to this cluster.
    Refuse(Reason),
}

impl Verdict {
    /// For a caller that reports a wait and a refusal alike.
    pub fn into_result(self) -> Result<(), String> {
        match self {
            Admit => Ok(()),
            Wait(reason) | Refuse(reason) => Err(reason.to_string()),
        }
    }
}

pub fn decide(evidence: Evidence<'_>) -> Verdict {
    match evidence {
        Evidence::Datagram { own, sender, is_unsolicited } => datagram(own, sender, is_unsolicited),
        Evidence::Announcement { own, other, .. } | Evidence::Connection { own, other, .. }
            if !may_talk(own, other) =>
        {
            Refuse(Reason::OtherLineage)
        }
        Evidence::Announcement { own, other, chosen } => {
            let merit = |claim| (lineages(&own.claim, claim).is_none(), rank(claim));
            match chosen {
                // At one address, the later process has replaced the earlier one.
                Some(chosen) if chosen.rpc != other.rpc && merit(other) < merit(chosen) => {
                    Wait(Reason::OtherAddress { known: chosen.rpc.clone(), claimed: other.rpc.clone() })
                }
                _ => Admit,
            }
        }
        Evidence::Connection { other, expected, .. } => match expected {
            Some(known) if *known != other.rpc => {
                Wait(Reason::OtherAddress { known: known.clone(), claimed: other.rpc.clone() })
            }
            None if other.is_moved => Wait(Reason::UnknownAddress(other.rpc.clone())),
            _ => Admit,
        },
        Evidence::Twin { own, other, started_moved, occupant } => match occupant {
            _ if !yields(own, other, started_moved) => Admit,
            Occupant::Duplicate => Refuse(Reason::Duplicate(other.rpc.clone())),
            Occupant::Stalled => Wait(Reason::StalledTwin),
            Occupant::None => Admit,
        },
        Evidence::Founders(founders) => founding(founders),
        Evidence::Invitation(invitation) => joining(invitation),
        Evidence::Candidate(candidate) => candidacy(candidate),
    }
}

/// Nodes are admitted only from gossip, so this decides who can join. Apart from `is_unsolicited`, it is symmetric.
fn datagram(own: Label, sender: Label, is_unsolicited: bool) -> Verdict {
    let promises = own.promise.zip(sender.promise);
    match (own.affiliation, sender.affiliation) {
        // Founders compete until one of them has formed the cluster.
        (None, None) => Admit,
        // A copied cluster has the ID of its original, which may be looking for the previous owner of this address.
        (Some(mine), Some(theirs)) if promises.is_some_and(|(own, theirs)| own == theirs) => {
            let is_other = theirs.lineage.is_some() && theirs.lineage != mine.lineage;
            if is_other && is_unsolicited && own.is_member() { Refuse(Reason::OtherLineage) } else { Admit }
        }
        _ if promises.is_some_and(|(own, theirs)| own == theirs) => Admit,
        (None, Some(_)) => Refuse(Reason::NoSeed),
        (Some(_), None) => Refuse(Reason::OtherSeeds),
        (mine, theirs) if promises.is_none() && mine == theirs => Admit,
        _ => Refuse(Reason::OtherCluster),
    }
}

/// The lineages of two processes, if both have one and they differ.
fn lineages<'a>(one: &'a Claim, other: &'a Claim) -> Option<(&'a Lineage, &'a Lineage)> {
    one.lineage.as_ref().zip(other.lineage.as_ref()).filter(|(one, other)| one.id() != other.id())
}

/// Whether a process works as a member at its recorded address.
fn is_serving(claim: &Claim) -> bool {
    claim.has_lease && !claim.is_moved
}

/// A node that has missed a fork follows it only if its operator has moved it, or has pointed it there while its own
/// cluster does not work.
fn may_talk(own: &Own, other: &Claim) -> bool {
    let Some((mine, theirs)) = lineages(&own.claim, other) else { return true };
    let may_follow = own.claim.is_moved || !own.claim.has_lease && own.seeded.contains(&theirs.id());
    mine.descends_from(theirs) && !is_serving(other) || theirs.descends_from(mine) && may_follow
}

/// Orders processes with one ID. A later process is established only if the earlier one was unreachable, and then it
/// has the node's votes and writes.
fn rank(claim: &Claim) -> (u64, bool, Reverse<u64>, u64) {
    (claim.established, !claim.is_moved, Reverse(claim.started), claim.process)
}

/// Whether this process must exit if `other`, which has its ID, is alive.
fn yields(own: &Own, other: &Claim, started_moved: bool) -> bool {
    match lineages(&own.claim, other) {
        // Of two processes that advertise one address, the probe finds the one that has it.
        _ if other.rpc == own.claim.rpc => true,
        None => !own.claim.has_lease && rank(other) > rank(&own.claim),
        // The copies have the seeds of the original, but have forked before they heard of it.
        Some((mine, theirs)) if mine.descends_from(theirs) => {
            started_moved
                && own.seeded.contains(&theirs.id())
                && is_serving(other)
                && other.started < own.claim.started
        }
        Some(_) => other.established > 0 && may_talk(own, other),
    }
}

fn founding(it: &Founders) -> Verdict {
    let is_foreign = |&(cluster, member): &_| it.data.is_foreign_to(cluster, member);
    match it.same_name {
        _ if !it.has_promised && !it.members.is_empty() && it.members.iter().all(is_foreign) => {
            Refuse(Reason::UnknownKeys)
        }
        _ if it.nodes < it.expect => Wait(Reason::TooFewNodes),
        // Invitations are binding, so an attempt that a crash has interrupted goes on without the seeds.
        _ if it.awaits_seeds && it.members.is_empty() && !it.has_invited => Wait(Reason::Seeds),
        Some([original, namesake]) if it.members.is_empty() => {
            Refuse(Reason::SameName { original, namesake })
        }
        _ if it.is_loading => Wait(Reason::Loading),
        _ if !it.members.is_empty() => Wait(Reason::Uninvited),
        _ => Admit,
    }
}

fn joining(it: &Invitation) -> Verdict {
    let is_seeded = it
        .affiliation
        .is_some_and(|own| own.id == it.cluster && own.lineage.is_none_or(|lineage| lineage == it.lineage));
    match (&it.mismatch, it.promise) {
        (Some(setting), _) => Refuse(Reason::Settings(setting.clone())),
        (_, Some(promise)) if promise.cluster == it.cluster => Admit,
        (_, Some(promise)) => Refuse(Reason::Promised(promise)),
        _ if !it.is_founding && !is_seeded => Refuse(Reason::NotSeeded),
        _ if it.data == Data::Loading => Wait(Reason::Loading),
        _ if !it.is_founding && it.data.is_foreign_to(it.cluster, it.from) => Refuse(Reason::OwnKeys),
        _ => Admit,
    }
}

/// Gossip and the metadata may change before the admission commits, so `ClusterMetadata::apply` repeats the checks
/// that protect a name and persistent data.
fn candidacy(it: &Candidate) -> Verdict {
    match &it.namesake {
        // A new node cannot know whether it may join until it has loaded its data.
        _ if it.is_loading => Wait(Reason::Loading),
        _ if it.is_outdated => Refuse(Reason::OlderBuild),
        None => Admit,
        // The node may have reached the wrong cluster through a reused address.
        Some(other) if other.is_up => Refuse(Reason::NameTaken(other.member)),
        Some(other) if other.has_left_its_data => Admit,
        Some(other) if other.has_only_copy => Wait(Reason::OnlyCopy(other.member)),
        // A process that has lost its address has ended, and its memory is gone.
        Some(other) if !other.is_needed || other.has_lost_its_address => Admit,
        Some(other) if other.silent_for < VOLATILE_WAIT => Wait(Reason::InMemory(other.member)),
        Some(_) => Admit,
    }
}

impl Admission for Own {
    fn claim(&self) -> &Claim {
        &self.claim
    }

    fn check(&self, other: &Claim, expected: Option<&Endpoint>) -> Result<(), String> {
        decide(Evidence::Connection { own: self, other, expected }).into_result()
    }
}
