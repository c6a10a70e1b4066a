//! Shows a phase's progress and its recent rate, latency and errors on the terminal.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use indicatif::{HumanCount, ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::plan::{Phase, Stop};
use crate::timeline::Point;

/// The number of samples in a sparkline.
const SPARKLINE_WIDTH: usize = 40;

/// The live display. Hidden unless standard error is a terminal.
#[derive(Debug, Clone)]
pub struct Progress {
    enabled: bool,
    quiet: bool,
    bar: ProgressBar,
    began: Instant,
    stop: Stop,
    done: u64,
    errors: u64,
    recent: Vec<Point>,
}

impl Progress {
    pub fn new(quiet: bool) -> Self {
        Self {
            enabled: !quiet && std::io::stderr().is_terminal(),
            quiet,
            bar: ProgressBar::hidden(),
            began: Instant::now(),
            stop: Stop::Never,
            done: 0,
            errors: 0,
            recent: Vec::new(),
        }
    }

    /// Prints a notice on its own line, unless `quiet` is set.
    pub fn note(&self, text: &str) {
        if !self.quiet {
            self.bar.suspend(|| eprintln!("loadgen: {text}"));
        }
    }

    pub fn start_preload(&mut self, name: &str, keys: u64) {
        self.bar = self.new_bar(Some(keys), "{msg:16} [{bar:30}] {human_pos}/{human_len} keys");
        self.bar.set_message(format!("{name}: preload"));
    }

    /// Advances the preload bar.
    pub fn advance(&self, keys: u64) {
        self.bar.inc(keys);
    }

    /// Shows the bar of a phase whose measurement starts at `measured_from`.
    pub fn start_phase(&mut self, phase: &Phase, measured_from: Instant) {
        let length = match phase.stop {
            Stop::After(time) => Some(millis(time)),
            Stop::Requests(requests) => Some(requests),
            Stop::Never => None,
        };
        let template = if length.is_some() {
            "{prefix:16} [{bar:30}] {percent:>3}%  {elapsed}\n{msg}"
        } else {
            "{prefix:16} {spinner} {elapsed}\n{msg}"
        };
        self.bar = self.new_bar(length, template);
        self.bar.set_prefix(phase.name.clone());
        (self.stop, self.began, self.done, self.errors) = (phase.stop, measured_from, 0, 0);
        self.recent.clear();
    }

    pub fn tick(&mut self, point: Point, in_flight: i64) {
        self.done += point.requests;
        self.errors += point.errors;
        match self.stop {
            Stop::After(_) => self.bar.set_position(millis(self.began.elapsed())),
            Stop::Requests(_) => self.bar.set_position(self.done),
            Stop::Never => self.bar.tick(),
        }
        if self.recent.len() == SPARKLINE_WIDTH {
            self.recent.remove(0);
        }
        self.recent.push(point);
        self.bar.set_message(view(&self.recent, in_flight, self.errors));
    }

    pub fn end_phase(&mut self) {
        self.bar.finish_and_clear();
    }

    fn new_bar(&self, length: Option<u64>, template: &str) -> ProgressBar {
        if !self.enabled {
            return ProgressBar::hidden();
        }
        let bar = ProgressBar::with_draw_target(length, ProgressDrawTarget::stderr());
        bar.set_style(ProgressStyle::with_template(template).expect("the templates are constants"));
        bar
    }
}

/// Renders the lines below the bar.
fn view(recent: &[Point], in_flight: i64, errors: u64) -> String {
    let Some(last) = recent.last() else { return String::new() };
    let target = if last.asked > 0 { format!(" (target {})", last.asked) } else { String::new() };
    format!(
        "  rate    {}  {:.0}/s{target}\n  p99     {}  {:.3} ms, p50 {:.3} ms, max {:.3} ms\n  errors  {}  {}, {in_flight} requests in flight",
        sparkline(recent, Point::rate),
        last.rate(),
        sparkline(recent, |point| point.p99_us),
        last.p99_us / 1e3,
        last.p50_us / 1e3,
        last.max_us / 1e3,
        sparkline(recent, |point| point.errors as f64),
        HumanCount(errors),
    )
}

/// Renders a sparkline, scaled from 0 to the largest value.
fn sparkline(recent: &[Point], of: impl Fn(&Point) -> f64) -> String {
    const LEVELS: [char; 9] =
        [' ', '\u{2581}', '\u{2582}', '\u{2583}', '\u{2584}', '\u{2585}', '\u{2586}', '\u{2587}', '\u{2588}'];
    let greatest = recent.iter().map(&of).fold(0.0, f64::max);
    let bar = |point: &Point| {
        if greatest <= 0.0 {
            return LEVELS[0];
        }
        let level = (of(point) / greatest * 8.0).ceil() as usize;
        LEVELS[level.min(8)]
    };
    let shown: String = recent.iter().map(bar).collect();
    format!("{shown:>SPARKLINE_WIDTH$}")
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_view_shows_the_latest_values_and_sparklines() {
        let point = |requests, errors| Point {
            at_seconds: 1.0,
            seconds: 0.5,
            asked: 300,
            requests,
            errors,
            p50_us: 100.0,
            p99_us: 2000.0,
            max_us: 5000.0,
        };
        let shown = view(&[point(100, 0), point(50, 2)], 7, 2);
        let lines: Vec<&str> = shown.lines().collect();
        assert!(lines[0].ends_with("\u{2588}\u{2584}  100/s (target 300)"), "{shown}");
        assert!(lines[1].ends_with("2.000 ms, p50 0.100 ms, max 5.000 ms"), "{shown}");
        assert!(lines[2].ends_with(" \u{2588}  2, 7 requests in flight"), "{shown}");
    }
}
