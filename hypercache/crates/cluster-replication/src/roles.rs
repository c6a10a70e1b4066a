//! Changes this node's role for a partition when the cluster map changes.
//!
//! A new leader first fetches the entries that it lacks from the other in-sync replicas. Such entries were never
//! acknowledged, but a replica that has them would otherwise need a full sync. A leader that steps down lets its
//! running commands finish first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use hypercache_cluster::failback::Failback;
use hypercache_cluster::{ClusterMap, NodeId, map};
use hypercache_store::Store;
use hypercache_store::clock::confirmed_millis;
use hypercache_store::pause_points::Point;
use hypercache_store::streams::Partition;
use hypercache_telemetry::events::replication::PartitionLed;
use hypercache_telemetry::{Event, nanoseconds};

use crate::apply::Apply;
use crate::backlog::{Position, Run};
use crate::message::{CatchUpRequest, Message};
use crate::stream::Stream;
use crate::verify::Verifier;
use crate::{Replication, isr, message, verify};

/// The interval at which a leader checks its replicas.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The check interval for an idle partition. It is well below the time that a replica has to acknowledge the next
/// write.
const IDLE_CHECK: Duration = Duration::from_millis(250);
/// How long a new leader waits for the entries of the other replicas.
const FETCH_TIMEOUT: Duration = Duration::from_millis(400);
/// A command that holds a shard for this long is likely to hold it much longer.
const LONG_COMMAND: Duration = Duration::from_millis(100);

/// This node's role for a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// This node has not seen a map yet.
    Unknown,
    /// This node leads in this generation, and there is no other replica.
    Alone(u32),
    /// This node leads in this generation, and replicates its writes.
    Leads(u32),
    /// This node does not lead.
    Follows,
}

/// Manages this node's role for one partition.
pub struct RoleManager {
    pub(super) partition: Partition,
    pub(super) role: Role,
    /// The nodes proposed for the in-sync set, while the outcome is unknown.
    pub(super) pending: BTreeSet<NodeId>,
    /// The partition's map entry when `pending` was proposed. Once the entry changes, the proposal has been applied or
    /// will be refused.
    pub(super) proposed_to: Option<map::Partition>,
    /// For each replica that has restarted, the map version and the time at which the leader learned of it.
    pub(super) restarts: BTreeMap<NodeId, (u64, Instant)>,
    /// The partition's generation when this process first saw it.
    first_generation: Option<u32>,
    /// The earliest time at which this node may hand the partition over.
    pub(super) may_hand_over: Instant,
    /// The earliest time at which a node that must resign may retry a failed handover.
    pub(super) may_retry_hand_over: Instant,
    /// The failures of the partition's preferred leader.
    pub(super) failback: Failback,
    /// The node is stopping and has given the partition up, although the map may still name it the leader.
    has_resigned: bool,
    /// When this leader last checked its replicas.
    pub(super) checked_at: Instant,
    comparison: Verifier,
    compares_at: Instant,
}

/// Manages a partition's role until the node stops.
pub async fn run(replication: Weak<Replication>, partition: Partition) {
    let mut manager = RoleManager {
        partition,
        role: Role::Unknown,
        pending: BTreeSet::new(),
        proposed_to: None,
        restarts: BTreeMap::new(),
        first_generation: None,
        may_hand_over: Instant::now() + isr::SETTLED,
        may_retry_hand_over: Instant::now(),
        failback: Failback::default(),
        has_resigned: false,
        checked_at: Instant::now(),
        comparison: Verifier::default(),
        compares_at: Instant::now() + verify::PAUSE,
    };
    loop {
        let Some(replication) = replication.upgrade() else { return };
        let map = Arc::clone(&replication.view().map());
        manager.observe_preferred_leader(&replication, &map);
        manager.follow(&replication, &map).await;
        if matches!(manager.role, Role::Leads(_)) {
            manager.maintain_isr(&replication, &map).await;
            manager.compare(&replication);
        }
        let (view, leads) = (Arc::clone(replication.view()), matches!(manager.role, Role::Leads(_)));
        let (is_idle, retires) =
            (leads && manager.is_idle(&replication, &map), replication.stop.retires.clone());
        drop(replication);
        let changed = view.newer_than(map.version);
        if is_idle {
            drop(tokio::time::timeout(IDLE_CHECK, retires.run_until_cancelled(changed)).await);
        } else if leads {
            drop(tokio::time::timeout(CHECK_INTERVAL, changed).await);
        } else {
            changed.await;
        }
    }
}

