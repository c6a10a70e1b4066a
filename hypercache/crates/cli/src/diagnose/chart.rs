//! Draws time series as inline SVG, with findings and changes marked.

use hypercache_config::human::{self, utc};
use hypercache_report_text::history::{History, Series, Unit};
use hypercache_report_text::timeline::Timeline;

use crate::json::printable;

/// The left edge of the plot, in an SVG image of 560 by 190 units.
const LEFT: f64 = 62.0;
/// The right edge of the plot.
const RIGHT: f64 = 548.0;
/// The top edge of the plot.
const TOP: f64 = 20.0;
/// The bottom edge of the plot.
const BOTTOM: f64 = 168.0;
/// The style sheet has this many line colors.
const LINES_MAX: usize = 8;
/// Only this many of the newest findings or changes are marked, because more marks would hide the lines.
const MARKS_MAX: usize = 60;
const TICKS_MAX: u64 = 6;

pub(super) fn escape(text: &str) -> String {
    printable(text)
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
        .replace('\'', "&#39;")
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

/// The top of the value axis: the lowest round number that is at least `peak` and whose half is round too.
fn ceiling(peak: f64, unit: Unit) -> f64 {
    if peak <= 0.0 {
        return 1.0;
    }
    let base = if unit == Unit::Bytes { 1024_f64.powf(peak.log(1024.0).floor().max(0.0)) } else { 1.0 };
    let power = 10_f64.powf((peak / base).log10().floor()) * base;
    [1.0, 2.0, 3.0, 4.0, 6.0, 8.0]
        .map(|it| it * power)
        .into_iter()
        .find(|it| *it >= peak)
        .unwrap_or(10.0 * power)
}

/// What all charts of a report have in common.
pub(super) struct Charts<'a> {
    history: &'a History,
    from: u64,
    to: u64,
    /// The time axis, the findings and the changes.
    background: String,
}

impl<'a> Charts<'a> {
    pub(super) fn new(history: &'a History, timeline: &Timeline) -> Self {
        let from = history.from;
        let to = history.to.max(timeline.to).max(from + 1);
        let mut charts = Self { history, from, to, background: String::new() };
        charts.background = charts.axis() + &charts.marks(timeline);
        charts
    }

    fn x(&self, time: u64) -> f64 {
        LEFT + (RIGHT - LEFT) * (time.clamp(self.from, self.to) - self.from) as f64
            / (self.to - self.from) as f64
    }

    fn axis(&self) -> String {
        let steps = [5, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 14_400, 21_600, 43_200, 86_400];
        let fits = |step: &u64| (self.to - self.from) / step < TICKS_MAX;
        let step = steps.map(|seconds| seconds * 1000).into_iter().find(fits).unwrap_or(2 * 86_400_000);
        let part = match step {
            ..60_000 => 11..19,
            60_000..21_600_000 => 11..16,
            _ => 5..16,
        };
        let ticks = (self.from.div_ceil(step)..=self.to / step).take(2 * TICKS_MAX as usize).map(|tick| {
            let (x, label) = (self.x(tick * step), &utc(tick * step)[part.clone()]);
            format!(r#"<path class="grid" d="M{x:.1} {TOP}V{BOTTOM}"/><text x="{x:.1}" y="184" text-anchor="middle">{label}</text>"#)
        });
        ticks.collect()
    }

    /// Draws each finding as a numbered band, and each change as a dashed line.
    fn marks(&self, timeline: &Timeline) -> String {
        let (findings, mut marks, mut label_x) = (&timeline.findings, String::new(), 0_f64);
        for (at, finding) in findings.iter().enumerate().skip(findings.len().saturating_sub(MARKS_MAX)) {
            let (x, number) = (self.x(finding.started), at + 1);
            let width = (self.x(finding.ended.unwrap_or(self.to)) - x).max(2.0);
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

    /// Draws a series as a step line. A missing value leaves a gap.
    fn path(&self, values: &[Option<f64>], top: f64) -> String {
        let (step, mut path, mut is_drawing) = (self.history.step_seconds * 1000, String::new(), false);
        for (time, value) in self.history.times.iter().copied().zip(values) {
            if let Some(value) = value {
                let y = BOTTOM - (BOTTOM - TOP) * value / top;
                let start = if is_drawing { "V".to_owned() } else { format!("M{:.1} ", self.x(time)) };
                path += &format!("{start}{y:.1}H{:.1}", self.x(time + step));
            }
            is_drawing = value.is_some();
        }
        path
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
        let top = ceiling(drawn.map(|(_, peak)| *peak).fold(0.0, f64::max), unit);
        let (mut svg, mut legend) = (self.background.clone(), String::new());
        for share in [0.0, 0.5, 1.0] {
            let (y, label) = (BOTTOM - (BOTTOM - TOP) * share, amount(top * share, unit));
            svg += &format!(
                r#"<path class="grid" d="M{LEFT} {y}H{RIGHT}"/><text x="56" y="{}" text-anchor="end">{label}</text>"#,
                y + 4.0
            );
        }
        for (at, (series, peak)) in lines.iter().enumerate() {
            let mut note = format!("peak {}", amount(*peak, unit));
            if is_drawn(series, *peak) {
                svg += &format!(r#"<path class="line c{at}" d="{}"/>"#, self.path(&series.values, top));
            } else {
                note += ", not drawn";
            }
            legend +=
                &format!(r#"<li><i class="c{at}"></i>{} <small>{note}</small></li>"#, escape(&label(series)));
        }
        format!(
            r#"<figure><figcaption>{title}</figcaption><svg viewBox="0 0 560 190" role="img" aria-label="{title}">{svg}</svg><ul>{legend}</ul></figure>"#
        )
    }
}

fn label(series: &Series) -> String {
    match (&series.subject, series.store.as_deref()) {
        (None, _) => series.name.replace('_', " "),
        (Some(subject), None | Some("default")) => subject.clone(),
        (Some(subject), Some(store)) => format!("{subject} (store {store})"),
    }
}
