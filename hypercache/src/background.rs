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
        // Where the system does not allow it, it only takes more than it should.
        let thread = Some(rustix::thread::gettid());
        let own = rustix::process::getpriority_process(thread).unwrap_or(0);
        rustix::process::setpriority_process(thread, own + NICENESS).ok();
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
#[derive(Debug)]
pub struct Courtesy {
    resumed: Instant,
    worked: Duration,
    waited: Duration,
}

impl Courtesy {
    /// Work between two offers.
    const STRETCH: Duration = Duration::from_micros(25);
    /// Work waits for at most so much longer than it takes: where others keep the processor busy it has to be done all the same.
    const ADVANCE: Duration = Duration::from_millis(5);

    /// For work that begins now.
    pub fn begin() -> Self {
        Self { resumed: Instant::now(), worked: Duration::ZERO, waited: Duration::ZERO }
    }

    /// To be called between two steps, without a lock that commands need.
    pub fn step(&mut self) {
        self.step_by(Instant::now, thread::yield_now);
    }

    fn step_by(&mut self, clock: impl Fn() -> Instant, offer: impl FnOnce()) {
        let paused = clock();
        if paused - self.resumed < Self::STRETCH {
            return;
        }
        self.worked += paused - self.resumed;
        if self.waited < self.worked + Self::ADVANCE {
            offer();
        }
        self.resumed = clock();
        self.waited += self.resumed - paused;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Offers in a second of work, and the seconds that it takes, where others keep the processor for so long each time.
    fn courteous(taken: Duration) -> (u32, f64) {
        let (mut courtesy, mut offers) = (Courtesy::begin(), 0);
        let (began, clock) = (courtesy.resumed, std::cell::Cell::new(courtesy.resumed));
        for _ in 0..200_000 {
            clock.update(|now| now + Duration::from_micros(5));
            let offer = || {
                offers += 1;
                clock.update(|now| now + taken);
            };
            courtesy.step_by(|| clock.get(), offer);
        }
        (offers, (clock.get() - began).as_secs_f64())
    }

    #[test]
    fn work_gives_way_often_and_is_not_starved_for_it() {
        assert_eq!(courteous(Duration::from_micros(20)).0, 40_000);
        let (_, seconds) = courteous(Duration::from_millis(4));
        assert!((2.0..2.02).contains(&seconds), "{seconds}");
    }

    #[test]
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
