//! The source leader's side: runs the copies of the slot ranges that this node leads, and reports their progress.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use hypercache_base::backoff::Backoff;
use hypercache_cluster::metadata::resharding::{Progress, Resharding, Stage, partition_of};
use hypercache_cluster::metadata::{Change, ClusterMetadata};
use hypercache_cluster::peers::{Request, Respond};
use hypercache_cluster::{Cluster, ClusterMap, NodeId};
use hypercache_command::context::Locks;
use hypercache_store::Registry;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::ReshardingDelayed;

use crate::resharding::range::{RangeCopy, Step};
use crate::resharding::receiver::Receiver;
use crate::resharding::{PROPOSAL_TIMEOUT, ranges, shards_of};

/// The pause between two passes over the slot ranges, unless one has more to send.
const INTERVAL: Duration = Duration::from_millis(20);
/// The pause after a pass in which a batch or a report failed. It grows while batches keep failing, and a change
/// of the cluster metadata ends it.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// Failures are logged when they have lasted this long. Short ones are normal while a shadow store is created.
const LOG_AFTER: Duration = Duration::from_secs(3);
/// The time between two reports that differ only in their key counts.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long clients are left alone after a freeze was lifted.
const FREEZE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(16));
/// The unused rate that can be saved up.
const BURST: Duration = Duration::from_millis(100);
/// A pass ends once it has collected this many batches, or this many bytes.
const BATCHES_MAX: usize = 64;
const BYTES_MAX: usize = 16 << 20;

/// Copies the data of all reshardings for which this node is a source leader.
#[derive(Clone)]
pub struct Copier {
    pub registry: Arc<Registry>,
    pub cluster: Arc<Cluster>,
    /// Takes the batches for partitions that this node leads itself.
    pub receiver: Receiver,
}

/// A slot range and the ID of a source store.
type Key = (u16, u64);

/// This node's part in one resharding.
struct Job {
    copies: BTreeMap<Key, RangeCopy>,
    /// The copy with which the next pass starts.
    resume_at: Key,
    round: u32,
    /// Whether the round is frozen, and every command that began before has ended.
    is_quiescent: bool,
    lifted_freezes: u32,
    may_freeze_at: Instant,
    /// The bytes that the rate limit allows now.
    allowance: i64,
    refilled_at: Instant,
    reported_at: Instant,
    /// Since when batches fail, and whether that was logged.
    failing: Option<(Instant, bool)>,
}

impl Copier {
    /// Takes part in every resharding for as long as the node runs.
    pub async fn run(self) {
        let (mut metadata_updates, mut last) = (self.cluster.metadata_updates(), None);
        loop {
            let ids: Vec<u64> = metadata_updates.borrow_and_update().reshardings.keys().copied().collect();
            // Ids only increase.
            for id in ids {
                if last < Some(id) {
                    last = Some(id);
                    tokio::spawn(self.clone().copy(id));
                }
            }
            if metadata_updates.changed().await.is_err() {
                return;
            }
        }
    }

    /// Copies until the resharding has ended.
    async fn copy(self, id: u64) {
        let (mut metadata_updates, mut job) = (self.cluster.metadata_updates(), Job::new());
        loop {
            let metadata = Arc::clone(&metadata_updates.borrow_and_update());
            let (copier, snapshot) = (self.clone(), Arc::clone(&metadata));
            let collected = tokio::task::spawn_blocking(move || {
                // A replica that has not heard of the switch would serve the old keys.
                copier.registry.streams().inspect(|streams| streams.suspend_replica_reads());
                (job.collect(&copier, &snapshot, id), job)
            })
            .await;
            // The panic hook has logged the panic. Starting again could invalidate a report in flight.
            let Ok((steps, returned)) = collected else {
                let reason = "the copy panicked; see the log of the source leader".to_owned();
                return drop(
                    self.cluster.decide(Change::CancelResharding { id, reason }, PROPOSAL_TIMEOUT).await,
                );
            };
            job = returned;
            let Some(resharding) = metadata.reshardings.get(&id) else { return };
            let mut pause = self.send(&mut job, steps, resharding, &metadata.map).await;
            let ranges = job.reports(&self.registry, resharding);
            if !ranges.is_empty() {
                // A report that the metadata lacks is sent again.
                let report = Change::ReshardingProgress { id, round: resharding.round, ranges };
                if self.cluster.settle(report, PROPOSAL_TIMEOUT).await.is_err() {
                    pause = RETRY_INTERVAL;
                }
            }
            if let Ok(Err(_)) = tokio::time::timeout(pause, metadata_updates.changed()).await {
                return;
            }
        }
    }

