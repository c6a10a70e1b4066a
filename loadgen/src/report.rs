//! Builds the JSON report of a run.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use serde::Serialize;

use crate::goals;
use crate::goals::Status;
use crate::histogram::Latency;
use crate::incident::Planted;
use crate::operation::Operation;
use crate::plan::{Phase, Plan};
use crate::run::PhaseResult;
use crate::schedule::Pace;
use crate::timeline::Point;

#[derive(Debug, Serialize)]
pub struct Report {
    /// The version of loadgen.
    pub version: &'static str,
    /// In RFC 3339 format.
    pub ended_at: String,
    pub scenario: String,
    /// `resp2`, `resp3` or `http`.
    pub protocol: &'static str,
    pub targets: Vec<String>,
    pub seed: u64,
    pub threads: usize,
    /// Whether the run ended early.
    pub interrupted: bool,
    /// The incident that an `incident-…` scenario planted.
    pub incident: Option<Planted>,
    pub total: Section,
    /// The same results under the scenario's name, with their timeline.
    pub phases: [Section; 1],
    pub goals: Vec<goals::Outcome>,
    /// Whether every threshold was met.
    pub met: bool,
}

/// The results of all rounds.
#[derive(Debug, Serialize)]
pub struct Section {
    /// Name of the scenario, or `total`.
    pub name: String,
    /// `resp` or `http`.
    #[serde(rename = "door")]
    pub transport: &'static str,
    pub connections: usize,
    /// The pipeline depth.
    pub pipeline: usize,
    /// `constant`, `ramp`, `recorded` or `max` (closed loop).
    pub pace: &'static str,
    /// The mean target rate per second. `None` for a closed loop or recorded timing.
    pub rate_asked: Option<f64>,
    /// Replies per second.
    pub rate_reached: f64,
    /// From the first scheduled start to the last reply.
    pub elapsed_seconds: f64,
    /// Finished requests, with or without a reply.
    pub requests: u64,
    /// Requests that got no reply. Included in `errors`.
    pub unanswered: u64,
    /// Unexpected errors, including failed connection attempts.
    pub errors: u64,
    pub errors_by_prefix: BTreeMap<String, u64>,
    /// Deliberate errors.
    pub expected_errors: u64,
    pub expected_errors_by_prefix: BTreeMap<String, u64>,
    pub hits: u64,
    pub misses: u64,
    /// `None` if there were no reads.
    pub hit_ratio: Option<f64>,
    /// For HTTP, this and `bytes_received` count only bodies.
    pub bytes_sent: u64,
    pub bytes_received: u64,
    pub latency_us: Quantiles,
    pub operations: BTreeMap<&'static str, OperationReport>,
    /// `None` if no read was verified.
    pub verified: Option<Verified>,
    /// `None` if no message was received.
    pub messages: Option<Messages>,
    /// Empty in the total.
    pub timeline: Vec<Point>,
}

/// The results of `--verify`.
#[derive(Debug, Serialize)]
pub struct Verified {
    pub reads: u64,
    /// Mismatches. Included in the section's errors.
    pub faults: u64,
    /// Descriptions of the first mismatches.
    pub examples: Vec<String>,
}

/// Pub/Sub deliveries.
#[derive(Debug, Serialize)]
pub struct Messages {
    /// Summed over all subscribers.
    pub heard: u64,
    /// From publishing to receipt.
    pub latency_us: Quantiles,
}

#[derive(Debug, Serialize)]
pub struct OperationReport {
    pub requests: u64,
    pub errors: u64,
    pub expected_errors: u64,
    pub latency_us: Quantiles,
}

/// Latencies in microseconds, from the scheduled start to the reply.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Quantiles {
    pub mean: f64,
    pub p50: f64,
    pub p90: f64,
    pub p95: f64,
    pub p99: f64,
    pub p99_9: f64,
    pub p99_99: f64,
    pub max: f64,
}

impl Quantiles {
    /// The names of `all`.
    pub const NAMES: [&str; 7] = ["p50", "p90", "p95", "p99", "p99.9", "p99.99", "max"];

    pub const fn all(&self) -> [f64; 7] {
        [self.p50, self.p90, self.p95, self.p99, self.p99_9, self.p99_99, self.max]
    }
}

impl From<&Latency> for Quantiles {
    fn from(latency: &Latency) -> Self {
        let micros = |time: Duration| time.as_secs_f64() * 1e6;
        let at = |quantile| micros(latency.quantile(quantile));
        Self {
            mean: micros(latency.mean()),
            p50: at(0.5),
            p90: at(0.9),
            p95: at(0.95),
            p99: at(0.99),
            p99_9: at(0.999),
            p99_99: at(0.9999),
            max: micros(latency.max()),
        }
    }
}

impl Report {
    pub fn new(plan: &Plan, result: &PhaseResult, interrupted: bool) -> Self {
        let (total, latency) = section("total", &plan.phase, result);
        let (mut phase, _) = section(&plan.phase.name, &plan.phase, result);
        phase.timeline.clone_from(&result.timeline);
        let mut goals = plan.goals.evaluate(latency.quantile(0.99), total.errors, total.rate_reached);
        goals.extend(total.verified.as_ref().map(|verified| goals::verified(verified.faults)));
        let mut targets = plan.phase.targets.to_vec();
        targets.sort_unstable();
        targets.dedup();
        Self {
            version: env!("CARGO_PKG_VERSION"),
            ended_at: humantime::format_rfc3339_seconds(SystemTime::now()).to_string(),
            scenario: plan.phase.name.clone(),
            protocol: plan.protocol,
            targets,
            seed: plan.args.seed(),
            threads: plan.threads,
            interrupted,
            incident: plan.phase.planted.clone(),
            met: goals::status(&goals) == Status::Met,
            total,
            phases: [phase],
            goals,
        }
    }
}

