//! Threads that work for nobody who waits.

use std::thread;
use std::time::Duration;
use std::time::Instant;

use crossbeam_channel::Receiver;
use crossbeam_channel::RecvTimeoutError;

/// How much less the scheduler gives them while others want the core, as `nice` counts it: about a tenth. They hold a shard's
/// lock for some tens of microseconds at a time, so with less they would keep others waiting for it.
const NICENESS: i32 = 10;

/// Starts a thread that gives way to those that serve clients, as do the threads that it starts itself.
///
/// # Errors
/// The system has no thread.
pub fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> std::io::Result<thread::JoinHandle<()>> {
    let run = move || {
        crate::os::lower_thread_priority(NICENESS);
        work();
    };
    thread::Builder::new().name(name.to_owned()).spawn(run)
}

/// The next piece of work. Where that has to be waited for, the processor is offered to others first: who sent it has just had it, and a client may
/// have been waiting for that.
///
/// # Errors
/// None has come in time, or none will any more.
pub fn receive<T>(work: &Receiver<T>, patience: Duration) -> Result<T, RecvTimeoutError> {
    work.try_recv().or_else(|_| work.recv_timeout(patience).inspect(|_| thread::yield_now()))
}

/// Offers the processor to others between the steps of some work, which costs next to nothing where nobody wants it.
///
/// Linux lets a thread finish its slice of time, milliseconds, even if one that serves a client has woken up on the same processor.
///
/// But an offer that a busy thread takes costs the whole slice. So work that has fallen behind makes none, and takes a nap now and then instead: that
/// lets others run, too, and leaves it its share of the processor.
#[derive(Debug)]
pub struct Courtesy {
    resumed: Instant,
    worked: Duration,
    waited: Duration,
}

impl Courtesy {
    /// Work between two offers.
    const STRETCH: Duration = Duration::from_micros(25);
    /// Work has fallen behind when it has waited so much longer than it has worked.
    const BEHIND: Duration = Duration::from_millis(5);
    /// Waits beyond this are forgotten, so that offers begin again soon after others have ceased to be busy.
    const BEHIND_MAX: Duration = Duration::from_millis(20);
    /// Work between two naps.
    const STRETCH_BEHIND: Duration = Duration::from_micros(500);
    /// Long enough that the thread does leave the processor.
    const NAP: Duration = Duration::from_micros(20);

    /// For work that begins now.
    pub fn begin() -> Self {
        Self { resumed: Instant::now(), worked: Duration::ZERO, waited: Duration::ZERO }
    }

    /// To be called between two steps, without a lock that commands need.
    pub fn step(&mut self) {
        self.step_by(Instant::now, thread::yield_now, || thread::sleep(Self::NAP));
    }

    fn step_by(&mut self, clock: impl Fn() -> Instant, offer: impl FnOnce(), nap: impl FnOnce()) {
        let paused = clock();
        let (stretch, is_behind) = (paused - self.resumed, self.waited >= self.worked + Self::BEHIND);
        match is_behind {
            false if stretch >= Self::STRETCH => offer(),
            true if stretch >= Self::STRETCH_BEHIND => nap(),
            _ => return,
        }
        self.resumed = clock();
        self.worked += stretch;
        self.waited = (self.waited + (self.resumed - paused)).min(self.worked + Self::BEHIND_MAX);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// How some work went.
    struct Course {
        offers: u32,
        /// The most work between two pauses.
        longest: Duration,
        seconds: f64,
    }

    /// A second of work, where others keep the processor for so many microseconds after an offer and after a nap.
    fn work(courtesy: &mut Courtesy, after_offer: u64, after_nap: u64) -> Course {
        let (began, clock) = (courtesy.resumed, Cell::new(courtesy.resumed));
        let (mut offers, mut longest, paused) = (0, Duration::ZERO, Cell::new(began));
        let pause = |taken| {
            clock.update(|now| now + Duration::from_micros(taken));
            paused.set(clock.get());
        };
        for _ in 0..200_000 {
            clock.update(|now| now + Duration::from_micros(5));
            longest = longest.max(clock.get() - paused.get());
            let offer = || {
                offers += 1;
                pause(after_offer);
            };
            courtesy.step_by(|| clock.get(), offer, || pause(after_nap));
        }
        Course { offers, longest, seconds: (clock.get() - began).as_secs_f64() }
    }

    #[test]
    fn work_gives_way_often_where_others_want_little() {
        let course = work(&mut Courtesy::begin(), 20, 70);
        assert_eq!((course.offers, course.longest), (40_000, Courtesy::STRETCH));
    }

    #[test]
    fn work_beside_a_busy_thread_is_not_starved_and_never_keeps_the_processor_for_long() {
        let Course { longest, seconds, .. } = work(&mut Courtesy::begin(), 4000, 500);
        assert_eq!(longest, Courtesy::STRETCH_BEHIND);
        assert!((2.0..2.02).contains(&seconds), "{seconds}");
    }

    #[test]
    fn offers_begin_again_soon_after_long_waits() {
        let mut courtesy = Courtesy::begin();
        assert_eq!(work(&mut courtesy, 13_000, 4500).offers, 1);
        assert!(work(&mut courtesy, 1, 70).offers > 39_000);
    }

    #[test]
    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    fn others_go_first() {
        let priority = || rustix::process::getpriority_process(Some(rustix::thread::gettid())).unwrap();
        let own = priority();
        let started = spawn("background", move || {
            assert_eq!(priority(), (own + NICENESS).min(19));
            let inherited = thread::spawn(priority).join().unwrap();
            assert_eq!(inherited, priority());
        });
        started.unwrap().join().unwrap();
        assert_eq!(priority(), own);
    }
}
