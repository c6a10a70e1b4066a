//! The sums over all threads, as INFO, LATENCY and the metrics page show them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_config::STORES_MAX;

use crate::buckets::{COUNT_BUCKETS, LAG_BUCKETS, LATENCY_BUCKETS};
use crate::fault::Fault;
use crate::meters::cells::{Durations, Latencies, Shard, StoreCells};
use crate::meters::names::Names;
use crate::meters::{ERROR_TYPES, MISS_REASONS, Meters, SCRIPTS};
use crate::waited::Waited;

/// A histogram of durations. The buckets are not cumulative, and the last one has no upper bound.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LatencyTotals {
    /// Observations per bucket of `buckets::LATENCY_NS`.
    pub buckets: [u64; LATENCY_BUCKETS],
    pub sum_ns: u64,
}

impl LatencyTotals {
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    fn add(&mut self, cells: &Latencies) {
        accumulate(&mut self.buckets, &cells.buckets);
        self.sum_ns += cells.sum_ns.load(Relaxed);
    }

    fn subtract(&mut self, base: &Self) {
        for (total, before) in self.buckets.iter_mut().zip(base.buckets) {
            *total = total.saturating_sub(before);
        }
        self.sum_ns = self.sum_ns.saturating_sub(base.sum_ns);
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        for (total, more) in self.buckets.iter_mut().zip(other.buckets) {
            *total += more;
        }
        self.sum_ns += other.sum_ns;
    }
}

/// One command in one store with one outcome, since the store was created.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Series {
    pub store: usize,
    pub command: usize,
    pub failed: bool,
    /// Latencies, including queueing and waits.
    pub service: LatencyTotals,
    /// Execution times.
    pub execution: LatencyTotals,
}

/// One command over all stores.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CommandTotals {
    /// Canonical name.
    pub name: String,
    /// Executions, failed ones included.
    pub calls: u64,
    /// Of those, the ones that clients sent. Scripts called the others.
    pub client_calls: u64,
    /// The calls that returned an error.
    pub failed: u64,
    /// The failed calls that were rejected before they ran.
    pub refused: u64,
    /// The calls over the slow threshold.
    pub slow: u64,
    /// Latencies, including queueing and waits.
    pub service: LatencyTotals,
    /// Execution times.
    pub execution: LatencyTotals,
    /// Error replies by error code, without zero counts.
    pub errors: Vec<(&'static str, u64)>,
}

/// The counts of one store since its creation, or of all stores since startup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoreTotals {
    /// Empty if no store has the index.
    pub name: Arc<str>,
    /// Commands, or parts of commands, that ran for other nodes.
    pub peer_commands: u64,
    pub hits: u64,
    /// In the order of `MISS_REASONS`.
    pub misses_by_reason: [u64; MISS_REASONS.len()],
    /// Changes to data, as Redis counts them.
    pub changes: u64,
    /// By `ExpiryMode`, as are the next two.
    pub expired_keys: [u64; 2],
    /// Expired fields of hashes.
    pub expired_fields: [u64; 2],
    pub expired_sessions: [u64; 2],
    /// Expired keys per bucket of `buckets::LAG_SECONDS`, by how late they were removed.
    pub expiry_lags: [u64; LAG_BUCKETS],
    /// The total expiry lag.
    pub expiry_lag_ms: u64,
}

/// The network traffic of one protocol.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TrafficTotals {
    pub bytes_in: u64,
    pub bytes_out: u64,
}

/// Everything the meters counted since the start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Totals {
    pub commands: u64,
    /// The commands that returned an error.
    pub failed: u64,
    pub resp: TrafficTotals,
    pub http: TrafficTotals,
    /// Batches per bucket of `buckets::COUNT_BOUNDS`.
    pub batches: [u64; COUNT_BUCKETS],
    /// Commands in those batches.
    pub batched_commands: u64,
    /// Waits for contended shard locks.
    pub lock_waits: LatencyTotals,
    /// Waits of replies for the WAL.
    pub log_waits: LatencyTotals,
    /// Waits of replies for replicas, after the WAL.
    pub replication_waits: LatencyTotals,
    /// The times to write a batch's replies to the socket.
    pub flushes: LatencyTotals,
    /// By index of the store.
    pub stores: Vec<StoreTotals>,
    /// The sum of all stores, including dropped ones.
    pub all: StoreTotals,
    /// By index of the command; those never called are all zero.
    pub by_command: Vec<CommandTotals>,
    /// Error replies by error code, without zero counts.
    pub errors: BTreeMap<&'static str, u64>,
    /// Sorted by store, command and outcome.
    pub series: Vec<Series>,
    /// Failed client commands by `Fault`, in the order of `ERROR_TYPES`.
    pub faults: [[u64; ERROR_TYPES.len()]; Fault::ALL.len()],
    /// The total latency of client commands by phase, in nanoseconds.
    pub phases: Vec<(&'static str, u64)>,
    /// Execution times of commands for other nodes: successful, then failed.
    pub peer_executions: [LatencyTotals; 2],
}

