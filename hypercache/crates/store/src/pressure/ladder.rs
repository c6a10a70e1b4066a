//! Derives the memory pressure level from readings, with hysteresis. The caller supplies the time.

use std::time::Duration;

use hypercache_base::{memory_policy, named_enum};

named_enum! {
    /// How close the process is to its memory limit.
    #[derive(PartialOrd, Ord)]
    pub enum Level as word {
        Normal = "normal",
        /// The expiry sweep runs longer, and unused pages are returned to the OS.
        Elevated = "elevated",
        /// Clients that use much memory are disconnected, and stores evict keys if their policy allows.
        High = "high",
        /// Writes that need memory are refused.
        Critical = "critical",
    }
}

/// How long usage must stay below `Level::leave_mark`.
pub const HOLD: Duration = Duration::from_secs(2);

impl Level {
    /// The usage at which the level begins.
    pub fn mark(self, limit_bytes: u64) -> u64 {
        match self {
            Self::Normal => 0,
            Self::Elevated => memory_policy::ELEVATED.of(limit_bytes),
            Self::High => memory_policy::HIGH.of(limit_bytes),
            Self::Critical => memory_policy::WRITES.of(limit_bytes),
        }
    }

    /// The usage below which the level ends.
    pub fn leave_mark(self, limit_bytes: u64) -> u64 {
        match self {
            Self::Normal => 0,
            Self::Elevated => memory_policy::ELEVATED_END.of(limit_bytes),
            Self::High => memory_policy::HIGH_END.of(limit_bytes),
            Self::Critical => memory_policy::CRITICAL_END.of(limit_bytes),
        }
    }

