//! The eviction target that keeps resident memory below the point where writes are refused.
//!
//! Eviction lowers resident memory late, or not at all: a page is released only when it is empty. Evicting the excess at
//! every reading would therefore empty the stores. Instead, each byte of excess is evicted once, and the data then stays
//! at that size while new keys reuse the freed space. More is evicted only if writes are still refused.

use hypercache_base::memory_policy;

use crate::pressure::Level;

/// How long an eviction may take to lower resident memory, not counting defragmentation passes, which start once per
/// second.
const SETTLE_MS: u64 = 2000;

/// Derives a limit for the data from successive readings of resident memory.
#[derive(Debug)]
pub struct ResidentTarget {
    limit_bytes: u64,
    excess: Option<Excess>,
}

/// A period in which resident memory is above the goal.
#[derive(Debug)]
struct Excess {
    /// The highest resident size that keys were evicted for.
    peak_bytes: u64,
    target_bytes: u64,
    /// How long writes have been refused since the last eviction step.
    refused_ms: u64,
}

impl ResidentTarget {
    pub fn new(limit_bytes: u64) -> Self {
        Self { limit_bytes, excess: None }
    }

    /// The resident size above which keys are evicted.
    pub fn goal_bytes(&self) -> u64 {
        memory_policy::RESIDENT_GOAL.of(self.limit_bytes)
    }

    /// Returns the size to evict the data down to. `waited_ms` is the time since the previous reading, or 0 during
    /// defragmentation, which may yet release the memory.
    pub fn step(
        &mut self,
        resident_bytes: u64,
        data_bytes: u64,
        level: Level,
        waited_ms: u64,
    ) -> Option<u64> {
        let goal = self.goal_bytes();
        if level == Level::Normal || resident_bytes <= goal {
            self.excess = None;
            return (level > Level::Normal).then(|| data_bytes + (goal - resident_bytes));
        }
        let excess =
            self.excess.get_or_insert(Excess { peak_bytes: goal, target_bytes: data_bytes, refused_ms: 0 });
        let growth = resident_bytes.saturating_sub(excess.peak_bytes);
        excess.peak_bytes += growth;
        // Growth that comes from data above the target is already due for eviction.
        let pending = data_bytes.saturating_sub(excess.target_bytes);
        excess.target_bytes = excess.target_bytes.saturating_sub(growth.saturating_sub(pending));

        let headroom = Level::Critical.mark(self.limit_bytes).saturating_sub(resident_bytes);
        excess.refused_ms = if headroom == 0 { excess.refused_ms + waited_ms } else { 0 };
        if excess.refused_ms >= SETTLE_MS {
            excess.refused_ms = 0;
            excess.target_bytes = excess.target_bytes.min(data_bytes.saturating_sub(resident_bytes - goal));
        }
        // Writes must reach the eviction target before they reach the size at which they are refused.
        Some(excess.target_bytes.min(data_bytes + headroom / 2))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hypercache_config::{LimitSource, ProcessLimit};
    use proptest::prelude::*;

    use super::*;
    use crate::pressure::{Ladder, Pressure, Reading};

    const LIMIT: u64 = 1000;

    /// Simulates 100 seconds of writes to an evicting store, given the resident size for a reading's number and the
    /// data size. Returns the final data size, and the last reading after which writes were refused.
    fn simulate(mut data: u64, waited_ms: u64, resident: impl Fn(u64, u64) -> u64) -> (u64, Option<u64>) {
        let pressure = Pressure::default();
        pressure.set_limit(ProcessLimit { bytes: LIMIT, source: LimitSource::Configured });
        let (mut ladder, mut target) = (Ladder::new(LIMIT, Duration::ZERO), ResidentTarget::new(LIMIT));
        let mut refused = None;
        for tick in 0..1000 {
            let reading = Reading { resident_bytes: resident(tick, data), allocated_bytes: data };
            ladder.step(reading.resident_bytes, Duration::from_millis(tick * 100));
            let bytes = target.step(reading.resident_bytes, data, ladder.level(), waited_ms);
            pressure.note(reading, data, ladder.level(), bytes, 100);
            let limit = pressure.eviction_limit_bytes().unwrap_or(u64::MAX);
            data = data.min(limit);
            match pressure.refuses(|| data) {
                Some(_) => refused = Some(tick),
                None => data = limit.min(data + 10),
            }
        }
        (data, refused)
    }

    #[test]
    fn a_store_evicts_before_overhead_causes_refusals() {
        assert_eq!(simulate(0, 100, |_, data| data + 400), (480, None));
        assert_eq!(simulate(0, 100, |_, data| data * 2), (440, None));
    }

    #[test]
    fn an_excess_is_evicted_once_while_writes_are_accepted() {
        assert_eq!(simulate(500, 100, |_, _| 930), (450, None));
    }

    #[test]
    fn eviction_waits_for_defragmentation() {
        assert_eq!(simulate(500, 0, |_, _| 960).0, 420);
    }

    #[test]
    fn eviction_continues_until_writes_are_accepted() {
        assert_eq!(simulate(500, 100, |_, data| if data > 300 { 960 } else { 890 }), (260, Some(38)));
    }

    #[test]
    fn the_store_grows_again_when_the_overhead_is_gone() {
        assert_eq!(simulate(500, 100, |tick, data| data + if tick < 50 { 600 } else { 200 }).0, 680);
    }

    proptest! {
        #[test]
        fn no_overhead_leaves_a_store_stuck_or_empty(fixed in 0..800_u64, percent in 30..300_u64, data in 0..800_u64) {
            let (data, refused) = simulate(data, 100, |_, data| fixed + data * percent / 100);
            prop_assert!(refused < Some(500), "{refused:?}");
            prop_assert!(data >= 700 || fixed + data * percent / 100 >= 800 && data > 0, "{data}");
        }
    }
}
