//! Sends this node's memory report when it changes, and derives the limits on writes and full syncs from all reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use hypercache_base::memory_policy::{BACKLOGS_AT_HIGH, CACHE_VARIATION, Fill};
use hypercache_cluster::capacity::{Limits, Report, Reports};
use hypercache_cluster::life_cycle::Phase;
use hypercache_cluster::{ClusterMap, NodeId};
use hypercache_store::Registry;
use hypercache_store::capacity::{Holder, Layout, Placed, Role};
use hypercache_store::clock::unix_millis;
use hypercache_store::pressure::Level;
use hypercache_store::streams::Partition;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::replication::DiskUnhealthy;
use tokio::time::MissedTickBehavior;

use super::compression_wait::CompressionWaits;
use super::{Message, Peer};
use crate::Replication;
use crate::stream::BacklogLimits;

/// Small changes are reported, and failed reports repeated, at this interval.
const INTERVAL: Duration = Duration::from_secs(1);
/// The minimum time between two updates.
const PAUSE: Duration = Duration::from_millis(1);
/// The age at which samples are replaced while a node exceeds its capacity.
const SAMPLE_AGE_MAX: Duration = Duration::from_millis(100);
const DEADLINE: Duration = Duration::from_secs(2);
/// `CONFIG SET maxmemory` applies to all nodes, but their reports may show the old value for this long.
const SETTING_DELAY: Duration = Duration::from_secs(2);
/// Measured limits are rounded down to a multiple of this size, so that an idle node's report stays the same.
const ROUNDING_BYTES: u64 = 1 << 20;

/// The state of the last report to one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Delivery {
    InFlight,
    Failed,
    /// The node has this revision.
    Done(u64),
}

#[derive(Default)]
struct Reporter {
    report: Arc<Report>,
    revision: u64,
    map_version: u64,
    deliveries: BTreeMap<NodeId, Delivery>,
    calls: FuturesUnordered<BoxFuture<'static, (NodeId, Delivery)>>,
    limit_changes: u64,
    limit_changed_at: Option<Instant>,
    /// `Replication::transferred_bytes` when all of this node's replicas were last in sync.
    transferred_before: u64,
    sampled_at: Option<Instant>,
    /// See `Layout::evicted_keys`.
    evicted_keys: Arc<AtomicU64>,
    compression_waits: CompressionWaits,
}

impl Replication {
    /// Starts the reporter.
    pub fn start_reporting(self: &Arc<Self>) {
        self.handle.spawn(Reporter::default().run(Arc::downgrade(self)));
    }
}

