//! Times the commands of a batch.
//!
//! Every command is timed, and reading the CPU's counter costs a third of reading the system clock. The counter is recalibrated
//! against that clock periodically, because its rate can change when a virtual machine migrates.

use std::sync::LazyLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::time::Instant;

use quanta::Clock;

use crate::telemetry::nanoseconds;

/// The shortest time in which the length of a tick is measured.
const MEASURED_MIN: Duration = Duration::from_millis(100);
/// Bits behind the point in the length of a tick.
const POINT: u32 = 32;

static COUNTER: LazyLock<Counter> = LazyLock::new(|| {
    let clock = Clock::new();
    let tick = clock.delta_as_nanos(0, 1 << POINT).into();
    Counter { clock, tick }
});

/// The processor's counter, where that runs evenly and on all processors alike; else the system's clock.
struct Counter {
    clock: Clock,
    /// The length of a tick in nanoseconds, with `POINT` bits behind the point.
    tick: AtomicU64,
}

impl Counter {
    /// Nanoseconds from one moment to another. Processors may disagree a little about the order of two that are near.
    fn between(&self, first: u64, last: u64) -> u64 {
        let ticks = u128::from(last.saturating_sub(first));
        ((ticks * u128::from(self.tick.load(Relaxed))) >> POINT) as u64
    }
}

/// The times of commands that have arrived together: where one ends, the next begins.
#[derive(Debug, Clone, Copy)]
pub struct BatchTimer {
    /// When they arrived, or the last was let begin.
    since: Instant,
    /// What the counter told then.
    first: u64,
    /// What it told when the last command ended.
    last: u64,
    /// How long all commands have taken so far, in nanoseconds.
    sum_ns: u64,
}

impl BatchTimer {
    /// Those of commands that have arrived at this moment, which is now.
    pub fn new(arrived: Instant) -> Self {
        let now = COUNTER.clock.raw();
        Self { since: arrived, first: now, last: now, sum_ns: 0 }
    }

    /// Notes that a command has ended. How long it took together with those before it, and alone; in nanoseconds.
    pub fn end(&mut self) -> (u64, u64) {
        let counter = &*COUNTER;
        let now = counter.clock.raw();
        let took_ns = counter.between(std::mem::replace(&mut self.last, now), now);
        self.sum_ns = self.sum_ns.saturating_add(took_ns);
        (self.sum_ns, took_ns)
    }

    /// Lets the next command begin now, and not where the last has ended.
    // That may be long ago, and only short times are told by the counter as well as by the system's clock.
    pub fn restart(&mut self) {
        *self = Self { sum_ns: self.sum_ns, ..Self::new(Instant::now()) };
    }

    /// As `restart`, but the time since the last command counts as latency.
    pub fn resume(&mut self) {
        let last = self.last();
        self.restart();
        self.backdate(self.since.saturating_duration_since(last));
    }

    /// Adds time that the following commands have already waited.
    pub fn backdate(&mut self, waited: Duration) {
        self.sum_ns = self.sum_ns.saturating_add(nanoseconds(waited));
    }

    /// The latency of the batch up to `last`, in nanoseconds.
    pub fn total_ns(&self) -> u64 {
        self.sum_ns
    }

    /// When the last command has ended, or the next was let begin.
    pub fn last(&self) -> Instant {
        self.since + Duration::from_nanos(COUNTER.between(self.first, self.last))
    }
}

/// Measures how long a command within another takes.
#[derive(Debug, Clone, Copy)]
pub struct Stopwatch(u64);

impl Stopwatch {
    /// From now on.
    pub fn start() -> Self {
        Self(COUNTER.clock.raw())
    }

    /// Nanoseconds since then.
    pub fn elapsed_ns(self) -> u64 {
        COUNTER.between(self.0, COUNTER.clock.raw())
    }
}

/// Keeps the length of a tick as the system's clock has it.
#[derive(Debug)]
pub struct Pace {
    since: Instant,
    /// What the counter told then.
    first: u64,
}

impl Pace {
    /// Begins to measure.
    pub fn begin() -> Self {
        Self { since: Instant::now(), first: COUNTER.clock.raw() }
    }

    /// Measures how long a tick was since the last time; to be called once a second or so.
    pub fn keep(&mut self) {
        let (counter, before) = (&*COUNTER, COUNTER.clock.raw());
        let now = Instant::now();
        if let Some(tick) = self.measure(now, (before, counter.clock.raw())) {
            counter.tick.store(tick, Relaxed);
        }
    }

    /// The length of a tick, by what the counter told right before `now` and right after it. None where that does not tell.
    fn measure(&mut self, now: Instant, (before, after): (u64, u64)) -> Option<u64> {
        let (passed, ticks) = (now - self.since, before.saturating_sub(self.first));
        // Whoever was interrupted in between does not know which moments belong together.
        let interrupted = ticks > 0 && after.saturating_sub(before) > ticks / 10_000;
        if passed < MEASURED_MIN || interrupted {
            return None;
        }
        *self = Self { since: now, first: before };
        let tick = (u128::from(nanoseconds(passed)) << POINT).checked_div(ticks.into())?;
        u64::try_from(tick).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn laps_are_as_long_as_the_system_says() {
        let began = Instant::now();
        let mut laps = BatchTimer::new(began);
        std::thread::sleep(Duration::from_millis(20));
        let (all, first) = laps.end();
        assert_eq!(all, first);
        std::thread::sleep(Duration::from_millis(10));
        laps.restart();
        let (all, second) = laps.end();
        let passed = nanoseconds(began.elapsed());
        assert_eq!(all, first + second, "what was between them is no part of them");
        assert!(first >= 19_900_000, "{first}");
        assert!(all + 9_900_000 <= passed + passed / 100, "{all} of {passed}");
        let (end, now) = (laps.last(), Instant::now());
        assert!(end >= began + Duration::from_millis(29), "{:?}", end - began);
        assert!(end <= now + Duration::from_millis(1), "{:?}", end - now);
    }

    #[test]
    fn a_tick_is_as_long_as_it_was_lately() {
        let since = Instant::now();
        let after = |seconds: f64| since + Duration::from_secs_f64(seconds);
        let mut pace = Pace { since, first: 1000 };
        assert_eq!(pace.measure(after(0.05), (2000, 2000)), None, "too short a time tells nothing");
        assert_eq!(pace.measure(after(1.0), (2_000_001_000, 2_000_001_100)), Some(1 << POINT >> 1));
        // Other things have run between the looks at the two: the next measurement goes back to the one before.
        assert_eq!(pace.measure(after(2.0), (4_000_001_000, 4_100_001_000)), None);
        assert_eq!(pace.measure(after(3.0), (6_000_001_000, 6_000_001_000)), Some(1 << POINT >> 1));
        // Another host, whose counter begins anew and goes half as fast.
        assert_eq!(pace.measure(after(4.0), (500, 500)), None);
        assert_eq!(pace.measure(after(5.0), (1_000_000_500, 1_000_000_500)), Some(1 << POINT));
    }
}
