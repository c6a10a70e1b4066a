//! Evicts keys or refuses writes on behalf of the nodes that hold this leader's partitions.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_telemetry::nanoseconds;

use super::{
    BATCH_BYTES, COMPRESSION_STEP_BYTES, End, Evictor, Freed, QUOTA_BYTES_MIN, STEPS_PER_CLOCK_CHECK, Scope,
};
use crate::admission::Arrival;
use crate::capacity::{Holder, Layout, Load, Sizes};
use crate::compression::Relief;
use crate::registry::{LimitKind, LimitReached};
use crate::streams::Partition;
use crate::{Registry, Store};

/// How long a write waits for other leaders to evict their colder keys. The write's own leader then evicts instead.
const WAIT_MAX: Duration = Duration::from_millis(100);
const WAIT_STEP: Duration = Duration::from_micros(500);
/// After a wait has reached `WAIT_MAX`, no write waits for this long.
const WAIT_BACKOFF: Duration = Duration::from_secs(2);

impl Evictor {
    /// Whether a write of `wanted` bytes has to call `evict_for_replicas`.
    #[inline]
    pub fn must_check_replicas(&self, wanted: u64) -> bool {
        !self.registry.capacity.spend(wanted, self.registry.held_bytes())
    }

    /// Frees memory for a write to these partitions of `store`, on every node that holds one of the partitions. Returns
    /// the limit that refuses the write, if any. `is_evictable` says whether the store can evict the keys of the write.
    pub fn evict_for_replicas(
        &self,
        (store, partitions, is_evictable): (&Store, &[Partition], bool),
        (wanted, arrival): (u64, Arrival),
        now: UnixMillis,
        freed: &mut Freed,
    ) -> Option<LimitReached> {
        let (registry, capacity) = (&*self.registry, &self.registry.capacity);
        let (layout, mut sizes) = self.await_other_leaders(partitions, arrival)?;
        let mut credit = u64::MAX;
        let reserved = if arrival == Arrival::Write { registry.reserved_of_node(store) } else { 0 };
        if arrival == Arrival::Write && registry.pressure.reserved_bytes() == 0 {
            registry.end_tolerance();
        }
        if layout.unreported_bytes(&sizes) > capacity.report_step() {
            registry.note_memory_change();
        }
        capacity.grant(0, 0);
        for holder in &layout.holders {
            let mut load = layout.load(holder, &sizes);
            let grace = capacity.grace_bytes(holder, &load, wanted);
            if partitions.iter().any(|partition| layout.leads_on(holder, *partition)) {
                let reason = if holder.is_local { LimitKind::Node } else { LimitKind::Replica };
                let reached = LimitReached { reason, used_bytes: load.bytes, limit_bytes: holder.capacity };
                if reserved > 0 && reserved.saturating_add(wanted) > holder.free(&load) {
                    return Some(reached);
                }
                if load.bytes + wanted > holder.ceiling && registry.is_restore(arrival) {
                    return Some(LimitReached { reason: LimitKind::Process, ..reached });
                }
                let (may_proceed, compressed) = self.compress_for_holder(holder, &load, wanted);
                if may_proceed {
                    credit = 0;
                    continue;
                }
                if compressed > 0 {
                    sizes = layout.sizes(registry);
                    load = layout.load(holder, &sizes);
                }
                if !store.has_budget() && holder.refuses(&load, wanted) {
                    return Some(reached);
                }
                let is_tolerated = || {
                    load.bytes + wanted <= holder.ceiling
                        && registry.tolerates_write(arrival, holder.excess(&load, wanted), holder.capacity)
                };
                if holder.eviction_for(&load, wanted, grace) > 0 && !is_tolerated() {
                    let end =
                        self.free_for_write((&layout, holder, store), &load, (wanted, grace), now, freed);
                    sizes = layout.sizes(registry);
                    load = layout.load(holder, &sizes);
                    let mut is_refused = || match store.has_budget() {
                        true => !self.fits_below_ceiling((&layout, holder, store), &load, wanted, now, freed),
                        false => holder.overflows(&load, wanted, is_evictable),
                    };
                    if end == End::Nothing && is_refused() {
                        return Some(reached);
                    }
                }
            }
            if holder.own_excess(&load, 0) > 0 {
                registry.eviction.wake();
            }
            let is_full = holder.refuses(&load, 0) || holder.eviction_for(&load, 0, grace) > 0;
            credit = credit.min(if is_full { 0 } else { holder.credit(&load) });
        }
        capacity.grant(credit, registry.held_bytes());
        None
    }

    /// Waits for other leaders to evict, if a write to these partitions has to. Returns the layout and its sizes.
    fn await_other_leaders(
        &self,
        partitions: &[Partition],
        arrival: Arrival,
    ) -> Option<(Arc<Layout>, Sizes)> {
        let (registry, capacity) = (&*self.registry, &self.registry.capacity);
        let mut began = None;
        loop {
            let layout = capacity.layout()?;
            let sizes = layout.sizes(registry);
            if !layout.awaits_other_leaders(partitions, &sizes)
                || capacity.timed_out.is_within(WAIT_BACKOFF)
                || registry.is_restore(arrival)
            {
                return Some((layout, sizes));
            }
            let began = began.get_or_insert_with(|| {
                // The other leaders measure their replicas, which lack the earlier writes of this thread's batch.
                registry.streams().inspect(|streams| streams.flush_all());
                registry.note_memory_change();
                Instant::now()
            });
            if began.elapsed() >= WAIT_MAX {
                capacity.timed_out.note();
            }
            std::thread::sleep(WAIT_STEP);
        }
    }

