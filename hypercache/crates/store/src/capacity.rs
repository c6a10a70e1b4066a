//! Keeps the data on every node that holds a leader's partitions within that node's capacity.
//!
//! A replica can neither refuse writes nor evict keys, so its leaders do both for it. Replication supplies the
//! `Layout`.

mod coldness;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::time::Duration;

use arc_swap::ArcSwap;
use hypercache_base::memory_policy::{
    CAPACITY_CHECK, CAPACITY_EXCESS, CAPACITY_REPORT, FREE_PER_REPORT, LARGE_WRITE_EXCESS, NEGLIGIBLE,
    bookkeeping_ceiling,
};
pub use hypercache_config::{PartitionSample as Sample, PartitionSize as Size};
use smallvec::SmallVec;

use crate::Registry;
use crate::budgets::HolderLimits;
use crate::clock::{Moment, unix_millis};
use crate::streams::Partition;

/// How long the other leaders have to evict for a write that has taken a node beyond its slack.
const GRACE: Duration = Duration::from_secs(5);

/// This node's role for a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Leader,
    /// This node has an in-sync replica, and measures the partition's size itself.
    Replica,
    /// This node knows only the size that the leader reports.
    Remote,
}

/// A partition in a `Layout`.
#[derive(Debug, Clone)]
pub struct Placed {
    pub partition: Partition,
    pub role: Role,
    /// The size that its leader last reported.
    pub reported: Size,
    /// The keys that its leader last sampled.
    pub sample: Sample,
    /// The partition's number of shards. If samples do not show which leader has the coldest keys, this weight
    /// determines the partition's share of a full node.
    pub weight: u64,
}

/// A node that holds a partition that this node leads. The limits are bytes of data, or `u64::MAX`.
#[derive(Debug, Clone)]
pub struct Holder {
    pub is_local: bool,
    /// Leaders evict down to this size, or refuse writes.
    pub capacity: u64,
    /// As `capacity`, without memory pressure.
    pub configured_capacity: u64,
    /// The data that the node's process can hold, regardless of `max_memory`.
    pub process_capacity: u64,
    /// The data size at which the node's memory pressure becomes critical.
    pub ceiling: u64,
    /// All its partitions, as ascending indexes into `Layout::partitions`.
    pub partitions: Vec<usize>,
    /// How many of the node's coldest keys this leader evicts before the next sample. Set by `Registry::set_layout`.
    pub cold_keys: u64,
    /// Whether the node holds less than the leaders report, because they have yet to compress what it has compressed.
    /// Meanwhile the node counts as exactly full: only writes evict for it, and only their own size.
    pub awaits_compression: bool,
}

/// Which nodes hold which partitions.
#[derive(Debug, Default)]
pub struct Layout {
    /// All partitions, in ascending order.
    pub partitions: Vec<Placed>,
    /// The nodes that limit this leader.
    pub holders: Vec<Holder>,
    /// `Capacity::limit_changes` before the layout was computed.
    pub limit_changes: u64,
    /// The keys that this leader has evicted for holders since it took its samples.
    pub evicted_keys: Arc<AtomicU64>,
}

/// The size of each partition in a `Layout`.
pub(crate) type Sizes = SmallVec<Size, 32>;

/// The data on one holder.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Load {
    pub(crate) bytes: u64,
    /// See `Size::yielding`.
    evictable: u64,
    shared_fixed: u64,
    own_evictable: u64,
    weight: u64,
    own_weight: u64,
    /// What is left of `Holder::cold_keys`. `None` if no other leader can evict.
    pub(crate) cold_keys: Option<u64>,
}

impl Load {
    /// The bytes that no leader can evict for the holder's limit.
    pub(crate) fn fixed(&self) -> u64 {
        self.bytes.saturating_sub(self.evictable)
    }

    fn others_can_evict(&self) -> bool {
        self.evictable > self.own_evictable
    }
}

impl Layout {
    /// The current size of each partition.
    pub(crate) fn sizes(&self, registry: &Registry) -> Sizes {
        let size = |placed: &Placed| match placed.role {
            Role::Leader | Role::Replica => registry.size_of(placed.partition),
            Role::Remote => placed.reported,
        };
        self.partitions.iter().map(size).collect()
    }

