//! Draws time series, with findings and changes marked.

use hypercache_base::chart::{Axis, BOTTOM, LINES_MAX, Line, TOP};
use hypercache_base::human::utc;
use hypercache_base::{chart, human};
use hypercache_diagnosis_reports::history::{History, Series, Unit};
use hypercache_diagnosis_reports::timeline::Timeline;

use crate::json::printable;

/// Only this many of the newest findings or changes are marked, because more marks would hide the lines.
const MARKS_MAX: usize = 60;
const TICKS_MAX: u64 = 6;

pub(super) fn escape(text: &str) -> String {
    chart::escape(&printable(text))
}

fn amount(value: f64, unit: Unit) -> String {
    match unit {
        _ if value == 0.0 => "0".to_owned(),
        Unit::Bytes => human::bytes(value),
        Unit::Seconds => human::duration(value),
        Unit::Cores => format!("{} %", human::count(value * 100.0)),
        _ => human::count(value),
    }
}

/// What all charts of a report have in common.
pub(super) struct Charts<'a> {
    history: &'a History,
    time: Axis,
    /// The findings and the changes.
    marks: String,
}

fn time_axis(from: u64, to: u64) -> Axis {
    let steps = [5, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 14_400, 21_600, 43_200, 86_400];
    let fits = |step: &u64| (to - from) / step < TICKS_MAX;
    let step = steps.map(|seconds| seconds * 1000).into_iter().find(fits).unwrap_or(2 * 86_400_000);
    let part = match step {
        ..60_000 => 11..19,
        60_000..21_600_000 => 11..16,
        _ => 5..16,
    };
    let ticks = (from.div_ceil(step)..=to / step).take(2 * TICKS_MAX as usize);
    let ticks = ticks.map(|tick| ((tick * step) as f64, utc(tick * step)[part.clone()].to_owned()));
    Axis { from: from as f64, to: to as f64, is_logarithmic: false, ticks: ticks.collect() }
}

impl<'a> Charts<'a> {
    pub(super) fn new(history: &'a History, timeline: &Timeline) -> Self {
        let to = history.to.max(timeline.to).max(history.from + 1);
        let mut charts = Self { history, time: time_axis(history.from, to), marks: String::new() };
        charts.marks = charts.marks(timeline);
        charts
    }

    fn x(&self, time: u64) -> f64 {
        self.time.x(time as f64)
    }

    /// Draws each finding as a numbered band, and each change as a dashed line.
    fn marks(&self, timeline: &Timeline) -> String {
        let (findings, mut marks, mut label_x) = (&timeline.findings, String::new(), 0_f64);
        for (at, finding) in findings.iter().enumerate().skip(findings.len().saturating_sub(MARKS_MAX)) {
            let (x, number) = (self.x(finding.started), at + 1);
            let width = (self.x(finding.ended.unwrap_or(u64::MAX)) - x).max(2.0);
            let (class, title) = (finding.problem.severity.word(), escape(&finding.problem.title()));
            label_x = label_x.max(x);
            marks += &format!(
                r##"<a href="#finding-{number}" class="{class}"><title>{title}</title><rect x="{x:.1}" y="{TOP}" width="{width:.1}" height="{}"/><text x="{label_x:.1}" y="14">{number}</text></a>"##,
                BOTTOM - TOP
            );
            label_x += 4.0 + 7.0 * number.to_string().len() as f64;
        }
        for it in timeline.changes.iter().rev().take(MARKS_MAX) {
            let (x, title) = (self.x(it.time), escape(&it.describe()));
            marks +=
                &format!(r#"<path class="change" d="M{x:.1} {TOP}V{BOTTOM}"><title>{title}</title></path>"#);
        }
        marks
    }

    /// The points of a step line. A missing value leaves a gap.
    fn steps(&self, values: &[Option<f64>]) -> Vec<Option<(f64, f64)>> {
        let step = self.history.step_seconds * 1000;
        let ends =
            |(time, value): (&u64, &Option<f64>)| [*time, time + step].map(|at| Some((at as f64, (*value)?)));
        self.history.times.iter().zip(values).flat_map(ends).collect()
    }

    /// A chart of the series with these names. It is empty if they have no values.
    pub(super) fn figure(&self, title: &str, names: &[&str]) -> String {
        let peak = |series: &Series| series.values.iter().flatten().copied().reduce(f64::max);
        let all = self.history.series.iter().filter(|it| names.contains(&it.name.as_str()));
        let lines: Vec<_> = all.filter_map(|series| Some((series, peak(series)?))).take(LINES_MAX).collect();
        let Some((first, first_peak)) = lines.first() else { return String::new() };
        // A distant limit would flatten the usage, so it appears only in the legend.
        let is_drawn = |series: &Series, peak: f64| {
            !["memory_limit", "disk_free"].contains(&series.name.as_str()) || peak <= 5.0 * first_peak
        };
        let (unit, drawn) = (first.unit, lines.iter().filter(|(series, peak)| is_drawn(series, *peak)));
        let top = drawn.map(|(_, peak)| *peak).fold(0.0, f64::max);
        let base = if unit == Unit::Bytes { 1024_f64.powf(top.log(1024.0).floor().max(0.0)) } else { 1.0 };
        let values = Axis::up_to(top, base, &|value| amount(value, unit));
        let line = |&(series, peak): &(&Series, f64)| {
            let name = printable(&label(series));
            let note = format!("peak {}", amount(peak, unit));
            if is_drawn(series, peak) {
                Line { name, note, points: self.steps(&series.values) }
            } else {
                Line { name, note: note + ", not drawn", points: Vec::new() }
            }
        };
        chart::figure(title, &self.time, &values, &Vec::from_iter(lines.iter().map(line)), &self.marks)
    }
}

fn label(series: &Series) -> String {
    match (&series.subject, series.store.as_deref()) {
        (None, _) => series.name.replace('_', " "),
        (Some(subject), None | Some("default")) => subject.clone(),
        (Some(subject), Some(store)) => format!("{subject} (store {store})"),
    }
}
