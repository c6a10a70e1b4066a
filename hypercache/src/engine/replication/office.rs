//! What a node does with a partition when the map of the cluster says something else about it.
//!
//! A node that is to lead first asks the others in sync for what it lacks: an entry that not all of them have was not acknowledged, but who
//! has it would need a copy. A node that leads no more lets the commands that are under way end before anybody else takes over.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::Weak;
use std::time::Duration;
use std::time::Instant;

use crate::cluster::ClusterMap;
use crate::cluster::NodeId;
use crate::cluster::map;
use crate::cluster::peers::Kind;
use crate::cluster::peers::Request;
use crate::engine::replication::Replication;
use crate::engine::replication::apply::Apply;
use crate::engine::replication::backlog::Position;
use crate::engine::replication::backlog::Run;
use crate::engine::replication::compare;
use crate::engine::replication::compare::Comparison;
use crate::engine::replication::keeping;
use crate::engine::replication::message;
use crate::engine::replication::message::Message;
use crate::engine::replication::message::Question;
use crate::engine::replication::stream::Stream;
use crate::engine::session::unix_millis;
use crate::store::Store;
use crate::store::streams::Partition;
use crate::telemetry::Event;
use crate::telemetry::events::replication::PartitionLed;
use crate::telemetry::nanoseconds;

/// Time between two looks at who follows.
const LOOK: Duration = Duration::from_millis(50);
/// How long a node that is to lead waits for what others have.
const ASKING: Duration = Duration::from_millis(400);

/// What this node has to do with a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duty {
    /// It has not been told yet.
    Unknown,
    /// It leads, and nobody else has a copy.
    Alone(u32),
    /// It leads, and passes on what changes.
    Leads(u32),
    /// It has a copy, or is to have one.
    Follows,
    /// None.
    Nothing,
}

/// Looks after one partition.
pub struct Office {
    pub(super) partition: Partition,
    pub(super) duty: Duty,
    /// Nodes that were proposed to be in sync, while nobody knows what came of it.
    pub(super) pending: BTreeSet<NodeId>,
    /// The partition as it was when they were. Once it has changed the proposal has been accepted, or comes too late.
    pub(super) proposed_to: Option<map::Partition>,
    /// When the node may hand the partition over.
    pub(super) may_hand_over: Instant,
    comparison: Comparison,
    compares_at: Instant,
}

/// Looks after a partition for as long as the node runs.
pub async fn run(replication: Weak<Replication>, partition: Partition) {
    let mut office = Office {
        partition,
        duty: Duty::Unknown,
        pending: BTreeSet::new(),
        proposed_to: None,
        may_hand_over: Instant::now() + keeping::SETTLED,
        comparison: Comparison::default(),
        compares_at: Instant::now() + compare::PAUSE,
    };
    loop {
        let Some(replication) = replication.upgrade() else { return };
        let map = Arc::clone(&replication.view().map());
        office.follow(&replication, &map).await;
        if matches!(office.duty, Duty::Leads(_)) {
            office.keep(&replication, &map).await;
            office.compare(&replication);
        }
        let (view, leads) = (Arc::clone(replication.view()), matches!(office.duty, Duty::Leads(_)));
        drop(replication);
        let changed = view.newer_than(map.version);
        if leads {
            drop(tokio::time::timeout(LOOK, changed).await);
        } else {
            changed.await;
        }
    }
}

