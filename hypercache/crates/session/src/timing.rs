//! Times the commands of a batch.
//!
//! Every command is timed, and reading the CPU's counter costs a third of reading the system clock. The counter is recalibrated
//! against that clock periodically, because its rate can change when a virtual machine migrates.

use std::sync::LazyLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_telemetry::nanoseconds;
use quanta::Clock;

/// The shortest interval over which the tick length is calibrated.
const MEASURED_MIN: Duration = Duration::from_millis(100);
/// The number of fractional bits in the tick length.
const POINT: u32 = 32;

static COUNTER: LazyLock<Counter> = LazyLock::new(|| {
    let clock = Clock::new();
    let tick = clock.delta_as_nanos(0, 1 << POINT).into();
    Counter { clock, tick }
});

/// The CPU's timestamp counter if it is constant and synchronized across cores, and otherwise the system clock.
struct Counter {
    clock: Clock,
    /// The tick length in nanoseconds, as a fixed-point number with `POINT` fractional bits.
    tick: AtomicU64,
}

impl Counter {
    /// The nanoseconds between two readings. It saturates, because cores can disagree about the order of close
    /// readings.
    #[inline]
    fn between(&self, first: u64, last: u64) -> u64 {
        let ticks = u128::from(last.saturating_sub(first));
        ((ticks * u128::from(self.tick.load(Relaxed))) >> POINT) as u64
    }
}

/// Times the commands of a batch. Each command starts when the previous one ends.
#[derive(Debug, Clone, Copy)]
pub struct BatchTimer {
    /// When the batch arrived, or the timer was last restarted.
    since: Instant,
    /// The counter at `since`.
    first: u64,
    /// The counter when the last command ended.
    last: u64,
    /// The total time of the commands so far.
    sum_ns: u64,
}

impl BatchTimer {
    /// `arrived` must be the current time.
    #[inline]
    pub fn new(arrived: Instant) -> Self {
        let now = COUNTER.clock.raw();
        Self { since: arrived, first: now, last: now, sum_ns: 0 }
    }

    /// Ends a command. Returns the batch's total so far and the command's own time, in nanoseconds.
    #[inline]
    pub fn end(&mut self) -> (u64, u64) {
        let counter = &*COUNTER;
        let now = counter.clock.raw();
        let took_ns = counter.between(std::mem::replace(&mut self.last, now), now);
        self.sum_ns = self.sum_ns.saturating_add(took_ns);
        (self.sum_ns, took_ns)
    }

    /// Starts the next command now, instead of at the end of the last one.
    // It reads the system clock again, because the counter is only accurate over short intervals.
    #[inline]
    pub fn restart(&mut self) {
        *self = Self { sum_ns: self.sum_ns, ..Self::new(Instant::now()) };
    }

    /// As `restart`, but the time since the last command counts as latency.
    #[inline]
    pub fn resume(&mut self) {
        let last = self.last();
        self.restart();
        self.backdate(self.since.saturating_duration_since(last));
    }

    /// Adds time that the following commands have already waited.
    #[inline]
    pub fn backdate(&mut self, waited: Duration) {
        self.sum_ns = self.sum_ns.saturating_add(nanoseconds(waited));
    }

    /// The latency of the batch up to `last`, in nanoseconds.
    pub fn total_ns(&self) -> u64 {
        self.sum_ns
    }

    /// When the last command ended, or the timer was last restarted.
    #[inline]
    pub fn last(&self) -> Instant {
        self.since + Duration::from_nanos(COUNTER.between(self.first, self.last))
    }
}

/// Times a command inside a transaction or script.
#[derive(Debug, Clone, Copy)]
pub struct Stopwatch(u64);

impl Stopwatch {
    pub fn start() -> Self {
        Self(COUNTER.clock.raw())
    }

    pub fn elapsed_ns(self) -> u64 {
        COUNTER.between(self.0, COUNTER.clock.raw())
    }
}

/// Calibrates the tick length against the system clock.
#[derive(Debug)]
pub struct Calibration {
    since: Instant,
    /// The counter at `since`.
    first: u64,
}

impl Calibration {
    pub fn begin() -> Self {
        Self { since: Instant::now(), first: COUNTER.clock.raw() }
    }

    /// Updates the tick length from the interval since the last call. Call it about once per second.
    pub fn update(&mut self) {
        let (counter, before) = (&*COUNTER, COUNTER.clock.raw());
        let now = Instant::now();
        if let Some(tick) = self.measure(now, (before, counter.clock.raw())) {
            counter.tick.store(tick, Relaxed);
        }
    }

    /// The tick length, from counter readings just before and after `now`. Returns none if the measurement is
    /// unreliable.
    fn measure(&mut self, now: Instant, (before, after): (u64, u64)) -> Option<u64> {
        let (passed, ticks) = (now - self.since, before.saturating_sub(self.first));
        // If the thread was preempted between the readings, the counter value at `now` is unknown.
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
    fn command_times_match_the_system_clock() {
        let began = Instant::now();
        let mut timer = BatchTimer::new(began);
        std::thread::sleep(Duration::from_millis(20));
        let (all, first) = timer.end();
        assert_eq!(all, first);
        std::thread::sleep(Duration::from_millis(10));
        timer.restart();
        let (all, second) = timer.end();
        let passed = nanoseconds(began.elapsed());
        assert_eq!(all, first + second, "the gap between commands is not counted");
        assert!(first >= 19_900_000, "{first}");
        assert!(all + 9_900_000 <= passed + passed / 100, "{all} of {passed}");
        let (end, now) = (timer.last(), Instant::now());
        assert!(end >= began + Duration::from_millis(29), "{:?}", end - began);
        assert!(end <= now + Duration::from_millis(1), "{:?}", end - now);
    }

    #[test]
    fn calibration_uses_the_latest_reliable_interval() {
        let since = Instant::now();
        let after = |seconds: f64| since + Duration::from_secs_f64(seconds);
        let mut calibration = Calibration { since, first: 1000 };
        assert_eq!(calibration.measure(after(0.05), (2000, 2000)), None, "the interval is too short");
        assert_eq!(calibration.measure(after(1.0), (2_000_001_000, 2_000_001_100)), Some(1 << POINT >> 1));
        // The thread was preempted between the readings, so the next measurement starts from the previous one.
        assert_eq!(calibration.measure(after(2.0), (4_000_001_000, 4_100_001_000)), None);
        assert_eq!(calibration.measure(after(3.0), (6_000_001_000, 6_000_001_000)), Some(1 << POINT >> 1));
        // After a migration to another host, the counter restarts and runs at half the rate.
        assert_eq!(calibration.measure(after(4.0), (500, 500)), None);
        assert_eq!(calibration.measure(after(5.0), (1_000_000_500, 1_000_000_500)), Some(1 << POINT));
    }
}
