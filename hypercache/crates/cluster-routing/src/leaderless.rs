//! Holds commands that cannot be planned while a partition is between two leaders.

use std::sync::Arc;
use std::time::Instant;

use hypercache_cluster::ClusterMap;
use hypercache_command::error::NotRun;
use hypercache_command::{Execution, ReplyError};
use hypercache_session::Session;
use hypercache_session::hold::Hold;
use parking_lot::Mutex;

use crate::Router;
use crate::forward::outbox::{FAILOVER_WAIT, PAUSE};
use crate::routed::held;

/// The current outage: an ID derived from the generations of the leaderless partitions, and the time at which a command
/// first met the outage.
#[derive(Debug, Default)]
pub struct Outage(Mutex<Option<(u64, Instant)>>);

impl Outage {
    /// Whether partitions lack a leader, but not yet for so long that commands should fail.
    fn is_recent(&self, map: &ClusterMap) -> bool {
        if map.has_formed() && map.unserved() == 0 {
            return false;
        }
        let leaderless = map.partitions().filter(|(_, partition)| partition.leader.is_none());
        let id = leaderless.map(|(_, partition)| u64::from(partition.generation) + 1).sum();
        let mut outage = self.0.lock();
        let since = outage.filter(|(known, _)| *known == id).map_or_else(Instant::now, |(_, since)| since);
        *outage = Some((id, since));
        since.elapsed() < FAILOVER_WAIT
    }
}

impl Router {
    /// Whether a command that was refused with this error, before any of it ran, should wait for a leader instead.
    pub(super) fn expects_leader(&self, map: &ClusterMap, refusal: &ReplyError) -> bool {
        refusal.not_run() == Some(NotRun::NoLeader)
            && self.outage.is_recent(map)
            && !self.view.is_stopping_without_quorum()
    }

    /// Whether this node, which has no lease, had one a moment ago or has only just joined.
    pub(super) fn expects_lease(&self) -> bool {
        self.view.held_within(FAILOVER_WAIT)
            || self.joined.get().is_none_or(|joined| joined.elapsed() < FAILOVER_WAIT)
    }

    /// Makes the session run its command again when the map has changed, or after a short pause.
    pub(super) fn hold(&self, map: &ClusterMap, session: &mut Session) -> Execution {
        // With an outbox, the command runs again anyway, once the forwarded commands before it are answered.
        if session.routing.outbox.is_none() {
            let (view, version) = (Arc::clone(&self.view), map.version);
            let changed = async move { drop(tokio::time::timeout(PAUSE, view.newer_than(version)).await) };
            session.hold = Some(Box::new(Hold::until(changed)));
        }
        held()
    }
}