    /// Sends the batches of one pass concurrently. Returns the pause before the next pass.
    async fn send(
        &self,
        job: &mut Job,
        steps: Vec<(Key, Step)>,
        resharding: &Resharding,
        map: &ClusterMap,
    ) -> Duration {
        let has_more = steps.iter().any(|(_, step)| step.request.is_some() && !step.is_complete);
        let sent = steps.into_iter().map(|(key, Step { request, is_complete })| async move {
            let leader =
                map.get(partition_of(resharding.target, key.0)).and_then(|partition| partition.leader);
            let result = match request {
                Some(request) => self.call(leader, request).await,
                None => Ok(()),
            };
            (key, result.map(|()| is_complete))
        });
        let mut failure = None;
        for (key, result) in join_all(sent).await {
            let Some(copy) = job.copies.get_mut(&key) else { continue };
            match result {
                Ok(true) => copy.stage = if job.is_quiescent { Stage::Drained } else { Stage::CaughtUp },
                Ok(false) => {}
                Err(message) => {
                    copy.restart();
                    failure = Some(message);
                }
            }
        }
        let Some(message) = failure else {
            job.failing = None;
            return if has_more { Duration::ZERO } else { INTERVAL };
        };
        let (since, is_logged) = job.failing.get_or_insert((Instant::now(), false));
        if since.elapsed() >= LOG_AFTER && !std::mem::replace(is_logged, true) {
            ReshardingDelayed { store: &resharding.store, message: &message }.emit();
        }
        (since.elapsed() / 2).clamp(RETRY_INTERVAL, RETRY_INTERVAL_MAX)
    }

    async fn call(&self, leader: Option<NodeId>, request: Request) -> Result<(), String> {
        let leader = leader.ok_or("the target partition has no leader")?;
        if leader == self.cluster.me() {
            return self.receiver.respond(leader, request).await.map(drop);
        }
        self.cluster.peers().call(leader, request).await.map(drop).map_err(|error| error.to_string())
    }
}

impl Job {
    fn new() -> Self {
        let now = Instant::now();
        Self {
            copies: BTreeMap::new(),
            resume_at: Key::default(),
            round: 0,
            is_quiescent: false,
            lifted_freezes: 0,
            may_freeze_at: now,
            allowance: 0,
            refilled_at: now,
            reported_at: now,
            failing: None,
        }
    }

