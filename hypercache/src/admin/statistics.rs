//! The counters, rates and peaks in `INFO`, since the last `CONFIG RESETSTAT`.
//!
//! Prometheus counters must never decrease, so a reset changes no meter. It records their values, and `INFO` subtracts them.

use std::collections::BTreeMap;
use std::collections::VecDeque;
use std::sync::OnceLock;
use std::time::Duration;
use std::time::Instant;

use parking_lot::Mutex;

use crate::client::Clients;
use crate::clock::unix_millis;
use crate::store::Registry;
use crate::telemetry::Telemetry;
use crate::telemetry::meters::LatencyTotals;
use crate::telemetry::meters::MISS_REASONS;

/// Rates are averages over this long: one look more than the interval of ticks at the least.
const RATE_WINDOW: Duration = Duration::from_secs(2);
/// Looks kept at the most, however often somebody ticks.
const LOOKS_MAX: usize = 32;

/// Counters of one command.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct CommandCounts {
    /// Executions and refusals.
    pub calls: u64,
    /// Those answered by an error.
    pub failed: u64,
    /// Durations of the execution alone.
    pub execution: LatencyTotals,
    /// Of those, the refusals.
    pub refused: u64,
}

/// Counters of the node.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Counts {
    /// Commands processed.
    pub commands: u64,
    /// Bytes read from clients.
    pub bytes_in: u64,
    /// Bytes written to clients.
    pub bytes_out: u64,
    /// Reads that found their key.
    pub hits: u64,
    /// Reads that did not.
    pub misses: u64,
    /// The same by reason, in the order of `MISS_REASONS`.
    pub misses_by_reason: [u64; MISS_REASONS.len()],
    /// Changes to data.
    pub changes: u64,
    /// Keys whose time was over and that were removed.
    pub expired: u64,
    /// Fields of hashes whose time was over and that were removed.
    pub expired_fields: u64,
    /// Keys that had to go to make room.
    pub evicted: u64,
    /// Connections accepted.
    pub admitted: u64,
    /// Connections turned away because there were too many.
    pub refused: u64,
    /// Reads from RESP connections.
    pub reads: u64,
    /// Batches of replies to RESP connections.
    pub writes: u64,
    /// Batches with at least one command.
    pub batches: u64,
    /// Commands in those batches.
    pub batched_commands: u64,
    /// Expired keys that the background sweep removed.
    pub expired_active: u64,
    /// Expired hash fields that the background sweep removed.
    pub expired_fields_active: u64,
    /// Bytes received from leaders and from a Redis primary.
    pub replication_in: u64,
    /// Bytes sent to replicas.
    pub replication_out: u64,
    /// Values that were freed in the background.
    pub lazily_freed: u64,
    /// By number of the command; none unless they were asked for.
    pub by_command: Vec<CommandCounts>,
    /// Error replies by prefix.
    pub errors: BTreeMap<&'static str, u64>,
}

impl Counts {
    /// Reads the counters since the start, without those by command. `NodeState::counts` adds those of other modules.
    pub fn read(telemetry: &Telemetry, clients: &Clients, registry: &Registry) -> Self {
        let sums = telemetry.meters().sums();
        Self {
            commands: sums.commands,
            bytes_in: sums.bytes_in,
            bytes_out: sums.bytes_out,
            hits: sums.hits,
            misses: sums.misses_by_reason.iter().sum(),
            misses_by_reason: sums.misses_by_reason,
            changes: sums.changes,
            expired: sums.expired,
            expired_fields: sums.expired_fields,
            evicted: registry.evicted_keys(),
            admitted: clients.admitted(),
            refused: clients.refused(),
            reads: sums.reads,
            writes: sums.writes,
            batches: sums.batches,
            batched_commands: sums.batched_commands,
            expired_active: sums.expired_active,
            expired_fields_active: sums.expired_fields_active,
            replication_in: sums.replication_in,
            replication_out: sums.replication_out,
            lazily_freed: 0,
            by_command: Vec::new(),
            errors: sums.errors,
        }
    }

    /// With those by command, which take many times as long as the others.
    #[must_use]
    pub fn with_commands(self, telemetry: &Telemetry) -> Self {
        let by_command = telemetry.meters().totals().by_command.into_iter().map(|command| CommandCounts {
            calls: command.calls,
            failed: command.failed,
            execution: command.execution,
            refused: command.refused,
        });
        Self { by_command: by_command.collect(), ..self }
    }

