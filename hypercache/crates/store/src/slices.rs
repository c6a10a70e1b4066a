//! Work that nobody waits for, in slices with rests between them: who serves clients has processors and locks in between.

use std::thread;
use std::time::Duration;
use std::time::Instant;

use hypercache_system::background::Courtesy;
use rustix::time::ClockId;
use rustix::time::clock_gettime;

/// A slice of work that nobody waits for. A thread that wakes up on the same processor to serve a client may have to wait for as long,
/// whatever the niceness of the one that works.
pub const SLICE: Duration = Duration::from_micros(50);

/// How often it is found out whether others work.
const WINDOW: Duration = Duration::from_millis(10);

/// The longest rest after what the disk has done: a slow one would otherwise hardly get on.
const DISK_REST_MAX: Duration = Duration::from_millis(20);

/// Work that has gone on for this long rests half as long, after twice the time a third, and so on: it has to end some time.
const PATIENCE: Duration = Duration::from_secs(60);

/// Work that is over before this needs no rests.
const SHORT: Duration = Duration::from_millis(1);

/// How long to rest after work on a processor, and after what a disk has done for it, `since` the work has begun: a tenth of the
/// processor's time is used and a twentieth of the disk's. Where the machine is virtual the disk takes processors as well.
fn rest_after(worked: Duration, waited: Duration, since: Duration) -> Duration {
    if since < SHORT {
        return Duration::ZERO;
    }
    let parts = 1 + u32::try_from(since.as_secs() / PATIENCE.as_secs()).unwrap_or(u32::MAX - 1);
    (worked * 9 + (waited * 20).min(DISK_REST_MAX)) / parts
}

/// Keeps a thread to a small part of the time while others of the process are at work.
#[derive(Debug)]
pub struct Slices {
    began: Instant,
    /// What this thread had used of processors when it last rested.
    rested: Duration,
    window: Window,
    others_work: bool,
    /// Of the work since the last rest.
    courtesy: Courtesy,
}

/// Time on the clock, and what this thread and the whole process have used of processors.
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

    /// Whether other threads have worked for more than a twentieth of the time since `self`.
    fn others_work(&self, now: &Self) -> bool {
        let own = now.own.saturating_sub(self.own);
        let others = now.process.saturating_sub(self.process).saturating_sub(own);
        others * 20 > now.began.duration_since(self.began)
    }
}

fn used(clock: ClockId) -> Duration {
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

impl Slices {
    /// For the thread that calls it, which begins to work.
    pub fn begin() -> Self {
        let rested = used(ClockId::ThreadCPUTime);
        let (window, courtesy) = (Window::now(rested), Courtesy::begin());
        Self { began: Instant::now(), rested, window, others_work: true, courtesy }
    }

    /// To be called between two steps of some microseconds: rests if a slice is over and others are at work. Whether they are.
    /// `waited`: how long the disk has worked for this thread since the last call, which others may want, too.
    pub fn step(&mut self, waited: Duration) -> bool {
        let own = used(ClockId::ThreadCPUTime);
        let worked = own.saturating_sub(self.rested);
        if worked + waited < SLICE {
            return self.others_work;
        }
        if self.window.began.elapsed() >= WINDOW {
            let now = Window::now(own);
            self.others_work = self.window.others_work(&now);
            self.window = now;
        }
        if self.others_work {
            thread::sleep(rest_after(worked, waited, self.began.elapsed()));
            self.courtesy = Courtesy::begin();
        } else {
            // Clients that are too few to count as work are not to wait for the end of a slice of the system's either.
            self.courtesy.step();
        }
        self.rested = own;
        self.others_work
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_takes_long_rests_less() {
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
    fn what_others_use_is_told_from_what_this_thread_does() {
        let at = |millis, own, process| Window {
            began: Instant::now() + Duration::from_millis(millis),
            own: Duration::from_millis(own),
            process: Duration::from_millis(process),
        };
        let before = at(0, 5, 50);
        assert!(!before.others_work(&at(100, 95, 144)));
        assert!(before.others_work(&at(100, 30, 85)));
    }
}