    /// As `compress_for_write`, if a write does not fit on `holder`.
    fn compress_for_holder(&self, holder: &Holder, load: &Load, wanted: u64) -> (bool, u64) {
        let room = holder.capacity.min(holder.ceiling);
        let over = (load.bytes + wanted.max(Registry::ENTRY_BYTES_MIN)).saturating_sub(room);
        if over == 0 || wanted > holder.capacity {
            return (false, 0);
        }
        let quota = if holder.refuses(load, wanted) { over } else { over.min(2 * wanted + QUOTA_BYTES_MIN) };
        self.compress_for_write(&|_| true, (over, holder.capacity), quota)
    }

    /// Whether a holder's process can take a write to a store with a budget, when no borrowed memory is left. If it
    /// cannot, the store makes room with its own keys.
    fn fits_below_ceiling(
        &self,
        (layout, holder, store): (&Layout, &Holder, &Store),
        load: &Load,
        wanted: u64,
        now: UnixMillis,
        freed: &mut Freed,
    ) -> bool {
        let excess = (load.bytes + wanted).saturating_sub(holder.ceiling).min(2 * wanted + QUOTA_BYTES_MIN);
        let is_held =
            |store: &Store, shard| layout.leads_on(holder, self.registry.section(store, shard).partition);
        self.free((Scope::One(store), Some(&is_held)), excess, u32::MAX, now, freed) != End::Nothing
    }

    /// Evicts a write's quota: from this leader's cold keys, and then from any of its keys if the holder is overrun.
    fn free_for_write(
        &self,
        place @ (_, holder, _): (&Layout, &Holder, &Store),
        load: &Load,
        (wanted, grace): (u64, u64),
        now: UnixMillis,
        freed: &mut Freed,
    ) -> End {
        // While compression is about to remove the excess, a write only makes room for itself.
        let quota = if holder.awaits_compression { wanted.max(1) } else { 2 * wanted + QUOTA_BYTES_MIN };
        let before = freed.bytes;
        let target = holder.own_excess(load, wanted).min(quota);
        let end = self.free_on(place, target, steps_within(load, u32::MAX), now, freed);
        match holder.overrun(load, wanted, grace).min(quota).saturating_sub(freed.bytes - before) {
            0 => end,
            rest => self.free_on(place, rest, u32::MAX, now, freed),
        }
    }

    /// Compresses for each holder's excess, and then evicts this leader's part of it, until about `until`. Returns
    /// whether more is left.
    pub(super) fn relieve_replicas(&self, until: Instant, now: UnixMillis, freed: &mut Freed) -> bool {
        let Some((layout, store)) = self.registry.capacity.layout().zip(self.registry.get(0)) else {
            return false;
        };
        let (mut sizes, mut more) = (layout.sizes(&self.registry), false);
        for holder in &layout.holders {
            let mut load = layout.load(holder, &sizes);
            while let total @ 1.. = holder.excess(&load, 0) {
                let excess = if holder.awaits_compression { 0 } else { holder.own_excess(&load, 0) };
                let end = match self.compress(&|_| true, total.min(COMPRESSION_STEP_BYTES)) {
                    (Relief::Exhausted, 0)
                        if excess == 0 || self.registry.tolerates_loaded(excess, holder.capacity) =>
                    {
                        End::Nothing
                    }
                    (Relief::Exhausted, 0) => {
                        let steps = steps_within(&load, STEPS_PER_CLOCK_CHECK);
                        self.free_on((&layout, holder, store), excess.min(BATCH_BYTES), steps, now, freed)
                    }
                    _ => End::Later,
                };
                sizes = layout.sizes(&self.registry);
                load = layout.load(holder, &sizes);
                if end == End::Nothing || Instant::now() >= until {
                    more |= end != End::Nothing;
                    break;
                }
            }
        }
        more
    }

    /// Evicts from the partitions that `holder` has. The time is attributed to `store`.
    fn free_on(
        &self,
        (layout, holder, store): (&Layout, &Holder, &Store),
        target: u64,
        steps: u32,
        now: UnixMillis,
        freed: &mut Freed,
    ) -> End {
        let (began, keys_before) = (Instant::now(), freed.keys);
        let is_held =
            |store: &Store, shard| layout.leads_on(holder, self.registry.section(store, shard).partition);
        let end = self.free((Scope::All, Some(&is_held)), target, steps, now, freed);
        layout.evicted_keys.fetch_add(freed.keys - keys_before, Relaxed);
        if layout.is_sample_spent() {
            self.registry.note_memory_change();
        }
        let took = began.elapsed();
        freed.took += took;
        store.evictions.stripe().tally.worked(nanoseconds(took));
        end
    }
}

/// `steps`, limited to the number of cold keys that this leader has left.
fn steps_within(load: &Load, steps: u32) -> u32 {
    load.cold_keys.and_then(|keys| u32::try_from(keys).ok()).map_or(steps, |keys| keys.min(steps))
}
