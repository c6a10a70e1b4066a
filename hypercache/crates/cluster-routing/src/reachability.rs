//! Detects leaders that the cluster considers live, but that this node cannot reach.
//!
//! Only the Raft leader marks nodes down, so a cut between two other nodes causes no failover. Each node therefore probes the
//! leaders itself, with or without client traffic, and is not ready while one of them is cut off. The Raft leader exchanges
//! messages with every live node, so it stays ready.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use hypercache_cluster::peers::{CallError, Kind, Request};
use hypercache_cluster::{ClusterMap, NodeId};
use parking_lot::Mutex;

use crate::Router;
use crate::forward::outbox::FAILOVER_WAIT;

/// The pause between two rounds of probes.
const INTERVAL: Duration = Duration::from_millis(500);
/// How long a leader may take to answer a probe.
const DEADLINE: Duration = Duration::from_secs(1);
/// A cluster with a quorum marks a failed node down well within this many election timeouts.
const FAILOVER_TIMEOUTS: u32 = 3;

/// The leaders that did not answer their last probe.
#[derive(Debug, Default)]
pub struct Reachability(Mutex<BTreeMap<NodeId, Silence>>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Silence {
    /// The leader may have failed, in which case a failover follows.
    Since(Instant),
    /// It has lasted longer than a failover takes.
    CutOff,
}

impl Silence {
    /// The state after another failed probe. Only an unbroken lease shows that the cluster could have failed over meanwhile.
    fn extended(self, now: Instant, limit: Duration, has_lease_at: impl Fn(Instant) -> bool) -> Self {
        match self {
            Self::Since(since) if !has_lease_at(since) || !has_lease_at(now) => Self::Since(now),
            Self::Since(since) if now.duration_since(since) < limit => self,
            Self::Since(_) | Self::CutOff => Self::CutOff,
        }
    }
}

impl Router {
    /// The leaders in this map that are cut off from this node.
    pub fn unreachable_leaders(&self, map: &ClusterMap) -> BTreeSet<NodeId> {
        &self.other_leaders(map) & &self.cut_off_nodes()
    }

    /// The nodes that were leaders and cut off at the last probe.
    pub(crate) fn cut_off_nodes(&self) -> BTreeSet<NodeId> {
        let silent = self.reachability.0.lock();
        silent.iter().filter(|(_, silence)| **silence == Silence::CutOff).map(|(node, _)| *node).collect()
    }

    fn other_leaders(&self, map: &ClusterMap) -> BTreeSet<NodeId> {
        let leaders = map.used_partitions().filter_map(|partition| partition.leader);
        leaders.filter(|node| Some(*node) != self.view.me() && map.is_live(*node)).collect()
    }

    /// Probes the leaders for as long as the router exists.
    pub async fn probe_leaders(router: Weak<Self>, election_timeout: Duration) {
        let limit = FAILOVER_WAIT.max(election_timeout * FAILOVER_TIMEOUTS);
        while let Some(router) = router.upgrade() {
            router.probe(limit).await;
            drop(router);
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn probe(&self, limit: Duration) {
        // Every release answers this request for metadata version 0 immediately. It uses the control connection, so a leader
        // that is busy with slow commands still answers.
        let request = Request::new(Kind::Follow, Bytes::from_static(&[0; 8]), DEADLINE);
        let leaders = self.other_leaders(&self.view.map());
        let answers = join_all(leaders.iter().map(|node| self.peers.call(*node, request.clone()))).await;
        let (now, mut silent) = (Instant::now(), self.reachability.0.lock());
        let extend = |silence: &Silence| silence.extended(now, limit, |at| self.view.may_serve_at(at));
        *silent = (leaders.into_iter().zip(answers))
            .filter(|(_, answer)| matches!(answer, Err(CallError::Unreachable(_) | CallError::Lost(_))))
            .map(|(node, _)| (node, silent.get(&node).map_or(Silence::Since(now), extend)))
            .collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_silence_under_an_unbroken_lease_is_a_cut() {
        let (start, limit) = (Instant::now(), Duration::from_secs(3));
        let (silence, late) = (Silence::Since(start), start + limit);
        assert_eq!(silence.extended(start + limit / 2, limit, |_| true), silence);
        assert_eq!(silence.extended(late, limit, |_| true), Silence::CutOff);
        assert_eq!(silence.extended(late, limit, |at| at == start), Silence::Since(late));
        assert_eq!(silence.extended(late, limit, |at| at == late), Silence::Since(late));
        assert_eq!(Silence::CutOff.extended(late, limit, |_| false), Silence::CutOff);
    }
}