impl Reporter {
    async fn run(mut self, replication: Weak<Replication>) {
        let mut interval = tokio::time::interval(INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut is_periodic = true;
        while let Some(replication) = replication.upgrade() {
            let (view, memory) = (Arc::clone(replication.view()), Arc::clone(&replication.memory));
            self.update(&replication, is_periodic);
            drop(replication);
            if !std::mem::take(&mut is_periodic) {
                tokio::time::sleep(PAUSE).await;
            }
            tokio::select! {
                biased;
                Some((node, delivery)) = self.calls.next() => drop(self.deliveries.insert(node, delivery)),
                _ = interval.tick() => is_periodic = true,
                () = view.newer_than(self.map_version) => {}
                () = memory.changed.notified() => {}
            }
        }
    }

    fn update(&mut self, replication: &Replication, is_periodic: bool) {
        let (view, registry) = (replication.view(), replication.registry());
        let map = Arc::clone(&view.map());
        // A node that restarts has lost the reports, and its return changes the map.
        let is_new_map = std::mem::replace(&mut self.map_version, map.version) != map.version;
        if is_new_map {
            self.compression_waits.note_map(&map);
        }
        let Some(me) = view.me() else { return };
        let changes = registry.capacity.limit_changes();
        if std::mem::replace(&mut self.limit_changes, changes) != changes {
            self.limit_changed_at = Some(Instant::now());
        }
        let mut report = self.measure(replication, &map, is_periodic || is_new_map);
        let led = || map.partitions().filter(|(_, it)| it.leader == Some(me)).map(|(id, _)| id);
        let drift: u64 = led().map(|id| report.size(id).bytes.abs_diff(self.report.size(id).bytes)).sum();
        let is_urgent = report.limits != self.report.limits
            || report.condition != self.report.condition
            || drift > registry.capacity.report_step() / 2
            || self.needs_samples(registry, is_periodic);
        if is_new_map || is_urgent || is_periodic && report != *self.report {
            let samples = led().map(|id| (id, registry.sample_of(id, unix_millis())));
            report.samples = samples.filter(|(_, sample)| sample.keys > 0).collect();
            (self.sampled_at, self.evicted_keys) = (Some(Instant::now()), Arc::default());
            (self.report, self.revision) = (Arc::new(report), self.revision + 1);
            view.reports.insert(me, Arc::clone(&self.report));
        }
        if is_periodic || is_new_map {
            self.deliveries.retain(|node, last| *last != Delivery::Failed && map.members.contains_key(node));
            replication.memory.reservations.expire();
        }
        limit_backlogs(replication, &map, me);
        self.send(replication, &map, me);
        self.apply(replication, &map, me);
    }

    /// Whether the samples are outdated even if no size has changed. That happens when reads make keys hot, or when a
    /// full cache evicts as much as it adds.
    fn needs_samples(&self, registry: &Registry, is_periodic: bool) -> bool {
        let is_full = |(bytes, capacity): (u64, u64)| {
            bytes > capacity - if is_periodic { CACHE_VARIATION.of(capacity) } else { 0 }
        };
        let is_old = self.sampled_at.is_some_and(|at| at.elapsed() >= SAMPLE_AGE_MAX);
        let has_samples = !self.report.samples.is_empty();
        registry.capacity.is_sample_spent() || is_old && has_samples && registry.holder_loads().any(is_full)
    }

    /// The current report, with the previous samples.
    fn measure(&mut self, replication: &Replication, map: &ClusterMap, checks_progress: bool) -> Report {
        let condition = replication.condition(replication.streams());
        if let (Some(message), None) = (&condition.disk_error, &self.report.condition.disk_error) {
            DiskUnhealthy { message }.emit();
        }
        let transferred = replication.transferred_bytes.load(Relaxed);
        if checks_progress
            && transferred > self.transferred_before
            && replication.phases(map).into_iter().all(Phase::is_in_sync)
        {
            self.transferred_before = transferred;
        }
        Report {
            condition,
            received_bytes: transferred - self.transferred_before,
            samples: self.report.samples.clone(),
            ..measure(replication.registry(), map)
        }
    }

    /// Sends the report to each node that lacks it, one request at a time so that they stay in order.
    fn send(&mut self, replication: &Replication, map: &ClusterMap, me: NodeId) {
        let (revision, mut request) = (self.revision, None);
        for node in map.live().filter(|node| *node != me) {
            let delivery = self.deliveries.entry(node).or_insert(Delivery::Done(0));
            if !matches!(*delivery, Delivery::Done(known) if known < revision) {
                continue;
            }
            *delivery = Delivery::InFlight;
            let request = request
                .get_or_insert_with(|| Message::Report((*self.report).clone().into()).request(DEADLINE));
            let call = replication.peers().call(node, request.clone());
            self.calls.push(Box::pin(async move {
                (node, call.await.map_or(Delivery::Failed, |_| Delivery::Done(revision)))
            }));
        }
    }

    /// Passes the limits that follow from the reports to the write path and the senders.
    fn apply(&mut self, replication: &Replication, map: &ClusterMap, me: NodeId) {
        let reports = replication.view().reports.read(map).unwrap_or_default();
        let partitions = placed(replication.registry(), map, &reports, me);
        let (mut holders, mut peers) = (Vec::new(), Vec::new());
        for node in reports.0.keys().copied().filter(|node| map.is_live(*node)) {
            let (mut limits, admitted) = (reports.limits(node), reports.admitted(map, node));
            if self.limit_changed_at.is_some_and(|at| at.elapsed() < SETTING_DELAY) {
                limits.max_memory = self.report.limits.max_memory;
            }
            let leaders: BTreeSet<_> =
                admitted.partitions.iter().filter_map(|id| map.get(*id)?.leader).collect();
            let is_awaited = |id: &Partition| {
                map.get(*id).is_some_and(|it| it.leader == Some(me))
                    && reports.phase(map, *id, node).is_in_sync()
            };
            let mut sync_capacity = limits.sync_capacity();
            if !admitted.partitions.iter().any(is_awaited) {
                // The pressure of a replica that is out of sync comes from loading or syncing, and must not reach
                // clients.
                (limits.pressure_target, limits.pressure_ceiling) = (None, None);
                // A full sync frees the old keys first, so the same amount fits again.
                let old_bytes = reports.0[&node].partitions.iter().map(|(_, size)| size.bytes).sum();
                let refilled = Limits { pressure_target: Some(old_bytes), ..limits };
                sync_capacity = sync_capacity.max(refilled.sync_capacity());
            }
            let ceiling = limits.pressure_ceiling.unwrap_or(u64::MAX);
            // A node that leads all its data needs only its own limits.
            if leaders.contains(&me) && (node != me || leaders.len() > 1) {
                let index = |held: &Partition| partitions.binary_search_by_key(held, |it| it.partition).ok();
                let awaits_compression = self.compression_waits.applies_to(node, &admitted, map, &reports);
                holders.push(Holder {
                    is_local: node == me,
                    capacity: limits.capacity(),
                    configured_capacity: limits.configured_capacity(),
                    process_capacity: limits.process_capacity(),
                    ceiling,
                    partitions: admitted.partitions.iter().filter_map(index).collect(),
                    cold_keys: 0,
                    awaits_compression,
                });
            }
            if node != me {
                peers.push(Peer {
                    node,
                    map_version: reports.0[&node].map_version,
                    partitions: admitted.partitions,
                    may_sync: admitted.bytes <= sync_capacity,
                    free_bytes: limits.data_at(Fill::FULL).min(ceiling).saturating_sub(admitted.bytes),
                    leaders: leaders.len().max(1) as u64,
                });
            }
        }
        replication.memory.peers.store(Some(Arc::new(peers)));
        let (limit_changes, evicted_keys) = (self.limit_changes, Arc::clone(&self.evicted_keys));
        replication.registry().set_layout(Layout { partitions, holders, limit_changes, evicted_keys });
    }
}

fn measure(registry: &Registry, map: &ClusterMap) -> Report {
    let (pressure, rounded) = (&registry.pressure, |bytes: u64| bytes - bytes % ROUNDING_BYTES);
    let critical = Level::Critical.mark(pressure.limit().bytes);
    let for_restore = pressure.restore_ceiling_bytes().map_or(0, |ceiling| ceiling.saturating_sub(critical));
    let limits = Limits {
        max_memory: Some(registry.limit_bytes()).filter(|bytes| *bytes != 0),
        process: Some(pressure.limit().bytes).filter(|bytes| *bytes != 0),
        pressure_target: pressure
            .eviction_limit_bytes()
            .filter(|_| pressure.level() >= Level::High)
            .map(|bytes| rounded(bytes).max(pressure.protected_bytes().next_multiple_of(ROUNDING_BYTES))),
        pressure_ceiling: pressure
            .data_ceiling_bytes()
            .map(|bytes| rounded(bytes.saturating_add(for_restore))),
    };
    let sizes = map.partitions().map(|(id, _)| (id, registry.size_of(id))).filter(|(_, size)| size.bytes > 0);
    Report { map_version: map.version, limits, partitions: sizes.collect(), ..Report::default() }
}

fn placed(registry: &Registry, map: &ClusterMap, reports: &Reports, me: NodeId) -> Vec<Placed> {
    let placed = map.partitions().map(|(id, partition)| {
        let role = match () {
            () if partition.leader == Some(me) => Role::Leader,
            () if partition.is_current(me) => Role::Replica,
            () => Role::Remote,
        };
        let weight = registry.shards_per_partition(id.group) as u64;
        Placed {
            partition: id,
            role,
            reported: reports.size(map, id),
            sample: reports.sample(map, id),
            weight,
        }
    });
    placed.collect()
}

/// Divides the memory for backlogs among the partitions that this node replicates.
fn limit_backlogs(replication: &Replication, map: &ClusterMap, me: NodeId) {
    let pressure = &replication.registry().pressure;
    let replicated = map.used_partitions().filter(|it| it.replicas.len() > 1 && it.replicas.contains(&me));
    let (bytes, partitions) = (pressure.limit().bytes, replicated.count());
    let mut limits = BacklogLimits::under(bytes, partitions);
    // Only `normal` is lowered. Lowering `syncing` would end a full sync that depends on that limit.
    if pressure.level() >= Level::High {
        limits.normal = limits.normal.min(BACKLOGS_AT_HIGH.of(bytes) as usize / partitions.max(1));
    }
    replication.streams().for_each(|stream| stream.limit_backlog(limits));
}