impl RoleManager {
    /// Whether this leader has nothing to propose before the next write or the next map.
    fn is_idle(&self, replication: &Replication, map: &ClusterMap) -> bool {
        let is_in_place = |wanted: &map::Partition| {
            wanted.replicas.first() == wanted.leader.as_ref()
                && wanted.replicas.iter().all(|node| wanted.is_current(*node))
        };
        !replication.stop.retires.is_cancelled()
            && map.get(self.partition).is_some_and(is_in_place)
            && replication.stream(self.partition).is_some_and(Stream::is_settled)
    }

    /// Adopts the role that a map assigns.
    async fn follow(&mut self, replication: &Arc<Replication>, map: &ClusterMap) {
        let (Some(me), Some(stream)) = (replication.view().me(), replication.stream(self.partition)) else {
            return;
        };
        let Some(wanted) = map.get(self.partition) else { return };
        if self.proposed_to.as_ref().is_some_and(|then| then != wanted) {
            // The map's in-sync set now decides which replicas are required.
            (self.proposed_to, self.pending) = (None, BTreeSet::new());
        }
        self.first_generation.get_or_insert(wanted.generation);
        if wanted.leader == Some(me) && !self.has_resigned {
            self.lead(replication, (stream, wanted), map).await;
        } else {
            self.stand_by(replication, wanted, me).await;
        }
        if wanted.leader.is_some() && wanted.is_current(me) {
            replication.confirm_mark(stream);
        }
    }

    /// Starts or continues to lead.
    async fn lead(
        &mut self,
        replication: &Arc<Replication>,
        (stream, wanted): (&Stream, &map::Partition),
        map: &ClusterMap,
    ) {
        let (Some(me), generation) = (wanted.leader, wanted.generation) else { return };
        let is_alone = wanted.replicas.iter().all(|replica| *replica == me);
        match self.role {
            Role::Alone(known) if known == generation && is_alone => return,
            Role::Leads(known) if known == generation => {
                replication.set_followers(stream, wanted, &self.pending);
                if is_alone && stream.leased_generation().is_none() {
                    // `set_followers` has released the replies that waited for replicas.
                    replication.lead_alone(stream, generation);
                    self.role = Role::Alone(generation);
                }
                return;
            }
            Role::Alone(known) if known == generation => {}
            // A node with a skewed clock has restarted its sessions' TTLs from the wrong time, which `prepare`
            // corrects.
            Role::Alone(_) | Role::Unknown
                if is_alone
                    && self.partition.group.factor() == 1
                    && !replication.view().clock.offset().is_skewed =>
            {
                replication.log_election(stream, wanted, me);
            }
            _ => {
                self.step_down(replication).await;
                let leases = replication.end_inherited_leases(self.partition, map);
                tokio::join!(self.prepare(replication, (wanted, map), me), leases);
                stream.reads.stop_tracking();
                replication.log_election(stream, wanted, me);
            }
        }
        // The map may be outdated. A later leader may have reached this node meanwhile, and its entries must not mix with
        // this node's own.
        let _turn = stream.turn.lock();
        if stream.state().generation > generation {
            return;
        }
        self.pending.clear();
        self.restarts.clear();
        if is_alone {
            replication.lead_alone(stream, generation);
        } else {
            replication.open_stream(stream, generation);
            replication.set_followers(stream, wanted, &self.pending);
        }
        replication.confirm_mark(stream);
        stream.set_leads(true);
        self.may_hand_over = Instant::now() + isr::SETTLED;
        self.role = if is_alone { Role::Alone(generation) } else { Role::Leads(generation) };
    }

    /// Follows the leader, or drops data that this node no longer needs.
    async fn stand_by(&mut self, replication: &Arc<Replication>, wanted: &map::Partition, me: NodeId) {
        let (partition, is_replica) = (self.partition, holds(wanted, me));
        let mark = replication.positions.mark(partition);
        let has_anything = replication.has_data(partition) || mark.position != Position::default();
        if self.role == Role::Unknown && partition.group.factor() == 1 && !is_replica && !has_anything {
            // The partition is unreplicated and no request for it is routed here, so there is nothing to stop.
            return;
        }
        self.step_down(replication).await;
        // After `--recover-to` this node may have the best data, and the leader in the map may not have restarted yet.
        let last_election = wanted.recovery.elections.last().map(|election| election.generation);
        let awaits_election =
            wanted.leader.is_none() || mark.rewound && last_election <= self.first_generation;
        if !is_replica && has_anything && !awaits_election {
            self.drop_data(replication, me).await;
        }
    }

