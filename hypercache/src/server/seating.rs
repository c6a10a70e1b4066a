//! Which I/O thread serves a connection: its own, or another while its own rests.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// How many I/O threads there are, and how many of them serve: those with the lowest numbers.
#[derive(Debug)]
pub struct Seating {
    threads: usize,
    active: AtomicUsize,
}

/// What a connection is given once, and its thread is told by.
#[derive(Debug, Clone, Copy)]
pub(super) struct Seat {
    thread: usize,
    /// How many connections that thread was given before.
    row: usize,
}

impl Seating {
    /// So many threads, at least one, all of which serve.
    pub fn new(threads: usize) -> Self {
        Self { threads, active: threads.into() }
    }

    /// The seat of a connection before which so many were accepted.
    pub(super) fn seat(&self, accepted: usize) -> Seat {
        Seat { thread: accepted % self.threads, row: accepted / self.threads }
    }

    /// The number of the thread that is to serve a seat now.
    #[inline]
    pub(super) fn thread_of(&self, seat: Seat) -> usize {
        let active = self.active();
        if seat.thread < active { seat.thread } else { (seat.thread + seat.row) % active }
    }

    /// How many threads serve.
    #[inline]
    pub fn active(&self) -> usize {
        self.active.load(Relaxed)
    }

    /// Has so many threads serve. A connection moves when it has answered its next requests.
    pub(super) fn set_active(&self, threads: usize) {
        self.active.store(threads.clamp(1, self.threads), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_that_serve_keep_their_connections_and_share_the_others() {
        let seating = Seating::new(6);
        for active in 1..=6 {
            seating.set_active(active);
            let mut served = vec![0; active];
            for accepted in 0..360 {
                let thread = seating.thread_of(seating.seat(accepted));
                assert!(accepted % 6 >= active || thread == accepted % 6);
                served[thread] += 1;
            }
            assert_eq!(served, vec![360 / active; active]);
        }
    }
}
