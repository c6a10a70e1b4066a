//! The counters, rates and peaks in `INFO`, since the last `CONFIG RESETSTAT`.
//!
//! Prometheus counters must never decrease, so a reset changes no meter. It records their values, and `INFO` subtracts them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use hypercache_store::clock::unix_millis;
use hypercache_telemetry::Telemetry;
use hypercache_telemetry::meters::{CommandTotals, Sums};
use parking_lot::Mutex;

/// Rates are averaged over this window, which must be longer than the tick interval.
const RATE_WINDOW: Duration = Duration::from_secs(2);
/// Bounds the number of samples, however often `tick` is called.
const SAMPLES_MAX: usize = 32;

#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Counts {
    /// Its replication bytes include those between the nodes of a cluster.
    pub sums: Sums,
    pub evicted: u64,
    pub admitted: u64,
    /// Connections rejected because of `maxclients`.
    pub refused: u64,
    /// Values that were freed in the background.
    pub lazily_freed: u64,
    /// By command ID. Empty unless `with_commands` was called. A reset affects only the figures that `INFO` shows.
    pub by_command: BTreeMap<usize, CommandTotals>,
}

impl Counts {
    /// Adds the per-command counters, which are much slower to read than the others.
    #[must_use]
    pub fn with_commands(self, telemetry: &Telemetry) -> Self {
        Self { by_command: telemetry.meters().called(), ..self }
    }

    fn since(mut self, base: &Self) -> Self {
        let pairs = [
            (&mut self.sums.commands, base.sums.commands),
            (&mut self.sums.bytes_in, base.sums.bytes_in),
            (&mut self.sums.bytes_out, base.sums.bytes_out),
            (&mut self.sums.hits, base.sums.hits),
            (&mut self.sums.expired, base.sums.expired),
            (&mut self.sums.expired_fields, base.sums.expired_fields),
            (&mut self.evicted, base.evicted),
            (&mut self.admitted, base.admitted),
            (&mut self.refused, base.refused),
            (&mut self.sums.reads, base.sums.reads),
            (&mut self.sums.writes, base.sums.writes),
            (&mut self.sums.batches, base.sums.batches),
            (&mut self.sums.batched_commands, base.sums.batched_commands),
            (&mut self.sums.expired_active, base.sums.expired_active),
            (&mut self.sums.expired_fields_active, base.sums.expired_fields_active),
            (&mut self.sums.replication_in, base.sums.replication_in),
            (&mut self.sums.replication_out, base.sums.replication_out),
            (&mut self.lazily_freed, base.lazily_freed),
        ];
        pairs.into_iter().for_each(|(now, before)| *now = now.saturating_sub(before));
        for (now, before) in self.sums.misses_by_reason.iter_mut().zip(base.sums.misses_by_reason) {
            *now = now.saturating_sub(before);
        }
        subtract_errors(&mut self.sums.errors, &base.sums.errors);
        for (command, before) in &base.by_command {
            let Some(now) = self.by_command.get_mut(command) else { continue };
            now.calls = now.calls.saturating_sub(before.calls);
            now.failed = now.failed.saturating_sub(before.failed);
            now.refused = now.refused.saturating_sub(before.refused);
            let (execution, before) = (&mut now.execution, &before.execution);
            execution.sum_ns = execution.sum_ns.saturating_sub(before.sum_ns);
            let buckets = execution.buckets.iter_mut().zip(before.buckets);
            buckets.for_each(|(now, before)| *now = now.saturating_sub(before));
        }
        self
    }
}

fn subtract_errors(errors: &mut BTreeMap<&'static str, u64>, base: &BTreeMap<&'static str, u64>) {
    errors.retain(|kind, count| {
        *count = count.saturating_sub(base.get(kind).copied().unwrap_or(0));
        *count > 0
    });
}

/// Per-second averages over `RATE_WINDOW`.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
pub struct Rates {
    pub commands: f64,
    pub bytes_in: f64,
    pub bytes_out: f64,
    pub replication_in: f64,
    pub replication_out: f64,
}

/// The baseline from the last reset, the rate samples and the memory peak.
#[derive(Debug, Default)]
pub struct Statistics {
    base: Mutex<Counts>,
    samples: Mutex<VecDeque<(Instant, Sums)>>,
    /// The bytes, and the Unix time in seconds.
    memory_peak: Mutex<(u64, u64)>,
    /// The largest input and output buffers of any client at the last tick, in bytes.
    pub(crate) largest_buffers: Mutex<(u64, usize)>,
    /// The first sample of used memory.
    startup: OnceLock<u64>,
}

