//! Chooses the events that are counted by pattern.
//!
//! Events are laid end to end on an axis, each as long as its amount (bytes or nanoseconds) plus the mean amount. An
//! event is sampled if a point of a Poisson process falls into it. Frequent events and large events therefore get half
//! of the samples each, and an event that is not sampled costs one subtraction.
//!
//! With a budget of K, the first K events are counted exactly, and the n-th is then sampled with probability about K / n.
//! That holds the relative error of the totals constant. The threads of a node can share n. So that recent rates stay
//! useful, a thread's probability never falls below K / 200 samples per second, nor below `PROBABILITY_MIN`.

use std::cell::{Cell, RefCell};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::value::split_mix;

const PROBABILITY_MIN: f64 = 1.0 / 256.0;
/// The mean amount follows about this many events.
const MEAN_EVENTS: f64 = 100_000.0;
/// The probability is revised when the events of the current second have grown by this share.
const REVISED_AFTER: f64 = 1.0 / 64.0;
/// The distance after which a disabled sampler checks its budget again.
const DISABLED_DISTANCE: i64 = 1 << 20;

/// One thread's sampler for one kind of event.
#[derive(Debug)]
pub struct Sampler {
    /// The distance to the next point.
    left: Cell<i64>,
    /// The length of an event beyond its amount.
    base: Cell<i64>,
    state: RefCell<State>,
}

#[derive(Debug)]
struct State {
    /// The mean distance between points; 0 samples every event.
    spacing: f64,
    /// The budget that `spacing` was chosen for.
    budget: u64,
    /// The estimated number and amount of the events since then, which the fields below do not include.
    unrevised: (f64, f64),
    /// The estimated number of events so far.
    events: f64,
    mean_amount: f64,
    second: u64,
    /// The estimated events in `second`, and in the second before.
    recent: [f64; 2],
    random: u64,
}

impl Sampler {
    /// A sampler that takes its seed from its address and the time of its first event.
    #[expect(clippy::new_without_default, reason = "samplers are constant thread-locals")]
    pub const fn new() -> Self {
        Self::seeded(0)
    }

    /// A sampler that makes the same choices on every run, unless `seed` is 0.
    pub const fn seeded(seed: u64) -> Self {
        let state = State {
            spacing: 0.0,
            budget: 0,
            unrevised: (0.0, 0.0),
            events: 0.0,
            mean_amount: 0.0,
            second: 0,
            recent: [0.0; 2],
            random: seed,
        };
        Self { left: Cell::new(0), base: Cell::new(1), state: RefCell::new(state) }
    }

    /// Whether an event is sampled. If so, `weigh` must follow.
    #[inline(always)]
    pub fn is_due(&self, amount: u64) -> bool {
        let left = self.left.get().wrapping_sub(self.base.get()).wrapping_sub(amount.cast_signed());
        self.left.set(left);
        left < 0
    }

    /// The weight of an event, if it is sampled. The thread has the whole budget.
    #[inline]
    pub fn sample(&self, amount: u64, budget: u64, now: UnixMillis) -> Option<f64> {
        if self.is_due(amount) { self.weigh(amount, (budget, &AtomicU64::new(0)), now) } else { None }
    }

    /// Returns the inverse of the probability that this event was sampled, and draws the next point. A budget of 0
    /// disables sampling. `shared` counts the events of all threads that share the budget.
    #[cold]
    pub fn weigh(&self, amount: u64, (budget, shared): (u64, &AtomicU64), now: UnixMillis) -> Option<f64> {
        let state = &mut *self.state.borrow_mut();
        if budget == 0 {
            self.left.set(DISABLED_DISTANCE);
            (state.spacing, state.budget) = (0.0, 0);
            return None;
        }
        let (base, amount) = (self.base.get() as f64, amount.cast_signed() as f64);
        let weight =
            if state.spacing > 0.0 { 1.0 / (1.0 - (-(base + amount) / state.spacing).exp()) } else { 1.0 };
        state.unrevised = (state.unrevised.0 + weight, state.unrevised.1 + amount * weight);
        if state.unrevised.0 >= state.recent[0] * REVISED_AFTER
            || (now / 1000, budget) != (state.second, state.budget)
        {
            if state.random == 0 {
                state.random = now ^ (std::ptr::from_ref(self).addr() as u64).rotate_left(32);
            }
            self.base.set(state.revise((budget, shared), now / 1000));
        }
        self.left.set(if state.spacing > 0.0 { (-state.spacing * state.uniform().ln()) as i64 } else { 0 });
        Some(weight)
    }
}

