//! Serves the generator's own metrics in the Prometheus format.
//!
//! Each scrape renders the workers' counters. At high request rates, a metrics recorder on the hot path would cost more
//! than the requests themselves.

use std::fmt::{Display, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::State;
use axum::http::header;
use axum::response::IntoResponse;
use axum::routing::get;

use crate::operation::Operation;
use crate::tally::Stats;

/// Serves `/metrics` at `addr` until the process exits. Returns the bound address.
pub async fn serve(addr: SocketAddr, stats: Arc<Stats>) -> std::io::Result<SocketAddr> {
    let listener = tokio::net::TcpListener::bind(addr).await?;
    let bound = listener.local_addr()?;
    let router = Router::new().route("/metrics", get(page)).with_state(stats);
    tokio::spawn(async move { axum::serve(listener, router).await });
    Ok(bound)
}

async fn page(State(stats): State<Arc<Stats>>) -> impl IntoResponse {
    let mut text = String::with_capacity(16 * 1024);
    write_page(&mut text, &stats).expect("writing to a String cannot fail");
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text)
}

fn write_page(page: &mut String, stats: &Stats) -> std::fmt::Result {
    let lifetime = stats.lifetime();
    let used = || Operation::ALL.into_iter().zip(&lifetime.operations).filter(|(_, o)| o.buckets.count() > 0);

    let name = "loadgen_requests_total";
    describe(page, name, "counter", "Completed requests, by operation and outcome.")?;
    for (operation, counts) in used() {
        for (outcome, count) in ["ok", "error", "expected_error"].into_iter().zip(counts.outcomes) {
            let operation = operation.name();
            writeln!(page, "{name}{{operation=\"{operation}\",outcome=\"{outcome}\"}} {count}")?;
        }
    }
    let failed = lifetime.connect_errors;
    writeln!(page, "{name}{{operation=\"CONNECT\",outcome=\"error\"}} {failed}")?;

    let name = "loadgen_request_duration_seconds";
    describe(page, name, "histogram", "Request latency, measured from the scheduled start time.")?;
    for (operation, counts) in used() {
        let label = format!("operation=\"{}\"", operation.name());
        for (bound, count) in counts.buckets.cumulative() {
            writeln!(page, "{name}_bucket{{{label},le=\"{bound}\"}} {count}")?;
        }
        let (sum, count) = (counts.buckets.sum(), counts.buckets.count());
        writeln!(page, "{name}_bucket{{{label},le=\"+Inf\"}} {count}")?;
        writeln!(page, "{name}_sum{{{label}}} {sum}")?;
        writeln!(page, "{name}_count{{{label}}} {count}")?;
    }

    let name = "loadgen_lookups_total";
    describe(page, name, "counter", "Keys looked up by reads, by result (hit or miss).")?;
    writeln!(page, "{name}{{result=\"hit\"}} {}", lifetime.hits)?;
    writeln!(page, "{name}{{result=\"miss\"}} {}", lifetime.misses)?;

    let help = "Reads verified against earlier writes. Mismatches are counted as errors.";
    single(page, "loadgen_verified_reads_total", "counter", help, lifetime.checked)?;
    let help = "Published messages received by subscribers.";
    single(page, "loadgen_messages_heard_total", "counter", help, lifetime.messages)?;
    let help = "Target request rate per second; 0 in closed-loop mode and between rounds.";
    single(page, "loadgen_target_rate", "gauge", help, stats.target_rate.load(Ordering::Relaxed))?;
    single(page, "loadgen_in_flight", "gauge", "Requests in flight.", stats.in_flight())?;

    let name = "loadgen_incident";
    let help = "1 during a deliberate incident, its remedy and its recovery; absent otherwise.";
    describe(page, name, "gauge", help)?;
    if let Some((phase, description)) = &*stats.incident.lock() {
        writeln!(page, "{name}{{phase=\"{phase}\",description=\"{description}\"}} 1")?;
    }
    Ok(())
}

/// Writes a metric that has no labels.
fn single(page: &mut String, name: &str, kind: &str, help: &str, value: impl Display) -> std::fmt::Result {
    describe(page, name, kind, help)?;
    writeln!(page, "{name} {value}")
}

fn describe(page: &mut String, name: &str, kind: &str, help: &str) -> std::fmt::Result {
    writeln!(page, "# HELP {name} {help}\n# TYPE {name} {kind}")
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::response::{Response, Verdict};
    use crate::tally::Group;

    #[test]
    fn the_page_has_histogram_buckets_and_every_metric() {
        let stats = Stats::new(1);
        let intended = Instant::now();
        let at = intended + Duration::from_micros(30);
        let responses =
            [Response { operation: Operation::Get, at, verdict: Verdict::Ok, hits: 1, misses: 0 }];
        let group =
            Group { responses: &responses, unanswered: 0, intended, measured: true, sent: 1, received: 1 };
        stats.slot(0).record(group);
        stats.slot(0).record_connect_error();
        stats.slot(0).record_checks(7, Vec::new());
        stats.slot(0).record_message(Duration::from_micros(30));
        stats.slot(0).move_in_flight(3);
        stats.target_rate.store(500, Ordering::Relaxed);
        let mut page = String::new();
        write_page(&mut page, &stats).unwrap();
        for line in [
            "loadgen_requests_total{operation=\"GET\",outcome=\"ok\"} 1",
            "loadgen_requests_total{operation=\"CONNECT\",outcome=\"error\"} 1",
            "loadgen_request_duration_seconds_bucket{operation=\"GET\",le=\"0.00002\"} 0",
            "loadgen_request_duration_seconds_bucket{operation=\"GET\",le=\"0.00005\"} 1",
            "loadgen_request_duration_seconds_bucket{operation=\"GET\",le=\"+Inf\"} 1",
            "loadgen_request_duration_seconds_sum{operation=\"GET\"} 0.00003",
            "loadgen_request_duration_seconds_count{operation=\"GET\"} 1",
            "loadgen_lookups_total{result=\"hit\"} 1",
            "loadgen_verified_reads_total 7",
            "loadgen_messages_heard_total 1",
            "loadgen_target_rate 500",
            "loadgen_in_flight 3",
        ] {
            assert!(page.lines().any(|seen| seen == line), "{line} is missing in\n{page}");
        }
        assert!(!page.contains("\"SET\""));
    }
}
