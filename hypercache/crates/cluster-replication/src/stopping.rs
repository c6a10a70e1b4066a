//! Replication's steps in a planned stop. `cluster::metadata::stops` has the rules that the metadata enforces.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use hypercache_cluster::metadata::Change;
use hypercache_cluster::{ClusterMap, NodeId};
use tokio_util::sync::CancellationToken;

use crate::Replication;
use crate::isr::LAG_TIMEOUT;
use crate::message::Message;
use crate::stream::Stream;

/// The timeout of each of a stopping node's waits: for its handovers, and for other stopping leaders to drain.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The progress of this node's stop.
#[derive(Default)]
pub(super) struct Stop {
    /// Cancelled when the node begins to hand over its partitions.
    pub(super) retires: CancellationToken,
    /// Cancelled when the node has answered its last request.
    pub(super) drained: CancellationToken,
}

impl Replication {
    /// Records in the map that this node is stopping, unless the quorum is unreachable.
    pub async fn announce_stop(&self) {
        self.view().begin_stop();
        let (Some(node), Some(client)) = (self.view().me(), self.metadata_client.get()) else { return };
        if !self.view().map().has_formed() {
            return;
        }
        let lease_ends = async {
            while self.view().may_serve_at(Instant::now()) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = lease_ends => {}
            _ = async { client.decide(Change::Stopping { node, voters: client.voters() }).await } => {}
        }
    }

    /// Hands over every partition that a staying node can lead, while requests are still served. Waits up to `STOP_TIMEOUT`.
    /// The timeout starts after a long command has ended, and again whenever `is_blocked` returns true.
    pub async fn hand_over_all(self: &Arc<Self>, is_blocked: impl Fn() -> bool) {
        // A handover refuses requests while it waits for locks, and they would time out.
        self.wait_for_long_command().await;
        self.stop.retires.cancel();
        let mut until = Instant::now() + STOP_TIMEOUT;
        // A stream stops leading when its handover begins, and closes when the handover has ended.
        let has_successor = |map: &ClusterMap, stream: &Stream| {
            stream.state().followers.iter().any(|(node, follower)| follower.required && map.stays(*node))
        };
        while Instant::now() < until
            && self.map_with_quorum().is_some_and(|map| self.open_streams().any(|it| has_successor(&map, it)))
        {
            if is_blocked() {
                until = Instant::now() + STOP_TIMEOUT;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Keeps this node's replicas in sync until no further node has begun to stop for `LAG_TIMEOUT`, which is about as
    /// long as a failover takes. A leader that stops within that time then has no write that this node lacks.
    pub async fn await_other_stops(&self) {
        let Some(me) = self.view().me() else { return };
        let (mut stopping, mut until) = (BTreeSet::new(), Instant::now());
        while let Some(map) = self.map_with_quorum().filter(|map| map.is_stopping(me) && is_needed(map, me)) {
            if !map.stops.nodes.is_subset(&stopping) {
                stopping.extend(&map.stops.nodes);
                until = Instant::now() + LAG_TIMEOUT;
            }
            if Instant::now() >= until {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Records that this node has answered its last request, and waits until the stopping leaders that it follows have
    /// answered theirs. Those leaders cannot drop this node, so their replies need its acknowledgements.
    pub async fn await_stopping_leaders(&self) {
        self.stop.drained.cancel();
        let Some((me, map)) = self.view().me().zip(self.leased_map()) else { return };
        let leaders = map.partitions().filter(|(_, it)| it.is_current(me)).filter_map(|(_, it)| it.leader);
        let leaders: BTreeSet<NodeId> =
            leaders.filter(|node| *node != me && map.is_stopping(*node)).collect();
        let ask = |node| self.call(node, &Message::AwaitDrained, STOP_TIMEOUT);
        // A leader that fails to answer is gone, or takes too long.
        drop(join_all(leaders.into_iter().map(ask)).await);
    }

    fn leased_map(&self) -> Option<Arc<ClusterMap>> {
        self.view().may_serve_at(Instant::now()).then(|| Arc::clone(&self.view().map()))
    }

    /// The map, if this node holds its lease and a quorum will remain after the stops in progress.
    fn map_with_quorum(&self) -> Option<Arc<ClusterMap>> {
        self.leased_map().filter(|map| !map.is_losing_quorum())
    }
}

/// Whether a partition needs `node` in its in-sync set. That is so if the partition stays available after the stops,
/// but with so few in-sync replicas that a majority of the members could include none of them.
fn is_needed(map: &ClusterMap, node: NodeId) -> bool {
    map.partitions().any(|(id, partition)| {
        let staying = partition.in_sync.iter().filter(|other| map.stays(**other)).count();
        let goes_on = staying > 0 && !id.is_short(staying) && !map.unused.contains(&id.group);
        partition.is_current(node) && goes_on && 2 * staying < map.members.len()
    })
}
