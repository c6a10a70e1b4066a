//! A lock that threads have for a run of calls each, and not for one.
//!
//! The state of Lua is some hundred cache lines that each call writes. Where threads took it in the gaps between each other's calls, all of these would go
//! from one processor to the next each time, which takes longer than the call. So who finds it taken leaves it to its holder for as long as that comes back at once.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::time::Instant;

use parking_lot::Mutex;
use parking_lot::MutexGuard;

/// Who has more calls at hand is back within this time.
const GAP: Duration = Duration::from_nanos(1500);
/// For how long a thread waits without sleeping: the calls of a few clients that send one at a time.
const AWAKE: Duration = Duration::from_micros(12);
/// For how long it sleeps between two looks. Most calls take less.
const NAP: Duration = Duration::from_micros(50);
/// After this time it takes the next gap.
const TURN: Duration = Duration::from_micros(300);

/// The lock, and what it guards.
pub struct Turns<T> {
    guarded: Mutex<T>,
    /// How often it was taken.
    taken: AtomicU64,
}

impl<T> Turns<T> {
    /// Nobody has it.
    pub fn new(guarded: T) -> Self {
        Self { guarded: Mutex::new(guarded), taken: 0.into() }
    }

    /// Takes it in the next gap, unless there is none for so long.
    pub fn take_within(&self, patience: Duration) -> Option<MutexGuard<'_, T>> {
        self.guarded.try_lock_for(patience).inspect(|_| self.count())
    }

    /// For a thread that serves others, too: waits for some tenths of a millisecond at the most, and not for the end of a long call.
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

    /// Takes it where nobody has had it for a `GAP`.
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
    fn the_end_of_a_long_call_is_not_waited_for() {
        let turns = Turns::new(());
        let held = turns.take_soon().unwrap();
        assert!(turns.take_soon().is_none());
        drop(held);
        assert!(turns.wait_for_turn().is_some());
    }

    #[test]
    fn who_always_comes_back_at_once_does_not_keep_it_for_ever() {
        let (turns, is_done) = (Turns::new(0_u64), AtomicBool::new(false));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Relaxed) {
                    turns.take_soon().into_iter().for_each(|mut calls| *calls += 1);
                }
            });
            let had_it = (0..10_000).any(|_| turns.wait_for_turn().is_some_and(|calls| *calls > 0));
            is_done.store(true, Relaxed);
            assert!(had_it);
        });
    }
}
