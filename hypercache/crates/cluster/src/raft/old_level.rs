//! Raises a cluster that an earlier release has left below `features::LOWEST`.
//!
//! Until then, the state machine publishes no metadata and the node proposes nothing else. The node therefore has no
//! lease and serves no client, and no other code ever sees a lower level.

use std::time::Duration;

use tokio::time::timeout;

use crate::features::{LOWEST, Level};
use crate::metadata::{Change, ClusterMetadata, Proposal};
use crate::raft::{RaftGroup, decide};

pub(super) fn is_old(metadata: &ClusterMetadata) -> bool {
    metadata.map.has_formed() && metadata.feature_level < LOWEST
}

impl RaftGroup {
    /// The cluster's feature level, if it has yet to be raised.
    pub fn old_level(&self) -> Option<Level> {
        self.running.load().machine.withheld().map(|metadata| metadata.feature_level)
    }

    /// Proposes the raise, if it is due and this node leads. Unlike `features::raise`, this waits for no member: the
    /// handshake keeps out one that returns with an older release.
    pub async fn raise_old_level(&self, within: Duration) {
        let running = self.running.load_full();
        let Some(metadata) = running.machine.withheld() else { return };
        let change =
            Change::RaiseFeatureLevel { level: LOWEST, members: metadata.map.members.into_keys().collect() };
        // After a failure, the next round of the controller tries again.
        drop(timeout(within, decide(&running.raft, Proposal { token: rand::random(), change })).await);
    }

    /// Whether a new entry is certain not to be applied by the rules of an old level. That is unknown until the stored
    /// log has been replayed.
    pub(super) fn may_propose(&self) -> bool {
        self.metadata_updates.borrow().map.has_formed() || self.lacks_map()
    }
}
