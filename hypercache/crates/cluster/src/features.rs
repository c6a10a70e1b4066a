//! Feature levels, which keep a cluster working during a rolling upgrade.
//!
//! Each node announces by gossip the highest level that its build supports. The Raft leader raises the cluster's level
//! once every member announces a higher one. No node proposes a change that needs a level above the cluster's, so an
//! older build never reads a Raft entry that it does not understand. The level never goes down, and a node below it is
//! not admitted.

use std::collections::BTreeSet;

use crate::NodeId;
use crate::gossip::LiveNodes;
use crate::metadata::Change;

/// A feature level.
pub type Level = u32;

/// The level of the previous release. Every feature up to it is used without a check, and a cluster that is stored at a
/// lower level is raised before it does anything else (`raft::old_level`).
pub const LOWEST: Level = 11;

/// The level of 0.6.0. A change that 0.5.0 would refuse or apply differently needs it.
pub const SAFE_DEFAULTS: Level = 12;

/// The highest level that this build supports.
pub const SUPPORTED: Level = SAFE_DEFAULTS;

/// The change that raises a cluster of these members from level `present`, if all are up and support a higher one.
pub fn raise(members: BTreeSet<NodeId>, present: Level, live_nodes: &LiveNodes) -> Option<Change> {
    let announced = |id| live_nodes.get(id).map_or(0, |member| member.feature_level);
    let level = members.iter().map(announced).min()?.min(SUPPORTED);
    (level > present).then_some(Change::RaiseFeatureLevel { level, members })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;
    use crate::gossip::Announcement;

    /// Node 1 and so on, which announce these levels.
    fn live_nodes(levels: &[Level]) -> LiveNodes {
        let announcement = |(id, level): (u32, &Level)| {
            (NodeId(id), Announcement { feature_level: *level, ..fixture::announcement(id, 1) })
        };
        (1..).zip(levels).map(announcement).collect()
    }

    #[test]
    fn the_level_rises_once_every_member_is_up_and_supports_it() {
        let members = || (1..=3).map(NodeId).collect::<BTreeSet<_>>();
        let previous = SUPPORTED - 1;
        for levels in [&[SUPPORTED, previous, SUPPORTED][..], &[SUPPORTED, SUPPORTED]] {
            assert_eq!(raise(members(), previous, &live_nodes(levels)), None);
        }
        let upgraded = live_nodes(&[SUPPORTED + 1; 3]);
        let change = Change::RaiseFeatureLevel { level: SUPPORTED, members: members() };
        assert_eq!(raise(members(), previous, &upgraded), Some(change));
        assert_eq!(raise(members(), SUPPORTED, &upgraded), None);
    }
}
