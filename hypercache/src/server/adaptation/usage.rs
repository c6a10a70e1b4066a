//! Measures how long the I/O threads run and wait, and how idle their CPUs are.

use std::time::Instant;

use crate::os;
use crate::os::SchedulerStats;
use crate::os::ThreadId;

/// Threads that want less of a processor than this are in nobody's way, and the long page about all processors is not read for them.
const BUSY: f64 = 0.3;

/// Averages since the last look, in processors.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Usage {
    /// What the threads had.
    pub running: f64,
    /// What they were ready for and did not get.
    pub waiting: f64,
    /// What nobody used of the processors that they may run on; none where they have little to do, or the system does not tell.
    pub idle: Option<f64>,
    /// The most that one of them had.
    pub most_running: f64,
    /// The least that one of them was ready for, whether it got it or not.
    pub least_wanted: f64,
}

impl Usage {
    /// Whether it matters where the threads run.
    pub(super) fn is_busy(&self) -> bool {
        self.running + self.waiting >= BUSY
    }
}

/// Remembers the last look.
pub(super) struct Meter {
    /// With the seconds for which each had run and waited.
    threads: Vec<(SchedulerStats, (f64, f64))>,
    looked: Instant,
    idle_seconds: Option<f64>,
}

impl Meter {
    /// For these threads of the process; none where the system keeps no such figures.
    pub(super) fn open(threads: &[ThreadId]) -> Option<Self> {
        let open = |thread: &ThreadId| {
            let stats = SchedulerStats::open(*thread)?;
            stats.seconds().map(|seconds| (stats, seconds))
        };
        let threads = threads.iter().map(open).collect::<Option<_>>()?;
        Some(Self { threads, looked: Instant::now(), idle_seconds: None })
    }

    /// Takes a look.
    pub(super) fn read(&mut self) -> Usage {
        let seconds = std::mem::replace(&mut self.looked, Instant::now()).elapsed().as_secs_f64();
        let rate = |(now, before): (f64, f64)| (now - before).max(0.0) / seconds;
        let mut usage = Usage { least_wanted: 1.0, ..Usage::default() };
        for (stats, before) in &mut self.threads {
            let now = stats.seconds().unwrap_or(*before);
            let (running, waiting) = (rate((now.0, before.0)), rate((now.1, before.1)));
            *before = now;
            usage.running += running;
            usage.waiting += waiting;
            usage.most_running = usage.most_running.max(running);
            usage.least_wanted = usage.least_wanted.min(running + waiting);
        }
        let before = self.idle_seconds.take();
        if usage.is_busy() {
            self.idle_seconds = os::idle_cpu_seconds();
        }
        Usage { idle: self.idle_seconds.zip(before).map(rate), ..usage }
    }
}
