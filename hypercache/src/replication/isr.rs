//! A leader's proposals: remove a lagging replica from the in-sync set, add one that has caught up, or transfer leadership.
//!
//! Until the outcome of a proposal is known, replies wait for the replicas of both the old and the new set.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;

use crate::cluster::ClusterMap;
use crate::cluster::NodeId;
use crate::cluster::capacity::Reports;
use crate::cluster::features::Level;
use crate::cluster::map;
use crate::cluster::map::Standing;
use crate::cluster::metadata::Change;
use crate::config::PlacementGroup;
use crate::replication::Replication;
use crate::replication::roles;
use crate::replication::roles::Role;
use crate::replication::roles::RoleManager;
use crate::replication::stream::Stream;
use crate::telemetry::Event;
use crate::telemetry::events::replication::PartitionHandedOver;
use crate::telemetry::nanoseconds;

/// A follower that does not get on for so long is left out: replies wait for it meanwhile.
const PATIENCE: Duration = Duration::from_millis(800);
/// After this time without progress, the leader asks a replica whether it is busy applying an entry.
const SUSPICION: Duration = Duration::from_millis(200);
/// How long a replica that has restarted may take to say how far it is before it is left out.
const RESTART_PATIENCE: Duration = Duration::from_millis(300);
/// With no more entries missing a follower has caught up.
const NEAR: u64 = 1024;
/// How long a node leads before it hands over to the one that is preferred.
pub(super) const SETTLED: Duration = Duration::from_secs(2);
/// How long requests may have to wait for a partition that is handed over.
const HANDING_OVER: Duration = Duration::from_secs(1);
/// Time until the next attempt, where that failed.
const LATER: Duration = Duration::from_secs(5);

/// What became of a change that the cluster was asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decided {
    /// It is made, and this node has the map that came of it.
    Made,
    /// It is not made, and will not be.
    Refused,
    /// Nobody knows.
    Unknown,
}

/// Asks the cluster for a change.
pub trait MetadataClient: Send + Sync {
    /// See `Decided`.
    fn decide(&self, change: Change) -> Pin<Box<dyn Future<Output = Decided> + Send>>;

    /// The cluster's feature level.
    fn feature_level(&self) -> Level;

    /// For each of the cluster's stores with this replication factor, whether it is persistent. This node may not have
    /// created them all yet.
    fn persistence(&self, group: PlacementGroup) -> Vec<bool>;
}

impl RoleManager {
    /// Looks at who follows, and asks for what is to change. One thing at a time.
    pub(super) async fn keep(&mut self, replication: &Arc<Replication>, map: &ClusterMap) {
        let (Some(me), Some(stream)) = (replication.view().me(), replication.stream(self.partition)) else {
            return;
        };
        let id = roles::id(self.partition);
        let Some(wanted) = map.get(id) else { return };
        late_replicas(stream).into_iter().for_each(|node| replication.ask_if_applying(node));
        if let Some((in_sync, seen)) = self.choose(stream, wanted, map, me) {
            let change = Change::InSync { partition: id, generation: wanted.generation, in_sync, seen };
            match replication.council().decide(change).await {
                // What came of it stands in the map.
                Decided::Made | Decided::Refused => {
                    (self.proposed_to, self.pending) = (None, BTreeSet::new())
                }
                Decided::Unknown => self.proposed_to = Some(wanted.clone()),
            }
            return;
        }
        let retires = replication.retires.is_cancelled();
        let is_preferred = wanted.replicas.first() == Some(&me) && is_up(map, me);
        let must_resign = retires || replication.phase(map, self.partition).must_resign();
        if is_preferred && !must_resign {
            return;
        }
        let reports = replication.view().reports().read(map).unwrap_or_default();
        let is_unwell = |node: &NodeId| *node != me && reports.phase(map, id, *node).must_resign();
        if wanted.replicas.first().is_some_and(is_unwell) {
            // A disk that recovers only briefly must not move the partition back and forth.
            self.may_hand_over = Instant::now() + LATER;
        }
        let now = Instant::now();
        let is_due = now >= self.may_hand_over || must_resign && now >= self.may_retry_hand_over;
        if (retires || is_due)
            && let Some(to) = heir(stream, wanted, (map, &reports), (me, must_resign))
        {
            self.hand_over(replication, (stream, wanted), to).await;
        }
    }

