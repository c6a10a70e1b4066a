//! When threads rest, and when all serve again. It has no clock: time counts in looks.

use crate::server::crowding::usage::Usage;

/// Threads that wait for this share of the time that they run are in each other's way, or in that of others.
const WAITING: f64 = 0.2;
/// So much of a processor is worth a thread of its own; less is made up for by longer rounds.
const WORTH_A_THREAD: f64 = 0.2;
/// With so much of a processor unused, the machine is not crowded.
const ROOM: f64 = 0.6;
/// Fewer threads that are at work for this share of the time hold their clients up, if so much of a processor is unused meanwhile.
const SATURATED: (f64, f64) = (0.9, 0.3);
/// Looks in a row that speak against fewer threads before all serve again: the system takes a moment to give each its processor.
const DOUBTS_MAX: u32 = 2;
/// Looks in a row with little to do, after which all is as at the start.
const CALM_LOOKS: u32 = 10;
/// Looks before the next try after one that has failed: twice as many each time, between these.
const BACKOFF: (u32, u32) = (5, 600);
/// A try that has lasted for so many looks has not failed, however it ends.
const PROVEN_LOOKS: u32 = 10;

/// What is remembered between looks.
#[derive(Debug, Default)]
pub(super) struct Policy {
    threads: usize,
    /// How many serve, unless all do.
    fewer: Option<usize>,
    /// Looks since that has changed.
    looks: u32,
    backoff: u32,
    doubts: u32,
    calm: u32,
}

impl Policy {
    /// For so many threads, all of which serve.
    pub(super) fn new(threads: usize) -> Self {
        Self { threads, ..Self::default() }
    }

    /// Takes a look into account. How many threads serve from here on and a word for why, if that changes.
    pub(super) fn step(&mut self, usage: Usage) -> Option<(usize, &'static str)> {
        self.looks = self.looks.saturating_add(1);
        self.calm = if usage.idle.is_some_and(|idle| idle < 1.0) { 0 } else { self.calm.saturating_add(1) };
        if self.calm >= CALM_LOOKS {
            self.backoff = 0;
            return self.fewer.take().map(|_| (self.threads, "calm"));
        }
        let (idle, waits) = (usage.idle?, usage.waiting >= WAITING * usage.running);
        let Some(active) = self.fewer else {
            let enough = ((usage.running - WORTH_A_THREAD).ceil() as usize).max(1);
            let tries = waits && idle < ROOM && enough < self.threads && self.looks > self.backoff;
            return tries.then(|| {
                (self.fewer, self.looks, self.doubts) = (Some(enough), 0, 0);
                (enough, "crowded")
            });
        };
        let saturated = usage.running >= SATURATED.0 * active as f64 && idle >= SATURATED.1;
        self.doubts = if waits || saturated { self.doubts + 1 } else { 0 };
        (self.doubts >= DOUBTS_MAX).then(|| {
            let failed = self.looks < PROVEN_LOOKS;
            self.backoff = if failed { (2 * self.backoff).clamp(BACKOFF.0, BACKOFF.1) } else { 0 };
            (self.fewer, self.looks) = (None, 0);
            // Where they have to wait anyway, more threads get more of the machine.
            (self.threads, if waits { "still_waiting" } else { "saturated" })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CROWDED: [f64; 3] = [1.05, 0.5, 0.1];
    const RELIEVED: [f64; 3] = [0.97, 0.02, 0.1];

    /// The changes in so many looks, each of which finds this running, waiting and idle.
    fn changes(policy: &mut Policy, looks: u32, found: [f64; 3]) -> Vec<(usize, &'static str)> {
        let usage = Usage { running: found[0], waiting: found[1], idle: Some(found[2]) };
        (0..looks).filter_map(|_| policy.step(usage)).collect()
    }

    #[test]
    fn all_serve_where_there_is_room_or_nobody_waits_or_all_are_needed() {
        for found in [[1.0, 0.5, 0.9], [1.0, 0.05, 0.0], [1.4, 0.5, 0.0], [2.0, 0.0, 0.0]] {
            assert_eq!(changes(&mut Policy::new(2), 100, found), [], "{found:?}");
        }
        assert_eq!(Policy::new(2).step(Usage { running: 1.0, waiting: 1.0, idle: None }), None);
    }

    #[test]
    fn as_many_serve_as_get_a_processor_for_as_long_as_that_helps() {
        assert_eq!(changes(&mut Policy::new(16), 1, [5.5, 4.0, 0.0]), [(6, "crowded")]);
        let ends =
            [([1.0, 0.0, 0.5], "saturated"), ([0.6, 0.4, 0.0], "still_waiting"), ([0.3, 0.0, 1.5], "calm")];
        for (found, reason) in ends {
            let mut policy = Policy::new(2);
            assert_eq!(changes(&mut policy, 1, CROWDED), [(1, "crowded")]);
            for _ in 0..20 {
                assert_eq!(changes(&mut policy, 1, found), [], "one look decides nothing");
                assert_eq!(changes(&mut policy, 5, RELIEVED), []);
            }
            assert_eq!(changes(&mut policy, CALM_LOOKS, found)[0], (2, reason));
        }
    }

    #[test]
    fn what_does_not_help_is_tried_once_a_minute_until_the_load_has_ended() {
        let mut policy = Policy::new(2);
        changes(&mut policy, 2 * BACKOFF.1, CROWDED);
        let tried = changes(&mut policy, BACKOFF.1, CROWDED);
        assert_eq!(tried, [(1, "crowded"), (2, "still_waiting")]);
        (0..CALM_LOOKS).for_each(|_| assert_eq!(policy.step(Usage::default()), None));
        assert_eq!(changes(&mut policy, 1, CROWDED), [(1, "crowded")]);
    }
}
