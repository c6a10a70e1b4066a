//! Decides when to deactivate I/O threads, and when to activate all again. Time is counted in samples.
//!
//! A thread that waits for a CPU stalls all its clients for a scheduler time slice, which is milliseconds. Fewer
//! threads with a CPU each get the same CPU time, and use it better because their rounds are longer.

use std::ops::Range;

use crate::adaptation::usage::Usage;

/// Threads are contending for CPUs if their wait time reaches this share of their run time.
const WAITING: f64 = 0.2;
/// This share of a CPU justifies another thread. Longer rounds make up for less.
const WORTH_A_THREAD: f64 = 0.35;
/// The idle share of a CPU at which waiting threads are badly placed. With more, the machine is not crowded. With less,
/// other programs would take the time that inactive threads free.
const WASTED: Range<f64> = 0.15..0.6;
/// If all threads together run for less than this share of a CPU, one thread is tried even though no CPU is idle.
const FITS_ONE_THREAD: f64 = 0.85;
/// A reduced set of threads that still waits must keep this share of the run time that all threads had.
const KEPT: f64 = 0.8;
/// The reduced set of threads is a bottleneck if it runs for the first share of the time, while the second share of a
/// CPU is idle.
const SATURATED: (f64, f64) = (0.9, 0.5);
/// A change needs this many consecutive samples in favor, because the scheduler takes a moment to place the threads.
/// A load's first sample is enough by itself, because the onset samples have given it that moment.
const STREAK_MAX: u32 = 2;
/// The state is reset after this many consecutive samples with little load.
const CALM_SAMPLES: u32 = 10;
/// The backoff after a failed reduction starts at the first number of samples. It doubles up to the second number.
const BACKOFF: (u32, u32) = (5, 600);
/// A reduction that has lasted this many samples counts as a success, however it ends.
const PROVEN_SAMPLES: u32 = 10;
/// All threads are tried again after this many samples, in case the load has changed in their favor.
const RETRY_SAMPLES: u32 = 600;

#[derive(Debug, Default)]
pub(super) struct Crowding {
    threads: usize,
    cpus: usize,
    /// The number of active threads, or none if all are active.
    fewer: Option<usize>,
    /// The run time of all threads before the reduction.
    running_before: f64,
    /// Samples since the number of active threads last changed.
    samples: u32,
    backoff: u32,
    streak: u32,
    calm: u32,
}

impl Crowding {
    /// Starts with all threads active.
    pub(super) fn new(threads: usize, cpus: usize) -> Self {
        Self { threads, cpus, ..Self::default() }
    }

    /// Whether the load has been light for a while. All threads are then active.
    pub(super) fn is_calm(&self) -> bool {
        self.calm >= CALM_SAMPLES
    }

