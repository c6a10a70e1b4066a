//! Measures how long the I/O threads run and wait, and how idle their CPUs are.

use std::time::Instant;

use hypercache_system::os;
use hypercache_system::os::{SchedulerStats, ThreadId};

/// Threads that need less than this share of a CPU cause no contention, so the system's long per-CPU statistics are not
/// read.
const BUSY: f64 = 0.3;

/// Averages since the last sample, in CPUs.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Usage {
    /// The threads' run time.
    pub running: f64,
    /// The time for which they were runnable but not running.
    pub waiting: f64,
    /// The idle time of the CPUs that they may run on. None under light load, or if the system does not report it.
    pub idle: Option<f64>,
    /// The highest run time of one thread.
    pub most_running: f64,
    /// The lowest run time plus wait time of one thread.
    pub least_wanted: f64,
}

impl Usage {
    /// Whether it matters where the threads run.
    pub(super) fn is_busy(&self) -> bool {
        self.running + self.waiting >= BUSY
    }
}

/// Computes `Usage` from consecutive samples.
pub(super) struct Meter {
    /// Each thread's cumulative run and wait time at the last sample, in seconds.
    threads: Vec<(SchedulerStats, (f64, f64))>,
    sampled_at: Instant,
    idle_seconds: Option<f64>,
}

impl Meter {
    /// Returns none if the system has no scheduler statistics.
    pub(super) fn open(threads: &[ThreadId]) -> Option<Self> {
        let open = |thread: &ThreadId| {
            let stats = SchedulerStats::open(*thread)?;
            stats.seconds().map(|seconds| (stats, seconds))
        };
        let threads = threads.iter().map(open).collect::<Option<_>>()?;
        Some(Self { threads, sampled_at: Instant::now(), idle_seconds: None })
    }

    pub(super) fn read(&mut self) -> Usage {
        let seconds = std::mem::replace(&mut self.sampled_at, Instant::now()).elapsed().as_secs_f64();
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
