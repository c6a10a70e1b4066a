//! The steps for nodes that are not admitted because they have a member's name.

use crate::admission::{self, Evidence, Reason, Verdict};
use crate::gossip::Announcement;
use crate::newcomers;
use crate::next_step::steps::stop_namesake;
use crate::next_step::{Knowledge, NextStep, decide};

fn verdicts(known: &Knowledge) -> impl Iterator<Item = (&Announcement, Verdict)> {
    let verdict = |node| admission::decide(Evidence::Candidate(&newcomers::candidate(node, &known.metadata)));
    known.live.values().map(move |node| (node, verdict(node)))
}

/// A step for each namesake that is refused or waits.
pub(super) fn steps(known: &Knowledge) -> Vec<NextStep> {
    let held = verdicts(known).filter_map(|(node, verdict)| {
        let Verdict::Wait(Reason::OnlyCopy(_) | Reason::InMemory(_)) = verdict else { return None };
        let problem = format!(
            "The node at {} has the node.id of {}, which is down and may have the only copy of some data.",
            node.endpoints.rpc, node.name
        );
        Some(NextStep { problem, nodes: vec![node.name.clone()], ..decide(known)? })
    });
    of_running_members(known).chain(held).collect()
}

pub(super) fn of_running_members(known: &Knowledge) -> impl Iterator<Item = NextStep> {
    verdicts(known).filter_map(|(node, verdict)| match verdict {
        Verdict::Refuse(Reason::NameTaken(member)) => stop_namesake(known, node.id, member),
        _ => None,
    })
}