    /// Processes a sample. Returns the new number of active threads and the reason, if it changes.
    pub(super) fn step(&mut self, usage: Usage) -> Option<(usize, &'static str)> {
        self.samples = self.samples.saturating_add(1);
        self.calm = if usage.idle.is_some_and(|idle| idle < 1.0) { 0 } else { self.calm.saturating_add(1) };
        if self.is_calm() {
            (self.backoff, self.streak) = (0, STREAK_MAX - 1);
            return self.fewer.take().map(|_| (self.threads, "calm"));
        }
        let (idle, waits) = (usage.idle?, usage.waiting >= WAITING * usage.running);
        let Some(active) = self.fewer else {
            let enough = ((usage.running - WORTH_A_THREAD).ceil() as usize).max(1);
            let wastes = idle < WASTED.end
                && (idle >= WASTED.start || self.threads > self.cpus || usage.running < FITS_ONE_THREAD);
            let is_crowded = waits && wastes && enough < self.threads && self.samples > self.backoff;
            self.streak = if is_crowded { self.streak + 1 } else { 0 };
            return (self.streak >= STREAK_MAX).then(|| {
                (self.fewer, self.samples, self.streak) = (Some(enough), 0, 0);
                self.running_before = usage.running;
                (enough, "crowded")
            });
        };
        let saturated = usage.running >= SATURATED.0 * active as f64 && idle >= SATURATED.1;
        let is_starved = waits && usage.running < KEPT * self.running_before;
        self.streak = if is_starved || saturated { self.streak + 1 } else { 0 };
        let reason = match self.streak {
            // More threads get a larger share of a machine that other programs keep busy.
            STREAK_MAX.. if is_starved => "still_waiting",
            STREAK_MAX.. => "saturated",
            _ if self.samples >= RETRY_SAMPLES => "retry",
            _ => return None,
        };
        let failed = self.samples < PROVEN_SAMPLES;
        self.backoff = if failed { (2 * self.backoff).clamp(BACKOFF.0, BACKOFF.1) } else { 0 };
        (self.fewer, self.samples, self.streak) = (None, 0, 0);
        Some((self.threads, reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CROWDED: [f64; 3] = [1.05, 0.5, 0.25];
    const RELIEVED: [f64; 3] = [0.97, 0.02, 0.1];

    /// The changes that result from repeating one sample of running, waiting and idle time.
    fn changes(policy: &mut Crowding, samples: u32, found: [f64; 3]) -> Vec<(usize, &'static str)> {
        let usage = Usage { running: found[0], waiting: found[1], idle: Some(found[2]), ..Usage::default() };
        (0..samples).filter_map(|_| policy.step(usage)).collect()
    }

    #[test]
    fn all_threads_stay_active_unless_fewer_would_help() {
        for found in [[1.0, 0.5, 0.9], [1.0, 0.9, 0.0], [1.0, 0.05, 0.2], [1.4, 0.5, 0.2], [2.0, 0.0, 0.0]] {
            assert_eq!(changes(&mut Crowding::new(2, 2), 100, found), [], "{found:?}");
        }
        assert_eq!(Crowding::new(2, 2).step(Usage { running: 1.0, waiting: 1.0, ..Usage::default() }), None);
    }

    #[test]
    fn active_threads_match_the_available_cpus_while_that_helps() {
        assert_eq!(changes(&mut Crowding::new(16, 8), STREAK_MAX, [5.5, 4.0, 0.0]), [(6, "crowded")]);
        let ends =
            [([1.0, 0.0, 0.5], "saturated"), ([0.6, 0.4, 0.0], "still_waiting"), ([0.3, 0.0, 1.5], "calm")];
        for (found, reason) in ends {
            let mut policy = Crowding::new(2, 2);
            assert_eq!(changes(&mut policy, STREAK_MAX, CROWDED), [(1, "crowded")]);
            for _ in 0..20 {
                assert_eq!(changes(&mut policy, 1, found), [], "one sample changes nothing");
                assert_eq!(changes(&mut policy, 5, RELIEVED), []);
            }
            assert_eq!(changes(&mut policy, CALM_SAMPLES, found)[0], (2, reason));
        }
    }

    #[test]
    fn a_client_that_takes_half_a_cpu_leaves_too_little_for_a_second_thread() {
        let mut policy = Crowding::new(2, 2);
        assert_eq!(changes(&mut policy, STREAK_MAX, [1.25, 0.55, 0.18]), [(1, "crowded")]);
        assert_eq!(changes(&mut policy, 100, [0.98, 0.03, 0.4]), []);
    }

    #[test]
    fn threads_that_fit_on_one_cpu_stay_reduced_unless_other_programs_take_their_time() {
        let mut policy = Crowding::new(2, 2);
        assert_eq!(changes(&mut policy, STREAK_MAX, [0.7, 0.8, 0.02]), [(1, "crowded")]);
        assert_eq!(changes(&mut policy, 100, [0.6, 0.3, 0.1]), []);
        assert_eq!(changes(&mut policy, STREAK_MAX, [0.45, 0.55, 0.0]), [(2, "still_waiting")]);
    }

    #[test]
    fn only_the_first_sample_of_a_load_decides_alone() {
        for (uncrowded, expected) in [(0, &[(1, "crowded")][..]), (1, &[])] {
            let mut policy = Crowding::new(2, 2);
            (0..CALM_SAMPLES).for_each(|_| assert_eq!(policy.step(Usage::default()), None));
            changes(&mut policy, uncrowded, RELIEVED);
            assert_eq!(changes(&mut policy, 1, CROWDED), expected);
        }
    }

    #[test]
    fn all_threads_are_retried_after_a_minute() {
        let mut policy = Crowding::new(2, 2);
        assert_eq!(changes(&mut policy, STREAK_MAX, CROWDED), [(1, "crowded")]);
        assert_eq!(changes(&mut policy, RETRY_SAMPLES, RELIEVED), [(2, "retry")]);
        assert_eq!(changes(&mut policy, STREAK_MAX, CROWDED), [(1, "crowded")]);
    }

    #[test]
    fn a_failed_reduction_backs_off_until_the_load_ends() {
        let mut policy = Crowding::new(2, 2);
        let mut beside_busy_programs = |samples| {
            let step = |_| {
                let found = if policy.fewer.is_some() { [0.6, 0.4, 0.0] } else { CROWDED };
                changes(&mut policy, 1, found)
            };
            (0..samples).flat_map(step).collect::<Vec<_>>()
        };
        beside_busy_programs(2 * BACKOFF.1);
        let tried = beside_busy_programs(BACKOFF.1);
        assert_eq!(tried, [(1, "crowded"), (2, "still_waiting")]);
        (0..CALM_SAMPLES).for_each(|_| assert_eq!(policy.step(Usage::default()), None));
        assert_eq!(changes(&mut policy, STREAK_MAX, CROWDED), [(1, "crowded")]);
    }
}