impl Totals {
    pub fn bytes_in(&self) -> u64 {
        self.resp.bytes_in + self.http.bytes_in
    }

    pub fn bytes_out(&self) -> u64 {
        self.resp.bytes_out + self.http.bytes_out
    }

    pub(super) fn gather(meters: &Meters, commands: &[String]) -> Self {
        let named = |name: &String| CommandTotals { name: name.clone(), ..CommandTotals::default() };
        let mut totals = Self {
            stores: vec![StoreTotals::default(); STORES_MAX],
            by_command: commands.iter().map(named).collect(),
            ..Self::default()
        };
        let names = Arc::clone(&meters.stores.lock());
        let shards = meters.all();
        let mut series = BTreeMap::new();
        let mut errors = vec![[0; ERROR_TYPES.len()]; totals.by_command.len()];
        for shard in &shards {
            totals.add_traffic(shard);
            totals.stores.iter_mut().zip(&shard.stores).for_each(|(total, cells)| total.add_cells(cells));
            for (store, cells) in shard.stores.iter().enumerate() {
                add_series(&mut series, store, cells);
            }
            for (total, cells) in errors.iter_mut().zip(&shard.errors) {
                let counts = cells.get().into_iter().flat_map(|cells| cells.iter());
                accumulate(total, counts);
            }
            accumulate(totals.by_command.iter_mut().map(|total| &mut total.slow), &shard.slow);
            accumulate(totals.by_command.iter_mut().map(|total| &mut total.refused), &shard.refused);
        }
        totals.add_errors(&errors);
        totals.series = series.into_values().collect();
        totals.add_up_series();
        totals.add_phases(meters, &shards);
        totals.begin_with(&names);
        totals
    }

    /// Splits the latency of client commands. Queue time is what execution and the waits leave.
    fn add_phases(&mut self, meters: &Meters, shards: &[Arc<Shard>]) {
        let clients = || self.series.iter().filter(|series| series.store != SCRIPTS);
        self.phases.push(("execution", clients().map(|series| series.execution.sum_ns).sum()));
        for (at, phase) in Waited::PHASES.into_iter().enumerate() {
            self.phases.push((phase, shards.iter().map(|shard| load(&shard.command_waits[at])).sum()));
        }
        let latency_ns: u64 = clients().map(|series| series.service.sum_ns).sum();
        let queue_ns = latency_ns.saturating_sub(self.phases.iter().map(|(_, ns)| ns).sum());
        self.phases.push(("queue", meters.queue_ns.fetch_max(queue_ns, Relaxed).max(queue_ns)));
    }

    /// Subtracts what each index had counted before its current store was created.
    fn begin_with(&mut self, names: &Names) {
        for (index, store) in self.stores.iter_mut().enumerate() {
            self.all.add(store);
            match names.get(index) {
                Some((name, base)) => {
                    store.subtract(&base.store);
                    store.name = Arc::clone(name);
                }
                None => *store = StoreTotals::default(),
            }
        }
        self.series.retain_mut(|series| {
            let Some((_, base)) = names.get(series.store) else { return false };
            if let Some(base) = base.series.get(&(series.store, series.command, series.failed)) {
                series.service.subtract(&base.service);
                series.execution.subtract(&base.execution);
            }
            series.service.count() > 0
        });
    }

    fn add_traffic(&mut self, shard: &Shard) {
        for (total, cells) in [(&mut self.resp, &shard.resp), (&mut self.http, &shard.http)] {
            total.bytes_in += load(&cells.bytes_in);
            total.bytes_out += load(&cells.bytes_out);
        }
        accumulate(&mut self.batches, &shard.batches);
        self.batched_commands += load(&shard.batched_commands);
        self.lock_waits.add(&shard.lock_waits);
        self.log_waits.add(&shard.log_waits);
        self.replication_waits.add(&shard.replication_waits);
        self.flushes.add(&shard.flushes);
        self.peer_executions
            .iter_mut()
            .zip(&shard.peer_executions)
            .for_each(|(total, cells)| total.add(cells));
        accumulate(self.faults.as_flattened_mut(), shard.faults.as_flattened());
    }

    fn add_errors(&mut self, errors: &[[u64; ERROR_TYPES.len()]]) {
        for (total, counts) in self.by_command.iter_mut().zip(errors) {
            total.errors = ERROR_TYPES.into_iter().zip(*counts).filter(|(_, count)| *count > 0).collect();
            for (kind, count) in &total.errors {
                *self.errors.entry(kind).or_default() += count;
            }
        }
    }

    fn add_up_series(&mut self) {
        for series in &self.series {
            let calls = series.service.count();
            let failed = if series.failed { calls } else { 0 };
            self.commands += calls;
            self.failed += failed;
            let Some(command) = self.by_command.get_mut(series.command) else { continue };
            command.calls += calls;
            command.client_calls += if series.store == SCRIPTS { 0 } else { calls };
            command.service.merge(&series.service);
            command.execution.merge(&series.execution);
            command.failed += failed;
        }
    }
}

