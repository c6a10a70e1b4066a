//! The `INFO` sections with statistics per command and per error code.

use hypercache_command::spec::Run;
use hypercache_command::table::table;
use hypercache_data::value::number::fixed;
use hypercache_telemetry::buckets::LATENCY_NS;
use hypercache_telemetry::meters::{CommandTotals, LatencyTotals};

use crate::info::{Facts, Page};

/// The commands that have been called, with their names. Unknown commands appear only in the error counts.
fn called<'a>(facts: &'a Facts<'_>) -> impl Iterator<Item = (String, &'a CommandTotals)> {
    let commands = facts.counts.by_command.iter().map(|(id, counts)| (&table().all()[*id], counts));
    commands
        .filter(|(command, counts)| {
            counts.calls > 0 && !matches!(command.spec.run, Run::Container | Run::Unknown)
        })
        .map(|(command, counts)| (command.lower_name(), counts))
}

pub fn command_stats(facts: &Facts<'_>, page: &mut Page) {
    for (name, counts) in called(facts) {
        // The counters are not read atomically, so a difference could be negative.
        let refused = counts.refused.min(counts.failed);
        let calls = counts.calls.saturating_sub(refused);
        let micros = counts.execution.sum_ns / 1000;
        let each =
            fixed(if calls == 0 { 0.0 } else { counts.execution.sum_ns as f64 / 1e3 / calls as f64 }, 2);
        page.line(
            &format!("cmdstat_{name}"),
            format_args!(
                "calls={calls},usec={micros},usec_per_call={each},rejected_calls={refused},failed_calls={}",
                counts.failed - refused
            ),
        );
    }
}

pub fn error_stats(facts: &Facts<'_>, page: &mut Page) {
    for (kind, count) in &facts.counts.sums.errors {
        page.line(&format!("errorstat_{kind}"), format_args!("count={count}"));
    }
}

/// As in Redis, the percentiles cover only execution time.
pub fn latency_stats(facts: &Facts<'_>, page: &mut Page) {
    let latency = &facts.node.profiler.latency;
    let percentiles = latency.percentiles();
    if !latency.tracking() || percentiles.is_empty() {
        return;
    }
    let ranks = Vec::from_iter(percentiles.iter().map(|it| (format!("p{it}="), it / 100.0)));
    for (name, counts) in called(facts) {
        let value = |(label, rank): &(String, f64)| {
            label.clone() + &fixed(quantile(&counts.execution, *rank) / 1e3, 3)
        };
        let values: Vec<String> = ranks.iter().map(value).collect();
        page.line(&format!("latency_percentiles_usec_{name}"), values.join(","));
    }
}

/// The quantile `rank`, in nanoseconds. It interpolates within a bucket as Prometheus does, so that both agree. A value
/// above the highest bound is reported as that bound.
fn quantile(latencies: &LatencyTotals, rank: f64) -> f64 {
    let wanted = rank * latencies.count() as f64;
    let (mut below, mut low) = (0.0, 0.0);
    for (count, high) in latencies.buckets.iter().zip(LATENCY_NS) {
        let (count, high) = (*count as f64, high as f64);
        if count > 0.0 && below + count >= wanted {
            return low + (high - low) * (wanted - below) / count;
        }
        below += count;
        low = high;
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_interpolated_within_a_bucket() {
        let mut latencies = LatencyTotals::default();
        latencies.buckets[0] = 50;
        latencies.buckets[1] = 50;
        assert_eq!(quantile(&latencies, 0.25), 500.0);
        assert_eq!(quantile(&latencies, 0.5), 1000.0);
        assert_eq!(quantile(&latencies, 0.75), 1500.0);
        latencies.buckets[22] = 100;
        assert_eq!(quantile(&latencies, 0.99), 1e10);
    }
}
