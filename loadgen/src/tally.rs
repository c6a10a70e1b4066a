//! Collects the workers' statistics for reports, metrics and the live display.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::histogram::{Buckets, Latency};
use crate::operation::Operation;
use crate::response::{Response, Verdict};

/// The limit on distinct error codes. Further codes count as `OTHER`.
const ERROR_KINDS_MAX: usize = 64;

/// The number of verification mismatches that are described.
const EXAMPLES_MAX: usize = 10;

#[derive(Debug, Clone, Default)]
pub struct OperationTally {
    /// From the scheduled start until the reply arrived or the request was abandoned.
    pub latency: Latency,
    pub errors: u64,
    pub expected_errors: u64,
}

/// The results of a phase, excluding its warm-up.
#[derive(Debug, Clone, Default)]
pub struct Tally {
    /// Indexed by [`Operation::index`]. `None` for unused operations.
    pub operations: [Option<Box<OperationTally>>; Operation::ALL.len()],
    /// Unexpected errors, by error code.
    pub errors: BTreeMap<String, u64>,
    /// Deliberate errors, by error code.
    pub expected_errors: BTreeMap<String, u64>,
    /// Requests that got no reply. Included in `errors`.
    pub unanswered: u64,
    pub hits: u64,
    pub misses: u64,
    /// Bytes written to servers.
    pub sent: u64,
    /// Bytes read from servers.
    pub received: u64,
    /// When the last request ended.
    pub finished: Option<Instant>,
    /// The number of verified reads.
    pub checked: u64,
    /// Descriptions of the first mismatches.
    pub faults: Vec<String>,
    /// Pub/Sub delivery latencies.
    pub messages: Option<Box<Latency>>,
}

impl Tally {
    pub fn record(&mut self, response: &Response, latency: Duration, times: u64) {
        let operation = self.operations[response.operation.index()].get_or_insert_default();
        operation.latency.record(latency, times);
        self.hits += times * u64::from(response.hits);
        self.misses += times * u64::from(response.misses);
        self.finished = self.finished.max(Some(response.at));
        match &response.verdict {
            Verdict::Ok => {}
            Verdict::Expected(prefix) => {
                operation.expected_errors += times;
                count(&mut self.expected_errors, prefix, times);
            }
            Verdict::Error(prefix) => {
                operation.errors += times;
                count(&mut self.errors, prefix, times);
            }
        }
    }

    pub fn add(&mut self, other: &Self) {
        for (mine, theirs) in self.operations.iter_mut().zip(&other.operations) {
            let Some(theirs) = theirs else { continue };
            let mine = mine.get_or_insert_default();
            mine.latency.add(&theirs.latency);
            mine.errors += theirs.errors;
            mine.expected_errors += theirs.expected_errors;
        }
        for (prefix, more) in &other.errors {
            count(&mut self.errors, prefix, *more);
        }
        for (prefix, more) in &other.expected_errors {
            count(&mut self.expected_errors, prefix, *more);
        }
        self.unanswered += other.unanswered;
        self.hits += other.hits;
        self.misses += other.misses;
        self.sent += other.sent;
        self.received += other.received;
        self.finished = self.finished.max(other.finished);
        self.checked += other.checked;
        self.faults.extend(other.faults.iter().take(EXAMPLES_MAX - self.faults.len()).cloned());
        if let Some(messages) = &other.messages {
            self.messages.get_or_insert_default().add(messages);
        }
    }

    pub fn error_count(&self) -> u64 {
        self.errors.values().sum()
    }
}

fn count(errors: &mut BTreeMap<String, u64>, prefix: &str, more: u64) {
    if let Some(count) = errors.get_mut(prefix) {
        *count += more;
    } else {
        let known = errors.len() < ERROR_KINDS_MAX;
        *errors.entry(if known { prefix } else { "OTHER" }.to_owned()).or_default() += more;
    }
}

#[derive(Debug, Clone, Default)]
pub struct OperationLifetime {
    pub buckets: Buckets,
    /// Requests by outcome: ok, error, expected error.
    pub outcomes: [u64; 3],
}

