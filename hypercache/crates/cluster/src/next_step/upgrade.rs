//! The step for a cluster that is too old for a rolling upgrade.

use crate::features::LOWEST;
use crate::next_step::steps::safe;
use crate::next_step::{Kind, Knowledge, NextStep};
use crate::wire::hello::UPGRADE_STEP;

/// A refused node looks as if it were down or unreachable, so this step replaces the steps for those states.
pub(super) fn instead_of(step: &NextStep, known: &Knowledge) -> Option<NextStep> {
    if !matches!(step.kind, Kind::Wait | Kind::StartNodes | Kind::RepairNetwork | Kind::ReadLog) {
        return None;
    }
    let cause = match (known.older_release, known.old_level) {
        (Some(address), _) => format!("The node at {address} runs an older release, so it is refused."),
        // A Raft leader of this release raises the level immediately.
        (None, Some(level)) if known.is_settled() => format!("The cluster has feature level {level}."),
        _ => return None,
    };
    let problem = format!("{cause} A rolling upgrade needs the previous release at feature level {LOWEST}.");
    let action = format!("To upgrade, {UPGRADE_STEP}.");
    Some(NextStep {
        risk: "Stores without persistence lose their keys, unless you restore a backup.".to_owned(),
        is_outage: step.is_outage,
        ..safe(Kind::UpgradeNodes, problem, action, step.nodes.clone())
    })
}