    /// Makes the next batch of each copy. Blocks the thread.
    fn collect(&mut self, copier: &Copier, metadata: &ClusterMetadata, id: u64) -> Vec<(Key, Step)> {
        let (registry, map) = (&*copier.registry, &metadata.map);
        let Some(resharding) = metadata.reshardings.get(&id) else {
            self.copies.values().for_each(|copy| copy.stop(registry));
            return Vec::new();
        };
        self.follow(copier, resharding, map);
        if resharding.is_frozen && !self.is_quiescent && !self.copies.is_empty() {
            // The registry learns of the freeze before the view does. Running commands then end before they release
            // their locks.
            self.is_quiescent =
                copier.cluster.view().map().version >= map.version && Locks::of_all(registry).is_ok();
        }
        let earned = |time: Duration| (resharding.rate as f64 * time.as_secs_f64()) as i64;
        let elapsed = std::mem::replace(&mut self.refilled_at, Instant::now()).elapsed();
        self.allowance = self.allowance.saturating_add(earned(elapsed)).min(earned(BURST));
        let mut unlimited = i64::MAX;
        let allowance = if resharding.is_frozen { &mut unlimited } else { &mut self.allowance };
        let mut keys: Vec<Key> = self.copies.keys().copied().collect();
        let first = keys.partition_point(|key| *key < self.resume_at);
        keys.rotate_left(first);
        self.resume_at = Key::default();
        let (mut steps, mut batches, mut bytes) = (Vec::new(), 0, 0);
        for key in keys {
            if batches == BATCHES_MAX || bytes >= BYTES_MAX {
                self.resume_at = key;
                break;
            }
            // After its report of `Drained`, a copy must not change the shadow store: the switch can come at any time.
            let Some(copy) = self.copies.get_mut(&key).filter(|copy| copy.stage != Stage::Drained) else {
                continue;
            };
            if registry
                .shared(key.1)
                .is_some_and(|store| registry.leads(store, shards_of(registry, key.0).start))
            {
                let step = copy.step(registry, allowance, resharding.is_frozen);
                batches += usize::from(step.request.is_some());
                bytes += step.request.as_ref().map_or(0, |request| request.body.len());
                steps.push((key, step));
            }
        }
        steps
    }

    /// Starts and ends copies, so that there is one for each store and each slot range that this node leads.
    fn follow(&mut self, copier: &Copier, resharding: &Resharding, map: &ClusterMap) {
        if self.round != resharding.round {
            if self.is_quiescent {
                self.may_freeze_at = Instant::now() + FREEZE_BACKOFF.delay(self.lifted_freezes);
                self.lifted_freezes += 1;
            }
            (self.round, self.is_quiescent) = (resharding.round, false);
            self.copies.values_mut().for_each(|copy| copy.stage = Stage::Copying);
        }
        let mut previous = std::mem::take(&mut self.copies);
        for range in ranges(&copier.registry) {
            let leader =
                map.get(partition_of(resharding.source, range)).and_then(|partition| partition.leader);
            let generations =
                resharding.generations(map, range).filter(|_| leader == Some(copier.cluster.me()));
            let Some(generations) = generations else { continue };
            for (&source, &shadow) in &resharding.shadows {
                let key = (range, source);
                let is_current = previous.get(&key).is_some_and(|copy| copy.generations == generations);
                let copy = is_current.then(|| previous.remove(&key)).flatten();
                self.copies.insert(
                    key,
                    copy.unwrap_or_else(|| RangeCopy::new((source, shadow), range, generations)),
                );
            }
        }
        previous.values().for_each(|copy| copy.stop(&copier.registry));
    }

    /// The reports that the metadata lacks.
    fn reports(&mut self, registry: &Registry, resharding: &Resharding) -> Vec<(u16, Progress)> {
        let highest = if Instant::now() < self.may_freeze_at { Stage::Copying } else { Stage::Drained };
        let mut reports = BTreeMap::<u16, Progress>::new();
        for ((range, _), copy) in &self.copies {
            let (generations, keys) = (copy.generations, copy.keys(registry));
            let report =
                reports.entry(*range).or_insert(Progress { generations, stage: highest, copied: 0, keys: 0 });
            report.stage = report.stage.min(copy.stage);
            report.copied += if copy.stage == Stage::Copying { copy.scanned_keys.min(keys) } else { keys };
            report.keys += keys;
        }
        let is_due = self.reported_at.elapsed() >= REPORT_INTERVAL;
        if is_due {
            self.reported_at = Instant::now();
        }
        let is_unreported = |(range, report): &(u16, Progress)| {
            resharding
                .ranges
                .get(range)
                .is_none_or(|known| known.stage != report.stage || is_due && known != report)
        };
        reports.into_iter().filter(is_unreported).collect()
    }
}
