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
}

/// Remembers the last look.
pub(super) struct Meter {
    threads: Vec<File>,
    looked: Instant,
    /// Sums so far, in seconds.
    totals: Usage,
}

impl Meter {
    /// For these threads of the process; none where the system keeps no such figures.
    pub(super) fn open(threads: &[Pid]) -> Option<Self> {
        let open = |thread: &Pid| File::open(format!("/proc/self/task/{thread}/schedstat")).ok();
        let threads = threads.iter().map(open).collect::<Option<_>>()?;
        Some(Self { threads, looked: Instant::now(), totals: Usage::default() })
    }

    /// Takes a look.
    pub(super) fn read(&mut self) -> Usage {
        let seconds = std::mem::replace(&mut self.looked, Instant::now()).elapsed().as_secs_f64();
        let (before, now) = (std::mem::take(&mut self.totals), &mut self.totals);
        for (running, waiting) in self.threads.iter().filter_map(thread_seconds) {
            now.running += running;
            now.waiting += waiting;
        }
        let rate = |(now, before): (f64, f64)| (now - before).max(0.0) / seconds;
        let (running, waiting) = (rate((now.running, before.running)), rate((now.waiting, before.waiting)));
        if running + waiting >= BUSY
            && let Ok(allowed) = rustix::thread::sched_getaffinity(None)
            && let Ok(page) = std::fs::read_to_string("/proc/stat")
        {
            let ticks = idle_ticks(&page, &allowed);
            now.idle = ticks.map(|ticks| ticks as f64 / rustix::param::clock_ticks_per_second() as f64);
        }
        Usage { running, waiting, idle: now.idle.zip(before.idle).map(rate) }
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