    fn reached(used_bytes: u64, mark: impl Fn(Self) -> u64) -> Self {
        Self::ALL.into_iter().rev().find(|level| used_bytes >= mark(*level)).unwrap_or(Self::Normal)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change {
    pub from: Level,
    pub to: Level,
    /// How long the previous level lasted.
    pub after: Duration,
}

/// Raises the level immediately, and lowers it only after `HOLD`.
#[derive(Debug)]
pub struct Ladder {
    limit_bytes: u64,
    level: Level,
    since: Duration,
    /// Since when a lower level would suffice, and the highest level needed since then.
    relieved: Option<(Duration, Level)>,
}

impl Ladder {
    /// Starts at `Normal`, and stays there if the limit is 0. Times may have any origin.
    pub fn new(limit_bytes: u64, now: Duration) -> Self {
        Self { limit_bytes, level: Level::Normal, since: now, relieved: None }
    }

    /// Replaces the limit with another that is not 0. The level follows the next readings.
    pub fn set_limit(&mut self, limit_bytes: u64) {
        self.limit_bytes = limit_bytes;
    }

    pub fn level(&self) -> Level {
        self.level
    }

    /// Applies a reading and returns the change of level, if any. `now` must not decrease.
    pub fn step(&mut self, used_bytes: u64, now: Duration) -> Option<Change> {
        if self.limit_bytes == 0 {
            return None;
        }
        let reached = Level::reached(used_bytes, |level| level.mark(self.limit_bytes));
        if reached > self.level {
            return Some(self.change(reached, now));
        }
        let enough = Level::reached(used_bytes, |level| level.leave_mark(self.limit_bytes));
        if enough >= self.level {
            self.relieved = None;
            return None;
        }
        let (since, highest) = *self.relieved.get_or_insert((now, enough));
        let highest = highest.max(enough);
        self.relieved = Some((since, highest));
        (now.saturating_sub(since) >= HOLD).then(|| self.change(highest, now))
    }

    fn change(&mut self, to: Level, now: Duration) -> Change {
        let change = Change { from: self.level, to, after: now.saturating_sub(self.since) };
        (self.level, self.since, self.relieved) = (to, now, None);
        change
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Level::{Critical, Elevated, High, Normal};
    use super::*;

    const LIMIT: u64 = 1000;

    /// Each row: milliseconds, bytes used, the level afterwards.
    fn walk(rows: &[(u64, u64, Level)]) {
        let mut ladder = Ladder::new(LIMIT, Duration::ZERO);
        for (at, used, level) in rows {
            let before = ladder.level();
            let change = ladder.step(*used, Duration::from_millis(*at));
            assert_eq!(ladder.level(), *level, "{used} at {at} ms");
            assert_eq!(
                change.map(|change| (change.from, change.to)),
                (before != *level).then_some((before, *level))
            );
        }
    }

    #[test]
    fn the_level_rises_immediately_and_can_skip_levels() {
        walk(&[(0, 749, Normal), (1, 750, Elevated), (2, 849, Elevated), (3, 950, Critical)]);
        walk(&[(0, 2000, Critical)]);
    }

    #[test]
    fn the_level_is_stable_between_thresholds() {
        walk(&[(0, 850, High), (5000, 800, High), (9000, 849, High), (19_000, 801, High)]);
        walk(&[(0, 0, Normal), (5000, 749, Normal), (9000, 701, Normal)]);
    }

    #[test]
    fn the_level_falls_after_sustained_low_usage() {
        walk(&[
            (0, 850, High),
            (100, 799, High),
            (2099, 799, High),
            (2100, 799, Elevated),
            (9000, 799, Elevated),
        ]);
        // Directly to `Normal`.
        walk(&[(0, 990, Critical), (100, 10, Critical), (2100, 10, Normal)]);
        // An interruption restarts the timer.
        walk(&[
            (0, 850, High),
            (100, 799, High),
            (2000, 800, High),
            (2100, 799, High),
            (4000, 799, High),
            (4100, 799, Elevated),
        ]);
        // The level falls to the highest one needed during the period.
        walk(&[
            (0, 990, Critical),
            (100, 10, Critical),
            (1000, 810, Critical),
            (2100, 10, High),
            (4200, 10, High),
            (4201, 10, High),
            (6200, 10, Normal),
        ]);
    }

    #[test]
    fn a_change_reports_the_duration_of_the_previous_level() {
        let mut ladder = Ladder::new(LIMIT, Duration::from_secs(1));
        let change = ladder.step(800, Duration::from_secs(4)).unwrap();
        assert_eq!(change, Change { from: Normal, to: Elevated, after: Duration::from_secs(3) });
    }

    #[test]
    fn without_a_limit_there_is_no_pressure() {
        let mut ladder = Ladder::new(0, Duration::ZERO);
        assert_eq!((ladder.step(u64::MAX, Duration::from_secs(9)), ladder.level()), (None, Normal));
        assert_eq!(Critical.mark(u64::MAX), u64::MAX / 100 * 95, "no overflow");
    }

    proptest! {
        #[test]
        fn the_level_is_never_too_low_and_never_flaps(steps in prop::collection::vec((0..1200_u64, 1..1500_u64), 1..300)) {
            let mut ladder = Ladder::new(LIMIT, Duration::ZERO);
            let (mut now, mut last_move) = (Duration::ZERO, None::<(Duration, Level, Level)>);
            for (used, pause) in steps {
                now += Duration::from_millis(pause);
                let change = ladder.step(used, now);
                prop_assert!(ladder.level() >= Level::reached(used, |level| level.mark(LIMIT)));
                let Some(Change { from, to, .. }) = change else { continue };
                if let Some((at, _, _)) = last_move.filter(|_| to < from) {
                    prop_assert!(now - at >= HOLD, "down within {:?} of the last change", now - at);
                }
                last_move = Some((now, from, to));
            }
            // Without usage, the level ends at `Normal`.
            ladder.step(0, now);
            ladder.step(0, now + HOLD);
            ladder.step(0, now + HOLD);
            ladder.step(0, now + HOLD * 2);
            prop_assert_eq!(ladder.level(), Normal);
        }
    }
}