impl State {
    /// Chooses the spacing for the next events, and returns their length beyond the amount.
    #[inline(never)]
    fn revise(&mut self, (budget, shared): (u64, &AtomicU64), second: u64) -> i64 {
        let (events, amount) = std::mem::take(&mut self.unrevised);
        let shared = shared.fetch_add((self.events + events) as u64 - self.events as u64, Relaxed) as f64;
        self.events += events;
        self.mean_amount +=
            (amount / events - self.mean_amount) * (events / self.events.min(MEAN_EVENTS)).min(1.0);
        self.recent[0] += events;
        if second != self.second {
            self.recent = [0.0, if second == self.second + 1 { self.recent[0] } else { 0.0 }];
        }
        (self.second, self.budget) = (second, budget);
        let (budget, all, rate) =
            (budget as f64, self.events.max(shared), self.recent[0].max(self.recent[1]));
        let for_totals = if all <= budget { 1.0 } else { budget / (budget + all) };
        let probability = for_totals.max(budget / 200.0 / rate).clamp(PROBABILITY_MIN, 1.0);
        let base = self.mean_amount.ceil().max(1.0);
        self.spacing = (base + self.mean_amount) * (1.0 / probability - 1.0);
        base as i64
    }

    /// A random number in (0, 1].
    fn uniform(&mut self) -> f64 {
        ((split_mix::next(&mut self.random) >> 11) + 1).cast_signed() as f64 / (1_u64 << 53) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::prefixes::Estimate;

    /// Class 0 has 1 % of the events, and class 1 has 1 % of the amount in few large events.
    fn event(random: &mut u64) -> (usize, u64) {
        match split_mix::next(random) % 10_000 {
            0..100 => (0, 20),
            100 => (1, 20_000),
            _ => (2, 200),
        }
    }

    #[test]
    fn one_percent_of_the_events_or_of_the_amount_is_estimated_within_five_percent_by_any_number_of_threads()
    {
        for threads in [1, 4] {
            let (samplers, mut random) = (Vec::from_iter((1..=threads).map(Sampler::seeded)), 2);
            let (mut exact, mut estimates, mut samples) = ([0.0; 3], [Estimate::default(); 3], 0);
            let budget = (crate::prefixes::Settings::SAMPLES, &AtomicU64::new(0));
            for (number, sampler) in (0..5_000_000).zip(samplers.iter().cycle()) {
                let (class, amount) = event(&mut random);
                exact[class] += amount as f64;
                if sampler.is_due(amount) {
                    estimates[class].add(
                        amount as f64,
                        sampler.weigh(amount, budget, number / 1000).unwrap(),
                        1,
                    );
                    samples += 1;
                }
            }
            for (estimate, exact) in estimates.into_iter().zip(exact) {
                assert!(estimate.relative_error() <= 0.05, "{estimate:?}");
                assert!((estimate.value / exact - 1.0).abs() <= 0.05, "{estimate:?} for {exact}");
            }
            assert!(samples < 800_000, "{samples}");
        }
    }

    #[test]
    fn the_stated_interval_holds_the_true_value_about_95_times_in_100() {
        let covers = |seed: &u64| {
            let (sampler, mut random) = (Sampler::seeded(*seed), seed * 77);
            let (mut exact, mut estimate) = (0.0, Estimate::default());
            for _ in 0..10_000 {
                let amount = split_mix::next(&mut random) % 500;
                exact += amount as f64;
                if let Some(weight) = sampler.sample(amount, 100, 0) {
                    estimate.add(amount as f64, weight, 1);
                }
            }
            (estimate.value - exact).abs() <= estimate.margin()
        };
        let covered = (1..=300).filter(covers).count();
        assert!((270..=297).contains(&covered), "{covered} of 300");
    }

    #[test]
    fn light_traffic_is_counted_exactly_and_a_budget_of_zero_counts_nothing() {
        let sampler = Sampler::seeded(3);
        assert!((0..50_000).all(|number| sampler.sample(number % 9, 1000, number * 250) == Some(1.0)));
        assert!((0..1000).all(|_| sampler.sample(5, 0, 0).is_none()));
    }
}