    /// Who is to be in sync, where that is not as it should be, and by which map they were asked.
    fn choose(
        &mut self,
        stream: &Stream,
        wanted: &map::Partition,
        map: &ClusterMap,
        me: NodeId,
    ) -> Option<(Vec<NodeId>, u64)> {
        let (mut state, now) = (stream.state(), Instant::now());
        let (last, confirmed, inherited) = (state.backlog.last().index, stream.confirmed(), state.inherited);
        let oldest = state.backlog.first() - 1;
        let (mut in_sync, mut seen) = (vec![me], map.version);
        if now.duration_since(std::mem::replace(&mut self.checked_at, now)) >= PATIENCE / 2 {
            // This node was itself held up, so the answers of its replicas may be waiting unread.
            for follower in state.followers.values_mut().filter(|follower| follower.required) {
                follower.since = follower.since.max(now - PATIENCE / 2);
            }
        }
        let restarted = &wanted.recovery.restarted;
        self.restarts.retain(|node, _| restarted.contains(node));
        for node in restarted.iter().filter(|node| map.is_there(**node)) {
            let (version, since) = *self.restarts.entry(*node).or_insert((map.version, now));
            let is_unheard = state
                .followers
                .get(node)
                .is_some_and(|follower| follower.seen < version && !follower.is_lost);
            if is_unheard && now.duration_since(since) < RESTART_PATIENCE {
                return None;
            }
        }
        for (node, follower) in &mut state.followers {
            if follower.has >= last && !follower.is_lost {
                follower.since = now;
            }
            let keeps_up = !follower.is_lost && now.duration_since(follower.since) < PATIENCE;
            // What a replica confirmed before its restart proves nothing.
            let asked_since = self.restarts.get(node).map_or(1, |(version, _)| *version);
            let is_near =
                follower.has + NEAR >= confirmed && follower.has >= oldest && follower.seen >= asked_since;
            let is_alive = keeps_up && map.is_there(*node);
            follower.is_joining = is_alive && is_near && !wanted.is_current(*node);
            if !is_alive {
                continue;
            }
            if wanted.is_current(*node) {
                in_sync.push(*node);
            } else if is_near && follower.has >= confirmed.max(inherited) {
                in_sync.push(*node);
                seen = seen.min(follower.seen);
                // From here on nothing is confirmed that it does not have.
                follower.required = true;
                self.pending.insert(*node);
            }
        }
        let is_as_it_should =
            in_sync.len() == wanted.in_sync.len() && in_sync.iter().all(|node| wanted.is_current(*node));
        // Nobody waits any longer for one that was lost while it was proposed.
        let is_settled = self.pending.iter().all(|node| in_sync.contains(node));
        (!is_as_it_should || !is_settled).then_some((in_sync, seen))
    }

    /// Lets another node lead. Requests wait meanwhile, and then go there.
    async fn hand_over(
        &mut self,
        replication: &Arc<Replication>,
        (stream, wanted): (&Stream, &map::Partition),
        to: NodeId,
    ) {
        let began = Instant::now();
        replication.retire(self.partition).await;
        let (term, last) = (stream.term(), stream.last());
        let confirmed = tokio::time::timeout(HANDING_OVER, stream.until_confirmed(term, last)).await;
        let id = roles::id(self.partition);
        let has_changed =
            || replication.view().map().get(id).is_none_or(|now| now.generation != wanted.generation);
        let mut decided = Decided::Refused;
        if confirmed.is_ok_and(|confirmed| confirmed.is_ok()) {
            loop {
                let change = Change::HandOver { partition: id, generation: wanted.generation, to };
                decided = replication.council().decide(change).await;
                // While nobody knows who leads, this node must not. An earlier attempt that was made is seen in the map.
                if decided != Decided::Unknown || has_changed() {
                    break;
                }
            }
        }
        if has_changed() || decided == Decided::Made {
            stream.close();
            self.duty = Role::Follows;
            let duration_ns = nanoseconds(began.elapsed());
            PartitionHandedOver { partition: &stream.name(), node: &to.name(), duration_ns }.emit();
        } else {
            stream.set_leads(true);
            self.may_hand_over = Instant::now() + LATER;
            self.may_retry_hand_over = Instant::now() + HANDING_OVER;
        }
    }
}

/// The in-sync replicas that replies have been waiting for.
fn late_replicas(stream: &Stream) -> Vec<NodeId> {
    let (state, last) = (stream.state(), stream.last());
    let late = state.followers.iter().filter(|(_, follower)| {
        follower.required && !follower.is_lost && follower.has < last && follower.since.elapsed() >= SUSPICION
    });
    late.map(|(node, _)| *node).collect()
}

fn is_up(map: &ClusterMap, node: NodeId) -> bool {
    map.members.get(&node).is_some_and(|member| member.standing == Standing::Up)
}

/// The replica that should lead instead of this node: the preferred one, or any if this node is leaving the partition or
/// `must_resign`, because it is stopping or its disk is unhealthy.
fn heir(
    stream: &Stream,
    wanted: &map::Partition,
    (map, reports): (&ClusterMap, &Reports),
    (me, must_resign): (NodeId, bool),
) -> Option<NodeId> {
    let (state, id, now) = (stream.state(), roles::id(stream.partition), Instant::now());
    let is_ready = |node: &NodeId| {
        is_up(map, *node)
            && reports.phase(map, id, *node).can_lead()
            && state.followers.get(node).is_some_and(|follower| follower.has + NEAR >= stream.confirmed())
    };
    let mut replicas = wanted.replicas.iter().copied();
    if must_resign || !wanted.replicas.contains(&me) || !is_up(map, me) {
        return replicas.find(is_ready);
    }
    // The new leader would lack the spool.
    let is_needed = state.followers.values().any(|it| it.needed_after().is_some() && it.is_advancing(now));
    replicas.next().filter(|preferred| !is_needed && is_ready(preferred))
}