    pub(crate) fn load(&self, holder: &Holder, sizes: &[Size]) -> Load {
        let mut load = Load::default();
        for (placed, size) in holder.partitions.iter().map(|at| (&self.partitions[*at], sizes[*at])) {
            load.bytes += size.bytes;
            load.evictable += size.yielding();
            load.shared_fixed += size.shared_fixed;
            load.weight += placed.weight;
            if placed.role == Role::Leader {
                load.own_evictable += size.yielding();
                load.own_weight += placed.weight;
            }
        }
        let cold_keys = load.others_can_evict().then_some(holder.cold_keys);
        Load { cold_keys: cold_keys.map(|keys| keys.saturating_sub(self.evicted_keys.load(Relaxed))), ..load }
    }

    /// Whether this node leads a partition and `holder` has it.
    pub(crate) fn leads_on(&self, holder: &Holder, partition: Partition) -> bool {
        let found = self.partitions.binary_search_by_key(&partition, |placed| placed.partition);
        found.is_ok_and(|at| {
            self.partitions[at].role == Role::Leader && holder.partitions.binary_search(&at).is_ok()
        })
    }

    /// Whether a write to these partitions should wait, because other leaders have yet to evict their colder keys.
    pub(crate) fn awaits_other_leaders(&self, partitions: &[Partition], sizes: &[Size]) -> bool {
        self.holders.iter().any(|holder| {
            let load = self.load(holder, sizes);
            load.bytes > holder.with_slack()
                && load.others_can_evict()
                && holder.own_excess(&load, 0) == 0
                && !holder.refuses(&load, 0)
                && partitions.iter().any(|partition| self.leads_on(holder, *partition))
        })
    }

    /// Whether this leader has evicted all of a holder's `cold_keys`, and so needs new samples.
    pub(crate) fn is_sample_spent(&self) -> bool {
        let evicted = self.evicted_keys.load(Relaxed);
        self.holders.iter().any(|holder| (1..=evicted).contains(&holder.cold_keys))
    }

    /// How much the partitions that this node leads have changed since it reported them.
    pub(crate) fn unreported_bytes(&self, sizes: &[Size]) -> u64 {
        let led = self.partitions.iter().zip(sizes).filter(|(placed, _)| placed.role == Role::Leader);
        led.map(|(placed, size)| placed.reported.bytes.abs_diff(size.bytes)).sum()
    }
}

impl Holder {
    fn with_slack(&self) -> u64 {
        self.capacity.saturating_add(CAPACITY_EXCESS.of(self.capacity))
    }

    pub(crate) fn free(&self, load: &Load) -> u64 {
        self.capacity.min(self.ceiling).saturating_sub(load.bytes)
    }

    /// The data size that TTLs and other bookkeeping may reach on this holder, as on a leader with the same limits.
    pub(crate) fn bookkeeping_ceiling(&self) -> u64 {
        let is_max_memory = self.capacity < self.process_capacity;
        if is_max_memory { bookkeeping_ceiling(self.capacity).min(self.ceiling) } else { self.ceiling }
    }

    /// How much may be written before the next check.
    pub(crate) fn credit(&self, load: &Load) -> u64 {
        FREE_PER_REPORT.of(self.free(load)).max(CAPACITY_CHECK.of(self.capacity))
    }

    /// Whether a write must be refused, whatever is evicted.
    pub(crate) fn refuses(&self, load: &Load, wanted: u64) -> bool {
        let fixed = load.fixed();
        fixed + Registry::ENTRY_BYTES_MIN > self.capacity
            || wanted > self.capacity
            || fixed + wanted > self.with_slack().max(self.process_capacity)
            || fixed >= self.ceiling
    }

    /// Whether a leader that has nothing left to evict must wait for the other leaders. A small write that
    /// `is_evictable` need not wait, because the next write evicts its key.
    pub(crate) fn overflows(&self, load: &Load, wanted: u64, is_evictable: bool) -> bool {
        let is_negligible = is_evictable && load.own_evictable + wanted <= NEGLIGIBLE.of(self.capacity);
        !is_negligible && load.bytes + wanted > self.with_slack().max(self.process_capacity).min(self.ceiling)
    }

    /// By how much a write would exceed the capacity.
    pub(crate) fn excess(&self, load: &Load, wanted: u64) -> u64 {
        (load.bytes + wanted).saturating_sub(self.capacity)
    }

    /// The part of the excess that this leader evicts: all while it has some of the coldest keys, and otherwise none.
    /// Without `cold_keys`, it evicts only what exceeds its share.
    pub(crate) fn own_excess(&self, load: &Load, wanted: u64) -> u64 {
        match load.cold_keys {
            Some(0) => 0,
            Some(_) => self.excess(load, wanted),
            None => self.excess_beyond_share(load, wanted),
        }
    }

