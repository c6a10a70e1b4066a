//! What Linux's scheduler tells of the I/O threads and their processors (`Documentation/scheduler/sched-stats.rst`, `proc_stat(5)`).

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::Instant;

use rustix::process::Pid;
use rustix::thread::CpuSet;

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
    threads: Vec<(File, (f64, f64))>,
    looked: Instant,
    idle_seconds: Option<f64>,
}

impl Meter {
    /// For these threads of the process; none where the system keeps no such figures.
    pub(super) fn open(threads: &[Pid]) -> Option<Self> {
        let open = |thread: &Pid| {
            let file = File::open(format!("/proc/self/task/{thread}/schedstat")).ok()?;
            thread_seconds(&file).map(|seconds| (file, seconds))
        };
        let threads = threads.iter().map(open).collect::<Option<_>>()?;
        Some(Self { threads, looked: Instant::now(), idle_seconds: None })
    }

    /// Takes a look.
    pub(super) fn read(&mut self) -> Usage {
        let seconds = std::mem::replace(&mut self.looked, Instant::now()).elapsed().as_secs_f64();
        let rate = |(now, before): (f64, f64)| (now - before).max(0.0) / seconds;
        let mut usage = Usage { least_wanted: 1.0, ..Usage::default() };
        for (file, before) in &mut self.threads {
            let now = thread_seconds(file).unwrap_or(*before);
            let (running, waiting) = (rate((now.0, before.0)), rate((now.1, before.1)));
            *before = now;
            usage.running += running;
            usage.waiting += waiting;
            usage.most_running = usage.most_running.max(running);
            usage.least_wanted = usage.least_wanted.min(running + waiting);
        }
        let before = self.idle_seconds.take();
        if usage.is_busy()
            && let Ok(allowed) = rustix::thread::sched_getaffinity(None)
            && let Ok(page) = std::fs::read_to_string("/proc/stat")
        {
            let ticks = idle_ticks(&page, &allowed);
            self.idle_seconds =
                ticks.map(|ticks| ticks as f64 / rustix::param::clock_ticks_per_second() as f64);
        }
        Usage { idle: self.idle_seconds.zip(before).map(rate), ..usage }
    }
}

/// For how long a thread has run, and has waited to.
fn thread_seconds(schedstat: &File) -> Option<(f64, f64)> {
    let mut line = [0; 64];
    let read = schedstat.read_at(&mut line, 0).ok()?;
    let mut fields = str::from_utf8(&line[..read]).ok()?.split(' ');
    let mut seconds = || Some(fields.next()?.parse::<f64>().ok()? / 1e9);
    seconds().zip(seconds())
}

/// For how long these processors have had nothing to do, waits for disks included; none if the page has none of them.
fn idle_ticks(page: &str, allowed: &CpuSet) -> Option<u64> {
    let of_line = |line: &str| {
        let mut fields = line.strip_prefix("cpu")?.split(' ');
        fields.next()?.parse().ok().filter(|&number| number < CpuSet::MAX_CPU && allowed.is_set(number))?;
        fields.skip(3).take(2).map(|ticks| ticks.parse::<u64>().ok()).sum::<Option<u64>>()
    };
    page.lines().filter_map(of_line).reduce(u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_processors_that_may_be_used_count() {
        let page = "cpu  1 1 1 700 7 0\ncpu0 1 1 1 100 1 9\ncpu1 1 1 1 200 2 9\ncpu2 1 1 1 400 4 9\ncpu99999 1 1 1 1 1\nintr 1 2";
        let mut allowed = CpuSet::new();
        assert_eq!(idle_ticks(page, &allowed), None);
        allowed.set(1);
        allowed.set(2);
        assert_eq!(idle_ticks(page, &allowed), Some(606));
    }
}