/// A store index's counts at one moment.
#[derive(Debug, Clone, Default)]
pub(super) struct Base {
    store: StoreTotals,
    series: BTreeMap<(usize, usize, bool), Series>,
}

impl Base {
    /// Reads the current counts.
    pub(super) fn of(meters: &Meters, store: usize) -> Self {
        let mut base = Self::default();
        for shard in meters.all() {
            if let Some(cells) = shard.stores.get(store) {
                base.store.add_cells(cells);
                add_series(&mut base.series, store, cells);
            }
        }
        base
    }
}

impl StoreTotals {
    fn counts(&mut self) -> impl Iterator<Item = &mut u64> {
        let counts = [&mut self.hits, &mut self.peer_commands, &mut self.changes, &mut self.expiry_lag_ms];
        let expired = [&mut self.expired_keys, &mut self.expired_fields, &mut self.expired_sessions];
        let counts = counts.into_iter().chain(expired.into_iter().flatten());
        counts.chain(&mut self.misses_by_reason).chain(&mut self.expiry_lags)
    }

    pub fn misses(&self) -> u64 {
        self.misses_by_reason.iter().sum()
    }

    fn add_cells(&mut self, cells: &StoreCells) {
        let counts = [&mut self.hits, &mut self.peer_commands, &mut self.changes, &mut self.expiry_lag_ms];
        accumulate(counts, [&cells.hits, &cells.peer_commands, &cells.changes, &cells.expiry_lag_ms]);
        accumulate(&mut self.expired_keys, &cells.expired_keys);
        accumulate(&mut self.expired_fields, &cells.expired_fields);
        accumulate(&mut self.expired_sessions, &cells.expired_sessions);
        accumulate(&mut self.misses_by_reason, &cells.misses);
        accumulate(&mut self.expiry_lags, &cells.expiry_lags);
    }

    fn add(&mut self, other: &Self) {
        let mut other = other.clone();
        self.counts().zip(other.counts()).for_each(|(total, more)| *total += *more);
    }

    fn subtract(&mut self, base: &Self) {
        let mut base = base.clone();
        let pairs = self.counts().zip(base.counts());
        pairs.for_each(|(total, before)| *total = total.saturating_sub(*before));
    }
}

impl Meters {
    /// By ID, the commands that have been called. Only their calls, failures, refusals and execution times are set.
    pub fn called(&self) -> BTreeMap<usize, CommandTotals> {
        let (mut called, shards) = (BTreeMap::<_, CommandTotals>::new(), self.all());
        for (command, failed, durations) in shards.iter().flat_map(|shard| &shard.stores).flat_map(series_of)
        {
            let (totals, calls) =
                (called.entry(command).or_default(), durations.service.buckets.iter().map(load).sum());
            totals.calls += calls;
            totals.failed += if failed { calls } else { 0 };
            totals.execution.add(&durations.execution);
        }
        for (command, totals) in &mut called {
            totals.refused = shards.iter().filter_map(|shard| shard.refused.get(*command)).map(load).sum();
        }
        called
    }
}

pub(super) fn changes(meters: &Meters, store: usize) -> u64 {
    let names = Arc::clone(&meters.stores.lock());
    let Some((_, base)) = names.get(store) else { return 0 };
    let ever: u64 = meters.all().iter().map(|shard| load(&shard.stores[store].changes)).sum();
    ever.saturating_sub(base.store.changes)
}

/// The durations of each command and outcome in a store, with the command's ID and whether it has failed.
fn series_of(cells: &StoreCells) -> Vec<(usize, bool, &Durations)> {
    let mut found = Vec::new();
    for (command, cells) in cells.commands.get().map_or_default(|all| &**all).iter().enumerate() {
        let Some(cells) = cells.get() else { continue };
        found.push((command, false, &cells.ok));
        found.extend(cells.failed.get().map(|durations| (command, true, &**durations)));
    }
    found
}

fn add_series(all: &mut BTreeMap<(usize, usize, bool), Series>, store: usize, cells: &StoreCells) {
    for (command, failed, durations) in series_of(cells) {
        let new = || Series { store, command, failed, ..Series::default() };
        let series = all.entry((store, command, failed)).or_insert_with(new);
        series.service.add(&durations.service);
        series.execution.add(&durations.execution);
    }
}

/// Adds each cell to its total.
pub(super) fn accumulate<'a>(
    totals: impl IntoIterator<Item = &'a mut u64>,
    cells: impl IntoIterator<Item = &'a AtomicU64>,
) {
    totals.into_iter().zip(cells).for_each(|(total, cell)| *total += load(cell));
}

fn load(cell: &AtomicU64) -> u64 {
    cell.load(Relaxed)
}