impl Office {
    /// Does what follows from a map.
    async fn follow(&mut self, replication: &Arc<Replication>, map: &ClusterMap) {
        let (Some(me), Some(stream)) = (replication.view().me(), replication.stream(self.partition)) else {
            return;
        };
        let Some(wanted) = map.get(id(self.partition)) else { return };
        if self.proposed_to.as_ref().is_some_and(|then| then != wanted) {
            // Who is in sync by now is required for that.
            (self.proposed_to, self.pending) = (None, BTreeSet::new());
        }
        let is_alone = wanted.replicas.iter().all(|replica| *replica == me);
        match (wanted.leader == Some(me), self.duty) {
            (true, Duty::Alone(_) | Duty::Unknown) if is_alone && self.partition.factor == 1 => {
                stream.set_leads(true);
                self.duty = Duty::Alone(wanted.generation);
            }
            (true, Duty::Alone(generation)) if is_alone && generation == wanted.generation => {}
            (true, Duty::Leads(generation)) if generation == wanted.generation => {
                replication.set_followers(stream, wanted, &self.pending);
                if is_alone {
                    // All that waited for others does so no more.
                    stream.close();
                    self.duty = Duty::Alone(generation);
                }
            }
            (true, duty) => {
                if let Duty::Alone(generation) = duty
                    && generation == wanted.generation
                {
                    // Nobody has noted what has happened so far.
                    stream.forget(rand::random());
                } else {
                    self.cease(replication).await;
                    self.prepare(replication, wanted, me).await;
                }
                self.pending.clear();
                if !is_alone {
                    stream.open(wanted.generation, rand::random());
                    replication.set_followers(stream, wanted, &self.pending);
                }
                stream.set_leads(true);
                self.may_hand_over = Instant::now() + keeping::SETTLED;
                self.duty =
                    if is_alone { Duty::Alone(wanted.generation) } else { Duty::Leads(wanted.generation) };
            }
            (false, duty) => {
                if duty == Duty::Unknown && self.partition.factor == 1 && !wanted.replicas.contains(&me) {
                    // As it was without copies: nobody asks this node for its keys.
                    return;
                }
                self.cease(replication).await;
                if wanted.replicas.contains(&me) || wanted.in_sync.contains(&me) {
                    self.duty = Duty::Follows;
                } else if matches!(duty, Duty::Follows | Duty::Alone(_) | Duty::Leads(_)) {
                    self.drop_data(replication).await;
                }
            }
        }
    }

    /// Lets the others compare some keys, where it is time for that.
    fn compare(&mut self, replication: &Replication) {
        if Instant::now() >= self.compares_at
            && let Some(stream) = replication.stream(self.partition)
        {
            self.compares_at = Instant::now() + compare::PAUSE;
            self.comparison.step(replication.registry(), stream);
        }
    }

    /// Runs no more commands, and waits until those are over that have begun.
    async fn cease(&mut self, replication: &Arc<Replication>) {
        let Some(stream) = replication.stream(self.partition) else { return };
        if stream.leads() || stream.is_open() {
            replication.retire(self.partition).await;
            stream.close();
        }
        self.duty = Duty::Follows;
    }

    /// Has what the others in sync have before this node leads.
    async fn prepare(&self, replication: &Arc<Replication>, wanted: &map::Partition, me: NodeId) {
        let Some(stream) = replication.stream(self.partition) else { return };
        let began = Instant::now();
        let last = {
            let _turn = stream.turn.lock();
            let mut state = stream.state();
            // From here on nothing is taken from whoever led before.
            state.generation = state.generation.max(wanted.generation);
            state.backlog.last()
        };
        let question = Question { partition: self.partition, generation: wanted.generation, last };
        let others = wanted.in_sync.iter().copied().filter(|node| *node != me);
        let asked = others.map(|node| {
            let body = Message::Question(question).write().into();
            replication
                .peers()
                .call(node, Request { kind: Kind::Replicate, body, deadline: ASKING, trace: None })
        });
        let answers = futures_util::future::join_all(asked).await;
        let read = answers.into_iter().filter_map(|answer| message::read_runs(answer.ok()?).ok());
        let best = read.max_by_key(|(_, runs)| runs.iter().map(|run| run.entries.len()).sum::<usize>());
        let (replication, partition) = (Arc::clone(replication), self.partition);
        let preparing = tokio::task::spawn_blocking(move || {
            catch_up(&replication, partition, best.map(|(_, runs)| runs).unwrap_or_default());
            wake_sessions(&replication, partition);
        });
        // A panic has been told by the hook.
        drop(preparing.await);
        let (generation, duration_ns) = (wanted.generation, nanoseconds(began.elapsed()));
        PartitionLed { partition: &stream.name(), generation, duration_ns }.emit();
    }

