//! Finds a store's hot keys by accesses and by bytes. It is always on, samples the accesses and uses bounded memory.

use hypercache_data::value::heavy_hitters::HeavyHitters;
use parking_lot::Mutex;

/// The counters per measure. A count is too low by at most 1/256 of the total.
const COUNTERS: usize = 256;
/// The counters of a store with a small share of the memory for diagnostics.
const COUNTERS_MIN: usize = 32;
/// The noise floor: a key with fewer samples is not reported.
const SAMPLES_MIN: u64 = 4;
/// Longer keys are not counted.
const KEY_BYTES_MAX: usize = 1024;
/// Counts are halved at this interval.
pub const HALF_LIFE_SECONDS: u64 = 60;
/// A key with this share of the accesses is logged as hot.
const HOT_SHARE: f64 = 0.1;
/// A share of fewer accesses is not significant.
const ACCESSES_MIN: u64 = 20_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Measure {
    /// Accesses by commands.
    Count,
    /// Bytes of requests and replies.
    Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Counted {
    pub key: Box<[u8]>,
    /// A decayed estimate.
    pub count: u64,
}

/// The hottest keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Top {
    /// The count for all keys of the store.
    pub total: u64,
    /// In descending order.
    pub keys: Vec<Counted>,
    /// How often the counts have been halved.
    pub halvings: u64,
}

#[derive(Debug, Default)]
pub struct Traffic {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    counters: usize,
    by_count: HeavyHitters,
    by_bytes: HeavyHitters,
    seconds: u64,
    /// No hot key is logged until `seconds` reaches this.
    quiet_until: u64,
}

impl Default for State {
    fn default() -> Self {
        let hitters = || HeavyHitters::new(COUNTERS);
        Self { counters: COUNTERS, by_count: hitters(), by_bytes: hitters(), seconds: 0, quiet_until: 0 }
    }
}

impl Top {
    /// The combined share of the first `keys` keys, from 0 to 1.
    pub fn share(&self, keys: usize) -> f64 {
        let sum: u64 = self.keys.iter().take(keys).map(|counted| counted.count).sum();
        if self.total == 0 { 0.0 } else { (sum as f64 / self.total as f64).min(1.0) }
    }
}

impl Traffic {
    /// Counts accesses and bytes for a key. A sample is dropped if another thread holds the lock; a single measured access waits.
    pub fn add(&self, key: &[u8], accesses: u64, bytes: u64) {
        if key.len() > KEY_BYTES_MAX {
            return;
        }
        let is_measured = accesses == 1;
        let state = if is_measured { Some(self.state.lock()) } else { self.state.try_lock() };
        if let Some(mut state) = state {
            state.by_count.add(key, accesses);
            // Bytes that were measured and not extrapolated show from the second access.
            state.by_bytes.add_samples(key, bytes, if is_measured { SAMPLES_MIN / 2 } else { 1 });
        }
    }

    /// The hottest keys above the noise floor.
    pub fn top(&self, measure: Measure, count: usize) -> Top {
        let state = self.state.lock();
        let hitters = match measure {
            Measure::Count => &state.by_count,
            Measure::Bytes => &state.by_bytes,
        };
        let found = hitters.top_confirmed(count, SAMPLES_MIN).into_iter().filter(|(_, count)| *count > 0);
        Top {
            total: hitters.total(),
            halvings: state.seconds / HALF_LIFE_SECONDS,
            keys: found.map(|(key, count)| Counted { key: key.into(), count }).collect(),
        }
    }

    /// Halves the default number of counters this often. A change resets the counts.
    pub fn limit(&self, halvings: u32) {
        let (mut state, counters) = (self.state.lock(), (COUNTERS >> halvings).max(COUNTERS_MIN));
        if std::mem::replace(&mut state.counters, counters) != counters {
            (state.by_count, state.by_bytes) = (HeavyHitters::new(counters), HeavyHitters::new(counters));
        }
    }

    /// Resets the counts and the log's rate limit.
    pub fn clear(&self) {
        let mut state = self.state.lock();
        state.by_count.clear();
        state.by_bytes.clear();
        state.quiet_until = 0;
    }

    /// Decays the counts. Call it once per second. Returns the hottest key and its share, at most once per minute.
    pub fn tick(&self) -> Option<(Box<[u8]>, f64)> {
        let mut state = self.state.lock();
        state.seconds += 1;
        let hot = (state.seconds >= state.quiet_until).then(|| state.hottest()).flatten();
        if hot.is_some() {
            state.quiet_until = state.seconds + HALF_LIFE_SECONDS;
        }
        if state.seconds.is_multiple_of(HALF_LIFE_SECONDS) {
            state.by_count.halve();
            state.by_bytes.halve();
        }
        hot
    }
}

impl State {
    fn hottest(&self) -> Option<(Box<[u8]>, f64)> {
        let total = self.by_count.total();
        if total < ACCESSES_MIN {
            return None;
        }
        let (key, count) = self.by_count.top_confirmed(1, SAMPLES_MIN).pop()?;
        let share = count as f64 / total as f64;
        (share >= HOT_SHARE).then(|| (key.into(), share))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_reported_and_counts_decay() {
        let traffic = Traffic::default();
        assert_eq!((traffic.top(Measure::Count, 9).share(1), traffic.tick()), (0.0, None));
        for n in 0..100_u8 {
            traffic.add(&[n], 64, 640);
            traffic.add(b"hot", 64, 64);
        }
        traffic.add(&[b'k'; KEY_BYTES_MAX + 1], 1 << 40, 1);
        let top = traffic.top(Measure::Count, 2);
        assert_eq!((top.total, &*top.keys[0].key, top.keys[0].count), (12_800, &b"hot"[..], 6400));
        assert_eq!((top.keys.len(), top.share(1)), (1, 0.5), "keys with one sample are hidden");
        assert_eq!(traffic.top(Measure::Bytes, 1).keys[0].count, 6400);
        (0..HALF_LIFE_SECONDS).for_each(|_| drop(traffic.tick()));
        let top = traffic.top(Measure::Count, 1);
        assert_eq!((top.total, top.share(1)), (6400, 0.5));
        traffic.clear();
        assert_eq!(traffic.top(Measure::Count, 1), Top { total: 0, keys: Vec::new(), halvings: 1 });
    }

    #[test]
    fn hot_key_events_are_rate_limited_and_need_enough_accesses() {
        let traffic = Traffic::default();
        (1..ACCESSES_MIN).for_each(|_| traffic.add(b"hot", 1, 1));
        assert_eq!(traffic.tick(), None);
        traffic.add(b"hot", 1, 1);
        assert_eq!(traffic.tick(), Some((b"hot"[..].into(), 1.0)));
        assert!((1..HALF_LIFE_SECONDS).all(|_| traffic.tick().is_none()));
        traffic.add(b"hot", ACCESSES_MIN, 1);
        assert!(traffic.tick().is_some());
        let even = Traffic::default();
        (0..200_u8).cycle().take(1000).for_each(|n| even.add(&[n], ACCESSES_MIN, 1));
        assert_eq!(even.tick(), None);
    }
}
