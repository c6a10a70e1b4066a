//! Shows the progress of an import or a restore on standard error: a bar on a terminal, occasional lines elsewhere.

use std::cell::RefCell;
use std::io::IsTerminal as _;
use std::time::Duration;
use std::time::Instant;

use indicatif::HumanBytes;
use indicatif::ProgressBar;
use indicatif::ProgressStyle;

const BAR: &str = "{msg:9} [{bar:30}] {percent:>3}%  {bytes}/{total_bytes}, {eta} left";
const SPINNER: &str = "{msg:9} {spinner} {elapsed}";
/// Progress of less than this is not shown.
const STEP_BYTES: u64 = 64 << 10;
/// Without a terminal, there is a line for each tenth of the work, but not for less than `LINE_BYTES_MIN`, and a line at
/// least every `LINE_INTERVAL`.
const LINE_BYTES_MIN: u64 = 1 << 20;
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// The display. Dropping it clears the bar.
#[derive(Default)]
pub struct ProgressDisplay(RefCell<Option<Phase>>);

struct Phase {
    name: &'static str,
    /// None without a terminal.
    bar: Option<ProgressBar>,
    shown_bytes: u64,
    line_bytes: u64,
    line_time: Instant,
}

impl ProgressDisplay {
    /// Shows that `done` of the `total` bytes of a phase are finished. A total of 0 is unknown.
    pub fn show(&self, name: &'static str, done: u64, total: u64) {
        let mut current = self.0.borrow_mut();
        let previous = current.take_if(|phase| phase.name != name);
        // A phase without a total is announced only if the previous one was long enough for a line.
        if previous.is_some_and(|phase| phase.line_bytes > 0) && total == 0 {
            eprintln!("{name}");
        }
        current.get_or_insert_with(|| Phase::new(name, total)).advance(done, total);
    }

    /// Removes the bar, so that other output can follow.
    pub fn clear(&self) {
        self.0.take();
    }
}

impl Phase {
    fn new(name: &'static str, total: u64) -> Self {
        let bar = std::io::stderr().is_terminal().then(|| {
            let style = ProgressStyle::with_template(if total == 0 { SPINNER } else { BAR });
            let style = style.expect("the templates are valid").progress_chars("=> ");
            let bar = ProgressBar::new(total).with_style(style).with_message(name);
            bar.enable_steady_tick(Duration::from_millis(200));
            bar
        });
        Self { name, bar, shown_bytes: 0, line_bytes: 0, line_time: Instant::now() }
    }

    fn advance(&mut self, done: u64, total: u64) {
        if done <= self.shown_bytes || (done < self.shown_bytes + STEP_BYTES && done < total) {
            return;
        }
        self.shown_bytes = done;
        if let Some(bar) = &self.bar {
            return bar.set_position(done);
        }
        let is_due = done - self.line_bytes >= (total / 10).max(LINE_BYTES_MIN)
            || (done == total && self.line_bytes > 0)
            || self.line_time.elapsed() >= LINE_INTERVAL;
        if is_due {
            (self.line_bytes, self.line_time) = (done, Instant::now());
            eprintln!("{}: {}% of {}", self.name, done * 100 / total.max(done), HumanBytes(total));
        }
    }
}

impl Drop for Phase {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
