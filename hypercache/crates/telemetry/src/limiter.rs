//! Rate-limits repeated log lines. Lines beyond the limit are counted, and summarized in one line when the window ends.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::line::Stream;

const WINDOW: Duration = Duration::from_secs(10);
/// The warnings or errors of one kind that are logged per window.
const NODE_MAX: u64 = 20;
/// The same for the audit stream.
const AUDIT_MAX: u64 = 1000;

/// The current window of each kind of line.
#[derive(Debug, Default)]
pub(super) struct Limiter {
    windows: Mutex<HashMap<&'static str, Window>>,
}

#[derive(Debug)]
struct Window {
    began: Instant,
    lines: u64,
    suppressed: u64,
}

impl Limiter {
    /// Whether one more line of this kind may be written now.
    pub(super) fn allow(&self, kind: &'static str, stream: Stream, now: Instant) -> bool {
        let max = if stream == Stream::Audit { AUDIT_MAX } else { NODE_MAX };
        let mut windows = self.windows.lock();
        let window = windows.entry(kind).or_insert_with(|| Window { began: now, lines: 0, suppressed: 0 });
        if window.suppressed == 0 && now.duration_since(window.began) >= WINDOW {
            *window = Window { began: now, lines: 0, suppressed: 0 };
        }
        window.lines += 1;
        let allowed = window.lines <= max;
        window.suppressed += u64::from(!allowed);
        allowed
    }

    /// Removes the windows that have ended, or all of them with `all`. Returns their suppressed counts by kind.
    pub(super) fn ended(&self, now: Instant, all: bool) -> Vec<(&'static str, u64)> {
        let mut windows = self.windows.lock();
        let ended = windows.extract_if(|_, window| all || now.duration_since(window.began) >= WINDOW);
        ended.map(|(kind, window)| (kind, window.suppressed)).filter(|(_, lines)| *lines > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suppressed_lines_are_counted_and_reported_once() {
        let (limiter, start) = (Limiter::default(), Instant::now());
        let written = (0..100).filter(|_| limiter.allow("a.b", Stream::Node, start)).count();
        assert_eq!(written as u64, NODE_MAX);
        assert!(limiter.allow("c.d", Stream::Node, start), "other kinds are unaffected");
        assert!(limiter.ended(start + WINDOW / 2, false).is_empty());
        assert_eq!(limiter.ended(start + WINDOW, false), [("a.b", 100 - NODE_MAX)]);
        assert!(limiter.ended(start + WINDOW, true).is_empty());
        assert!(limiter.allow("a.b", Stream::Node, start + WINDOW));
    }

    #[test]
    fn the_limit_resets_after_a_window() {
        let (limiter, start) = (Limiter::default(), Instant::now());
        (0..NODE_MAX).for_each(|_| assert!(limiter.allow("a.b", Stream::Node, start)));
        assert!(limiter.allow("a.b", Stream::Node, start + WINDOW));
    }

    #[test]
    fn the_audit_stream_has_a_higher_limit() {
        let (limiter, start) = (Limiter::default(), Instant::now());
        let written = (0..5000).filter(|_| limiter.allow("a.b", Stream::Audit, start)).count();
        assert_eq!(written as u64, AUDIT_MAX);
    }
}
