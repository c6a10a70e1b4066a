//! Tracks how close the process is to its memory limit, and derives limits for the data from that.
//!
//! The memory monitor publishes its readings here. The expiry sweep, evictors and the write check read them without
//! locks. At the normal level, that costs one comparison per write that needs memory.

pub mod ladder;
pub mod resident;
mod transfers;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU64};

use hypercache_base::memory_policy::{CLIENTS_AT_CRITICAL, CLIENTS_AT_HIGH};
use hypercache_config::{LimitSource, ProcessLimit};
pub use ladder::{Change, Ladder, Level};
pub use resident::ResidentTarget;
pub use transfers::Reserved;

use crate::clock::Moment;
use crate::pressure::transfers::Transfers;

const NO_LIMIT: u64 = u64::MAX;

/// A measurement of the process's memory.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Reading {
    /// The resident size, which the OOM killer acts on.
    pub resident_bytes: u64,
    /// The bytes in live allocations.
    pub allocated_bytes: u64,
}

#[derive(Debug)]
pub struct Pressure {
    limit_bytes: AtomicU64,
    limit_source: AtomicU8,
    level: AtomicU8,
    resident_bytes: AtomicU64,
    allocated_bytes: AtomicU64,
    data_bytes: AtomicU64,
    /// The data size at which the process would reach the critical threshold.
    data_ceiling: AtomicU64,
    /// The data size up to which writes need no measurement of the process; 0 above the normal level.
    normal_below: AtomicU64,
    /// The data size to evict down to.
    eviction_limit: AtomicU64,
    /// When a write last found nothing to free.
    pub(crate) exhausted: Moment,
    pub(crate) transfers: Transfers,
    /// Milliseconds at each level.
    spent_ms: [AtomicU64; Level::ALL.len()],
}

impl Default for Pressure {
    fn default() -> Self {
        Self {
            limit_bytes: AtomicU64::new(0),
            limit_source: AtomicU8::new(LimitSource::None as u8),
            level: AtomicU8::new(0),
            resident_bytes: AtomicU64::new(0),
            allocated_bytes: AtomicU64::new(0),
            data_bytes: AtomicU64::new(0),
            data_ceiling: AtomicU64::new(NO_LIMIT),
            normal_below: AtomicU64::new(NO_LIMIT),
            eviction_limit: AtomicU64::new(NO_LIMIT),
            exhausted: Moment::default(),
            transfers: Transfers::default(),
            spent_ms: Default::default(),
        }
    }
}

impl Pressure {
    #[inline]
    pub fn limit(&self) -> ProcessLimit {
        let source = LimitSource::ALL.get(usize::from(self.limit_source.load(Relaxed))).copied();
        ProcessLimit { bytes: self.limit_bytes.load(Relaxed), source: source.unwrap_or(LimitSource::None) }
    }

    /// Replaces the limit. The limits for the data follow with the next `note`.
    pub fn set_limit(&self, limit: ProcessLimit) {
        *self.transfers.backed_up.lock() = 0;
        self.limit_bytes.store(limit.bytes, Relaxed);
        self.limit_source.store(limit.source as u8, Relaxed);
    }

    pub fn level(&self) -> Level {
        Level::ALL.get(usize::from(self.level.load(Relaxed))).copied().unwrap_or(Level::Critical)
    }

    /// The latest reading.
    pub fn reading(&self) -> Reading {
        Reading {
            resident_bytes: self.resident_bytes.load(Relaxed),
            allocated_bytes: self.allocated_bytes.load(Relaxed),
        }
    }

    /// The time spent at a level, up to the latest reading.
    pub fn spent_ms(&self, level: Level) -> u64 {
        self.spent_ms[level as usize].load(Relaxed)
    }

    /// Records a reading, with the data size at that moment, the resulting level and the time since the previous
    /// reading. `resident_target` comes from [`ResidentTarget::step`].
    pub fn note(
        &self,
        reading: Reading,
        data_bytes: u64,
        level: Level,
        resident_target: Option<u64>,
        passed_ms: u64,
    ) {
        let Reading { resident_bytes, allocated_bytes } = reading;
        self.allocated_bytes.store(allocated_bytes, Relaxed);
        // Eviction lowers allocated bytes immediately, so this target can follow every reading.
        let eviction = if level >= Level::High {
            (data_bytes + Level::High.leave_mark(self.limit().bytes)).saturating_sub(allocated_bytes)
        } else {
            NO_LIMIT
        };
        let ordered = self.transfers.backed_up.lock();
        let floor = self.eviction_floor(resident_bytes, data_bytes, level);
        self.eviction_limit.store(eviction.min(resident_target.unwrap_or(NO_LIMIT)).max(floor), Relaxed);
        drop(ordered);
        self.spent_ms[self.level() as usize].fetch_add(passed_ms, Relaxed);
        self.note_resident(resident_bytes, data_bytes, 0);
        let normal_below =
            if level == Level::Normal { self.next_measurement(resident_bytes, data_bytes) } else { 0 };
        self.normal_below.store(normal_below, Relaxed);
        self.level.store(level as u8, Relaxed);
    }

