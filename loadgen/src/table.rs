//! Renders the report as text.

use std::collections::BTreeMap;
use std::fmt::Write;

use hypercache_base::table;
use hypercache_base::table::Align;
use indicatif::{HumanBytes, HumanCount};

use crate::report::{Messages, Quantiles, Report, Section};
use crate::timeline::Point;

/// Latencies are shown in milliseconds.
pub fn render(report: &Report) -> String {
    let mut text = String::new();
    write(&mut text, report).expect("writing to a String cannot fail");
    text
}

fn write(text: &mut String, report: &Report) -> std::fmt::Result {
    section(text, &report.phases[0])?;
    if let Some(planted) = &report.incident {
        writeln!(text, "{planted}")?;
    }
    if report.interrupted {
        writeln!(text, "interrupted: the run ended early")?;
    }
    for goal in &report.goals {
        let unit = if goal.goal == "max-p99" { " us" } else { "" };
        let verdict = if goal.met { "met" } else { "MISSED" };
        writeln!(text, "{} {}{unit}: {:.1}{unit}, {verdict}", goal.goal, goal.limit, goal.reached)?;
    }
    Ok(())
}

fn section(text: &mut String, section: &Section) -> std::fmt::Result {
    let target = match (section.rate_asked, section.pace) {
        (Some(rate), "ramp") => format!("average target {rate:.0}/s"),
        (Some(rate), _) => format!("target {rate:.0}/s"),
        (None, "recorded") => "recorded timing".to_owned(),
        (None, _) => "maximum rate".to_owned(),
    };
    writeln!(
        text,
        "{}: {target}, achieved {:.0}/s, {:.1} s, {}, {} connections, pipeline {}",
        section.name,
        section.rate_reached,
        section.elapsed_seconds,
        section.transport,
        section.connections,
        section.pipeline
    )?;
    let titles = ["ms", "requests"].into_iter().chain(Quantiles::NAMES).chain(["errors"]);
    let mut rows = vec![Vec::from_iter(titles.map(str::to_owned))];
    rows.extend(
        section.operations.iter().map(|(name, it)| row(name, it.requests, &it.latency_us, it.errors)),
    );
    rows.push(row("total", section.requests, &section.latency_us, section.errors));
    let columns = [&[Align::Left][..], &[Align::Right; 9]].concat();
    writeln!(text, "{}", table::lines(&columns, &rows).join("\n"))?;
    errors(text, "errors", &section.errors_by_prefix)?;
    if let Some((from, to)) = error_period(&section.timeline) {
        writeln!(text, "errors between {from:.1} s and {to:.1} s")?;
    }
    errors(text, "expected errors", &section.expected_errors_by_prefix)?;
    if let Some(verified) = &section.verified {
        let (reads, faults) = (HumanCount(verified.reads), HumanCount(verified.faults));
        writeln!(text, "{reads} reads verified, {faults} mismatches")?;
        for example in &verified.examples {
            writeln!(text, "  {example}")?;
        }
    }
    if let Some(Messages { heard, latency_us: Quantiles { p50, p99, max, .. } }) = &section.messages {
        let [p50, p99, max] = [p50, p99, max].map(|micros| micros / 1e3);
        let heard = HumanCount(*heard);
        writeln!(
            text,
            "{heard} messages received, delivery latency p50 {p50:.3} ms, p99 {p99:.3} ms, max {max:.3} ms"
        )?;
    }
    if let Some(ratio) = section.hit_ratio {
        let (hits, misses) = (HumanCount(section.hits), HumanCount(section.misses));
        writeln!(text, "hit ratio {:.2} % ({hits} hits, {misses} misses)", ratio * 100.0)?;
    }
    let (sent, received) = (HumanBytes(section.bytes_sent), HumanBytes(section.bytes_received));
    writeln!(text, "{sent} sent, {received} received\n")
}

/// The time range in which errors occurred, in seconds.
fn error_period(timeline: &[Point]) -> Option<(f64, f64)> {
    let mut points = timeline.iter().filter(|point| point.errors > 0);
    let first = points.next()?;
    Some(((first.at_seconds - first.seconds).max(0.0), points.next_back().unwrap_or(first).at_seconds))
}

fn row(name: &str, requests: u64, latency: &Quantiles, errors: u64) -> Vec<String> {
    let mut cells = vec![name.to_owned(), HumanCount(requests).to_string()];
    cells.extend(latency.all().map(|micros| format!("{:.3}", micros / 1e3)));
    cells.push(HumanCount(errors).to_string());
    cells
}

fn errors(text: &mut String, title: &str, errors: &BTreeMap<String, u64>) -> std::fmt::Result {
    if errors.is_empty() {
        return Ok(());
    }
    let list: Vec<String> = errors.iter().map(|(prefix, count)| format!("{prefix} {count}")).collect();
    writeln!(text, "{title}: {}", list.join(", "))
}
