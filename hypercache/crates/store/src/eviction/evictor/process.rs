//! Makes room for a write in a process that is near its memory limit.

use std::time::{Duration, Instant};

use hypercache_base::memory_policy::{FULL_RECLAIM, PROCESS_EVICTION, WRITES_WHILE_RECLAIMING};
use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_telemetry::process;

use super::{Evictor, Freed};
use crate::Store;
use crate::admission::Arrival;
use crate::compression::Relief;
use crate::pressure::Level;
use crate::reclaim::Urgency;
use crate::registry::LimitReached;

/// The bytes that may be written between two attempts to reclaim memory that have run out of time. The same amount is
/// freed in addition to a reservation.
const CREDIT_BYTES: u64 = 512 << 10;
/// The CPU time of one attempt to reclaim memory. A small write then proceeds if the process is below
/// `WRITES_WHILE_RECLAIMING`.
const SLICE: Duration = Duration::from_millis(20);
/// Keys are evicted after this many consecutive attempts have run out of time.
const SLICES_PER_EVICTION: u32 = 50;
/// If no key can be evicted, the write is refused after this many attempts.
const SLICES_MAX: u32 = 250;
/// After an attempt has found nothing to free, writes are refused for this long without another attempt.
const PAUSE: Duration = Duration::from_millis(100);

impl Evictor {
    /// Makes room for a small write in the process. Returns the limit if it refuses the write.
    pub(super) fn clear_process(
        &self,
        (store, arrival): (&Store, Arrival),
        now: UnixMillis,
        freed: &mut Freed,
    ) -> Option<LimitReached> {
        let (registry, pressure) = (&*self.registry, &self.registry.pressure);
        pressure.catch_up(registry.held_bytes(), || registry.measure_process());
        if registry.is_restore(arrival) {
            return registry.pressure_limit().filter(|_| self.reclaim_for_restore(0) == Some(false));
        }
        // The monitor's readings may be late, and data takes more than its accounted size, so writes measure too.
        if pressure.level() != Level::Normal {
            registry.admit(Arrival::Write);
        }
        if pressure.refuses(|| registry.used_bytes()).is_some() {
            self.shrink_process((Some(store), 0), Urgency::Full, now, freed);
        }
        registry.pressure_limit()
    }

    /// Makes room for a reservation of `bytes` in the process, if it can. `writer` is the store that needs it, if that
    /// is known. The caller holds no lock.
    pub fn make_room(&self, (writer, bytes): (Option<&Store>, u64), now: UnixMillis, freed: &mut Freed) {
        if !self.fits_in_process(bytes) {
            let began = Instant::now();
            self.shrink_process((writer, bytes + CREDIT_BYTES), Urgency::Full, now, freed);
            freed.took += began.elapsed();
        }
    }

    /// As `make_room`, for a command that learns its size only under its locks. Evicts from the unlocked shards, and
    /// only if they are the majority. Other commands may be waiting, so it skips the slow steps of compression.
    pub fn make_room_under_locks(&self, bytes: u64, now: UnixMillis, freed: &mut Freed) {
        let is_mostly_unlocked = |keyspace: &Keyspace| {
            let is_unlocked = |shard: &usize| keyspace.try_lock_for(*shard, Duration::ZERO).is_some();
            2 * (0..keyspace.shards()).filter(is_unlocked).count() > keyspace.shards()
        };
        if !self.shares().is_empty() && self.registry.all().all(|store| is_mostly_unlocked(store.keyspace()))
        {
            self.shrink_process((None, bytes + CREDIT_BYTES), Urgency::Early, now, freed);
        }
    }

    /// While a restore runs, reclaims memory without eviction until `peak` bytes are free below the restore's ceiling.
    /// Returns whether that succeeded. The restore retries a refused request, for example while old keys are being
    /// freed.
    fn reclaim_for_restore(&self, peak: u64) -> Option<bool> {
        let goal = self.registry.pressure.restore_ceiling_bytes()?.saturating_sub(peak);
        Some(self.registry.reclaim(goal, Urgency::Full, SLICES_PER_EVICTION * SLICE) == Relief::Enough)
    }

    /// Reclaims pages, compresses values and evicts keys, in this order, until `peak` bytes are free.
    fn shrink_process(
        &self,
        (writer, peak): (Option<&Store>, u64),
        urgency: Urgency,
        now: UnixMillis,
        freed: &mut Freed,
    ) {
        let (registry, pressure) = (&*self.registry, &self.registry.pressure);
        if peak > 0 && pressure.is_restoring() {
            if urgency == Urgency::Full {
                self.reclaim_for_restore(peak);
            }
            return;
        }
        let (limit, resident) = (pressure.limit().bytes, || process::footprint_bytes().unwrap_or(0));
        let room = Level::Critical.mark(limit).saturating_sub(peak);
        let has_room = || peak > 0 && resident() <= room && registry.pressure_limit().is_none();
        // `room` is also 0 if the process has no limit.
        if room == 0 || pressure.exhausted.is_within(PAUSE) || has_room() {
            return;
        }
        let goal = room.saturating_sub(FULL_RECLAIM.of(limit));
        let (mut quota, mut credit) = (PROCESS_EVICTION.of(limit), 0);
        for slices in 1.. {
            let relief = registry.reclaim(goal, urgency, SLICE);
            match relief {
                Relief::Enough => break,
                Relief::Later if peak == 0 && resident() < WRITES_WHILE_RECLAIMING.of(limit) => {
                    credit = CREDIT_BYTES;
                    break;
                }
                Relief::Later if slices % SLICES_PER_EVICTION != 0 => continue,
                Relief::Later | Relief::Exhausted => {}
            }
            let (excess, before) = (resident().saturating_sub(goal), freed.bytes);
            // No key is evicted if even evicting all keys would not make room.
            let shares = self.shares_for(writer, excess);
            self.free_from((&shares, None), quota.max(excess), u32::MAX, now, freed);
            if freed.bytes > before {
                freed.garbage.clear();
                quota = quota.saturating_mul(2);
            } else if relief == Relief::Exhausted || slices >= SLICES_MAX {
                if peak == 0 {
                    pressure.exhausted.note();
                }
                break;
            }
        }
        let (resident_bytes, data_bytes) = registry.measure_process();
        let credit = credit.min(WRITES_WHILE_RECLAIMING.of(limit).saturating_sub(resident_bytes));
        pressure.note_resident(resident_bytes, data_bytes, credit);
        registry.note_memory_change();
    }
}
