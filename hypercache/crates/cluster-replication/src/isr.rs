//! A leader's proposals: remove a lagging replica from the in-sync set, add one that has caught up, or transfer
//! leadership.
//!
//! Until the outcome of a proposal is known, replies wait for the replicas of both the old and the new set.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_cluster::capacity::Reports;
use hypercache_cluster::life_cycle::Phase;
use hypercache_cluster::map::MemberStatus;
use hypercache_cluster::metadata::Change;
use hypercache_cluster::{ClusterMap, NodeId, View, map};
use hypercache_config::PlacementGroup;
use hypercache_store::pause_points::Point;
use hypercache_telemetry::events::replication::{HandOverDelayed, PartitionHandedOver};
use hypercache_telemetry::{Event, nanoseconds};

use crate::Replication;
use crate::message::Message;
use crate::roles::{Role, RoleManager};
use crate::stream::Stream;

/// A replica that makes no progress for this long leaves the in-sync set. Until then, replies wait for the replica.
pub(super) const LAG_TIMEOUT: Duration = Duration::from_millis(800);
/// After this time without progress, the leader asks a replica whether it is busy applying an entry.
const BUSY_QUERY_AFTER: Duration = Duration::from_millis(200);
/// How long a restarted replica may take to report its position before it leaves the in-sync set.
const RESTART_TIMEOUT: Duration = Duration::from_millis(300);
/// A replica that lacks no more than this many entries counts as caught up.
const NEAR: u64 = 1024;
/// How long a node leads before it hands over to the preferred leader.
pub(super) const SETTLED: Duration = Duration::from_secs(2);
/// The timeout of each wait in a handover: for the successor's answer, the running commands, and their replication.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// The delay before retrying a failed handover.
const HANDOVER_RETRY: Duration = Duration::from_secs(5);

/// The outcome of a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProposalOutcome {
    /// The change was applied, and this node has the resulting map.
    Made,
    /// The change was not applied, and never will be.
    Refused,
    /// The change may still be applied.
    Unknown,
}

/// Replication's access to the cluster metadata.
pub trait MetadataClient: Send + Sync {
    /// Proposes a change.
    fn decide(&self, change: Change) -> Pin<Box<dyn Future<Output = ProposalOutcome> + Send>>;

    /// The Raft voters.
    fn voters(&self) -> BTreeSet<NodeId>;

    /// Whether each of the cluster's stores in `group` is persistent, including stores that this node has not created
    /// yet. Shadow stores are left out: a resharding copies their keys again after any change of leader.
    fn persistence(&self, group: PlacementGroup) -> Vec<bool>;

    /// See `ClusterMetadata::has_rolled_back_member`.
    fn has_rolled_back_member(&self) -> bool {
        false
    }

    /// See `Cluster::has_returned_from_fork`.
    fn has_returned_from_fork(&self) -> bool {
        false
    }
}

impl RoleManager {
    /// Records the health of the preferred leader. Every node tracks it, because any replica may lead next.
    pub(super) fn observe_preferred_leader(&mut self, replication: &Replication, map: &ClusterMap) {
        let (id, view) = (self.partition, replication.view());
        let Some(wanted) = map.get(id) else { return };
        let Some(&node) = wanted.replicas.first().filter(|node| Some(**node) != view.me()) else { return };
        let is_healthy = view.reports.read(map).unwrap_or_default().phase(map, id, node).can_lead();
        let delay = self.failback.observe(node, is_healthy, wanted.leader == Some(node), Instant::now());
        if let Some(delay) = delay.filter(|_| wanted.leader == view.me()) {
            let (partition, duration_ns) = (&id.to_string(), nanoseconds(delay));
            HandOverDelayed { partition, node: &node.name(), duration_ns }.emit();
        }
    }