/// Builds a section without its timeline. Also returns the merged latencies of all operations.
fn section(name: &str, phase: &Phase, result: &PhaseResult) -> (Section, Latency) {
    let PhaseResult { tally, elapsed, .. } = result;
    let mut latency = Latency::default();
    let mut operations = BTreeMap::new();
    let mut expected_errors = 0;
    for (operation, counts) in Operation::ALL.into_iter().zip(&tally.operations) {
        let Some(counts) = counts else { continue };
        latency.add(&counts.latency);
        expected_errors += counts.expected_errors;
        let report = OperationReport {
            requests: counts.latency.count(),
            errors: counts.errors,
            expected_errors: counts.expected_errors,
            latency_us: Quantiles::from(&counts.latency),
        };
        operations.insert(operation.name(), report);
    }
    let faults = tally.errors.iter().filter(|(prefix, _)| prefix.starts_with("VERIFY_"));
    let verified = Verified {
        reads: tally.checked,
        faults: faults.map(|(_, count)| count).sum(),
        examples: tally.faults.clone(),
    };
    let messages = tally
        .messages
        .as_ref()
        .map(|latency| Messages { heard: latency.count(), latency_us: Quantiles::from(&**latency) });
    let lookups = tally.hits + tally.misses;
    let answered = latency.count().saturating_sub(tally.unanswered);
    let rate = if elapsed.is_zero() { 0.0 } else { answered as f64 / elapsed.as_secs_f64() };
    let section = Section {
        name: name.to_owned(),
        transport: phase.transport.name(),
        connections: phase.connections,
        pipeline: phase.pipeline,
        pace: match phase.pace {
            Pace::PerSecond(_) => "constant",
            Pace::Ramp(..) => "ramp",
            Pace::Recorded(_) => "recorded",
            Pace::Max => "max",
        },
        rate_asked: phase.pace.mean(),
        rate_reached: rate,
        elapsed_seconds: elapsed.as_secs_f64(),
        requests: latency.count(),
        unanswered: tally.unanswered,
        errors: tally.error_count(),
        errors_by_prefix: tally.errors.clone(),
        expected_errors,
        expected_errors_by_prefix: tally.expected_errors.clone(),
        hits: tally.hits,
        misses: tally.misses,
        hit_ratio: (lookups > 0).then(|| tally.hits as f64 / lookups as f64),
        bytes_sent: tally.sent,
        bytes_received: tally.received,
        latency_us: Quantiles::from(&latency),
        operations,
        verified: (tally.checked > 0).then_some(verified),
        messages,
        timeline: Vec::new(),
    };
    (section, latency)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use clap::Parser;

    use super::*;
    use crate::args::Args;
    use crate::response::{Response, Verdict};
    use crate::tally::Tally;

    fn report(line: &str) -> serde_json::Value {
        let words = std::iter::once("loadgen").chain(line.split_whitespace());
        let plan = crate::plan::resolve(Args::try_parse_from(words).unwrap().run).unwrap();
        let mut tally = Tally::default();
        let start = Instant::now();
        for millis in 1..=100 {
            let at = start + Duration::from_millis(millis);
            let response =
                Response { operation: Operation::Get, at, verdict: Verdict::Ok, hits: 1, misses: 0 };
            tally.record(&response, Duration::from_millis(millis), 1);
        }
        tally.record(&Response::failed(Operation::Set, "TIMEOUT", start), Duration::from_millis(1), 1);
        tally.unanswered = 1;
        let result = PhaseResult { elapsed: Duration::from_secs(2), tally, timeline: Vec::new() };
        serde_json::to_value(Report::new(&plan, &result, false)).unwrap()
    }

    #[test]
    fn shape() {
        let report = report("--rate 50 --max-p99 50ms --max-errors 1 --min-rate 50");
        let total = &report["total"];
        assert_eq!(
            (&total["requests"], &total["unanswered"], &total["errors"]),
            (&101.into(), &1.into(), &1.into())
        );
        assert_eq!(total["rate_asked"], 50.0);
        assert_eq!(total["rate_reached"], 50.0);
        assert_eq!(total["errors_by_prefix"]["TIMEOUT"], 1);
        assert_eq!(total["hit_ratio"], 1.0);
        assert_eq!(total["operations"]["GET"]["requests"], 100);
        for quantile in ["mean", "p50", "p90", "p95", "p99", "p99_9", "p99_99", "max"] {
            assert!(total["operations"]["GET"]["latency_us"][quantile].as_f64().unwrap() > 0.0, "{quantile}");
        }
        let p50 = total["operations"]["GET"]["latency_us"]["p50"].as_f64().unwrap();
        assert!((50_000.0..51_000.0).contains(&p50), "{p50}");
        assert_eq!(report["phases"][0]["name"], "steady");
        assert_eq!(report["phases"][0]["door"], "resp");
        let met: Vec<bool> =
            report["goals"].as_array().unwrap().iter().map(|goal| goal["met"].as_bool().unwrap()).collect();
        assert_eq!((met, report["met"].as_bool()), (vec![false, true, true], Some(false)));
    }

    #[test]
    fn a_closed_loop_has_no_target_rate() {
        assert!(report("--rate max")["total"]["rate_asked"].is_null());
    }
}