/// Counts since the process started, including warm-ups, for metrics.
#[derive(Debug, Clone, Default)]
pub struct Lifetime {
    /// Indexed by [`Operation::index`].
    pub operations: [OperationLifetime; Operation::ALL.len()],
    pub hits: u64,
    pub misses: u64,
    pub connect_errors: u64,
    /// The number of verified reads.
    pub checked: u64,
    /// Messages that subscribers received.
    pub messages: u64,
}

impl Lifetime {
    fn record(&mut self, response: &Response, latency: Duration, times: u64) {
        let operation = &mut self.operations[response.operation.index()];
        operation.buckets.record(latency, times);
        let outcome = match response.verdict {
            Verdict::Ok => 0,
            Verdict::Error(_) => 1,
            Verdict::Expected(_) => 2,
        };
        operation.outcomes[outcome] += times;
        self.hits += times * u64::from(response.hits);
        self.misses += times * u64::from(response.misses);
    }

    fn add(&mut self, other: &Self) {
        for (mine, theirs) in self.operations.iter_mut().zip(&other.operations) {
            mine.buckets.add(&theirs.buckets);
            for (count, more) in mine.outcomes.iter_mut().zip(theirs.outcomes) {
                *count += more;
            }
        }
        self.hits += other.hits;
        self.misses += other.misses;
        self.connect_errors += other.connect_errors;
        self.checked += other.checked;
        self.messages += other.messages;
    }
}

/// Statistics since the last sample.
#[derive(Debug, Default)]
pub struct Recent {
    pub latency: Latency,
    pub errors: u64,
}

/// One worker thread's statistics. Only that thread writes them, once per pipeline, so the lock is rarely contended.
#[derive(Debug, Default)]
pub struct Slot {
    counts: Mutex<Counts>,
    in_flight: AtomicI64,
}

#[derive(Debug, Default)]
struct Counts {
    phase: Tally,
    lifetime: Box<Lifetime>,
    recent: Recent,
}

/// A finished pipeline.
#[derive(Debug, Clone, Copy)]
pub struct Group<'a> {
    pub responses: &'a [Response],
    pub unanswered: u64,
    /// The scheduled start time.
    pub intended: Instant,
    /// False during the warm-up.
    pub measured: bool,
    pub sent: u64,
    pub received: u64,
}

impl Slot {
    pub fn record(&self, group: Group<'_>) {
        let counts = &mut *self.counts.lock();
        // The replies of a pipeline usually arrive together and have the same result.
        for identical in group.responses.chunk_by(Response::eq) {
            let (response, times) = (&identical[0], identical.len() as u64);
            let latency = response.at.saturating_duration_since(group.intended);
            counts.recent.latency.record(latency, times);
            counts.recent.errors += times * u64::from(matches!(response.verdict, Verdict::Error(_)));
            counts.lifetime.record(response, latency, times);
            if group.measured {
                counts.phase.record(response, latency, times);
            }
        }
        if group.measured {
            counts.phase.unanswered += group.unanswered;
            counts.phase.sent += group.sent;
            counts.phase.received += group.received;
        }
    }

    pub fn record_connect_error(&self) {
        let counts = &mut *self.counts.lock();
        counts.recent.errors += 1;
        counts.lifetime.connect_errors += 1;
        count(&mut counts.phase.errors, "CONNECT", 1);
    }

    /// Counts verified reads and stores descriptions of the mismatches.
    pub fn record_checks(&self, checked: u64, faults: Vec<String>) {
        let counts = &mut *self.counts.lock();
        counts.lifetime.checked += checked;
        counts.phase.checked += checked;
        let left = EXAMPLES_MAX - counts.phase.faults.len();
        counts.phase.faults.extend(faults.into_iter().take(left));
    }

    pub fn record_message(&self, latency: Duration) {
        let counts = &mut *self.counts.lock();
        counts.lifetime.messages += 1;
        counts.phase.messages.get_or_insert_default().record(latency, 1);
    }

    /// `by` is positive when requests are sent, and negative when they finish.
    pub fn move_in_flight(&self, by: i64) {
        self.in_flight.fetch_add(by, Ordering::Relaxed);
    }
}

/// The statistics of all workers.
#[derive(Debug, Default)]
pub struct Stats {
    slots: Vec<Slot>,
    /// The current target rate per second. 0 in a closed loop.
    pub target_rate: AtomicU64,
    /// Name and description of the deliberate incident that is in progress.
    pub incident: Mutex<Option<(String, &'static str)>>,
}

impl Stats {
    pub fn new(workers: usize) -> Self {
        Self { slots: (0..workers).map(|_| Slot::default()).collect(), ..Self::default() }
    }