    /// Checks the replicas, and proposes at most one change.
    pub(super) async fn maintain_isr(&mut self, replication: &Arc<Replication>, map: &ClusterMap) {
        let (Some(me), Some(stream)) = (replication.view().me(), replication.stream(self.partition)) else {
            return;
        };
        let id = self.partition;
        let Some(wanted) = map.get(id) else { return };
        late_replicas(stream).into_iter().for_each(|node| replication.ask_if_applying(node));
        let retires = replication.stop.retires.is_cancelled();
        if retires && replication.view().is_stopping_without_quorum() && has_silent_replica(stream) {
            return self.resign(replication).await;
        }
        if let Some((in_sync, seen)) = self.choose(stream, wanted, (map, replication.view()), me) {
            if !map.may_rely_on(&in_sync) && wanted.in_sync.iter().any(|node| !in_sync.contains(node)) {
                // The metadata would refuse the change.
                if retires {
                    self.resign(replication).await;
                }
                return;
            }
            let change = Change::InSync { partition: id, generation: wanted.generation, in_sync, seen };
            match replication.metadata_client().decide(change).await {
                // The map has the outcome.
                ProposalOutcome::Made | ProposalOutcome::Refused => {
                    (self.proposed_to, self.pending) = (None, BTreeSet::new())
                }
                ProposalOutcome::Unknown => self.proposed_to = Some(wanted.clone()),
            }
            return;
        }
        let is_preferred = wanted.replicas.first() == Some(&me) && is_up(map, me);
        let must_resign = retires || replication.phase(map, self.partition).must_resign();
        if is_preferred && !must_resign || map.is_losing_quorum() {
            return;
        }
        let reports = replication.view().reports.read(map).unwrap_or_default();
        let is_unhealthy = |node: &NodeId| *node != me && reports.phase(map, id, *node).must_resign();
        if wanted.replicas.first().is_some_and(is_unhealthy) {
            // A disk that recovers only briefly must not move the partition back and forth.
            self.may_hand_over = Instant::now() + HANDOVER_RETRY;
        }
        let now = Instant::now();
        let is_due = now >= self.may_hand_over || must_resign && now >= self.may_retry_hand_over;
        let must_yield = must_resign || !wanted.replicas.contains(&me) || !is_up(map, me);
        let may_yield = must_yield || self.failback.has_ended(now);
        if !may_yield || !retires && !is_due {
            return;
        }
        let in_phase = |phase: Phase| successors(stream, wanted, (map, &reports), (phase, must_yield));
        let mut candidates = in_phase(Phase::InSync);
        if retires {
            // A node with a skewed clock would take over anyway once this node has stopped, but only after an outage.
            candidates.extend(in_phase(Phase::Skewed));
        }
        for to in &candidates {
            if can_take_over(replication, *to).await {
                return self.hand_over(replication, (stream, wanted), *to, must_resign).await;
            }
        }
        if !candidates.is_empty() {
            replication.registry().pause_task_at(Point::SuccessorUnavailable).await;
            self.postpone_hand_over();
        }
    }

    /// Returns the in-sync set to propose, or `None` if no proposal is needed. Also returns the oldest map version
    /// under which a new member of the set was asked for its position.
    fn choose(
        &mut self,
        stream: &Stream,
        wanted: &map::Partition,
        (map, view): (&ClusterMap, &View),
        me: NodeId,
    ) -> Option<(Vec<NodeId>, u64)> {
        let (mut state, now) = (stream.state(), Instant::now());
        let (last, confirmed, inherited) = (state.backlog.last().index, stream.confirmed(), state.inherited);
        let oldest = state.backlog.first() - 1;
        let (mut in_sync, mut seen) = (vec![me], map.version);
        if now.duration_since(std::mem::replace(&mut self.checked_at, now)) >= LAG_TIMEOUT / 2 {
            // This node was itself stalled, so its replicas' acknowledgements may be waiting unread.
            for follower in state.followers.values_mut().filter(|follower| follower.required) {
                follower.since = follower.since.max(now - LAG_TIMEOUT / 2);
            }
        }
        let restarted = &wanted.recovery.restarted;
        self.restarts.retain(|node, _| restarted.contains(node));
        for node in restarted.iter().filter(|node| map.is_live(**node)) {
            let (version, since) = *self.restarts.entry(*node).or_insert((map.version, now));
            let is_unheard = state
                .followers
                .get(node)
                .is_some_and(|follower| follower.seen < version && !follower.is_lost);
            if is_unheard && now.duration_since(since) < RESTART_TIMEOUT {
                return None;
            }
        }
        for (node, follower) in &mut state.followers {
            if follower.has >= last && !follower.is_lost {
                follower.since = now;
            }
            let keeps_up = !follower.is_lost && now.duration_since(follower.since) < LAG_TIMEOUT;
            // What a replica confirmed before its restart proves nothing.
            let asked_since = self.restarts.get(node).map_or(1, |(version, _)| *version);
            let is_near =
                follower.has + NEAR >= confirmed && follower.has >= oldest && follower.seen >= asked_since;
            let is_alive = keeps_up && map.is_live(*node);
            follower.is_joining = is_alive && is_near && !wanted.is_current(*node);
            if !is_alive {
                // The fault may be on this node, which may receive nothing while its proposals still get through. If
                // this node dropped its only replica, the partition could not fail over when this node's lease expires.
                let is_in_doubt = self.partition.group.factor() == 2
                    && wanted.is_current(*node)
                    && map.is_live(*node)
                    && now.duration_since(follower.since) >= LAG_TIMEOUT
                    && !view.confirm_contact_since(follower.since + LAG_TIMEOUT / 2);
                in_sync.extend(is_in_doubt.then_some(*node));
                continue;
            }
            if wanted.is_current(*node) {
                in_sync.push(*node);
            } else if is_near && follower.has >= confirmed.max(inherited) {
                in_sync.push(*node);
                seen = seen.min(follower.seen);
                // From now on, every acknowledgement waits for this replica.
                follower.required = true;
                self.pending.insert(*node);
            }
        }
        let is_unchanged =
            in_sync.len() == wanted.in_sync.len() && in_sync.iter().all(|node| wanted.is_current(*node));
        // If a replica was lost while its addition was pending, replies wait for it until another proposal is decided.
        let is_settled = self.pending.iter().all(|node| in_sync.contains(node));
        (!is_unchanged || !is_settled).then_some((in_sync, seen))
    }

