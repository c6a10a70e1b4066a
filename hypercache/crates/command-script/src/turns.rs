//! A lock that favors its last holder, so that a thread keeps it for a series of calls.
//!
//! Each call writes a few hundred cache lines of the Lua state. If threads took the lock in the gaps between
//! each other's calls, those lines would move between cores every time, which takes longer than the call. So
//! a thread that finds the lock taken leaves it to the holder while the holder keeps reacquiring it
//! immediately.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

/// A thread with more calls pending reacquires the lock within this time.
const GAP: Duration = Duration::from_nanos(1500);
/// How long a thread spins before it sleeps. This covers the calls of a few clients that do not pipeline.
const AWAKE: Duration = Duration::from_micros(12);
/// How long a thread sleeps between checks. Most calls take less.
const NAP: Duration = Duration::from_micros(50);
/// After waiting this long, a thread takes the lock in the next gap.
const TURN: Duration = Duration::from_micros(300);

/// The lock and the value that it guards.
pub struct Turns<T> {
    guarded: Mutex<T>,
    /// The number of acquisitions.
    taken: AtomicU64,
}

impl<T> Turns<T> {
    pub fn new(guarded: T) -> Self {
        Self { guarded: Mutex::new(guarded), taken: 0.into() }
    }

    /// Takes the lock as soon as it is free, waiting at most `timeout`.
    pub fn take_within(&self, timeout: Duration) -> Option<MutexGuard<'_, T>> {
        self.guarded.try_lock_for(timeout).inspect(|_| self.count())
    }

    /// Takes the lock on a thread that also serves other clients. Waits a few hundred microseconds at most,
    /// and never for the end of a long call.
    #[inline]
    pub fn take_soon(&self) -> Option<MutexGuard<'_, T>> {
        self.try_take().or_else(|| self.wait_for_turn())
    }

    fn try_take(&self) -> Option<MutexGuard<'_, T>> {
        self.guarded.try_lock().inspect(|_| self.count())
    }

    fn count(&self) {
        self.taken.store(self.taken.load(Relaxed).wrapping_add(1), Relaxed);
    }

    #[cold]
    fn wait_for_turn(&self) -> Option<MutexGuard<'_, T>> {
        let began = Instant::now();
        while began.elapsed() < TURN {
            let before = self.taken.load(Relaxed);
            if began.elapsed() >= AWAKE {
                std::thread::sleep(NAP);
                if self.guarded.is_locked() && self.taken.load(Relaxed) == before {
                    return None;
                }
            }
            if let Some(guard) = self.take_if_left() {
                return Some(guard);
            }
        }
        self.take_within(NAP)
    }

    /// Takes the lock if it stays free for a `GAP`.
    fn take_if_left(&self) -> Option<MutexGuard<'_, T>> {
        let (was_free, before, began) = (!self.guarded.is_locked(), self.taken.load(Relaxed), Instant::now());
        while began.elapsed() < GAP {
            std::hint::spin_loop();
        }
        (was_free && self.taken.load(Relaxed) == before).then(|| self.try_take()).flatten()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;

    use super::*;

    #[test]
    fn take_soon_does_not_wait_for_a_long_call() {
        let turns = Turns::new(());
        let held = turns.take_soon().unwrap();
        assert!(turns.take_soon().is_none());
        drop(held);
        assert!(turns.wait_for_turn().is_some());
    }

    #[test]
    fn a_busy_holder_does_not_starve_other_threads() {
        let (turns, is_done) = (Turns::new(0_u64), AtomicBool::new(false));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Relaxed) {
                    turns.take_soon().into_iter().for_each(|mut calls| *calls += 1);
                }
            });
            while turns.taken.load(Relaxed) < 2 {
                std::thread::yield_now();
            }
            let had_it = (0..10_000).any(|_| turns.wait_for_turn().is_some_and(|calls| *calls > 0));
            is_done.store(true, Relaxed);
            assert!(had_it);
        });
    }
}