    /// Takes away what this node is not to have any more.
    async fn drop_data(&mut self, replication: &Arc<Replication>) {
        let (replication, partition) = (Arc::clone(replication), self.partition);
        let emptied = tokio::task::spawn_blocking(move || {
            if let Some(stream) = replication.stream(partition) {
                let _turn = stream.turn.lock();
                if !stream.is_sealed() {
                    Apply::new(&replication).empty(partition);
                    stream.state().backlog.begin_at(Position::default());
                }
            }
        });
        // A panic has been told by the hook.
        drop(emptied.await);
        self.duty = Duty::Nothing;
    }
}

/// Does what the last leader has done and this node has not.
fn catch_up(replication: &Replication, partition: Partition, runs: Vec<Run>) {
    let Some(stream) = replication.stream(partition) else { return };
    let _turn = stream.turn.lock();
    let mut apply = Apply::new(replication);
    for run in runs {
        if stream.state().backlog.last() != run.after || stream.is_sealed() {
            return;
        }
        let done = run.entries.iter().take_while(|entry| apply.entry(entry).is_ok()).count();
        let is_whole = done == run.entries.len();
        stream.follow(run.era, &run.entries[..done]);
        if !is_whole {
            return;
        }
    }
}

/// Sessions live on by reads, of which no entry tells: each has its whole time again where another node leads.
fn wake_sessions(replication: &Replication, partition: Partition) {
    let (registry, now) = (replication.registry(), unix_millis());
    let first = usize::from(partition.number) * registry.shards_of_partition();
    let by_session = |store: &&Store| store.copies() == partition.factor && store.keyspace().by_session();
    for store in registry.all().filter(by_session) {
        for shard in first..first + registry.shards_of_partition() {
            store.keyspace().lock(shard).touch_all_sessions(now);
        }
    }
}

/// A partition as the cluster's map calls it.
pub fn id(partition: Partition) -> map::PartitionId {
    map::PartitionId { factor: partition.factor, number: partition.number }
}

impl Replication {
    /// Lets no command run on a partition, and waits until all have ended that have begun.
    pub(super) async fn retire(self: &Arc<Self>, partition: Partition) {
        let replication = Arc::clone(self);
        let retiring = tokio::task::spawn_blocking(move || {
            let Some(stream) = replication.stream(partition) else { return };
            stream.set_leads(false);
            replication.settle(stream);
        });
        // A panic has been told by the hook.
        drop(retiring.await);
    }

    /// Waits until nobody holds a lock who was told that this node leads; clients that wait there for something are told that it does not.
    fn settle(&self, stream: &Stream) {
        let (registry, per_partition) = (self.registry(), self.registry().shards_of_partition());
        let first = usize::from(stream.partition.number) * per_partition;
        for store in registry.all().filter(|store| store.copies() == stream.partition.factor) {
            for shard in first..first + per_partition {
                drop(store.keyspace().lock(shard));
            }
            let is_there = |place: (usize, usize)| {
                place.0 == store.index() && (first..first + per_partition).contains(&place.1)
            };
            self.waiters().refuse_where(is_there);
        }
    }

    /// Whether there are any keys of a partition.
    pub(super) fn has_data(&self, partition: Partition) -> bool {
        let per_partition = self.registry().shards_of_partition();
        let first = usize::from(partition.number) * per_partition;
        let stores = self.registry().all().filter(|store| store.copies() == partition.factor);
        let mut shards =
            stores.flat_map(|store| (first..first + per_partition).map(move |shard| (store, shard)));
        shards.any(|(store, shard)| store.keyspace().census_of(shard).keys > 0)
    }
}