    fn excess_beyond_share(&self, load: &Load, wanted: u64) -> u64 {
        let shared = self.capacity.saturating_sub(load.fixed());
        let share = shared / load.weight.max(1) * load.own_weight;
        self.excess(load, wanted).min((load.own_evictable + wanted).saturating_sub(share))
    }

    /// The bytes that this leader must evict for a write, even if its keys are not the coldest. The write itself may
    /// exceed the slack, because the other leaders cannot evict for it in advance. The `grace` bytes of an earlier
    /// write may also exceed the slack.
    pub(crate) fn overrun(&self, load: &Load, wanted: u64, grace: u64) -> u64 {
        let (after, slack) = (load.bytes + wanted, self.with_slack());
        let too_large = after.saturating_sub(slack.saturating_add(LARGE_WRITE_EXCESS.of(self.capacity)));
        (load.bytes.saturating_sub(slack.saturating_add(grace)))
            .max(after.saturating_sub(self.ceiling))
            .max(too_large.min(self.excess_beyond_share(load, wanted)))
    }

    /// What this leader has to evict for a write.
    pub(crate) fn eviction_for(&self, load: &Load, wanted: u64, grace: u64) -> u64 {
        self.own_excess(load, wanted).max(self.overrun(load, wanted, grace))
    }
}

/// The current layout, and the counters that let most writes skip the check.
#[derive(Debug, Default)]
pub struct Capacity {
    layout: ArcSwap<Layout>,
    limit_changes: AtomicU64,
    /// Request bytes that may be written before the next check.
    credit: AtomicI64,
    /// The next check is also due when this node's data reaches this size.
    check_at: AtomicU64,
    /// The data that this node held when the layout was set.
    held: AtomicU64,
    report_step: AtomicU64,
    /// When a write last gave up waiting for the other leaders.
    pub(crate) timed_out: Moment,
    /// The largest recent write that has taken a holder beyond its slack, and its time.
    grace: (AtomicU64, Moment),
}

impl Capacity {
    /// How often `maxmemory` has been set.
    pub fn limit_changes(&self) -> u64 {
        self.limit_changes.load(Relaxed)
    }

    pub(crate) fn note_limit_change(&self) {
        self.limit_changes.fetch_add(1, Relaxed);
    }

    /// A change of this many bytes is reported immediately.
    pub fn report_step(&self) -> u64 {
        self.report_step.load(Relaxed)
    }

    /// The layout, unless it predates the current `maxmemory`.
    pub(crate) fn layout(&self) -> Option<Arc<Layout>> {
        Some(self.layout.load_full()).filter(|layout| layout.limit_changes == self.limit_changes())
    }

    /// Whether this leader has evicted the keys that its samples showed to be cold.
    pub fn is_sample_spent(&self) -> bool {
        self.layout.load().is_sample_spent()
    }

    /// Notes a write to a holder. Returns the bytes beyond the slack that the other leaders still have time to evict.
    pub(crate) fn grace_bytes(&self, holder: &Holder, load: &Load, wanted: u64) -> u64 {
        let (bytes, written) = &self.grace;
        let grace = if written.is_within(GRACE) { bytes.load(Relaxed) } else { 0 };
        let is_crossing = (load.bytes..load.bytes + wanted).contains(&holder.with_slack());
        if wanted > grace && is_crossing && load.others_can_evict() {
            bytes.store(wanted, Relaxed);
            written.note();
        }
        grace
    }

    /// Whether a write may skip the check, while the node holds `held` bytes.
    #[inline]
    pub(crate) fn spend(&self, wanted: u64, held: u64) -> bool {
        let cost = (wanted + Registry::ENTRY_BYTES_MIN).cast_signed();
        self.credit.fetch_sub(cost, Relaxed) >= cost && held < self.check_at.load(Relaxed)
    }

    pub(crate) fn grant(&self, bytes: u64, held: u64) {
        self.credit.store(i64::try_from(bytes).unwrap_or(i64::MAX), Relaxed);
        self.check_at.store(held.saturating_add(bytes), Relaxed);
    }
}

