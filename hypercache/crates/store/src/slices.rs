//! Throttles background work into short slices, so that clients get the CPU and the locks in between.

use std::sync::LazyLock;
use std::thread;
use std::time::{Duration, Instant};

use hypercache_system::background::Yielder;
use rustix::time::{ClockId, clock_gettime};

/// The length of a slice. An I/O thread that wakes on the same core may have to wait this long, whatever the priority
/// of the background thread.
pub const SLICE: Duration = Duration::from_micros(50);

/// How often the CPU use of other threads is measured.
const WINDOW: Duration = Duration::from_millis(10);

/// Caps the pause for disk time, so that work on a slow disk still progresses.
const DISK_REST_MAX: Duration = Duration::from_millis(20);

/// Pauses shrink to a half after this long, to a third after twice as long, and so on, so that the work finishes.
const SPEEDUP_INTERVAL: Duration = Duration::from_secs(60);

/// Work does not pause during this initial period.
const SHORT: Duration = Duration::from_millis(1);

/// Multiples of the usual pause, for `Slices::by_spare_cpu`.
const SPARE_REST_FACTOR: f64 = 3.0 / 9.0;
const SCARCE_REST_FACTOR: f64 = 39.0 / 9.0;

static CORES: LazyLock<f64> = LazyLock::new(|| thread::available_parallelism().map_or(1, usize::from) as f64);

/// The pause that limits the work to a tenth of a CPU and a twentieth of the disk's time. `since` is the time since the
/// work began. Disk time counts because it uses CPU on a virtual machine.
fn rest_after(worked: Duration, waited: Duration, since: Duration) -> Duration {
    if since < SHORT {
        return Duration::ZERO;
    }
    let parts = 1 + u32::try_from(since.as_secs() / SPEEDUP_INTERVAL.as_secs()).unwrap_or(u32::MAX - 1);
    (worked * 9 + (waited * 20).min(DISK_REST_MAX)) / parts
}

/// Throttles a thread while the process's other threads are busy.
#[derive(Debug)]
pub struct Slices {
    began: Instant,
    /// This thread's CPU time at its last pause.
    rested: Duration,
    window: Window,
    others_busy: bool,
    /// Scales the pauses; see `by_spare_cpu`.
    rest_factor: Option<f64>,
    /// Tracks the work since the last pause.
    yielder: Yielder,
}

/// The wall clock, and the CPU time of this thread and of the process.
#[derive(Debug, Clone, Copy)]
struct Window {
    began: Instant,
    own: Duration,
    process: Duration,
}

impl Window {
    fn now(own: Duration) -> Self {
        Self { began: Instant::now(), own, process: used(ClockId::ProcessCPUTime) }
    }

    /// The cores that other threads have used since `self`.
    fn others(&self, now: &Self) -> f64 {
        let own = now.own.saturating_sub(self.own);
        let others = now.process.saturating_sub(self.process).saturating_sub(own);
        others.div_duration_f64(now.began.duration_since(self.began))
    }

    /// Whether other threads have worked for more than a twentieth of the time since `self`.
    fn others_busy(&self, now: &Self) -> bool {
        self.others(now) > 0.05
    }
}

/// The CPU time that this thread has used.
pub fn thread_time() -> Duration {
    used(ClockId::ThreadCPUTime)
}

fn used(clock: ClockId) -> Duration {
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

impl Slices {
    /// Call this on the thread that does the work.
    pub fn begin() -> Self {
        let rested = thread_time();
        let (window, yielder) = (Window::now(rested), Yielder::begin());
        Self { began: Instant::now(), rested, window, others_busy: true, rest_factor: None, yielder }
    }

    /// For work that never ends. It may use a quarter of a core while the other threads use less than a quarter of
    /// all cores, and otherwise a fortieth.
    #[must_use]
    pub fn by_spare_cpu(self) -> Self {
        Self { rest_factor: Some(SCARCE_REST_FACTOR), ..self }
    }

    /// Call this between steps of a few microseconds. Pauses if a slice has ended and other threads are busy, and
    /// returns whether they are. `waited` is this thread's disk time since the last call.
    pub fn step(&mut self, waited: Duration) -> bool {
        let own = thread_time();
        let worked = own.saturating_sub(self.rested);
        if worked + waited < SLICE {
            return self.others_busy;
        }
        if self.window.began.elapsed() >= WINDOW {
            let now = Window::now(own);
            self.others_busy = self.window.others_busy(&now);
            if let Some(factor) = &mut self.rest_factor {
                *factor = if self.window.others(&now) * 4.0 < *CORES {
                    SPARE_REST_FACTOR
                } else {
                    SCARCE_REST_FACTOR
                };
            }
            self.window = now;
        }
        if self.others_busy {
            thread::sleep(
                rest_after(worked, waited, self.began.elapsed()).mul_f64(self.rest_factor.unwrap_or(1.0)),
            );
            self.yielder = Yielder::begin();
        } else {
            // Too few clients to count as load should not wait for a kernel time slice either.
            self.yielder.step();
        }
        self.rested = own;
        self.others_busy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_work_pauses_less() {
        let rest = |worked, waited, since| {
            let [worked, waited] = [worked, waited].map(Duration::from_micros);
            rest_after(worked, waited, Duration::from_secs(since)).as_micros()
        };
        assert_eq!(rest_after(SLICE, SLICE, SHORT / 2), Duration::ZERO);
        assert_eq!([rest(50, 0, 1), rest(0, 200, 59), rest(100, 15_000, 59)], [450, 4000, 20_900]);
        assert_eq!([rest(50, 0, 60), rest(100, 15_000, 200)], [225, 5225]);
        assert_eq!(rest(50, 1000, u64::MAX), 0);
    }

    #[test]
    fn the_load_of_other_threads_excludes_this_thread() {
        let at = |millis, own, process| Window {
            began: Instant::now() + Duration::from_millis(millis),
            own: Duration::from_millis(own),
            process: Duration::from_millis(process),
        };
        let before = at(0, 5, 50);
        assert!(!before.others_busy(&at(100, 95, 144)));
        assert!(before.others_busy(&at(100, 30, 85)));
    }
}
