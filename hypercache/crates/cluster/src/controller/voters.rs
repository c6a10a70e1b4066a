//! Chooses the Raft voters, and moves votes and Raft leadership away from nodes that are draining.

use std::collections::BTreeSet;

use crate::controller::Controller;
use crate::gossip::LiveNodes;
use crate::map::MemberStatus;
use crate::{ClusterMap, NodeId};

/// The maximum number of Raft voters.
const VOTERS_MAX: usize = 5;

impl Controller {
    /// Takes the next step towards the wanted Raft membership. A failure is retried in the next round.
    pub(super) async fn update_voters(&self, map: &ClusterMap, live_nodes: &LiveNodes) {
        let (view, me) = (self.raft_group.view(), self.me());
        let members: BTreeSet<NodeId> = map.members.keys().copied().collect();
        let draining = map.members.values().filter(|member| member.standing == MemberStatus::Draining);
        let draining: BTreeSet<NodeId> = draining.map(|member| member.id).collect();
        let mut down = map.down();
        down.extend(
            members.iter().filter(|node| !view.voters.contains(node) && !live_nodes.contains_key(node)),
        );
        let mut voters = choose(&members, &view.voters, &down, &draining);
        if draining.contains(&me) && !voters.contains(&me) {
            let can_lead = |node: &&NodeId| map.stays(**node) && live_nodes.contains_key(node);
            if let Some(next) = voters.intersection(&view.voters).find(can_lead) {
                return self.raft_group.hand_over_to(*next).await;
            }
            // This node remains a voter until a successor has become one.
            voters.insert(me);
        }
        if !voters.is_empty() && (view.nodes != members || view.voters != voters) {
            drop(self.raft_group.set_members(&members, &voters).await);
        }
    }
}

/// Whether a draining node remains a voter, given the number of nodes that stay. It does if two nodes stay: three
/// voters tolerate one failure, and the two nodes still form a quorum after the draining node stops.
pub fn keeps_draining_voter(staying: usize) -> bool {
    staying == 2
}

/// Chooses the voters. Their number is odd, because one more would enlarge the quorum without tolerating another
/// failure. A voter stays unless it is down and can be replaced, or is draining. A node that is down never becomes a
/// voter, which could cost the quorum.
pub(super) fn choose(
    members: &BTreeSet<NodeId>,
    now: &BTreeSet<NodeId>,
    down: &BTreeSet<NodeId>,
    draining: &BTreeSet<NodeId>,
) -> BTreeSet<NodeId> {
    let is_eligible = |node: &NodeId| now.contains(node) || !down.contains(node);
    let mut order: Vec<NodeId> = members.iter().copied().filter(is_eligible).collect();
    let staying = order.iter().filter(|node| !down.contains(node) && !draining.contains(node)).count();
    let wanted = match staying {
        _ if draining.is_empty() => VOTERS_MAX,
        0 => VOTERS_MAX,
        staying if keeps_draining_voter(staying) => staying + 1,
        staying => staying.min(VOTERS_MAX),
    };
    let count = order.len().min(wanted);
    let count = if count.is_multiple_of(2) { count.saturating_sub(1) } else { count };
    order.sort_by_key(|node| (down.contains(node), draining.contains(node), !now.contains(node), *node));
    order.into_iter().take(count).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(nodes: &[u32]) -> BTreeSet<NodeId> {
        nodes.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn voters_are_an_odd_number_and_down_voters_are_replaced() {
        for (members, now, down, expected) in [
            (&[4][..], &[][..], &[][..], &[4][..]),
            (&[4, 5], &[5], &[], &[5]),
            (&[1, 2, 3], &[3], &[], &[1, 2, 3]),
            (&[1, 2, 3], &[1, 2, 3], &[2], &[1, 2, 3]),
            (&[1, 2, 3], &[1], &[2, 3], &[1]),
            (&[1, 2, 3], &[1], &[3], &[1]),
            (&[1, 2, 3, 4], &[2, 3, 4], &[], &[2, 3, 4]),
            (&[1, 2, 3, 4], &[2, 3, 4], &[3], &[1, 2, 4]),
            (&[1, 2, 3, 4, 5, 6, 7], &[1, 2, 3], &[], &[1, 2, 3, 4, 5]),
        ] {
            let chosen = choose(&set(members), &set(now), &set(down), &set(&[]));
            assert_eq!(chosen, set(expected), "{members:?} {now:?} {down:?}");
        }
    }

    #[test]
    fn the_nodes_that_stay_are_a_quorum_without_those_that_drain() {
        // Each of six nodes is up, draining or down, and is a voter or not.
        for case in 0..6_u32.pow(6) {
            let with = |holds: fn(u32) -> bool| -> BTreeSet<NodeId> {
                (0..6).filter(|node| holds(case / 6_u32.pow(*node) % 6)).map(NodeId).collect()
            };
            let (up, draining, down) =
                (with(|it| it % 3 == 0), with(|it| it % 3 == 1), with(|it| it % 3 == 2));
            if up.is_empty() || draining.is_empty() {
                continue;
            }
            let voters = choose(&with(|_| true), &with(|it| it >= 3), &down, &draining);
            assert!(2 * voters.intersection(&up).count() > voters.len(), "{case}");
            assert!(if up.len() == 2 { voters.len() == 3 } else { voters.is_subset(&up) }, "{case}");
        }
    }
}