    /// What was counted after `base`.
    fn since(mut self, base: &Self) -> Self {
        let pairs = [
            (&mut self.commands, base.commands),
            (&mut self.bytes_in, base.bytes_in),
            (&mut self.bytes_out, base.bytes_out),
            (&mut self.hits, base.hits),
            (&mut self.misses, base.misses),
            (&mut self.expired, base.expired),
            (&mut self.expired_fields, base.expired_fields),
            (&mut self.evicted, base.evicted),
            (&mut self.admitted, base.admitted),
            (&mut self.refused, base.refused),
            (&mut self.reads, base.reads),
            (&mut self.writes, base.writes),
            (&mut self.batches, base.batches),
            (&mut self.batched_commands, base.batched_commands),
            (&mut self.expired_active, base.expired_active),
            (&mut self.expired_fields_active, base.expired_fields_active),
            (&mut self.replication_in, base.replication_in),
            (&mut self.replication_out, base.replication_out),
            (&mut self.lazily_freed, base.lazily_freed),
        ];
        pairs.into_iter().for_each(|(now, before)| *now = now.saturating_sub(before));
        for (now, before) in self.misses_by_reason.iter_mut().zip(base.misses_by_reason) {
            *now = now.saturating_sub(before);
        }
        subtract_errors(&mut self.errors, &base.errors);
        for (now, before) in self.by_command.iter_mut().zip(&base.by_command) {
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

/// Averages over the last seconds, per second.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
pub struct Rates {
    /// Commands processed.
    pub commands: f64,
    /// Bytes read from clients.
    pub bytes_in: f64,
    /// Bytes written to clients.
    pub bytes_out: f64,
    /// Replication bytes received.
    pub replication_in: f64,
    /// Replication bytes sent.
    pub replication_out: f64,
}

/// A look at the counters.
#[derive(Debug, Clone, Copy)]
struct Look {
    at: Instant,
    commands: u64,
    bytes_in: u64,
    bytes_out: u64,
    replication_in: u64,
    replication_out: u64,
}

/// Base, rates and peaks.
#[derive(Debug, Default)]
pub struct Statistics {
    base: Mutex<Counts>,
    looks: Mutex<VecDeque<Look>>,
    /// The bytes, and the Unix time in seconds.
    memory_peak: Mutex<(u64, u64)>,
    /// What was in use when memory was first looked at.
    startup: OnceLock<u64>,
}

impl Statistics {
    /// Lets everything count from `now` on.
    pub fn reset(&self, now: Counts) {
        *self.base.lock() = now;
    }

    /// What was counted since the last reset.
    pub fn counts(&self, now: Counts) -> Counts {
        now.since(&self.base.lock())
    }

    /// Notes what the counters show at `at`; rates come from these notes.
    pub fn look(&self, at: Instant, counts: &Counts) {
        let mut looks = self.looks.lock();
        // The last one beyond the window stays: the average reaches at least as far back as the window.
        while looks.len() >= LOOKS_MAX || looks.get(1).is_some_and(|next| at - next.at >= RATE_WINDOW) {
            looks.pop_front();
        }
        let Counts { commands, bytes_in, bytes_out, replication_in, replication_out, .. } = *counts;
        looks.push_back(Look { at, commands, bytes_in, bytes_out, replication_in, replication_out });
    }

    /// The rates between the first and the last note; zero until there are two.
    pub fn rates(&self) -> Rates {
        let looks = self.looks.lock();
        let (Some(first), Some(last)) = (looks.front(), looks.back()) else { return Rates::default() };
        let seconds = (last.at - first.at).as_secs_f64();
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

    /// How much memory was in use when that was first noted.
    pub fn startup_bytes(&self) -> u64 {
        self.startup.get().copied().unwrap_or(0)
    }

    /// Notes how much memory is in use; the most that was ever noted.
    pub fn memory_peak(&self, used_bytes: u64) -> u64 {
        self.startup.get_or_init(|| used_bytes);
        let mut peak = self.memory_peak.lock();
        if used_bytes > peak.0 {
            *peak = (used_bytes, unix_millis() / 1000);
        }
        peak.0
    }

    /// When the memory peak was noted, in seconds since the Unix epoch.
    pub fn memory_peak_time(&self) -> u64 {
        self.memory_peak.lock().1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commands(commands: u64) -> Counts {
        Counts { commands, bytes_in: 10 * commands, bytes_out: 0, ..Counts::default() }
    }

    #[test]
    fn a_reset_is_a_base_to_subtract() {
        let statistics = Statistics::default();
        let mut now = commands(5);
        now.errors.insert("ERR", 2);
        now.by_command = vec![CommandCounts { calls: 5, failed: 2, ..CommandCounts::default() }];
        now.by_command[0].execution.buckets[3] = 5;
        assert_eq!(statistics.counts(now.clone()), now);
        statistics.reset(now.clone());
        let zero = statistics.counts(now.clone());
        assert_eq!((zero.commands, zero.errors.len(), zero.by_command[0].execution.count()), (0, 0, 0));
        now.commands = 9;
        now.errors.insert("ERR", 3);
        let after = statistics.counts(now);
        assert_eq!((after.commands, after.errors["ERR"], after.by_command[0].calls), (4, 1, 0));
    }

    #[test]
    fn rates_are_averages_over_the_window() {
        let (statistics, start) = (Statistics::default(), Instant::now());
        assert_eq!(statistics.rates(), Rates::default());
        for second in 0..10 {
            // 100 commands a second at first, 300 later.
            let done = if second < 5 { 100 * second } else { 400 + 300 * (second - 4) };
            statistics.look(start + Duration::from_secs(second), &commands(done));
            if second == 3 {
                assert_eq!(statistics.rates().commands, 100.0);
            }
        }
        let rates = statistics.rates();
        assert_eq!((rates.commands, rates.bytes_in, rates.bytes_out), (300.0, 3000.0, 0.0));
    }

    #[test]
    fn looks_are_bounded_and_peaks_stay() {
        let (statistics, start) = (Statistics::default(), Instant::now());
        for tick in 0..1000 {
            statistics.look(start + Duration::from_micros(tick), &commands(tick));
        }
        assert!(statistics.looks.lock().len() <= LOOKS_MAX);
        assert_eq!((statistics.memory_peak(7), statistics.memory_peak(3)), (7, 7));
    }
}
