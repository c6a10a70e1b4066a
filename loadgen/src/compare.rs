//! Compares the JSON reports of two runs.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use anyhow::{Context, anyhow};
use hypercache_base::table;
use hypercache_base::table::Align;
use hypercache_base::text_file::Kind;
use serde::Deserialize;

use crate::args::CompareArgs;
use crate::goals::Status;

/// The size limit of a report file.
const REPORT_BYTES_MAX: u64 = 1 << 30;

/// The fields of a report that the comparison uses.
#[derive(Debug, Deserialize)]
struct Run {
    scenario: String,
    protocol: String,
    total: Section,
}

#[derive(Debug, Deserialize)]
struct Section {
    rate_asked: Option<f64>,
    rate_reached: f64,
    connections: u64,
    pipeline: u64,
    requests: u64,
    errors: u64,
    hit_ratio: Option<f64>,
    latency_us: Latency,
    operations: BTreeMap<String, Operation>,
}

#[derive(Debug, Deserialize)]
struct Operation {
    latency_us: Latency,
}

#[derive(Debug, Clone, Copy, Deserialize)]
struct Latency {
    p50: f64,
    p90: f64,
    p99: f64,
    p99_9: f64,
    max: f64,
}

/// Prints the comparison and checks `--max-loss`.
pub fn run(args: &CompareArgs) -> anyhow::Result<Status> {
    let (before, after) = (read(&args.before)?, read(&args.after)?);
    let (text, regression) = compare(&before, &after).context("cannot format the comparison")?;
    print!("{text}");
    let Some(limit) = args.max_loss else { return Ok(Status::Met) };
    let met = regression <= limit;
    println!("max-loss {limit} %: {regression:.1} %, {}", if met { "met" } else { "MISSED" });
    Ok(if met { Status::Met } else { Status::Missed })
}

fn read(path: &Path) -> anyhow::Result<Run> {
    let (name, wanted) = (path.display(), "a report from `loadgen --json FILE`");
    let text = hypercache_base::text_file::read(path, REPORT_BYTES_MAX)
        .map_err(|problem| anyhow!("{name} {problem}"))?;
    serde_json::from_str(&text).map_err(|error| {
        match hypercache_base::text_file::mistaken(text.as_bytes(), wanted, &[Kind::Json]) {
            Some(problem) => anyhow!("{name} {problem}"),
            None => anyhow!("{name} is not {wanted}: {error}"),
        }
    })
}

/// Returns the comparison as text, and the regression in percent: the worse of total throughput and p99 latency.
fn compare(before: &Run, after: &Run) -> Result<(String, f64), std::fmt::Error> {
    let mut text = String::new();
    let settings = |run: &Run| {
        let Section { rate_asked, connections, pipeline, .. } = &run.total;
        let rate = rate_asked.map_or_else(|| "max".to_owned(), |rate| rate.to_string());
        format!(
            "{} over {}, rate {rate}, {connections} connections, pipeline {pipeline}",
            run.scenario, run.protocol
        )
    };
    if settings(before) != settings(after) {
        writeln!(
            text,
            "the two runs used different settings:\n  before: {}\n  after:  {}\n",
            settings(before),
            settings(after)
        )?;
    }
    section(&mut text, &before.scenario, &before.total, &after.total)?;
    let (before, after) = (&before.total, &after.total);
    let slower = -change(before.rate_reached, after.rate_reached).unwrap_or(0.0);
    let longer = change(before.latency_us.p99, after.latency_us.p99).unwrap_or(0.0);
    Ok((text, slower.max(longer).max(0.0)))
}

fn section(text: &mut String, name: &str, before: &Section, after: &Section) -> std::fmt::Result {
    let mut rows = vec![
        [name, "before", "after", "change"].map(str::to_owned).into(),
        row("requests/s", before.rate_reached, after.rate_reached),
        row("requests", before.requests as f64, after.requests as f64),
        row("errors", before.errors as f64, after.errors as f64),
    ];
    if let (Some(before), Some(after)) = (before.hit_ratio, after.hit_ratio) {
        rows.push(row("hit ratio, %", before * 100.0, after * 100.0));
    }
    rows.extend(latencies("all", &before.latency_us, &after.latency_us));
    for (name, operation) in &before.operations {
        if let Some(same) = after.operations.get(name) {
            rows.extend(latencies(name, &operation.latency_us, &same.latency_us));
        }
    }
    let columns = [Align::Left, Align::Right, Align::Right, Align::Right];
    writeln!(text, "{}\n", table::lines(&columns, &rows).join("\n"))
}

fn latencies(name: &str, before: &Latency, after: &Latency) -> impl Iterator<Item = Vec<String>> {
    let quantiles = |of: &Latency| [of.p50, of.p90, of.p99, of.p99_9, of.max];
    let both = quantiles(before).into_iter().zip(quantiles(after));
    let named = ["p50", "p90", "p99", "p99.9", "max"].into_iter().zip(both);
    named.map(move |(quantile, (before, after))| {
        row(&format!("{name} {quantile}, ms"), before / 1e3, after / 1e3)
    })
}

fn row(name: &str, before: f64, after: f64) -> Vec<String> {
    let digits =
        if before.max(after) >= 1000.0 || (before.fract() == 0.0 && after.fract() == 0.0) { 0 } else { 3 };
    let change = change(before, after).map(|change| format!("{change:+.1} %")).unwrap_or_default();
    vec![name.to_owned(), format!("{before:.digits$}"), format!("{after:.digits$}"), change]
}

/// The relative change in percent, or `None` if `before` is 0.
fn change(before: f64, after: f64) -> Option<f64> {
    (before > 0.0).then(|| (after / before - 1.0) * 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(rate: f64, p99: f64) -> Run {
        let latency = format!(r#"{{"p50": 100, "p90": 200, "p99": {p99}, "p99_9": 900, "max": 1000}}"#);
        let section = format!(
            r#"{{"name": "steady", "rate_asked": null, "rate_reached": {rate}, "connections": 1, "pipeline": 1, "requests": 10,
            "errors": 0, "hit_ratio": null, "latency_us": {latency}, "operations": {{"GET": {{"latency_us": {latency}}}}}}}"#
        );
        let report =
            format!(r#"{{"scenario": "steady", "protocol": "resp2", "total": {section}, "more": 1}}"#);
        serde_json::from_str(&report).unwrap()
    }

    #[test]
    fn regressions_are_reported_in_percent() {
        let (text, regression) = compare(&run(1000.0, 400.0), &run(900.0, 500.0)).unwrap();
        assert!((regression - 25.0).abs() < 1e-9, "{regression}");
        let line = |name: &str| text.lines().find(|line| line.starts_with(name)).unwrap().to_owned();
        assert!(line("requests/s").ends_with("-10.0 %"), "{text}");
        assert!(
            line("GET p99, ms").split_whitespace().skip(3).eq(["0.400", "0.500", "+25.0", "%"]),
            "{text}"
        );
        assert!(!text.contains("different settings"));
        let (_, regression) = compare(&run(900.0, 500.0), &run(1000.0, 400.0)).unwrap();
        assert!(regression.abs() < 1e-9, "{regression}");
    }
}