    /// The data size at which a write next measures the process. Until then, the level stays below `high` even if each
    /// byte of data takes two resident bytes.
    fn next_measurement(&self, resident_bytes: u64, data_bytes: u64) -> u64 {
        match self.limit().bytes {
            0 => NO_LIMIT,
            limit => data_bytes + Level::High.mark(limit).saturating_sub(resident_bytes) / 2,
        }
    }

    /// Whether a write may skip the check of the process. If it may not, call `catch_up` before the check.
    #[inline(always)]
    pub(crate) fn is_normal(&self, data_bytes: u64) -> bool {
        data_bytes < self.normal_below.load(Relaxed)
    }

    /// Measures the process if the level is normal but the data has outgrown the last reading, as it can when the
    /// monitor is late. `measure` returns the resident size and the data size.
    pub(crate) fn catch_up(&self, data_bytes: u64, measure: impl FnOnce() -> (u64, u64)) {
        if self.level() != Level::Normal || self.is_normal(data_bytes) {
            return;
        }
        let (resident_bytes, data_bytes) = measure();
        self.note_resident(resident_bytes, data_bytes, 0);
        if resident_bytes < Level::Elevated.mark(self.limit().bytes) {
            let next = self.next_measurement(resident_bytes, data_bytes);
            // The monitor may have left the normal level meanwhile.
            _ = self.normal_below.try_update(Relaxed, Relaxed, |known| (known != 0).then_some(next));
        } else {
            self.normal_below.store(0, Relaxed);
            self.level.fetch_max(Level::Elevated as u8, Relaxed);
        }
    }

    /// Records the resident size, and the data size at that moment. A nonzero `credit_bytes` lets the data grow by at
    /// least that much.
    pub(crate) fn note_resident(&self, resident_bytes: u64, data_bytes: u64, credit_bytes: u64) {
        self.resident_bytes.store(resident_bytes, Relaxed);
        self.data_bytes.store(data_bytes, Relaxed);
        let ceiling = (data_bytes + Level::Critical.mark(self.limit().bytes)).saturating_sub(resident_bytes);
        let least = if credit_bytes == 0 { 0 } else { data_bytes + credit_bytes };
        self.data_ceiling.store(ceiling.max(least), Relaxed);
    }

    /// The total data size to evict down to, or `None` if only the configured limits apply.
    #[inline]
    pub fn eviction_limit_bytes(&self) -> Option<u64> {
        Some(self.eviction_limit.load(Relaxed)).filter(|limit| *limit != NO_LIMIT)
    }

    /// The data size at which writes are refused; `None` below `elevated`.
    pub fn data_ceiling_bytes(&self) -> Option<u64> {
        (self.level() != Level::Normal).then(|| self.data_ceiling.load(Relaxed))
    }

    /// Decides whether to refuse a write that needs memory. If so, returns the process's estimated size and its limit.
    ///
    /// From `elevated` on, the data may grow only until the process would reach the critical threshold. Each write
    /// checks the current data size, so fast writers cannot cross the threshold between two readings, and freed memory
    /// is usable before the level changes.
    #[inline(always)]
    pub fn refuses(&self, data_bytes: impl FnOnce() -> u64) -> Option<(u64, u64)> {
        if self.level.load(Relaxed) == Level::Normal as u8 {
            return None;
        }
        self.refuses_under_pressure(data_bytes)
    }

    #[cold]
    fn refuses_under_pressure(&self, data_bytes: impl FnOnce() -> u64) -> Option<(u64, u64)> {
        let data_bytes = data_bytes();
        if data_bytes < self.data_ceiling.load(Relaxed) {
            return None;
        }
        let grown = data_bytes.saturating_sub(self.data_bytes.load(Relaxed));
        Some((self.resident_bytes.load(Relaxed).saturating_add(grown), self.limit().bytes))
    }

    /// The quarters of its interval that the expiry sweep may use.
    pub fn sweep_quarters(&self) -> u32 {
        match self.level() {
            Level::Normal => 1,
            Level::Elevated => 2,
            Level::High | Level::Critical => 3,
        }
    }