impl Statistics {
    /// Makes `now` the baseline.
    pub fn reset(&self, now: Counts) {
        *self.base.lock() = now;
    }

    /// What was counted since the last reset.
    pub fn counts(&self, now: Counts) -> Counts {
        now.since(&self.base.lock())
    }

    /// Records a sample of the counters for `rates`.
    pub fn sample(&self, at: Instant, counts: &Counts) {
        let mut samples = self.samples.lock();
        // Keep the newest sample outside the window, so that the average covers the whole window.
        while samples.len() >= SAMPLES_MAX
            || samples.get(1).is_some_and(|(next, _)| at - *next >= RATE_WINDOW)
        {
            samples.pop_front();
        }
        samples.push_back((at, counts.sums.clone()));
    }

    /// The rates between the oldest and newest samples, or zero with fewer than two.
    pub fn rates(&self) -> Rates {
        let samples = self.samples.lock();
        let (Some((since, first)), Some((until, last))) = (samples.front(), samples.back()) else {
            return Rates::default();
        };
        let seconds = (*until - *since).as_secs_f64();
        if seconds == 0.0 {
            return Rates::default();
        }
        let rate = |before: u64, now: u64| now.saturating_sub(before) as f64 / seconds;
        Rates {
            commands: rate(first.commands, last.commands),
            bytes_in: rate(first.bytes_in, last.bytes_in),
            bytes_out: rate(first.bytes_out, last.bytes_out),
            replication_in: rate(first.replication_in, last.replication_in),
            replication_out: rate(first.replication_out, last.replication_out),
        }
    }

    pub fn startup_bytes(&self) -> u64 {
        self.startup.get().copied().unwrap_or(0)
    }

    /// Records the current memory usage, and returns the peak.
    pub fn memory_peak(&self, used_bytes: u64) -> u64 {
        self.startup.get_or_init(|| used_bytes);
        let mut peak = self.memory_peak.lock();
        if used_bytes > peak.0 {
            *peak = (used_bytes, unix_millis() / 1000);
        }
        peak.0
    }

    /// When the memory peak was reached, in Unix seconds.
    pub fn memory_peak_time(&self) -> u64 {
        self.memory_peak.lock().1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commands(commands: u64) -> Counts {
        Counts { sums: Sums { commands, bytes_in: 10 * commands, ..Sums::default() }, ..Counts::default() }
    }

    #[test]
    fn a_reset_sets_a_baseline_that_is_subtracted() {
        let statistics = Statistics::default();
        let mut now = commands(5);
        now.sums.errors.insert("ERR", 2);
        now.by_command = [(0, CommandTotals { calls: 5, failed: 2, ..CommandTotals::default() })].into();
        now.by_command.get_mut(&0).unwrap().execution.buckets[3] = 5;
        assert_eq!(statistics.counts(now.clone()), now);
        statistics.reset(now.clone());
        let zero = statistics.counts(now.clone());
        assert_eq!(
            (zero.sums.commands, zero.sums.errors.len(), zero.by_command[&0].execution.count()),
            (0, 0, 0)
        );
        now.sums.commands = 9;
        now.sums.errors.insert("ERR", 3);
        let after = statistics.counts(now);
        assert_eq!((after.sums.commands, after.sums.errors["ERR"], after.by_command[&0].calls), (4, 1, 0));
    }

    #[test]
    fn rates_are_averages_over_the_window() {
        let (statistics, start) = (Statistics::default(), Instant::now());
        assert_eq!(statistics.rates(), Rates::default());
        for second in 0..10 {
            // 100 commands per second at first, then 300.
            let done = if second < 5 { 100 * second } else { 400 + 300 * (second - 4) };
            statistics.sample(start + Duration::from_secs(second), &commands(done));
            if second == 3 {
                assert_eq!(statistics.rates().commands, 100.0);
            }
        }
        let rates = statistics.rates();
        assert_eq!((rates.commands, rates.bytes_in, rates.bytes_out), (300.0, 3000.0, 0.0));
    }

    #[test]
    fn samples_are_bounded_and_the_peak_is_retained() {
        let (statistics, start) = (Statistics::default(), Instant::now());
        for tick in 0..1000 {
            statistics.sample(start + Duration::from_micros(tick), &commands(tick));
        }
        assert!(statistics.samples.lock().len() <= SAMPLES_MAX);
        assert_eq!((statistics.memory_peak(7), statistics.memory_peak(3)), (7, 7));
    }
}