    /// Runs the next verification step, if it is due.
    fn compare(&mut self, replication: &Replication) {
        // A deposed leader that added an entry would need a full sync.
        if Instant::now() >= self.compares_at
            && replication.view().may_serve_at(Instant::now())
            && let Some(stream) = replication.stream(self.partition)
        {
            self.compares_at = Instant::now() + verify::PAUSE;
            self.comparison.step(replication, stream);
            stream.flush(stream.last());
        }
    }

    /// Stops leading permanently, on a stopping node that cannot drop a silent replica. The replies that wait for the
    /// replica fail, as in a crash.
    pub(super) async fn resign(&mut self, replication: &Arc<Replication>) {
        self.has_resigned = true;
        self.step_down(replication).await;
    }

    /// Stops leading, and waits for the running commands.
    async fn step_down(&mut self, replication: &Arc<Replication>) {
        let Some(stream) = replication.stream(self.partition) else { return };
        if stream.leads() || stream.is_open() {
            replication.retire(self.partition, None).await;
            stream.close();
        }
        self.role = Role::Follows;
    }

    /// Fetches and applies the entries that other in-sync replicas have, before this node leads.
    async fn prepare(
        &self,
        replication: &Arc<Replication>,
        (wanted, map): (&map::Partition, &ClusterMap),
        me: NodeId,
    ) {
        let Some(stream) = replication.stream(self.partition) else { return };
        let began = Instant::now();
        let last = {
            let mut turn = stream.turn.lock();
            stream.set_staged(&mut turn, None);
            let mut state = stream.state();
            // Reject the previous leader from now on.
            state.generation = state.generation.max(wanted.generation);
            state.backlog.last()
        };
        let question = CatchUpRequest { partition: self.partition, generation: wanted.generation, last };
        let others = wanted
            .in_sync
            .iter()
            .copied()
            .filter(|node| *node != me && map.is_live(*node) && wanted.is_current(*node));
        let asked =
            others.map(|node| replication.call(node, &Message::CatchUpRequest(question), FETCH_TIMEOUT));
        let answers = futures_util::future::join_all(asked).await;
        let read = answers.into_iter().filter_map(|answer| message::read_runs(answer.ok()?).ok());
        let best = read.max_by_key(|(_, runs)| runs.iter().map(|run| run.entries.len()).sum::<usize>());
        let (replication, partition) = (Arc::clone(replication), self.partition);
        let preparing = tokio::task::spawn_blocking(move || {
            catch_up(&replication, partition, best.map(|(_, runs)| runs).unwrap_or_default());
            restart_session_ttls(&replication, partition);
        });
        // The panic hook has already logged any panic.
        drop(preparing.await);
        let (generation, duration_ns) = (wanted.generation, nanoseconds(began.elapsed()));
        PartitionLed { partition: &stream.name(), generation, duration_ns }.emit();
    }

    /// Deletes a partition that is no longer assigned to this node.
    async fn drop_data(&self, replication: &Arc<Replication>, me: NodeId) {
        let (replication, partition) = (Arc::clone(replication), self.partition);
        let emptied = tokio::task::spawn_blocking(move || {
            let Some(stream) = replication.stream(partition) else { return };
            let mut turn = stream.turn.lock();
            let map = replication.view().map().clone();
            let wanted = map.get(partition).filter(|wanted| wanted.leader.is_some() && !holds(wanted, me));
            if !stream.is_sealed() && wanted.is_some_and(|wanted| replication.protect(stream, wanted)) {
                stream.set_staged(&mut turn, None);
                stream.reads.stop_tracking();
                Apply::new(&replication).empty(partition);
                let mut state = stream.state();
                state.backlog.begin_at(Position::default());
                state.copy = None;
            }
        });
        // The panic hook has already logged any panic.
        drop(emptied.await);
    }
}

/// Whether a node must retain its replica of a partition.
fn holds(partition: &map::Partition, node: NodeId) -> bool {
    partition.replicas.contains(&node)
        || partition.in_sync.contains(&node)
        || partition.recovery.eligible.contains(&node)
}

/// Applies the previous leader's entries that this node lacks.
fn catch_up(replication: &Replication, partition: Partition, runs: Vec<Run>) {
    let Some(stream) = replication.stream(partition) else { return };
    let _turn = stream.turn.lock();
    let mut apply = Apply::new(replication);
    for run in runs {
        if stream.state().backlog.last() != run.after || stream.is_sealed() {
            return;
        }
        let positions = (run.after.index + 1..).map(|index| (partition, Position { era: run.era, index }));
        let done = run
            .entries
            .iter()
            .zip(positions)
            .take_while(|(entry, at)| apply.entry(entry, *at).is_ok())
            .count();
        let is_complete = done == run.entries.len();
        stream.follow(run.era, &run.entries[..done]);
        if !is_complete {
            return;
        }
    }
}

