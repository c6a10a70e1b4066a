//! Renders the report as a self-contained HTML page with charts and no scripts.

use std::fmt::Write;

use hypercache_base::chart::{Axis, STYLE as CHART_STYLE, escape};
use indicatif::HumanCount;

use crate::chart::Chart;
use crate::report::{Quantiles, Report, Section};
use crate::timeline::Point;

const STYLE: &str = "\
:root { color-scheme: light dark; --ink: #1c1e21; --paper: #fff; --dim: #59636e; --grid: #d7dade }
@media (prefers-color-scheme: dark) { :root { --ink: #e6e7e9; --paper: #16181b; --dim: #9198a1; --grid: #3a3e44 } }
body { font: 15px/1.5 system-ui, sans-serif; color: var(--ink); background: var(--paper); max-width: 72rem; margin: 2rem auto; padding: 0 1rem }
table { border-collapse: collapse; font-variant-numeric: tabular-nums; margin: 1rem 0; display: block; overflow-x: auto }
th, td { padding: .2rem .7rem; text-align: right; border-bottom: 1px solid var(--grid) } th:first-child, td:first-child { text-align: left }
.hit { fill: transparent } .hit:hover { fill: var(--grid); fill-opacity: .4 } .line { pointer-events: none }
.missed { color: #d55e00; font-weight: 600 }";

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
         <title>{title} at {targets}</title>\n<style>{CHART_STYLE}{STYLE}</style></head><body>\n<h1>{title}</h1>"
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
    writeln!(page, "<div class=\"charts\">{}{}</div>", over_time(section), by_percentile(section))?;
    table(page, section)
}

fn over_time(section: &Section) -> String {
    let line = |name, of: fn(&Point) -> f64| (name, section.timeline.iter().map(of).collect());
    let mut rates = vec![line("completed", Point::rate)];
    if section.timeline.iter().any(|point| point.asked > 0) {
        rates.push(line("target", |point| point.asked as f64));
    }
    let latencies =
        vec![line("p50", |it| it.p50_us), line("p99", |it| it.p99_us), line("max", |it| it.max_us)];
    let mut charts = vec![
        Chart { title: "Requests per second", lines: rates, logarithmic: false, format_y: count },
        Chart { title: "Latency over time", lines: latencies, logarithmic: true, format_y: time },
    ];
    if section.errors > 0 {
        let lines = vec![line("errors", |point| point.errors as f64)];
        charts.push(Chart { title: "Errors", lines, logarithmic: false, format_y: count });
    }
    let seconds = |at: f64| format!("{} s", count(at));
    let places = Vec::from_iter(section.timeline.iter().map(|it| (it.at_seconds, seconds(it.at_seconds))));
    let across = Axis::up_to(places.last().map_or(0.0, |(at, _)| *at), 1.0, &seconds);
    charts.iter().map(|chart| chart.render(&across, &places)).collect()
}

fn by_percentile(section: &Section) -> String {
    let mut operations = Vec::from_iter(&section.operations);
    operations.sort_by_key(|(_, operation)| std::cmp::Reverse(operation.requests));
    let lines = operations.into_iter().take(LINES_MAX).map(|(name, of)| (*name, of.latency_us.all().into()));
    let ticks = Vec::from_iter((0..).map(f64::from).zip(Quantiles::NAMES.map(str::to_owned)));
    let across = Axis { from: 0.0, to: (ticks.len() - 1) as f64, is_logarithmic: false, ticks };
    let chart =
        Chart { title: "Latency by percentile", lines: lines.collect(), logarithmic: true, format_y: time };
    chart.render(&across, &across.ticks)
}

fn table(page: &mut String, section: &Section) -> std::fmt::Result {
    write!(page, "<table><tr><th>operation</th><th>requests</th><th>errors</th>")?;
    Quantiles::NAMES.iter().try_for_each(|name| write!(page, "<th>{name}</th>"))?;
    writeln!(page, "</tr>")?;
    let rows = section.operations.iter().map(|(name, of)| (*name, of.requests, of.errors, &of.latency_us));
    let total = ("total", section.requests, section.errors, &section.latency_us);
    for (name, requests, errors, latency) in rows.chain([total]) {
        let (requests, errors) = (HumanCount(requests), HumanCount(errors));
        write!(page, "<tr><td>{name}</td><td>{requests}</td><td>{errors}</td>")?;
        latency.all().iter().try_for_each(|micros| write!(page, "<td>{}</td>", time(*micros)))?;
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