    /// The limit on all clients' memory at the current level, or `None` if only the configured limit applies.
    pub fn client_limit_bytes(&self) -> Option<u64> {
        // The level outlasts a brief peak by two seconds.
        let is_still_critical = self.reading().resident_bytes >= Level::Critical.mark(self.limit().bytes);
        match self.level() {
            Level::Normal | Level::Elevated => None,
            Level::Critical if is_still_critical => Some(CLIENTS_AT_CRITICAL.of(self.limit().bytes)),
            Level::High | Level::Critical => Some(CLIENTS_AT_HIGH.of(self.limit().bytes)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    fn pressure() -> Pressure {
        let pressure = Pressure::default();
        pressure.set_limit(ProcessLimit { bytes: 100 * MB, source: LimitSource::Configured });
        pressure
    }

    fn note(pressure: &Pressure, resident: u64, allocated: u64, data: u64, level: Level) {
        let reading = Reading { resident_bytes: resident * MB, allocated_bytes: allocated * MB };
        pressure.note(reading, data * MB, level, None, 100);
    }

    #[test]
    fn each_level_tightens_the_limits() {
        let pressure = pressure();
        let asked = |level, resident, data| {
            note(&pressure, resident, resident, 50, level);
            let refuses = pressure.refuses(|| data * MB).is_some();
            let megabytes = |bytes: Option<u64>| bytes.map(|bytes| bytes / MB);
            (
                refuses,
                megabytes(pressure.eviction_limit_bytes()),
                megabytes(pressure.client_limit_bytes()),
                pressure.sweep_quarters(),
            )
        };
        assert_eq!(asked(Level::Normal, 60, 90), (false, None, None, 1));
        assert_eq!(asked(Level::Elevated, 80, 64), (false, None, None, 2));
        assert_eq!(asked(Level::Elevated, 80, 65), (true, None, None, 2));
        assert_eq!(asked(Level::High, 90, 54), (false, Some(40), Some(12), 3));
        assert_eq!(asked(Level::High, 90, 55), (true, Some(40), Some(12), 3));
        assert_eq!(asked(Level::Critical, 96, 50), (true, Some(34), Some(5), 3));
        assert_eq!(pressure.refuses(|| 52 * MB), Some((98 * MB, 100 * MB)));
        // Freed memory is usable before the level drops.
        assert_eq!(asked(Level::Critical, 96, 48), (false, Some(34), Some(5), 3));
        assert_eq!(asked(Level::Critical, 60, 84), (false, Some(70), Some(12), 3));
        assert_eq!(asked(Level::Critical, 60, 85), (true, Some(70), Some(12), 3));
        // The memory is used by something other than data.
        note(&pressure, 96, 96, 0, Level::Critical);
        assert!(pressure.refuses(|| 0).is_some());
        let spent = Level::ALL.map(|level| pressure.spent_ms(level));
        assert_eq!(spent, [200, 200, 200, 400], "the time before a reading counts for the previous level");
    }

    #[test]
    fn writes_do_not_outrun_a_late_reading() {
        for percent in [100, 120, 200] {
            let (pressure, resident) = (pressure(), |data: u64| 10 * MB + data * percent / 100);
            note(&pressure, 10, 10, 0, Level::Normal);
            let is_elevated = |data: &u64| {
                pressure.catch_up(*data, || (resident(*data), *data));
                pressure.level() == Level::Elevated
            };
            let data = (0..100).map(|it| it * MB).find(is_elevated).unwrap();
            assert!((75..=86).contains(&(resident(data) / MB)), "{percent}: {data}");
            assert_eq!(pressure.data_ceiling_bytes(), Some(data + 95 * MB - resident(data)));
        }
    }

    #[test]
    fn a_fragmented_heap_does_not_empty_stores() {
        let pressure = pressure();
        note(&pressure, 96, 50, 40, Level::Critical);
        assert_eq!(pressure.eviction_limit_bytes(), Some(70 * MB), "resident pages have free space");
        note(&pressure, 99, 99, 5, Level::Critical);
        assert_eq!(pressure.eviction_limit_bytes(), Some(0));
    }

    #[test]
    fn eviction_uses_the_smaller_limit() {
        let config = hypercache_config::Config::default();
        let seed = hypercache_data::keyspace::key::HashSeed(1);
        let limit = ProcessLimit { bytes: 100 * MB, source: LimitSource::Configured };
        let registry = crate::Registry::new(&config.stores, &config.cache, seed).with_process_limit(limit);
        assert_eq!(registry.eviction_target_bytes(), 0);
        note(&registry.pressure, 90, 90, 50, Level::High);
        assert_eq!(registry.eviction_target_bytes(), 40 * MB);
        registry.set_limit_bytes(30 * MB);
        assert_eq!(registry.eviction_target_bytes(), 30 * MB);
        registry.set_limit_bytes(0);
        note(&registry.pressure, 99, 99, 0, Level::Critical);
        assert_eq!(registry.eviction_target_bytes(), 1, "0 would mean no limit");
        assert_eq!(
            registry.limit_reached(registry.get(0).unwrap()).unwrap().reason,
            crate::registry::LimitKind::Process
        );
    }

    #[test]
    fn without_a_limit_nothing_is_refused() {
        let pressure = Pressure::default();
        assert_eq!((pressure.refuses(|| u64::MAX), pressure.level()), (None, Level::Normal));
    }
}