    /// Transfers leadership. Requests wait meanwhile, and then go to the new leader. Waiting requests would time out
    /// behind a long transaction or script, so the handover then fails, unless `must_resign` is set.
    async fn hand_over(
        &mut self,
        replication: &Arc<Replication>,
        (stream, wanted): (&Stream, &map::Partition),
        to: NodeId,
        must_resign: bool,
    ) {
        let began = Instant::now();
        if !replication.retire(self.partition, (!must_resign).then(|| began + HANDOVER_TIMEOUT)).await {
            return self.resume_leading(stream);
        }
        let (term, last) = (stream.term(), stream.last());
        let confirmed = tokio::time::timeout(HANDOVER_TIMEOUT, stream.until_confirmed(term, last)).await;
        let id = self.partition;
        let has_changed =
            || replication.view().map().get(id).is_none_or(|now| now.generation != wanted.generation);
        let mut decided = ProposalOutcome::Refused;
        if confirmed.is_ok_and(|confirmed| confirmed.is_ok()) {
            replication.registry().pause_task_at(Point::HandoverDrained).await;
            loop {
                let change = Change::HandOver { partition: id, generation: wanted.generation, to };
                decided = replication.metadata_client().decide(change).await;
                // This node must not lead while the outcome is unknown. If an earlier attempt succeeded, the map shows
                // a new generation.
                if decided != ProposalOutcome::Unknown || has_changed() {
                    break;
                }
            }
        }
        if has_changed() || decided == ProposalOutcome::Made {
            stream.close();
            self.role = Role::Follows;
            let duration_ns = nanoseconds(began.elapsed());
            PartitionHandedOver { partition: &stream.name(), node: &to.name(), duration_ns }.emit();
        } else {
            self.resume_leading(stream);
        }
    }

    /// Serves requests again after a failed handover.
    fn resume_leading(&mut self, stream: &Stream) {
        stream.set_leads(true);
        self.postpone_hand_over();
    }

    fn postpone_hand_over(&mut self) {
        self.may_hand_over = Instant::now() + HANDOVER_RETRY;
        self.may_retry_hand_over = Instant::now() + HANDOVER_TIMEOUT;
    }
}

/// Whether a replica has loaded its data and is not stopping. The map shows a stop only after a Raft round trip.
async fn can_take_over(replication: &Replication, node: NodeId) -> bool {
    replication.call(node, &Message::Entries(Vec::new()), HANDOVER_TIMEOUT).await.is_ok()
}

/// The in-sync replicas that replies have been waiting for.
fn late_replicas(stream: &Stream) -> Vec<NodeId> {
    let (state, last) = (stream.state(), stream.last());
    let late = state.followers.iter().filter(|(_, follower)| {
        follower.required
            && !follower.is_lost
            && follower.has < last
            && follower.since.elapsed() >= BUSY_QUERY_AFTER
    });
    late.map(|(node, _)| *node).collect()
}

/// Whether replies wait for a replica that is gone, or has made no progress for `LAG_TIMEOUT`.
fn has_silent_replica(stream: &Stream) -> bool {
    let (state, last) = (stream.state(), stream.last());
    let mut awaited = state.followers.values().filter(|follower| follower.required && follower.has < last);
    awaited.any(|follower| follower.is_lost || follower.since.elapsed() >= LAG_TIMEOUT)
}

fn is_up(map: &ClusterMap, node: NodeId) -> bool {
    map.members.get(&node).is_some_and(|member| member.standing == MemberStatus::Up)
}

/// The replicas in `phase` that should lead instead of this node. Only the preferred leader qualifies, unless
/// `must_yield` is set because this node is leaving the partition, stopping or unhealthy.
fn successors(
    stream: &Stream,
    wanted: &map::Partition,
    (map, reports): (&ClusterMap, &Reports),
    (phase, must_yield): (Phase, bool),
) -> Vec<NodeId> {
    let (state, id, now) = (stream.state(), stream.partition, Instant::now());
    let is_ready = |node: &NodeId| {
        is_up(map, *node)
            && !map.is_stopping(*node)
            && reports.phase(map, id, *node) == phase
            && state.followers.get(node).is_some_and(|follower| follower.has + NEAR >= stream.confirmed())
    };
    let mut replicas = wanted.replicas.iter().copied();
    if must_yield {
        return replicas.filter(is_ready).collect();
    }
    // A replica still needs this leader's spool, which the new leader would lack.
    let is_needed = state.followers.values().any(|it| it.needed_after().is_some() && it.is_advancing(now));
    replicas.next().filter(|preferred| !is_needed && is_ready(preferred)).into_iter().collect()
}
