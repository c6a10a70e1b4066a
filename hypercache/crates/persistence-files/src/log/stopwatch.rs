//! Lets other threads see how long a disk operation has been in progress.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use crate::log::tally::nanos;

const IDLE: u64 = u64::MAX;

/// Times one operation at a time.
#[derive(Debug)]
pub(super) struct Stopwatch {
    origin: Instant,
    /// Nanoseconds after `origin`, or `IDLE`.
    started: AtomicU64,
}

/// Stops the stopwatch when it is dropped.
pub(super) struct Running<'a>(&'a Stopwatch);

impl Default for Stopwatch {
    fn default() -> Self {
        Self { origin: Instant::now(), started: AtomicU64::new(IDLE) }
    }
}

impl Stopwatch {
    pub(super) fn start(&self, now: Instant) -> Running<'_> {
        self.started.store(nanos(now.saturating_duration_since(self.origin)), Relaxed);
        Running(self)
    }

    /// Zero while no operation is in progress.
    pub(super) fn elapsed(&self) -> Duration {
        let now = self.origin.elapsed();
        now.saturating_sub(Duration::from_nanos(self.started.load(Relaxed)))
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.started.store(IDLE, Relaxed);
    }
}