impl Registry {
    /// The size of a partition on this node. Takes no lock.
    pub fn size_of(&self, partition: Partition) -> Size {
        let mut size = Size::default();
        for store in self.all().filter(|store| store.group() == partition.group) {
            let shards = self.shards_of(partition).map(|shard| (shard, store.keyspace().census_of(shard)));
            let (is_spared, is_shared) = (!self.yields(store), store.uses_shared_memory());
            for (shard, census) in shards.filter(|(_, census)| census.keys > 0) {
                let (bytes, evictable) = (census.total_bytes() as u64, store.evictable_in(shard).1);
                size.bytes += bytes;
                size.evictable += evictable;
                size.spared += evictable * u64::from(is_spared);
                size.shared_fixed += bytes.saturating_sub(evictable) * u64::from(is_shared);
            }
        }
        size
    }

    /// The data and the capacity of each node that holds a partition that this node leads.
    pub fn holder_loads(&self) -> impl Iterator<Item = (u64, u64)> {
        let loads = self.capacity.layout().map(|layout| {
            let sizes = layout.sizes(self);
            layout.holders.iter().map(|it| (layout.load(it, &sizes).bytes, it.capacity)).collect::<Vec<_>>()
        });
        loads.into_iter().flatten()
    }

    /// The data on this node that other leaders can evict. It does not count against this node's own limits, because
    /// the layout decides which leader evicts.
    pub(crate) fn bytes_of_other_leaders(&self) -> u64 {
        let layout = self.capacity.layout();
        let Some(layout) = layout.filter(|it| it.holders.iter().any(|holder| holder.is_local)) else {
            return 0;
        };
        let replicas = layout.partitions.iter().filter(|placed| placed.role == Role::Replica);
        replicas.map(|placed| self.size_of(placed.partition).yielding()).sum()
    }

    /// The part of `used_bytes` that other nodes lead.
    pub fn replica_bytes(&self) -> u64 {
        let Some(streams) = self.streams() else { return 0 };
        let replicated = self.all().map(|store| {
            store.keyspace().census_where(|shard| !streams.leads(self.section(store, shard).partition))
        });
        replicated.map(|census| census.total_bytes() as u64).sum()
    }

    /// Replaces the layout, and starts to compress or evict if it requires that.
    pub fn set_layout(&self, mut layout: Layout) {
        if layout.limit_changes == self.capacity.limit_changes() {
            self.set_holder_limits(self.limits_of_holders(&layout));
        }
        let (capacity, sizes, now) = (&self.capacity, layout.sizes(self), unix_millis());
        for at in 0..layout.holders.len() {
            layout.holders[at].cold_keys = layout.cold_keys(&layout.holders[at], &sizes, now);
        }
        let is_sample_spent = layout.is_sample_spent();
        let (mut step, mut has_excess) = (u64::MAX, false);
        for holder in &layout.holders {
            let load = layout.load(holder, &sizes);
            let least = CAPACITY_REPORT.of(holder.capacity) + Self::ENTRY_BYTES_MIN;
            step = step.min(least.max(FREE_PER_REPORT.of(holder.free(&load))));
            has_excess |= holder.excess(&load, 0) > 0;
        }
        capacity.layout.store(Arc::new(layout));
        capacity.report_step.store(step, Relaxed);
        capacity.held.store(self.held_bytes(), Relaxed);
        capacity.grant(0, 0);
        if has_excess {
            self.eviction.wake();
        }
        if is_sample_spent {
            self.note_memory_change();
        }
    }

    fn limits_of_holders(&self, layout: &Layout) -> HolderLimits {
        let (mut limits, reserved) = (HolderLimits::NONE, self.budget_bytes());
        let sizes = (reserved != 0).then(|| layout.sizes(self));
        for holder in layout.holders.iter().filter(|holder| holder.capacity != u64::MAX) {
            limits.capacity_bytes = limits.capacity_bytes.min(holder.configured_capacity);
            limits.usable_bytes = limits.usable_bytes.min(holder.capacity);
            let Some(sizes) = &sizes else { continue };
            // Until the next layout, the holder is assumed to get whatever this node gets.
            let own = sizes.iter().zip(&layout.partitions).filter(|(_, placed)| placed.role != Role::Remote);
            let own: u64 = own.map(|(size, _)| size.shared_fixed).sum();
            let shared = holder.capacity.saturating_sub(reserved).saturating_add(own);
            let shared = shared.saturating_sub(layout.load(holder, sizes).shared_fixed);
            limits.shared_bytes = limits.shared_bytes.min(shared);
        }
        limits
    }

    /// Whether the data has grown or shrunk enough for a report since the layout was set.
    #[inline]
    pub fn is_report_due(&self) -> bool {
        self.held_bytes().abs_diff(self.capacity.held.load(Relaxed)) > self.capacity.report_step()
    }
}
