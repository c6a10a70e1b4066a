//! Decides when a leader must slow down its writers, which is the last resort for a replica that cannot catch up.
//!
//! There are two reasons. The space for the writes that the replica lacks is running out, or the leader writes about as
//! fast as the replica applies them. An in-sync replica would slow the writers too, so any rate that it sustains
//! converges.

use std::time::{Duration, Instant};

/// The period over which the leader's and the replica's rates are compared.
const WINDOW: Duration = Duration::from_secs(2);
/// A replica converges too slowly if the leader writes more than this share of what it applies.
const SLOW_SHARE: f64 = 0.8;
/// The share of the replica's rate that writers then get.
const THROTTLED_SHARE: f64 = 0.5;
/// Once half of the space is used, writers get the rate that would fill the rest in this time.
const FILL_SECONDS: f64 = 5.0;
/// Each full sync that has run out of space multiplies that time by this.
const FILL_GROWTH: f64 = 8.0;
/// Writers always get this many entries per second.
const RATE_MIN: f64 = 20.0;
/// An unused allowance is kept for this long.
const BURST_SECONDS: f64 = 0.1;

/// The state of a partition's stream. Sizes are in entries.
#[derive(Debug, Clone, Copy, Default)]
pub struct Sample {
    /// The last entry that was acknowledged to clients.
    pub confirmed: u64,
    /// The position of the slowest replica that is applying missed entries.
    pub catching_up: Option<u64>,
    /// The used and the free space, while a live replica depends on it.
    pub space: Option<(u64, u64)>,
    /// The highest `Follower::overrun_syncs` of those replicas.
    pub overrun_syncs: u8,
}

/// The throttle of one partition.
#[derive(Debug, Default)]
pub struct Throttle {
    /// When the current window started, with the leader's and the replica's positions.
    window: Option<(Instant, u64, u64)>,
    /// Entries per second that let the replica converge, once it has proved too slow.
    converging_rate: Option<f64>,
    /// The last entry that may be confirmed, and when that was computed.
    allowance: Option<(Instant, f64)>,
}

impl Throttle {
    /// Returns the last entry that may be confirmed until the next call; none if writers need not slow down.
    pub fn ceiling(&mut self, sample: Sample, now: Instant) -> Option<u64> {
        self.compare_rates(sample, now);
        let fill_seconds = FILL_SECONDS * FILL_GROWTH.powi(sample.overrun_syncs.into());
        let filling =
            sample.space.filter(|(used, free)| used > free).map(|(_, free)| free as f64 / fill_seconds);
        let rate = filling.into_iter().chain(self.converging_rate).reduce(f64::min);
        let confirmed = sample.confirmed as f64;
        let (since, allowed) = self.allowance.unwrap_or((now, confirmed));
        self.allowance = rate.map(|rate| {
            let rate = rate.max(RATE_MIN);
            let allowed = allowed.max(confirmed) + rate * now.duration_since(since).as_secs_f64();
            (now, allowed.min(confirmed + rate * BURST_SECONDS))
        });
        self.allowance.map(|(_, allowed)| allowed as u64)
    }

    fn compare_rates(&mut self, Sample { confirmed, catching_up, .. }: Sample, now: Instant) {
        let Some(has) = catching_up else {
            (self.window, self.converging_rate) = (None, None);
            return;
        };
        let (since, was_confirmed, had) = *self.window.get_or_insert((now, confirmed, has));
        let elapsed = now.duration_since(since);
        if elapsed >= WINDOW {
            let (written, applied) = ((confirmed - was_confirmed) as f64, has.saturating_sub(had) as f64);
            let is_slow = applied > 0.0 && (self.converging_rate.is_some() || written > applied * SLOW_SHARE);
            self.converging_rate = is_slow.then(|| applied * THROTTLED_SHARE / elapsed.as_secs_f64());
            self.window = Some((now, confirmed, has));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TICK: Duration = Duration::from_millis(10);

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// The rates are entries per tick.
        #[test]
        fn a_replica_always_catches_up_and_a_fast_one_does_not_throttle_writers(
            writes in 1..400_u64, applies in 10..200_u64, lag in 1..100_000_u64,
        ) {
            let (mut throttle, began) = (Throttle::default(), Instant::now());
            let (mut confirmed, mut has, mut ticks, mut was_throttled) = (lag, 0, 0, false);
            while has < confirmed {
                let sample = Sample { confirmed, catching_up: Some(has), ..Sample::default() };
                let ceiling = throttle.ceiling(sample, began + TICK * ticks);
                was_throttled |= ceiling.is_some();
                confirmed = (confirmed + writes).min(ceiling.unwrap_or(u64::MAX));
                (has, ticks) = (has + applies, ticks + 1);
                prop_assert!(u64::from(ticks) <= 300 + 6 * (lag + 300 * writes) / applies);
            }
            prop_assert!(!was_throttled || writes * 10 > applies * 7);
            prop_assert_eq!(throttle.ceiling(Sample::default(), began + TICK * ticks), None);
        }

        #[test]
        fn writers_do_not_fill_the_space_during_a_long_full_sync(writes in 1..4_000_u64) {
            const SPACE: u64 = 100_000;
            let (mut throttle, began, mut confirmed) = (Throttle::default(), Instant::now(), 0);
            for tick in 0..2_000 {
                let sample = Sample { confirmed, space: Some((confirmed, SPACE - confirmed)), ..Sample::default() };
                let ceiling = throttle.ceiling(sample, began + TICK * tick);
                prop_assert_eq!(ceiling.is_some(), confirmed > SPACE / 2);
                confirmed = (confirmed + writes).min(ceiling.unwrap_or(u64::MAX));
                prop_assert!(confirmed < SPACE);
            }
        }

        /// At the lowest rate, the second half of the space lasts 500 s.
        #[test]
        fn a_slow_full_sync_completes_after_at_most_three_overruns(writes in 1..400_u64, seconds in 1..450_u32) {
            const SPACE: u64 = 20_000;
            let completes = |overrun_syncs| {
                let (mut throttle, began, mut confirmed) = (Throttle::default(), Instant::now(), 0);
                (0..seconds * 100).all(|tick| {
                    let space = Some((confirmed, SPACE - confirmed));
                    let sample = Sample { confirmed, catching_up: None, space, overrun_syncs };
                    let ceiling = throttle.ceiling(sample, began + TICK * tick);
                    confirmed = (confirmed + writes).min(ceiling.unwrap_or(u64::MAX));
                    confirmed < SPACE
                })
            };
            prop_assert!((0..=3).any(completes));
            prop_assert!(completes(u8::MAX));
        }
    }
}
