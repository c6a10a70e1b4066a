//! When threads rest, and when all serve again. It has no clock: time counts in looks.
//!
//! A thread that waits for a processor keeps all its clients waiting, for a slice of the scheduler's: milliseconds. Fewer threads that have one each
//! get the same time, and do more in it, as their rounds are longer.

use std::ops::Range;

use crate::server::adaptation::usage::Usage;

/// Threads that wait for this share of the time that they run are in each other's way, or in that of others.
const WAITING: f64 = 0.2;
/// So much of a processor is worth a thread of its own; less is made up for by longer rounds.
const WORTH_A_THREAD: f64 = 0.2;
/// How much of a processor is unused where threads that wait are badly placed. With more the machine is not crowded; with less other programs
/// would take what resting threads leave.
const WASTED: Range<f64> = 0.15..0.6;
/// Fewer threads that are at work for this share of the time hold their clients up, if so much of a processor is unused meanwhile.
const SATURATED: (f64, f64) = (0.9, 0.3);
/// Looks in a row that speak for a change before it is made: the system takes a moment to give each its processor.
const DOUBTS_MAX: u32 = 2;
/// Looks in a row with little to do, after which all is as at the start.
const CALM_LOOKS: u32 = 10;
/// Looks before the next try after one that has failed: twice as many each time, between these.
const BACKOFF: (u32, u32) = (5, 600);
/// A try that has lasted for so many looks has not failed, however it ends.
const PROVEN_LOOKS: u32 = 10;
/// Looks after which all threads are tried again: the load may have become one that they are better at.
const REST_LOOKS: u32 = 600;

/// What is remembered between looks.
#[derive(Debug, Default)]
pub(super) struct Crowding {
    threads: usize,
    processors: usize,
    /// How many serve, unless all do.
    fewer: Option<usize>,
    /// Looks since that has changed.
    looks: u32,
    backoff: u32,
    doubts: u32,
    calm: u32,
}

impl Crowding {
    /// For so many threads, all of which serve, on so many processors.
    pub(super) fn new(threads: usize, processors: usize) -> Self {
        Self { threads, processors, ..Self::default() }
    }

    /// Takes a look into account. How many threads serve from here on and a word for why, if that changes.
    pub(super) fn step(&mut self, usage: Usage) -> Option<(usize, &'static str)> {
        self.looks = self.looks.saturating_add(1);
        self.calm = if usage.idle.is_some_and(|idle| idle < 1.0) { 0 } else { self.calm.saturating_add(1) };
        if self.calm >= CALM_LOOKS {
            (self.backoff, self.doubts) = (0, 0);
            return self.fewer.take().map(|_| (self.threads, "calm"));
        }
        let (idle, waits) = (usage.idle?, usage.waiting >= WAITING * usage.running);
        let Some(active) = self.fewer else {
            let enough = ((usage.running - WORTH_A_THREAD).ceil() as usize).max(1);
            let wastes = idle < WASTED.end && (idle >= WASTED.start || self.threads > self.processors);
            let is_crowded = waits && wastes && enough < self.threads && self.looks > self.backoff;
            self.doubts = if is_crowded { self.doubts + 1 } else { 0 };
            return (self.doubts >= DOUBTS_MAX).then(|| {
                (self.fewer, self.looks, self.doubts) = (Some(enough), 0, 0);
                (enough, "crowded")
            });
        };
        let saturated = usage.running >= SATURATED.0 * active as f64 && idle >= SATURATED.1;
        self.doubts = if waits || saturated { self.doubts + 1 } else { 0 };
        let reason = match self.doubts {
            // Where they have to wait anyway, more threads get more of the machine.
            DOUBTS_MAX.. if waits => "still_waiting",
            DOUBTS_MAX.. => "saturated",
            _ if self.looks >= REST_LOOKS => "retry",
            _ => return None,
        };
        let failed = self.looks < PROVEN_LOOKS;
        self.backoff = if failed { (2 * self.backoff).clamp(BACKOFF.0, BACKOFF.1) } else { 0 };
        (self.fewer, self.looks, self.doubts) = (None, 0, 0);
        Some((self.threads, reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CROWDED: [f64; 3] = [1.05, 0.5, 0.25];
    const RELIEVED: [f64; 3] = [0.97, 0.02, 0.1];

    /// The changes in so many looks, each of which finds this running, waiting and idle.
    fn changes(policy: &mut Crowding, looks: u32, found: [f64; 3]) -> Vec<(usize, &'static str)> {
        let usage = Usage { running: found[0], waiting: found[1], idle: Some(found[2]), ..Usage::default() };
        (0..looks).filter_map(|_| policy.step(usage)).collect()
    }

    #[test]
    fn all_serve_where_there_is_room_or_no_waste_or_nobody_waits_or_all_are_needed() {
        for found in [[1.0, 0.5, 0.9], [1.0, 0.9, 0.0], [1.0, 0.05, 0.2], [1.4, 0.5, 0.2], [2.0, 0.0, 0.0]] {
            assert_eq!(changes(&mut Crowding::new(2, 2), 100, found), [], "{found:?}");
        }
        assert_eq!(Crowding::new(2, 2).step(Usage { running: 1.0, waiting: 1.0, ..Usage::default() }), None);
    }

    #[test]
    fn as_many_serve_as_get_a_processor_for_as_long_as_that_helps() {
        assert_eq!(changes(&mut Crowding::new(16, 8), DOUBTS_MAX, [5.5, 4.0, 0.0]), [(6, "crowded")]);
        let ends =
            [([1.0, 0.0, 0.5], "saturated"), ([0.6, 0.4, 0.0], "still_waiting"), ([0.3, 0.0, 1.5], "calm")];
        for (found, reason) in ends {
            let mut policy = Crowding::new(2, 2);
            assert_eq!(changes(&mut policy, DOUBTS_MAX, CROWDED), [(1, "crowded")]);
            for _ in 0..20 {
                assert_eq!(changes(&mut policy, 1, found), [], "one look decides nothing");
                assert_eq!(changes(&mut policy, 5, RELIEVED), []);
            }
            assert_eq!(changes(&mut policy, CALM_LOOKS, found)[0], (2, reason));
        }
    }

    #[test]
    fn all_are_tried_again_after_a_minute() {
        let mut policy = Crowding::new(2, 2);
        assert_eq!(changes(&mut policy, DOUBTS_MAX, CROWDED), [(1, "crowded")]);
        assert_eq!(changes(&mut policy, REST_LOOKS, RELIEVED), [(2, "retry")]);
        assert_eq!(changes(&mut policy, DOUBTS_MAX, CROWDED), [(1, "crowded")]);
    }

    #[test]
    fn what_does_not_help_is_tried_once_a_minute_until_the_load_has_ended() {
        let mut policy = Crowding::new(2, 2);
        changes(&mut policy, 2 * BACKOFF.1, CROWDED);
        let tried = changes(&mut policy, BACKOFF.1, CROWDED);
        assert_eq!(tried, [(1, "crowded"), (2, "still_waiting")]);
        (0..CALM_LOOKS).for_each(|_| assert_eq!(policy.step(Usage::default()), None));
        assert_eq!(changes(&mut policy, DOUBTS_MAX, CROWDED), [(1, "crowded")]);
    }
}
