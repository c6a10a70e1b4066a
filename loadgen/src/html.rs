//! Renders the report as a self-contained HTML page with charts and no scripts.

use std::fmt::Write;

use indicatif::HumanCount;

use crate::chart::{Chart, Line, escape};
use crate::report::{OperationReport, Quantiles, Report, Section};
use crate::timeline::Point;

const STYLE: &str = "\
:root { color-scheme: light dark; --ink: #1c1e21; --paper: #fff; --faint: #d7dade; --l0: #0072b2; --l1: #d55e00; --l2: #009e73; --l3: #cc79a7; --l4: #8a6d00; --l5: #56b4e9 }
@media (prefers-color-scheme: dark) { :root { --ink: #e6e7e9; --paper: #16181b; --faint: #3a3e44; --l0: #4fa3d9; --l4: #f0e442 } }
body { font: 15px/1.5 system-ui, sans-serif; color: var(--ink); background: var(--paper); max-width: 64rem; margin: 2rem auto; padding: 0 1rem }
table { border-collapse: collapse; font-variant-numeric: tabular-nums; margin: 1rem 0; display: block; overflow-x: auto }
th, td { padding: .2rem .7rem; text-align: right; border-bottom: 1px solid var(--faint) } th:first-child, td:first-child { text-align: left }
figure { margin: 1.2rem 0 } figcaption { font-weight: 600 } figcaption span { font-weight: 400; margin-left: .8rem }
figcaption span::before { content: ''; display: inline-block; width: .8rem; height: 3px; margin-right: .3rem; vertical-align: middle; background: currentColor }
svg { width: 100%; height: auto; font-size: 11px } svg text { fill: currentColor } .grid { stroke: var(--faint) } .hit { fill: transparent } .hit:hover { fill: var(--faint); fill-opacity: .4 }
.line { fill: none; stroke-width: 1.8; stroke: currentColor } .l0 { color: var(--l0) } .l1 { color: var(--l1) } .l2 { color: var(--l2) } .l3 { color: var(--l3) } .l4 { color: var(--l4) } .l5 { color: var(--l5) }
.missed { color: var(--l1); font-weight: 600 }";

/// The latency chart shows this many of the most frequent operations.
const LINES_MAX: usize = 5;

pub fn render(report: &Report) -> String {
    let mut page = String::new();
    write(&mut page, report).expect("writing to a String cannot fail");
    page
}

fn write(page: &mut String, report: &Report) -> std::fmt::Result {
    let Report { scenario, protocol, ended_at, version, .. } = report;
    let (title, targets) = (escape(scenario), escape(&report.targets.join(", ")));
    writeln!(
        page,
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">\
         <title>{title} at {targets}</title>\n<style>{STYLE}</style></head><body>\n<h1>{title}</h1>"
    )?;
    writeln!(
        page,
        "<p>{targets} over {protocol}, ended {ended_at}, loadgen {version}, seed {}</p>",
        report.seed
    )?;
    if let Some(planted) = &report.incident {
        writeln!(page, "<p>{}</p>", escape(&planted.to_string()))?;
    }
    if report.interrupted {
        writeln!(page, "<p class=\"missed\">The run ended early.</p>")?;
    }
    for goal in &report.goals {
        let verdict = if goal.met { "met" } else { "missed" };
        let (name, limit, reached) = (goal.goal, goal.limit, goal.reached);
        writeln!(page, "<p class=\"{verdict}\">{name} {limit}: {reached:.1}, {verdict}</p>")?;
    }
    section(page, &report.phases[0])?;
    writeln!(page, "</body></html>")
}

fn section(page: &mut String, section: &Section) -> std::fmt::Result {
    let (name, seconds, connections) = (escape(&section.name), section.elapsed_seconds, section.connections);
    let (rate, pipeline) = (count(section.rate_reached), section.pipeline);
    write!(
        page,
        "<h2>{name}</h2>\n\
         <p>{rate} requests/s for {seconds:.1} s, {connections} connections, pipeline {pipeline}"
    )?;
    if let Some(ratio) = section.hit_ratio {
        write!(page, ", hit ratio {:.2} %", ratio * 100.0)?;
    }
    writeln!(page, "</p>")?;
    for (prefix, number) in &section.errors_by_prefix {
        writeln!(page, "<p class=\"missed\">{number} {} errors</p>", escape(prefix))?;
    }
    for example in section.verified.iter().flat_map(|verified| &verified.examples) {
        writeln!(page, "<p class=\"missed\">{}</p>", escape(example))?;
    }
    charts(section).iter().for_each(|chart| page.push_str(&chart.render()));
    table(page, section)
}

fn charts(section: &Section) -> Vec<Chart> {
    let line = |name: &str, of: fn(&Point) -> f64| Line {
        name: name.to_owned(),
        points: section.timeline.iter().map(|point| (point.at_seconds, of(point))).collect(),
    };
    let chart = |title: &str, lines, logarithmic, format_y| Chart {
        title: title.to_owned(),
        lines,
        x_labels: None,
        logarithmic,
        format_y,
    };
    let mut rates = vec![line("completed", Point::rate)];
    if section.timeline.iter().any(|point| point.asked > 0) {
        rates.push(line("target", |point| point.asked as f64));
    }
    let mut charts = vec![
        chart("Requests per second", rates, false, count),
        chart(
            "Latency over time",
            vec![
                line("p50", |point| point.p50_us),
                line("p99", |point| point.p99_us),
                line("max", |point| point.max_us),
            ],
            true,
            time,
        ),
    ];
    if section.errors > 0 {
        let errors = line("errors", |point| point.errors as f64);
        charts.push(chart("Errors", vec![errors], false, count));
    }
    let mut operations: Vec<(&&str, &OperationReport)> = section.operations.iter().collect();
    operations.sort_by_key(|(_, operation)| std::cmp::Reverse(operation.requests));
    let distribution = |(name, operation): (&&str, &OperationReport)| Line {
        name: (*name).to_owned(),
        points: (0_u32..).map(f64::from).zip(quantiles(&operation.latency_us)).collect(),
    };
    charts.push(Chart {
        title: "Latency by percentile".to_owned(),
        lines: operations.into_iter().take(LINES_MAX).map(distribution).collect(),
        x_labels: Some(&QUANTILES),
        logarithmic: true,
        format_y: time,
    });
    charts
}

const QUANTILES: [&str; 7] = ["p50", "p90", "p95", "p99", "p99.9", "p99.99", "max"];

const fn quantiles(latency: &Quantiles) -> [f64; 7] {
    let Quantiles { p50, p90, p95, p99, p99_9, p99_99, max, .. } = *latency;
    [p50, p90, p95, p99, p99_9, p99_99, max]
}

fn table(page: &mut String, section: &Section) -> std::fmt::Result {
    write!(page, "<table><tr><th>operation</th><th>requests</th><th>errors</th>")?;
    QUANTILES.iter().try_for_each(|name| write!(page, "<th>{name}</th>"))?;
    writeln!(page, "</tr>")?;
    let rows = section.operations.iter().map(|(name, of)| (*name, of.requests, of.errors, &of.latency_us));
    let total = ("total", section.requests, section.errors, &section.latency_us);
    for (name, requests, errors, latency) in rows.chain([total]) {
        let (requests, errors) = (HumanCount(requests), HumanCount(errors));
        write!(page, "<tr><td>{name}</td><td>{requests}</td><td>{errors}</td>")?;
        quantiles(latency).iter().try_for_each(|micros| write!(page, "<td>{}</td>", time(*micros)))?;
        writeln!(page, "</tr>")?;
    }
    writeln!(page, "</table>")
}

fn count(number: f64) -> String {
    if number >= 1e6 {
        format!("{:.4}M", number / 1e6).replace(".0000", "")
    } else if number.fract() == 0.0 || number >= 100.0 {
        format!("{number:.0}")
    } else {
        format!("{number:.1}")
    }
}

/// Formats microseconds in the most readable unit.
fn time(micros: f64) -> String {
    let (number, unit) = match micros {
        ..1e3 => (micros, "us"),
        ..1e6 => (micros / 1e3, "ms"),
        _ => (micros / 1e6, "s"),
    };
    let digits = if number >= 100.0 || (number.fract().abs() < 1e-9) { 0 } else { 2 };
    format!("{number:.digits$} {unit}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_formatted_compactly() {
        assert_eq!(
            [1.0, 12.345, 999.9, 1e3, 2.5e6].map(time),
            ["1 us", "12.35 us", "1000 us", "1 ms", "2.50 s"]
        );
        assert_eq!([0.0, 0.5, 1234.5, 2e6].map(count), ["0", "0.5", "1234", "2M"]);
    }
}