/// Restarts each session's TTL on a new leader, because the reads that extended it were not replicated.
fn restart_session_ttls(replication: &Replication, partition: Partition) {
    let (registry, now) = (replication.registry(), confirmed_millis());
    for store in replication.stores_of(partition).filter(|store| store.keyspace().by_session()) {
        for shard in registry.shards_of(partition) {
            store.keyspace().lock(shard).touch_all_sessions(now);
        }
    }
}

impl Replication {
    /// Whether this node still refuses writes to a partition that has enough in-sync replicas in `map`.
    pub fn has_stale_replica_count(&self, map: &ClusterMap) -> bool {
        self.open_streams().filter(|stream| stream.is_short()).any(|&Stream { partition: id, .. }| {
            map.get(id).is_some_and(|partition| !id.is_short(partition.in_sync.len()))
        })
    }

    /// Waits for a long transaction or script on a partition that this node leads. Waits for only one such command, so
    /// that a series of them cannot prevent the node from stopping.
    pub(super) async fn wait_for_long_command(self: &Arc<Self>) {
        let (replication, deadline) = (Arc::clone(self), Instant::now() + LONG_COMMAND);
        let waiting = self.handle.spawn_blocking(move || {
            for &Stream { partition, .. } in replication.open_streams() {
                for keyspace in replication.stores_of(partition).map(Store::keyspace) {
                    let left = || deadline.saturating_duration_since(Instant::now());
                    let mut shards = replication.registry().shards_of(partition);
                    if let Some(held) = shards.find(|shard| keyspace.try_lock_for(*shard, left()).is_none()) {
                        replication.registry().pause_at(Point::AwaitsLongCommand);
                        return drop(keyspace.lock(held));
                    }
                }
            }
        });
        // The panic hook has already logged any panic.
        drop(waiting.await);
    }

    /// Stops new commands on a partition, and waits for running commands. Returns false if any still runs at
    /// `deadline`.
    pub(super) async fn retire(self: &Arc<Self>, partition: Partition, deadline: Option<Instant>) -> bool {
        let replication = Arc::clone(self);
        let retiring = tokio::task::spawn_blocking(move || {
            let Some(stream) = replication.stream(partition) else { return true };
            stream.set_leads(false);
            replication.registry().pause_at(Point::HandoverBegun);
            replication.settle(stream, deadline)
        });
        // The panic hook has already logged any panic.
        retiring.await.unwrap_or(true)
    }

    /// Waits for the commands that locked a shard while this node led, and fails the clients blocked on the partition.
    fn settle(&self, stream: &Stream, deadline: Option<Instant>) -> bool {
        let shards = self.registry().shards_of(stream.partition);
        for store in self.stores_of(stream.partition) {
            for shard in shards.clone() {
                match deadline.map(|deadline| deadline.saturating_duration_since(Instant::now())) {
                    Some(left) if store.keyspace().try_lock_for(shard, left).is_none() => return false,
                    Some(_) => {}
                    None => drop(store.keyspace().lock(shard)),
                }
            }
            let is_in_partition =
                |place: (usize, usize)| place.0 == store.index() && shards.contains(&place.1);
            self.deps.waiters.refuse_where(is_in_partition);
        }
        true
    }

    /// The stores that have keys in a partition.
    pub(super) fn stores_of(&self, partition: Partition) -> impl Iterator<Item = &Store> {
        self.registry().all().filter(move |store| store.group() == partition.group)
    }

    /// The number of keys that a store has in a partition.
    pub(super) fn keys_of(&self, store: &Store, partition: Partition) -> u64 {
        self.registry().shards_of(partition).map(|shard| store.keyspace().census_of(shard).keys as u64).sum()
    }

    /// Whether a partition has any keys.
    pub(super) fn has_data(&self, partition: Partition) -> bool {
        self.stores_of(partition).any(|store| self.keys_of(store, partition) > 0)
    }

    /// Whether a store without a WAL has keys in a partition.
    pub(super) fn has_unlogged_data(&self, partition: Partition) -> bool {
        self.stores_of(partition)
            .any(|store| store.wal_policy().is_none() && self.keys_of(store, partition) > 0)
    }
}