    pub fn slot(&self, worker: usize) -> &Slot {
        &self.slots[worker]
    }

    /// Returns the current phase's results and resets them.
    pub fn take_phase(&self) -> Tally {
        let mut all = Tally::default();
        for slot in &self.slots {
            all.add(&std::mem::take(&mut slot.counts.lock().phase));
        }
        all
    }

    /// When the last measured request of the running phase ended.
    pub fn last_response(&self) -> Option<Instant> {
        self.slots.iter().filter_map(|slot| slot.counts.lock().phase.finished).max()
    }

    /// Moves the statistics since the last call into `recent`.
    pub fn take_recent(&self, recent: &mut Recent) {
        recent.latency.clear();
        recent.errors = 0;
        for slot in &self.slots {
            let counts = &mut *slot.counts.lock();
            recent.latency.add(&counts.recent.latency);
            recent.errors += std::mem::take(&mut counts.recent.errors);
            counts.recent.latency.clear();
        }
    }

    pub fn lifetime(&self) -> Lifetime {
        let mut all = Lifetime::default();
        for slot in &self.slots {
            all.add(&slot.counts.lock().lifetime);
        }
        all
    }

    pub fn in_flight(&self) -> i64 {
        self.slots.iter().map(|slot| slot.in_flight.load(Ordering::Relaxed)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warm_up_shows_in_metrics_only() {
        let stats = Stats::new(2);
        let intended = Instant::now();
        let at = intended + Duration::from_millis(3);
        let responses = [
            Response { operation: Operation::Get, at, verdict: Verdict::Ok, hits: 1, misses: 0 },
            Response::failed(Operation::Set, "TIMEOUT", at),
        ];
        let group =
            Group { responses: &responses, unanswered: 1, intended, measured: false, sent: 10, received: 20 };
        stats.slot(0).record(group);
        stats.slot(1).record(Group { measured: true, ..group });
        let lifetime = stats.lifetime();
        assert_eq!(lifetime.operations[Operation::Get.index()].outcomes, [2, 0, 0]);
        assert_eq!(lifetime.operations[Operation::Set.index()].outcomes, [0, 2, 0]);
        let phase = stats.take_phase();
        assert_eq!((phase.hits, phase.unanswered, phase.sent, phase.error_count()), (1, 1, 10, 1));
        assert_eq!(stats.take_phase().error_count(), 0);
        let mut recent = Recent::default();
        stats.take_recent(&mut recent);
        assert_eq!((recent.latency.count(), recent.errors), (4, 2));
    }

    #[test]
    fn identical_responses_are_each_counted() {
        let (stats, intended) = (Stats::new(1), Instant::now());
        let at = intended + Duration::from_millis(2);
        let hit = Response { operation: Operation::Get, at, verdict: Verdict::Ok, hits: 1, misses: 0 };
        let late = Response { at: at + Duration::from_millis(8), ..hit.clone() };
        let responses =
            [vec![hit; 5], vec![late], vec![Response::failed(Operation::Get, "OOM", at); 3]].concat();
        stats.slot(0).record(Group {
            responses: &responses,
            unanswered: 0,
            intended,
            measured: true,
            sent: 0,
            received: 0,
        });
        let (lifetime, phase) = (stats.lifetime(), stats.take_phase());
        let ever = &lifetime.operations[Operation::Get.index()];
        assert_eq!((ever.outcomes, ever.buckets.count(), ever.buckets.sum()), ([6, 3, 0], 9, 0.026));
        let now = phase.operations[Operation::Get.index()].as_ref().unwrap();
        assert_eq!((phase.hits, phase.error_count(), now.errors, now.latency.count()), (6, 3, 3, 9));
    }

    #[test]
    fn kinds_of_errors_are_bounded() {
        let mut tally = Tally::default();
        for number in 0..1000 {
            count(&mut tally.errors, &format!("E{number}"), 1);
        }
        assert_eq!(tally.error_count(), 1000);
        assert!(tally.errors.len() <= ERROR_KINDS_MAX + 1);
    }
}
